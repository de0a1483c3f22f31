# A second rollout manages the same object after the first rollout is deleted.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: cart}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: renamed, name: cart}
    data: {currency: EUR, gone: "1"}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: basket}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 30, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: renamed, name: cart}
    data: {currency: USD}
