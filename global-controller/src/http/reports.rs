//! Reports of agents, written into the store in order: an older one never hides a newer one.

use std::collections::BTreeMap;

use crds::{MAX_NAME_BYTES, Report, RolloutAssignmentSpec, RolloutAssignmentStatus, StandsFor, is_dns_label};
use federated_store::{Store, TxnOutcome, When};
use tracing::Instrument as _;

use super::intake::Intake;
use super::refusal::Refusal;
use super::went_back;
use crate::budgets::Write;
use crate::fault;
use crate::keys;
use crate::pictures::Pictures;
use crate::records::{put, read, unchanged};

/// Reports of one request, as the API says.
const MAX_REPORTS: usize = 256;
/// The attempts at writing one report: writers of one member's report may meet, its old connection and its new one.
const ATTEMPTS: usize = 4;
/// Longest message of a report, in characters; the schema of `RolloutAssignment` allows as many, and as much of the
/// rest.
const MAX_MESSAGE_CHARS: usize = 1024;
/// Longest message of a cause, in characters.
const MAX_CAUSE_CHARS: usize = 512;
/// Most jobs that were complete, and the bytes of the hash of each.
const MAX_JOBS: (usize, usize) = (100, 32);
/// Longest uid or hash.
pub(super) const MAX_HASH_BYTES: usize = 64;
/// Most containers of a workload.
const MAX_IMAGES: usize = 64;
/// All of a workload's containers and images together. A return writes them three times for each of up to 30 members,
/// and one transaction bears 1 MiB, of which a list of past runs and five payloads may take 230 KiB.
const MAX_IMAGES_BYTES: usize = 8 * 1024;
/// Longest image reference.
const MAX_IMAGE_BYTES: usize = 512;

/// Writes the reports; returns once they are committed, or known to be obsolete.
pub(super) async fn accept(intake: &Intake, reports: Vec<Report>) -> Result<(), Refusal> {
    if reports.len() > MAX_REPORTS {
        return Err(Refusal::Unfit(format!("{} reports, at most {MAX_REPORTS}", reports.len())));
    }
    let written = reports.into_iter().map(|report| {
        let span = telemetry::span("report", &report.rollout_uid, report.run);
        one(intake, report).instrument(span)
    });
    futures::future::try_join_all(written).await.map(drop)
}

async fn one(intake: &Intake, report: Report) -> Result<(), Refusal> {
    let Intake { pictures, store, metrics, .. } = intake;
    let speaker = report.member.clone();
    check_stand_in(pictures, &speaker, report.stands_for.as_ref())?;
    let report = report.from_hub();
    check(&report)?;
    went_back::check_epoch(pictures, metrics, &speaker, report.status.fence.epoch)?;
    for attempt in 0..ATTEMPTS {
        let Some(assigned_at) = assigned_at(pictures, store, &report, attempt > 0).await? else {
            tracing::debug!(member = report.member, rollout = report.rollout, "a report about no assignment");
            return Ok(());
        };
        // A fence says something about the store only from a member that was told something. Above all others it
        // answers none.
        if attempt == 0 && is_ahead(intake, &speaker, &report).await? {
            return Ok(());
        }
        let key = keys::report(&report.member, &report.rollout);
        // The mirror is right nearly always; after a conflict the store is asked.
        let before = if attempt == 0 { known(pictures, &report) } else { stored(store, &key).await? };
        if before.as_ref().is_some_and(|(old, _)| is_obsolete(old, &report)) {
            return Ok(());
        }
        if attempt == 0 {
            intake.spend(&report.member, Write::Report)?;
        }
        let unchanged = unchanged(key.clone(), before.map(|(_, revision)| revision));
        // A report about what was forgotten meanwhile would stay for ever.
        let assignment = keys::assignment(&report.member, &report.rollout);
        let when = vec![unchanged, When::At { key: assignment, revision: assigned_at }];
        let put = put(key, &report)?;
        fault::pass(fault::Stage::Observe);
        if let TxnOutcome::Committed { .. } = store.txn(None, when, vec![put]).await? {
            metrics.reports.inc();
            return Ok(());
        }
    }
    Err(Refusal::Unavailable("writing the report conflicted with other writes; try again".to_owned()))
}

/// True if the report answers an assignment that the store never gave.
async fn is_ahead(intake: &Intake, speaker: &str, report: &Report) -> Result<bool, Refusal> {
    let told = format!("the report about {}", report.rollout);
    went_back::notice(&intake.pictures, &intake.store, &intake.metrics, speaker, report.status.fence, &told).await
}

/// Checks that nobody but the hub's own agent speaks of objects on the hub.
pub(super) fn check_stand_in(
    pictures: &Pictures,
    speaker: &str,
    stands_for: Option<&StandsFor>,
) -> Result<(), Refusal> {
    let Some(of) = stands_for else { return Ok(()) };
    if speaker != pictures.hub_member {
        let (hub, member) = (&pictures.hub_member, &of.member);
        let why = format!("'{speaker}' is not the hub ('{hub}'), where the object that stands for '{member}' is");
        return Err(Refusal::Forbidden(why));
    }
    // The name becomes part of a key.
    if !is_dns_label(&of.member) {
        return Err(Refusal::Unfit("standsFor.member is no name of a member".to_owned()));
    }
    Ok(())
}

/// Checks the bounds of the schema, which an agent's own API server enforces: one member's report must not be able to
/// make a decision about all members too large.
pub(crate) fn check(report: &Report) -> Result<(), Refusal> {
    let Report { member: _, rollout, rollout_uid, run: _, stands_for: _, status } = report;
    if rollout.len() <= MAX_NAME_BYTES && rollout_uid.len() <= MAX_HASH_BYTES && is_bounded(status) {
        Ok(())
    } else {
        Err(Refusal::Unfit("the report exceeds the bounds of a RolloutAssignment's status".to_owned()))
    }
}

