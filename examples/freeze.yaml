# Lets the group incident-commanders freeze and unfreeze, but not change other policies.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: incident-commanders-freeze}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rollout-freeze}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: incident-commanders}]
---
# A freeze as a manifest, for example in Git. The freeze command creates the same kind of object.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: freeze-audit
  labels: {rollout.example.com/freeze: "true"}
spec:
  clusterSelector: {matchLabels: {env: prod}}
  namespaces: [payments]
  windows:
  - {kind: Deny, description: Annual audit}
