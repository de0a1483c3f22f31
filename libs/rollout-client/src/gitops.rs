//! Predicts whether Argo CD or Flux will revert a change to an object on the hub.
//!
//! Both leave the fields of [`crate::FIELD_MANAGER`] alone, unless Git sets them too. The tool then owns them in
//! `managedFields`. Its ignore rules are not read, because a team may not read them.

use serde::Serialize;
use serde_json::{Value, json};

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// A field that Argo CD or Flux resets at its next sync.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{tool} sets {field} from Git and reverts this change at its next sync, unless it ignores the field")]
pub struct Revert {
    tool: &'static str,
    field: String,
}

/// Returns a field that the merge patch changes in the live `object`, and that Argo CD or Flux would change back.
pub fn find_revert(object: &impl Serialize, patch: &Value) -> Option<Revert> {
    let live = json!(object);
    let metadata = &live["metadata"];
    metadata["managedFields"].as_array()?.iter().find_map(|entry| {
        let tool = match entry["manager"].as_str()? {
            "kustomize-controller" if !is_skipped_by_flux(metadata) => "Flux",
            "helm-controller" => "Flux",
            manager if manager.starts_with("argocd-") => "Argo CD",
            _ => return None,
        };
        // With `Replace=true`, Argo CD applies neither on the server nor on the client, and a sync resets every field.
        let replaces =
            tool == "Argo CD" && entry["operation"] == "Update" && metadata["annotations"][LAST_APPLIED].is_null();
        let owned = if replaces { Owned::All } else { Owned::Fields(&entry["fieldsV1"]) };
        let find_in = |part: &str| find_owned_change(part, &live[part], patch.get(part)?, owned.child(part)?);
        Some(Revert { tool, field: find_in("spec").or_else(|| find_in("metadata"))? })
    })
}

/// Returns true if an annotation keeps kustomize-controller from updating the object.
fn is_skipped_by_flux(metadata: &Value) -> bool {
    [("reconcile", "disabled"), ("ssa", "Ignore"), ("ssa", "IfNotPresent")].iter().any(|(key, value)| {
        let annotation = metadata["annotations"][format!("kustomize.toolkit.fluxcd.io/{key}")].as_str();
        annotation.is_some_and(|annotation| annotation.eq_ignore_ascii_case(value))
    })
}

/// The fields that a tool resets.
#[derive(Clone, Copy)]
enum Owned<'a> {
    All,
    /// A part of `fieldsV1`. An object with an empty set, such as `spec: {}` in Git, has no owned fields. That would not hold
    /// for an atomic map, but the CRDs have none.
    Fields(&'a Value),
}

impl Owned<'_> {
    /// Returns the owned fields at and below `name`.
    fn child(self, name: &str) -> Option<Self> {
        match self {
            Self::All => Some(Self::All),
            Self::Fields(fields) => fields.get(format!("f:{name}")).map(Self::Fields),
        }
    }
}

/// Returns the path of the first field at or below `path` that is owned, and that the patch changes.
fn find_owned_change(path: &str, live: &Value, patch: &Value, owned: Owned<'_>) -> Option<String> {
    let Some(fields) = patch.as_object() else { return (live != patch).then(|| path.to_owned()) };
    fields
        .iter()
        .find_map(|(name, value)| find_owned_change(&format!("{path}.{name}"), &live[name], value, owned.child(name)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rollout(manager: &str, operation: &str) -> Value {
        let fields = json!({"f:spec": {"f:workload": {"f:images": {"f:app": {}}}}});
        json!({"metadata": {"managedFields": [{"manager": manager, "operation": operation, "fieldsV1": fields}]},
               "spec": {"workload": {"images": {"app": "v1"}}}})
    }

    fn image(container: &str, tag: &str) -> Value {
        json!({"spec": {"workload": {"images": {container: tag}}}})
    }

    #[test]
    fn only_a_changed_field_from_git_is_reverted() {
        let pause = json!({"spec": {"paused": true}});
        let mut client_side = rollout("argocd-controller", "Update");
        assert_eq!(find_revert(&client_side, &pause).unwrap().field, "spec.paused", "Argo CD replaces the object");
        client_side["metadata"]["annotations"][LAST_APPLIED] = "{}".into();
        for live in [rollout("kustomize-controller", "Apply"), rollout("argocd-controller", "Apply"), client_side] {
            assert_eq!(find_revert(&live, &image("app", "v2")).unwrap().field, "spec.workload.images.app");
            assert!(find_revert(&live, &json!({"spec": {"workload": null}})).is_some());
            for patch in [&pause, &image("app", "v1"), &image("proxy", "v2")] {
                assert_eq!(find_revert(&live, patch), None, "{patch}");
            }
        }
    }

    #[test]
    fn empty_spec_in_git_owns_no_field() {
        for manager in ["argocd-controller", "kustomize-controller"] {
            let entry = json!({"manager": manager, "operation": "Apply", "fieldsV1": {"f:spec": {}}});
            let member = json!({"metadata": {"managedFields": [entry]}, "spec": {}});
            assert_eq!(find_revert(&member, &json!({"spec": {"cordoned": true}})), None, "{manager}");
        }
    }

    #[test]
    fn other_managers_and_skipped_objects_are_not_reverted() {
        let mut skipped = rollout("kustomize-controller", "Apply");
        skipped["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/reconcile"] = "disabled".into();
        for live in [rollout("kubectl", "Apply"), skipped] {
            assert_eq!(find_revert(&live, &image("app", "v2")), None);
        }
    }

    #[test]
    fn flux_does_not_take_over_the_field_manager() {
        let prefixes = ["kubectl", "before-first-apply", "kustomize-controller"];
        assert!(!prefixes.iter().any(|prefix| crate::FIELD_MANAGER.starts_with(prefix)));
    }
}
