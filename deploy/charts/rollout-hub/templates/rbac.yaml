{{- include "rollout-hub.completeValues" . -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "rollout-hub.name" . }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
rules:
# patch manages finalizers. An admission policy denies spec changes.
- apiGroups: [rollout.example.com]
  resources: [clusterscoperollouts]
  verbs: [get, list, watch, patch]
- apiGroups: [rollout.example.com]
  resources: [clusterscoperollouts/status]
  verbs: [patch]
# patch sets the label rollout.example.com/member, which lets a selector match all members.
# It also sets the annotations rollout.example.com/enrolled-at and rollout.example.com/binding.
- apiGroups: [rollout.example.com]
  resources: [memberclusters]
  verbs: [get, list, watch, patch]
- apiGroups: [rollout.example.com]
  resources: [memberclusters/status]
  verbs: [patch]
# delete removes completed actions after 30 days, or earlier if there are too many.
- apiGroups: [rollout.example.com]
  resources: [rolloutactions]
  verbs: [get, list, watch, delete]
- apiGroups: [rollout.example.com]
  resources: [rolloutactions/status]
  verbs: [patch]
- apiGroups: [rollout.example.com]
  resources: [rolloutanalysistemplates, rolloutpolicies, rolloutstrategies]
  verbs: [get, list, watch]
# The controller installs and upgrades its CRDs. RBAC cannot restrict create by name.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames: [clusterscoperollouts.rollout.example.com, memberclusters.rollout.example.com, rolloutactions.rollout.example.com, rolloutanalysistemplates.rollout.example.com, rolloutpolicies.rollout.example.com, rolloutstrategies.rollout.example.com]
  verbs: [get, patch]
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [create]
{{- if not .Values.tls.secretSuffix }}
# Authenticates enrollment tokens.
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "rollout-hub.name" . }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "rollout-hub.name" . }}
subjects:
- kind: ServiceAccount
  name: {{ quote .Values.serviceAccount.name }}
  namespace: {{ quote .Values.namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "rollout-hub.name" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
rules:
# rollout-epoch records the store's highest epoch, so that a rebuilt store starts at a higher one, and a marker that
# reveals a restored hub. rollout-join publishes the hub address and CA bundle for enrollment.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [rollout-epoch, rollout-join]
  verbs: [get, patch, update]
# RBAC cannot restrict create by name.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [create]
# Store membership follows the StatefulSet's replica count.
- apiGroups: [apps]
  resources: [statefulsets/scale]
  resourceNames: [{{ include "rollout-hub.name" . }}]
  verbs: [get]
{{- if not .Values.tls.secretSuffix }}
# The replica and member CAs, including their private keys.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [rollout-replica-ca, rollout-member-ca]
  verbs: [get, update]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
{{- end }}
{{- $secrets := list }}
{{- range concat .Values.prometheus.sources .Values.web.sources .Values.registries .Values.alerts.alertmanagers .Values.notifications.receivers }}
{{- $references := list .secretRef .addressSecretRef .signingKeySecretRef (.oauth2 | default dict).clientSecretRef }}
{{- range .headers }}
{{- if kindIs "map" . }}{{ $references = append $references .secretRef }}{{ end }}
{{- end }}
{{- range compact $references }}
{{- $secrets = append $secrets .name }}
{{- end }}
{{- end }}
{{- with uniq $secrets }}
# Only the Secrets that the Prometheus, Alertmanager, notification and registry settings reference.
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
  name: {{ include "rollout-hub.name" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "rollout-hub.name" . }}
subjects:
- kind: ServiceAccount
  name: {{ quote .Values.serviceAccount.name }}
  namespace: {{ quote .Values.namespace }}
---
# Kubernetes stores Events for cluster-scoped objects in the default namespace, which may also be the controller's.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "rollout-hub.name" . }}-events
  namespace: default
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
rules:
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "rollout-hub.name" . }}-events
  namespace: default
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "rollout-hub.name" . }}-events
subjects:
- kind: ServiceAccount
  name: {{ quote .Values.serviceAccount.name }}
  namespace: {{ quote .Values.namespace }}
{{- with .Values.discovery.groups }}
---
# The kubectl plugin finds the controller's namespace in the controller's ClusterRoleBinding, which no tenant can write.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "rollout-hub.name" $ }}-discovery
  labels:
    {{- include "rollout-hub.labels" $ | nindent 4 }}
rules:
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterrolebindings]
  resourceNames: [{{ include "rollout-hub.name" $ }}]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "rollout-hub.name" $ }}-discovery
  labels:
    {{- include "rollout-hub.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "rollout-hub.name" $ }}-discovery
subjects:
{{- range . }}
- apiGroup: rbac.authorization.k8s.io
  kind: Group
  name: {{ quote . }}
{{- end }}
{{- end }}
