//! Taking over what others had set before the rollout: which fields go with them, and who owns the rest. No I/O.
//!
//! Server-side apply removes a field when its manager applies without it, and when nobody else owns it. So what is to
//! go becomes the rollout's own first, which changes no value; the apply that follows can be tried, and does all at
//! once.

use crds::WORKLOAD_MANAGER_PREFIX;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::fields::{Anew, FieldSet, elements, fields, is_readable, managed, text};
use super::path::FieldPath;
use super::scale::ReplicasPath;

/// The annotation in which `kubectl apply` keeps what it has applied last.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The field manager of `kubectl apply --server-side`.
const KUBECTL: &str = "kubectl";
/// The field manager of `kubectl apply` without that.
const KUBECTL_CLIENT: &str = "kubectl-client-side-apply";
/// The parts of an entry of managed fields that say whose it is.
const WHO: [&str; 4] = ["manager", "operation", "apiVersion", "subresource"];

/// The part of an existing object that a rollout takes over.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Handover {
    /// Fields that are there and go, as the manifest leaves them out.
    pub left_over: FieldSet,
    /// Fields that would go if all might be taken over: what is looked at must not depend on that.
    pub at_stake: FieldSet,
    /// Fields that `kubectl apply` has set and that would go, if they might be taken over.
    pub contested: Vec<FieldPath>,
    /// The managed fields that the object gets before it is applied; none where they can stay.
    pub managed: Option<Vec<Value>>,
}

/// The rollout that takes an object over.
pub(super) struct Heir<'a> {
    /// The rollout's field manager.
    pub manager: &'a str,
    /// True if fields of others are taken over.
    pub is_forced: bool,
    /// True if a rollout of this name exists.
    pub is_rollout: &'a (dyn Fn(&str) -> bool + Sync),
    /// The field with the number of replicas, if that stays as it is: the manifest leaves it out.
    pub kept_replicas: Option<&'a ReplicasPath>,
    /// Places in which the API server refuses what others have set beside the fields of the manifest.
    pub clashes: Vec<Vec<String>>,
    /// True if what others have set there is taken away.
    pub clears: bool,
}

