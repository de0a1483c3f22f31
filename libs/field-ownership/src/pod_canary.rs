//! Borrows the fields that hold a rolling update at a pod limit, and gives them back to their owners (ADR 21).
//!
//! The original values and owners are in an annotation that is written together with the fields. Giving them back takes two
//! writes, because the API server makes the writer the owner of every value that it changes.

pub mod history;

use std::collections::{BTreeMap, BTreeSet};

use crds::{IntOrPercent, RECORD_FORMAT, UnreadableRecord, WORKLOAD_MANAGER_PREFIX};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::path::{FieldPath, PathStep};
use crate::{FieldSet, entry_fields, entry_string, managed_entries};

/// The annotation of a workload that has its [`BorrowedFields`] as JSON.
pub const ANNOTATION: &str = "rollout.example.com/pod-canary";
/// The `minReadySeconds` of a held Deployment: 31 years. Its new pods serve, but never count as available.
pub const HELD_MIN_READY_SECONDS: i32 = 1_000_000_000;
/// The maximum length of the annotation that is parsed. Anyone who may edit the workload can write it.
const MAX_ANNOTATION_BYTES: usize = 8_192;

/// What the borrowed fields of a workload are to achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// No pod is replaced, whatever happens to the template.
    Pause,
    /// The update stops at this many pods.
    Hold(IntOrPercent),
    /// The fields have their own values, but `maxUnavailable` covers this many pods. Otherwise, Kubernetes would keep a
    /// canary pod for as long as an old pod is unready.
    Remove {
        /// The number of pods that are unavailable anyway.
        unavailable: usize,
    },
    /// The fields have their own values.
    Release,
}

/// A field that holds an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Field {
    MinReadySeconds,
    ProgressDeadlineSeconds,
    MaxSurge,
    MaxUnavailable,
    Partition,
    Paused,
}

impl Field {
    fn list(workload: &Value) -> &'static [Self] {
        match workload["kind"].as_str() {
            Some("Deployment") => {
                &[Self::MinReadySeconds, Self::ProgressDeadlineSeconds, Self::MaxSurge, Self::MaxUnavailable]
            }
            Some("StatefulSet") if workload["spec"]["updateStrategy"]["type"] != "OnDelete" => &[Self::Partition],
            _ => &[],
        }
    }

    fn path(self) -> &'static [&'static str] {
        match self {
            Self::MinReadySeconds => &["spec", "minReadySeconds"],
            Self::ProgressDeadlineSeconds => &["spec", "progressDeadlineSeconds"],
            Self::MaxSurge => &["spec", "strategy", "rollingUpdate", "maxSurge"],
            Self::MaxUnavailable => &["spec", "strategy", "rollingUpdate", "maxUnavailable"],
            Self::Partition => &["spec", "updateStrategy", "rollingUpdate", "partition"],
            Self::Paused => &["spec", "paused"],
        }
    }

    fn get(self, workload: &Value) -> &Value {
        self.path().iter().fold(workload, |value, name| &value[name])
    }

    fn list_owners(self, workload: &Value) -> BTreeSet<Owner> {
        let path = FieldPath(self.path().iter().map(|name| PathStep::Field((*name).to_owned())).collect());
        managed_entries(workload).filter(|entry| entry_fields(entry).contains_path(&path)).map(Owner::of).collect()
    }

    /// Returns the value that achieves `goal`, for a workload that has its own values.
    fn value_for(self, goal: Goal, workload: &Value) -> Value {
        let own = self.get(workload);
        let replicas = count(&workload["spec"]["replicas"]);
        match (self, goal) {
            (Self::Paused, Goal::Pause) => true.into(),
            (Self::MinReadySeconds, Goal::Hold(_)) => HELD_MIN_READY_SECONDS.into(),
            // The deadline must exceed `minReadySeconds`. The Deployment controller reads this value as no deadline.
            (Self::ProgressDeadlineSeconds, Goal::Hold(_)) | (Self::Partition, Goal::Pause) => i32::MAX.into(),
            (Self::MaxSurge, Goal::Hold(pods)) => json!(pods),
            (Self::MaxUnavailable, Goal::Hold(_)) => 0.into(),
            (Self::MaxUnavailable, Goal::Remove { unavailable })
                if IntOrPercent::deserialize(own).is_ok_and(|own| own.resolve_floor(replicas) < unavailable) =>
            {
                unavailable.into()
            }
            (Self::Partition, Goal::Hold(pods)) => {
                replicas.saturating_sub(pods.resolve_ceil(replicas)).max(count(own)).into()
            }
            _ => own.clone(),
        }
    }
}

fn count(value: &Value) -> usize {
    usize::deserialize(value).unwrap_or(0)
}

