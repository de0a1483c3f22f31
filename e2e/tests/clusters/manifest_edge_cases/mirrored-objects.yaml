apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: mirrored-objects}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: mirrored, name: app}
    spec:
      replicas: 1
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v1"}]
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: mirrored-objects}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 20, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: mirrored, name: app}
    spec:
      replicas: 1
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:never-ready-2"}]
