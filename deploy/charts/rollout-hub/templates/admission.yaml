{{- include "rollout-hub.completeValues" . -}}
{{- /*
Authorization for rollouts and actions (rule 44). Users are granted verbs on the scopes that a rollout changes: the
virtual resources "namespaces" and "kinds" in the group rollout.example.com. The CEL cost limit allows about 28
authorizer checks per policy, so a rollout with more than $maxScopes scopes requires the verb on all scopes.
*/ -}}
{{- $name := include "rollout-hub.name" . }}
{{- $account := printf "system:serviceaccount:%s:" .Values.namespace }}
{{- $maxScopes := 16 }}
{{- define "rollout-hub.rolloutScopes" -}}
# Scopes of the old and the new payload. The scope of a cluster-scoped object is its kind. A rollout without a payload
# belongs to the namespace in its annotation, or else to all namespaces, so that every rollout has a scope. A rollout
# also has the scopes of the objects in its clusters, which only the controller can write to the status.
- name: deployedScopes
  expression: >-
    oldObject == null || !has(oldObject.status) || !has(oldObject.status.deployedScopes) ? []
    : (has(oldObject.status.deployedScopes.namespaces) ? oldObject.status.deployedScopes.namespaces : []).map(item, 'namespaces/' + item)
    + (has(oldObject.status.deployedScopes.kinds) ? oldObject.status.deployedScopes.kinds : []).map(item, 'kinds/' + item)
{{- range $name := list "old" "new" }}
{{- $object := eq $name "old" | ternary "oldObject" "object" }}
- name: {{ $name }}PayloadScopes
  expression: >-
    (has({{ $object }}.spec.workload) ? [{{ $object }}.spec.workload] : []).map(item,
    has(item.namespace) && item.namespace != '' ? 'namespaces/' + item.namespace : 'kinds/' + item.kind.lowerAscii()
    + (has(item.apiVersion) && item.apiVersion.contains('/') ? '.' + item.apiVersion.split('/')[0] : ''))
    + (has({{ $object }}.spec.manifests) ? {{ $object }}.spec.manifests : []).map(item,
    has(item.metadata) && has(item.metadata.namespace) && item.metadata.namespace != '' ? 'namespaces/' + item.metadata.namespace
    : 'kinds/' + item.kind.lowerAscii() + (item.apiVersion.contains('/') ? '.' + item.apiVersion.split('/')[0] : ''))
    {{- /* Flux writes to these namespaces on behalf of the rollout. */}}
    {{- range $field := list "targetNamespace" "storageNamespace" }}
    + (has({{ $object }}.spec.manifests) ? dyn({{ $object }}.spec.manifests) : []).map(item,
    item.apiVersion.split('/')[0] in ['helm.toolkit.fluxcd.io', 'kustomize.toolkit.fluxcd.io']
    && has(item.spec) && has(item.spec.{{ $field }}) && !(item.spec.{{ $field }} in [dyn(null), dyn('')]),
    'namespaces/' + item.spec.{{ $field }})
    {{- end }}
    {{- /* Admission cannot read an artifact. The controller refuses objects outside the declared scopes. */}}
    {{- range $field := list "namespaces" "kinds" }}
    + (has({{ $object }}.spec.artifact) && has({{ $object }}.spec.artifact.{{ $field }})
    ? {{ $object }}.spec.artifact.{{ $field }} : []).map(item, '{{ $field }}/' + item)
    {{- end }}
- name: {{ $name }}Scopes
  expression: >-
    {{ $object }} == null ? [] : variables.{{ $name }}PayloadScopes.size() > 0 ? variables.{{ $name }}PayloadScopes
    : variables.deployedScopes.size() > 0 && variables.oldPayloadScopes.size() == 0 ? variables.deployedScopes
    {{- if eq $name "new" }}
    : oldObject != null && has(object.spec.manifests) && variables.oldPayloadScopes.size() > 0
    && has(oldObject.status) && has(oldObject.status.run) && oldObject.status.run > 0 ? []
    {{- end }}
    : ['namespaces/' + (has({{ $object }}.metadata.annotations) && 'rollout.example.com/namespace' in {{ $object }}.metadata.annotations
    ? {{ $object }}.metadata.annotations['rollout.example.com/namespace'] : '*')]
{{- end }}
{{- end }}
{{- define "rollout-hub.scopeVariables" -}}
# CEL has no loops or sets, so deduplicate by unrolling: remainingN excludes the first N distinct scopes.
- name: remaining0
  expression: variables.scopes
{{- range $i := until .maxScopes }}
- name: remaining{{ add1 $i }}
  expression: variables.remaining{{ $i }}.filter(item, item != variables.remaining{{ $i }}[0])
{{- end }}
- name: denial
  expression: >-
    'user "' + request.userInfo.username + '" may not ' + {{ .operation }} + ': requires verb ' + {{ .verb }}
    + ' in group rollout.example.com on '
