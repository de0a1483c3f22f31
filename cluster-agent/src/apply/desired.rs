//! Computes the desired state of a rollout's objects from the assignment and the stored state. No I/O.

pub(crate) mod fields;
pub(super) mod normalize;
pub(super) mod order;
pub(super) mod pins;
pub(super) mod preserve;

use crds::config_changes::RESTART_ANNOTATION;
use crds::{Hook, HookDeletePolicy, Intent, Manifest, ObjectRef, Substitution, short_sha256};
use field_ownership::handover::{HELM, KUBECTL};
use field_ownership::path::FieldPath;
use field_ownership::{FieldSet, entry_string, managed_entries, owner_of};
use serde_json::Value;

use super::errors::Rejection;
use super::snapshot::{InventoryEntry, ManifestState, Snapshot};
use crate::apply::state_machine::NO_PREVIOUS_STATE;
use crate::cluster::assignment::Assignment;
use crate::cluster::objects;
use crate::cluster::scale::ReplicasPath;
use crate::common::packed::PackedJson;
use crate::health::live_objects::{Comparison, LiveObject};

/// Message for an assignment that has no manifests.
const MANIFESTS_LOST: &str = "the hub has lost the manifests of this revision, and this cluster never received them; update the rollout with different manifests, or undo it";

/// The desired state of a rollout's objects.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredObjects {
    /// Hash of this state, reported once it is applied.
    pub hash: String,
    /// Objects that must exist, in manifest order.
    pub objects: Vec<DesiredObject>,
    /// The install and upgrade hooks. A rollback has none.
    pub hooks: Vec<DesiredHook>,
    /// Objects to prune. Those that belong to the rollout are deleted, and the others are handed over.
    pub to_prune: Vec<ObjectRef>,
    /// True for a rollback, which forces conflicts and prunes immediately.
    pub is_rollback: bool,
}

/// An install or upgrade hook.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredHook {
    /// The hook's object.
    pub target: DesiredObject,
    /// When the hook runs and is deleted.
    pub settings: Hook,
}

impl DesiredHook {
    /// Returns true if the object outlives its event, so that workloads may read it.
    pub fn is_lasting(&self) -> bool {
        !runs_to_completion(&self.target.object)
            && !self.settings.delete_policies.contains(&HookDeletePolicy::Succeeded)
    }
}

/// Returns true for a Job or Pod. A hook of any other kind has succeeded once its object exists.
pub fn runs_to_completion(object: &ObjectRef) -> bool {
    matches!((object.group(), object.kind.as_str()), ("batch", "Job") | ("", "Pod"))
}

impl DesiredObjects {
    /// Returns everything that the payload lists.
    pub(crate) fn objects_and_hooks(&self) -> impl Iterator<Item = &DesiredObject> {
        self.objects.iter().chain(self.hooks.iter().map(|hook| &hook.target))
    }

    /// Excludes from a rollback the objects that the rollout has pruned or released and that another rollout has taken
    /// over. The hub releases the claims on such objects when the run succeeds (rule 7).
    pub(crate) fn exclude_taken_over(&mut self, state: &ManifestState, is_taken: impl Fn(&ObjectRef) -> bool) {
        if self.is_rollback {
            self.objects.retain(|target| state.entry(&target.object).is_some() || !is_taken(&target.object));
        }
    }
}

/// The desired state of one object.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredObject {
    /// The reference to the object.
    pub object: ObjectRef,
    /// The manifest to apply.
    pub manifest: PackedJson,
    /// The kinds that the manifest declares in a `names` field, as CRDs and CRD templates do.
    pub declared_kinds: Vec<String>,
    /// True if the manifest has a pod template in `spec.template`.
    pub has_pod_template: bool,
    /// Hash of the manifest.
    pub manifest_hash: String,
    /// The path of the replica count.
    pub replicas: ReplicasPath,
    /// The fields to set and their values: the previous values in a rollback, or the rollout's field patch. If `None`,
    /// the whole manifest is applied.
    pub fields: Option<(PackedJson<FieldSet>, PackedJson)>,
    /// True if the rollout patches fields of an object that must already exist.
    pub is_field_patch: bool,
    /// The replica count with which to recreate a deleted object, if `fields` does not include it.
    pub recreate_replicas: Option<Value>,
    /// True if the object must become ready. A rollback does not require this of an object that was not ready before.
    pub must_be_ready: bool,
}

