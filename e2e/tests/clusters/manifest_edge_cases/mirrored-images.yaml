apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: mirrored-images}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 20, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  workload: {kind: Deployment, namespace: mirrored, name: checkout, images: {app: "registry.example.com/checkout:never-ready-2"}}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: mirrored-images}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  workload: {kind: Deployment, namespace: mirrored, name: checkout, images: {app: "registry.example.com/checkout:v3"}}
