# The field in which Kustomize resolves the variable that kustomization.yaml defines.
varReference:
- {kind: ValidatingAdmissionPolicy, path: spec/matchConditions/expression}
