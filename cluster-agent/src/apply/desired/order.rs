//! The order in which objects are applied and deleted. No I/O.

use crds::ObjectRef;

/// Kinds that are applied first, as (group, kind), because they contain or define other objects.
const FIRST_KINDS: [(&str, &str); 2] = [("", "Namespace"), ("apiextensions.k8s.io", "CustomResourceDefinition")];

/// Built-in kinds that are applied next, as (group, kind), in Helm's install order. Unlisted kinds follow these.
const BUILT_IN_KINDS: [(&str, &str); 27] = [
    ("scheduling.k8s.io", "PriorityClass"),
    ("networking.k8s.io", "NetworkPolicy"),
    ("", "ResourceQuota"),
    ("", "LimitRange"),
    ("policy", "PodDisruptionBudget"),
    ("", "ServiceAccount"),
    ("", "Secret"),
    ("", "ConfigMap"),
    ("storage.k8s.io", "StorageClass"),
    ("", "PersistentVolume"),
    ("", "PersistentVolumeClaim"),
    ("rbac.authorization.k8s.io", "ClusterRole"),
    ("rbac.authorization.k8s.io", "ClusterRoleBinding"),
    ("rbac.authorization.k8s.io", "Role"),
    ("rbac.authorization.k8s.io", "RoleBinding"),
    ("", "Service"),
    ("apps", "DaemonSet"),
    ("", "Pod"),
    ("", "ReplicationController"),
    ("apps", "ReplicaSet"),
    ("apps", "Deployment"),
    ("autoscaling", "HorizontalPodAutoscaler"),
    ("apps", "StatefulSet"),
    ("batch", "Job"),
    ("batch", "CronJob"),
    ("networking.k8s.io", "IngressClass"),
    ("networking.k8s.io", "Ingress"),
];

/// Admission and API aggregation kinds, as (group, kind). They are applied last because the parameters, policies and
/// Services that they reference must exist first.
const LAST_KINDS: [(&str, &str); 7] = [
    ("admissionregistration.k8s.io", "MutatingAdmissionPolicy"),
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy"),
    ("admissionregistration.k8s.io", "MutatingAdmissionPolicyBinding"),
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicyBinding"),
    ("apiregistration.k8s.io", "APIService"),
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration"),
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration"),
];

/// Returns true for a Namespace or CRD, which must be ready before other objects are applied.
pub fn is_applied_first(object: &ObjectRef) -> bool {
    position_of_kind(&FIRST_KINDS, object).is_some()
}

/// Returns true for an admission or API aggregation object. While one is broken, the API server rejects other objects.
pub fn is_applied_last(object: &ObjectRef) -> bool {
    position_of_kind(&LAST_KINDS, object).is_some()
}

/// Sorts items into apply order. Objects of the same kind, and custom resources, keep their manifest order.
pub fn sort_for_apply<T>(items: &mut [T], object: impl Fn(&T) -> ObjectRef) {
    items.sort_by_cached_key(|item| apply_order_key(&object(item)));
}

/// Sorts items into deletion order, the reverse of apply order.
pub fn sort_for_deletion<T>(items: &mut [T], object: impl Fn(&T) -> ObjectRef) {
    sort_for_apply(items, object);
    items.reverse();
}

/// Returns true if the agent may delete objects of this kind (rule 20).
pub fn may_delete(object: &ObjectRef) -> bool {
    !crds::deletion::is_protected_kind(object)
}

/// Returns an object's sort key in apply order: its phase, then its position within the phase.
fn apply_order_key(object: &ObjectRef) -> (u8, usize) {
    let in_order =
        |phase: u8, kinds: &[(&str, &str)]| position_of_kind(kinds, object).map(|position| (phase, position));
    in_order(0, &FIRST_KINDS)
        .or_else(|| in_order(1, &BUILT_IN_KINDS))
        .or_else(|| in_order(3, &LAST_KINDS))
        .unwrap_or((2, 0))
}

fn position_of_kind(kinds: &[(&str, &str)], object: &ObjectRef) -> Option<usize> {
    kinds.iter().position(|(group, kind)| *group == object.group() && *kind == object.kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(api_version: &str, kind: &str, name: &str) -> ObjectRef {
        ObjectRef { api_version: api_version.into(), kind: kind.into(), namespace: String::new(), name: name.into() }
    }

    /// Returns test objects in apply order.
    fn objects() -> Vec<ObjectRef> {
        [
            ("v1", "Namespace", "a"),
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition", "a"),
            ("scheduling.k8s.io/v1", "PriorityClass", "a"),
            ("v1", "ServiceAccount", "a"),
            ("v1", "ConfigMap", "z"),
            ("v1", "ConfigMap", "a"),
            ("rbac.authorization.k8s.io/v1", "RoleBinding", "a"),
            ("v1", "Service", "a"),
            ("apps/v1", "Deployment", "a"),
            ("autoscaling/v2", "HorizontalPodAutoscaler", "a"),
            ("networking.k8s.io/v1", "Ingress", "a"),
            ("serving.knative.dev/v1", "Service", "z"),
            ("example.com/v1", "Widget", "a"),
            ("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", "a"),
            ("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicyBinding", "a"),
            ("apiregistration.k8s.io/v1", "APIService", "a"),
            ("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "a"),
        ]
        .map(|(api_version, kind, name)| object(api_version, kind, name))
        .to_vec()
    }

    #[test]
    fn dependencies_are_applied_first_and_deleted_last() {
        let expected = objects();
        let mut mixed = expected.clone();
        // Objects of equal rank keep their order.
        mixed.sort_by(|one, other| one.kind.cmp(&other.kind));
        sort_for_apply(&mut mixed, Clone::clone);
        assert_eq!(mixed, expected);
        sort_for_deletion(&mut mixed, Clone::clone);
        assert_eq!(mixed, expected.into_iter().rev().collect::<Vec<_>>());
    }

    #[test]
    fn namespaces_and_crds_are_applied_first() {
        let first: Vec<String> = objects().into_iter().filter(is_applied_first).map(|object| object.kind).collect();
        assert_eq!(first, ["Namespace", "CustomResourceDefinition"]);
        assert!(!is_applied_first(&object("example.com/v1", "Namespace", "a")));
    }

    #[test]
    fn admission_and_aggregation_kinds_are_applied_last() {
        let last: Vec<String> = objects().into_iter().filter(is_applied_last).map(|object| object.kind).collect();
        let expected = [
            "ValidatingAdmissionPolicy",
            "ValidatingAdmissionPolicyBinding",
            "APIService",
            "ValidatingWebhookConfiguration",
        ];
        assert_eq!(last, expected);
    }

    #[test]
    fn rule_20_protected_kinds_are_never_deleted() {
        for (api_version, kind, expected) in [
            ("v1", "Namespace", false),
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition", false),
            ("v1", "PersistentVolume", false),
            ("v1", "PersistentVolumeClaim", false),
            ("v1", "Secret", false),
            ("v1", "ConfigMap", true),
            ("apps/v1", "Deployment", true),
            ("example.com/v1", "Secret", true),
        ] {
            assert_eq!(may_delete(&object(api_version, kind, "a")), expected, "{api_version} {kind}");
        }
    }
}
