apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  targetClusters: [staging, prod-eu, prod-us]
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images:
      app: registry.example.com/checkout:v2
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 33
        pause: 5m
      - setWeight: 100
---
apiVersion: rollout.example.com/v1alpha1
kind: MemberCluster
metadata:
  name: prod-us
  labels:
    env: prod
spec:
  connection:
    type: Agent
---
# Created by `kubectl clusterrollout approve checkout`.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAction
metadata:
  name: checkout-approve-x7k2p
spec:
  action: Approve
  rollout:
    name: checkout
    uid: 6f1c2a9e-3b7d-4c58-9a10-2e8f5d4b7c31
  run: 2
  step: 1
  revision: ccaf0e5b41d27a93f08c6e1d5b2a7c44
  scopes:
    namespaces: [shop]
  user: alice
  reason: Staging looks healthy
---
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: backlog
spec:
  args:
  - name: queue
  metrics:
  - name: depth
    query: max(queue_depth{cluster="{{cluster}}",queue="{{args.queue}}"})
    condition: value < 1000
---
# Written by the agent in each member cluster. Do not create or edit it.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: prod
spec:
  clusterSelector:
    matchLabels: {env: prod}
  namespaces: [shop]
  allowedStrategies: [standard]
  windows:
  - {kind: Allow, schedule: "0 9 * * 1-4", duration: 7h, timeZone: Europe/Berlin}
  - {kind: Deny, start: "2027-11-25T00:00:00Z", end: "2027-11-30T00:00:00Z", description: Sale}
---
apiVersion: rollout.example.com/v1alpha1
kind: RolloutStrategy
metadata:
  name: standard
spec:
  onNewRevision: Queue
  stages:
  - name: staging
    clusterSelector: {matchLabels: {env: staging}}
    maxConcurrency: "100%"
    soak: 1h
    analysis: {templates: [{templateName: smoke}]}
  - name: prod
    clusterSelector: {matchLabels: {env: prod}}
    approvalBefore: Required
    maxConcurrency: 2
    maxFailures: 1
    steps: [{setWeight: 10, pause: 15m}]
---
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAssignment
metadata:
  name: checkout
spec:
  member: prod-us
  rollout:
    name: checkout
    uid: 6f1c2a9e-3b7d-4c58-9a10-2e8f5d4b7c31
    run: 2
  revision: ccaf0e5b41d27a93f08c6e1d5b2a7c44
  intent: Apply
  fence:
    epoch: 1
    generation: 7
  deadlineSeconds: 600
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images:
      app: registry.example.com/checkout:v2
