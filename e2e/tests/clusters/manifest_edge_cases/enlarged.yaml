apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: enlarged}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {namespace: enlarged, name: data}
    spec: {storageClassName: enlarged, accessModes: [ReadWriteOnce], resources: {requests: {storage: 5Gi}}}
