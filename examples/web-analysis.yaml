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
      - {setWeight: 10, pause: 5m}
  analysis:
    interval: 30s
    metrics:
    - name: health
      web:
        url: "http://checkout.{{namespace}}/health"  # a Service in each updated cluster
      successCondition: statusCode == 200 && result.status == "ok"
