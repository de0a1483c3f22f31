apiVersion: apps/v1
kind: {{ .Values.kind }}
metadata:
  name: {{ .Release.Name }}
spec:
  {{- if ne .Values.kind "DaemonSet" }}
  replicas: {{ .Values.replicas }}
  {{- end }}
  {{- if .Values.claims }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  {{- end }}
  selector:
    matchLabels: {app: {{ .Release.Name }} }
  template:
    metadata:
      labels: {app: {{ .Release.Name }} }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: registry.example.com/app:{{ .Values.tag }}
        readinessProbe:
          httpGet: {path: /ready, port: 8080}
        {{- with .Values.hostPort }}
        ports:
        - {containerPort: {{ . }}, hostPort: {{ . }} }
        {{- end }}
        envFrom:
        - configMapRef: {name: {{ .Release.Name }} }
        - secretRef: {name: {{ .Values.existingSecret | default .Release.Name }} }
        env:
        - {name: CURRENCY, value: EUR}
        {{- with .Values.message }}
        - {name: MESSAGE, value: {{ . }} }
        {{- end }}
        {{- if .Values.debug }}
        - {name: DEBUG, value: "true"}
        {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  mode: {{ .Values.mode }}
---
{{- if .Values.debug }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  ports:
  - port: 6060
{{- else }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
{{- end }}
{{- if not .Values.existingSecret }}
---
{{- $existing := lookup "v1" "Secret" .Release.Namespace .Release.Name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
data:
  password: {{ dig "data" "password" (randAlphaNum 16 | b64enc) $existing }}
{{- end }}
{{- with .Values.job }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}
  annotations: {{ toJson .annotations }}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: {{ .restartPolicy }}
      containers:
      - {name: app, image: "registry.example.com/app:v1"}
{{- end }}