impl DesiredObject {
    pub(crate) fn from_manifest(manifest: &Manifest) -> Self {
        let object = manifest.object();
        let manifest = normalize::normalize_manifest(&manifest.0);
        let replicas = ReplicasPath::default();
        let has_pod_template = manifest.pointer("/spec/template/spec").is_some();
        let declared_kinds = declared_kinds(&manifest);
        let manifest = PackedJson::new(manifest);
        let manifest_hash = short_sha256(&manifest.json());
        Self {
            declared_kinds,
            has_pod_template,
            object,
            manifest_hash,
            manifest,
            replicas,
            fields: None,
            is_field_patch: false,
            recreate_replicas: None,
            must_be_ready: true,
        }
    }

    /// Creates a desired object that sets only the fields in `set` to `values`.
    pub(crate) fn from_fields(object: &ObjectRef, set: PackedJson<FieldSet>, values: PackedJson) -> Self {
        let manifest = objects::manifest(object, &values.unpack());
        let has_pod_template = manifest.pointer("/spec/template/spec").is_some();
        let declared_kinds = declared_kinds(&manifest);
        let manifest = PackedJson::new(manifest);
        Self {
            object: object.clone(),
            declared_kinds,
            has_pod_template,
            manifest_hash: short_sha256(&manifest.json()),
            manifest,
            replicas: ReplicasPath::default(),
            fields: Some((set, values)),
            is_field_patch: false,
            recreate_replicas: None,
            must_be_ready: true,
        }
    }

    /// Unpacks the fields to set and their values.
    pub(crate) fn unpack_fields(&self) -> Option<(FieldSet, Value)> {
        self.fields.as_ref().map(|(set, values)| (set.unpack(), values.unpack()))
    }

    /// Returns `live` with the fields set, or `None` if the whole manifest is applied.
    pub(crate) fn patch(&self, live: &Value) -> Option<Value> {
        self.unpack_fields().map(|(set, values)| set.restore_fields(live, &values))
    }

    /// Returns the manifest, or `live` with the fields set.
    pub(crate) fn next_content(&self, live: &Value) -> Value {
        self.patch(live).unwrap_or_else(|| self.manifest.unpack())
    }

    /// Replaces what [`Self::next_content`] returns for `live`.
    pub(crate) fn set_next_content(&mut self, live: &Value, next: Value) {
        let Some((set, _)) = self.unpack_fields() else {
            self.manifest = PackedJson::new(next);
            self.manifest_hash = short_sha256(&self.manifest.json());
            return;
        };
        let set = set.union(&FieldSet::difference(live, &next));
        let values = PackedJson::new(set.project(&next));
        let edited = Self::from_fields(&self.object, PackedJson::new(set), values);
        self.manifest = edited.manifest;
        self.manifest_hash = edited.manifest_hash;
        self.fields = edited.fields;
    }

