apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  labels:
    app.kubernetes.io/part-of: shop
  name: auth
spec:
  clusterSelector:
    matchExpressions:
    - key: env
      operator: In
      values:
      - staging
      - prod
  strategyRef:
    name: shop
  workload:
    images:
      app: registry.example.com/app:v1
    kind: Deployment
    name: auth
    namespace: shop
