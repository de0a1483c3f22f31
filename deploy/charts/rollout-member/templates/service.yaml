{{- include "rollout-member.completeValues" . -}}
# Any agent pod can serve the webhook, which only writes the RolloutAssignment. The Lease holder reconciles it.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rollout-member.name" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
  {{- with .Values.webhook.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.webhook.service.type }}
  selector:
    {{- include "rollout-member.selector" . | nindent 4 }}
  ports:
  - name: webhook
    port: {{ .Values.webhook.port }}
    targetPort: webhook
