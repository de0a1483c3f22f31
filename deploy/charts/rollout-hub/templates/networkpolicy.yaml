{{- include "rollout-hub.completeValues" . -}}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "rollout-hub.name" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "rollout-hub.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - ports:
    - {port: agents, protocol: TCP}
    - {port: operations, protocol: TCP}
  {{- if .Values.dashboard.exposed }}
  - ports:
    - {port: dashboard, protocol: TCP}
    {{- with .Values.networkPolicy.dashboardFrom }}
    from:
      {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
