{{- include "rollout-hub.completeValues" . -}}
{{- /* Remote agents manage agentless members, using kubeconfigs from Secrets in their namespace. */ -}}
{{- $name := "cluster-agent-remote" }}
{{- $namespace := "rollout-members" }}
# Member kubeconfigs have their own namespace: remote agents need to read all Secrets in it, and the controller's
# namespace holds the CA keys. The namespace is kept on uninstall because it contains user-created Secrets.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ $namespace }}
  labels:
    {{- include "rollout-hub.labelsWith" (list . (dict "pod-security.kubernetes.io/enforce" "restricted")) | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
  {{- with .Values.remoteAgents.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
rules:
- apiGroups: [rollout.example.com]
  resources: [memberclusters]
  verbs: [get, list, watch]
# Sets the Connected condition.
- apiGroups: [rollout.example.com]
  resources: [memberclusters/status]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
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
    {{- include "rollout-hub.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch]
# Each remote agent holds a Lease, which they use to shard the members.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, list, create, patch, delete]
# A remote agent exchanges a ServiceAccount token for its certificate.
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
    {{- include "rollout-hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ $namespace }}
---
# In the controller's namespace, remote agents can read only the CA bundle.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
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
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ $namespace }}
{{- $isRemoteAgent := printf "request.userInfo.username == 'system:serviceaccount:%s:%s'" $namespace $name }}
---
# Restricts remote agents to the Connected condition of agentless members.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-status
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [rollout.example.com]
      apiVersions: ["*"]
      operations: [UPDATE]
      scope: "*"
      resources: [memberclusters/status]
  matchConditions:
  - name: requested-by-remote-agent
    expression: {{ $isRemoteAgent }}
  variables:
  - name: statuses
    expression: "[dyn(oldObject), dyn(object)].map(item, item.?status.orValue({}))"
  - name: conditions
    expression: variables.statuses.map(item, item.?conditions.orValue([]))
  validations:
  - expression: >-
      dyn(oldObject).?spec.?connection.?type.orValue('') == 'Kubeconfig'
      && variables.statuses.all(item, item.all(key, key == 'conditions' || variables.statuses[0][?key] == variables.statuses[1][?key]))
      && variables.conditions.all(list, list.all(item, item.type == 'Connected'
      || (item in variables.conditions[0] && item in variables.conditions[1])))
    reason: Forbidden
    message: a remote agent may only set the Connected condition of agentless members
  {{- include "rollout-hub.readableConditions" "a remote agent" | nindent 2 }}
---
# A token for the API server would let a stolen token outlive its pod.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-tokens
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      scope: "*"
      resources: [serviceaccounts/token]
  matchConditions:
  - name: requested-by-remote-agent
    expression: {{ $isRemoteAgent }}
  validations:
  # 600 seconds is the shortest lifetime that the API server allows.
  - expression: dyn(object).spec.audiences == ['rollout.example.com/enrollment'] && dyn(object).spec.expirationSeconds <= 600
    reason: Forbidden
    message: a remote agent may only request tokens for the audience rollout.example.com/enrollment that expire after 600 seconds
{{- range list "status" "tokens" }}
---
{{ include "rollout-hub.policyBinding" (dict "name" (printf "%s-%s" $name .) "root" $) }}
{{- end }}
{{- if .Values.remoteAgents.replicas }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  # Agentless members cannot roll back without a remote agent. A node drain is not blocked, even with one replica.
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.remoteAgents.replicas }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    {{- $tail := include "rollout-hub.remoteAgentArguments" . }}
    {{- include "rollout-hub.auxiliaryPod" (dict "root" . "name" $name "tail" $tail "extraArgs" .Values.remoteAgents.extraArgs) | nindent 4 }}
{{- end }}

{{- define "rollout-hub.remoteAgentArguments" }}
  args:
  - remote
  - --hub=https://{{ include "rollout-hub.name" . }}.{{ .Values.namespace }}.svc:{{ .Values.agents.port }}
  - --controller-namespace={{ .Values.namespace }}
  - --identity=$(POD_NAME)
  - --address=$(POD_IP)
  - --operations=0.0.0.0:{{ .Values.operations.port }}
  - --log-format={{ .Values.log.format }}
  {{- with .Values.remoteAgents.workloadNamespaces }}
  - --workload-namespaces={{ join "," . }}
  {{- end }}
  - {{ printf "--manifests=%s" (toJson .Values.remoteAgents.manifests) | squote }}
  - {{ printf "--analysis-jobs=%s" (toJson .Values.remoteAgents.analysis.jobs) | squote }}
  - --analysis-web={{ .Values.remoteAgents.analysis.web.enabled }}
  {{- if not .Values.remoteAgents.deleteStuckPods }}
  - --keep-stuck-pods
  {{- end }}
  - --member-memory-mib={{ .Values.remoteAgents.memberMemoryMiB }}
  {{- with .Values.remoteAgents.logLines }}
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
    secretName: cluster-agent-remote-{{ .Values.tls.secretSuffix }}
    defaultMode: 288 # 0440 in decimal, because YAML 1.2 does not parse 0440 as octal
  {{- end }}
{{- end }}
