{{- include "rollout-hub.completeValues" . -}}
{{- if not .Values.tls.secretSuffix }}
# Holds one ServiceAccount per pending enrollment, whose token is valid once. Permission to create tokens in this
# namespace allows enrolling clusters and nothing else.
apiVersion: v1
kind: Namespace
metadata:
  name: rollout-enrollment
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "rollout-hub.name" . }}
  namespace: rollout-enrollment
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [serviceaccounts]
  verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "rollout-hub.name" . }}
  namespace: rollout-enrollment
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
{{- end }}
