//! Writes agent reports to the store. An older report never overwrites a newer one.
//!
//! Reports are ordered by their assignment fence ([`crds::Fence`]), which identifies the version of the assignment, and
//! then by sequence number.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crds::{
    AppliedChange, ChangeLog, Fence, MAX_NAME_BYTES, OnBehalfOf, Report, RolloutAssignmentSpec,
    RolloutAssignmentStatus, is_dns_label,
};
use store::{Precondition, Store};
use tracing::Instrument as _;

use super::batch_writer::{BatchWriter, Write};
use super::ingest::IngestState;
use super::store_rewind;
use crate::cache::{SharedHub, SharedMirror};
use crate::common::records::{decode, unchanged};
use crate::common::{fault, keys};
use crate::server::agent::rate_limit::WriteKind;
use crate::server::error::ApiError;
use crate::status::history::changes;

/// Maximum number of reports per request, as defined by the agent API.
const MAX_REPORTS: usize = 256;
/// Maximum number of attempts to write one report. Writes can conflict because a member's old and new connections can
/// race.
const MAX_ATTEMPTS: usize = 4;
/// Maximum message length in characters. This and the following limits match the `RolloutAssignment` schema.
const MAX_MESSAGE_CHARS: usize = 1024;
/// Maximum length of a cause message in characters.
const MAX_CAUSE_CHARS: usize = 512;
/// Maximum number of completed jobs, and the maximum length of each job's hash in bytes.
const MAX_JOBS: (usize, usize) = (crds::ManifestBundle::MAX_OBJECTS, 32);
/// Maximum size of the 64 target namespaces, with separators.
const MAX_NAMESPACES_BYTES: usize = 64 * 64;
/// Maximum length of a UID or hash.
pub(crate) const MAX_HASH_BYTES: usize = 64;
/// Maximum number of containers in a workload.
const MAX_IMAGES: usize = 64;
/// Maximum total size of a workload's container names and images.
///
/// The limit keeps a rollback within one store transaction. A rollback writes the images three times for each of up to
/// 30 members. A transaction holds 1 MiB, of which the run history and five payloads may take 230 KiB.
const MAX_IMAGES_BYTES: usize = 8 * 1024;
/// Maximum length of an image reference.
const MAX_IMAGE_BYTES: usize = 512;
/// Maximum time to wait for the mirror to show a reported assignment. It normally lags by milliseconds.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(5);

/// Writes the reports. Returns once each is committed or known to be obsolete.
pub(super) async fn store_reports(
    ingest: &IngestState,
    writer: &Arc<BatchWriter>,
    reports: Vec<Report>,
) -> Result<(), ApiError> {
    if reports.len() > MAX_REPORTS {
        return Err(ApiError::Invalid(format!("too many reports: {} (at most {MAX_REPORTS})", reports.len())));
    }
    let writes = reports.into_iter().map(|report| {
        let span = telemetry::span("report", &report.rollout_uid, report.run);
        store_report(ingest, writer, report).instrument(span)
    });
    // An error must not cancel the other writes, which have already been charged to the rate limit.
    futures::future::join_all(writes).await.into_iter().collect()
}

