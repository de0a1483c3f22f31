apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: error-ratio
spec:
  args:
    - {name: service, value: "{{workload}}"}
  metrics:
    - name: errors
      initialDelay: 1m
      interval: 1m
      failureLimit: 2
      condition: value < 0.05
      query: |
        (sum(rate(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",service="{{args.service}}",code=~"5.."}[{{window}}])) or vector(0))
        / sum(rate(http_requests_total{cluster="{{cluster}}",namespace="{{namespace}}",service="{{args.service}}"}[{{window}}]))
