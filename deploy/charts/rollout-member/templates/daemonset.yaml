{{- include "rollout-member.completeValues" . -}}
{{- range $key, $advice := dict
  "hub" "the agent authenticates with its certificate; for a proxy with a password, set CLUSTER_AGENT_PROXY from a Secret in extraEnv"
  "prometheus" "put them in the Secret prometheus.filesSecretName, and set passwordKey, tokenKey, headerKeys or oauth2.clientSecretKey"
  "traces" "send traces to a collector that adds them" }}
{{- include "rollout-member.refuseCredentials" (list (get $.Values $key) $key $advice) }}
{{- end }}
{{- $name := include "rollout-member.name" . }}
{{- if and .Values.tls.secretName (not .Values.member.name) }}
{{- fail "member.name is required with tls.secretName; set it to the name of this cluster's MemberCluster on the hub" }}
{{- end }}
{{- if and .Values.tls.secretName (not .Values.hub.urls) }}
{{- fail "hub.urls is required with tls.secretName; set at least one URL of the controller's agent listener, for example https://rollout.example.com:7443" }}
{{- end }}
{{- $prometheus := .Values.prometheus }}
{{- if and (or $prometheus.tokenKey $prometheus.caKey $prometheus.certKey $prometheus.passwordKey $prometheus.headerKeys $prometheus.oauth2) (not $prometheus.filesSecretName) }}
{{- fail "prometheus.filesSecretName is required with prometheus.tokenKey, prometheus.caKey and the other keys; set it to the Secret that contains those keys" }}
{{- end }}
{{- if or (ne (empty $prometheus.username) (empty $prometheus.passwordKey)) (ne (empty $prometheus.certKey) (empty $prometheus.privateKeyKey)) }}
{{- fail "set prometheus.username together with prometheus.passwordKey, and prometheus.certKey together with prometheus.privateKeyKey" }}
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
spec:
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: {{ .Values.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "rollout-member.selector" . | nindent 6 }}
  template:
    {{- $annotations := dict "kubectl.kubernetes.io/default-container" $name }}
    {{- $spec := include "rollout-member.podSpec" . }}
    {{- include "rollout-member.podTemplate" (dict "root" . "name" $name "spec" $spec "resources" .Values.resources "extraArgs" .Values.extraArgs "annotations" $annotations) | nindent 4 }}

