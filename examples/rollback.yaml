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
    images: {app: "registry.example.com/checkout:v2"}
  rolloutStrategy:
    progressDeadlineSeconds: 300  # a cluster fails if it makes no progress for 5 minutes
    maxFailures: 1                # the second failed cluster fails the run
    canary:
      steps:
      - {setWeight: 10, pause: 5m}
  rollback:
    mode: Automatic
    maxConcurrency: 50%