/// True if a status is within the bounds of its schema.
pub(super) fn is_bounded(status: &RolloutAssignmentStatus) -> bool {
    status.message.chars().count() <= MAX_MESSAGE_CHARS
        && status.return_refusal.as_ref().is_none_or(|refusal| refusal.chars().count() <= MAX_MESSAGE_CHARS)
        && status.cause.as_ref().is_none_or(|cause| cause.message.chars().count() <= MAX_CAUSE_CHARS)
        && status.completed_jobs.len() <= MAX_JOBS.0
        && status.completed_jobs.iter().all(|hash| hash.len() <= MAX_JOBS.1)
        && status.applied_hash.as_ref().is_none_or(|hash| hash.len() <= MAX_HASH_BYTES)
        && status.workload.as_ref().is_none_or(|workload| {
            let snapshot = workload.snapshot.as_ref().is_none_or(|name| name.len() <= MAX_HASH_BYTES);
            let images = are_bounded(&workload.images) && are_bounded(&workload.rewritten);
            snapshot && workload.uid.len() <= MAX_HASH_BYTES && images
        })
}

/// True if containers and images are within the bounds of the schema.
pub(super) fn are_bounded(images: &BTreeMap<String, String>) -> bool {
    let each = |(name, image): (&String, &String)| name.len() <= MAX_NAME_BYTES && image.len() <= MAX_IMAGE_BYTES;
    images.len() <= MAX_IMAGES
        && images.iter().map(|(name, image)| name.len() + image.len()).sum::<usize>() <= MAX_IMAGES_BYTES
        && images.iter().all(each)
}

/// Revision of the assignment that the report is about. Only what was assigned can be reported about, or strangers'
/// names would pile up. The mirror may not have heard of an assignment that the agent got from another replica, so the
/// store is asked before a report is dropped.
async fn assigned_at(pictures: &Pictures, store: &Store, report: &Report, ask: bool) -> Result<Option<u64>, Refusal> {
    let mirrored = pictures
        .mirror()
        .assignment(&report.member, &report.rollout)
        .filter(|assignment| answers(report, &assignment.spec))
        .and_then(|assignment| u64::try_from(assignment.spec.fence.generation).ok());
    if mirrored.is_some() && !ask {
        return Ok(mirrored);
    }
    let key = keys::assignment(&report.member, &report.rollout);
    let stored = store.get(&key).await?;
    Ok(stored.and_then(|stored| {
        let spec = read::<RolloutAssignmentSpec>(&key, &stored.value)?;
        answers(report, &spec).then_some(stored.revision)
    }))
}

/// True if a report is about this assignment, and from the agent that has it: the member's own, or that of the hub.
fn answers(report: &Report, assignment: &RolloutAssignmentSpec) -> bool {
    assignment.rollout.uid == report.rollout_uid && assignment.stands_for == report.stands_for
}

fn known(pictures: &Pictures, report: &Report) -> Option<(Report, u64)> {
    let mirror = pictures.mirror();
    let stored = mirror.report(&report.member, &report.rollout)?;
    let old = Report { rollout_uid: stored.uid.clone(), status: stored.status.clone(), ..report.clone() };
    Some((old, stored.revision))
}

async fn stored(store: &Store, key: &str) -> Result<Option<(Report, u64)>, Refusal> {
    let stored = store.get(key).await?;
    Ok(stored.and_then(|stored| Some((read::<Report>(key, &stored.value)?, stored.revision))))
}

/// True if the stored report is at least as new. A lower fence is never newer; under one fence the sequence decides. A
/// recreated rollout has another uid and higher fences.
fn is_obsolete(old: &Report, new: &Report) -> bool {
    let order = |report: &Report| (report.status.fence, report.status.sequence);
    order(old) >= order(new)
}

#[cfg(test)]
mod tests {
    use crds::Fence;

    use super::*;

    fn report(epoch: i64, generation: i64, sequence: i64) -> Report {
        Report {
            member: "m".to_owned(),
            rollout: "r".to_owned(),
            rollout_uid: "u".to_owned(),
            run: 1,
            stands_for: None,
            status: RolloutAssignmentStatus {
                fence: Fence { epoch, generation },
                sequence,
                ..RolloutAssignmentStatus::default()
            },
        }
    }

    #[test]
    fn a_report_beyond_the_bounds_of_the_schema_is_refused() {
        assert!(check(&report(1, 1, 1)).is_ok());
        let mut long = report(1, 1, 1);
        long.status.message = "x".repeat(MAX_MESSAGE_CHARS + 1);
        assert!(check(&long).is_err());
        let mut large = report(1, 1, 1);
        let images = [("app".to_owned(), "x".repeat(MAX_IMAGE_BYTES + 1))].into();
        large.status.workload = Some(crds::WorkloadObservation { images, ..crds::WorkloadObservation::default() });
        assert!(check(&large).is_err());
    }

    #[test]
    fn a_late_report_never_hides_a_newer_one() {
        assert!(is_obsolete(&report(1, 5, 9), &report(1, 5, 8)), "an earlier status");
        assert!(is_obsolete(&report(1, 5, 9), &report(1, 5, 9)), "the same again");
        assert!(is_obsolete(&report(1, 5, 1), &report(1, 4, 9)), "an answer to an earlier assignment");
        assert!(is_obsolete(&report(2, 1, 1), &report(1, 9, 9)), "an answer from before the store was rebuilt");
        assert!(!is_obsolete(&report(1, 5, 9), &report(1, 6, 1)), "the first answer to a new assignment");
    }
}
