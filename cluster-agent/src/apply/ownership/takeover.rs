//! Adopts existing objects: decides which fields of previous managers are removed and who owns the rest. No I/O.
//!
//! Server-side apply removes a field when its only owner omits it. The rollout therefore first takes ownership of the
//! fields to remove, which changes no values. The following apply can be dry-run and makes all changes at once.

use crds::WORKLOAD_MANAGER_PREFIX;
use field_ownership::handover::{HELM, KUBECTL, KUBECTL_CLIENT, LAST_APPLIED, is_handed_over, release_metadata};
use field_ownership::path::FieldPath;
use field_ownership::{
    Baseline, FieldSet, created_list_elements, entry_fields, entry_string, is_same_version, managed_entries,
};
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::cluster::FieldConflict;
use crate::cluster::json_object::JsonObject as _;
use crate::cluster::limits::parse_embedded;
use crate::cluster::scale::ReplicasPath;

/// The keys that identify a managed fields entry.
const ENTRY_KEYS: [&str; 4] = ["manager", "operation", "apiVersion", "subresource"];

/// The plan for adopting an existing object.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Adoption {
    /// Live fields that are removed because the manifest omits them. `managed_fields` gives them to the rollout.
    #[cfg(test)]
    pub stale_fields: FieldSet,
    /// Fields that a forced adoption would remove. The snapshot must cover the same fields with or without force.
    pub stale_if_forced: FieldSet,
    /// Fields set by `kubectl apply` or Helm that only a forced adoption would remove.
    pub conflicts: Vec<FieldPath>,
    /// The managed fields to write before applying, or `None` if they need no change.
    pub managed_fields: Option<Vec<Value>>,
}

impl Adoption {
    /// Returns `predicted` without the fields that the adoption by `manager` removes, or `None` if that makes no difference. The
    /// API server may still fill some of them in again.
    ///
    /// `predicted` is the dry run of the apply alone, which keeps the stale fields. If the manifest only omits a variable that
    /// kubectl owns, `predicted` has the old pod template, although the update replaces all pods.
    pub(crate) fn remove_stale_fields(&self, manager: &str, predicted: &Value) -> Option<Value> {
        let entries = self.managed_fields.as_ref()?;
        let applied = FieldSet::applied_by(manager, predicted)?;
        let mut adopted = predicted.clone();
        adopted["metadata"]["managedFields"] = entries.clone().into();
        // The apply removes each inherited field that the manifest omits.
        let mut omitted = FieldSet::applied_by(manager, &adopted)?.minus(&applied);
        // A workload's labels and annotations can make an admission webhook change its pod template.
        if predicted["spec"]["template"].is_null() {
            omitted.remove(&["metadata"]);
        }
        let removed = omitted.paths().iter().fold(FieldSet::default(), |all, path| all.union(&FieldSet::atomic(path)));

        // What has another owner stays, like a sidecar whose defaults are stale. Editing a list element does not keep it.
        let others = || entries.iter().filter(|entry| entry_string(entry, "manager") != manager);
        let created: Vec<FieldPath> = others().flat_map(created_list_elements).collect();
        let mut kept = others().fold(applied.clone(), |all, entry| all.union(&entry_fields(entry)));
        for element in removed.element_paths() {
            if !applied.contains_path(&element) && !created.contains(&element) {
                kept.remove_path(&element.0);
            }
        }
        let next = removed.restore_fields(predicted, &removed.project(&kept.project(&adopted)));
        (next != *predicted).then_some(next)
    }
}

