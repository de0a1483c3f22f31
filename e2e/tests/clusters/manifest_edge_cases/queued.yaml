apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: queued}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 20, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: batch/v1
    kind: Job
    metadata: {namespace: queued, name: migrate}
    spec:
      template:
        spec: {restartPolicy: Never, containers: [{name: app, image: "registry.example.com/migrate:v1"}]}
