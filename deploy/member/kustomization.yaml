apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [install.yaml]

# The admission policies match the agent by its username, so they must follow an overlay that moves or renames it.
# Otherwise they would silently restrict no one. Unlike `replacements`, `vars` are resolved after all overlays.
vars:
- name: CLUSTER_AGENT_ACCOUNT
  objref: {apiVersion: v1, kind: ServiceAccount, name: cluster-agent}
- name: CLUSTER_AGENT_NAMESPACE
  objref: {apiVersion: v1, kind: ServiceAccount, name: cluster-agent}
  fieldref: {fieldPath: metadata.namespace}
configurations: [references.yaml]
patches:
- target: {kind: ValidatingAdmissionPolicy}
  patch: |-
    - op: replace
      path: /spec/matchConditions/0/expression
      value: request.userInfo.username == 'system:serviceaccount:$(CLUSTER_AGENT_NAMESPACE):$(CLUSTER_AGENT_ACCOUNT)'
