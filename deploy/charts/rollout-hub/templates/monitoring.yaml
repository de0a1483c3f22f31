{{- include "rollout-hub.completeValues" . -}}
{{- with .Values.monitoring }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "rollout-hub.name" $ }}
  namespace: {{ quote $.Values.namespace }}
  labels:
    {{- include "rollout-hub.labelsWith" (list $ .labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "rollout-hub.selector" $ | nindent 6 }}
  endpoints:
  - port: operations
    {{- if $.Values.operations.login }}
    # Prometheus needs RBAC permission to scrape /metrics. See docs/operations/monitoring.md.
    bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
    scheme: https
    tlsConfig:
      serverName: global-controller.rollout.example.com
      ca:
        {{- with $.Values.tls.secretSuffix }}
        secret: {name: {{ include "rollout-hub.name" $ }}-0-{{ . }}, key: ca.crt}
        {{- else }}
        configMap: {name: rollout-join, key: ca.crt}
        {{- end }}
    {{- end }}
{{- if $.Values.remoteAgents.replicas }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: cluster-agent-remote
  namespace: {{ quote $.Values.namespace }}
  labels:
    {{- include "rollout-hub.labelsWith" (list $ .labels) | nindent 4 }}
spec:
  namespaceSelector:
    matchNames: [rollout-members]
  selector:
    matchLabels:
      app.kubernetes.io/name: cluster-agent-remote
  podMetricsEndpoints:
  - port: operations
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "rollout-hub.name" $ }}
  namespace: {{ quote $.Values.namespace }}
  labels:
    {{- include "rollout-hub.labelsWith" (list $ .labels) | nindent 4 }}
spec:
  groups:
  {{- $files := list "files/rules.yaml" }}
  {{- if not $.Values.alerts.alertmanagers }}
  {{- $files = append $files "files/alerts.yaml" }}
  {{- end }}
  {{- range $files }}
  {{- toYaml ($.Files.Get . | fromYaml).groups | nindent 2 }}
  {{- end }}
---
# The Grafana sidecar loads dashboards from ConfigMaps with the grafana_dashboard label.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "rollout-hub.name" $ }}-grafana-dashboard
  namespace: {{ quote $.Values.namespace }}
  labels:
    {{- include "rollout-hub.labelsWith" (list $ (dict "grafana_dashboard" "1")) | nindent 4 }}
data:
  rollouts.json: |
    {{- $.Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
{{- end }}
