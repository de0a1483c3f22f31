# The platform team writes the strategy and the policy.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutStrategy
metadata: {name: standard}
spec:
  stages:
  - name: staging
    clusterSelector: {matchLabels: {env: staging}}
    maxConcurrency: "100%"
    soak: 1h
  - name: prod
    clusterSelector: {matchLabels: {env: prod}}
    approvalBefore: Required
    maxConcurrency: 2
---
# Every deployment to production needs an approval, whoever writes the rollout.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata: {name: production}
spec:
  clusterSelector: {matchLabels: {env: prod}}
  allowedStrategies: [standard]
---
# An application team writes only this.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: checkout}
spec:
  clusterSelector:
    matchExpressions: [{key: env, operator: In, values: [staging, prod]}]
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
  strategyRef: {name: standard}
