# Has one object for each way in which add-on charts need permissions. Its namespaces do not exist.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: add-on}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {canary: {steps: [{setWeight: 50}], soak: 0}}
  manifests:
  - {apiVersion: v1, kind: Namespace, metadata: {name: garden, labels: {pod-security.kubernetes.io/enforce: baseline}}}
  - {apiVersion: v1, kind: Secret, metadata: {namespace: garden, name: certificate}}
  - {apiVersion: v1, kind: Secret, metadata: {namespace: garden, name: hook, annotations: {helm.sh/hook: pre-install}}}
  - {apiVersion: example.com/v1, kind: Cactus, metadata: {namespace: desert, name: first}}
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: cacti.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {kind: Cactus, plural: cacti}
      versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: gardener}
    rules: [{apiGroups: ["*"], resources: ["*"], verbs: [get]}]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {namespace: kube-system, name: gardener}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: extension-apiserver-authentication-reader}
    subjects: [{kind: ServiceAccount, namespace: garden, name: default}]
