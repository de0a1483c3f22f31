{{- include "rollout-member.completeValues" . -}}
{{- $manifests := include "rollout-member.manifests" . | fromJson -}}
{{- /* Permissions to assess workload health, run analyses, report drift repairs and delete stuck pods. */ -}}
{{- define "rollout-member.healthRules" -}}
- apiGroups: [apps]
  resources: [deployments, statefulsets, daemonsets]
  verbs: [get, list, watch]
{{- if .Values.analysis.web.enabled }}
# Web checks read a Service's type and ports, and send GET and POST requests to it.
- apiGroups: [""]
  resources: [services]
  verbs: [get]
- apiGroups: [""]
  resources: [services/proxy]
  verbs: [get, create]
{{- end }}
{{- if .Values.analysis.jobs.enabled }}
# An admission policy restricts the writes to analysis Jobs.
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, create, patch, delete]
{{- end }}
# A container can crash without any change to the status of its workload.
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch]
# Pruning skips objects that pods or pod templates still reference. A pod canary is judged by its ReplicaSet.
- apiGroups: [apps]
  resources: [replicasets, controllerrevisions]
  verbs: [list]
- apiGroups: [batch]
  resources: [jobs, cronjobs]
  verbs: [list]
# A StatefulSet with an autoscaler cannot have a pod canary.
- apiGroups: [autoscaling]
  resources: [horizontalpodautoscalers]
  verbs: [list]
# An object whose deletion would cascade to a volume claim is retained.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [list]
# Events explain why pods cannot be created or started.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
# A workload whose drift was repaired gets an Event. An admission policy allows no other Events.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
{{- if .Values.failures.logLines }}
# Reports the last log lines of a failed container to the hub.
- apiGroups: [""]
  resources: [pods/log]
  verbs: [get]
{{- end }}
{{- if .Values.stuckPods.delete }}
# After a rollback, a StatefulSet does not replace a pod that never became ready. The agent deletes such pods one at a
# time, by UID, and only if they are not ready and run other images. It also deletes the pod of an analysis Job that an
# injected sidecar keeps from being retried.
- apiGroups: [""]
  resources: [pods]
  verbs: [delete]
{{- end }}
{{- end }}
{{- /* Permission to set images of existing workloads. rbac-manifests.yaml grants create and delete. */ -}}
{{- define "rollout-member.imageRules" -}}
- apiGroups: [apps]
  resources: [deployments, statefulsets, daemonsets]
  verbs: [patch]
- apiGroups: [batch]
  resources: [cronjobs]
  verbs: [get, watch, patch]
{{- end }}
{{- $imageNamespaces := .Values.workloads.namespaces }}
{{- /* Cluster-wide images or manifests require cluster-wide health checks. */ -}}
{{- $clusterWide := or (not $imageNamespaces) $manifests.cluster.rules }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "rollout-member.name" . }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
rules:
{{- if $clusterWide }}
{{ include "rollout-member.healthRules" . }}
{{- end }}
{{- if not $imageNamespaces }}
{{ include "rollout-member.imageRules" . }}
{{- end }}
- apiGroups: [rollout.example.com]
  resources: [rolloutassignments]
  verbs: [get, list, watch, create, patch, update, delete]
- apiGroups: [rollout.example.com]
  resources: [rolloutassignments/status]
  verbs: [get, patch, update]
# The UID of kube-system is the cluster ID, which binds the member's name to this cluster.
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: [kube-system]
  verbs: [get]
# The agent reports node counts. A DaemonSet is healthy when its pods run on all ready, schedulable nodes.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch]
# The volume binding mode shows whether an unbound claim is waiting for its first consumer.
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [get]
# Checks whether Argo CD or Flux would revert the fields that a rollout sets. Without this permission, a conflict is
# only detected on the first member.
- apiGroups: [argoproj.io]
  resources: [applications, applicationsets]
  verbs: [get]
# Also checks whether all consumers of a Flux source have applied its new artifact.
- apiGroups: [kustomize.toolkit.fluxcd.io, helm.toolkit.fluxcd.io, source.toolkit.fluxcd.io]
  resources: [kustomizations, helmreleases, helmcharts]
  verbs: [get, list]
# A generator has consumers that the agent would miss.
- apiGroups: [source.extensions.fluxcd.io]
  resources: [artifactgenerators]
  verbs: [list]
# The agent installs and upgrades the RolloutAssignment CRD. RBAC cannot restrict create by name.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames: [rolloutassignments.rollout.example.com]
  verbs: [patch]
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [create]
# A CRD's scale subresource identifies the replicas field of its objects.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [get]
{{- $namespaceObjects := list }}
{{- range $manifests.namespaced }}
{{- if contains `"/namespaces"` (include "rollout-member.resourceList" .rules) }}
{{- $namespaceObjects = append $namespaceObjects .namespace }}
{{- end }}
{{- end }}
{{- with $namespaceObjects }}
# A payload may contain the Namespace object of an entry that names it. Unlike a Role, this rule does not let the agent
# bind existing roles that cover all namespaces.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [namespaces]
  resourceNames: {{ toJson . }}
  verbs: [get, create, patch]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "rollout-member.name" . }}
  annotations:
    # The hub rejects this binding unless the agent's admission policy protects the controller's namespace.
    rollout.example.com/controller-namespace: {{ include "rollout-member.controllerNamespace" . | quote }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "rollout-member.name" . }}
subjects:
- kind: ServiceAccount
  name: {{ quote .Values.serviceAccount.name }}
  namespace: {{ quote .Values.namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "rollout-member.name" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
rules:
# The Lease elects the pod that reconciles. ConfigMaps store the highest fences seen and, for each rollout with
# manifests, the previous state and the applied objects. An admission policy restricts all writes to the agent's own names.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [cluster-agent]
  verbs: [get, patch, update]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, create, update, delete]
{{- if not .Values.tls.secretName }}
# The enrollment token, and the certificate that the hub issues in exchange.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [cluster-agent-enrollment]
  verbs: [get]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [cluster-agent-tls]
  verbs: [get, update]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "rollout-member.name" . }}
  namespace: {{ quote .Values.namespace }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "rollout-member.name" . }}
subjects:
- kind: ServiceAccount
  name: {{ quote .Values.serviceAccount.name }}
  namespace: {{ quote .Values.namespace }}
{{- $namespaces := $imageNamespaces }}
{{- if not $clusterWide }}
{{- range $manifests.namespaced }}
{{- $namespaces = append $namespaces .namespace }}
{{- end }}
{{- end }}
{{- range uniq $namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "rollout-member.name" $ }}-workloads
  namespace: {{ quote . }}
  labels:
    {{- include "rollout-member.labels" $ | nindent 4 }}
rules:
{{- if not $clusterWide }}
{{ include "rollout-member.healthRules" $ }}
{{- end }}
{{- if has . $imageNamespaces }}
{{ include "rollout-member.imageRules" $ }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "rollout-member.name" $ }}-workloads
  namespace: {{ quote . }}
  labels:
    {{- include "rollout-member.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "rollout-member.name" $ }}-workloads
subjects:
- kind: ServiceAccount
  name: {{ quote $.Values.serviceAccount.name }}
  namespace: {{ quote $.Values.namespace }}
{{- end }}
