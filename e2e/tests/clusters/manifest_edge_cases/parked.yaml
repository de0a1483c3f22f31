# Intentionally idle objects: a suspended Job, a paused Deployment, and a Deployment with no replicas and a
# PodDisruptionBudget.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: parked}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 60, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: batch/v1
    kind: Job
    metadata: {namespace: parked, name: restore}
    spec:
      suspend: true
      template:
        spec: {restartPolicy: Never, containers: [{name: app, image: "registry.example.com/restore:v1"}]}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: parked, name: paused}
    spec:
      paused: true
      selector: {matchLabels: {app: paused}}
      template:
        metadata: {labels: {app: paused}}
        spec: {containers: [{name: app, image: "registry.example.com/app:v1"}]}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: parked, name: issuer}
    spec:
      replicas: 0
      selector: {matchLabels: {app: issuer}}
      template:
        metadata: {labels: {app: issuer}}
        spec: {containers: [{name: app, image: "registry.example.com/issuer:v1"}]}
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {namespace: parked, name: issuer}
    spec: {minAvailable: 1, selector: {matchLabels: {app: issuer}}}
