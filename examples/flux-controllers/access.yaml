apiVersion: v1
kind: Namespace
metadata: {name: flux-system}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: source-controller}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: helm-controller}
---
# The controller reads Secrets and impersonates ServiceAccounts in all namespaces. Charts do not get this role.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: flux-helm-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, namespace: flux-system, name: helm-controller}]
---
# source-controller serves charts without authentication, so other namespaces may reach only the metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: flux-controllers}
spec:
  podSelector: {}
  ingress:
  - from: [{podSelector: {}}]
  - from: [{namespaceSelector: {}}]
    ports: [{port: 8080, protocol: TCP}]