async fn store_report(ingest: &IngestState, writer: &Arc<BatchWriter>, report: Report) -> Result<(), ApiError> {
    let IngestState { hub, mirror, store, metrics, .. } = ingest;
    let sender = report.member.clone();
    check_on_behalf_of(hub, &sender, report.on_behalf_of.as_ref())?;
    let mut report = report.from_hub();
    validate(&report)?;
    let log = std::mem::take(&mut report.status.change_log);
    store_rewind::check_epoch(mirror, metrics, &sender, report.status.fence.epoch)?;
    for attempt in 0..MAX_ATTEMPTS {
        let Some(assigned_revision) = assignment_revision(mirror, store, &report, attempt > 0).await? else {
            tracing::debug!(
                member = report.member,
                rollout = report.rollout,
                "ignoring a report without a matching assignment"
            );
            return Ok(());
        };
        // Drop a report whose fence the store never issued. This is checked after the assignment lookup, because such a
        // fence is evidence of a store rewind only if the member has an assignment.
        if attempt == 0 && Box::pin(has_unissued_fence(ingest, &sender, &report)).await? {
            return Ok(());
        }
        let key = keys::report(&report.member, &report.rollout);
        // The store mirror is almost always current, so the first attempt uses it. After a conflict, read from the
        // store.
        let previous = if attempt == 0 { mirrored_report(mirror, &report) } else { stored_report(store, &key).await? };
        if previous.is_some_and(|old| old.version >= version(&report.status)) {
            return Ok(());
        }
        if attempt == 0 {
            ingest.check_rate_limit(&report.member, WriteKind::Report)?;
        }
        let report_unchanged = unchanged(key.clone(), previous.map(|old| old.revision));
        // Require the assignment to still exist. Otherwise the report would be orphaned forever.
        let assignment_key = keys::assignment(&report.member, &report.rollout);
        let preconditions =
            [report_unchanged, Precondition::AtRevision { key: assignment_key, revision: assigned_revision }];
        let recorded_until = previous.map_or(0, |old| old.log_version);
        if log.version() > recorded_until {
            // The authors are in the decision that made the assignment.
            let caught_up = Box::pin(tokio::time::timeout(MIRROR_TIMEOUT, mirror.wait_for(assigned_revision))).await;
            caught_up.map_err(|_| ApiError::Unavailable("this replica is behind the store; try again".to_owned()))?;
        }
        let journal = changes::build_record(mirror, &report, &log, recorded_until)?;
        // The entries move to the journal, so the stored report only says how far it has them.
        report.status.change_log.truncated_at = recorded_until.max(log.version());
        let value = crate::common::records::compress(&report)?;
        fault::crash_point(fault::Stage::Observe);
        if writer.write(Write { key, value, journal, preconditions }).await? {
            metrics.reports.inc();
            return Ok(());
        }
    }
    Err(ApiError::Unavailable("writing the report conflicted with other writes; try again".to_owned()))
}

/// Returns true, and records the evidence of a store rewind, if the report's fence is higher than any that the store
/// has issued.
async fn has_unissued_fence(ingest: &IngestState, sender: &str, report: &Report) -> Result<bool, ApiError> {
    let source = format!("the report for {}", report.rollout);
    store_rewind::detect_rewind(
        &ingest.hub,
        &ingest.mirror,
        &ingest.store,
        &ingest.metrics,
        sender,
        report.status.fence,
        &source,
    )
    .await
}

/// Checks that only the hub's own agent reports on behalf of other members.
pub(crate) fn check_on_behalf_of(
    hub: &SharedHub,
    sender: &str,
    on_behalf_of: Option<&OnBehalfOf>,
) -> Result<(), ApiError> {
    let Some(delegation) = on_behalf_of else { return Ok(()) };
    if sender != hub.hub_member_name {
        let hub = &hub.hub_member_name;
        let member = &delegation.member;
        let message = format!("'{sender}' cannot report on behalf of cluster '{member}': only the hub ('{hub}') can");
        return Err(ApiError::Forbidden(message));
    }
    // The name becomes part of a store key.
    if !is_dns_label(&delegation.member) {
        return Err(ApiError::Invalid("onBehalfOf.member is not a valid cluster name".to_owned()));
    }
    Ok(())
}

/// Enforces the schema limits, as the member's API server does. Otherwise one member's report could make a fleet-wide
/// decision too large to commit.
pub(crate) fn validate(report: &Report) -> Result<(), ApiError> {
    let Report { member: _, rollout, rollout_uid, run: _, on_behalf_of: _, status } = report;
    if rollout.len() <= MAX_NAME_BYTES && rollout_uid.len() <= MAX_HASH_BYTES && status_within_limits(status) {
        Ok(())
    } else {
        Err(ApiError::Invalid("the report exceeds the size limits of a RolloutAssignment status".to_owned()))
    }
}

