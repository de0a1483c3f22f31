//! Finds the new and the old pods of a workload whose update is held at a pod limit, and judges both (rule 89).

use crds::{CanaryPods, IntOrPercent, Intent, MeasuredWorkload, PodGroup, WorkloadBaseline, WorkloadKind};
use field_ownership::pod_canary::history::{History, TEMPLATE_HASH_LABEL};
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, ResourceExt as _};

use super::footprint::PodSet;
use super::pods::{Availability, PodFacts, list_pods};
use super::{baseline, has_outdated_pods};
use crate::cluster::assignment::Assignment;
use crate::cluster::workload::{Recreation, Strategy, Workload};
use crate::cluster::{Error, pods, replica_sets};
use crate::common::clock::now;

/// How long a canary pod may lack room before that is reported. A node autoscaler usually needs less.
const ROOM_SECONDS: i64 = 180;

/// Sets [`Workload::canary`] and [`Workload::recreation`], once the workload's controller has observed the limit.
pub(super) async fn find_canary(
    client: &Client,
    assignment: &Assignment,
    set: &PodSet,
    live: &mut Workload,
) -> Result<(), Error> {
    if live.recreation.is_some() && assignment.pod_limit().is_none() {
        // A promotion need not wait for the removal, and a rollback continues it.
        live.recreation = (assignment.effective_intent() == Intent::Apply).then_some(Recreation::Due);
    }
    let is_removing = live.recreation == Some(Recreation::Removing);
    let Some(limit) = (if is_removing { assignment.pod_limit() } else { live.pod_limit }) else { return Ok(()) };
    if live.observed_generation < live.generation {
        return Ok(());
    }
    let workload =
        MeasuredWorkload { kind: live.kind.to_string(), namespace: set.namespace.clone(), name: set.name.clone() };
    let mut canary =
        CanaryPods { workload, replicas: live.desired, new: PodGroup::default(), old: PodGroup::default() };
    let before = set.find_baseline(assignment.baselines());
    match live.kind {
        WorkloadKind::Deployment => {
            let history = replica_sets::list(client, &set.namespace, live).await?;
            for set in history.sets().iter().filter(|set| set.replicas > 0) {
                let group = if set.is_canary() { &mut canary.new } else { &mut canary.old };
                add_pods(group, set.hash.clone(), set.replicas);
            }
            if !is_removing {
                narrow_deployment(&history, resolve(limit, canary.replicas), live);
            }
        }
        WorkloadKind::StatefulSet => group_stateful_pods(client, live, &before, &mut canary).await?,
        WorkloadKind::DaemonSet => return Ok(()),
    }
    live.canary = Some(canary);
    if assignment.pod_limit() == Some(limit) {
        live.recreation = find_recreation(live, limit, &before);
    }
    Ok(())
}

fn resolve(limit: IntOrPercent, replicas: i32) -> i32 {
    i32::try_from(limit.resolve_ceil(usize::try_from(replicas).unwrap_or(0))).unwrap_or(i32::MAX)
}

/// Compares a canary with its limit. Scaling divides the replicas of a Deployment among its `ReplicaSet`s, and adds only new
/// pods to a `StatefulSet`.
fn find_recreation(live: &Workload, limit: IntOrPercent, before: &WorkloadBaseline) -> Option<Recreation> {
    let CanaryPods { replicas, new, old, .. } = live.canary.as_ref()?;
    let is_deployment = live.kind == WorkloadKind::Deployment;
    let is_oversized = new.count > resolve(limit, *replicas);
    if live.recreation.is_some() {
        let is_removed = if is_deployment {
            !is_oversized && old.count >= *replicas
        } else {
            // Pods below the next partition are created from `currentRevision`, which a partition of the owner never moves.
            !has_outdated_pods(live)
                && (live.current_revision == live.update_revision || live.strategy != Strategy::Rolling)
        };
        return Some(if is_removed { Recreation::Due } else { Recreation::Removing });
    }
    // A StatefulSet that is scaling down removes its new pods first.
    let is_outgrown = if is_deployment {
        is_oversized || (old.count == 0 && new.count > 0)
    } else {
        is_oversized && live.total <= *replicas
    };
    // Pods that had the template before the update have passed no limit.
    let is_new = live.canary_templates().iter().all(|template| !before.templates.contains(template));
    (is_outgrown && is_new).then_some(Recreation::Needed)
}

/// Keeps a workload with an outgrown canary from being healthy. It is only disrupted at first, and holds if that lasts.
pub(super) fn describe_recreation(assignment: &Assignment, live: &mut Workload) {
    if live.recreation.is_none() {
        return;
    }
    let detail = live.problem.as_ref().map(|problem| format!(" ({problem})")).unwrap_or_default();
    let changed_at = live.last_write_time().map_or(0, k8s_openapi::jiff::Timestamp::as_second);
    if now().0.as_second() > changed_at + assignment.spec.deadline_seconds / 2 {
        live.blocked_reason = Some(format!(
            "the pod canary has outgrown its limit, and its pods are not removed yet{detail}; repair any unready pod, or abort the run"
        ));
    }
    live.canary_fault = Some(format!("the pod canary has outgrown its limit, and is being recreated{detail}"));
}

