# What every team needs. Bind this role to all of them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: rollout-user}
rules:
- apiGroups: [rollout.example.com]
  resources: [clusterscoperollouts, rolloutactions]
  verbs: [create]  # admission limits this to the team's names and namespaces
- apiGroups: [rollout.example.com]
  resources: [rolloutanalysistemplates, rolloutpolicies, rolloutstrategies]
  verbs: [get, list, watch]
---
# The rollouts of one team, and what it may do in the namespace shop of the member clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: team-shop}
rules:
- apiGroups: [rollout.example.com]
  resources: [clusterscoperollouts]
  resourceNames: [checkout, cart]  # without names, the team can read the rollouts of all teams
  verbs: [get, list, watch, patch, update, delete]
- apiGroups: [rollout.example.com]
  resources: [namespaces]
  resourceNames: [shop]  # omit to grant all namespaces
  verbs: [deploy, approve, abort, retry, resume]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: shop-developers-rollout-user}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rollout-user}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: shop-developers}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: shop-developers-team-shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: team-shop}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: shop-developers}]
