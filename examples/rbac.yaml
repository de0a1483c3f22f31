# Access to the API objects. Bind this role to every team.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: rollout-user}
rules:
- apiGroups: [rollout.example.com]
  resources: [clusterscoperollouts]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [rollout.example.com]
  resources: [rolloutactions]
  verbs: [get, list, watch, create]
- apiGroups: [rollout.example.com]
  resources: [rolloutanalysistemplates, rolloutpolicies, rolloutstrategies]
  verbs: [get, list, watch]
---
# What one team may do in the namespace shop of the member clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: team-shop}
rules:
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
