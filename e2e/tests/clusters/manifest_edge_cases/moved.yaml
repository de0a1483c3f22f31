# An object moves from one rollout to another while both rollouts exist.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: moved-from}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: moved, name: one}, data: {owner: from}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: moved, name: moved}, data: {owner: from}}
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: moved, name: kept, annotations: {helm.sh/resource-policy: keep}}
    data: {owner: from}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: moved-to}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: moved, name: two}, data: {owner: to}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: moved, name: moved}, data: {owner: to}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: moved, name: kept}, data: {owner: to}}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: moved-from}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: moved, name: one}, data: {owner: from}}
