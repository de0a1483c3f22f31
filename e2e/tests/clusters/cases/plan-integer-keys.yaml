# Integer keys, as in the ingress-nginx documentation. kubectl converts them to strings.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: t20}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  paused: true
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: shop, name: tcp-services}
    data:
      9000: shop/checkout:8080
      5432: shop/ledger:5432
  rolloutStrategy: {progressDeadlineSeconds: 60, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