{{- define "rollout-member.podSpec" -}}
{{- $prometheus := .Values.prometheus -}}
serviceAccountName: {{ quote .Values.serviceAccount.name }}
hostNetwork: false
terminationGracePeriodSeconds: 15
containers:
- name: {{ include "rollout-member.name" . }}
  image: {{ include "rollout-member.image" . | quote }}
  args:
  {{- if .Values.tls.secretName }}
  - --tls-dir=/etc/cluster-agent/tls
  {{- end }}
  - --address=$(POD_IP)
  - --listen=0.0.0.0:{{ .Values.webhook.port }}
  - --operations=0.0.0.0:{{ .Values.operations.port }}
  - --namespace=$(POD_NAMESPACE)
  - --identity=$(POD_NAME)
  - --log-format={{ .Values.log.format }}
  {{- with .Values.hub.proxy }}
  - --proxy={{ . }}
  {{- end }}
  {{- with .Values.workloads.namespaces }}
  - --workload-namespaces={{ join "," . }}
  {{- end }}
  - --controller-namespace={{ include "rollout-member.controllerNamespace" . }}
  - {{ printf "--manifests=%s" (include "rollout-member.manifests" .) | squote }}
  - {{ printf "--analysis-jobs=%s" (toJson .Values.analysis.jobs) | squote }}
  - --analysis-web={{ .Values.analysis.web.enabled }}
  {{- if not .Values.stuckPods.delete }}
  - --keep-stuck-pods
  {{- end }}
  {{- with .Values.failures.logLines }}
  - --failure-log-lines={{ . }}
  {{- end }}
  {{- if $prometheus.url }}
  - {{ printf "--prometheus-url=%s" $prometheus.url | quote }}
  {{- range $name, $value := $prometheus.headers }}
  - {{ printf "--prometheus-header=%s=%s" $name $value | quote }}
  {{- end }}
  {{- $oauth2 := $prometheus.oauth2 }}
  {{- $keys := dict "token" $prometheus.tokenKey "ca" $prometheus.caKey "cert" $prometheus.certKey "key" $prometheus.privateKeyKey "password" $prometheus.passwordKey "oauth2-client-secret" $oauth2.clientSecretKey "oauth2-ca" $oauth2.caKey }}
  {{- range $name, $key := $keys }}
  {{- if $key }}
  - --prometheus-{{ $name }}-file=/etc/cluster-agent/prometheus/{{ $key }}
  {{- end }}
  {{- end }}
  {{- range $name, $key := $prometheus.headerKeys }}
  - {{ printf "--prometheus-header-file=%s=/etc/cluster-agent/prometheus/%s" $name $key | quote }}
  {{- end }}
  {{- range $name, $value := dict "username" $prometheus.username "oauth2-token-url" $oauth2.tokenUrl "oauth2-client-id" $oauth2.clientId }}
  {{- if $value }}
  - {{ printf "--prometheus-%s=%s" $name $value | quote }}
  {{- end }}
  {{- end }}
  {{- range $oauth2.scopes }}
  - {{ printf "--prometheus-oauth2-scope=%s" . | quote }}
  {{- end }}
  {{- range $name, $value := $oauth2.endpointParams }}
  - {{ printf "--prometheus-oauth2-param=%s=%s" $name $value | quote }}
  {{- end }}
  {{- end }}
  env:
  # Otherwise, glibc keeps the memory of a large reconcile once for each thread that ran it.
  - name: MALLOC_ARENA_MAX
    value: "1"
  - name: POD_NAME
    valueFrom:
      fieldRef:
        apiVersion: v1
        fieldPath: metadata.name
  - name: POD_NAMESPACE
    valueFrom:
      fieldRef:
        apiVersion: v1
        fieldPath: metadata.namespace
  - name: POD_IP
    valueFrom:
      fieldRef:
        apiVersion: v1
        fieldPath: status.podIP
  {{- with .Values.traces.endpoint }}
  - name: OTEL_EXPORTER_OTLP_ENDPOINT
    value: {{ . | quote }}
  {{- end }}
  # The container does not start until enrollment has created this Secret.
  - name: CLUSTER_AGENT_MEMBER
    {{- if .Values.member.name }}
    value: {{ quote .Values.member.name }}
    {{- else }}
    valueFrom:
      secretKeyRef:
        name: cluster-agent-enrollment
        key: member
    {{- end }}
  - name: CLUSTER_AGENT_HUB
    {{- if .Values.hub.urls }}
    value: {{ join "," .Values.hub.urls | quote }}
    {{- else }}
    valueFrom:
      secretKeyRef:
        name: cluster-agent-enrollment
        key: hub
    {{- end }}
  ports:
  - name: webhook
    containerPort: {{ .Values.webhook.port }}
  - name: operations
    containerPort: {{ .Values.operations.port }}
  startupProbe:
    httpGet:
      path: /healthz
      port: operations
    periodSeconds: 2
    timeoutSeconds: 2
    failureThreshold: 30
  livenessProbe:
    httpGet:
      path: /healthz
      port: operations
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  readinessProbe:
    httpGet:
      path: /readyz
      port: operations
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 2
  {{- if or .Values.tls.secretName $prometheus.filesSecretName }}
  volumeMounts:
  {{- end }}
  {{- if .Values.tls.secretName }}
  - name: tls
    mountPath: /etc/cluster-agent/tls
    readOnly: true
  {{- end }}
  {{- if $prometheus.filesSecretName }}
  - name: prometheus
    mountPath: /etc/cluster-agent/prometheus
    readOnly: true
  {{- end }}
{{- if or .Values.tls.secretName $prometheus.filesSecretName }}
volumes:
{{- end }}
{{- with .Values.tls.secretName }}
- name: tls
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
{{- end }}
{{- if $prometheus.filesSecretName }}
- name: prometheus
  secret:
    secretName: {{ quote $prometheus.filesSecretName }}
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
{{- end }}
{{- end }}
