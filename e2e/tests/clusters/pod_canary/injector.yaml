# Like a tracing operator, this policy adds to the pod templates of the Deployments that ask for it with an annotation.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: injector}
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]
  matchConditions:
    - {name: annotated, expression: has(object.metadata.annotations)}
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          "example.com/trace" in object.metadata.annotations
          ? [JSONPatch{op: "add", path: "/spec/template/metadata/annotations", value: {"traced": "true"}}]
          : []
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          "example.com/proxy" in object.metadata.annotations && size(object.spec.template.spec.containers) == 1
          ? [JSONPatch{op: "add", path: "/spec/template/spec/containers/-",
                       value: {"name": "proxy", "image": "registry.example.com/proxy:v1"}}]
          : []
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: injector}
spec: {policyName: injector}
