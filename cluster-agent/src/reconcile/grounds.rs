//! The grounds on which rollouts may change something in this cluster. The API server alone is no bound for them, as the
//! agent's account has rights that are not for rollouts. No I/O.

use std::collections::BTreeSet;

use serde_json::Value;

use super::manifests::wanted::WantedObject;

/// The namespace of what each cluster needs to work at all.
const SYSTEM: &str = "kube-system";
/// Labels of a namespace that say which pods may be there.
const POD_SECURITY: &str = "pod-security.kubernetes.io/";

/// The grounds on which rollouts may change something.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grounds {
    /// The agent's own namespace.
    pub own: String,
    /// Namespaces in which images may be changed; none: all but that of the agent and kube-system.
    pub images: BTreeSet<String>,
    /// True if rollouts may say which pods a namespace lets in.
    pub pod_security_labels: bool,
}

impl Grounds {
    /// The reason why images of workloads in this namespace are not for rollouts, if there is one.
    pub fn refuses_images(&self, namespace: &str) -> Option<String> {
        if self.images.contains(namespace) {
            return None;
        }
        if self.images.is_empty() {
            let is_ours = [SYSTEM, &self.own].contains(&namespace);
            return is_ours.then(|| {
                format!("images in '{namespace}' are not for rollouts, unless workloads.namespaces of the agent's chart names it")
            });
        }
        let known = self.images.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        Some(format!(
            "images in '{namespace}' are not for rollouts, but those in {known}: add it to workloads.namespaces of the agent's chart"
        ))
    }

    /// The reason why a whole object is not for rollouts, if there is one.
    pub fn refuses_object(&self, wanted: &WantedObject) -> Option<String> {
        let object = &wanted.object;
        let is_namespace = object.group().is_empty() && object.kind == "Namespace";
        if object.namespace == self.own
            || object.group() == crds::GROUP
            || (is_namespace && [SYSTEM, &self.own].contains(&object.name.as_str()))
        {
            return Some(format!("{object}: what is the agent's own, or the cluster's, is not for rollouts"));
        }
        // What was there before comes back as it was.
        if !is_namespace || self.pod_security_labels || (wanted.fields.is_some() && !wanted.is_part) {
            return None;
        }
        let labels = wanted.manifest.pointer("/metadata/labels").and_then(Value::as_object)?;
        let label = labels.keys().find(|label| label.starts_with(POD_SECURITY))?;
        Some(format!(
            "{object}: the label {label} says which pods may run there, and is not for rollouts, unless manifests.podSecurityLabels of the agent's chart allows it"
        ))
    }
}

#[cfg(test)]
mod tests {
    use crds::Manifest;
    use serde_json::json;

    use super::*;

    fn grounds(images: &[&str]) -> Grounds {
        let images = images.iter().map(|name| (*name).to_owned()).collect();
        Grounds { own: "rollout-system".to_owned(), images, pod_security_labels: false }
    }

    #[test]
    fn semantics_47_images_of_the_system_are_not_for_rollouts_unless_they_are_named() {
        let refused = |grounds: &Grounds| {
            ["shop", "kube-system", "rollout-system"].map(|namespace| grounds.refuses_images(namespace).is_some())
        };
        assert_eq!(refused(&grounds(&[])), [false, true, true]);
        assert_eq!(refused(&grounds(&["shop", "kube-system"])), [false, false, true]);
        let said = grounds(&["pay"]).refuses_images("shop").unwrap();
        assert!(said.contains("but those in pay") && said.contains("workloads.namespaces"), "{said}");
    }

    #[test]
    fn semantics_47_nobody_allows_themselves_privileged_pods() {
        let namespace = |name: &str, labels: serde_json::Value| {
            let object = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}});
            WantedObject::of(&Manifest(object))
        };
        let privileged = namespace("shop", json!({"pod-security.kubernetes.io/enforce": "privileged"}));
        let said = grounds(&[]).refuses_object(&privileged).unwrap();
        assert!(said.contains("manifests.podSecurityLabels"), "{said}");
        let allowing = Grounds { pod_security_labels: true, ..grounds(&[]) };
        assert_eq!(allowing.refuses_object(&privileged), None);
        assert_eq!(grounds(&[]).refuses_object(&namespace("shop", json!({"team": "shop"}))), None);
        for own in ["kube-system", "rollout-system"] {
            assert!(allowing.refuses_object(&namespace(own, json!({}))).is_some(), "{own}");
        }
    }
}
