# The field in which Kustomize resolves the variables that kustomization.yaml defines.
varReference:
- {kind: ValidatingAdmissionPolicy, path: spec/matchConditions/expression}
