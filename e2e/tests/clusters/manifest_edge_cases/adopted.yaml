# The objects of kubectl.yaml without the duplicate env var and the second container. The first revision never becomes
# ready.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: kubectl}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 20, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  forceConflicts: true
  manifests:
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {namespace: kubectl, name: app}
    spec:
      minReplicas: 2
      maxReplicas: 6
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: app}
      metrics: [{type: Resource, resource: {name: memory, target: {type: Utilization, averageUtilization: 70}}}]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: kubectl, name: app}
    spec:
      replicas: 2
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:never-ready-2", env: [{name: TIER, value: gold}]}]
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: kubectl}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  forceConflicts: true
  manifests:
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {namespace: kubectl, name: app}
    spec:
      minReplicas: 2
      maxReplicas: 6
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: app}
      metrics: [{type: Resource, resource: {name: memory, target: {type: Utilization, averageUtilization: 70}}}]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: kubectl, name: app}
    spec:
      replicas: 2
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v2", env: [{name: TIER, value: gold}]}]
