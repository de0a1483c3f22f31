//! Keeps a rollback from completing while a pod runs another build than before the update, and pins that build (rule 30).
//!
//! A pin is stored in the status first. The next reconcile then finds the digest in the desired state.

use crds::{ContainerBuild, Intent, OnDrift, ReportOutcome, RetainedObjects};
use kube::Client;

use crate::apply::state_machine::Assessment;
use crate::cluster::assignment::{Assignment, truncate_message};
use crate::cluster::{Error, watch_scopes};
use crate::health::builds::{self, Verdict};
use crate::health::footprint::Footprint;
use crate::health::pods::{list_pods, read_pod_sets};

/// Adds the builds of the workloads that have none yet. If v3 supersedes v2, it may update more of them.
pub(super) async fn record_missing(
    client: &Client,
    footprint: &Footprint,
    recorded: &mut Vec<ContainerBuild>,
) -> Result<(), Error> {
    for set in read_pod_sets(client, footprint).await? {
        let workload = set.key();
        if recorded.iter().all(|build| build.workload != workload) {
            recorded.extend(builds::record(&[], &set, &list_pods(client, &set).await?));
        }
    }
    builds::truncate(recorded);
    Ok(())
}

/// Records which workloads an update has given another pod template.
pub(super) async fn mark_replaced(
    client: &Client,
    assignment: &Assignment,
    footprint: &Footprint,
    assessment: &mut Assessment,
) -> Result<(), Error> {
    if assignment.builds().iter().all(|build| build.replaced) || assessment.workload.is_none() {
        return Ok(());
    }
    // Each workload of Argo CD or Flux costs a request, and keeps its new template until the outcome changes.
    if footprint.has_managed_workloads() && assignment.reported_outcome() == Some(assessment.outcome) {
        return Ok(());
    }
    let sets = read_pod_sets(client, footprint).await?;
    builds::mark_replaced(&mut assessment.records_mut(assignment).builds, &sets);
    Ok(())
}

/// Returns true if the assessment is that of a rollback whose objects are restored, and whose builds are not confirmed yet.
///
/// A tag that moves after that is no concern of the rollback.
pub(super) fn needs_check(assignment: &Assignment, assessment: &Assessment) -> bool {
    use ReportOutcome::{Healthy, Progressing, Reverted, UpdateBlocked};
    let Some((records, observed)) = assignment.workload_records().zip(assessment.workload.as_ref()) else {
        return false;
    };
    // The footprint was read before this reconcile restored the workloads, none of which is healthy yet.
    let is_outdated = assignment.applied_hash() != assessment.applied_hash.as_deref() && !observed.healthy;
    assignment.restores_builds()
        && assignment.spec.on_drift == OnDrift::Repair
        && matches!(assessment.outcome, Progressing | UpdateBlocked | Healthy | Reverted)
        && assessment.applied_hash.is_some()
        && !is_outdated
        && !records.builds.is_empty()
        && records.builds_restored_at != Some(assignment.spec.fence)
}

/// Corrects the assessment of a rollback by the builds that its pods run. Returns true if an image has to be pinned.
pub(super) async fn verify(
    client: &Client,
    assignment: &Assignment,
    footprint: &Footprint,
    assessment: &mut Assessment,
) -> Result<bool, Error> {
    let recorded = &assessment.records_mut(assignment).builds;
    let mut verdicts = vec![Verdict::Restored; recorded.len()];
    for set in read_pod_sets(client, footprint).await? {
        if !recorded.iter().any(|build| builds::applies_to(build, &set)) {
            continue;
        }
        let pods = list_pods(client, &set).await?;
        for (build, verdict) in recorded.iter().zip(&mut verdicts) {
            if builds::applies_to(build, &set) {
                *verdict = builds::judge(build, &set, &pods);
            }
        }
    }
    if verdicts.iter().any(|verdict| *verdict != Verdict::Restored) {
        watch_scopes::mark_unwatched();
    }
    Ok(apply_verdicts(assignment, &verdicts, assessment))
}

