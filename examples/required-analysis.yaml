apiVersion: rollout.example.com/v1alpha1
kind: RolloutStrategy
metadata: {name: measured}
spec:
  stages:
  - name: prod
    clusterSelector: {matchLabels: {env: prod}}
    steps:
    - {setWeight: 10, pause: 10m}
    soak: 10m
    analysis:
      interval: 30s
      successRate: {minimum: "99%"}
---
apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata: {name: prod-slo}
spec:
  clusterSelector: {matchLabels: {env: prod}}
  namespaces: [shop]
  allowedStrategies: [measured]
