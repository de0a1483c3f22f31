apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "hub.name" . }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
rules:
# patch: finalizers, to which a policy holds this account.
- apiGroups: [rollout.example.com]
  resources: [clusterscoperollouts]
  verbs: [get, list, watch, patch]
- apiGroups: [rollout.example.com]
  resources: [clusterscoperollouts/status]
  verbs: [patch]
# patch: the label rollout.example.com/member, by which a selector can mean "all".
- apiGroups: [rollout.example.com]
  resources: [memberclusters]
  verbs: [get, list, watch, patch]
- apiGroups: [rollout.example.com]
  resources: [memberclusters/status]
  verbs: [patch]
# delete: actions with an outcome, after 30 days or when there are too many.
- apiGroups: [rollout.example.com]
  resources: [rolloutactions]
  verbs: [get, list, watch, delete]
- apiGroups: [rollout.example.com]
  resources: [rolloutactions/status]
  verbs: [patch]
# Each release brings its definitions. A name can't restrict create.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames: [clusterscoperollouts.rollout.example.com, memberclusters.rollout.example.com, rolloutactions.rollout.example.com]
  verbs: [get, patch]
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [create]
{{- if not .Values.tls.secretSuffix }}
# Whose token it is with which a cluster wants to join.
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "hub.name" . }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "hub.name" . }}
subjects:
- kind: ServiceAccount
  name: {{ .Values.serviceAccount.name }}
  namespace: {{ .Values.namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "hub.name" . }}
  namespace: {{ .Values.namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
rules:
# The highest epoch of the store: kept outside of it, so that a rebuilt store starts above the lost one.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [rollout-epoch, rollout-join]
  verbs: [get, patch, update]
# A name can't restrict create.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [create]
# The replicas of the store follow the number of pods.
- apiGroups: [apps]
  resources: [statefulsets/scale]
  resourceNames: [{{ include "hub.name" . }}]
  verbs: [get]
{{- if not .Values.tls.secretSuffix }}
# The authorities of replicas and members, with their keys.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [rollout-replica-authorities, rollout-member-authorities]
  verbs: [get, update]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
{{- end }}
{{- $secrets := list }}
{{- range concat .Values.prometheus.sources .Values.alerts.alertmanagers (list .Values.alerts.webhook) }}
{{- with .secretRef }}
{{- $secrets = append $secrets .name }}
{{- end }}
{{- end }}
{{- with uniq $secrets }}
# Tokens for Prometheus servers, and Alertmanagers, and no other Secret.
- apiGroups: [""]
  resources: [secrets]
  resourceNames:
  {{- toYaml . | nindent 2 }}
  verbs: [get]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "hub.name" . }}
  namespace: {{ .Values.namespace }}
  labels:
    {{- include "hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "hub.name" . }}
subjects:
- kind: ServiceAccount
  name: {{ .Values.serviceAccount.name }}
  namespace: {{ .Values.namespace }}
---
# Events of cluster-scoped objects lie in this namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "hub.name" . }}
  namespace: default
  labels:
    {{- include "hub.labels" . | nindent 4 }}
rules:
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "hub.name" . }}
  namespace: default
  labels:
    {{- include "hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "hub.name" . }}
subjects:
- kind: ServiceAccount
  name: {{ .Values.serviceAccount.name }}
  namespace: {{ .Values.namespace }}
