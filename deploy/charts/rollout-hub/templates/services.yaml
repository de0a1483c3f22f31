{{- include "rollout-hub.completeValues" . -}}
# Headless Service for peer discovery. It publishes unready pods, because a replica needs its peers to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rollout-hub.peers" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "rollout-hub.selector" . | nindent 4 }}
  ports:
  - name: agents
    port: {{ .Values.agents.port }}
    targetPort: agents
  - name: operations
    port: {{ .Values.operations.port }}
    targetPort: operations
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rollout-hub.name" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
  {{- with .Values.agents.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "rollout-hub.serviceExposure" .Values.agents.service | nindent 2 }}
  selector:
    {{- include "rollout-hub.selector" . | nindent 4 }}
  ports:
  - name: agents
    port: {{ .Values.agents.port }}
    targetPort: agents
    {{- with and (ne .Values.agents.service.type "ClusterIP") .Values.agents.service.nodePort }}
    nodePort: {{ . }}
    {{- end }}
{{- if .Values.dashboard.exposed }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rollout-hub.name" . }}-dashboard
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
  {{- with .Values.dashboard.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "rollout-hub.serviceExposure" .Values.dashboard.service | nindent 2 }}
  selector:
    {{- include "rollout-hub.selector" . | nindent 4 }}
  ports:
  - name: http
    port: {{ .Values.dashboard.service.port }}
    targetPort: dashboard
{{- end }}
