# Changes an immutable object. When a later revision edits the data, the agent deletes and recreates the ConfigMap, and a
# rollback does the same. See docs/guides/manifests.md.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: tax-rates
spec:
  clusterSelector:
    matchLabels:
      env: prod
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata:
      name: tax-rates
      namespace: shop
      annotations:
        rollout.example.com/force: enabled
    immutable: true
    data:
      standard: "19"
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 50
