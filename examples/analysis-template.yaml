# Written once, by the platform team.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: http
spec:
  args:
  - {name: service}
  - {name: minimum, value: "99.5%"}
  successRate:
    minimum: "{{args.minimum}}"
    good: sum(increase(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",workload="{{args.service}}",code!~"5.."}[{{window}}]))
    total: sum(increase(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",workload="{{args.service}}"}[{{window}}]))
---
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
    templates:
    - templateName: http
    args:
    - {name: service, value: checkout}
    interval: 1m
