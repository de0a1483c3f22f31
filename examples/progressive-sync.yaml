apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchExpressions:
    - {key: env, operator: In, values: [dev, qa, prod]}
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
  rolloutStrategy:
    stages:
    - name: dev
      clusterSelector:
        matchLabels: {env: dev}
      maxConcurrency: 100%
    - name: qa
      clusterSelector:
        matchLabels: {env: qa}
      approvalBefore: Required
      maxConcurrency: 100%
    - name: prod
      clusterSelector:
        matchLabels: {env: prod}
      maxConcurrency: 10%
