{{- include "rollout-hub.completeValues" . -}}
{{- $name := include "rollout-hub.name" . }}
# Bind this role to the users who may freeze and unfreeze. The policy below limits it to freezes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: rollout-freeze
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
rules:
- apiGroups: [rollout.example.com]
  resources: [rolloutpolicies]
  verbs: [get, list, watch, create, delete]
# The plugin counts the clusters that a selector matches.
- apiGroups: [rollout.example.com]
  resources: [memberclusters]
  verbs: [list]
---
# A freeze names its true author. A user who may not edit policies can create and delete only freezes (rule 77).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-freeze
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
      resources: [rolloutpolicies]
  variables:
  {{- range $age, $object := dict "new" "object" "old" "oldObject" }}
  - name: {{ $age }}IsFreeze
    expression: "{{ $object }} != null && {{ $object }}.metadata.?labels[?'rollout.example.com/freeze'].orValue('') == 'true'"
  - name: {{ $age }}Author
    expression: "{{ $object }}.metadata.?annotations[?'rollout.example.com/author'].orValue('')"
  {{- end }}
  - name: mayEdit
    expression: authorizer.requestResource.check('patch').allowed() || authorizer.requestResource.check('update').allowed()
  validations:
  - expression: variables.newIsFreeze || variables.oldIsFreeze || variables.mayEdit
    reason: Forbidden
    message: "creating or deleting a policy that is not a freeze also requires the verb patch or update on rolloutpolicies"
  - expression: >-
      !variables.newIsFreeze || (!has(object.spec.allowedStrategies) && !has(object.spec.analysis)
      && has(object.spec.windows) && size(object.spec.windows) == 1 && object.spec.windows.all(window,
      window.kind == 'Deny' && !has(window.schedule) && has(window.description) && window.description.trim() != ''))
    reason: Invalid
    message: "a freeze must have exactly one window, of kind Deny and with the reason as its description, and no schedule, allowedStrategies or analysis"
  # A manifest in Git cannot know who applies it, so it may omit the author.
  - expression: >-
      !variables.newIsFreeze || variables.newAuthor == request.userInfo.username || (variables.newAuthor == '' && variables.mayEdit)
      || (variables.oldIsFreeze && variables.newAuthor == variables.oldAuthor && object.spec == oldObject.spec)
    reason: Forbidden
    messageExpression: >-
      'to create or change a freeze, set the annotation rollout.example.com/author to your own username, "' + request.userInfo.username + '"'
  # Otherwise a freeze could take the name of a future policy, or survive an unfreeze.
  - expression: >-
      !variables.newIsFreeze || variables.mayEdit || (object.metadata.name.startsWith('freeze-') && !has(object.metadata.finalizers))
    reason: Forbidden
    message: "the name of a freeze must start with freeze-, and a freeze may not have finalizers"
---
{{ include "rollout-hub.policyBinding" (dict "name" (printf "%s-freeze" $name) "root" $) }}
