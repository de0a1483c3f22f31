# Other field managers created the Deployment and keep changing it during the rollout.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: shared}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  forceConflicts: true
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: shared, name: app}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v2"}, {name: shim, image: "registry.example.com/shim:v1"}]
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: shared}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: shared, name: app}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v2"}]
