//! The objects of a rollout, held against what they are to be, and what is said of them. No I/O.

use std::collections::BTreeMap;

use crds::{Intent, ObjectRef, OnDrift, WorkloadObservation};
use serde_json::Value;

use super::super::contention::{MAX_REVERTS, WINDOW};
use super::super::health::Health;
use super::super::ladder::{Sight, going};
use super::fields::{FieldSet, owner_of};
use super::jobs;
use super::readiness::Readiness;
use super::scale::ReplicasPath;
use super::state::{ManifestState, SavedObject, id, is_going};
use super::wanted::{WantedObject, WantedObjects};
use crate::assignment::Assignment;

/// The number of objects that a message names, of those that it counts.
const MOST_NAMED: usize = 3;

/// An object as it was read.
#[derive(Clone, Debug, PartialEq)]
pub struct Live {
    /// The object itself, with its managed fields.
    pub value: Value,
    /// The readiness of the object.
    pub readiness: Readiness,
    /// True if the object is ready although pods are of an older template.
    pub is_partial: bool,
}

/// The objects that were read, each with its reference; none: it does not exist.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Lives(pub Vec<(ObjectRef, Option<Live>)>);

impl Lives {
    /// The object with this reference, if it exists.
    pub fn get(&self, object: &ObjectRef) -> Option<&Live> {
        self.0.iter().find(|(known, _)| known.is_same(object)).and_then(|(_, live)| live.as_ref())
    }

    /// The JSON of the object with this reference, if it exists.
    pub fn value(&self, object: &ObjectRef) -> Option<&Value> {
        self.get(object).map(|live| &live.value)
    }

    /// Puts in what an object is by now.
    pub fn put(&mut self, object: &ObjectRef, live: Option<Live>) {
        match self.0.iter_mut().find(|(known, _)| known.is_same(object)) {
            Some((_, known)) => *known = live,
            None => self.0.push((object.clone(), live)),
        }
    }
}

/// The objects of a rollout, held against what they are to be.
#[derive(Clone, Copy, Debug)]
pub struct ObjectsComparison<'a> {
    /// The assignment that the objects belong to.
    pub assignment: &'a Assignment,
    /// The state that the objects are to have.
    pub wanted: &'a WantedObjects,
    /// The record of what was applied.
    pub state: &'a ManifestState,
    /// The objects as they are now.
    pub lives: &'a Lives,
    /// The objects that are there, as they would be if they were applied by force; those that are as they are to be are
    /// left out.
    pub would: &'a BTreeMap<ObjectRef, Value>,
    /// The rollout's field manager.
    pub manager: &'a str,
}