/// Limits the counts and the selector of a Deployment to its newest `ReplicaSet`, which should have `size` pods.
fn narrow_deployment(history: &History, size: i32, live: &mut Workload) {
    live.desired = live.desired.min(size);
    live.total = live.updated;
    live.ready = 0;
    // A paused Deployment has no `ReplicaSet` for its template.
    if let Some(newest) = history.sets().last().filter(|set| set.is_canary()) {
        live.desired = live.desired.max(newest.replicas);
        live.ready = newest.ready;
        live.selector.match_labels.get_or_insert_default().insert(TEMPLATE_HASH_LABEL.to_owned(), newest.hash.clone());
    }
    live.available = live.ready;
}

async fn group_stateful_pods(
    client: &Client,
    live: &Workload,
    before: &WorkloadBaseline,
    canary: &mut CanaryPods,
) -> Result<(), Error> {
    let summarize = |pod: &Pod| {
        let ordinal: u32 = pod.name_any().rsplit('-').next()?.parse().ok()?;
        let template = pods::template_hash(pod)?;
        let is_updated = Some(template) == live.update_revision.as_ref();
        let is_new =
            if live.recreation.is_some() { !is_updated && !before.templates.contains(template) } else { is_updated };
        (pods::is_owned(pod, &live.uid) && !pods::is_terminating(pod)).then_some((ordinal, is_new))
    };
    for (ordinal, is_new) in pods::list_mapped(client, &canary.workload.namespace, &live.selector, summarize).await? {
        add_pods(if is_new { &mut canary.new } else { &mut canary.old }, ordinal.to_string(), 1);
    }
    Ok(())
}

/// Judges the old pods beside a canary, which can break them by a migration or a lock.
pub(super) async fn inspect_old_pods(
    client: &Client,
    assignment: &Assignment,
    set: &PodSet,
    live: &mut Workload,
) -> Result<(), Error> {
    let before = set.find_baseline(assignment.baselines());
    let may_have_faults = set.has_unready_pods || before.faulty > 0;
    // After scaling, the status is stale and `live.canary` unknown for a moment. An old fault must not count even then.
    if live.has_borrowed_fields && assignment.pod_limit().is_some() && may_have_faults {
        judge_old_pods(live, &before, list_pods(client, set).await?, now().0.as_second());
    }
    Ok(())
}

/// Sets [`Workload::canary_fault`] if more old pods are unready than `before`, and ignores the faults up to that number.
fn judge_old_pods(live: &mut Workload, before: &WorkloadBaseline, mut pods: Vec<PodFacts>, now: i64) {
    baseline::excuse_restarts(before, &mut pods, now);
    let templates = live.canary_templates();
    pods.retain(|pod| !templates.contains(&pod.template) && pod.is_placed());
    let total = pods.len();
    // An autoscaler adds more pods of a template that was already broken.
    let [faulty, earlier] = [before.faulty, before.pods.max(1)].map(|count| usize::try_from(count).unwrap_or(0));
    let tolerated = faulty.max((faulty * total).div_ceil(earlier));
    pods.retain(|pod| !pod.is_ready() || !pod.containers.is_empty());
    pods.sort_by_key(|pod| (pod.is_ready(), pod.containers.is_empty(), pod.created_at));
    // The revision does not decide whether the old image can still be pulled.
    let (mut ignored, mut judged): (Vec<_>, Vec<_>) = pods.iter().partition(|pod| pod.awaits_image);
    ignored.extend(judged.drain(..tolerated.min(judged.len())));
    live.ignored_pods = ignored.iter().map(|pod| pod.name.clone()).collect();
    let unready = judged.iter().filter(|pod| !pod.is_ready() && !baseline::is_restarting(pod, now)).count();
    let excused = ignored.iter().filter(|pod| !pod.is_ready()).count();
    if unready > 0 {
        live.canary_fault = Some(format!("{unready} of {total} old pods are not ready since the canary started"));
    } else if live.kind == WorkloadKind::StatefulSet
        && excused > 0
        && !has_outdated_pods(live)
        && usize::try_from(live.desired - live.ready) == Ok(excused)
    {
        live.excused = Some(format!("{excused} of {total} old pods not ready, as before the update"));
    }
}

fn add_pods(group: &mut PodGroup, id: String, count: i32) {
    group.count = group.count.saturating_add(count);
    if group.ids.len() < PodGroup::MAX_IDS {
        group.ids.push(id);
    }
}

/// Describes why the cluster has no room for the canary of a Deployment. That is no fault of the revision: with one pod on
/// each node, or with a full quota, its own rolling update would have removed an old pod first.
pub(super) async fn find_lack_of_room(
    client: &Client,
    set: &PodSet,
    live: &Workload,
    deadline_seconds: i64,
) -> Result<Option<String>, Error> {
    let changed_at = live.last_write_time().map_or(0, k8s_openapi::jiff::Timestamp::as_second);
    if live.ready >= live.desired || now().0.as_second() < changed_at + ROOM_SECONDS.min(deadline_seconds / 3) {
        return Ok(None);
    }
    // Only the text of the `ReplicaFailure` condition distinguishes a quota from a pod that admission denies.
    let mut cause = live.problem.clone().filter(|problem| problem.contains("exceeded quota"));
    for pod in list_pods(client, set).await? {
        match pod.availability {
            Availability::Blocked(text) if pod.node.is_none() => cause = Some(text),
            Availability::Unready(_) if live.updated > 0 => return Ok(None),
            _ => {}
        }
    }
    Ok(cause
        .map(|cause| format!("no room for an additional canary pod: {cause}; make room, or remove pods from the step")))
}

#[cfg(test)]
#[path = "pod_canary_test.rs"]
mod tests;