    /// Returns the live replica count if a replacement of the object must keep it, whatever the manifest says.
    pub(crate) fn replicas_for_replacement<'a>(&self, live: &'a Value, manager: &str) -> Option<&'a Value> {
        let count = self.replicas.find(live)?;
        let is_unchanged = match self.patch(live) {
            Some(restored) => self.replicas.find(&restored).is_none_or(|restored| restored == count),
            None => self.preserved_replicas(live, manager).is_some(),
        };
        (is_unchanged || is_autoscaled(live)).then_some(count)
    }

    /// Returns the live replica count if it must be preserved because the manifest omits it.
    ///
    /// A zero that the rollout itself set is not preserved, because no autoscaler would ever change it.
    pub(crate) fn preserved_replicas<'a>(&self, live: &'a Value, manager: &str) -> Option<&'a Value> {
        let is_in_manifest = || self.replicas.find(&self.manifest.unpack()).is_some();
        let is_set_by_rollout =
            || self.replicas.find(&FieldSet::applied_by(manager, live).unwrap_or_default().project(live)).is_some();
        let count = self.replicas.find(live)?;
        if self.fields.is_some() || is_in_manifest() {
            return None;
        }
        (*count != 0 || !is_set_by_rollout()).then_some(count)
    }

    /// Removes the replica count from the manifest if an autoscaler has taken it over, so that scaling is not drift.
    pub(crate) fn leave_replicas_to_autoscaler(&mut self, live: &Value) {
        if is_autoscaled(live) {
            self.manifest.edit(|manifest| self.replicas.remove(manifest));
        }
    }

    /// Returns true if the live object is in sync, judged by the last applied manifest and the values that the API
    /// server stored for it.
    pub fn is_in_sync(&self, entry: Option<&InventoryEntry>, live: Option<&LiveObject>, manager: &str) -> bool {
        let Some(live) = live else { return false };
        let fields_match = self.fields.is_some() && self.compare(live, None, manager).fields_match;
        let matches_last_apply = |entry: &InventoryEntry| {
            entry.uid.as_deref() == Some(live.uid.as_str())
                && entry.manifest_hash.as_ref() == Some(&self.manifest_hash)
                && entry.fields_hash == Some(self.compare(live, entry.removed.as_ref(), manager).fields_hash)
        };
        self.object.is_secret() || fields_match || entry.is_some_and(matches_last_apply)
    }

    /// Compares the live object with this state, or returns the result that the object has cached. `removed` holds the
    /// fields that the last apply has removed.
    pub(crate) fn compare(
        &self,
        live: &LiveObject,
        removed: Option<&PackedJson<FieldSet>>,
        manager: &str,
    ) -> Comparison {
        let removed = if self.fields.is_none() { removed } else { None };
        // A snapshot can have the same manifest as the payload, but is compared by its fields.
        let desired = (self.manifest_hash.clone(), self.fields.as_ref().map(|(set, _)| short_sha256(&set.json())));
        let compute = || {
            let live = live.value.unpack();
            let fields_match = self.unpack_fields().is_some_and(|(set, values)| set.project(&live) == values);
            Comparison {
                desired: desired.clone(),
                fields_hash: self.fields_hash(&live, manager),
                fields_match,
                removed: removed.cloned(),
                restored_fields: removed
                    .map(|set| find_restored_fields(&set.unpack(), &live, manager))
                    .unwrap_or_default(),
            }
        };
        let cached = live.comparison.get_or_init(compute);
        if cached.desired == desired && cached.removed.as_ref() == removed { cached.clone() } else { compute() }
    }

    /// Hashes the live values of the fields that the rollout set or restored, for drift detection.
    pub(crate) fn fields_hash(&self, live: &Value, manager: &str) -> String {
        let Some((set, _)) = &self.fields else { return owned_fields_hash(live, manager) };
        let mut set = set.unpack();
        if self.is_field_patch {
            return hash(&set.project(live));
        }
        // Exclude the replica count and the `DaemonSet` template generation, which other controllers change.
        set.remove(&self.replicas.names());
        set.remove(&["metadata", "annotations", "deprecated.daemonset.template.generation"]);
        hash(&set.project(live))
    }
}

/// Returns the `removed` fields that kubectl or Helm has set. A controller may set such a field, as cert-manager does with a
/// `caBundle` that is no longer in the manifest.
fn find_restored_fields(removed: &FieldSet, live: &Value, manager: &str) -> Vec<FieldPath> {
    let is_by_hand = |owner: &str| owner.starts_with(KUBECTL) || owner == HELM;
    let mut paths = removed.paths();
    paths.retain(|path| path.find(live).is_some() && owner_of(live, path, manager).is_some_and(is_by_hand));
    paths
}

