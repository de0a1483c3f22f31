apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: unbound}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 20, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {namespace: parked, name: prometheus}
    spec: {storageClassName: gp3-typo, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