/// Identifies an entry of `managedFields`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Owner {
    manager: String,
    operation: String,
}

impl Owner {
    fn of(entry: &Value) -> Self {
        Self {
            manager: entry_string(entry, "manager").to_owned(),
            operation: entry_string(entry, "operation").to_owned(),
        }
    }
}

/// One borrowed field. A value is null if the field is unset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Loan {
    original: Value,
    borrowed: Value,
    owners: BTreeSet<Owner>,
}

/// The fields that a pod canary has borrowed from a Deployment or `StatefulSet`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BorrowedFields {
    /// The format number. A canary keeps the one that it started with, so that upgrading the agent changes no workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<u32>,
    /// The limit. `None` unless the goal is [`Goal::Hold`].
    pub pods: Option<IntOrPercent>,
    /// True if the workload has the old template only until an outgrown canary is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_recreating: bool,
    /// The `ControllerRevision` of a `StatefulSet` before the canary. Scaling to zero erases it from the status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    previous: Option<String>,
    fields: BTreeMap<Field, Loan>,
}

impl Default for BorrowedFields {
    fn default() -> Self {
        let format = Some(RECORD_FORMAT);
        Self { format, pods: None, is_recreating: false, previous: None, fields: BTreeMap::new() }
    }
}

impl BorrowedFields {
    /// Parses the value of [`ANNOTATION`].
    ///
    /// # Errors
    ///
    /// Fails if the value is damaged or has a newer format.
    pub fn parse(annotation: &str) -> Result<Self, UnreadableRecord> {
        if annotation.len() > MAX_ANNOTATION_BYTES {
            return Err(UnreadableRecord::damaged(&format!("it exceeds {MAX_ANNOTATION_BYTES} bytes")));
        }
        let value: Value = serde_json::from_str(annotation).map_err(|error| UnreadableRecord::damaged(&error))?;
        crds::check_record_format(value.get("format").map(Value::to_string).as_deref())?;
        Self::deserialize(value).map_err(|error| UnreadableRecord::damaged(&error))
    }

    /// Reads the annotation of a live workload. Writers use [`history::History::find_borrowed`], which fails if it is unreadable.
    pub fn of(live: &Value) -> Option<Self> {
        let fields = Self::parse(live["metadata"]["annotations"][ANNOTATION].as_str()?).ok()?;
        // `kubectl rollout undo` copies the annotation of an earlier canary back from the old `ReplicaSet`.
        let is_stale = fields.pods.is_none() && *Field::MinReadySeconds.get(live) == HELD_MIN_READY_SECONDS;
        (!is_stale).then_some(fields)
    }

    /// Returns the path of a field that does not have its borrowed value.
    pub fn find_changed(&self, workload: &Value) -> Option<String> {
        let (field, _) = self.fields.iter().find(|(field, loan)| *field.get(workload) != loan.borrowed)?;
        Some(field.path().join("."))
    }

    /// Returns true if a field has another value than its own.
    pub fn has_other_values(&self) -> bool {
        self.fields.values().any(|loan| loan.borrowed != loan.original)
    }

    /// Plans the fields that follow these. `workload` must have its own values, as after [`Self::give_back`].
    #[must_use]
    pub fn plan(&self, workload: &Value, goal: Goal) -> Self {
        let pauses = goal == Goal::Pause && workload["kind"] == "Deployment";
        let paused = (pauses || self.fields.contains_key(&Field::Paused)).then_some(&Field::Paused);
        let mut fields = BTreeMap::new();
        for field in Field::list(workload).iter().chain(paused) {
            let original = field.get(workload).clone();
            let borrowed = field.value_for(goal, workload);
            fields.insert(*field, Loan { original, borrowed, owners: field.list_owners(workload) });
        }
        let current = workload["status"]["updateRevision"].as_str().map(str::to_owned);
        Self {
            format: self.format,
            pods: if let Goal::Hold(pods) = goal { Some(pods) } else { None },
            is_recreating: false,
            previous: if goal == Goal::Release { None } else { self.previous.clone().or(current) },
            fields,
        }
    }

    /// Sets the borrowed values and the annotation, in a workload or in the body of an apply.
    pub fn write_to(&self, workload: &mut Value) {
        for (field, loan) in &self.fields {
            // An apply that omits a field does not reset it if it has another owner.
            let is_zero = loan.borrowed.is_null() && matches!(field, Field::MinReadySeconds | Field::Partition);
            set_value(workload, field.path(), if is_zero { 0.into() } else { loan.borrowed.clone() });
        }
        set_value(workload, &["metadata", "annotations", ANNOTATION], json!(self).to_string().into());
    }

