apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: webhook-certificate
spec:
  clusterSelector:
    matchLabels: {env: prod}
  manifests:
  - apiVersion: v1
    kind: Secret
    metadata: {namespace: shop, name: webhook-certificate}
    type: kubernetes.io/tls
    data: {tls.crt: "", tls.key: ""}
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 50
