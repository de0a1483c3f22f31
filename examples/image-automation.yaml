apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchLabels: {env: prod}
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images:
      app: registry.example.com/checkout:1.4.2 # {"$imagepolicy": "flux-system:checkout"}
  rolloutStrategy:
    onNewRevision: Queue  # A new build waits for the run in progress.
    canary:
      steps:
      - {setWeight: 10, pause: 5m}
      - {setWeight: 50, pause: 5m}