impl ObjectsComparison<'_> {
    /// True if one object is as it is to be.
    pub fn is_there(&self, target: &WantedObject) -> bool {
        target.is_there(self.state.entry(&target.object), self.lives.value(&target.object), self.manager)
            || jobs::is_done(self.assignment, target, self.state, self.lives.get(&target.object))
            || self.failure(target).is_some()
    }

    /// The reason why a Job has failed that is gone since then. The next run tries it again.
    fn failure(&self, target: &WantedObject) -> Option<&str> {
        let entry = self.state.entry(&target.object).filter(|_| self.is_begun());
        let is_same = entry.is_some_and(|entry| entry.body.as_ref() == Some(&target.body));
        jobs::failure(self.assignment, target, self.lives.get(&target.object)).filter(|_| is_same)
    }

    /// All objects that the rollout sets or has set, as they are now: in the fields that it would set, that it has set,
    /// and that it looked at before.
    pub fn now(&self) -> Vec<SavedObject> {
        let mut objects: Vec<&ObjectRef> = self.wanted.objects.iter().map(|target| &target.object).collect();
        objects.extend(&self.wanted.gone);
        objects.into_iter().map(|object| self.kept(object)).collect()
    }

    /// All objects as in [`Self::now`], with all that would become of them: defaults that come and go, and what
    /// policies make of the rest.
    pub fn before(&self) -> Vec<SavedObject> {
        let mut all = self.now();
        for kept in &mut all {
            // One that is dropped may be deleted, and has to be made again as large as it was.
            if self.wanted.gone.iter().any(|object| object.is_same(&kept.object)) {
                let number = |object: &Value| ReplicasPath::default().find(object).cloned();
                let is_own = kept.fields.as_ref().and_then(number).is_some();
                kept.replicas = self.lives.value(&kept.object).and_then(number).filter(|_| !is_own);
            }
            let Some((live, would)) = self.lives.value(&kept.object).zip(self.would.get(&kept.object)) else {
                continue;
            };
            if kept.fields.is_some() {
                let set = kept.set.union(&FieldSet::difference(live, would));
                *kept = SavedObject::of(&kept.object, Some(live), set, kept.ready);
            }
        }
        all
    }

    /// The present state of one object. One that is being deleted counts as missing, which it is soon.
    fn kept(&self, object: &ObjectRef) -> SavedObject {
        let live = self.lives.get(object).filter(|live| !is_going(&live.value));
        let owned = |value: &Value| FieldSet::of(self.manager, value).unwrap_or_default();
        let mut set = live.map(|live| owned(&live.value)).unwrap_or_default();
        if let Some(would) = self.would.get(object).filter(|_| live.is_some()) {
            set = set.union(&owned(would));
        }
        let target = self.wanted.objects.iter().find(|target| target.object.is_same(object));
        if let Some((named, _)) = target.filter(|target| target.is_part).and_then(|target| target.fields.as_ref()) {
            set = set.union(named);
        }
        let keeps =
            |target: &&WantedObject| live.is_some_and(|live| target.kept_replicas(&live.value, self.manager).is_some());
        if let Some(target) = target.filter(keeps) {
            set.remove(&target.replicas.names());
        }
        let is_ready = live.is_some_and(|live| live.readiness.is_fine());
        SavedObject::of(object, live.map(|live| &live.value), set, is_ready)
    }

    /// The changes that others have made, in words: who made the first one, and all that was changed, with other
    /// authors in brackets.
    fn changes(&self) -> Option<(String, String)> {
        let (mut first, mut texts) = (None::<String>, Vec::new());
        let mut add = |who: &str, what: String| {
            let by =
                if first.get_or_insert_with(|| who.to_owned()) == who { String::new() } else { format!(" (by {who})") };
            texts.push(format!("{what}{by}"));
        };
        for target in self.wanted.objects.iter().filter(|target| !self.is_there(target)) {
            let object = &target.object;
            let Some(live) = self.lives.value(object) else {
                add("somebody", format!("{object}, which is deleted"));
                continue;
            };
            let Some((set, expected)) = self.expected(target) else {
                add("somebody", object.to_string());
                continue;
            };
            for path in set.changed(&expected, &set.project(live)) {
                let who = owner_of(live, &path, self.manager).unwrap_or("somebody");
                add(who, format!("{object} {path}"));
            }
        }
        let more = texts.len().saturating_sub(MOST_NAMED);
        texts.truncate(MOST_NAMED);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        first.map(|who| (who, format!("{}{more}", texts.join(", "))))
    }

    /// The fields that one object is to have, and the object in these fields, as far as that is known.
    pub fn expected(&self, target: &WantedObject) -> Option<(FieldSet, Value)> {
        let Some(would) = self.would.get(&target.object) else { return target.fields.clone() };
        let set = FieldSet::of(self.manager, would).unwrap_or_default();
        let expected = set.project(would);
        Some((set, expected))
    }

    fn changes_or_unknown(&self) -> (String, String) {
        self.changes().unwrap_or_else(|| ("somebody".to_owned(), "who owns which fields".to_owned()))
    }

    /// The messages about objects that have to be waited for: which one and for what; what has failed comes first.
    fn waiting(&self) -> Vec<String> {
        let not_ready = |target: &WantedObject| match self.lives.get(&target.object) {
            None if self.failure(target).is_some() => {
                let why = self.failure(target).unwrap_or_default();
                Some((true, format!("{}: it has failed, and is gone since then: {why}", target.object)))
            }
            None if self.is_there(target) => None,
            None => Some((false, format!("{} does not exist", target.object))),
            Some(live) => {
                let what = live.readiness.message()?;
                let is_failed = matches!(live.readiness, Readiness::Failed(_));
                Some((is_failed, format!("{}: {what}", target.object)))
            }
        };
        let mut waiting: Vec<(bool, String)> = self.wanted.objects.iter().filter_map(not_ready).collect();
        waiting.sort_by_key(|(is_failed, _)| !is_failed);
        waiting.into_iter().map(|(_, text)| text).collect()
    }

    fn message(&self, ready: usize, unchecked: usize) -> String {
        let (targets, waiting) = (&self.wanted.objects, self.waiting());
        let more = waiting.len().saturating_sub(MOST_NAMED);
        let mut parts = vec![match targets.len() {
            0 if self.state.snapshot(&self.wanted.hash).is_some() => "no object was there before".to_owned(),
            0 => "nothing is left to bring back".to_owned(),
            all if all > unchecked => format!("{ready} of {} objects ready", all - unchecked),
            _ => String::new(),
        }];
        if unchecked > 0 {
            parts.push(format!("{unchecked} applied, not checked"));
        }
        parts.retain(|part| !part.is_empty());
        parts.extend(waiting.into_iter().take(MOST_NAMED));
        if more > 0 {
            parts.push(format!("and {more} more"));
        }
        let left_behind = self.state.left_behind.iter().filter(|object| self.lives.get(object).is_some());
        let names: Vec<String> = left_behind.map(ToString::to_string).collect();
        if !names.is_empty() {
            parts.push(format!("left behind as they are: {}", names.join(", ")));
        }
        parts.join("; ")
    }
}

