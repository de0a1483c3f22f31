# The rollout adopts an existing object, and the next revision omits it.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: dropped}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  forceConflicts: true
  manifests:
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: dropped, name: anchor}, data: {v: "1"}}
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {namespace: dropped, name: db}
    spec: {podSelector: {matchLabels: {app: db}}, policyTypes: [Ingress], ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: dropped}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  forceConflicts: true
  manifests:
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: dropped, name: anchor}, data: {v: "2"}}