- name: allowedInAllScopes
  expression: >-
    authorizer.group('rollout.example.com').resource('namespaces').name('*').check({{ .verb }}).allowed()
    && authorizer.group('rollout.example.com').resource('kinds').name('*').check({{ .verb }}).allowed()
{{- end }}
{{- define "rollout-hub.scopeValidations" }}
{{- range $i := until .maxScopes }}
- expression: >-
    {{ $.exemption }}variables.remaining{{ $i }}.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com')
    .resource(variables.remaining{{ $i }}[0].split('/')[0]).name(variables.remaining{{ $i }}[0].split('/')[1])
    .check({{ $.verb }}).allowed()
  reason: Forbidden
  messageExpression: >-
    variables.denial + (variables.remaining{{ $i }}[0] != 'namespaces/*' ? variables.remaining{{ $i }}[0].replace('/', ' ')
    : 'all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace')
{{- end }}
- expression: {{ .exemption }}variables.remaining{{ .maxScopes }}.size() == 0 || variables.allowedInAllScopes
  reason: Forbidden
  messageExpression: variables.denial + 'all namespaces and kinds, because the rollout has more than {{ .maxScopes }} scopes'
{{- end }}
# Creating, updating or deleting a rollout requires the deploy verb in every scope that it changes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-deploy
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [rollout.example.com]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      scope: "*"
      resources: [clusterscoperollouts]
  matchConditions:
  # The controller is restricted by the account policy below. kube-system controllers perform garbage collection.
  - name: requested-by-user
    expression: >-
      !(request.userInfo.username in ['{{ $account }}{{ .Values.serviceAccount.name }}', '{{ $account }}{{ $name }}-uninstall'])
      && !(has(request.userInfo.groups) && 'system:serviceaccounts:kube-system' in request.userInfo.groups)
  variables:
  {{- include "rollout-hub.rolloutScopes" . | nindent 2 }}
  - name: scopes
    expression: variables.newScopes + variables.oldScopes + variables.deployedScopes
  {{- include "rollout-hub.scopeVariables" (dict "maxScopes" $maxScopes "verb" "'deploy'" "operation" "request.operation.lowerAscii() + ' rollout \"' + request.name + '\"'") | nindent 2 }}
  validations:
  {{- include "rollout-hub.scopeValidations" (dict "maxScopes" $maxScopes "verb" "'deploy'" "exemption" "") | trim | nindent 2 }}
  # RBAC cannot restrict create by name. Roles, dependsOn and alerts refer to names, so a team must not take another's.
  - expression: >-
      request.operation != 'CREATE'
      || authorizer.group('rollout.example.com').resource('clusterscoperollouts').name(object.metadata.name).check('get').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" may not create rollout "' + object.metadata.name
      + '": requires verb get on that name; ask an administrator to add it to the resourceNames of your role'
