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
      - {setWeight: 50, pause: 5m}
  analysis:
    interval: 1m
    metrics:
    - name: p99-latency
      query: |
        histogram_quantile(0.99, sum by (le) (
          rate(http_request_duration_seconds_bucket{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}"}[{{window}}])
        ))
      condition: value < 0.25  # seconds
