{{- include "rollout-member.completeValues" . -}}
{{- /* Permissions for rollouts with spec.manifests. Only the resources listed in the values are granted. */ -}}
{{- $name := printf "%s-manifests" (include "rollout-member.name" .) -}}
{{- $verbs := list "get" "list" "watch" "create" "patch" "delete" -}}
{{- $root := . -}}
{{- $seen := dict -}}
{{- range .Values.manifests.namespaced }}
{{- if hasKey $seen .namespace }}
{{- fail (printf "manifests.namespaced lists namespace %q twice; merge its rules into one entry" .namespace) }}
{{- end }}
{{- $_ := set $seen .namespace true }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote .namespace }}
  labels:
    {{- include "rollout-member.labels" $root | nindent 4 }}
rules:
{{- range .rules }}
- apiGroups: {{ toJson .apiGroups }}
  resources: {{ toJson .resources }}
  verbs: {{ toJson $verbs }}
{{- end }}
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
{{- with .Values.manifests.cluster.rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-member.labels" $root | nindent 4 }}
rules:
{{- range . }}
- apiGroups: {{ toJson .apiGroups }}
  resources: {{ toJson .resources }}
  verbs: {{ toJson $verbs }}
{{- end }}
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
