{{- include "rollout-hub.completeValues" . -}}
{{- /*
Post-delete hook that removes the controller's finalizers, which would otherwise block the deletion of rollouts
and members.

Tools that apply the output of `helm template` may ignore hook annotations. `lookup` finds nothing there, so by default
they get neither the Job nor its permissions. A Job that is applied anyway does nothing while the controller exists.
*/ -}}
{{- $name := printf "%s-uninstall" (include "rollout-hub.name" .) }}
{{- $hook := .Values.uninstall.hook }}
{{- /* Takes the root context and the hook's weight. */}}
{{- define "rollout-hub.postDeleteHook" -}}
labels:
  {{- include "rollout-hub.labels" (first .) | nindent 2 }}
annotations:
  helm.sh/hook: post-delete
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-weight: {{ last . | quote }}
{{- end }}
{{- if or (eq $hook "Always") (and (eq $hook "Auto") (lookup "v1" "Namespace" "" "kube-system")) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
  {{- include "rollout-hub.postDeleteHook" (list . -1) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  {{- include "rollout-hub.postDeleteHook" (list . -1) | nindent 2 }}
rules:
- apiGroups: [rollout.example.com]
  resources: [clusterscoperollouts, memberclusters]
  verbs: [get, list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  {{- include "rollout-hub.postDeleteHook" (list . -1) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
  {{- include "rollout-hub.postDeleteHook" (list . -1) | nindent 2 }}
rules:
- apiGroups: [apps]
  resources: [statefulsets]
  resourceNames: [{{ include "rollout-hub.name" . }}]
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
  {{- include "rollout-hub.postDeleteHook" (list . -1) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ quote .Values.namespace }}
  {{- include "rollout-hub.postDeleteHook" (list . 0) | nindent 2 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 300
  ttlSecondsAfterFinished: 3600
  template:
    {{- $spec := include "rollout-hub.uninstallPodSpec" . }}
    {{- $resources := .Values.uninstall.resources | default .Values.resources }}
    {{- /* The sidecar of a service mesh may never exit, which would keep the Job from completing. */}}
    {{- $labels := dict "sidecar.istio.io/inject" "false" }}
    {{- $annotations := dict "linkerd.io/inject" "disabled" }}
    {{- include "rollout-hub.podTemplate" (dict "root" . "name" $name "spec" $spec "resources" $resources "labels" $labels "annotations" $annotations "overrides" .Values.uninstall) | nindent 4 }}
{{- end }}

{{- define "rollout-hub.uninstallPodSpec" -}}
serviceAccountName: {{ include "rollout-hub.name" . }}-uninstall
restartPolicy: Never
containers:
- name: uninstall
  image: {{ include "rollout-hub.image" . | quote }}
  args: [uninstall, --namespace={{ .Values.namespace }}]
{{- end }}
