//! Applying the objects of a rollout, in their order. Does I/O.

use std::time::Instant;

use crds::ObjectRef;
use serde_json::Value;

use super::super::ladder::deed;
use super::super::{Error, Reconciler, now};
use super::fields::FieldSet;
use super::hitches::Hitches;
use super::kinds::Kind;
use super::objects::{self, How};
use super::sight::Live;
use super::state::{Entry, SavedObject, id, is_first, is_going, uid};
use super::wanted::WantedObject;
use super::{Halt, Look, phases, readiness, refusals, stages, store};
use crate::cluster;

/// The agent gives up before this attempt to change an object over what was read, while others only write its status.
pub(super) const ATTEMPTS: u32 = 4;
/// The time within which API servers go by new definitions, policies and quotas, in milliseconds; most do in a second.
const SETTLING_MILLIS: i64 = 15_000;

impl Reconciler {
    /// Applies all objects that are not as they are to be, after having written down what is there. Returns what has to
    /// come first where it can't go on yet.
    pub(super) async fn set(&self, look: &mut Look<'_>, drifted: bool) -> Result<Option<String>, Halt> {
        let found = id(&look.seen().now());
        if !look.wanted.is_return {
            if let Some(message) = look.trials.contested_or_refused() {
                return look.is_settling().then(|| Some(message.clone())).ok_or(Halt::Refused(message));
            }
            self.take_over(look).await?;
        }
        self.begin(look, found).await?;
        let waiting = if look.wanted.is_return { self.bring_back(look).await } else { self.set_all(look).await };
        // What was applied until then is noted, whatever kept the rest from it.
        let written = self.write(look).await;
        if let Err(Halt::Failed(error)) = &waiting {
            self.metrics.applied(if error.is_conflict() { "conflict" } else { "failed" });
        }
        let waiting = match waiting {
            // What was applied a moment ago may not have taken effect yet.
            Err(Halt::Refused(message)) if look.is_settling() => Some(message),
            waiting => waiting?,
        };
        written?;
        if waiting.is_none() {
            self.was_set(look, drifted);
        }
        Ok(waiting)
    }

    fn was_set(&self, look: &Look<'_>, drifted: bool) {
        let assignment = look.assignment;
        self.metrics.applied(deed(assignment, drifted));
        let (rollout, intent) = (&assignment.spec.rollout.name, assignment.spec.intent.as_str());
        let objects = look.wanted.objects.len();
        tracing::info!(rollout, intent, fence = %assignment.spec.fence, drifted, objects, "applied the objects");
        if drifted {
            self.repairs.note(assignment, Instant::now());
        }
    }

    /// Makes the rollout the owner of what it takes over, which changes no value, and tries again what that is about.
    async fn take_over(&self, look: &mut Look<'_>) -> Result<(), Halt> {
        let mut refused = Vec::new();
        for target in look.wanted.objects.clone() {
            let object = &target.object;
            let managed = look.trials.handovers.get_mut(object).and_then(|handover| handover.managed.take());
            let (Some(managed), Some(live)) = (managed, look.lives.value(object)) else { continue };
            let Some(kind) = self.kinds.find(&self.client, object).await? else { continue };
            self.check_mark(look.assignment).await?;
            let mut next = live.clone();
            next["metadata"]["managedFields"] = managed.into();
            let change = objects::change(&self.client, (object, &kind), (live, &next), &look.manager, false);
            if let Some(changed) = self.under_lease(change).await.map_err(|error| Halt::of(object, error))? {
                let live = self.judge(changed).await?;
                look.lives.put(object, Some(live));
            }
            match self.attempt(look, (&target, &kind), look.forces(&target)).await {
                Ok(would) => drop(look.trials.would.insert(object.clone(), would)),
                Err(error) if !look.needs(object, &error).is_empty() => {}
                Err(error) => match Halt::of(object, error.into()) {
                    Halt::Refused(message) => refused.push(message),
                    halt @ Halt::Failed(_) => return Err(halt),
                },
            }
        }
        refusals::all(Vec::new(), refused).map_or(Ok(()), |message| Err(Halt::Refused(message)))
    }

