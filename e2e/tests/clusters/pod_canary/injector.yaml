# Like a tracing operator, this policy adds to the pod templates of the Deployments that ask for it with an annotation.
# One Deployment is traced unless it opts out.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: injector}
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]
  variables:
    - {name: annotations, expression: "has(object.metadata.annotations) ? object.metadata.annotations : {}"}
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          "example.com/trace" in variables.annotations
          || (object.metadata.name == "pods-opted-out" && !("example.com/no-trace" in variables.annotations))
          ? [JSONPatch{op: "add", path: "/spec/template/metadata/annotations", value: {"traced": "true"}}]
          : []
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          "example.com/proxy" in variables.annotations
          && !object.spec.template.spec.containers.exists(container, container.name == "proxy")
          ? [JSONPatch{op: "add", path: "/spec/template/spec/containers/-",
                       value: {"name": "proxy", "image": "registry.example.com/proxy:v1"}}]
          : []
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: injector}
spec: {policyName: injector}
