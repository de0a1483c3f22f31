{{- include "rollout-hub.completeValues" . -}}
{{- $name := printf "%s-payload-secrets" (include "rollout-hub.name" .) }}
# Keeps the data of Secrets out of rollouts (rule 65). A rule in the CRD cannot read the fields of a manifest.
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
      operations: [CREATE, UPDATE]
      scope: "*"
      resources: [clusterscoperollouts]
  matchConditions:
  # A rollout that was stored without this policy must still be able to lose its finalizer.
  - name: spec-changed
    expression: oldObject == null || object.metadata.generation != oldObject.metadata.generation
  variables:
  - name: secrets
    expression: >-
      (has(object.spec.manifests) ? object.spec.manifests : []).map(item, item.kind == 'Secret' && item.apiVersion == 'v1', dyn(item))
  - name: withData
    expression: >-
      variables.secrets.filter(secret, ['data', 'stringData'].exists(field, field in secret && secret[field] != null
      && secret[field].exists(key, secret[field][key] != null && secret[field][key] != '')))
  - name: withOtherType
    expression: >-
      variables.secrets.filter(secret, (has(secret.type) && secret.type != null && !(secret.type in ['', 'Opaque', 'kubernetes.io/tls']))
      || secret.?metadata.?annotations.orValue({}).exists(key, key.startsWith('kubernetes.io/service-account.')))
  {{- $advice := "because anyone who can read rollouts could read it; use External Secrets, or roll out a Flux HelmRelease (see docs/guides/helm-and-kustomize.md#secrets)" }}
  validations:
  - expression: size(variables.withData) == 0
    messageExpression: >-
      'spec.manifests: Secret ' + string(variables.withData[0].?metadata.?name.orValue('')) + ' must not have data, {{ $advice }}'
  - expression: size(variables.withOtherType) == 0
    messageExpression: >-
      'spec.manifests: Secret ' + string(variables.withOtherType[0].?metadata.?name.orValue(''))
      + ' must have type Opaque or kubernetes.io/tls, and no ServiceAccount annotations'
  - expression: >-
      !has(object.spec.overrides) || object.spec.overrides.all(entry, !has(entry.jsonPatch)
      || !(entry.target.kind == 'Secret' && entry.target.?apiVersion.orValue('') in ['', 'v1'])
      || entry.jsonPatch.all(operation, operation.path.startsWith('/metadata/')))
    message: "spec.overrides: a patch may change only the metadata of a Secret, {{ $advice }}"
---
{{ include "rollout-hub.policyBinding" (dict "name" $name "root" $) }}