impl Sight for ObjectsComparison<'_> {
    fn wanted_hash(&self) -> String {
        self.wanted.hash.clone()
    }

    /// True if all objects are as wanted. Those that are to be gone after an apply go when the rest is ready. Where
    /// drift is only reported it is enough that nothing has changed, whoever owns it.
    fn is_as_wanted(&self) -> bool {
        let is_left = self.wanted.gone.is_empty() || !self.wanted.is_return;
        let is_set = self.wanted.objects.iter().all(|target| self.is_there(target));
        is_left && (is_set || (self.assignment.spec.on_drift == OnDrift::Report && self.changes().is_none()))
    }

    fn is(&self, hash: &str) -> bool {
        id(&self.now()) == hash
    }

    fn is_begun(&self) -> bool {
        self.state.has_begun(&self.wanted.hash, &self.assignment.spec.rollout)
    }

    fn health(&self) -> Health {
        let targets = &self.wanted.objects;
        let observes = going(self.assignment) == Intent::Observe;
        let lives = || targets.iter().map(|target| (target, self.lives.get(&target.object)));
        let is = |live: Option<&Live>, what: &Readiness| live.is_some_and(|live| live.readiness == *what);
        let is_fine = |(target, live): (&WantedObject, Option<&Live>)| match live {
            None => observes || (self.is_there(target) && self.failure(target).is_none()),
            Some(live) if is_going(&live.value) => observes,
            Some(live) => !target.must_be_ready || live.readiness.is_fine(),
        };
        let awaits_owner = |(target, live): (&WantedObject, Option<&Live>)| {
            is_fine((target, live)) || live.is_some_and(|live| matches!(live.readiness, Readiness::Held(_)))
        };
        let healthy = lives().all(is_fine);
        // A Job that is gone after it was complete has done what it was for.
        let is_done = |target: &WantedObject, live: Option<&Live>| {
            live.is_none() && self.is_there(target) && self.failure(target).is_none()
        };
        let ready = lives().filter(|(target, live)| is(*live, &Readiness::Ready) || is_done(target, *live)).count();
        let unchecked = lives().filter(|(_, live)| is(*live, &Readiness::Unchecked)).count();
        let count = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
        let observation = WorkloadObservation {
            desired: count(targets.len()),
            updated: count(targets.iter().filter(|target| self.is_there(target)).count()),
            ready: count(ready),
            available: count(ready),
            healthy,
            serving: lives().any(|(target, live)| target.object.serves_requests() && is(live, &Readiness::Ready)),
            partial: healthy && lives().any(|(_, live)| live.is_some_and(|live| live.is_partial)),
            unchecked: count(unchecked),
            snapshot: observes.then(|| id(&self.now())),
            ..WorkloadObservation::default()
        };
        Health {
            observation,
            message: self.message(ready, unchecked),
            awaits_owner: !healthy && lives().all(awaits_owner),
            cause: self.waiting().into_iter().next().filter(|_| !healthy),
        }
    }

    fn completed_jobs(&self) -> Option<Vec<String>> {
        Some(jobs::completed(self.assignment, self.wanted, self.state, self.lives))
    }

    fn unexpected(&self) -> String {
        "nothing was applied: the objects are no longer what was observed".to_owned()
    }

    fn reported(&self, _: &Assignment) -> String {
        let (who, what) = self.changes_or_unknown();
        format!("{who} has changed {what}")
    }

    fn contended(&self, _: &Assignment) -> String {
        let (who, what) = self.changes_or_unknown();
        let minutes = WINDOW.as_secs() / 60;
        format!("{who} has changed what was set {MAX_REVERTS} times within {minutes} minutes, the last time {what}")
    }
}

#[cfg(test)]
#[path = "sight_test.rs"]
mod tests;
