//! Keeps a rollback from completing while a pod runs another build than before the update, and pins that build (rule 30).
//!
//! A pin is stored in the status first. The next reconcile then finds the digest in the desired state.

use crds::{ContainerBuild, ImageBuild, Intent, OnDrift, ReportOutcome, RetainedObjects};
use kube::Client;

use crate::apply::state_machine::Assessment;
use crate::cluster::assignment::{Assignment, truncate_message};
use crate::cluster::{Error, watch_scopes};
use crate::health::builds::{self, Check, Verdict};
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
            recorded.extend(builds::record(&[], &[], &set, &list_pods(client, &set).await?));
        }
    }
    builds::truncate(recorded);
    Ok(())
}

/// Returns the builds that must not be recorded as good ones. A rollback restores its previous state, whatever that ran.
pub(super) fn list_unusable(assignment: &Assignment) -> &[ImageBuild] {
    if assignment.is_fallback() { &assignment.spec.rejected_builds } else { &[] }
}

/// Recovers lost records from the hub's copy, and notes which workloads an update has given another pod template.
pub(super) async fn update_records(
    client: &Client,
    assignment: &Assignment,
    footprint: &Footprint,
    assessment: &mut Assessment,
) -> Result<(), Error> {
    let recorded = assignment.builds();
    let unusable = list_unusable(assignment);
    let is_missing = |kept: &&ImageBuild| {
        let mut own = recorded.iter().filter(|build| build.is_of_container(kept) && build.image == kept.image);
        !own.any(|build| build.pinned || build.digests.contains(&kept.digest))
            && unusable.iter().all(|rejected| rejected.digest != kept.digest)
    };
    let kept = assignment.spec.previous.iter().flat_map(|previous| previous.builds.iter());
    let missing: Vec<&ImageBuild> = kept.filter(is_missing).collect();
    // Each workload of Argo CD or Flux costs a request, and keeps its new template until the outcome changes.
    let is_unchanged = footprint.has_managed_workloads() && assignment.reported_outcome() == Some(assessment.outcome);
    let is_marked = is_unchanged || recorded.iter().all(|build| build.replaced);
    let has_unusable = recorded.iter().any(|build| builds::is_rejected(build, unusable));
    if assessment.workload.is_none() || (is_marked && missing.is_empty() && !has_unusable) {
        return Ok(());
    }
    let sets = read_pod_sets(client, footprint).await?;
    let recorded = &mut assessment.records_mut(assignment).builds;
    recorded.retain(|build| !builds::is_rejected(build, unusable));
    builds::recover(recorded, &missing, &sets);
    builds::mark_replaced(recorded, &sets);
    Ok(())
}

/// Returns what the pods must not run, if the assessment is that of objects that have returned to an earlier state.
///
/// Once their builds are confirmed, a tag may move to any build but a rejected one.
pub(super) fn find_check<'a>(assignment: &'a Assignment, assessment: &Assessment) -> Option<Check<'a>> {
    use ReportOutcome::{Drifted, Healthy, Progressing, Reverted, UpdateBlocked};
    let spec = &assignment.spec;
    let observed = assessment.workload.as_ref()?;
    // The footprint was read before this reconcile restored the workloads, none of which is healthy yet.
    let is_outdated = assignment.applied_hash() != assessment.applied_hash.as_deref() && !observed.healthy;
    let is_applied = match assessment.outcome {
        Progressing | UpdateBlocked | Healthy | Reverted => assessment.applied_hash.is_some(),
        // A backup may lack the pin that the hub has seen.
        Drifted => true,
        _ => false,
    };
    let is_rollback = assignment.effective_intent() == Intent::Rollback;
    let may_pin = spec.on_drift == OnDrift::Repair;
    let records = assessment.workload_records.as_ref().or(assignment.workload_records());
    let is_restoring = may_pin
        && (is_rollback || assignment.is_fallback())
        && records.is_some_and(|records| !records.builds.is_empty() && records.builds_restored_at != Some(spec.fence));
    let watches_rejected = !spec.rejected_builds.is_empty() && (may_pin || is_rollback);
    (is_applied && !is_outdated && (is_restoring || watches_rejected))
        .then_some(Check { is_restoring, rejected: &spec.rejected_builds })
}

/// What the pods show about their builds.
#[derive(Default)]
struct Findings {
    /// One verdict for each recorded build.
    verdicts: Vec<Verdict>,
    /// The rejected builds that pods run.
    rejected: Vec<ImageBuild>,
    /// The problems of the containers that run a rejected build, and have no record of another one to pin.
    unrecorded: Vec<String>,
    /// Whether one of those will stay.
    is_blocked: bool,
}

