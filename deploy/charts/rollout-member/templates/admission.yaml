{{- include "rollout-member.completeValues" . -}}
{{- $manifests := include "rollout-member.manifests" . | fromJson -}}
{{- /*
RBAC cannot restrict create by name, exclude a namespace, or restrict a patch to certain fields. These policies do, so
that a stolen agent token is worth no more than the values allow. They must compile on Kubernetes 1.30.
*/ -}}
{{- $name := include "rollout-member.name" . }}
{{- /*
The policies' names end with the agent's namespace. If a member's manifests are applied to the hub by mistake, the hub
cannot reject their policies, which must therefore not replace those of the hub's agent.
*/ -}}
{{- $fixedHubNamespaces := list "rollout-members" "rollout-enrollment" }}
{{- $listedNamespaces := append .Values.workloads.namespaces .Values.namespace }}
{{- range $manifests.namespaced }}
{{- if eq .namespace $.Values.namespace }}
{{- fail (printf "manifests.namespaced lists the agent's own namespace %q, in which rollouts may not manage objects; remove the entry" .namespace) }}
{{- end }}
{{- $listedNamespaces = append $listedNamespaces .namespace }}
{{- end }}
{{- $hubNamespaces := append $fixedHubNamespaces (include "rollout-member.hubNamespace" .) }}
{{- if ne .Values.namespace (include "rollout-member.controllerNamespace" .) }}
{{- $hubNamespaces = append $hubNamespaces (include "rollout-member.controllerNamespace" .) }}
{{- end }}
{{- range $listedNamespaces }}
{{- if has . $hubNamespaces }}
{{- fail (printf "namespace %q is reserved for the hub's components; on the hub, install the chart into namespace rollout-agent, and do not list %q in workloads.namespaces or manifests.namespaced" . .) }}
{{- end }}
{{- end }}

{{- /* A CEL list of the resources that rules name, each as GROUP/RESOURCE. */ -}}
{{- define "rollout-member.resourceList" -}}
{{- $all := list }}
{{- range $rule := . }}
{{- range $group := $rule.apiGroups }}
{{- range $rule.resources }}
{{- $all = append $all (printf "%s/%s" $group .) }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{- /* True if two maps are equal, apart from the keys in the CEL list `except`. */ -}}
{{- define "rollout-member.equalExcept" -}}
{{ .a }}.all(key, key in {{ .except }} || (key in {{ .b }} && {{ .a }}[key] == {{ .b }}[key])) && {{ .b }}.all(key, key in {{ .except }} || key in {{ .a }})
{{- end }}

{{- /* The match condition and the variables that all policies share. */ -}}
{{- define "rollout-member.agentRequest" -}}
{{- $manifests := include "rollout-member.manifests" . | fromJson -}}
matchConditions:
- name: requested-by-agent
  expression: request.userInfo.username == 'system:serviceaccount:{{ .Values.namespace }}:{{ .Values.serviceAccount.name }}'
variables:
- {name: resource, expression: "request.resource.group + '/' + request.resource.resource"}
- {name: objectName, expression: "string(object != null ? object.metadata.name : oldObject.metadata.name)"}
# A Namespace object counts as part of that namespace.
- name: target
  expression: "variables.resource == '/namespaces' ? variables.objectName : has(request.namespace) ? request.namespace : ''"
# Only the match condition names the agent's namespace, so that the Kustomize base can follow an overlay.
- {name: inAgentNamespace, expression: "variables.target == request.userInfo.username.split(':')[2]"}
# True if a manifests rule names this resource in this namespace. Cluster rules do not extend to kube-system.
- name: manifestsEnabled
  expression: >-
    !variables.inAgentNamespace && ({{ if $manifests.clusterAdmin }} true ||{{ end }}
    {{- range $manifests.namespaced }}
    (variables.target == '{{ .namespace }}' && variables.resource in {{ include "rollout-member.resourceList" .rules }}) ||
    {{- end }}
    (variables.target != 'kube-system' && variables.resource in {{ include "rollout-member.resourceList" $manifests.cluster.rules }}))
{{- range $field := list "labels" "annotations" }}
- name: old{{ title $field }}
  expression: "oldObject != null && has(oldObject.metadata.{{ $field }}) ? dyn(oldObject.metadata.{{ $field }}) : dyn({})"
