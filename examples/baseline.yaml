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
    - name: more-errors-than-yesterday
      query: |
        sum(rate(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}"}[{{window}}]))
        - (sum(rate(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}",code!~"5.."}[{{window}}])) or vector(0))
        - (sum(rate(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}",code=~"5.."}[5m] offset 1d)) or vector(0))
      condition: value < 0.5  # errors per second
