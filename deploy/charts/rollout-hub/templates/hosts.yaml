{{- /* Hosts look after members without an agent, each with the kubeconfig of a Secret beside them. */ -}}
{{- $name := "cluster-agent-hosted" }}
{{- $namespace := "rollout-members" }}
# The kubeconfigs of members lie in a namespace of their own: a role can't name Secrets that come and go, and that of the
# controller has the authorities' keys. It stays when the chart goes, as people have put Secrets there.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ $namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
    pod-security.kubernetes.io/enforce: restricted
  annotations:
    helm.sh/resource-policy: keep
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
rules:
- apiGroups: [rollout.example.com]
  resources: [memberclusters]
  verbs: [get, list, watch]
# The condition Connected: why a member can't be reached.
- apiGroups: [rollout.example.com]
  resources: [memberclusters/status]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ $namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch]
# Each host has a Lease, so that they can divide the members among themselves.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, list, create, patch, delete]
# With a token of its own a host gets its certificate from the controller.
- apiGroups: [""]
  resources: [serviceaccounts/token]
  resourceNames: [{{ $name }}]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ $namespace }}
---
# Of the controller's namespace hosts read the certificates of its authorities, and nothing else.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Values.namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [rollout-join]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Values.namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ $namespace }}
{{- if .Values.hosts.replicas }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.hosts.replicas }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    metadata:
      labels:
        {{- include "hub.besideLabels" (dict "name" $name "root" .) | nindent 8 }}
    spec:
      {{- include "hub.besidePod" (dict "name" $name "root" .) | nindent 6 }}
        args:
        - hosted
        - --hub=https://{{ include "hub.name" . }}.{{ .Values.namespace }}.svc:{{ .Values.agents.port }}
        - --controller-namespace={{ .Values.namespace }}
        - --identity=$(POD_NAME)
        - --address=$(POD_IP)
        - --operations=0.0.0.0:{{ .Values.operations.port }}
        - --log-format={{ .Values.log.format }}
        {{- with .Values.hosts.workloadNamespaces }}
        - --workload-namespaces={{ join "," . }}
        {{- end }}
        {{- if .Values.hosts.podSecurityLabels }}
        - --allow-pod-security-labels
        {{- end }}
        {{- with .Values.hosts.logLines }}
        - --failure-log-lines={{ . }}
        {{- end }}
        {{- if .Values.tls.secretSuffix }}
        - --tls-dir=/etc/cluster-agent/tls
        volumeMounts:
        - name: tls
          mountPath: /etc/cluster-agent/tls
          readOnly: true
      volumes:
      - name: tls
        secret:
          secretName: {{ $name }}-{{ .Values.tls.secretSuffix }}
          defaultMode: 288 # 0440, which YAML 1.2 would not read as octal
        {{- end }}
{{- end }}