/// The rollout that adopts an object.
#[derive(Clone)]
pub(crate) struct Adopter<'a> {
    /// The rollout's field manager.
    pub manager: &'a str,
    /// True if conflicts with other managers are forced.
    pub is_forced: bool,
    /// Returns true if a rollout with this name exists.
    pub rollout_exists: &'a (dyn Fn(&str) -> bool + Sync),
    /// The replicas field, if it is preserved because the manifest omits it.
    pub preserved_replicas: Option<&'a ReplicasPath>,
    /// Locations where the API server rejects other managers' fields in combination with the manifest's. Each is a list
    /// of path segments.
    pub incompatible_locations: Vec<Vec<String>>,
    /// True if other managers' fields at those locations are removed.
    pub clears_incompatible: bool,
    /// Fields that the rollout has removed and a user has restored. They are removed again if the manifest omits them.
    pub restored_fields: Vec<FieldPath>,
}

impl Adopter<'_> {
    /// Plans the adoption of `live`. `baseline` is the object as it would be created now, if known.
    pub(crate) fn plan_adoption(&self, live: &Value, baseline: Option<Baseline<'_>>) -> Adoption {
        let stale = self.removable_fields(live, baseline);
        let forced = Self { is_forced: true, clears_incompatible: true, ..self.clone() };
        let stale_if_forced = forced.removable_fields(live, baseline);
        let mut conflicts = if self.is_forced {
            FieldSet::default()
        } else {
            stale_if_forced.minus(&stale).minus(&defaulted_fields(live))
        };
        conflicts.remove(&["metadata", "annotations", LAST_APPLIED]);
        let managed = self.next_managed_fields(live, &stale, baseline.is_some());
        Adoption {
            #[cfg(test)]
            stale_fields: stale,
            stale_if_forced,
            conflicts: conflicts.paths(),
            managed_fields: managed,
        }
    }

    /// Returns the stale fields that the adoption may remove.
    fn removable_fields(&self, live: &Value, baseline: Option<Baseline<'_>>) -> FieldSet {
        let mut others = self.other_owner_fields(live);
        if let Some((others, baseline)) = others.as_mut().zip(baseline) {
            for element in self.dropped_elements(live, baseline.predicted_new).iter().chain(&self.restored_fields) {
                others.remove_path(&element.0);
            }
            if self.clears_incompatible {
                for location in &self.incompatible_locations {
                    others.remove_below(
                        &location.iter().map(String::as_str).collect::<Vec<_>>(),
                        Some(baseline.predicted_new),
                    );
                }
            }
        }
        let mut removable =
            baseline.zip(others).map(|(baseline, others)| FieldSet::stale_fields(live, baseline, &others));
        if let Some(removable) = removable.as_mut() {
            let mut metadata = removable.intersection(&self.former_owner_fields(live));
            // Finalizers and owner references serve purposes that the manifest does not describe.
            for name in ["finalizers", "ownerReferences"] {
                metadata.remove(&["metadata", name]);
            }
            exclude_namespace_protection(&mut metadata, live);
            removable.remove(&["metadata"]);
            *removable = removable.union(&metadata);
            if let Some(path) = self.preserved_replicas {
                removable.remove(&path.names());
            }
        }
        removable.unwrap_or_default()
    }

    /// Returns true if the adoption resolves a conflict, because a rollout wrote the field and no other rollout needs it.
    pub(crate) fn inherits(&self, conflict: &FieldConflict, live: &Value) -> bool {
        let mut owners = managed_entries(live)
            .filter(|entry| entry_string(entry, "manager") == conflict.manager && !inheritable_fields(entry).is_empty())
            .peekable();
        conflict.manager == self.manager
            || (owners.peek().is_some() && owners.all(|entry| self.is_from_deleted_rollout(entry)))
    }

    /// Returns true if the entry has the fields of a rollout that no longer manages the object.
    fn is_from_deleted_rollout(&self, entry: &Value) -> bool {
        let manager = entry_string(entry, "manager");
        let rollout = if manager == self.manager { None } else { manager.strip_prefix(WORKLOAD_MANAGER_PREFIX) };
        is_handed_over(entry) || rollout.is_some_and(|rollout| !(self.rollout_exists)(rollout))
    }

    /// Returns the list elements that the rollout or a former owner created and that the manifest omits.
    ///
    /// They are removed entirely, even if another manager has since set one of their fields, because the remainder
    /// would be invalid.
    fn dropped_elements(&self, live: &Value, predicted_new: &Value) -> Vec<FieldPath> {
        let is_own = |entry: &&Value| self.is_own_entry(entry) || self.is_former_owner(entry);
        let (own, others): (Vec<&Value>, Vec<&Value>) =
            managed_entries(live).filter(|entry| is_same_version(entry, live)).partition(is_own);
        let elements_of_others: Vec<FieldPath> = others.into_iter().flat_map(created_list_elements).collect();
        let own = own.into_iter().flat_map(created_list_elements);
        own.filter(|element| !elements_of_others.contains(element) && element.find(predicted_new).is_none()).collect()
    }

    fn is_own_entry(&self, entry: &Value) -> bool {
        entry_string(entry, "manager") == self.manager && entry_string(entry, "subresource").is_empty()
    }

    /// Returns true if the rollout inherits this entry's fields: those of a deleted rollout or, when forced, of
    /// `kubectl apply` or Helm.
    fn is_former_owner(&self, entry: &Value) -> bool {
        let is_applied = entry_string(entry, "manager") == KUBECTL && entry_string(entry, "operation") == "Apply";
        let is_client_side = owns_last_applied(entry) || entry_string(entry, "manager") == KUBECTL_CLIENT;
        let is_kubectl = entry_string(entry, "subresource").is_empty() && (is_applied || is_client_side);
        self.is_from_deleted_rollout(entry) || (self.is_forced && (is_kubectl || is_helm(entry)))
    }

    /// Returns the former owners' fields that are recorded in the object's API version.
    fn former_owner_fields(&self, live: &Value) -> FieldSet {
        let former = managed_entries(live).filter(|entry| self.is_former_owner(entry) && is_same_version(entry, live));
        former.map(inheritable_fields).reduce(|all, set| all.union(&set)).unwrap_or_default()
    }

    /// Returns the fields that remain with other managers, or `None` if ownership is unknown. A field that `kubectl
    /// apply` set and a user later edited still counts as `kubectl apply`'s.
    fn other_owner_fields(&self, live: &Value) -> Option<FieldSet> {
        let applied = if self.is_forced { last_applied(live) } else { None };
        let is_other = |entry: &&Value| !self.is_own_entry(entry) && !self.is_former_owner(entry);
        // Without managed fields, ownership is unknown.
        managed_entries(live).next()?;
        managed_entries(live).filter(is_other).try_fold(FieldSet::default(), |all, entry| {
            let is_edited =
                entry_string(entry, "operation") == "Update" && entry_string(entry, "subresource").is_empty();
            let set = entry_fields(entry);
            let set = match &applied {
                _ if !is_same_version(entry, live) => return None,
                Some(applied) if is_edited => set.minus(&set.named_in(applied)),
                _ => set,
            };
            Some(all.union(&set))
        })
    }

    /// Computes the object's new managed fields. If the stale fields are unknown, the rollout inherits all fields of
    /// the former owners.
    fn next_managed_fields(&self, live: &Value, stale: &FieldSet, is_stale_known: bool) -> Option<Vec<Value>> {
        let is_applied = |entry: &Value| self.is_own_entry(entry) && entry_string(entry, "operation") == "Apply";
        let own_apply_entry = managed_entries(live).find(|entry| is_applied(entry));
        // Field names can differ between API versions, and only the API server can convert them.
        let is_current_version = own_apply_entry.is_none_or(|entry| is_same_version(entry, live));
        // An `Apply` entry lists exactly the applied fields. An `Update` entry also owns defaulted fields.
        let is_inherited = |entry: &Value| {
            self.is_former_owner(entry) && (entry_string(entry, "operation") == "Apply" || !is_stale_known)
        };
        let is_taken =
            |entry: &&Value| (self.is_own_entry(entry) || is_inherited(entry)) && is_same_version(entry, live);
        let own = managed_entries(live).filter(is_taken);
        let mut set = own.map(inheritable_fields).reduce(|all, set| all.union(&set)).unwrap_or_default().union(stale);
        exclude_namespace_protection(&mut set, live);
        if let Some(path) = self.preserved_replicas {
            set.remove(&path.names());
        }
        if !is_current_version {
            set = own_apply_entry.map(entry_fields).unwrap_or_default();
        }
        // Without force, the apply proceeds only if it changes and removes none of Helm's fields. Helm releases them
        // then too, because it would otherwise conflict with the next revision.
        let is_released = |entry: &Value| is_helm(entry) && (self.is_forced || is_stale_known);
        let released = managed_entries(live).filter(|entry| is_released(entry));
        let mut next_entries: Vec<Value> = released.filter_map(with_release_metadata_only).collect();
        for entry in managed_entries(live)
            .filter(|entry| !self.is_own_entry(entry) && !self.is_former_owner(entry) && !is_released(entry))
        {
            let mut entry = entry.clone();
            let remaining_fields = entry_fields(&entry);
            if !remaining_fields.intersection(stale).is_empty() && is_same_version(&entry, live) {
                let remaining_fields = remaining_fields.minus(stale);
                if remaining_fields.is_empty() {
                    continue;
                }
                entry["fieldsV1"] = remaining_fields.into();
            }
            next_entries.push(entry);
        }
        if !set.is_empty() {
            let mut entry = own_apply_entry.cloned().unwrap_or_else(|| {
                json!({"manager": self.manager, "operation": "Apply", "apiVersion": live["apiVersion"], "fieldsType": "FieldsV1",
                    "time": Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()})
            });
            entry["fieldsV1"] = set.into();
            next_entries.push(entry);
        }
        let current: Vec<&Value> = managed_entries(live).collect();
        let is_same = current.len() == next_entries.len()
            && next_entries.iter().all(|entry| current.iter().any(|first| are_entries_equal(first, entry)));
        // The API server treats an empty list as "unchanged".
        (!is_same && !next_entries.is_empty()).then_some(next_entries)
    }
}