impl Heir<'_> {
    /// Finds out what there is to take over. `anew` is what the object would be if it were made now, if that is known.
    pub(super) fn handover(&self, live: &Value, anew: Option<Anew<'_>>) -> Handover {
        let left = |is_forced, clears| {
            let mut others = self.others(live, is_forced);
            if let Some((others, anew)) = others.as_mut().zip(anew) {
                for element in self.dropped(live, is_forced, anew.fresh) {
                    others.drop(&element.0);
                }
                for place in self.clashes.iter().filter(|_| clears) {
                    others.release(&place.iter().map(String::as_str).collect::<Vec<_>>(), Some(anew.fresh));
                }
            }
            let mut left = anew.zip(others).map(|(anew, others)| FieldSet::left_over(live, anew, &others));
            if let Some(left) = left.as_mut() {
                let mut metadata = left.common(&self.former(live, is_forced));
                // Finalizers and owners are there for a reason that no manifest knows.
                for name in ["finalizers", "ownerReferences"] {
                    metadata.remove(&["metadata", name]);
                }
                left.remove(&["metadata"]);
                *left = left.union(&metadata);
                if let Some(path) = self.kept_replicas {
                    left.remove(&path.names());
                }
            }
            left.unwrap_or_default()
        };
        let left_over = left(self.is_forced, self.clears);
        let at_stake = left(true, true);
        let mut contested =
            if self.is_forced { FieldSet::default() } else { at_stake.minus(&left_over).minus(&defaults(live)) };
        contested.remove(&["metadata", "annotations", LAST_APPLIED]);
        let managed = self.managed(live, &left_over, anew.is_some());
        Handover { left_over, at_stake, contested: contested.paths(), managed }
    }

    /// True if a field manager is a rollout that is gone.
    pub(super) fn is_gone(&self, manager: &str) -> bool {
        let rollout = manager.strip_prefix(WORKLOAD_MANAGER_PREFIX).filter(|_| manager != self.manager);
        rollout.is_some_and(|rollout| !(self.is_rollout)(rollout))
    }

    /// Elements of lists that the rollout, or whoever it takes over from, has put there, and that the manifest leaves out.
    /// They go as a whole, whoever has set one of their fields since: the rest would be invalid.
    fn dropped(&self, live: &Value, is_forced: bool, fresh: &Value) -> Vec<FieldPath> {
        let is_own = |entry: &&Value| self.is_ours(entry) || self.is_former(entry, is_forced);
        let (own, others): (Vec<&Value>, Vec<&Value>) =
            managed(live).filter(|entry| is_readable(entry, live)).partition(is_own);
        let of_others: Vec<FieldPath> = others.into_iter().flat_map(elements).collect();
        let own = own.into_iter().flat_map(elements);
        own.filter(|element| !of_others.contains(element) && element.find(fresh).is_none()).collect()
    }

    fn is_ours(&self, entry: &Value) -> bool {
        text(entry, "manager") == self.manager && text(entry, "subresource").is_empty()
    }

    /// True if an entry belongs to somebody whose fields go over to the rollout: another one that is gone, or `kubectl
    /// apply`.
    fn is_former(&self, entry: &Value, is_forced: bool) -> bool {
        let is_applied = text(entry, "manager") == KUBECTL && text(entry, "operation") == "Apply";
        let is_noted = notes(entry) || text(entry, "manager") == KUBECTL_CLIENT;
        let is_kubectl = text(entry, "subresource").is_empty() && (is_applied || is_noted);
        self.is_gone(text(entry, "manager")) || (is_forced && is_kubectl)
    }

    /// The fields of the former owners, as far as they can be read.
    fn former(&self, live: &Value, is_forced: bool) -> FieldSet {
        let former = managed(live).filter(|entry| self.is_former(entry, is_forced) && is_readable(entry, live));
        former.map(fields).reduce(|all, set| all.union(&set)).unwrap_or_default()
    }

    /// The fields that belong to others and stay; none where nobody can say. What `kubectl apply` had set and somebody
    /// has edited since is still its own.
    fn others(&self, live: &Value, is_forced: bool) -> Option<FieldSet> {
        let applied = last_applied(live).filter(|_| is_forced);
        let is_other = |entry: &&Value| !self.is_ours(entry) && !self.is_former(entry, is_forced);
        // Without any managers nobody knows who has set what.
        managed(live).next()?;
        managed(live).filter(is_other).try_fold(FieldSet::default(), |all, entry| {
            let is_edited = text(entry, "operation") == "Update" && text(entry, "subresource").is_empty();
            let set = fields(entry);
            let set = match &applied {
                _ if !is_readable(entry, live) => return None,
                Some(applied) if is_edited => set.minus(&set.named_in(applied)),
                _ => set,
            };
            Some(all.union(&set))
        })
    }

    /// The managed fields that the object gets. Without knowing what is left over, all of the former owners' goes over.
    fn managed(&self, live: &Value, left_over: &FieldSet, is_known_what: bool) -> Option<Vec<Value>> {
        let is_applied = |entry: &Value| self.is_ours(entry) && text(entry, "operation") == "Apply";
        let old = managed(live).find(|entry| is_applied(entry));
        // Fields have other names in another version; the API server alone can read them then.
        let is_known = old.is_none_or(|entry| is_readable(entry, live));
        // What somebody has applied is known to the field; who has updated an object owns its defaults as well.
        let is_heritage = |entry: &Value| {
            self.is_former(entry, self.is_forced) && (text(entry, "operation") == "Apply" || !is_known_what)
        };
        let is_taken = |entry: &&Value| (self.is_ours(entry) || is_heritage(entry)) && is_readable(entry, live);
        let ours = managed(live).filter(is_taken);
        let mut set = ours.map(fields).reduce(|all, set| all.union(&set)).unwrap_or_default().union(left_over);
        if let Some(path) = self.kept_replicas {
            set.remove(&path.names());
        }
        if !is_known {
            set = old.map(fields).unwrap_or_default();
        }
        let mut next: Vec<Value> = Vec::new();
        for entry in managed(live).filter(|entry| !self.is_ours(entry) && !self.is_former(entry, self.is_forced)) {
            let mut entry = entry.clone();
            let rest = fields(&entry);
            if !rest.common(left_over).is_empty() && is_readable(&entry, live) {
                let rest = rest.minus(left_over);
                if rest.is_empty() {
                    continue;
                }
                entry["fieldsV1"] = rest.into();
            }
            next.push(entry);
        }
        if !set.is_empty() {
            let mut entry = old.cloned().unwrap_or_else(|| {
                json!({"manager": self.manager, "operation": "Apply", "apiVersion": live["apiVersion"], "fieldsType": "FieldsV1",
                    "time": Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()})
            });
            entry["fieldsV1"] = set.into();
            next.push(entry);
        }
        let now: Vec<&Value> = managed(live).collect();
        let is_same = now.len() == next.len() && next.iter().all(|entry| now.iter().any(|one| is_equal(one, entry)));
        // The API server takes an empty list for "as before".
        (!is_same && !next.is_empty()).then_some(next)
    }
}

