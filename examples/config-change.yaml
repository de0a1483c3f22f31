apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: invoices
spec:
  clusterSelector:
    matchLabels: {env: prod}
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: shop, name: invoices}
    # Changing this value restarts the pods that read it, in each cluster's wave.
    data: {DATABASE_HOST: db-1.example.com}
  - apiVersion: apps/v1
    kind: Deployment
    metadata:
      namespace: shop
      name: invoices
      # If the application reloads its configuration, opt out:
      # annotations: {rollout.example.com/restart-on-config-change: "false"}
    spec:
      selector:
        matchLabels: {app: invoices}
      template:
        metadata:
          labels: {app: invoices}
        spec:
          containers:
          - name: app
            image: registry.example.com/invoices:v1
            envFrom:
            - configMapRef: {name: invoices}
            readinessProbe:
              httpGet: {path: /ready, port: 8080}
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 10
