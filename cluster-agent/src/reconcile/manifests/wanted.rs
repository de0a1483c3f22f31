//! The state that the objects of a rollout are to have: from the assignment, and from what the agent has kept. No I/O.

use crds::{Intent, Manifest, ObjectRef, ROLLOUT_LABEL, short_sha256};
use serde_json::Value;

use super::super::grounds::Grounds;
use super::super::ladder::{NOWHERE, going};
use super::fields::FieldSet;
use super::objects;
use super::scale::ReplicasPath;
use super::state::{Entry, ManifestState, Snapshot, uid};
use super::{parts, tidy, twice};
use crate::assignment::Assignment;

/// The message about an assignment without the objects that it is about.
const UNKNOWN: &str = "the hub has lost the objects of this revision, and this member has not had them; apply the rollout with \
                       other manifests, or undo it";

/// The message about a return without its record.
const LOST: &str = "there is no record of what was there before this rollout touched it";

/// The state that the objects of a rollout are to have.
#[derive(Clone, Debug, PartialEq)]
pub struct WantedObjects {
    /// Hash of this state, as it is reported once it is there.
    pub hash: String,
    /// Objects that are to be there, in the order in which they are written.
    pub objects: Vec<WantedObject>,
    /// Objects that the rollout is to leave: those it has made are deleted, and of others it gives up its fields.
    pub gone: Vec<ObjectRef>,
    /// True if it is a way back: fields of others are taken over, and what is to be gone goes at once.
    pub is_return: bool,
}

/// One object that is to be there.
#[derive(Clone, Debug, PartialEq)]
pub struct WantedObject {
    /// The reference to the object.
    pub object: ObjectRef,
    /// The manifest that is applied.
    pub manifest: Value,
    /// Hash of the manifest.
    pub body: String,
    /// The field with the number of replicas.
    pub replicas: ReplicasPath,
    /// The fields that alone are set, and the object in these fields: those that it had before, on the way back, or those
    /// that the rollout names. None: the whole manifest is applied.
    pub fields: Option<(FieldSet, Value)>,
    /// True if the rollout names fields of an object, which has to be there.
    pub is_part: bool,
    /// The number of replicas with which an object is made again that was deleted, if that is none of its fields.
    pub remade_with: Option<Value>,
    /// True if the object has to be ready; what was not before need not be.
    pub must_be_ready: bool,
}

impl WantedObject {
    pub(in crate::reconcile) fn of(manifest: &Manifest) -> Self {
        let (object, manifest) = (manifest.object(), tidy::tidied(&manifest.0));
        let replicas = ReplicasPath::default();
        let body = hash(&manifest);
        Self { object, body, manifest, replicas, fields: None, is_part: false, remade_with: None, must_be_ready: true }
    }

    /// An object of which only the fields of `set` are wanted, with these values.
    pub(super) fn of_fields(object: &ObjectRef, set: FieldSet, values: Value) -> Self {
        let manifest = objects::manifest(object, &values);
        Self {
            object: object.clone(),
            body: hash(&manifest),
            manifest,
            replicas: ReplicasPath::default(),
            fields: Some((set, values)),
            is_part: false,
            remade_with: None,
            must_be_ready: true,
        }
    }

    /// The number of replicas that an object has, if it is none of the manifest's business: it is left out there, and
    /// stays as it is, whoever scales the object. A zero of the rollout's own goes: no autoscaler would ever change it.
    pub(super) fn kept_replicas<'a>(&self, live: &'a Value, manager: &str) -> Option<&'a Value> {
        let is_given = self.replicas.find(&self.manifest).is_some();
        let is_own = || self.replicas.find(&FieldSet::of(manager, live).unwrap_or_default().project(live)).is_some();
        let number = self.replicas.find(live).filter(|_| self.fields.is_none() && !is_given)?;
        (*number != 0 || !is_own()).then_some(number)
    }

    /// True if an object is as it is to be. What was applied counts, and what the API server then made of it.
    pub fn is_there(&self, entry: Option<&Entry>, live: Option<&Value>, manager: &str) -> bool {
        let Some(live) = live else { return false };
        let is_back = self.fields.as_ref().is_some_and(|(set, fields)| set.project(live) == *fields);
        let is_known = |entry: &Entry| {
            entry.uid.as_deref() == Some(uid(live).as_str())
                && entry.body.as_ref() == Some(&self.body)
                && entry.seen == Some(self.seen(live, manager))
        };
        is_back || entry.is_some_and(is_known)
    }

    /// Hash of what a live object has in the fields that the rollout has set, or has brought back. By it the agent knows
    /// whether somebody else has changed them since.
    pub(super) fn seen(&self, live: &Value, manager: &str) -> String {
        let Some((set, _)) = &self.fields else { return seen(live, manager) };
        if self.is_part {
            return hash(&set.project(live));
        }
        // Others count these up and down.
        let mut set = set.clone();
        set.remove(&self.replicas.names());
        set.remove(&["metadata", "annotations", "deprecated.daemonset.template.generation"]);
        hash(&set.project(live))
    }
}

