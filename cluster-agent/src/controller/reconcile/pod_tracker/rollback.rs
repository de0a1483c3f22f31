//! Confirms a rollback by its pods, where an old fault keeps the objects from becoming ready (rule 86).

use crds::{ReportOutcome, RetainedObjects};
use kube::Client;

use crate::apply::state_machine::Assessment;
use crate::cluster::Error;
use crate::cluster::assignment::{Assignment, truncate_message};
use crate::health::footprint::Footprint;
use crate::health::gitops::{SyncState, Visibility};
use crate::health::pods::{has_rejected_pods, read_pod_sets};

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
    // The footprint was read before this reconcile restored the objects.
    let remainder = if assignment.applied_hash() != assessment.applied_hash.as_deref() && footprint.has_workloads() {
        Some("the restored workloads have not been checked yet".to_owned())
    } else {
        describe_remainder(client, assignment, footprint).await?
    };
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
async fn describe_remainder(
    client: &Client,
    assignment: &Assignment,
    footprint: &Footprint,
) -> Result<Option<String>, Error> {
    for sync in &footprint.pending_syncs {
        let object = &sync.object;
        let stuck_before = sync.find_stuck_record(assignment.workload_records());
        let is_unchanged = stuck_before.is_some() && stuck_before == sync.stuck_at.as_ref();
        if sync.is_behind && !is_unchanged {
            return Ok(Some(format!("{object} has not applied the previous revision")));
        }
        if sync.visibility != Visibility::Pods && sync.state != SyncState::Other {
            return Ok(Some(format!("{object} is not healthy, and the agent cannot see which revision its pods run")));
        }
    }
    for set in read_pod_sets(client, footprint).await? {
        if set.is_status_stale {
            return Ok(Some(format!("the controller of {set} has not observed the rollback")));
        }
        let before = set.find_baseline(assignment.baselines());
        if has_rejected_pods(client, &set, &before).await? {
            return Ok(Some(format!("{set} still has pods of the rejected revision")));
        }
    }
    Ok(None)
}
