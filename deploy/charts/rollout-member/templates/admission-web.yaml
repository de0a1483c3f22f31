{{- include "rollout-member.completeValues" . -}}
{{- $manifests := include "rollout-member.manifests" . | fromJson -}}
{{- /* The policy also exists while web checks are disabled, so that it is in force before the agent gets the permission. */ -}}
{{- $name := printf "%s-web-%s" (include "rollout-member.name" .) .Values.namespace }}
{{- $listed := .Values.workloads.namespaces }}
{{- range $manifests.namespaced }}
{{- $listed = append $listed .namespace }}
{{- end }}
# Excludes the system namespaces from the agent's permission to use the service proxy.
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
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CONNECT]
      scope: "*"
      resources: [services/proxy]
  matchConditions:
  - name: requested-by-agent
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Values.namespace }}:{{ .Values.serviceAccount.name }}'
  variables:
  - {name: controllerNamespace, expression: "'{{ include "rollout-member.controllerNamespace" . }}'"}
  - {name: listsKubeSystem, expression: {{ or $manifests.clusterAdmin (has "kube-system" $listed) | quote }}}
  validations:
  - expression: >-
      !(request.namespace in ['rollout-members', 'rollout-enrollment', variables.controllerNamespace, request.userInfo.username.split(':')[2]])
      && (request.namespace != 'kube-system' || variables.listsKubeSystem)
    reason: Forbidden
    messageExpression: "'the agent may not call Services in namespace ' + request.namespace"
---
{{ include "rollout-member.policyBinding" (dict "name" $name "root" .) }}
