apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: office-hours-eu
spec:
  clusterSelector:
    matchLabels: {env: prod, geo: eu}
  windows:
  - {kind: Allow, schedule: "0 9 * * 1-5", duration: 7h, timeZone: Europe/Berlin}
---
apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: office-hours-us
spec:
  clusterSelector:
    matchLabels: {env: prod, geo: us}
  windows:
  - {kind: Allow, schedule: "0 9 * * 1-5", duration: 7h, timeZone: America/New_York}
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
    onNewRevision: Pipeline  # a run takes days, so each wave can have another release
    stages:
    - name: wave-1  # one small region
      clusterSelector:
        matchLabels: {wave: "1"}
      maxConcurrency: 1
      soak: 12h
    - name: wave-2  # three regions
      clusterSelector:
        matchLabels: {wave: "2"}
      maxConcurrency: 3
      soak: 12h
    - name: wave-3  # all other regions
      clusterSelector:
        matchLabels: {wave: "3"}
      maxConcurrency: 12
      soak: 2h
  analysis:
    interval: 5m
    successRate: {minimum: "99%", minRequests: 100}
    alerts:  # a critical alert about shop or a whole updated cluster rolls back, also at night
      match: {severity: critical}