---
{{ include "rollout-hub.policyBinding" (dict "name" (printf "%s-deploy" $name) "root" $) }}
---
# An action must name its creator, who needs the action's verb in every scope that the action lists. The controller
# rejects an action that does not list every scope that it would change.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-actions
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [rollout.example.com]
      apiVersions: ["*"]
      operations: [CREATE]
      scope: "*"
      resources: [rolloutactions]
  variables:
  # An unknown action fails the lookup and is therefore denied.
  - name: verb
    expression: >-
      {'Approve': 'approve', 'Abort': 'abort', 'Rollback': 'abort', 'Expedite': 'expedite', 'Retry': 'retry',
      'Resume': 'resume', 'AcceptHub': 'accept-hub'}[object.spec.action]
  - name: isAcceptHub
    expression: object.spec.action == 'AcceptHub'
  - name: scopes
    expression: >-
      (has(object.spec.scopes) && has(object.spec.scopes.namespaces) ? object.spec.scopes.namespaces : []).map(item, 'namespaces/' + item)
      + (has(object.spec.scopes) && has(object.spec.scopes.kinds) ? object.spec.scopes.kinds : []).map(item, 'kinds/' + item)
  {{- $operation := "variables.verb + ' rollout \"' + object.spec.rollout.name + '\"'" }}
  {{- include "rollout-hub.scopeVariables" (dict "maxScopes" $maxScopes "verb" "variables.verb" "operation" $operation) | nindent 2 }}
  validations:
  - expression: object.spec.user == request.userInfo.username
    reason: Forbidden
    messageExpression: >-
      'spec.user is "' + object.spec.user + '", but you are "' + request.userInfo.username + '"; set it to your own username'
  # AcceptHub affects all rollouts, so it is not authorized by scope.
  - expression: >-
      !variables.isAcceptHub || authorizer.group('rollout.example.com').resource('clusterscoperollouts')
      .name(object.spec.rollout.name).check('accept-hub').allowed()
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" may not accept-hub: requires verb accept-hub on clusterscoperollouts in group rollout.example.com'
  - expression: variables.isAcceptHub || variables.scopes.size() > 0 || variables.allowedInAllScopes
    reason: Forbidden
    message: "spec.scopes is missing; create actions with kubectl clusterrollout, which sets it to the scopes of the rollout"
  {{- include "rollout-hub.scopeValidations" (dict "maxScopes" $maxScopes "verb" "variables.verb" "exemption" "variables.isAcceptHub || ") | trim | nindent 2 }}