/// The manifest that `kubectl apply` has applied last, as it has noted it in the object.
fn last_applied(live: &Value) -> Option<Value> {
    let text = live.pointer("/metadata/annotations")?.get(LAST_APPLIED)?.as_str()?;
    // Anybody may have written anything there.
    serde_json::from_str(text).ok().filter(|manifest: &Value| manifest["metadata"].is_object())
}

/// True if the manager of this entry has noted what it has applied: it is `kubectl apply`.
fn notes(entry: &Value) -> bool {
    let annotations = entry.pointer("/fieldsV1/f:metadata/f:annotations");
    annotations.is_some_and(|all| all.get(format!("f:{LAST_APPLIED}")).is_some())
}

/// The fields that `kubectl apply` owns although nobody has written them: the API server has filled them in.
fn defaults(live: &Value) -> FieldSet {
    let Some(applied) = last_applied(live) else { return FieldSet::default() };
    let updates = managed(live).filter(|entry| notes(entry) && text(entry, "operation") == "Update");
    let all = updates.map(fields).reduce(|all, set| all.union(&set)).unwrap_or_default();
    all.minus(&all.named_in(&applied))
}

/// The manifest that `kubectl apply` has noted in an object whose managed fields were removed; none where they are there
/// and say who owns what.
pub(super) fn noted(live: &Value) -> Option<Value> {
    if managed(live).next().is_some() { None } else { last_applied(live) }
}

/// An object without managed fields, with `kubectl apply` as the owner of what it has noted; `made` is what that manifest
/// makes. What else is in the object stays, as nobody knows whose it is.
pub(super) fn with_owner(live: &Value, made: &Value) -> Value {
    let note = json!({"f:metadata": {"f:annotations": {format!("f:{LAST_APPLIED}"): {}}}});
    let set = FieldSet::written(made).union(&note.into());
    let mut owned = live.clone();
    owned["metadata"]["managedFields"] = json!([{"manager": KUBECTL, "operation": "Apply", "apiVersion": live["apiVersion"],
        "fieldsType": "FieldsV1", "fieldsV1": Value::from(set)}]);
    owned
}

/// The object with all of its managed fields written in the version in which it was read; none where they are. An API
/// server can apply nothing to an object that has a field, be it by default, which a version that is named there
/// doesn't know.
pub(super) fn in_one_version(live: &Value) -> Option<Value> {
    if managed(live).all(|entry| is_readable(entry, live)) {
        return None;
    }
    let mut entries: Vec<Value> = Vec::new();
    for entry in managed(live) {
        let mut entry = entry.clone();
        entry["apiVersion"] = live["apiVersion"].clone();
        merge(&mut entries, entry);
    }
    let mut moved = live.clone();
    moved["metadata"]["managedFields"] = entries.into();
    Some(moved)
}

/// Adds an entry to managed fields. An API server knows one entry of each manager, operation and version.
pub(super) fn merge(entries: &mut Vec<Value>, entry: Value) {
    let who = |one: &Value| WHO.map(|name| text(one, name).to_owned());
    match entries.iter_mut().find(|one| who(one) == who(&entry)) {
        Some(known) => known["fieldsV1"] = fields(known).union(&fields(&entry)).into(),
        None => entries.push(entry),
    }
}

/// True if two entries give the same fields to the same manager.
fn is_equal(one: &Value, other: &Value) -> bool {
    WHO.iter().all(|name| text(one, name) == text(other, name)) && fields(one) == fields(other)
}

#[cfg(test)]
#[path = "handover_test.rs"]
mod tests;