/// Autoscalers write to the `scale` subresource. So does `kubectl scale`, which is a manual change like any other.
fn is_autoscaled(live: &Value) -> bool {
    managed_entries(live).any(|entry| {
        entry_string(entry, "subresource") == "scale" && !entry_string(entry, "manager").starts_with("kubectl")
    })
}

/// Hashes the live values of the fields that this field manager owns.
pub fn owned_fields_hash(live: &Value, manager: &str) -> String {
    hash(&FieldSet::applied_by(manager, live).unwrap_or_default().project(live))
}

fn declared_kinds(manifest: &Value) -> Vec<String> {
    let mut kinds = Vec::new();
    let mut pending = vec![manifest];
    while let Some(value) = pending.pop() {
        match value {
            Value::Array(elements) => pending.extend(elements),
            Value::Object(fields) => {
                for (name, child) in fields {
                    if let Some(kind) = child["kind"].as_str()
                        && name.to_lowercase().ends_with("names")
                    {
                        kinds.push(kind.to_owned());
                    }
                    pending.push(child);
                }
            }
            _ => {}
        }
    }
    kinds
}

/// Hashes a JSON value.
pub fn hash(value: &Value) -> String {
    // Serializing plain data cannot fail. Map keys are sorted, so the hash is stable.
    short_sha256(&serde_json::to_string(value).unwrap_or_default())
}

/// Computes the current desired state. `location` is the display name of the stored state.
pub fn desired_state(
    assignment: &Assignment,
    state: &ManifestState,
    location: &str,
) -> Result<DesiredObjects, Rejection> {
    let spec = &assignment.spec;
    if assignment.effective_intent() != Intent::Rollback {
        let manifests = spec.manifests.as_ref();
        let mut objects = Vec::new();
        for manifest in substituted_manifests(assignment) {
            objects.push(DesiredObject::from_manifest(&manifest?));
        }
        if let Some(fields) = manifests.and_then(|all| all.fields.as_ref()) {
            objects.push(fields::desired_patch(fields).map_err(Rejection::Invalid)?);
        }
        // Unless the hub says that the payload is empty, its objects were lost, and must not be pruned.
        if objects.is_empty() && !manifests.is_some_and(|all| all.empty) {
            return Err(Rejection::Invalid(MANIFESTS_LOST.to_owned()));
        }
        for target in &mut objects {
            pins::add_pins(assignment, target);
        }
        objects.retain(|target| !assignment.hands_over(&target.object));
        let hash = spec.content_hash().unwrap_or_default();
        return Ok(build_desired_state(hash, objects, state, Source::Payload));
    }
    let snapshot_id = assignment.snapshot_id().ok_or_else(|| Rejection::Invalid(NO_PREVIOUS_STATE.to_owned()))?;
    match state.snapshot(snapshot_id) {
        Some(snapshot) => {
            let is_field_patch = spec.manifests.as_ref().is_some_and(|all| all.fields.is_some());
            let mut objects = rollback_targets(snapshot);
            for target in &mut objects {
                target.is_field_patch = is_field_patch;
                pins::add_pins(assignment, target);
            }
            Ok(build_desired_state(snapshot_id.to_owned(), objects, state, Source::Snapshot))
        }
        // The rollback was requested before anything was applied, or is already complete.
        None if is_unchanged_since(assignment, state, snapshot_id) => Ok(DesiredObjects {
            hash: snapshot_id.to_owned(),
            objects: Vec::new(),
            hooks: Vec::new(),
            to_prune: Vec::new(),
            is_rollback: true,
        }),
        None => Err(Rejection::SnapshotLost { location: location.to_owned() }),
    }
}