---
{{ include "rollout-hub.policyBinding" (dict "name" (printf "%s-actions" $name) "root" $) }}
---
# The controller writes the status of every action and deletes old actions, so an action must stay small and deletable.
{{- /* Enough for the annotation and field set that kubectl apply writes for an action with 100 namespaces. */}}
{{- $maxMetadata := 32768 }}
{{- /* What an entry costs in addition to its text, because many short entries are expensive to parse. */}}
{{- $entrySize := 32 }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-action-metadata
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
      resources: [rolloutactions]
  variables:
  {{- range $field := list "labels" "annotations" }}
  - name: {{ $field }}Size
    expression: >-
      !has(object.metadata.{{ $field }}) ? 0
      : object.metadata.{{ $field }}.map(key, {{ $entrySize }} + size(key) + size(object.metadata.{{ $field }}[key])).sum()
  {{- end }}
  # A client can set managedFields. CEL has no recursion, and the fields of an action are at most four levels deep.
  - name: managedFieldsSize
    expression: >-
      !has(object.metadata.managedFields) ? 0 : object.metadata.managedFields.map(entry,
      {{ mul 16 $entrySize }} + (has(entry.apiVersion) ? size(entry.apiVersion) : 0) + (!has(entry.fieldsV1) ? 0
      : entry.fieldsV1.map(a, {{ $entrySize }} + size(a)
      + entry.fieldsV1[a].map(b, {{ $entrySize }} + size(b)
      + entry.fieldsV1[a][b].map(c, {{ $entrySize }} + size(c)
      + entry.fieldsV1[a][b][c].map(d, {{ $entrySize }} + size(d)
      + size(entry.fieldsV1[a][b][c][d]) * {{ $maxMetadata }}).sum()).sum()).sum()).sum())).sum()
  validations:
  - expression: "!has(object.metadata.finalizers) && !has(object.metadata.ownerReferences)"
    reason: Forbidden
    message: "an action may not have finalizers or ownerReferences; remove them"
  - expression: variables.labelsSize + variables.annotationsSize + variables.managedFieldsSize <= {{ $maxMetadata }}
    reason: Forbidden
    message: "the labels, annotations and managedFields of an action may not exceed {{ div $maxMetadata 1024 }} KiB; remove some of them"
---
{{ include "rollout-hub.policyBinding" (dict "name" (printf "%s-action-metadata" $name) "root" $) }}
---
# A run keeps its approvals whatever happens to the steps and stages (rules 9 and 55). This policy protects the approvals
# of later runs: a change that would weaken them requires the approve verb.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-approval
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [rollout.example.com]
      apiVersions: ["*"]
      operations: [UPDATE, DELETE]
      scope: "*"
      resources: [clusterscoperollouts]
  matchConditions:
  # kube-system controllers perform garbage collection.
  - name: requested-by-user
    expression: "!(has(request.userInfo.groups) && 'system:serviceaccounts:kube-system' in request.userInfo.groups)"
  # Admission cannot read a referenced strategy, so the controller reports its approvals in the status.
  - name: has-approval
    expression: >-
      has(oldObject.spec.strategyRef)
      ? has(oldObject.status) && has(oldObject.status.strategyHasApprovals) && oldObject.status.strategyHasApprovals
      : has(oldObject.spec.rolloutStrategy.stages)
      ? oldObject.spec.rolloutStrategy.stages.exists(stage,
      has(stage.approvalBefore) || (has(stage.steps) && stage.steps.exists(step, has(step.approval))))
      : oldObject.spec.rolloutStrategy.canary.steps.exists(step, has(step.approval))
  variables:
  # CEL has no ranges. A stage has at most 32 steps.
  - name: stepIndexes
    expression: "{{ until 32 | toJson }}"
  # canary is a single unnamed stage. The other variables have one entry per stage.
  {{- range $age, $object := dict "new" "object" "old" "oldObject" }}
  - name: {{ $age }}Stages
    expression: >-
      has({{ $object }}.spec.rolloutStrategy.stages) ? dyn({{ $object }}.spec.rolloutStrategy.stages)
      : dyn([{{ $object }}.spec.rolloutStrategy.canary])
  - name: {{ $age }}Names
    expression: "variables.{{ $age }}Stages.map(stage, has(stage.name) ? stage.name : '')"
  - name: {{ $age }}Members
    expression: >-
      variables.{{ $age }}Stages.map(stage, [dyn(has(stage.targetClusters) ? stage.targetClusters : []),
      dyn(has(stage.clusterSelector) ? stage.clusterSelector : {})])
  - name: {{ $age }}Optional
    expression: variables.{{ $age }}Stages.map(stage, has(stage.optional) && stage.optional)
  # The weight of each approval, with 0 for approvalBefore.
  - name: {{ $age }}Approvals
    expression: >-
      variables.{{ $age }}Stages.map(stage, (has(stage.approvalBefore) ? [0] : [])
      + (has(stage.steps) ? stage.steps : []).map(step, has(step.approval), int(step.setWeight)))
  # Each step as [approvals before it, weight, count of pods, percentage of pods]. A step without pods has the maximum of both.
  - name: {{ $age }}Steps
    expression: >-
      variables.{{ $age }}Stages.map(stage, has(stage.steps) ? stage.steps : []).map(steps,
      variables.stepIndexes.map(i, i < size(steps),
      [variables.stepIndexes.filter(j, j < i && has(steps[j].approval)).size(), int(steps[i].setWeight)]
      + (!has(steps[i].pods) ? [100000, 100] : type(steps[i].pods) == int ? [int(steps[i].pods), 0]
      : [0, int(string(steps[i].pods).replace('%', ''))])))
  {{- end }}
  # CEL has no ranges, but stage names are unique.
  - name: stageIndexes
    expression: variables.oldNames.map(name, variables.oldNames.indexOf(string(name)))
  # In each stage, every weight must keep at least as many approvals as before.
  - name: stepsPreserved
    expression: >-
      variables.stageIndexes.all(i, variables.oldApprovals[i].all(weight,
      variables.newApprovals[i].filter(other, other == weight).size()
      >= variables.oldApprovals[i].filter(other, other == weight).size()))
  # No step may update more clusters or pods than an old step that needed no more approvals, unless it follows all approvals.
  - name: podsPreserved
    expression: >-
      variables.stageIndexes.all(i, [variables.oldSteps[i]].all(oldSteps,
      [variables.oldApprovals[i].filter(weight, weight > 0).size()].all(approvals,
      variables.newSteps[i].all(step, step[0] >= approvals || oldSteps.exists(old,
      old[1] >= step[1] && old[0] <= step[0] && old[2] >= step[2] && old[3] >= step[3])))))
  - name: targetsUnchanged
    expression: >-
      has(object.spec.targetClusters) == has(oldObject.spec.targetClusters)
      && (!has(object.spec.targetClusters) || object.spec.targetClusters == oldObject.spec.targetClusters)
      && has(object.spec.clusterSelector) == has(oldObject.spec.clusterSelector)
      && (!has(object.spec.clusterSelector) || object.spec.clusterSelector == oldObject.spec.clusterSelector)
  - name: orderUnchanged
    expression: >-
      has(object.spec.rolloutStrategy.order) == has(oldObject.spec.rolloutStrategy.order)
      && (!has(object.spec.rolloutStrategy.order) || object.spec.rolloutStrategy.order == oldObject.spec.rolloutStrategy.order)
  # A new owner would let the garbage collector delete the rollout.
  - name: noOwnerAdded
    expression: >-
      !has(object.metadata.ownerReferences) || (has(oldObject.metadata.ownerReferences)
      && object.metadata.ownerReferences.all(owner, owner in oldObject.metadata.ownerReferences))
  {{- include "rollout-hub.rolloutScopes" . | nindent 2 }}
  - name: scopes
    expression: variables.newScopes + variables.oldScopes + variables.deployedScopes
  # Otherwise a user could move the rollout to a scope in which the user may approve, remove the approvals there, and
  # move it back.
  - name: scopesPreserved
    expression: variables.oldScopes.all(scope, scope == 'namespaces/*' || scope in variables.newScopes)
  - name: strategyChange
    expression: >-
      has(object.spec.strategyRef) != has(oldObject.spec.strategyRef) ? 'switch between rolloutStrategy and strategyRef in'
      : has(object.spec.strategyRef) ? (object.spec.strategyRef.name != oldObject.spec.strategyRef.name ? 'change the strategy of' : '')
      : has(object.spec.rolloutStrategy.stages) != has(oldObject.spec.rolloutStrategy.stages) ? 'switch between canary and stages in'
      : variables.newNames != variables.oldNames ? 'add, remove, rename or reorder the stages of'
      : !variables.stepsPreserved ? 'remove an approval of'
      : !variables.podsPreserved ? 'update more pods before an approval of'
      : variables.newMembers != variables.oldMembers ? 'change the clusters of a stage of'
      : variables.stageIndexes.exists(i, variables.newOptional[i] && !variables.oldOptional[i]) ? 'make a stage optional in'
      : !variables.orderUnchanged ? 'change the cluster order of' : ''
  # The change that requires the approve verb, or an empty string if there is none.
  - name: change
    expression: >-
      request.operation == 'DELETE' ? 'delete'
      : variables.strategyChange != '' ? variables.strategyChange
      : !variables.targetsUnchanged ? 'change the target clusters of'
      : !variables.noOwnerAdded ? 'add an owner to'
      : !variables.scopesPreserved ? 'remove a namespace or kind from' : ''
  - name: approvalsPreserved
    expression: variables.change == ''
  {{- $operation := "variables.change + ' rollout \"' + oldObject.metadata.name + '\", which has approvals'" }}
  {{- include "rollout-hub.scopeVariables" (dict "maxScopes" $maxScopes "verb" "'approve'" "operation" $operation) | nindent 2 }}
  validations:
  {{- include "rollout-hub.scopeValidations" (dict "maxScopes" $maxScopes "verb" "'approve'" "exemption" "variables.approvalsPreserved || ") | trim | nindent 2 }}
---
{{ include "rollout-hub.policyBinding" (dict "name" (printf "%s-approval" $name) "root" $) }}
---
# The controller cannot change a spec, so a stolen controller token cannot start a rollout.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-account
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
      resources: [clusterscoperollouts, memberclusters]
  matchConditions:
  - name: requested-by-controller
    expression: request.userInfo.username in ['{{ $account }}{{ .Values.serviceAccount.name }}', '{{ $account }}{{ $name }}-uninstall']
  validations:
  - expression: object.spec == oldObject.spec
    reason: Forbidden
    message: "the controller's ServiceAccount may only change metadata and status, not the spec"
---
{{ include "rollout-hub.policyBinding" (dict "name" (printf "%s-account" $name) "root" $) }}
