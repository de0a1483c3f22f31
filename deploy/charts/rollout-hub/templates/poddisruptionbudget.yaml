{{- include "rollout-hub.completeValues" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "rollout-hub.name" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "rollout-hub.selector" . | nindent 6 }}
