//! Finds the new and the old pods of a workload whose update is held at a pod limit (rule 89).

use crds::{CanaryPods, IntOrPercent, MeasuredWorkload, PodGroup, WorkloadKind};
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, ResourceExt as _};

use super::footprint::PodSet;
use super::pods::{Availability, list_pods};
use crate::cluster::replica_sets::{self, TEMPLATE_HASH_LABEL};
use crate::cluster::workload::Workload;
use crate::cluster::{Error, pods};
use crate::common::clock::now;

/// How long a canary pod may lack room before that is reported. A node autoscaler usually needs less.
const ROOM_SECONDS: i64 = 180;

/// Sets [`Workload::canary`], once the workload's controller has observed the limit.
pub(super) async fn find_canary(
    client: &Client,
    namespace: &str,
    name: &str,
    live: &mut Workload,
) -> Result<(), Error> {
    let Some(limit) = live.pod_limit else { return Ok(()) };
    if live.observed_generation < live.generation {
        return Ok(());
    }
    let workload =
        MeasuredWorkload { kind: live.kind.to_string(), namespace: namespace.to_owned(), name: name.to_owned() };
    let mut canary =
        CanaryPods { workload, replicas: live.desired, new: PodGroup::default(), old: PodGroup::default() };
    match live.kind {
        WorkloadKind::Deployment => narrow_deployment(client, limit, live, &mut canary).await?,
        WorkloadKind::StatefulSet => group_stateful_pods(client, live, &mut canary).await?,
        WorkloadKind::DaemonSet => return Ok(()),
    }
    live.canary = Some(canary);
    Ok(())
}

/// Limits the counts and the selector of a Deployment to its newest `ReplicaSet`, so that only the canary is judged.
async fn narrow_deployment(
    client: &Client,
    limit: IntOrPercent,
    live: &mut Workload,
    canary: &mut CanaryPods,
) -> Result<(), Error> {
    let mut sets = replica_sets::list(client, &canary.workload.namespace, live).await?;
    // A paused Deployment has no `ReplicaSet` for its template.
    let newest = if live.updated > 0 { sets.pop() } else { None };
    let size = limit.resolve_ceil(usize::try_from(live.desired).unwrap_or(0));
    live.desired = live.desired.min(i32::try_from(size).unwrap_or(i32::MAX));
    live.total = live.updated;
    live.ready = 0;
    if let Some(newest) = newest {
        // Scaling divides new replicas among the `ReplicaSet`s, which can leave the canary larger than its limit.
        live.desired = live.desired.max(newest.replicas);
        live.ready = newest.ready;
        live.selector.match_labels.get_or_insert_default().insert(TEMPLATE_HASH_LABEL.to_owned(), newest.hash.clone());
        add_pods(&mut canary.new, newest.hash, newest.replicas);
    }
    live.available = live.ready;
    for set in sets.into_iter().filter(|set| set.replicas > 0) {
        add_pods(&mut canary.old, set.hash, set.replicas);
    }
    Ok(())
}

async fn group_stateful_pods(client: &Client, live: &Workload, canary: &mut CanaryPods) -> Result<(), Error> {
    let summarize = |pod: &Pod| {
        let ordinal: u32 = pod.name_any().rsplit('-').next()?.parse().ok()?;
        pods::is_owned(pod, &live.uid).then(|| (ordinal, pods::template_hash(pod) == live.update_revision.as_ref()))
    };
    for (ordinal, is_new) in pods::list_mapped(client, &canary.workload.namespace, &live.selector, summarize).await? {
        add_pods(if is_new { &mut canary.new } else { &mut canary.old }, ordinal.to_string(), 1);
    }
    Ok(())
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
