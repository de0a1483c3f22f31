# The first revision sets six replicas. The second leaves the count to an autoscaler.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: replicas}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: replicas, name: app}
    spec:
      replicas: 6
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v1"}]
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: replicas}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: replicas, name: app}
    spec:
      minReadySeconds: 0
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/app:v1"}]
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {namespace: replicas, name: app}
    spec:
      minReplicas: 6
      maxReplicas: 20
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: app}
      metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}}]
