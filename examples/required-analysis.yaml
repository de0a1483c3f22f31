apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: slo
spec:
  args:
  - {name: minimum}
  interval: 30s
  successRate:
    minimum: "{{args.minimum}}"
    good: sum(increase(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}",code!~"5.."}[{{window}}]))
    total: sum(increase(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}"}[{{window}}]))
---
apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: prod-slo
spec:
  clusterSelector:
    matchLabels: {env: prod}
  namespaces: [shop]
  analysis:
    templates:
    - templateName: slo
    args:
    - {name: minimum, value: "99%"}
    minDuration: 10m
