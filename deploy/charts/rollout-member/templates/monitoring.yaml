{{- include "rollout-member.completeValues" . -}}
{{- with .Values.monitoring }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "rollout-member.name" $ }}
  namespace: {{ quote $.Values.namespace }}
  labels:
    {{- include "rollout-member.labelsWith" (list $ .labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "rollout-member.selector" $ | nindent 6 }}
  podMetricsEndpoints:
  - port: operations
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "rollout-member.name" $ }}
  namespace: {{ quote $.Values.namespace }}
  labels:
    {{- include "rollout-member.labelsWith" (list $ .labels) | nindent 4 }}
spec:
  {{- $.Files.Get "files/rules.yaml" | nindent 2 }}
{{- end }}
{{- end }}
