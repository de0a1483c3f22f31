{{- include "rollout-hub.completeValues" . -}}
{{- $server := "use basicAuth, secretRef, oauth2, or a header with a file or secretRef" }}
{{- range $key, $advice := dict
  "agents" "agents authenticate with their certificates"
  "alerts" (printf "for an Alertmanager, %s" $server)
  "gates" (printf "add an entry to prometheus.sources, and %s" $server)
  "notifications" (printf "for a receiver, put the address in addressSecretRef, or %s" $server)
  "prometheus" (printf "in an entry of prometheus.sources, %s" $server)
  "registries" "use secretRef"
  "store" "use store.etcd.user and store.etcd.filesSecretName"
  "traces" "send traces to a collector that adds them"
  "web" $server }}
{{- include "rollout-hub.refuseCredentials" (list (get $.Values $key) $key $advice) }}
{{- end }}
{{- $name := include "rollout-hub.name" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
data:
  # The replica ID is not set here. Each pod passes its own name with --id.
  config.yaml: |
    dataDir: /var/lib/global-controller/store
    hub:
      namespace: {{ quote .Values.namespace }}
      member: {{ .Values.hubMember | quote }}
    listen:
      agents: "0.0.0.0:{{ .Values.agents.port }}"
      dashboard: "127.0.0.1:{{ .Values.dashboard.port }}"
      {{- if .Values.dashboard.exposed }}
      exposed: "0.0.0.0:{{ include "rollout-hub.exposedPort" . }}"
      {{- end }}
      operations: "0.0.0.0:{{ .Values.operations.port }}"
    {{- if .Values.tls.secretSuffix }}
    tls:
      dir: /etc/global-controller/tls/{id}
    {{- else }}
    enrollment:
      certificateSeconds: {{ mul .Values.tls.certificateDays 86400 }}
      {{- with .Values.agents.address }}
      address: {{ . | quote }}
      {{- end }}
      agentImage: {{ include "rollout-hub.agentImage" . | quote }}
      {{- with .Values.image.architecture }}
      agentArchitecture: {{ . }}
      {{- end }}
    {{- end }}
    store:
      cluster: {{ .Values.store.cluster | quote }}
      statefulSet: {{ $name }}
      electionTimeoutMillis: {{ .Values.store.electionTimeoutMillis }}
      replicas:
      {{- range $index := until (int .Values.replicaCount) }}
      - id: {{ $name }}-{{ $index }}
        number: {{ add1 $index }}
        url: "https://{{ $name }}-{{ $index }}.{{ include "rollout-hub.peers" $ }}.{{ $.Values.namespace }}.svc:{{ $.Values.agents.port }}"
      {{- end }}
      {{- with .Values.store.history }}
      history:
        days: {{ .days }}
        detailDays: {{ .detailDays }}
        {{- with .maxMebibytes }}
        maxMebibytes: {{ int . }}
        {{- end }}
      {{- end }}
      {{- with .Values.store.etcd }}
      {{- if .endpoints }}
      etcd:
        endpoints: {{ toJson .endpoints }}
        {{- if .filesSecretName }}
        tls: {dir: /etc/global-controller/etcd}
        {{- end }}
        {{- with .user }}
        user: {{ . | quote }}
        passwordFile: /etc/global-controller/etcd/password
        {{- end }}
      {{- end }}
      {{- end }}
    dashboard:
      login: {{ .Values.dashboard.login }}
      {{- if include "rollout-hub.proxySecretName" . }}
      proxySecretFile: /etc/global-controller/proxy/secret
      {{- end }}
    operations:
      login: {{ .Values.operations.login }}
    gates:
      whenUnconfigured: {{ .Values.gates.whenUnconfigured }}
      from: {{ .Values.gates.from }}
      {{- with .Values.gates.successRate }}
      successRate:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.gates.allowedPrometheusOrigins }}
      allowedPrometheusOrigins:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    prometheus:
      sources:
        {{- $sources := .Values.prometheus.sources }}
        {{- $fields := list "externalUrl" "labels" "clusterValue" }}
        {{- range $fields }}
        {{- if and (get $.Values.prometheus .) (not $.Values.prometheus.url) }}
        {{- fail (printf "prometheus.%s requires prometheus.url; set %s in an entry of prometheus.sources instead" . .) }}
        {{- end }}
        {{- end }}
        {{- with .Values.prometheus.url }}
        {{- range $sources }}
        {{- if eq .name "default" }}
        {{- fail "prometheus.url defines the source named default; remove it, or rename that entry of prometheus.sources" }}
        {{- end }}
        {{- end }}
        {{- $source := dict "name" "default" "address" . }}
        {{- range $field := $fields }}
        {{- with get $.Values.prometheus $field }}
        {{- $source = set $source $field . }}
        {{- end }}
        {{- end }}
        {{- $sources = prepend $sources $source }}
        {{- end }}
        {{- toYaml $sources | nindent 8 }}
    web:
      sources:
        {{- toYaml .Values.web.sources | nindent 8 }}
    alerts:
      alertmanagers:
        {{- toYaml .Values.alerts.alertmanagers | nindent 8 }}
      {{- with .Values.alerts.externalUrl }}
      externalUrl: {{ . | quote }}
      {{- end }}
      {{- with .Values.alerts.labels }}
      labels:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      resendSeconds: {{ .Values.alerts.resendSeconds }}
      warmUpSeconds: {{ .Values.alerts.warmUpSeconds }}
      {{- if .Values.alerts.webhook }}
      {{- fail "alerts.webhook was removed, because alert gates now read Alertmanager's API; set it to null, and list your Alertmanagers in alerts.alertmanagers" }}
      {{- end }}
    {{- with .Values.notifications.receivers }}
    notifications:
      {{- with $.Values.notifications.externalUrl }}
      externalUrl: {{ . | quote }}
      {{- end }}
      receivers:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.registries }}
    registries:
      {{- toYaml . | nindent 6 }}
    {{- end }}
    log:
      format: {{ .Values.log.format }}
