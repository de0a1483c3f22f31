apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: orders
spec:
  clusterSelector:
    matchLabels: {env: prod}
  manifests:
  - apiVersion: batch/v1
    kind: Job
    metadata:
      namespace: shop
      name: orders-migrate
      annotations:
        helm.sh/hook: pre-install,pre-upgrade
        helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          containers:
          - {name: migrate, image: "registry.example.com/orders:v2", args: [migrate]}
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: shop, name: orders-schema}
    data: {version: "2"}
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 10
