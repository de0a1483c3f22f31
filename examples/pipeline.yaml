apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
  rolloutStrategy:
    onNewRevision: Pipeline  # each stage runs one revision at a time
    stages:
    - name: staging
      clusterSelector:
        matchLabels: {env: staging}
      soak: 1h
    - name: canary
      clusterSelector:
        matchLabels: {env: canary}
      soak: 24h
    - name: prod
      clusterSelector:
        matchLabels: {env: prod}
      approvalBefore: Required
      soak: 1h
  analysis:
    successRate: {minimum: "99%"}