/// Returns the manifests with the member's values, one at a time.
pub(super) fn substituted_manifests(assignment: &Assignment) -> impl Iterator<Item = Result<Manifest, Rejection>> {
    assignment.spec.manifests.iter().flat_map(move |all| {
        let mut substitution = Substitution::new(&all.variables, Substitution::MANIFESTS_LIMIT);
        assignment.manifests().map(move |manifest| substitute(manifest, &mut substitution))
    })
}

/// Replaces the variables in a manifest. The object must stay the one that the policy check saw when it was read.
fn substitute(mut manifest: Manifest, substitution: &mut Substitution<'_>) -> Result<Manifest, Rejection> {
    let object = manifest.object();
    substitution.apply(&mut manifest.0).map_err(|error| Rejection::Invalid(format!("{object}: {error}")))?;
    if manifest.object() != object {
        return Err(Rejection::Invalid(format!("{object}: variables are not allowed in the identity of an object")));
    }
    let restart = &manifest.0["metadata"]["annotations"][RESTART_ANNOTATION];
    if !restart.is_null() && restart != "true" && restart != "false" {
        let message = format!("{object}: annotation {RESTART_ANNOTATION}: {restart}: must be \"true\" or \"false\"");
        return Err(Rejection::Invalid(message));
    }
    Ok(manifest)
}

/// Returns true if nothing can have been applied since the snapshot with this ID.
///
/// An agent reports a status when it observes the previous state, so an assignment normally has one by now. An
/// assignment without a status must have replaced one that was withdrawn or deleted, and there is no record of what
/// that one changed.
fn is_unchanged_since(assignment: &Assignment, state: &ManifestState, snapshot_id: &str) -> bool {
    let is_applied = assignment.applied_hash().is_some_and(|applied| applied != snapshot_id);
    let has_reliable_status = assignment.status.as_ref().is_some_and(|status| !status.snapshot_lost);
    has_reliable_status && !is_applied && !state.is_snapshot_lost() && assignment.spec.inherited.is_none()
}

/// Where the desired objects come from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The assignment's manifests or fields.
    Payload,
    /// The snapshot that a rollback restores.
    Snapshot,
}

fn build_desired_state(
    hash: String,
    objects: Vec<DesiredObject>,
    state: &ManifestState,
    source: Source,
) -> DesiredObjects {
    let is_rollback = source == Source::Snapshot;
    let is_undesired = |object: &&ObjectRef| !objects.iter().any(|target| target.object.is_same(object));
    // A rollback prunes only objects that the snapshot records as missing. The other objects may have existed before
    // the change.
    let is_listed = |object: &ObjectRef| !state.unlisted.iter().any(|other| other.is_same(object));
    let may_prune = |object: &&ObjectRef| if is_rollback { state.has_saved(object) } else { is_listed(object) };
    let to_prune =
        state.inventory.iter().map(|entry| &entry.object).filter(is_undesired).filter(may_prune).cloned().collect();
    let mut desired = DesiredObjects { hash, objects: Vec::new(), hooks: Vec::new(), to_prune, is_rollback };
    for target in objects {
        if !is_rollback
            && !target.is_field_patch
            && let Some(settings) = Hook::parse(&target.manifest.unpack())
        {
            desired.hooks.push(DesiredHook { target, settings });
        } else {
            desired.objects.push(target);
        }
    }
    desired
}

/// Returns the desired objects for a rollback to this snapshot.
pub(crate) fn rollback_targets(snapshot: &Snapshot) -> Vec<DesiredObject> {
    let target = |saved: &super::snapshot::SavedObject| {
        let target = DesiredObject::from_fields(&saved.object, saved.set.clone(), saved.fields.clone()?);
        Some(DesiredObject { recreate_replicas: saved.replicas.clone(), must_be_ready: saved.ready, ..target })
    };
    snapshot.objects.iter().filter_map(target).collect()
}

#[cfg(test)]
#[path = "desired/desired_test.rs"]
mod tests;