- name: new{{ title $field }}
  expression: "object != null && has(object.metadata.{{ $field }}) ? dyn(object.metadata.{{ $field }}) : dyn({})"
{{- end }}
# The annotations that the agent writes, or that the API server changes with the pod template.
- name: ownAnnotations
  expression: >-
    variables.resource == 'rollout.example.com/rolloutassignments' ? ['rollout.example.com/spec-hash', 'rollout.example.com/revision-since', 'rollout.example.com/final', 'rollout.example.com/format']
    : variables.resource == 'apiextensions.k8s.io/customresourcedefinitions' ? ['rollout.example.com/release']
    : variables.resource == 'batch/jobs' ? ['rollout.example.com/failures']
    : variables.resource in ['apps/deployments', 'apps/statefulsets'] ? ['rollout.example.com/pod-canary']
    : variables.resource == 'apps/daemonsets' ? ['deprecated.daemonset.template.generation'] : []
# The labels that mark the snapshot of a deleted rollout, and the parts of a large snapshot or payload.
- name: ownLabels
  expression: "variables.resource == '/configmaps' ? ['rollout.example.com/retained-since', 'rollout.example.com/chunk-of'] : []"
{{- $ignored := toJson .Values.admission.ignoredMetadataKeys }}
# Other controllers act on labels and annotations, for example by copying another Secret into the annotated one.
- name: labelsAndAnnotationsUnchanged
  expression: >-
    {{ include "rollout-member.equalExcept" (dict "a" "variables.oldLabels" "b" "variables.newLabels" "except" (printf "(variables.ownLabels + %s)" $ignored)) }}
    && {{ include "rollout-member.equalExcept" (dict "a" "variables.oldAnnotations" "b" "variables.newAnnotations" "except" (printf "(variables.ownAnnotations + %s)" $ignored)) }}
{{- end }}
# Restricts which objects the agent can write.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-scope-{{ .Values.namespace }}
  annotations:
    # `kubectl clusterrollout permissions` extends these values, and `enroll` keeps them.
    rollout.example.com/values: {{ dict "analysis" .Values.analysis "manifests" .Values.manifests "permissions" .Values.permissions "workloads" (pick .Values.workloads "namespaces") | toJson | quote }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    # Every resource that the chart's roles can write. Rules for single namespaces need no entry, because RBAC already
    # limits them to that namespace.
    resourceRules:
    {{- $builtIn := list
      (dict "apiGroups" (list "") "resources" (list "configmaps" "namespaces" "pods" "secrets"))
      (dict "apiGroups" (list "rbac.authorization.k8s.io") "resources" (list "rolebindings" "roles"))
      (dict "apiGroups" (list "apps") "resources" (list "daemonsets" "deployments" "statefulsets"))
      (dict "apiGroups" (list "batch") "resources" (list "cronjobs" "jobs"))
      (dict "apiGroups" (list "events.k8s.io") "resources" (list "events"))
      (dict "apiGroups" (list "coordination.k8s.io") "resources" (list "leases"))
      (dict "apiGroups" (list "apiextensions.k8s.io") "resources" (list "customresourcedefinitions"))
      (dict "apiGroups" (list "rollout.example.com") "resources" (list "rolloutassignments")) }}
    {{- range concat $builtIn $manifests.cluster.rules }}
    - apiGroups: {{ toJson .apiGroups }}
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      scope: "*"
      resources: {{ toJson .resources }}
    {{- end }}
  {{- include "rollout-member.agentRequest" . | nindent 2 }}
  {{- $guarded := list }}
  {{- range $manifests.namespaced }}
  {{- if and (contains `"/namespaces"` (include "rollout-member.resourceList" .rules)) (not .rbacEscalation) (not $manifests.clusterAdmin) }}
  {{- $guarded = append $guarded .namespace }}
  {{- end }}
  {{- end }}
  # The agent may patch the guarded Namespace objects.
  - {name: guardedNamespaces, expression: {{ toJson $guarded | quote }}}
  - {name: allowsPodSecurityLabels, expression: {{ toJson $manifests.podSecurityLabels | quote }}}
  - {name: controllerNamespace, expression: "'{{ include "rollout-member.controllerNamespace" . }}'"}
  - {name: isGuardedNamespace, expression: "variables.resource == '/namespaces' && variables.target in variables.guardedNamespaces"}
  - name: isImageRollout
    expression: >-
      (variables.resource in ['apps/daemonsets', 'apps/deployments', 'apps/statefulsets', 'batch/cronjobs'] && request.operation == 'UPDATE')
      || (variables.resource == '/pods' && request.operation == 'DELETE')
  - name: isCrd
    expression: variables.resource == 'apiextensions.k8s.io/customresourcedefinitions'
  # Requests that can only be for the agent's own state.
  - name: isState
    expression: >-
      (variables.resource == '/secrets' && !variables.manifestsEnabled) || request.resource.group == 'rollout.example.com'
      || (variables.inAgentNamespace && variables.resource in ['/configmaps', 'coordination.k8s.io/leases'])
      || (variables.isCrd && (!variables.manifestsEnabled || variables.objectName.endsWith('.rollout.example.com')))
  - name: stateId
    expression: "variables.resource + '/' + variables.objectName"
  validations:
  # On a member, the controller's default namespace is the agent's own.
  - expression: >-
      variables.inAgentNamespace || !(variables.target in {{ toJson $fixedHubNamespaces }} + [variables.controllerNamespace])
    reason: Forbidden
    messageExpression: "'the agent may not change objects in namespace ' + variables.target + ', which is reserved for the hub'"
  # The policy for Jobs decides in which of these namespaces the agent may write them.
  - expression: >-
      !(variables.target == 'kube-system' || variables.inAgentNamespace) || variables.isState || variables.manifestsEnabled
      || (variables.isImageRollout && variables.target in {{ toJson .Values.workloads.namespaces }})
      || variables.resource == 'batch/jobs'
      || (variables.resource == 'events.k8s.io/events' && variables.target in {{ toJson $listedNamespaces }})
    reason: Forbidden
    message: "the agent may not change workloads in kube-system or its own namespace, nor other objects there; to allow image changes, list the namespace in workloads.namespaces in the rollout-member chart; to allow other changes in kube-system, list it in manifests.namespaced"
  - expression: >-
      !variables.isState || variables.resource == 'rollout.example.com/rolloutassignments'
      || (variables.isCrd && variables.objectName == 'rolloutassignments.rollout.example.com')
      || (variables.inAgentNamespace && (variables.stateId.matches('^/configmaps/cluster-agent-(manifests|bundle|chunk)-') || variables.stateId in
      ['/configmaps/cluster-agent-fences', '/secrets/cluster-agent-tls', 'coordination.k8s.io/leases/cluster-agent']))
    reason: Forbidden
    messageExpression: "'the agent may not write ' + request.resource.resource + ' ' + variables.objectName + ', which is not one of its own objects'"
  - expression: >-
      variables.resource != 'events.k8s.io/events' || variables.manifestsEnabled
      || (object != null && has(dyn(object).reason) && dyn(object).reason == 'DriftRepaired')
    reason: Forbidden
    message: the agent may only create Events with the reason DriftRepaired
  # Kubernetes fills a Secret of type kubernetes.io/service-account-token with the token of any account in the namespace.
  - expression: "variables.resource != '/secrets' || object == null || dyn(object).type in ['Opaque', 'kubernetes.io/tls']"
    reason: Forbidden
    message: the agent may only write Secrets of type Opaque or kubernetes.io/tls
  - expression: >-
      variables.resource != '/secrets' || variables.isState || (request.operation == 'CREATE'
      && (!has(dyn(object).data) || dyn(object).data.all(key, dyn(object).data[key] == null || size(dyn(object).data[key]) == 0))
      && !variables.newAnnotations.exists(key, key.startsWith('kubernetes.io/service-account.')))
    reason: Forbidden
    message: the agent may only create empty Secrets, without ServiceAccount annotations
  - expression: >-
      !variables.isGuardedNamespace || variables.allowsPodSecurityLabels || object == null
      || [variables.oldLabels, variables.newLabels].all(labels, labels.all(key, !key.startsWith('pod-security.kubernetes.io/')
      || (key in variables.oldLabels && key in variables.newLabels && variables.oldLabels[key] == variables.newLabels[key])))
    reason: Forbidden
    message: the agent may not set or remove Pod Security labels without manifests.podSecurityLabels in the rollout-member chart
  # The admission plugins PodNodeSelector and PodTolerationRestriction confine a namespace to its nodes with these annotations.
  - expression: >-
      !variables.isGuardedNamespace || variables.allowsPodSecurityLabels || object == null
      || [variables.oldAnnotations, variables.newAnnotations].all(keys, keys.all(key, !key.startsWith('scheduler.alpha.kubernetes.io/')
      || (key in variables.oldAnnotations && key in variables.newAnnotations && variables.oldAnnotations[key] == variables.newAnnotations[key])))
    reason: Forbidden
    message: the agent may not change the scheduler annotations of a namespace without manifests.podSecurityLabels in the rollout-member chart
  # RBAC lets the agent pass its permissions on to another account, which these policies would not restrict.
  - expression: >-
      variables.resource != 'rbac.authorization.k8s.io/roles' || object == null
      || !(variables.target in variables.guardedNamespaces)
      || !has(dyn(object).rules) || dyn(object).rules == null || !dyn(object).rules.exists(rule, '' in rule.apiGroups
      && rule.resources.exists(name, name in ['namespaces', 'secrets']))
    reason: Forbidden
    message: the agent may not grant access to namespaces or secrets without rbacEscalation in the rollout-member chart
  # The agent's own roles grant that access too.
  - expression: >-
      variables.resource != 'rbac.authorization.k8s.io/rolebindings' || object == null
      || !(variables.target in variables.guardedNamespaces)
      || !(dyn(object).roleRef.name in ['{{ $name }}', '{{ $name }}-manifests'])
    reason: Forbidden
    message: the agent may not bind its own roles without rbacEscalation in the rollout-member chart
  # A conversion webhook makes the API server call any URL. Other names could capture kubectl commands for other kinds.
  - expression: >-
      !(variables.isCrd && variables.isState) || (object != null
      && (!has(dyn(object).spec.conversion) || dyn(object).spec.conversion.strategy == 'None')
      && [dyn(object).spec.names].all(names, names.kind == 'RolloutAssignment' && names.listKind == 'RolloutAssignmentList'
      && names.singular == 'rolloutassignment' && (!has(names.shortNames) || names.shortNames.all(name, name == 'roas'))
      && (!has(names.categories) || names.categories.all(name, name == 'clusterrollout-api'))))
    reason: Forbidden
    message: the agent may not delete its CRD, change the CRD's names, or add a conversion webhook
  # The garbage collector deletes an object whose owner does not exist, and a finalizer blocks deletion.
  {{- range list "ownerReferences" "finalizers" }}
  - expression: >-
      object == null || !(variables.isState || variables.isGuardedNamespace || (variables.isImageRollout && !variables.manifestsEnabled))
      || (has(object.metadata.{{ . }}) ? dyn(object.metadata.{{ . }}) : dyn([]))
      == (oldObject != null && has(oldObject.metadata.{{ . }}) ? dyn(oldObject.metadata.{{ . }}) : dyn([]))
    reason: Forbidden
    message: the agent may not change metadata.{{ . }} of this object
  {{- end }}
  - expression: "object == null || !variables.isState || variables.labelsAndAnnotationsUnchanged"
    reason: Forbidden
    message: "the agent may not change the labels or annotations of its own objects; if a mutating webhook adds some, list their keys in admission.ignoredMetadataKeys in the rollout-member chart"
  - expression: >-
      variables.resource != '/pods' || request.operation != 'DELETE' || variables.manifestsEnabled
      || ('rollout.example.com/analysis' in variables.oldLabels && has(oldObject.metadata.ownerReferences)
      && oldObject.metadata.ownerReferences.exists(owner, owner.kind == 'Job' && owner.name.startsWith('rollout-analysis-')))
      || (has(oldObject.metadata.ownerReferences) && oldObject.metadata.ownerReferences.exists(owner, owner.kind == 'StatefulSet')
      && !(has(dyn(oldObject).status.conditions)
      && dyn(oldObject).status.conditions.exists(condition, condition.type == 'Ready' && condition.status == 'True')))
    reason: Forbidden
    message: the agent may only delete StatefulSet pods that are not ready, and pods of analysis Jobs
---
{{ include "rollout-member.policyBinding" (dict "name" (printf "%s-scope-%s" $name .Values.namespace) "root" .) }}
{{- if .Values.workloads.imagesOnly }}
---
# Restricts the agent to image changes in workloads that no manifests rule names, so that it cannot create a privileged pod.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-images-{{ .Values.namespace }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      scope: "*"
      resources: [deployments, statefulsets, daemonsets]
    - apiGroups: [batch]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      scope: "*"
      resources: [cronjobs]
  {{- include "rollout-member.agentRequest" . | nindent 2 }}
  - {name: isCronJob, expression: "variables.resource == 'batch/cronjobs'"}
  - {name: oldSpec, expression: dyn(oldObject.spec)}
  - {name: newSpec, expression: dyn(object.spec)}
  # The spec that contains the pod template.
  - {name: old, expression: "variables.isCronJob ? variables.oldSpec.jobTemplate.spec : variables.oldSpec"}
  - {name: new, expression: "variables.isCronJob ? variables.newSpec.jobTemplate.spec : variables.newSpec"}
  - {name: oldPod, expression: variables.old.template.spec}
  - {name: newPod, expression: variables.new.template.spec}
  - {name: oldTemplate, expression: variables.old.template}
  - {name: newTemplate, expression: variables.new.template}
  - {name: skipComparison, expression: "variables.manifestsEnabled || oldObject == null"}
  # A pod canary borrows the fields that pace a rolling update. `kubectl rollout undo` can remove its annotation.
  - name: wasCanary
    expression: "'rollout.example.com/pod-canary' in variables.oldAnnotations || variables.old.?minReadySeconds.orValue(0) == 1000000000"
  - name: changeable
    expression: >-
      !variables.wasCanary && !('rollout.example.com/pod-canary' in variables.newAnnotations) ? ['template']
      : variables.resource == 'apps/deployments' && variables.old.strategy.type == variables.new.strategy.type
      && (variables.wasCanary || variables.new.strategy.?rollingUpdate.?maxUnavailable.orValue(1) == 0)
      ? ['template', 'strategy', 'minReadySeconds', 'progressDeadlineSeconds']
      : variables.resource == 'apps/statefulsets' && variables.old.updateStrategy.type == variables.new.updateStrategy.type
      && variables.old.updateStrategy.?rollingUpdate.?maxUnavailable.orValue(1) == variables.new.updateStrategy.?rollingUpdate.?maxUnavailable.orValue(1)
      ? ['template', 'updateStrategy'] : ['template']
  validations:
  - expression: variables.manifestsEnabled || oldObject != null
    reason: Forbidden
    message: the agent may not create workloads in namespaces where manifests are not enabled
  - expression: >-
      variables.skipComparison || (
      {{ include "rollout-member.equalExcept" (dict "a" "variables.old" "b" "variables.new" "except" "variables.changeable") }}
      && {{ include "rollout-member.equalExcept" (dict "a" "variables.oldTemplate" "b" "variables.newTemplate" "except" "['spec']") }}
      && {{ include "rollout-member.equalExcept" (dict "a" "variables.oldPod" "b" "variables.newPod" "except" "['containers', 'initContainers']") }})
    reason: Forbidden
    message: &imagesOnly "the agent may only change container images in this workload; to allow other changes, enable manifests for its kind and namespace in the rollout-member chart"
  - expression: >-
      variables.skipComparison || !variables.isCronJob || (
      {{ include "rollout-member.equalExcept" (dict "a" "variables.oldSpec" "b" "variables.newSpec" "except" "['jobTemplate']") }}
      && {{ include "rollout-member.equalExcept" (dict "a" "variables.oldSpec.jobTemplate" "b" "variables.newSpec.jobTemplate" "except" "['spec']") }})
    reason: Forbidden
    message: *imagesOnly
  # Each list keeps its containers in the same order, which is the order in which init containers run.
  {{- range list "containers" "initContainers" }}
  - expression: >-
      variables.skipComparison || (!has(variables.oldPod.{{ . }}) && !has(variables.newPod.{{ . }}))
      || (has(variables.oldPod.{{ . }}) && has(variables.newPod.{{ . }})
      && variables.oldPod.{{ . }}.map(old, old.name) == variables.newPod.{{ . }}.map(new, new.name)
      && variables.newPod.{{ . }}.all(new, variables.oldPod.{{ . }}.exists(old,
      old.name == new.name && {{ include "rollout-member.equalExcept" (dict "a" "old" "b" "new" "except" "['image']") }})))
    reason: Forbidden
    message: *imagesOnly
  {{- end }}
  - expression: variables.skipComparison || variables.labelsAndAnnotationsUnchanged
    reason: Forbidden
    message: "the agent may only change container images in this workload, not its labels or annotations; if a mutating webhook changes some, list their keys in admission.ignoredMetadataKeys in the rollout-member chart"
---
{{ include "rollout-member.policyBinding" (dict "name" (printf "%s-images-%s" $name .Values.namespace) "root" .) }}
{{- end }}
