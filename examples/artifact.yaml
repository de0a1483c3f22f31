apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchLabels: {env: prod}
  artifact:
    url: oci://registry.example.com/shop/checkout
    digest: sha256:6c3c624b58dbbcd3c0dd82b4c53f04194d1247c6eebdaab7c610cf7d66709b3b
    namespaces: [shop]  # the artifact may contain objects only in these namespaces
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 50