/// Hash of what a live object has in the fields that this field manager owns.
pub fn seen(live: &Value, manager: &str) -> String {
    hash(&FieldSet::of(manager, live).unwrap_or_default().project(live))
}

/// Hash of a value.
pub fn hash(value: &Value) -> String {
    // Plain data: there is nothing in it that can't be written as JSON. Keys of maps are sorted.
    short_sha256(&serde_json::to_string(value).unwrap_or_default())
}

/// The state that the objects are to have by now; else, for people, the reason why nobody can say.
pub fn wanted(assignment: &Assignment, state: &ManifestState, place: &str) -> Result<WantedObjects, String> {
    let spec = &assignment.spec;
    if going(assignment) != Intent::Return {
        let manifests = spec.manifests.as_ref();
        let mut objects: Vec<WantedObject> =
            manifests.iter().flat_map(|all| &all.objects).map(WantedObject::of).collect();
        if let Some(fields) = manifests.and_then(|all| all.fields.as_ref()) {
            objects.push(parts::wanted(fields)?);
        }
        // Nothing is not what anybody wants, and all that there was would be deleted for it.
        if objects.is_empty() {
            return Err(UNKNOWN.to_owned());
        }
        let hash = spec.content_hash().unwrap_or_default();
        return Ok(with(hash, objects, state, false));
    }
    let name = assignment.snapshot().ok_or(NOWHERE)?;
    match state.snapshot(name) {
        Some(snapshot) => {
            let is_part = spec.manifests.as_ref().is_some_and(|all| all.fields.is_some());
            let objects = before(snapshot).into_iter().map(|target| WantedObject { is_part, ..target }).collect();
            Ok(with(name.to_owned(), objects, state, true))
        }
        // It was to be returned before anything was applied, or is back already.
        None if is_untouched(assignment, state, name) => {
            Ok(WantedObjects { hash: name.to_owned(), objects: Vec::new(), gone: Vec::new(), is_return: true })
        }
        None => Err(format!("{LOST}: {place} is lost, or about something else; bring the objects back by hand")),
    }
}

/// True if nothing can have been applied since the state of this name was there. Who was asked to observe it has
/// answered: an assignment without any answer follows one that was withdrawn or deleted, and what that has done nobody
/// knows, nor later.
fn is_untouched(assignment: &Assignment, state: &ManifestState, name: &str) -> bool {
    let is_applied = assignment.applied_hash().is_some_and(|applied| applied != name);
    let is_known = assignment.status.as_ref().is_some_and(|said| !said.message.starts_with(LOST));
    is_known && !is_applied && !state.is_without_record()
}

fn with(hash: String, objects: Vec<WantedObject>, state: &ManifestState, is_return: bool) -> WantedObjects {
    let is_unwanted = |object: &&ObjectRef| !objects.iter().any(|target| target.object.is_same(object));
    // On the way back only what is known to have been missing: the change may not have come to the others.
    let is_new = |object: &&ObjectRef| !is_return || state.has_kept(object);
    let gone = state.inventory.iter().map(|entry| &entry.object).filter(is_unwanted).filter(is_new).cloned().collect();
    WantedObjects { hash, objects, gone, is_return }
}

/// The objects of a snapshot, as they are to be on the way back.
pub(super) fn before(snapshot: &Snapshot) -> Vec<WantedObject> {
    let target = |kept: &super::state::SavedObject| {
        let target = WantedObject::of_fields(&kept.object, kept.set.clone(), kept.fields.clone()?);
        Some(WantedObject { remade_with: kept.replicas.clone(), must_be_ready: kept.ready, ..target })
    };
    snapshot.objects.iter().filter_map(target).collect()
}

/// The message about what is wrong with the manifests themselves, for people.
pub fn unfit(wanted: &WantedObjects, rollout: &str, grounds: &Grounds) -> Option<String> {
    let is_labelled = |target: &WantedObject| {
        let label = target.manifest.pointer("/metadata/labels").and_then(|labels| labels.get(ROLLOUT_LABEL));
        label.is_some_and(|label| label.as_str() != Some(rollout))
    };
    let all = &wanted.objects;
    let is_twice = |target: &WantedObject| all.iter().filter(|other| other.object.is_same(&target.object)).count() > 1;
    all.iter().find_map(|target| {
        if is_twice(target) {
            return Some(format!("{} is there twice", target.object));
        }
        if let Some(refused) = grounds.refuses_object(target) {
            return Some(refused);
        }
        if is_labelled(target) {
            return Some(format!(
                "{}: the label {ROLLOUT_LABEL} is the agent's own, and must be left out",
                target.object
            ));
        }
        // What was there before comes back as it was.
        if target.fields.is_some() {
            return None;
        }
        twice::message(&target.manifest).map(|message| format!("{}: {message}", target.object))
    })
}

#[cfg(test)]
#[path = "wanted_test.rs"]
mod tests;
