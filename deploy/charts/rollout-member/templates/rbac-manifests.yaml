{{- include "rollout-member.completeValues" . -}}
{{- $manifests := include "rollout-member.manifests" . | fromJson -}}
{{- /* Permissions for rollouts with spec.manifests. Only the resources listed in the values are granted. */ -}}
{{- $name := printf "%s-manifests" (include "rollout-member.name" .) -}}
{{- /* Takes rules, whether they are for a Role, and rbacEscalation. */ -}}
{{- define "rollout-member.manifestRules" -}}
{{- range $rule := first . }}
{{- range $group := $rule.apiGroups }}
{{- /* rbac.yaml grants the Namespace object of a Role. */}}
{{- range without $rule.resources (ternary "namespaces" "" (and (index $ 1) (eq $group ""))) }}
- apiGroups: [{{ quote $group }}]
  resources: [{{ quote . }}]
  {{- if and (eq $group "") (eq . "secrets") }}
  # Every other verb can reveal a Secret's content.
  verbs: [create]
  {{- else }}
  verbs: [get, list, watch, create, update, patch, delete]
  {{- end }}
{{- if and (last $) (eq $group "rbac.authorization.k8s.io") }}
- apiGroups: [{{ quote $group }}]
  {{- if hasSuffix "bindings" . }}
  resources: [clusterroles, roles]
  verbs: [bind]
  {{- else }}
  resources: [{{ quote . }}]
  verbs: [escalate]
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $root := . -}}
{{- $seen := dict -}}
{{- range $manifests.namespaced }}
{{- if hasKey $seen .namespace }}
{{- fail (printf "manifests.namespaced lists namespace %q twice; merge its rules into one entry" .namespace) }}
{{- end }}
{{- $_ := set $seen .namespace true }}
{{- $isBuiltIn := has .namespace (list "default" "kube-system" "kube-public" "kube-node-lease") }}
{{- if and $manifests.createNamespaces (not $isBuiltIn) (not (lookup "v1" "Namespace" "" .namespace)) }}
---
# The namespace leaves the release at the next upgrade, and must survive that.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ quote .namespace }}
  {{- /* `lookup` finds nothing in `helm template`. The namespace may then exist, and must keep its level. */}}
  {{- if and (has .namespace $root.Values.permissions.namespaces) (lookup "v1" "Namespace" "" "kube-system") }}
  labels:
    pod-security.kubernetes.io/enforce: baseline
  {{- end }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote .namespace }}
  labels:
    {{- include "rollout-member.labels" $root | nindent 4 }}
rules:
{{- include "rollout-member.manifestRules" (list .rules true .rbacEscalation) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ quote .namespace }}
  labels:
    {{- include "rollout-member.labels" $root | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ quote $root.Values.serviceAccount.name }}
  namespace: {{ quote $root.Values.namespace }}
{{- end }}
{{- with $manifests.cluster.rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-member.labels" $root | nindent 4 }}
rules:
{{- include "rollout-member.manifestRules" (list . false $manifests.cluster.rbacEscalation) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  annotations:
    # The hub rejects this binding unless the agent's admission policy protects the controller's namespace.
    rollout.example.com/controller-namespace: {{ include "rollout-member.controllerNamespace" $root | quote }}
  labels:
    {{- include "rollout-member.labels" $root | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ quote $root.Values.serviceAccount.name }}
  namespace: {{ quote $root.Values.namespace }}
{{- end }}
{{- if $manifests.clusterAdmin }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "rollout-member.name" . }}-admin
  annotations:
    rollout.example.com/controller-namespace: {{ include "rollout-member.controllerNamespace" . | quote }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: cluster-admin
subjects:
- kind: ServiceAccount
  name: {{ quote .Values.serviceAccount.name }}
  namespace: {{ quote .Values.namespace }}
{{- end }}
