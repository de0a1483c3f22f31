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
    canary:
      steps:
      - {setWeight: 10, pods: 1, pause: 5m}  # 10% of the clusters, one pod in each
      - {setWeight: 10, pause: 5m}           # the same clusters, all their pods
      - {setWeight: 50, pause: 5m}           # 50% of the clusters; the rest follow, and are checked too
