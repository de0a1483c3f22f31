//! Accepts the assignments that members upload after the store was lost or rewound (rule 42). They stay in the store
//! until a decision for their rollout adopts them.

use crds::{AssignedManifests, MAX_NAME_BYTES, RolloutAssignment, Upload};
use store::{Precondition, Store};

use super::ingest::{IngestState, commit_or_reject};
use super::{reports, store_rewind};
use crate::cache::SharedHub;
use crate::common::keys;
use crate::common::records::put;
use crate::server::agent::rate_limit::WriteKind;
use crate::server::error::ApiError;

/// Maximum number of assignments per request, as defined by the agent API.
const MAX_ASSIGNMENTS: usize = 8;
/// Maximum length of a workload name, matching the schema.
const MAX_WORKLOAD_BYTES: usize = 253;
/// Maximum number of overrides per rollout, matching the schema.
const MAX_OVERRIDES: usize = 32;
/// Maximum number of health checks, and the maximum length in characters of each of their fields.
const MAX_HEALTH_CHECKS: (usize, usize) = (32, 1024);
/// Maximum JSON size of one object's assigned fields, including images and the object's names.
const MAX_FIELDS_BYTES: usize = 32 * 1024;
/// The size of 32 workloads with the longest names.
const MAX_WORKLOADS_BYTES: usize = 12 * 1024;
/// The limit on the references to the objects of one payload.
const MAX_HANDED_OVER_BYTES: usize = 160 * 1024;
/// How many runs a member may be ahead of the rollout's status on the hub, which lags by only seconds.
const MAX_RUNS_AHEAD: i64 = 1_000;
/// Maximum run number for a rollout that has no status on the hub.
const MAX_RUNS: i64 = 1_000_000_000;

/// Stores one part of a member's upload. Returns once it is committed or found to be a duplicate.
pub(crate) async fn store_upload(ingest: &IngestState, upload: Upload) -> Result<(), ApiError> {
    let IngestState { hub, mirror, store, metrics, .. } = ingest;
    let Upload { member, highest_fence, assignments, complete } = upload;
    if assignments.len() > MAX_ASSIGNMENTS {
        return Err(ApiError::Invalid(format!(
            "too many assignments: {} (at most {MAX_ASSIGNMENTS})",
            assignments.len()
        )));
    }
    let mut validated = Vec::new();
    for assignment in assignments {
        reports::check_on_behalf_of(hub, &member, assignment.spec.on_behalf_of.as_deref())?;
        let assignment = assignment.from_hub();
        validate(&assignment)?;
        validated.push(assignment);
    }
    store_rewind::check_epoch(mirror, metrics, &member, highest_fence.epoch)?;
    store_rewind::detect_rewind(hub, mirror, store, metrics, &member, highest_fence, "the upload").await?;
    let Some(epoch) = mirror.read().recovery.map(|recovery| recovery.epoch) else { return Ok(()) };
    let Some(still_incomplete) = upload_incomplete_condition(store, &member, epoch).await? else { return Ok(()) };
    for assignment in validated {
        let RolloutAssignment { spec, status, .. } = assignment;
        let owner = spec.member.clone();
        let name = spec.rollout.name.clone();
        // The rebuild of one rollout asks the agent again, which must not affect its other rollouts.
        if mirror.read().assignment(&owner, &name).is_some_and(|stored| stored.fence.epoch >= epoch) {
            continue;
        }
        let assignment = RolloutAssignment { status, ..crds::RolloutAssignment::new(&name, spec) };
        check_run_number(hub, &assignment)?;
        ingest.check_rate_limit(&member, WriteKind::Report)?;
        let operation = put(keys::uploaded_assignment(&owner, &name), &assignment)?;
        commit_or_reject(store, vec![still_incomplete.clone()], vec![operation]).await?;
    }
    if complete {
        let marker = put(keys::upload_complete(&member), &epoch)?;
        commit_or_reject(store, vec![still_incomplete], vec![marker]).await?;
    }
    Ok(())
}

/// Returns a transaction condition that the member's upload for this epoch is still incomplete, or `None` if it is
/// complete.
///
/// A completed upload may already have been adopted and must not be written again.
async fn upload_incomplete_condition(
    store: &Store,
    member: &str,
    epoch: i64,
) -> Result<Option<Precondition>, ApiError> {
    let key = keys::upload_complete(member);
    let stored = store.get(&key).await?;
    Ok(match stored {
        None => Some(Precondition::Absent { key }),
        Some(stored) if serde_json::from_slice(&stored.value).ok() == Some(epoch) => None,
        Some(stored) => Some(Precondition::AtRevision { key, revision: stored.revision }),
    })
}

/// Rejects an implausible run number. The rollout's next run is numbered after the highest uploaded run, so a bad
/// number from one member would affect all members.
fn check_run_number(hub_cache: &SharedHub, assignment: &RolloutAssignment) -> Result<(), ApiError> {
    let uploaded = &assignment.spec.rollout;
    let hub_run = hub_cache.read().rollout_by_uid(&uploaded.uid).and_then(|object| Some(object.status.as_ref()?.run));
    let max_run = hub_run.map_or(MAX_RUNS, |hub_run| hub_run.saturating_add(MAX_RUNS_AHEAD));
    if (0..=max_run).contains(&uploaded.run) {
        return Ok(());
    }
    Err(ApiError::Invalid(format!(
        "run {} of rollout '{}' is implausible: the hub status shows {}",
        uploaded.run,
        uploaded.name,
        hub_run.map_or_else(|| "no run".to_owned(), |hub_run| format!("run {hub_run}"))
    )))
}