/// Excludes the annotations that keep other tools from deleting a Namespace, so that a rollout never removes them. The
/// member chart relies on them for the namespaces that it creates.
fn exclude_namespace_protection(set: &mut FieldSet, live: &Value) {
    if live.has_kind::<Namespace>() {
        for (key, _) in crds::deletion::KEEP_ANNOTATIONS {
            set.remove(&["metadata", "annotations", key]);
        }
    }
}

/// Drops the conflicts with Helm over fields that a forced apply, whose result is `predicted`, leaves unchanged.
///
/// The API server compares values before it defaults and normalizes them. The manifest that Helm applied therefore
/// conflicts with Helm over a `fieldRef` without `apiVersion`, or over the quantity `1000m`.
pub(crate) fn drop_unchanged_helm_conflicts(conflicts: &mut Vec<FieldConflict>, live: &Value, predicted: &Value) {
    let paths = managed_entries(live).filter(|entry| is_helm(entry)).flat_map(|entry| entry_fields(entry).paths());
    for path in paths.filter(|path| path.find(live) == path.find(predicted)) {
        conflicts.retain(|conflict| conflict.manager != HELM || conflict.field != path.to_string());
    }
}

fn is_helm(entry: &Value) -> bool {
    entry_string(entry, "manager") == HELM && entry_string(entry, "subresource").is_empty()
}

