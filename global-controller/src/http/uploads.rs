//! Members upload the assignments that they had before, for a store that was lost or went back (rule 42). These stay in
//! the store until the rollout's own decision takes them up.

use crds::{AssignedManifests, MAX_NAME_BYTES, RolloutAssignment, Upload};
use federated_store::{Store, When};

use super::intake::{Intake, write};
use super::refusal::Refusal;
use super::{reports, went_back};
use crate::budgets::Write;
use crate::keys;
use crate::mirror;
use crate::pictures::Pictures;
use crate::records::put;

/// Assignments of one request, as the API says.
const MAX_ASSIGNMENTS: usize = 8;
/// Longest name of a workload, as the schema says.
const MAX_WORKLOAD_BYTES: usize = 253;
/// Overrides of a rollout, as the schema says.
const MAX_OVERRIDES: usize = 32;
/// Most conditions of health, and the characters of each part of one.
const MAX_HEALTH_CHECKS: (usize, usize) = (32, 1024);
/// Longest fields of one object as JSON: those of a rollout, images, and the object's names.
const MAX_FIELDS_BYTES: usize = 32 * 1024;
/// Runs by which a member may be ahead of the status on the hub, which is written within seconds.
const RUNS_AHEAD: i64 = 1_000;
/// Runs that a rollout can have had of which the hub tells nothing.
const MAX_RUNS: i64 = 1_000_000_000;

/// Writes a part of what a member has; returns once it is committed, or was known already.
pub(super) async fn accept(intake: &Intake, upload: Upload) -> Result<(), Refusal> {
    let Intake { pictures, store, metrics, .. } = intake;
    let Upload { member, seen, assignments, complete } = upload;
    if assignments.len() > MAX_ASSIGNMENTS {
        return Err(Refusal::Unfit(format!("{} assignments, at most {MAX_ASSIGNMENTS}", assignments.len())));
    }
    let mut told = Vec::new();
    for assignment in assignments {
        reports::check_stand_in(pictures, &member, assignment.spec.stands_for.as_ref())?;
        let assignment = assignment.from_hub();
        check(&assignment)?;
        told.push(assignment);
    }
    went_back::check_epoch(pictures, metrics, &member, seen.epoch)?;
    went_back::notice(pictures, store, metrics, &member, seen, "the upload").await?;
    let Some(epoch) = pictures.mirror().recovery.map(|recovery| recovery.epoch) else { return Ok(()) };
    let Some(unmarked) = unmarked(store, &member, epoch).await? else { return Ok(()) };
    for assignment in told {
        let RolloutAssignment { mut spec, status, .. } = assignment;
        if let Some(manifests) = &mut spec.manifests {
            // The store has objects once, with their payload.
            manifests.objects.clear();
        }
        let (of, name) = (spec.member.clone(), spec.rollout.name.clone());
        let assignment = RolloutAssignment { status, ..mirror::assignment(&name, spec) };
        check_run(pictures, &assignment)?;
        intake.spend(&member, Write::Report)?;
        let operation = put(keys::uploaded_assignment(&of, &name), &assignment)?;
        write(store, vec![unmarked.clone()], vec![operation]).await?;
    }
    if complete {
        let mark = put(keys::upload_complete(&member), &epoch)?;
        write(store, vec![unmarked], vec![mark]).await?;
    }
    Ok(())
}

/// The condition that the member has not told everything under this epoch yet; none when it has. What it told may have
/// been taken up then, and must not come again.
async fn unmarked(store: &Store, member: &str, epoch: i64) -> Result<Option<When>, Refusal> {
    let key = keys::upload_complete(member);
    let known = store.get(&key).await?;
    Ok(match known {
        None => Some(When::Absent { key }),
        Some(known) if serde_json::from_slice(&known.value).ok() == Some(epoch) => None,
        Some(known) => Some(When::At { key, revision: known.revision }),
    })
}