/// Returns true if `status` is within the schema limits.
pub(crate) fn status_within_limits(status: &RolloutAssignmentStatus) -> bool {
    status.message.chars().count() <= MAX_MESSAGE_CHARS
        && status.rollback_rejection.as_ref().is_none_or(|rejection| rejection.chars().count() <= MAX_MESSAGE_CHARS)
        && status.cause.as_ref().is_none_or(|cause| cause.message.chars().count() <= MAX_CAUSE_CHARS)
        && status
            .cause
            .as_ref()
            .and_then(|cause| cause.evidence.as_deref())
            .is_none_or(crds::PodEvidence::is_within_limit)
        && status.change_log.entries.len() <= ChangeLog::MAX_ENTRIES
        && status.change_log.entries.iter().all(change_within_limits)
        && status.workload_records.is_none()
        && status.completed_jobs.len() <= MAX_JOBS.0
        && status.completed_jobs.iter().all(|hash| hash.len() <= MAX_JOBS.1)
        && status.applied_hash.as_ref().is_none_or(|hash| hash.len() <= MAX_HASH_BYTES)
        && status.workload.as_ref().is_none_or(|workload| {
            let snapshot_fits = workload.snapshot.as_ref().is_none_or(|name| name.len() <= MAX_HASH_BYTES)
                && workload
                    .recognized_revision
                    .as_ref()
                    .is_none_or(|revision| revision.as_str().len() <= MAX_HASH_BYTES);
            let images_fit = images_within_limits(&workload.images)
                && images_within_limits(&workload.rewritten)
                && crds::ImageBuild::fit(&workload.builds)
                && crds::WorkloadSummary::count_fitting(&workload.workloads) == workload.workloads.len();
            let crash = workload.recent_crash.iter().map(|crash| &crash.message);
            let retained = workload.retained.iter().map(|retained| &retained.message);
            let mut messages = crash.chain(retained).chain(&workload.excused).chain(&workload.untested_config);
            let texts_fit = messages.all(|message| message.chars().count() <= MAX_MESSAGE_CHARS)
                && workload.target_namespaces.iter().map(|name| name.len() + 1).sum::<usize>() <= MAX_NAMESPACES_BYTES;
            texts_fit && snapshot_fits && workload.uid.len() <= MAX_HASH_BYTES && images_fit
        })
}

fn change_within_limits(change: &AppliedChange) -> bool {
    [&change.summary, &change.message].iter().all(|text| text.chars().count() <= AppliedChange::MAX_CHARS)
        && [change.uid.as_str(), change.revision.as_str()].iter().all(|id| id.len() <= MAX_HASH_BYTES)
}

/// Returns true if the container names and images are within the schema limits.
pub(crate) fn images_within_limits(images: &BTreeMap<String, String>) -> bool {
    let entry_fits = |(name, image): (&String, &String)| name.len() <= MAX_NAME_BYTES && image.len() <= MAX_IMAGE_BYTES;
    images.len() <= MAX_IMAGES
        && images.iter().map(|(name, image)| name.len() + image.len()).sum::<usize>() <= MAX_IMAGES_BYTES
        && images.iter().all(entry_fits)
}

/// Returns the store revision of the assignment that the report is for, or `None` if there is none.
///
/// Reports without an assignment are dropped, so that agents cannot create arbitrary keys. The mirror may lag behind an
/// assignment that another replica sent, so the store is consulted before a report is dropped.
async fn assignment_revision(
    mirror: &SharedMirror,
    store: &Store,
    report: &Report,
    bypass_mirror: bool,
) -> Result<Option<u64>, ApiError> {
    let mirrored_revision = mirror
        .read()
        .assignment(&report.member, &report.rollout)
        .filter(|assignment| matches_assignment(report, assignment))
        .and_then(|assignment| u64::try_from(assignment.fence.generation).ok());
    if mirrored_revision.is_some() && !bypass_mirror {
        return Ok(mirrored_revision);
    }
    let key = keys::assignment(&report.member, &report.rollout);
    // Store reads are rare, and boxed so that they do not enlarge the future of every report.
    let stored = Box::pin(store.get(&key)).await?;
    Ok(stored.and_then(|stored| {
        let spec = decode::<RolloutAssignmentSpec>(&key, &stored.value)?;
        matches_assignment(report, &spec).then_some(stored.revision)
    }))
}