/// Adds the verdicts, one for each recorded build, to an assessment. Returns true if an image has to be pinned.
fn apply_verdicts(assignment: &Assignment, verdicts: &[Verdict], assessment: &mut Assessment) -> bool {
    let is_healthy = assessment.workload.as_ref().is_some_and(|observed| observed.healthy);
    let records = assessment.records_mut(assignment);
    let mut problems = Vec::new();
    for (build, verdict) in records.builds.iter_mut().zip(verdicts) {
        if matches!(verdict, Verdict::NeedsPin(_)) {
            build.pinned = true;
            build.revision = match assignment.effective_intent() {
                Intent::Rollback => assignment.spec.previous.as_ref().and_then(|previous| previous.revision.clone()),
                _ => Some(assignment.spec.revision.clone()),
            };
        }
        problems.extend(describe_problem(build, verdict));
    }
    if problems.is_empty() {
        if is_healthy {
            records.builds_restored_at = Some(assignment.spec.fence);
        }
        return false;
    }
    let message = truncate_message(&problems.join("; "));
    let is_blocked = verdicts.iter().any(|verdict| matches!(verdict, Verdict::Blocked(_)));
    if assessment.outcome == ReportOutcome::Healthy {
        assessment.outcome = if is_blocked { ReportOutcome::UpdateBlocked } else { ReportOutcome::Progressing };
    }
    assessment.message = format!("{message}; {}", assessment.message);
    // A pinned image that cannot be pulled is the better explanation.
    if is_blocked || assessment.cause.is_none() {
        assessment.cause = Some(message.clone());
    }
    if let Some(observed) = &mut assessment.workload {
        observed.healthy = false;
        observed.retained = Some(Box::new(RetainedObjects { message, runs_rejected_revision: true }));
    }
    let needs_pin = verdicts.iter().any(|verdict| matches!(verdict, Verdict::NeedsPin(_)));
    // The desired state has changed, so the next write is no repair of drift.
    if needs_pin {
        assessment.applied_hash = None;
    }
    needs_pin
}

fn describe_problem(build: &ContainerBuild, verdict: &Verdict) -> Option<String> {
    let ContainerBuild { workload, container, image, .. } = build;
    let digest = build.digests.first()?;
    let (pod, remedy) = match verdict {
        Verdict::Restored => return None,
        Verdict::Replacing(pod) => (pod, "it is being replaced".to_owned()),
        Verdict::NeedsPin(pod) => (pod, format!("restoring {digest}")),
        Verdict::Blocked(pod) => {
            (pod, format!("point the tag to {digest} again and restart the pods, or release a fix"))
        }
    };
    Some(format!(
        "{workload}: tag {image} has moved, and container '{container}' of pod '{pod}' runs another build than before; {remedy}"
    ))
}

/// Names the pinned images that the workloads have.
pub(super) fn describe_pins(assignment: &Assignment, footprint: &Footprint, assessment: &mut Assessment) {
    for build in assignment.builds() {
        let Some(image) = build.pinned_image() else { continue };
        let mut own = footprint.pod_sets.iter().filter(|set| set.images.get(&build.container) == Some(&image));
        if own.any(|set| set.key() == build.workload) {
            assessment.message = format!("{}; pinned {image}, because its tag has moved", assessment.message);
        }
    }
}

#[cfg(test)]
mod tests {
    use crds::{RolloutAssignmentStatus, WorkloadObservation, WorkloadRecords};

    use super::*;
    use crate::apply::state_machine::build_assessment;
    use crate::cluster::assignment::fixtures::{assignment, read_accepted};

    fn healthy_rollback() -> (Assignment, Assessment) {
        let mut object = assignment(5);
        object.spec.intent = Intent::Rollback;
        let mut assignment = read_accepted(&object);
        let builds = vec![ContainerBuild { digests: vec!["sha256:a".to_owned()], ..ContainerBuild::default() }];
        assignment.status = Some(RolloutAssignmentStatus {
            fence: object.spec.fence,
            applied_hash: Some("v1".to_owned()),
            workload_records: Some(Box::new(WorkloadRecords { builds, ..WorkloadRecords::default() })),
            ..RolloutAssignmentStatus::default()
        });
        let observed = WorkloadObservation { healthy: true, ..WorkloadObservation::default() };
        let assessment = build_assessment(&assignment, Some(observed), ReportOutcome::Healthy, String::new());
        (assignment, assessment)
    }

    #[test]
    fn rule_30_rollback_is_not_done_while_a_pod_runs_another_build() {
        let pod = || "web-0".to_owned();
        for (verdict, outcome, is_pinned) in [
            (Verdict::NeedsPin(pod()), ReportOutcome::Progressing, true),
            (Verdict::Replacing(pod()), ReportOutcome::Progressing, false),
            (Verdict::Blocked(pod()), ReportOutcome::UpdateBlocked, false),
        ] {
            let (assignment, mut assessment) = healthy_rollback();
            assert_eq!(apply_verdicts(&assignment, &[verdict], &mut assessment), is_pinned);
            let records = assessment.workload_records.unwrap();
            assert_eq!((assessment.outcome, records.builds[0].pinned), (outcome, is_pinned));
            assert_eq!(records.builds_restored_at, None);
            assert!(assessment.workload.unwrap().retained.unwrap().runs_rejected_revision);
        }
    }

    #[test]
    fn rule_30_builds_are_checked_until_they_are_confirmed() {
        let (mut assignment, mut assessment) = healthy_rollback();
        assert!(needs_check(&assignment, &assessment));
        assert!(!apply_verdicts(&assignment, &[Verdict::Restored], &mut assessment));
        assert_eq!(assessment.outcome, ReportOutcome::Healthy);
        assignment.status.as_mut().unwrap().workload_records = assessment.workload_records.clone().map(Box::new);
        assert!(!needs_check(&assignment, &assessment));
    }
}
