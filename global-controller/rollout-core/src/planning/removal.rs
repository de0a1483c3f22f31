//! Determines what a run would delete, and whether that takes a service away (rule 20).

use std::collections::BTreeSet;

use crds::{MeasuredWorkload, ObjectRef, Payload};

use crate::common::{MemberName, ShortList, TimeDelta, Timestamp};
use crate::model::{Inputs, Removal, RolloutState, Run, Target};

/// How long a run that deletes objects waits before its first update. If one commit moves an object, the two rollouts
/// reach the hub seconds apart, and the one that drops the object may be the first.
const PRUNE_DELAY: TimeDelta = TimeDelta::from_secs(20);

/// Returns the time before which a run updates no member, if it has one.
pub(crate) fn prune_delay_end(run: &Run) -> Option<Timestamp> {
    let is_delayed = run.removal == Removal::Partial && run.is_progressing() && !run.has_assigned();
    is_delayed.then(|| run.started_at + PRUNE_DELAY)
}

/// Returns the number of dropped objects that other rollouts want. One that two of them want counts twice.
pub(crate) fn count_moving_objects(inputs: &Inputs) -> usize {
    inputs.claims.recipients.iter().map(|recipient| recipient.objects.len()).sum()
}

/// Returns what a run deletes on the members of `plan`.
///
/// From its first update on, only the other rollouts can change the answer. If a move is reverted in the receiving rollout
/// alone, the remaining members would delete the object.
pub(crate) fn assess_removal(run: &Run, plan: &[MemberName], state: &RolloutState, inputs: &Inputs) -> Removal {
    let is_settled = run.has_assigned()
        && (run.moving_objects == count_moving_objects(inputs)
            || plan.iter().all(|name| state.phase_in(run, name).is_assigned()));
    if !run.is_candidate() || is_settled || run.removal == Removal::Confirmed {
        return run.removal.clone();
    }
    let earlier = list_earlier_runs(run, state);
    // After a store loss, the hub may not know what the members have, and only a user knows what is deleted. The same
    // is true of the objects that a rejected first revision has adopted.
    let is_unknown =
        earlier.iter().any(|run| !state.has_payload(run)) || (earlier.is_empty() && run.payload.is_empty());
    if is_unknown && (run.removal.is_unconfirmed() || run.payload.is_empty()) {
        return Removal::UNKNOWN;
    }
    let has_variants = earlier.iter().chain([&run]).any(|run| !run.payload.variants.is_empty());
    let are_alike = !has_variants && inputs.claims.recipients.is_empty();
    let mut seen = BTreeSet::new();
    let mut deletions = Deletions::default();
    for name in plan.iter().take(if are_alike { 1 } else { plan.len() }) {
        let before: Vec<_> = earlier.iter().map(|run| MemberObjects::of(&run.payload, name, inputs)).collect();
        let next = MemberObjects::of(&run.payload, name, inputs);
        let wanted = inputs.wanted_elsewhere(name);
        let variants: Vec<&str> = before.iter().chain([&next]).map(|content| content.variant).collect();
        if !before.is_empty() && seen.insert((variants, wanted.clone())) {
            deletions.add(&before, &next, &wanted);
        }
    }
    deletions.into_removal()
}

/// Returns the runs whose manifests members have, or are about to get: the accepted one, and then the newest.
fn list_earlier_runs<'a>(run: &Run, state: &'a RolloutState) -> Vec<&'a Run> {
    let is_deployed = |other: &&Run| {
        other.id < run.id
            && !other.is_accepted()
            && (other.is_progressing() || (other.has_assigned() && !other.is_rolled_back()))
    };
    let earlier = state.accepted_run().into_iter().chain(state.runs.iter().rev().filter(is_deployed));
    earlier.filter(|other| other.payload.manifests().is_some()).collect()
}

/// What a run deletes on any member.
#[derive(Default)]
struct Deletions<'a> {
    objects: BTreeSet<&'a ObjectRef>,
    /// Whether some member loses its service.
    needs_confirmation: bool,
}