/// Enforces the schema limits, because uploaded data ends up in decisions that cover many members.
pub(crate) fn validate(assignment: &RolloutAssignment) -> Result<(), ApiError> {
    let spec = &assignment.spec;
    let RolloutAssignment { status, .. } = assignment;
    let valid_name = assignment.metadata.name.as_ref() == Some(&spec.rollout.name) && !spec.rollout.name.contains('/');
    let images = [Some(spec.images()), spec.previous.as_ref().map(|previous| &*previous.images)];
    let valid = valid_name
        && spec.rollout.name.len() <= MAX_NAME_BYTES
        && spec.workload.as_ref().is_none_or(|workload| {
            workload.namespace.len() <= MAX_NAME_BYTES && workload.name.len() <= MAX_WORKLOAD_BYTES
        })
        && spec.on_behalf_of.as_ref().is_none_or(|on_behalf_of| on_behalf_of.name.len() <= MAX_WORKLOAD_BYTES)
        && crds::Binding::is_valid_id(&spec.binding.cluster_id)
        && spec.manifests.as_deref().is_none_or(manifests_within_limits)
        && [&spec.rollout.uid, &spec.revision.0].iter().all(|value| value.len() <= reports::MAX_HASH_BYTES)
        && spec.expected_hash.as_ref().is_none_or(|hash| hash.len() <= reports::MAX_HASH_BYTES)
        && spec.previous.as_ref().is_none_or(|previous| {
            let revisions = previous.revision.iter().chain(&previous.matched_revision).map(|revision| &*revision.0);
            previous
                .snapshot
                .iter()
                .chain([&previous.uid])
                .chain(revisions)
                .all(|value| value.len() <= reports::MAX_HASH_BYTES)
        })
        && spec.running_revision.as_ref().is_none_or(|revision| revision.0.len() <= reports::MAX_HASH_BYTES)
        && spec
            .previous
            .iter()
            .map(|one| &one.builds)
            .chain([&spec.rejected_builds])
            .all(|all| crds::ImageBuild::fit(all))
        && images.into_iter().flatten().all(reports::images_within_limits)
        && status.as_ref().is_none_or(reports::status_within_limits);
    if valid {
        return Ok(());
    }
    Err(ApiError::Invalid(format!(
        "the assignment for rollout '{}' exceeds the RolloutAssignment size limits, or its name does not match the rollout",
        spec.rollout.name
    )))
}

fn manifests_within_limits(manifests: &AssignedManifests) -> bool {
    // Serializing plain data cannot fail.
    let json_size = |fields: &crds::AssignedFields| serde_json::to_string(fields).map_or(0, |json| json.len());
    manifests.hash.len() <= reports::MAX_HASH_BYTES
        && manifests.health_check_exprs.len() <= MAX_HEALTH_CHECKS.0
        && manifests.health_check_exprs.iter().all(|check| {
            let texts = [&check.api_version, &check.kind, &check.current, &check.in_progress, &check.failed];
            texts.iter().all(|text| text.chars().count() <= MAX_HEALTH_CHECKS.1)
        })
        && serde_json::to_string(&manifests.workloads).is_ok_and(|json| json.len() <= MAX_WORKLOADS_BYTES)
        && manifests.overrides.len() <= MAX_OVERRIDES
        && manifests.hand_over.len() <= AssignedManifests::MAX_HANDED_OVER
        && manifests.hand_over.iter().map(String::len).sum::<usize>() <= MAX_HANDED_OVER_BYTES
        && manifests.variables.len() <= crds::MAX_VARIABLES
        && serde_json::to_string(&manifests.variables).is_ok_and(|json| json.len() <= crds::MAX_VARIABLES_BYTES)
        && manifests.fields.as_ref().is_none_or(|fields| json_size(fields) <= MAX_FIELDS_BYTES)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::environment::unsynced_caches;

    fn assignment_of(name: &str, run: i64) -> RolloutAssignment {
        let spec = json!({
            "member": "m1", "rollout": {"name": name, "uid": "u", "run": run}, "revision": "7a", "intent": "Observe",
            "fence": {"epoch": 1, "generation": 1}, "deadlineSeconds": 600,
        });
        crds::RolloutAssignment::new(name, serde_json::from_value(spec).unwrap())
    }

    #[test]
    fn implausible_run_number_is_rejected() {
        let caches = unsynced_caches();
        assert!(check_run_number(&caches.hub, &assignment_of("checkout", 7)).is_ok());
        for run in [i64::MAX, i64::MAX - 1, -1] {
            assert!(check_run_number(&caches.hub, &assignment_of("checkout", run)).is_err(), "{run}");
        }
    }

    #[test]
    fn rollout_name_cannot_escape_its_store_key() {
        assert!(validate(&assignment_of("checkout", 1)).is_ok());
        for name in ["../m2/checkout", "a/b", "/", &"a".repeat(300)] {
            assert!(validate(&assignment_of(name, 1)).is_err(), "{name}");
        }
    }
}
