apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: greeter
  annotations:
    rollout.example.com/render: |
      chart: "./chart"
      namespace: shop
    org.opencontainers.image.version: "1.0.0"
spec:
  rolloutStrategy:
    stages:
    - clusterSelector:
        matchLabels:
          env: staging
      name: staging
      soak: "5m"
    - clusterSelector:
        matchLabels:
          env: prod
      name: prod
      soak: "5m"
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata:
      annotations:
        meta.helm.sh/release-name: greeter
        meta.helm.sh/release-namespace: shop
      labels:
        app.kubernetes.io/managed-by: Helm
      name: greeter
      namespace: shop
    spec:
      selector:
        matchLabels:
          app: greeter
      template:
        metadata:
          labels:
            app: greeter
        spec:
          containers:
          - image: registry.example.com/greeter:v1
            name: app
