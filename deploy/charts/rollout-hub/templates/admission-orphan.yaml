{{- include "rollout-hub.completeValues" . -}}
{{- $name := printf "%s-orphan" (include "rollout-hub.name" .) }}
# The finalizer orphan is the only trace of kubectl delete --cascade=orphan, and the garbage collector removes it at once.
# A controller that was restarting would then roll back the clusters that the user meant to leave alone.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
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
  - name: being-orphaned
    expression: >-
      has(oldObject.metadata.deletionTimestamp) && has(oldObject.metadata.finalizers) && 'orphan' in oldObject.metadata.finalizers
  validations:
  - expression: >-
      !has(object.metadata.finalizers) || 'orphan' in object.metadata.finalizers
      || !('rollout.example.com/withdraw' in object.metadata.finalizers)
    reason: Forbidden
    message: the finalizer orphan must stay until the controller has removed rollout.example.com/withdraw
---
{{ include "rollout-hub.policyBinding" (dict "name" $name "root" $) }}
