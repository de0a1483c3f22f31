//! People who show a token of the hub.

use e2e::kubectl::Kubectl;

/// The accounts of four people, in namespace people: Vera and Alba may look, Alba may act, Una may look at rollout "basket"
/// alone, and Nemo may do nothing.
pub const PEOPLE: &str = "apiVersion: v1
kind: Namespace
metadata: {name: people}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: vera, namespace: people}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: alba, namespace: people}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: nemo, namespace: people}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: look}
rules:
- {apiGroups: [rollout.example.com], resources: [clusterscoperollouts], verbs: [get, list]}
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
metadata: {name: look}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: look}
subjects:
- {kind: ServiceAccount, name: vera, namespace: people}
- {kind: ServiceAccount, name: alba, namespace: people}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: approve}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: approve}
subjects: [{kind: ServiceAccount, name: alba, namespace: people}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: una, namespace: people}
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
subjects: [{kind: ServiceAccount, name: una, namespace: people}]
";

/// A token of one of them.
pub async fn token(hub: &Kubectl, name: &str) -> String {
    hub.ok(&["-n", "people", "create", "token", name]).await.unwrap().trim().to_owned()
}
