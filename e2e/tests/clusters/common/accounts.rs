//! Test users that authenticate with hub service account tokens.

use e2e::kubectl::Kubectl;

/// Four service accounts in namespace `users`. Vera can view, Alba can view and act, Una can view only the rollout
/// `basket`, and Nemo has no permissions.
pub const USERS: &str = "apiVersion: v1
kind: Namespace
metadata: {name: users}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: vera, namespace: users}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: alba, namespace: users}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: nemo, namespace: users}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: view}
rules:
- {apiGroups: [rollout.example.com], resources: [clusterscoperollouts], verbs: [get, list]}
- {apiGroups: [rollout.example.com], resources: [namespaces], verbs: [get]}
- {apiGroups: [rollout.example.com], resources: [rolloutactions], verbs: [get, list, watch, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: approve}
rules:
- {apiGroups: [rollout.example.com], resources: [namespaces], resourceNames: [shop], verbs: [approve, abort, retry]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: view}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects:
- {kind: ServiceAccount, name: vera, namespace: users}
- {kind: ServiceAccount, name: alba, namespace: users}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: approve}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: approve}
subjects: [{kind: ServiceAccount, name: alba, namespace: users}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: una, namespace: users}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: basket}
rules:
- {apiGroups: [rollout.example.com], resources: [clusterscoperollouts], resourceNames: [basket], verbs: [get]}
- {apiGroups: [rollout.example.com], resources: [clusterscoperollouts], resourceNames: [checkout], verbs: [watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: basket}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: basket}
subjects: [{kind: ServiceAccount, name: una, namespace: users}]
";

/// Creates a token for the named user.
pub async fn token(hub: &Kubectl, name: &str) -> String {
    hub.ok(&["-n", "users", "create", "token", name]).await.unwrap().trim().to_owned()
}
