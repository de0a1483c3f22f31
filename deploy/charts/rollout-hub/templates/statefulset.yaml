{{- include "rollout-hub.completeValues" . -}}
{{- $name := include "rollout-hub.name" . }}
{{- if has .Values.namespace (list "rollout-members" "rollout-enrollment" "rollout-agent") }}
{{- fail (printf "namespace %s is reserved for components that must not reach the controller's Secrets; install the chart into another namespace" .Values.namespace) }}
{{- end }}
{{- include "rollout-hub.checkVolumeClaimTemplate" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ include "rollout-hub.peers" . }}
  # No replica is ready without a quorum, so OrderedReady would deadlock.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "rollout-hub.selector" . | nindent 6 }}
  template:
    {{- $annotations := dict "kubectl.kubernetes.io/default-container" $name "checksum/config" (include "rollout-hub.configChecksum" .) }}
    {{- $spec := include "rollout-hub.controllerPodSpec" . }}
    {{- include "rollout-hub.podTemplate" (dict "root" . "name" $name "spec" $spec "resources" .Values.resources "extraArgs" .Values.extraArgs "annotations" $annotations) | nindent 4 }}
  {{- if not .Values.store.etcd.endpoints }}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      volumeMode: Filesystem
      {{- with .Values.store.storageClassName }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests:
          storage: {{ .Values.store.size }}
  {{- end }}

{{- define "rollout-hub.controllerPodSpec" -}}
{{- $name := include "rollout-hub.name" . -}}
serviceAccountName: {{ quote .Values.serviceAccount.name }}
# On scale-down, a pod waits until the other replicas have removed it from the store.
terminationGracePeriodSeconds: 60
securityContext:
  fsGroupChangePolicy: OnRootMismatch
# Honor taints. Otherwise, a tainted node counts as an empty domain and makes the pods unschedulable.
topologySpreadConstraints:
- topologyKey: kubernetes.io/hostname
  maxSkew: 1
  whenUnsatisfiable: DoNotSchedule
  nodeTaintsPolicy: Honor
- topologyKey: topology.kubernetes.io/zone
  maxSkew: 1
  whenUnsatisfiable: ScheduleAnyway
  nodeTaintsPolicy: Honor
containers:
- name: {{ $name }}
  image: {{ include "rollout-hub.image" . | quote }}
  args:
  - serve
  - --config=$(CONTROLLER_CONFIG)
  - --id=$(CONTROLLER_ID)
  - --address=$(POD_IP)
  env:
  - name: CONTROLLER_CONFIG
    value: /etc/global-controller/config/config.yaml
  {{- if not .Values.store.etcd.endpoints }}
  # Backups through kubectl exec need a temporary file, and this is the only writable volume.
  - name: TMPDIR
    value: /var/lib/global-controller
  {{- end }}
  - name: CONTROLLER_ID
    valueFrom:
      fieldRef:
        apiVersion: v1
        fieldPath: metadata.name
  # Set even if the values have no limit, because a LimitRange can add one. Without any limit, the kubelet passes the
  # node's allocatable memory. The divisor is explicit, because GitOps tools report its default as drift.
  - name: CONTROLLER_MEMORY_LIMIT
    valueFrom:
      resourceFieldRef:
        divisor: "1"
        resource: limits.memory
  - name: POD_IP
    valueFrom:
      fieldRef:
        apiVersion: v1
        fieldPath: status.podIP
  {{- with .Values.traces.endpoint }}
  - name: OTEL_EXPORTER_OTLP_ENDPOINT
    value: {{ . | quote }}
  {{- end }}
  ports:
  - name: agents
    containerPort: {{ .Values.agents.port }}
  {{- if .Values.dashboard.exposed }}
  - name: dashboard
    containerPort: {{ include "rollout-hub.exposedPort" . }}
  {{- end }}
  - name: operations
    containerPort: {{ .Values.operations.port }}
  # Replaying a long WAL after a crash can take minutes, and a restart would start the replay over.
  startupProbe:
    httpGet:
      path: /healthz
      port: operations
    periodSeconds: 2
    timeoutSeconds: 2
    failureThreshold: 150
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
  volumeMounts:
  {{- if not .Values.store.etcd.endpoints }}
  - name: data
    mountPath: /var/lib/global-controller
  {{- else if .Values.store.etcd.filesSecretName }}
  - name: etcd
    mountPath: /etc/global-controller/etcd
    readOnly: true
  {{- end }}
  - name: config
    mountPath: /etc/global-controller/config
    readOnly: true
  {{- if .Values.tls.secretSuffix }}
  # Mounts the certificates of all replicas, because the kubelet does not update subPath mounts.
  - name: tls
    mountPath: /etc/global-controller/tls
    readOnly: true
  {{- end }}
  {{- if .Values.prometheus.filesSecretName }}
  - name: prometheus
    mountPath: /etc/global-controller/prometheus
    readOnly: true
  {{- end }}
  {{- if .Values.web.filesSecretName }}
  - name: web
    mountPath: /etc/global-controller/web
    readOnly: true
  {{- end }}
  {{- if .Values.alerts.filesSecretName }}
  - name: alerts
    mountPath: /etc/global-controller/alerts
    readOnly: true
  {{- end }}
  {{- if .Values.notifications.filesSecretName }}
  - name: notifications
    mountPath: /etc/global-controller/notifications
    readOnly: true
  {{- end }}
  {{- if include "rollout-hub.proxySecretName" . }}
  - name: proxy
    mountPath: /etc/global-controller/proxy
    readOnly: true
  {{- end }}
{{- range .Values.extraContainers }}
{{- $sidecar := deepCopy . }}
{{- /* One container without these settings would make the pod violate the restricted Pod Security Standard. */}}
{{- $restricted := dict "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
{{- include "rollout-hub.fillAbsent" (list $sidecar (dict "securityContext" $restricted)) }}
- {{ toJson $sidecar }}
{{- end }}
volumes:
- name: config
  configMap:
    name: {{ $name }}
{{- if .Values.tls.secretSuffix }}
- name: tls
  projected:
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
    sources:
    {{- range $index := until (int .Values.replicaCount) }}
    - secret:
        name: {{ $name }}-{{ $index }}-{{ $.Values.tls.secretSuffix }}
        items:
        {{- range $file := list "ca.crt" "tls.crt" "tls.key" }}
        - key: {{ $file }}
          path: {{ $name }}-{{ $index }}/{{ $file }}
        {{- end }}
    {{- end }}
{{- end }}
{{- with .Values.store.etcd.filesSecretName }}
- name: etcd
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
{{- end }}
{{- with .Values.prometheus.filesSecretName }}
- name: prometheus
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
{{- end }}
{{- with .Values.web.filesSecretName }}
- name: web
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
{{- end }}
{{- with .Values.alerts.filesSecretName }}
- name: alerts
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
{{- end }}
{{- with .Values.notifications.filesSecretName }}
- name: notifications
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
{{- end }}
{{- with include "rollout-hub.proxySecretName" . }}
- name: proxy
  secret:
    secretName: {{ quote . }}
    items: [{key: secret, path: secret}]
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
{{- end }}
{{- end }}
