apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: ring-health
spec:
  args:
  - name: service
  prometheus: {source: fleet}  # behind OAuth2; see oauth2-values.yaml
  initialDelay: 40m
  interval: 10m
  successRate:
    minimum: "99%"
    good: sum(increase(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",workload="{{args.service}}",code!~"5.."}[{{window}}]))
    total: sum(increase(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",workload="{{args.service}}"}[{{window}}]))
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
  rolloutStrategy:
    onNewRevision: Pipeline  # a run takes six days, but ring-0 gets a new release every day
    stages:
    - {name: ring-0, targetClusters: [staging], soak: 24h}
    - {name: ring-1, targetClusters: [prod-ap], soak: 48h}
    - {name: ring-2, targetClusters: [prod-eu], soak: 72h}
    - {name: ring-3, targetClusters: [prod-us], soak: 1h}
  analysis:
    templates:
    - templateName: ring-health
    args:
    - {name: service, value: checkout}