impl<'a> Deletions<'a> {
    /// Adds a member that goes from `before` to `next`, and hands over the `wanted` objects.
    fn add(&mut self, before: &[MemberObjects<'a>], next: &MemberObjects<'a>, wanted: &BTreeSet<&Target>) {
        let kept: BTreeSet<Target> = next.objects().map(Target::of_object).collect();
        let is_deleted = |object: &&ObjectRef| {
            let target = Target::of_object(object);
            !kept.contains(&target) && !wanted.contains(&target) && !object.is_secret() && !next.declares(object)
        };
        let dropped: Vec<&ObjectRef> = before.iter().flat_map(MemberObjects::objects).filter(is_deleted).collect();
        self.needs_confirmation |= next.payload.is_empty() && !dropped.is_empty();
        if let Some(service) = before.iter().find(|content| content.objects().any(is_workload)) {
            self.needs_confirmation |= service.loses_all_workloads(next, &dropped);
            self.objects.extend(service.list_replaced_releases(next));
        }
        self.objects.extend(dropped);
    }

    fn into_removal(self) -> Removal {
        if self.needs_confirmation {
            let (workloads, others): (Vec<_>, Vec<_>) = self.objects.into_iter().partition(|one| is_workload(one));
            let names: ShortList<String> = workloads.iter().chain(&others).map(ToString::to_string).collect();
            return Removal::Unconfirmed { objects: names.first, total: names.total };
        }
        if self.objects.into_iter().all(is_renamed_routinely) { Removal::None } else { Removal::Partial }
    }
}

/// One variant of a payload.
struct MemberObjects<'a> {
    payload: &'a Payload,
    variant: &'a str,
}

impl<'a> MemberObjects<'a> {
    fn of(payload: &'a Payload, member: &MemberName, inputs: &Inputs) -> Self {
        Self { payload, variant: inputs.variant_of(payload, member).unwrap_or_default() }
    }

    fn objects(&self) -> impl Iterator<Item = &'a ObjectRef> + use<'a> {
        self.payload.objects_in(self.variant)
    }

    /// Returns the workloads that Flux or Argo CD deploys. Empty if they are unknown.
    fn declared(&self) -> &'a [MeasuredWorkload] {
        let declared = self.payload.manifests().and_then(|manifests| manifests.declared_workloads.get(self.variant));
        declared.map_or(&[], Vec::as_slice)
    }

    /// Returns whether Flux or Argo CD deploys this workload, as after a chart has moved into a `HelmRelease`.
    fn declares(&self, object: &ObjectRef) -> bool {
        MeasuredWorkload::of(object).is_some_and(|workload| self.declared().contains(&workload))
    }

    /// Returns the objects that stay, but deploy none of their earlier workloads, as with another `releaseName`.
    fn list_replaced_releases(&self, next: &Self) -> Vec<&'a ObjectRef> {
        let is_known = !self.declared().is_empty() && !next.declared().is_empty();
        if !is_known || self.declared().iter().any(|workload| next.declared().contains(workload)) {
            return Vec::new();
        }
        self.objects().filter(|object| is_workload(object) && object.deploys_other_objects()).collect()
    }

    /// Returns whether the update to `next` deletes a workload, and leaves none with the rollout.
    fn loses_all_workloads(&self, next: &Self, dropped: &[&ObjectRef]) -> bool {
        let replaced = self.list_replaced_releases(next);
        let workloads: Vec<&ObjectRef> = self.objects().filter(|object| is_workload(object)).collect();
        let is_kept = |object: &&ObjectRef| {
            !replaced.contains(object) && (next.declares(object) || next.objects().any(|other| other.is_same(object)))
        };
        let is_lost = |object: &&ObjectRef| replaced.contains(object) || dropped.contains(object);
        !workloads.iter().any(is_kept) && workloads.iter().any(is_lost)
    }
}

/// Returns whether an object runs pods for as long as it exists, or has another controller deploy them.
fn is_workload(object: &ObjectRef) -> bool {
    object.serves_requests()
        || object.is_cron_job()
        || (object.group(), &*object.kind) == ("argoproj.io", "ApplicationSet")
}

/// Returns whether objects of this kind often get a new name in each release, which the delay must not slow down. The agent
/// deletes no `ConfigMap` that a workload still uses.
fn is_renamed_routinely(object: &ObjectRef) -> bool {
    matches!((object.group(), object.kind.as_str()), ("", "ConfigMap" | "Pod") | ("batch", "Job"))
}
