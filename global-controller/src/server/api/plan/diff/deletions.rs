//! Finds the objects that leave the payload of each member (rule 20). The agent decides later, from the live objects.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use crds::deletion::Retention;
use crds::{Manifest, ObjectRef, PlanResponse, PlannedDeletions, RetainedObject};
use rollout_core::{MemberName, Target, Transition};

use super::{Differ, Payloads, Side, read_documents};

/// The objects that are deleted, and those that are retained.
type Removed = (Vec<ObjectRef>, Vec<RetainedObject>);

/// Sets the deletions of a plan, and warns of members that could not be compared. This can take seconds.
pub(in crate::server::api::plan) fn add_deletions(
    transitions: &BTreeMap<Transition, Vec<MemberName>>,
    payloads: &Payloads,
    plan: &mut PlanResponse,
) {
    let documents = read_documents(payloads);
    let mut differ = Differ { documents: &documents, common: BTreeMap::new(), parsed_bytes: 0, output_bytes: 0 };
    // Members that differ only in their variables lose the same objects.
    let mut groups = BTreeMap::<_, (_, Vec<String>)>::new();
    let mut errors = BTreeSet::new();
    for (Transition { before, after, moved, .. }, members) in transitions {
        match (differ.side(before.as_ref()), differ.side(after.as_ref())) {
            (Ok(Some(old)), Ok(Some(new))) => {
                let key = (old.revision, old.variant, old.overrides, new.variant, moved);
                let (_, names) = groups.entry(key).or_insert(([old, new], Vec::new()));
                names.extend(members.iter().map(ToString::to_string));
            }
            (Err(error), _) | (_, Err(error)) => _ = errors.insert(error.to_string()),
            _ => {}
        }
    }
    let mut members_by_removed = BTreeMap::<Removed, Vec<String>>::new();
    for ((.., moved), ([old, new], members)) in groups {
        match list_removed(&mut differ, old, new, moved) {
            Ok((deleted, retained)) if deleted.is_empty() && retained.is_empty() => {}
            Ok(removed) => members_by_removed.entry(removed).or_default().extend(members),
            Err(error) => _ = errors.insert(error.to_string()),
        }
    }
    let groups = members_by_removed.into_iter();
    plan.deletions =
        groups.map(|((deleted, retained), members)| PlannedDeletions { members, deleted, retained }).collect();
    plan.deletions.sort_by_key(|group| std::cmp::Reverse(group.members.len()));
    plan.warnings.extend(errors.iter().map(|error| format!("deletions are not listed for all clusters: {error}")));
}

fn list_removed(
    differ: &mut Differ<'_>,
    old: Side<'_, '_>,
    new: Side<'_, '_>,
    moved: &BTreeSet<Target>,
) -> Result<Removed> {
    let mut deleted = Vec::new();
    let mut retained = Vec::new();
    for ((target, _), document) in old.objects {
        if new.objects.contains_key(&(target.clone(), 0)) {
            continue;
        }
        let manifest = Manifest(differ.render(old, document)?);
        // Hooks are not pruned.
        if manifest.hook().is_some() {
            continue;
        }
        let object = document.object.clone();
        if moved.contains(target) {
            retained.push(RetainedObject { object, reason: "it moves to another rollout".to_owned() });
            continue;
        }
        match Retention::of(&object, &manifest.0).or_else(|| Retention::of_dependents(&object, &manifest.0)) {
            Some(reason) => retained.push(RetainedObject { object, reason: reason.to_string() }),
            None => deleted.push(object),
        }
    }
    Ok((deleted, retained))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crds::{FullPayload, Revision};
    use rollout_core::ContentVersion;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::objects::checkout;

    fn object(kind: &str, name: &str, annotations: &Value) -> Value {
        json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": "shop", "name": name, "annotations": annotations}})
    }

    #[test]
    fn rule_20_plan_lists_deletions_apart_from_retained_objects() {
        let same = object("ConfigMap", "same", &json!({}));
        let old = json!([
            same,
            object("Service", "dropped", &json!({})),
            object("Service", "kept", &json!({"helm.sh/resource-policy": "keep"})),
            object("PersistentVolumeClaim", "data", &json!({})),
            object("Pod", "hook", &json!({"helm.sh/hook": "pre-upgrade"})),
        ]);
        let mut payloads = Payloads::new();
        for (revision, manifests) in [("old", old), ("new", json!([same]))] {
            let spec = checkout(&json!({"spec": {"workload": null, "manifests": manifests}})).spec;
            let full =
                FullPayload { payload: crds::Payload::from_spec(&spec).unwrap(), manifests: spec.manifests.to_vec() };
            payloads.insert(Revision(revision.into()), (Arc::new(full), None));
        }
        let version = |revision: &str| ContentVersion::Manifests {
            revision: Revision(revision.into()),
            variant: String::new(),
            overrides: Vec::new(),
            variables: BTreeMap::new(),
        };
        let members = [("behind", Some("old")), ("current", Some("new")), ("added", None), ("unknown", Some("lost"))];
        let transitions = members.map(|(member, before)| {
            (
                Transition { before: before.map(version), after: Some(version("new")), moved: [].into(), note: None },
                vec![member.into()],
            )
        });
        let mut plan = PlanResponse::default();
        add_deletions(&transitions.into(), &payloads, &mut plan);
        let [PlannedDeletions { members, deleted, retained }] = &plan.deletions[..] else { panic!("{plan:?}") };
        assert_eq!(*members, ["behind"]);
        assert_eq!(deleted.iter().map(|object| object.name.as_str()).collect::<Vec<_>>(), ["dropped"]);
        assert_eq!(retained.iter().map(|one| one.object.name.as_str()).collect::<Vec<_>>(), ["data", "kept"]);
        assert_eq!(plan.warnings.len(), 1);
    }
}
