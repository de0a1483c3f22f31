{{- include "rollout-hub.completeValues" . -}}
{{- /* The inventory importer creates MemberClusters for clusters that other systems have registered on the hub. */ -}}
{{- if .Values.inventory.from }}
{{- $name := "cluster-inventory" }}
{{- $namespace := "rollout-members" }}
{{- $hubMember := .Values.hubMember }}
{{- $kinds := dict
  "kubefed" (dict "group" "core.kubefed.io" "resource" "kubefedclusters")
  "cluster-profile" (dict "group" "multicluster.x-k8s.io" "resource" "clusterprofiles")
  "open-cluster-management" (dict "group" "cluster.open-cluster-management.io" "resource" "managedclusters")
  "karmada" (dict "group" "cluster.karmada.io" "resource" "clusters")
  "cluster-api" (dict "group" "cluster.x-k8s.io" "resource" "clusters") }}
{{- range .Values.inventory.namespaces }}
{{- if has . (list $namespace $.Values.namespace "rollout-agent" "rollout-enrollment") }}
{{- fail (printf "inventory.namespaces must not contain %s, because the importer could read the credentials in it; keep the inventory in its own namespace" .) }}
{{- end }}
{{- end }}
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
  verbs: [get, list, watch, create, patch]
- apiGroups: [rollout.example.com]
  resources: [memberclusters/status]
  verbs: [patch]
