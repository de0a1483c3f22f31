apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: ledger
spec:
  clusterSelector:
    matchLabels: {env: prod}
  workload:
    kind: StatefulSet
    namespace: shop
    name: ledger
    images: {app: "registry.example.com/ledger:v2"}
  rolloutStrategy:
    canary:
      steps:
      - {setWeight: 10, pause: 5m}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  dependsOn:
  - name: ledger  # start after this rollout has succeeded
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
      - {setWeight: 10, pause: 5m}
