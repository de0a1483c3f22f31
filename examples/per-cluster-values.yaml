apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchLabels: {env: prod}
  substitute:
    MIRROR: "{{annotations.mirror}}"
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "${MIRROR}/checkout:v2"}
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 50
