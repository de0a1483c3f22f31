# An update whose pods are rejected under the restricted Pod Security level.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: restricted}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 20, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  workload: {kind: Deployment, namespace: restricted, name: app, images: {app: "registry.example.com/app:v2"}}
---
# An image that never becomes ready. The test temporarily blocks its rollback.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: stuck}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 30, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  workload: {kind: Deployment, namespace: stuck, name: app, images: {app: "registry.example.com/app:never-ready-2"}}
