# Copied from a live cluster, including an ownerReference whose UID exists in no other cluster.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: t17}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata:
      namespace: shop
      name: tenant-defaults
      ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: tenants, uid: 6f0f3c9e-6d7e-4c55-9c3e-0f5b7c1d2a10}]
    data: {plan: basic}
  rolloutStrategy: {progressDeadlineSeconds: 60, canary: {steps: [{setWeight: 50, pause: 20}], soak: 1}}