    /// Writes down what is there, and what is about to be set.
    async fn begin(&self, look: &mut Look<'_>, found: String) -> Result<(), Halt> {
        let now = look.seen().before();
        let (state, lives) = (&mut look.loaded.state, &look.lives);
        state.left_behind.retain(|object| lives.get(object).is_some());
        if !look.wanted.is_return {
            let is_ours = |(_, live): &(_, Option<Live>)| {
                live.as_ref().is_some_and(|live| FieldSet::of(&look.manager, &live.value).is_some())
            };
            let is_touched = !state.inventory.is_empty() || lives.0.iter().any(is_ours);
            state.keep(look.assignment.snapshot(), (found, &now), is_touched);
        }
        state.begin(&look.wanted.hash, &look.assignment.spec.rollout, &now);
        self.check_mark(look.assignment).await?;
        self.check_lease()?;
        self.write(look).await
    }

    pub(super) async fn write(&self, look: &mut Look<'_>) -> Result<(), Halt> {
        let rollout = &look.assignment.spec.rollout.name;
        match self.records.write(rollout, &mut look.loaded).await {
            Ok(()) => Ok(()),
            Err(error @ store::Error::TooLarge(_)) => Err(Halt::Refused(format!("nothing was applied: {error}"))),
            Err(store::Error::Cluster(error)) => Err(error.into()),
        }
    }

    /// Goes back: first go those that the API server would ask about the others, then what was there is set, then the
    /// rest goes. What keeps one object from it keeps no other.
    async fn bring_back(&self, look: &mut Look<'_>) -> Result<Option<String>, Halt> {
        let mut hitches = Hitches::default();
        hitches.note(self.remove_each(look, phases::is_last).await)?;
        hitches.note(self.set_all(look).await)?;
        hitches.note(self.remove_each(look, |_| true).await)?;
        hitches.first()
    }

    /// Applies all objects that are not as they are to be; on the way back also those after one that fails.
    async fn set_all(&self, look: &mut Look<'_>) -> Result<Option<String>, Halt> {
        let (mut hitches, goes_on) = (Hitches::default(), look.wanted.is_return);
        let mut targets = look.wanted.objects.clone();
        // What the API server doesn't take yet is tried anew, with all the rest, once that is there which it needs.
        let pending = if goes_on { Vec::new() } else { look.trials.pending.clone() };
        if !pending.is_empty() {
            targets = stages::first(&targets, &pending);
        }
        phases::sort_for_apply(&mut targets, |target| target.object.clone());
        let mut has_applied = false;
        for target in targets {
            if look.seen().is_there(&target) {
                continue;
            }
            let set = self.set_next(look, &target).await;
            has_applied |= matches!(set, Ok(None));
            hitches.note(set)?;
            if !goes_on && !hitches.is_empty() {
                break;
            }
        }
        let state = &mut look.loaded.state;
        let is_half_done = !goes_on && (!pending.is_empty() || !hitches.is_empty());
        state.half_done = match state.half_done {
            _ if !is_half_done => None,
            Some(since) if !has_applied => Some(since),
            _ => (has_applied || !pending.is_empty()).then(|| now().0.as_millisecond()),
        };
        match (hitches.first()?, pending.first()) {
            (None, Some(one)) => Ok(Some(format!("waiting until what it needs has taken effect: {}", one.refusal))),
            (waiting, _) => Ok(waiting),
        }
    }

    /// Applies one object and notes it, or says what has to come first.
    async fn set_next(&self, look: &mut Look<'_>, target: &WantedObject) -> Result<Option<String>, Halt> {
        let object = &target.object;
        if look.lives.value(object).is_some_and(is_going) {
            return Ok(Some(format!("waiting until {object}, which is being deleted, is gone")));
        }
        if let Some(waiting) = undefined(look, object) {
            return Ok(Some(waiting));
        }
        let Some(kind) = self.kinds.find(&self.client, object).await? else {
            return Ok(Some(format!("waiting until the API server knows the kind {} of {object}", object.kind)));
        };
        let (before, applied) = self.set_one(look, target, &kind).await.map_err(|error| Halt::of(object, error))?;
        if let Some(before) = before.filter(|_| !look.wanted.is_return) {
            let altered = FieldSet::difference(&before, &applied);
            look.loaded.state.keep_more(&SavedObject::of(object, Some(&before), altered, false));
        }
        let entry = entry(look, target, &applied);
        look.loaded.state.note(entry);
        let live = self.judge(applied).await?;
        look.lives.put(object, Some(live));
        Ok(None)
    }

