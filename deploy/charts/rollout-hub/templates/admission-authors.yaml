{{- include "rollout-hub.completeValues" . -}}
{{- /*
The author of a rollout's payload (rule 78). The controller trusts the author annotation only in the generation that the
author-generation annotation names, so clients that leave both alone are neither denied nor misattributed.
*/ -}}
{{- $name := printf "%s-rollout-author" (include "rollout-hub.name" .) }}
{{- $author := "rollout.example.com/author" }}
{{- $generation := "rollout.example.com/author-generation" }}
{{- define "rollout-hub.changesPayload" -}}
request.operation == 'CREATE'
{{- range list "workload.?images" "workload.?set" "artifact.?digest" "variants" "overrides" "substitute" "healthCheckExprs" "manifests" }}
|| dyn(object.spec).?{{ . }} != dyn(oldObject.spec).?{{ . }}
{{- end }}
{{- end }}
{{- define "rollout-hub.rolloutWrites" -}}
matchConstraints:
  resourceRules:
  - apiGroups: [rollout.example.com]
    apiVersions: ["*"]
    operations: [CREATE, UPDATE]
    scope: "*"
    resources: [clusterscoperollouts]
{{- end }}
# Only the user who changes the payload may be named as its author.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  {{- include "rollout-hub.rolloutWrites" . | nindent 2 }}
  matchConditions:
  - name: sets-author
    expression: >-
      has(object.metadata.annotations)
      && ['{{ $author }}', '{{ $generation }}'].all(key, key in object.metadata.annotations)
      && (request.operation == 'CREATE' || !has(oldObject.metadata.annotations)
      || ['{{ $author }}', '{{ $generation }}'].exists(key,
      !(key in oldObject.metadata.annotations) || oldObject.metadata.annotations[key] != object.metadata.annotations[key]))
  variables:
  - name: claimed
    expression: object.metadata.annotations['{{ $generation }}']
  - name: current
    expression: >-
      object.metadata.generation == 1 ? '1' : string(dyn(object.metadata).uid) + '/' + string(object.metadata.generation)
  - name: isFuture
    expression: >-
      request.operation == 'UPDATE' && variables.claimed.matches('^[^/]+/[0-9]{1,18}$')
      && variables.claimed.split('/')[0] == dyn(object.metadata).uid
      && int(variables.claimed.split('/')[1]) > object.metadata.generation
  - name: changesPayload
    expression: >-
      {{- include "rollout-hub.changesPayload" . | nindent 6 }}
  validations:
  - expression: variables.claimed != variables.current || object.metadata.annotations['{{ $author }}'] == request.userInfo.username
    reason: Forbidden
    messageExpression: >-
      'annotation {{ $author }} must be your username, "' + request.userInfo.username + '"; correct or remove it'
  - expression: "!variables.isFuture && (variables.claimed != variables.current || variables.changesPayload)"
    reason: Forbidden
    message: "annotation {{ $generation }} must name the generation in which this request changes the payload; correct or remove it"
---
{{ include "rollout-hub.policyBinding" (dict "name" $name "root" $) }}
{{- $mutatingVersion := "" }}
{{- range list "v1beta1" "v1" }}
{{- if $.Capabilities.APIVersions.Has (printf "admissionregistration.k8s.io/%s/MutatingAdmissionPolicy" .) }}
{{- $mutatingVersion = . }}
{{- end }}
{{- end }}
{{- if $mutatingVersion }}
---
# Names the author of every change to a payload, whatever the client.
apiVersion: admissionregistration.k8s.io/{{ $mutatingVersion }}
kind: MutatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  # Without the annotations, the author is unknown.
  failurePolicy: Ignore
  reinvocationPolicy: IfNeeded
  {{- include "rollout-hub.rolloutWrites" . | nindent 2 }}
  variables:
  - name: changesPayload
    expression: >-
      {{- include "rollout-hub.changesPayload" . | nindent 6 }}
  - name: next
    expression: >-
      request.operation == 'CREATE' ? '1' : string(oldObject.metadata.uid) + '/' + string(oldObject.metadata.generation + 1)
  mutations:
  # The second case keeps a request from being denied for annotations that it copied from an exported object, or because
  # a later webhook has undone its change to the payload.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.changesPayload
        ? (has(object.metadata.annotations) ? [] : [JSONPatch{op: 'add', path: '/metadata/annotations', value: {}}]) + [
        JSONPatch{op: 'add', path: '/metadata/annotations/{{ replace "/" "~1" $author }}', value: request.userInfo.username},
        JSONPatch{op: 'add', path: '/metadata/annotations/{{ replace "/" "~1" $generation }}', value: variables.next}]
        : object.metadata.?annotations[?'{{ $generation }}'].hasValue()
        && ['{{ $author }}', '{{ $generation }}'].exists(key,
        object.metadata.?annotations[?key] != oldObject.metadata.?annotations[?key])
        ? [JSONPatch{op: 'remove', path: '/metadata/annotations/{{ replace "/" "~1" $generation }}'}] : []
---
apiVersion: admissionregistration.k8s.io/{{ $mutatingVersion }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
{{- end }}
