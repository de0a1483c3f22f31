{{- include "rollout-member.completeValues" . -}}
{{- $name := printf "%s-services-%s" (include "rollout-member.name" .) .Values.namespace }}
# A Service receives the whole cluster's traffic to its externalIPs (CVE-2020-8554). This policy is not limited to the agent,
# because a rollout can give one of its pods a Role for Services.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: ["*"], operations: [CREATE, UPDATE, DELETE], scope: "*", resources: [services]}
  matchConditions:
  - name: has-external-ips
    expression: (object != null && has(object.spec.externalIPs)) || (oldObject != null && has(oldObject.spec.externalIPs))
  variables:
  - {name: presetNamespaces, expression: {{ sortAlpha (deepCopy .Values.permissions.namespaces) | toJson | quote }}}
  - {name: allowedIPs, expression: {{ toJson .Values.permissions.externalIPs | quote }}}
  - {name: oldIPs, expression: "oldObject != null && has(oldObject.spec.externalIPs) ? dyn(oldObject.spec.externalIPs) : dyn([])"}
  - {name: newIPs, expression: "object != null && has(object.spec.externalIPs) ? dyn(object.spec.externalIPs) : dyn([])"}
  - name: isAgent
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Values.namespace }}:{{ .Values.serviceAccount.name }}'
  validations:
  # Whoever may create Services in all namespaces gains nothing here.
  - expression: >-
      !(request.namespace in variables.presetNamespaces) || variables.newIPs.all(ip, ip in variables.oldIPs || ip in variables.allowedIPs)
      || (!variables.isAgent && authorizer.group('').resource('services').check('create').allowed())
    reason: Forbidden
    message: new externalIPs must be listed in permissions.externalIPs in the rollout-member chart
  - expression: >-
      !(request.namespace in variables.presetNamespaces) || !variables.isAgent
      || variables.oldIPs.all(ip, ip in variables.newIPs || ip in variables.allowedIPs)
    reason: Forbidden
    message: a rollback could not restore the externalIPs of this Service; remove them by hand, or list them in permissions.externalIPs in the rollout-member chart
---
{{ include "rollout-member.policyBinding" (dict "name" $name "root" .) }}
