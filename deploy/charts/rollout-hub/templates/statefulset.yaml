{{- $name := include "hub.name" . }}
{{- $replicas := int .Values.replicaCount }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Values.namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ include "hub.peers" . }}
  # The first replica is not ready before a quorum runs, so one after the other would wait for ever.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "hub.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "hub.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: {{ $name }}
        checksum/config: {{ include "hub.configChecksum" . | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ .Values.serviceAccount.name }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      # A pod that is scaled away waits until the others have removed it from the store.
      terminationGracePeriodSeconds: 60
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Taints are honoured, or else a node that takes no replica counts as an empty one and nothing fits.
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector:
          matchLabels:
            {{- include "hub.selector" . | nindent 12 }}
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        nodeTaintsPolicy: Honor
        labelSelector:
          matchLabels:
            {{- include "hub.selector" . | nindent 12 }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      nodeSelector:
        kubernetes.io/os: linux
        {{- with .Values.nodeSelector }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - name: {{ $name }}
        image: {{ include "hub.image" . | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args:
        - serve
        - --config=$(CONTROLLER_CONFIG)
        - --id=$(CONTROLLER_ID)
        - --address=$(POD_IP)
        env:
        - name: CONTROLLER_CONFIG
          value: /etc/global-controller/config/config.yaml
        {{- if not .Values.store.etcd.endpoints }}
        # For backups on their way through kubectl exec: nothing else can be written.
        - name: TMPDIR
          value: /var/lib/global-controller
        {{- end }}
        - name: CONTROLLER_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        {{- with .Values.traces.endpoint }}
        - name: OTEL_EXPORTER_OTLP_ENDPOINT
          value: {{ . | quote }}
        {{- end }}
        ports:
        - name: agents
          containerPort: {{ .Values.agents.port }}
        {{- if .Values.people.exposed }}
        - name: people
          containerPort: {{ include "hub.exposedPort" . }}
        {{- end }}
        - name: operations
          containerPort: {{ .Values.operations.port }}
        # Reading a long log back after a crash may take minutes; killing the replica then would start it over.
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
        resources:
          {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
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
        # The certificates of all replicas: a kubelet never renews what is mounted by a sub-path.
        - name: tls
          mountPath: /etc/global-controller/tls
          readOnly: true
        {{- end }}
        {{- if .Values.prometheus.filesSecretName }}
        - name: prometheus
          mountPath: /etc/global-controller/prometheus
          readOnly: true
        {{- end }}
        {{- if .Values.alerts.filesSecretName }}
        - name: alerts
          mountPath: /etc/global-controller/alerts
          readOnly: true
        {{- end }}
      volumes:
      - name: config
        configMap:
          name: {{ $name }}
      {{- if .Values.tls.secretSuffix }}
      - name: tls
        projected:
          defaultMode: 288 # 0440, which YAML 1.2 would not read as octal
          sources:
          {{- range $index := until $replicas }}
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
          secretName: {{ . }}
          defaultMode: 288 # 0440, which YAML 1.2 would not read as octal
      {{- end }}
      {{- with .Values.prometheus.filesSecretName }}
      - name: prometheus
        secret:
          secretName: {{ . }}
          defaultMode: 288 # 0440, which YAML 1.2 would not read as octal
      {{- end }}
      {{- with .Values.alerts.filesSecretName }}
      - name: alerts
        secret:
          secretName: {{ . }}
          defaultMode: 288 # 0440, which YAML 1.2 would not read as octal
      {{- end }}
  {{- if not .Values.store.etcd.endpoints }}
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.store.storageClassName }}
      storageClassName: {{ . }}
      {{- end }}
      resources:
        requests:
          storage: {{ .Values.store.size }}
  {{- end }}
