# The selector is immutable, so no part of the second revision may be applied.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: immutable}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: immutable, name: schema}
    data: {version: "1"}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: immutable, name: app}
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
metadata: {name: immutable}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: immutable, name: schema}
    data: {version: "2"}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: immutable, name: app}
    spec:
      replicas: 1
      selector: {matchLabels: {app: other}}
      template:
        metadata: {labels: {app: other}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v1"}]