/// Returns the fields that the rollout can take over from an entry.
fn inheritable_fields(entry: &Value) -> FieldSet {
    if is_helm(entry) { entry_fields(entry).minus(&release_metadata()) } else { entry_fields(entry) }
}

/// Reduces an entry to the [`release_metadata`]. Returns `None` if it owns none.
fn with_release_metadata_only(entry: &Value) -> Option<Value> {
    let fields = Some(entry_fields(entry).intersection(&release_metadata())).filter(|fields| !fields.is_empty())?;
    let mut entry = entry.clone();
    entry["fieldsV1"] = fields.into();
    Some(entry)
}

/// Parses the manifest in the last-applied annotation.
fn last_applied(live: &Value) -> Option<Value> {
    let text = live.pointer("/metadata/annotations")?.get(LAST_APPLIED)?.as_str()?;
    // The annotation is untrusted input.
    parse_embedded(text).ok().filter(|manifest: &Value| manifest["metadata"].is_object())
}

/// Returns true if the entry owns the last-applied annotation, which identifies `kubectl apply`.
fn owns_last_applied(entry: &Value) -> bool {
    let annotations = entry.pointer("/fieldsV1/f:metadata/f:annotations");
    annotations.is_some_and(|all| all.get(format!("f:{LAST_APPLIED}")).is_some())
}