/// Corrects the assessment by the builds that the pods run. Returns true if an image has to be pinned.
pub(super) async fn verify(
    client: &Client,
    assignment: &Assignment,
    check: Check<'_>,
    footprint: &Footprint,
    assessment: &mut Assessment,
) -> Result<bool, Error> {
    // What a member ran before it catches up is no build of the accepted revision.
    let is_return = assignment.spec.returning || assignment.effective_intent() == Intent::Rollback;
    let recorded: &[ContainerBuild] = if is_return { &assessment.records_mut(assignment).builds } else { &[] };
    let mut findings = Findings { verdicts: vec![Verdict::Restored; recorded.len()], ..Findings::default() };
    for set in read_pod_sets(client, footprint).await?.iter().filter(|set| check.covers(recorded, set)) {
        let pods = list_pods(client, set).await?;
        for (build, verdict) in recorded.iter().zip(&mut findings.verdicts) {
            if builds::applies_to(build, set) {
                *verdict = builds::judge(build, check, set, &pods);
            }
        }
        for (rejected, pod) in check.find_rejected(recorded, set, &pods) {
            let mut verdicts = recorded.iter().zip(&findings.verdicts);
            if !verdicts.any(|(one, verdict)| one.is_of_container(&rejected) && *verdict != Verdict::Restored) {
                let remedy =
                    "it is not accepted, so point the tag to the accepted build and restart the pods, or release a fix";
                findings.unrecorded.push(describe_moved_tag(&rejected, &pod, remedy));
                findings.is_blocked |= !set.is_rolling && !set.is_status_stale;
            }
            findings.rejected.push(rejected);
        }
    }
    if !assignment.is_self_reverted()
        && let Some(observed) = &mut assessment.workload
    {
        observed.builds = ImageBuild::collect(findings.rejected.clone());
    }
    // After a rollback, the agent changes nothing until the hub assigns it again.
    if assignment.spec.on_drift == OnDrift::Report {
        return Ok(false);
    }
    if !findings.unrecorded.is_empty() || findings.verdicts.iter().any(|verdict| *verdict != Verdict::Restored) {
        watch_scopes::mark_unwatched();
    }
    Ok(apply_findings(assignment, findings, assessment))
}

/// Adds the findings to an assessment. Returns true if an image has to be pinned.
fn apply_findings(assignment: &Assignment, findings: Findings, assessment: &mut Assessment) -> bool {
    let Findings { verdicts, unrecorded: mut problems, is_blocked, .. } = findings;
    let is_blocked = is_blocked || verdicts.iter().any(|verdict| matches!(verdict, Verdict::Blocked(_)));
    let is_healthy = assessment.workload.as_ref().is_some_and(|observed| observed.healthy);
    let records = assessment.records_mut(assignment);
    for (build, verdict) in records.builds.iter_mut().zip(&verdicts) {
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
    let build = build.main_build()?;
    let digest = &build.digest;
    let (pod, remedy) = match verdict {
        Verdict::Restored => return None,
        Verdict::Replacing(pod) => (pod, "it is being replaced".to_owned()),
        Verdict::NeedsPin(pod) => (pod, format!("restoring {digest}")),
        Verdict::Blocked(pod) => {
            (pod, format!("point the tag to {digest} again and restart the pods, or release a fix"))
        }
    };
    Some(describe_moved_tag(&build, pod, &remedy))
}

fn describe_moved_tag(build: &ImageBuild, pod: &str, remedy: &str) -> String {
    let ImageBuild { workload, container, image, .. } = build;
    format!(
        "{workload}: tag {image} has moved, and container '{container}' of pod '{pod}' runs another build; {remedy}"
    )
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

    fn findings(verdict: Verdict) -> Findings {
        Findings { verdicts: vec![verdict], ..Findings::default() }
    }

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
            assert_eq!(apply_findings(&assignment, findings(verdict), &mut assessment), is_pinned);
            let records = assessment.workload_records.unwrap();
            assert_eq!((assessment.outcome, records.builds[0].pinned), (outcome, is_pinned));
            assert_eq!(records.builds_restored_at, None);
            assert!(assessment.workload.unwrap().retained.unwrap().runs_rejected_revision);
        }
    }

    #[test]
    fn rule_30_rejected_build_without_a_record_to_pin_blocks_the_rollback() {
        let (assignment, mut assessment) = healthy_rollback();
        let found = Findings { unrecorded: vec!["moved".to_owned()], is_blocked: true, ..findings(Verdict::Restored) };
        assert!(!apply_findings(&assignment, found, &mut assessment));
        assert_eq!(assessment.outcome, ReportOutcome::UpdateBlocked);
        assert!(assessment.workload.unwrap().retained.unwrap().runs_rejected_revision);
    }

    #[test]
    fn rule_30_builds_are_checked_until_they_are_confirmed() {
        let (mut assignment, mut assessment) = healthy_rollback();
        assert!(find_check(&assignment, &assessment).is_some());
        assert!(!apply_findings(&assignment, findings(Verdict::Restored), &mut assessment));
        assert_eq!(assessment.outcome, ReportOutcome::Healthy);
        assignment.status.as_mut().unwrap().workload_records = assessment.workload_records.clone().map(Box::new);
        assert!(find_check(&assignment, &assessment).is_none());
    }
}
