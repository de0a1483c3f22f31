apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: injected}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: injected, name: made}
    spec:
      replicas: 1
      selector: {matchLabels: {app: made}}
      template:
        metadata: {labels: {app: made}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v1"}]
