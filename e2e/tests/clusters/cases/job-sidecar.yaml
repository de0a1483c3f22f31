# Injects a proxy into the pods of the rollouts named sidecar-*, as a service mesh would.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: job-sidecar}
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    objectSelector:
      matchExpressions:
      - {key: rollout.example.com/analysis, operator: In, values: [sidecar-fails, sidecar-passes, sidecar-retries]}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [JSONPatch{op: "add", path: "/spec/containers/-", value: {"name": "proxy", "image": "proxy:v1"}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: job-sidecar}
spec: {policyName: job-sidecar}