/// Returns true if the report is for this assignment and comes from the agent that holds it, which is the member's or
/// the hub's.
fn matches_assignment(report: &Report, assignment: &RolloutAssignmentSpec) -> bool {
    assignment.rollout.uid == report.rollout_uid && assignment.on_behalf_of.as_deref() == report.on_behalf_of.as_ref()
}

/// What a new report needs to know about the stored one.
#[derive(Clone, Copy)]
struct StoredReport {
    version: Version,
    /// The version of the change log up to which the journal has its entries.
    log_version: i64,
    /// The store revision of the key.
    revision: u64,
}

impl StoredReport {
    fn new(status: &RolloutAssignmentStatus, revision: u64) -> Self {
        Self { version: version(status), log_version: status.change_log.truncated_at, revision }
    }
}

fn mirrored_report(mirror: &SharedMirror, report: &Report) -> Option<StoredReport> {
    let mirror = mirror.read();
    let stored = mirror.report(&report.member, &report.rollout)?;
    Some(StoredReport::new(stored.value(), stored.revision))
}

async fn stored_report(store: &Store, key: &str) -> Result<Option<StoredReport>, ApiError> {
    let stored = Box::pin(store.get(key)).await?;
    // Any report replaces an unreadable one.
    Ok(stored.map(|stored| {
        let status = decode::<Report>(key, &stored.value).map(|report| report.status);
        StoredReport::new(&status.unwrap_or_default(), stored.revision)
    }))
}

/// The position of a report among those for the same member and rollout.
///
/// Reports are compared by fence, then by sequence number. The rollout UID does not need to be compared, because a
/// recreated rollout has higher fences.
type Version = (Fence, i64);

fn version(status: &RolloutAssignmentStatus) -> Version {
    (status.fence, status.sequence)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(epoch: i64, generation: i64, sequence: i64) -> Report {
        Report {
            member: "m".to_owned(),
            rollout: "r".to_owned(),
            rollout_uid: "u".to_owned(),
            run: 1,
            on_behalf_of: None,
            status: RolloutAssignmentStatus {
                fence: Fence { epoch, generation },
                sequence,
                ..RolloutAssignmentStatus::default()
            },
        }
    }

    #[test]
    fn report_exceeding_schema_limits_is_rejected() {
        assert!(validate(&report(1, 1, 1)).is_ok());
        let mut long = report(1, 1, 1);
        long.status.message = "x".repeat(MAX_MESSAGE_CHARS + 1);
        assert!(validate(&long).is_err());
        let mut large = report(1, 1, 1);
        let images = [("app".to_owned(), "x".repeat(MAX_IMAGE_BYTES + 1))].into();
        large.status.workload = Some(crds::WorkloadObservation { images, ..crds::WorkloadObservation::default() });
        assert!(validate(&large).is_err());
    }

    #[test]
    fn late_report_never_overwrites_a_newer_one() {
        let is_obsolete = |old: &Report, new: &Report| version(&old.status) >= version(&new.status);
        assert!(is_obsolete(&report(1, 5, 9), &report(1, 5, 8)), "earlier status");
        assert!(is_obsolete(&report(1, 5, 9), &report(1, 5, 9)), "duplicate");
        assert!(is_obsolete(&report(1, 5, 1), &report(1, 4, 9)), "report for an earlier assignment");
        assert!(is_obsolete(&report(2, 1, 1), &report(1, 9, 9)), "report from before the store was rebuilt");
        assert!(!is_obsolete(&report(1, 5, 9), &report(1, 6, 1)), "first report for a new assignment");
    }
}