/// Checks the number of the run: the next one follows the highest that any member tells, and all members share it.
fn check_run(pictures: &Pictures, assignment: &RolloutAssignment) -> Result<(), Refusal> {
    let told = &assignment.spec.rollout;
    let known = pictures.hub().rollout_by_uid(&told.uid).and_then(|object| Some(object.status.as_ref()?.run));
    let most = known.map_or(MAX_RUNS, |known| known.saturating_add(RUNS_AHEAD));
    if (0..=most).contains(&told.run) {
        return Ok(());
    }
    Err(Refusal::Unfit(format!(
        "run {} of rollout '{}' can't be: the hub knows of {}",
        told.run,
        told.name,
        known.map_or_else(|| "none".to_owned(), |known| format!("run {known}"))
    )))
}

/// Checks the bounds of the schema: what is written comes back in decisions about many members.
pub(crate) fn check(assignment: &RolloutAssignment) -> Result<(), Refusal> {
    let spec = &assignment.spec;
    let RolloutAssignment { status, .. } = assignment;
    let named = assignment.metadata.name.as_ref() == Some(&spec.rollout.name) && !spec.rollout.name.contains('/');
    let images = [Some(spec.images()), spec.previous.as_ref().map(|previous| &previous.images)];
    let sound = named
        && spec.rollout.name.len() <= MAX_NAME_BYTES
        && spec.workload.as_ref().is_none_or(|workload| {
            workload.namespace.len() <= MAX_NAME_BYTES && workload.name.len() <= MAX_WORKLOAD_BYTES
        })
        && spec.stands_for.as_ref().is_none_or(|stands_for| stands_for.name.len() <= MAX_WORKLOAD_BYTES)
        && spec.manifests.as_ref().is_none_or(is_bounded)
        && [&spec.rollout.uid, &spec.revision.0].iter().all(|it| it.len() <= reports::MAX_HASH_BYTES)
        && spec.expected_hash.as_ref().is_none_or(|hash| hash.len() <= reports::MAX_HASH_BYTES)
        && spec.previous.as_ref().is_none_or(|previous| {
            previous.snapshot.iter().chain([&previous.uid]).all(|it| it.len() <= reports::MAX_HASH_BYTES)
        })
        && images.into_iter().flatten().all(reports::are_bounded)
        && status.as_ref().is_none_or(reports::is_bounded);
    if sound {
        return Ok(());
    }
    Err(Refusal::Unfit(format!(
        "the assignment of rollout '{}' exceeds the bounds of a RolloutAssignment, or is not named like its rollout",
        spec.rollout.name
    )))
}

fn is_bounded(manifests: &AssignedManifests) -> bool {
    // Plain data: there is nothing in it that can't be written as JSON.
    let bytes = |fields: &crds::AssignedFields| serde_json::to_string(fields).map_or(0, |json| json.len());
    manifests.hash.len() <= reports::MAX_HASH_BYTES
        && manifests.health_check_exprs.len() <= MAX_HEALTH_CHECKS.0
        && manifests.health_check_exprs.iter().all(|check| {
            let texts = [&check.api_version, &check.kind, &check.current, &check.in_progress, &check.failed];
            texts.iter().all(|text| text.chars().count() <= MAX_HEALTH_CHECKS.1)
        })
        && manifests.overrides.len() <= MAX_OVERRIDES
        && manifests.fields.as_ref().is_none_or(|fields| bytes(fields) <= MAX_FIELDS_BYTES)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::test_world::unread_pictures;

    fn told(name: &str, run: i64) -> RolloutAssignment {
        let spec = json!({
            "member": "m1", "rollout": {"name": name, "uid": "u", "run": run}, "revision": "7a", "intent": "Observe",
            "fence": {"epoch": 1, "generation": 1}, "deadlineSeconds": 600,
        });
        mirror::assignment(name, serde_json::from_value(spec).unwrap())
    }

    #[test]
    fn a_run_that_can_not_be_is_refused_since_all_members_share_the_next_one() {
        let pictures = unread_pictures();
        assert!(check_run(&pictures, &told("checkout", 7)).is_ok());
        for run in [i64::MAX, i64::MAX - 1, -1] {
            assert!(check_run(&pictures, &told("checkout", run)).is_err(), "{run}");
        }
    }

    #[test]
    fn a_name_leads_to_no_other_key_of_the_store() {
        assert!(check(&told("checkout", 1)).is_ok());
        for name in ["../m2/checkout", "a/b", "/", &"a".repeat(300)] {
            assert!(check(&told(name, 1)).is_err(), "{name}");
        }
    }
}