# Reports unusable objects and name conflicts, including those in a namespace where the importer has no Role.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
{{- range .Values.inventory.from }}
{{- with get $kinds . }}
- apiGroups: [{{ .group }}]
  resources: [{{ .resource }}]
  verbs: [list, watch]
{{- end }}
{{- end }}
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
# Writes the kubeconfigs for remote agents. Never add "patch", which allows reading despite the policy below: a JSON Patch
# can copy the data into a label, and the API server quotes the invalid label before it runs admission policies.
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
  verbs: [create, update]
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
{{- range .Values.inventory.namespaces }}
---
# Reads the inventory's cluster credentials.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-credentials
  namespace: {{ quote . }}
  labels:
    {{- include "rollout-hub.labels" $ | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-credentials
  namespace: {{ quote . }}
  labels:
    {{- include "rollout-hub.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-credentials
subjects:
- kind: ServiceAccount
  name: {{ $name }}
  namespace: {{ $namespace }}
{{- end }}
{{- $isImporter := printf "request.userInfo.username == 'system:serviceaccount:%s:%s'" $namespace $name }}
{{- $label := "'rollout.example.com/inventory'" }}
---
# RBAC cannot select by label, so this policy restricts the importer to the Secrets that it created.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-secrets
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      scope: "*"
      resources: [secrets]
  matchConditions:
  - name: requested-by-importer
    expression: {{ $isImporter }}
  validations:
  - expression: oldObject == null || (has(oldObject.metadata.labels) && {{ $label }} in oldObject.metadata.labels)
    reason: Forbidden
    message: "the inventory importer may only update Secrets with the label rollout.example.com/inventory"
  # Kubernetes would fill a Secret of type kubernetes.io/service-account-token with a token.
  - expression: >-
      object.type == 'Opaque' && object.metadata.name.startsWith('member-')
      && has(object.metadata.labels) && {{ $label }} in object.metadata.labels
    reason: Forbidden
    message: "the inventory importer may only write Opaque Secrets named member-NAME with the label rollout.example.com/inventory"
  {{- $labels := list "rollout.example.com/inventory" "rollout.example.com/kubeconfig" }}
  {{- include "rollout-hub.noNewMetadata" (dict "who" "the inventory importer" "labels" $labels "root" .) | nindent 2 }}
---
# Restricts the importer to the members that it created or that an operator handed over.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-members
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [rollout.example.com]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      scope: "*"
      resources: [memberclusters, memberclusters/status]
  matchConditions:
  - name: requested-by-importer
    expression: {{ $isImporter }}
  variables:
  # On creation, both versions are the new object.
  - name: versions
    expression: "[dyn(oldObject == null ? object : oldObject), dyn(object)]"
  - name: labels
    expression: variables.versions.map(item, item.metadata.?labels.orValue({}))
  - name: annotations
    expression: variables.versions.map(item, item.metadata.?annotations.orValue({}))
  - name: connections
    expression: variables.versions.map(item, item.?spec.?connection.orValue({}))
  - name: statuses
    expression: variables.versions.map(item, item.?status.orValue({}))
  - name: conditions
    expression: variables.statuses.map(item, item.?conditions.orValue([]))
  - name: isStatus
    expression: has(request.subResource) && request.subResource == 'status'
  - name: isImported
    expression: >-
      variables.labels[0][?{{ $label }}].orValue('') in {{ toJson .Values.inventory.from }}
      && 'rollout.example.com/origin' in variables.annotations[0]
  - name: writableConditions
    expression: "variables.isImported ? ['Listed', 'NameConflict'] : ['NameConflict']"
  validations:
  - expression: variables.isStatus || variables.isImported
    reason: Forbidden
    message: "the inventory importer may only write MemberClusters whose inventory label and origin annotation assign them to it"
  - expression: >-
      variables.labels[0][?{{ $label }}] == variables.labels[1][?{{ $label }}]
      && variables.annotations.all(item, item.all(key, !key.startsWith('rollout.example.com/')
      || (oldObject == null ? key == 'rollout.example.com/origin' : variables.annotations[0][?key] == variables.annotations[1][?key])))
    reason: Forbidden
    message: "the inventory importer may not change the inventory label or rollout.example.com annotations of a MemberCluster"
  # The hub's member receives the workloads on the hub, and reports on them on behalf of every member.
  - expression: oldObject != null || object.metadata.name != '{{ $hubMember }}'
    reason: Forbidden
    message: "the inventory importer may not create the hub's own MemberCluster, {{ $hubMember }}"
  # An owner reference to a missing object would make the garbage collector delete the member.
  - expression: >-
      ['ownerReferences', 'finalizers'].all(key, oldObject == null ? !(key in variables.versions[1].metadata)
      : variables.versions[0].metadata[?key] == variables.versions[1].metadata[?key])
    reason: Forbidden
    message: "the inventory importer may not set owner references or finalizers on a MemberCluster"
  # A connection that an operator set may stay as it is.
  - expression: >-
      (oldObject != null && variables.connections[0] == variables.connections[1])
      || (!has(variables.connections[1].endpoint) && (variables.connections[1].?type.orValue('Agent') == 'Agent'
      || variables.connections[1].?kubeconfig.?secretRef.?name.orValue('') == 'member-' + variables.versions[1].metadata.name))
    reason: Forbidden
    message: "the inventory importer may only connect a MemberCluster through its agent's stream or the Secret member-NAME"
  - expression: >-
      variables.statuses.all(item, item.all(key, key == 'conditions' || variables.statuses[0][?key] == variables.statuses[1][?key]))
      && variables.conditions.all(list, list.all(item, item.type in variables.writableConditions
      || (item in variables.conditions[0] && item in variables.conditions[1])))
    reason: Forbidden
    message: "the inventory importer may only set the NameConflict condition, and the Listed condition of its own members"
  {{- include "rollout-hub.readableConditions" "the inventory importer" | nindent 2 }}
{{- range list "secrets" "members" }}
---
{{ include "rollout-hub.policyBinding" (dict "name" (printf "%s-%s" $name .) "root" $) }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  # A second replica would only repeat the same writes.
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    {{- $tail := include "rollout-hub.inventoryArguments" . }}
    {{- include "rollout-hub.auxiliaryPod" (dict "root" . "name" $name "tail" $tail "extraArgs" .Values.inventory.extraArgs) | nindent 4 }}
{{- end }}

{{- define "rollout-hub.inventoryArguments" }}
  args:
  - inventory
  - --from={{ join "," .Values.inventory.from }}
  - --namespaces={{ join "," .Values.inventory.namespaces }}
  {{- if ne .Values.hubMember "hub" }}
  - --hub-member={{ .Values.hubMember }}
  {{- end }}
  - --address=$(POD_IP)
  - --operations=0.0.0.0:{{ .Values.operations.port }}
  - --log-format={{ .Values.log.format }}
{{- end }}
