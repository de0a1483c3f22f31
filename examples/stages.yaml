apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchExpressions:
    - {key: env, operator: In, values: [staging, canary, prod]}
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
  rolloutStrategy:
    stages:
    - name: staging
      clusterSelector:
        matchLabels: {env: staging}
      maxConcurrency: 50%
      soak: 1h
    - name: canary
      clusterSelector:
        matchLabels: {env: canary}
      maxConcurrency: 2
      steps:
      - {setWeight: 100, approval: Required}  # approve after the stage's clusters are updated
    - name: prod
      clusterSelector:
        matchLabels: {env: prod}
      approvalBefore: Required                # approve before any of them is updated
      maxConcurrency: 1