/// Returns the fields that `kubectl apply` owns only because the API server defaulted them.
fn defaulted_fields(live: &Value) -> FieldSet {
    let Some(applied) = last_applied(live) else { return FieldSet::default() };
    let updates =
        managed_entries(live).filter(|entry| owns_last_applied(entry) && entry_string(entry, "operation") == "Update");
    let all = updates.map(entry_fields).reduce(|all, set| all.union(&set)).unwrap_or_default();
    all.minus(&all.named_in(&applied))
}

/// Returns the last-applied manifest if the object's managed fields were cleared, and `None` otherwise.
pub(crate) fn last_applied_if_unmanaged(live: &Value) -> Option<Value> {
    if managed_entries(live).next().is_some() { None } else { last_applied(live) }
}

/// Adds managed fields to an object that has none, making `kubectl apply` the owner of its last-applied fields.
///
/// `created` is the object that the last-applied manifest would create. Other fields are kept because their owner is
/// unknown.
pub(crate) fn with_kubectl_owner(live: &Value, created: &Value) -> Value {
    let annotation = json!({"f:metadata": {"f:annotations": {format!("f:{LAST_APPLIED}"): {}}}});
    let set = FieldSet::managed_in(created).union(&annotation.into());
    let mut owned = live.clone();
    owned["metadata"]["managedFields"] = json!([{"manager": KUBECTL, "operation": "Apply", "apiVersion": live["apiVersion"],
        "fieldsType": "FieldsV1", "fieldsV1": Value::from(set)}]);
    owned
}

/// Rewrites all managed fields entries to the object's API version. Returns `None` if they already match.
///
/// Server-side apply fails if the object has a field, even a defaulted one, that a version listed in its managed fields
/// does not define.
pub(crate) fn unify_managed_versions(live: &Value) -> Option<Value> {
    if managed_entries(live).all(|entry| is_same_version(entry, live)) {
        return None;
    }
    let mut entries: Vec<Value> = Vec::new();
    for entry in managed_entries(live) {
        let mut entry = entry.clone();
        entry["apiVersion"] = live["apiVersion"].clone();
        merge_entry(&mut entries, entry);
    }
    let mut unified = live.clone();
    unified["metadata"]["managedFields"] = entries.into();
    Some(unified)
}

/// Adds an entry to managed fields, merging it into any entry with the same manager, operation and version.
fn merge_entry(entries: &mut Vec<Value>, entry: Value) {
    let entry_key = |first: &Value| ENTRY_KEYS.map(|name| entry_string(first, name).to_owned());
    match entries.iter_mut().find(|first| entry_key(first) == entry_key(&entry)) {
        Some(existing) => existing["fieldsV1"] = entry_fields(existing).union(&entry_fields(&entry)).into(),
        None => entries.push(entry),
    }
}

/// Returns true if two entries assign the same fields to the same manager.
fn are_entries_equal(first: &Value, other: &Value) -> bool {
    ENTRY_KEYS.iter().all(|name| entry_string(first, name) == entry_string(other, name))
        && entry_fields(first) == entry_fields(other)
}

#[cfg(test)]
#[path = "takeover_test.rs"]
mod tests;