    /// Returns a live workload as it would be without the canary. A field that someone has changed since keeps that value.
    pub fn give_back(&self, live: &Value) -> Value {
        let mut workload = live.clone();
        // If the annotation is lost, the defaults are better than a Deployment that never finishes an update.
        if *Field::MinReadySeconds.get(live) == HELD_MIN_READY_SECONDS
            && !self.fields.contains_key(&Field::MinReadySeconds)
        {
            set_value(&mut workload, Field::MinReadySeconds.path(), Value::Null);
            set_value(&mut workload, Field::ProgressDeadlineSeconds.path(), Value::Null);
        }
        for (field, loan) in &self.fields {
            if *field.get(live) == loan.borrowed {
                set_value(&mut workload, field.path(), loan.original.clone());
                set_owners(&mut workload, field.path(), &loan.owners);
            } else {
                set_owners(&mut workload, field.path(), &BTreeSet::new());
            }
        }
        let annotation = ["metadata", "annotations", ANNOTATION];
        set_value(&mut workload, &annotation, Value::Null);
        set_owners(&mut workload, &annotation, &BTreeSet::new());
        workload
    }

    /// Returns the next state to write, until a live workload has reached `goal`. A release ends with the annotation removed.
    pub fn next_state(&self, live: &Value, goal: Goal) -> Value {
        let own = self.give_back(live);
        if goal == Goal::Release && own["spec"] == live["spec"] {
            return own;
        }
        let mut next = live.clone();
        self.plan(&own, goal).write_to(&mut next);
        // The API server does not store a `minReadySeconds` of 0, so a workload without one would never reach this state.
        if Field::MinReadySeconds.get(live).is_null() && *Field::MinReadySeconds.get(&next) == 0 {
            set_value(&mut next, Field::MinReadySeconds.path(), Value::Null);
        }
        next
    }
}

/// Returns true if a live object has borrowed fields. `kubectl rollout undo` keeps them, but removes the annotation.
pub fn has_borrowed_fields(live: &Value) -> bool {
    let is_workload =
        live["apiVersion"] == "apps/v1" && matches!(live["kind"].as_str(), Some("Deployment" | "StatefulSet"));
    let is_held = *Field::MinReadySeconds.get(live) == HELD_MIN_READY_SECONDS;
    is_workload && (is_held || live["metadata"]["annotations"][ANNOTATION].is_string())
}

/// Returns any live object as it would be without a pod canary.
pub fn without_canary(live: Value) -> Value {
    if has_borrowed_fields(&live) { BorrowedFields::of(&live).unwrap_or_default().give_back(&live) } else { live }
}

/// Sets the fields that a canary borrows as an apply of `body` by `manager` would.
pub fn apply_own_values(workload: &mut Value, body: &Value, manager: &str) {
    let owners = [Owner { manager: manager.to_owned(), operation: "Apply".to_owned() }].into();
    for field in Field::list(workload).iter().filter(|field| !field.get(body).is_null()) {
        set_value(workload, field.path(), field.get(body).clone());
        set_owners(workload, field.path(), &owners);
    }
}

/// Sets a field. Null removes it, together with the parents that become empty.
fn set_value(object: &mut Value, path: &[&str], value: Value) {
    let [name, rest @ ..] = path else {
        *object = value;
        return;
    };
    if !object.is_object() {
        *object = json!({});
    }
    let Some(fields) = object.as_object_mut() else { return };
    let child = fields.entry(*name).or_insert(Value::Null);
    set_value(child, rest, value);
    if child.is_null() || *child == json!({}) {
        fields.remove(*name);
    }
}

/// Takes a field from the managers of rollouts, and adds it to the entries of `owners`.
fn set_owners(workload: &mut Value, path: &[&str], owners: &BTreeSet<Owner>) {
    let field = FieldSet::from(path.iter().rfold(json!({}), |child, name| json!({format!("f:{name}"): child})));
    let mut missing = owners.clone();
    let mut entries: Vec<Value> = managed_entries(workload).cloned().collect();
    for entry in entries.iter_mut().filter(|entry| entry.is_object() && entry_string(entry, "subresource").is_empty()) {
        let mut fields = entry_fields(entry);
        if missing.remove(&Owner::of(entry)) {
            entry["fieldsV1"] = fields.union(&field).into();
        } else if entry_string(entry, "manager").starts_with(WORKLOAD_MANAGER_PREFIX) {
            fields.remove(path);
            entry["fieldsV1"] = fields.into();
        }
    }
    entries.retain(|entry| entry["fieldsV1"] != json!({}));
    // The API server drops the entry of a manager that owned nothing else.
    for Owner { manager, operation } in missing {
        entries.push(json!({"manager": manager, "operation": operation, "apiVersion": "apps/v1", "fieldsType": "FieldsV1", "fieldsV1": field}));
    }
    set_value(workload, &["metadata", "managedFields"], entries.into());
}
