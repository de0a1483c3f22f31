//! Confirms a rollback by its pods, where an old fault keeps the objects from becoming ready (rule 86).

use crds::{ReportOutcome, RetainedObjects, WorkloadBaseline};
use kube::Client;

use crate::apply::state_machine::Assessment;
use crate::cluster::Error;
use crate::cluster::assignment::{Assignment, truncate_message};
use crate::health::footprint::{Footprint, PodSet};
use crate::health::gitops::{PendingSync, SyncState, Visibility};
use crate::health::pods::read_pod_sets;

/// Corrects the assessment of a rollback whose objects are not all ready.
///
/// If they were unready before the update too, the rollback would end as soon as they are restored. If an `old_fault` alone
/// keeps Argo CD or Flux unready, it would never end.
pub(super) async fn verify(
    client: &Client,
    assignment: &Assignment,
    footprint: &Footprint,
    old_fault: Option<String>,
    assessment: &mut Assessment,
) -> Result<(), Error> {
    let Some(observed) = &mut assessment.workload else { return Ok(()) };
    let is_ready = match assignment.spec.workload {
        Some(_) => observed.healthy,
        None => observed.ready + observed.unchecked >= observed.desired,
    };
    let was_healthy = assignment.spec.previous.as_ref().is_none_or(|previous| previous.healthy);
    let is_known_incomplete = observed.retained.as_ref().is_some_and(|retained| retained.runs_rejected_revision);
    if is_ready || is_known_incomplete || (was_healthy && old_fault.is_none()) {
        return Ok(());
    }
    let sets = read_pod_sets(client, footprint).await?;
    let mut remainder = describe_remainder(&footprint.pending_syncs, &sets, assignment.baselines());
    // The footprint was read before this reconcile restored the objects.
    if assignment.applied_hash() != assessment.applied_hash.as_deref() && footprint.has_workloads() {
        remainder = Some("the restored workloads have not been checked yet".to_owned());
    }
    if let Some(remainder) = remainder {
        let causes: Vec<String> = [remainder].into_iter().chain(old_fault).collect();
        let message = truncate_message(&causes.join("; "));
        assessment.outcome = ReportOutcome::Progressing;
        assessment.message = format!("{message}; {}", assessment.message);
        assessment.cause = Some(message.clone());
        observed.healthy = false;
        observed.retained = Some(Box::new(RetainedObjects { message, runs_rejected_revision: true }));
    } else if let Some(fault) = old_fault {
        assessment.outcome = ReportOutcome::Healthy;
        assessment.message = format!("the pods are restored; {fault}");
        observed.healthy = true;
        observed.excused = Some(truncate_message(&fault));
    }
    Ok(())
}

/// Describes what may still run the rejected revision.
fn describe_remainder(syncs: &[PendingSync], sets: &[PodSet], baselines: &[WorkloadBaseline]) -> Option<String> {
    for PendingSync { object, is_behind, state, visibility } in syncs {
        if *is_behind {
            return Some(format!("{object} has not applied the previous revision"));
        }
        if *visibility != Visibility::Pods && *state != SyncState::Other {
            return Some(format!("{object} is not healthy, and the agent cannot see which revision its pods run"));
        }
    }
    for set in sets {
        if set.is_status_stale {
            return Some(format!("the controller of {set} has not observed the rollback"));
        }
        let Some(counts) = &set.counts else { continue };
        let before = set.find_baseline(baselines);
        // If neither revision starts, Kubernetes keeps pods of both, and none serves.
        if counts.outdated() > before.outdated && (before.was_serving || counts.available > 0) {
            return Some(format!("{set} still has pods of the rejected revision"));
        }
    }
    None
}
