# A Deployment with the Recreate strategy. The second revision omits the strategy and never becomes ready.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: union-rollback}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 30, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: union-rollback, name: app}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v1"}]
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: union-rollback}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 20, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: union-rollback, name: app}
    spec:
      minReadySeconds: 0
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:never-ready-2"}]