    /// Sets one object over exactly what was read, of which the status alone may change meanwhile. Returns what was
    /// there, and the object as it is then.
    async fn set_one(
        &self,
        look: &Look<'_>,
        target: &WantedObject,
        kind: &Kind,
    ) -> Result<(Option<Value>, Value), Error> {
        let object = &target.object;
        let mut live = look.lives.value(object).cloned();
        // Making an object has no precondition: one that somebody has made since the look began must not be merged into.
        if live.is_none() && objects::read(&self.client, object, kind).await?.is_some() {
            return Err(Error::Unsettled);
        }
        for _ in 1..ATTEMPTS {
            self.check_mark(look.assignment).await?;
            match self.under_lease(self.write_one(look, (target, kind), live.as_ref())).await {
                Err(error) if error.is_conflict() => {
                    let fresh = objects::read(&self.client, object, kind).await?;
                    if !look.is_alike(target, live.as_ref(), fresh.as_ref()) {
                        return Err(error);
                    }
                    live = fresh;
                }
                written => return Ok((live, written?)),
            }
        }
        Err(Error::Unsettled)
    }

    /// Applies a manifest; on the way back puts the fields of an object to what they were, which needs no manifest:
    /// what an object was can't always be applied.
    async fn write_one(
        &self,
        look: &Look<'_>,
        (target, kind): (&WantedObject, &Kind),
        live: Option<&Value>,
    ) -> Result<Value, cluster::Error> {
        let object = &target.object;
        if let (Some((set, before)), Some(live)) = (&target.fields, live) {
            let next = set.restored(live, before);
            let changed = objects::change(&self.client, (object, kind), (live, &next), &look.manager, false).await?;
            return Ok(changed.unwrap_or_else(|| live.clone()));
        }
        let mut body = objects::body(&target.manifest, &look.assignment.spec.rollout.name, live);
        if let (None, Some(number)) = (live, &target.remade_with) {
            target.replicas.put(&mut body, number);
        }
        let how = How { force: look.forces(target), dry_run: false };
        objects::apply(&self.client, (object, kind), &body, &look.manager, how).await
    }
}

impl Look<'_> {
    /// True if a part of the change was applied a moment ago that others need: the API server may not go by it yet.
    fn is_settling(&self) -> bool {
        let since = self.loaded.state.half_done.filter(|_| self.is_half_done());
        since.is_some_and(|since| now().0.as_millisecond().saturating_sub(since) < SETTLING_MILLIS)
    }

    /// True if nobody has changed what the decision was about.
    fn is_alike(&self, target: &WantedObject, before: Option<&Value>, fresh: Option<&Value>) -> bool {
        let (Some(before), Some(fresh)) = (before, fresh) else { return false };
        let owned = |value: &Value| FieldSet::of(&self.manager, value).unwrap_or_default();
        let expected = self.seen().expected(target).map(|(set, _)| set);
        let set = owned(before).union(&expected.unwrap_or_default());
        uid(before) == uid(fresh)
            && is_going(before) == is_going(fresh)
            && owned(before) == owned(fresh)
            && set.project(before) == set.project(fresh)
    }
}

/// The record's entry for an object, by what it became when it was applied.
fn entry(look: &Look<'_>, target: &WantedObject, applied: &Value) -> Entry {
    let (object, manager) = (&target.object, look.manager.as_str());
    let known = look.loaded.state.entry(object).filter(|entry| entry.uid.as_deref() == Some(uid(applied).as_str()));
    let is_new = look.lives.get(object).is_none() && is_first(manager, applied);
    Entry {
        object: object.clone(),
        uid: Some(uid(applied)),
        created: is_new || known.is_some_and(|entry| entry.created),
        body: Some(target.body.clone()),
        seen: Some(target.seen(applied, manager)),
    }
}

/// The message that an object waits for its kind, which another object of the rollout defines and which is not served
/// yet.
fn undefined(look: &Look<'_>, object: &ObjectRef) -> Option<String> {
    let definition = &look.wanted.objects.iter().find(|target| stages::defines(target, object))?.object;
    let is_served = look.lives.value(definition).is_some_and(readiness::is_established);
    (!is_served).then(|| format!("waiting until {definition} is established"))
}
