apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: dev-weekdays
spec:
  clusterSelector:
    matchLabels: {env: dev}
  windows:
  - {kind: Allow, schedule: "0 9 * * 1-5", duration: 8h, timeZone: America/New_York}
---
apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: staging-tuesdays
spec:
  clusterSelector:
    matchLabels: {env: staging}
  windows:
  - {kind: Allow, schedule: "0 9 * * TUE", duration: 8h, timeZone: America/New_York}
---
apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: holidays
spec:  # no selector: all clusters
  windows:
  - {kind: Deny, schedule: "0 0 25 12 *", duration: 48h, timeZone: America/New_York, description: Christmas}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchExpressions:
    - {key: env, operator: In, values: [dev, staging]}
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
  rolloutStrategy:
    stages:
    - name: dev
      clusterSelector:
        matchLabels: {env: dev}
    - name: staging
      clusterSelector:
        matchLabels: {env: staging}
