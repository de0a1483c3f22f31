//! Jobs that have ended. One that is gone since then, as it deletes itself or somebody tidies up, is no drift, and is never
//! made again: it has done its work, or it has failed. No I/O, but for the Events that tell of it.

use crds::{Intent, ObjectRef, short_sha256};

use super::super::ladder::going;
use super::super::{Error, Reconciler};
use super::readiness::{Readiness, text};
use super::sight::{Live, Lives};
use super::state::ManifestState;
use super::wanted::{WantedObject, WantedObjects};
use crate::assignment::{Assignment, EndedJob};

/// The number of Jobs that are remembered, as the schema says.
const MOST_JOBS: usize = 100;

fn is_job(object: &ObjectRef) -> bool {
    object.group() == "batch" && object.kind == "Job"
}

impl Reconciler {
    /// Jobs that the rollout has applied, that are gone, and of which an Event says how they have ended: one that deletes
    /// itself at once is never seen so.
    pub(super) async fn ended_jobs(&self, state: &ManifestState, lives: &Lives) -> Result<Vec<EndedJob>, Error> {
        let mut ended = Vec::new();
        for entry in state.inventory.iter().filter(|entry| is_job(&entry.object)) {
            let is_gone = lives.get(&entry.object).is_none();
            let Some(uid) = entry.uid.as_deref().filter(|_| is_gone && entry.body.is_some()) else { continue };
            // A Job must not be run twice because nobody could tell.
            if let Some(failure) = self.causes.end_of_job(&entry.object.namespace, uid).await? {
                ended.push(EndedJob { object: entry.object.clone(), failure });
            }
        }
        Ok(ended)
    }
}

/// The name of a Job with all that was written in it: another one of the same name is another one.
fn mark(target: &WantedObject) -> String {
    short_sha256(&format!("{} {}", target.object, target.body))
}

/// True if a missing object is a Job that was complete. On the way back that is one that was ready before.
pub(super) fn is_done(
    assignment: &Assignment,
    target: &WantedObject,
    state: &ManifestState,
    live: Option<&Live>,
) -> bool {
    if live.is_some() || !is_job(&target.object) {
        return false;
    }
    if going(assignment) == Intent::Return {
        return target.must_be_ready;
    }
    let is_known = assignment.status.as_ref().is_some_and(|status| status.completed_jobs.contains(&mark(target)));
    is_known || is_told(assignment, target, state)
}

/// True if an Event has told of this very Job, and not of one of that name with another manifest.
fn is_told(assignment: &Assignment, target: &WantedObject, state: &ManifestState) -> bool {
    let is_same = state.entry(&target.object).is_some_and(|entry| entry.body.as_ref() == Some(&target.body));
    is_same && assignment.ended_jobs.iter().any(|job| job.object.is_same(&target.object) && job.failure.is_none())
}

/// The reason why a Job has failed that is gone since then.
pub(super) fn failure<'a>(assignment: &'a Assignment, target: &WantedObject, live: Option<&Live>) -> Option<&'a str> {
    let is_this = |job: &&EndedJob| live.is_none() && job.object.is_same(&target.object);
    let job = assignment.ended_jobs.iter().find(is_this).filter(|_| going(assignment) == Intent::Apply);
    job.and_then(|job| job.failure.as_deref())
}

/// All Jobs that are known to be complete, the latest last.
pub(super) fn completed(
    assignment: &Assignment,
    wanted: &WantedObjects,
    state: &ManifestState,
    lives: &Lives,
) -> Vec<String> {
    let mut known = assignment.status.as_ref().map(|status| status.completed_jobs.clone()).unwrap_or_default();
    if wanted.is_return {
        return known;
    }
    let is_complete = |target: &&WantedObject| match lives.get(&target.object) {
        Some(live) => live.readiness == Readiness::Ready && !text(&live.value, "/status/completionTime").is_empty(),
        None => is_told(assignment, target, state),
    };
    for mark in wanted.objects.iter().filter(|target| is_job(&target.object)).filter(is_complete).map(mark) {
        if !known.contains(&mark) {
            known.push(mark);
        }
    }
    known.split_off(known.len().saturating_sub(MOST_JOBS))
}

#[cfg(test)]
mod tests {
    use crds::RolloutAssignmentStatus;
    use serde_json::{Value, json};

    use super::super::fixtures;
    use super::super::state::Entry;
    use super::super::wanted::wanted;
    use super::*;
    use crate::assignment::fixtures::accepted;

    fn job(image: &str) -> Value {
        json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"namespace": "shop", "name": "migrate"}, "spec": {"image": image}})
    }

    fn as_read(manifest: &Value, known: &[String]) -> Assignment {
        let spec = fixtures::as_read(std::slice::from_ref(manifest)).spec;
        let mut object = accepted(&spec, None);
        object.status = Some(RolloutAssignmentStatus { completed_jobs: known.to_vec(), ..Default::default() });
        Assignment::of(&object)
    }

    #[test]
    fn semantics_22_a_job_that_was_complete_is_never_made_again_and_another_one_is() {
        let state = ManifestState::default();
        let first = as_read(&job("v1"), &[]);
        let target = wanted(&first, &state, "").unwrap();
        let mut value = job("v1");
        value["status"] = json!({"completionTime": "x"});
        let live = Live { value, readiness: Readiness::Ready, is_partial: false };
        let lives = Lives(vec![(target.objects[0].object.clone(), Some(live))]);
        assert!(!is_done(&first, &target.objects[0], &state, None));
        let known = completed(&first, &target, &state, &lives);
        assert_eq!(known.len(), 1);
        let later = as_read(&job("v1"), &known);
        assert!(is_done(&later, &target.objects[0], &state, None));
        assert_eq!(completed(&later, &target, &state, &Lives::default()), known, "it stays known when it is gone");
        let second = as_read(&job("v2"), &known);
        let other = wanted(&second, &state, "").unwrap();
        assert!(!is_done(&second, &other.objects[0], &state, None));
    }

    #[test]
    fn semantics_22_a_job_that_deletes_itself_at_once_is_known_by_its_event() {
        let mut assignment = as_read(&job("v1"), &[]);
        let target = wanted(&assignment, &ManifestState::default(), "").unwrap();
        assignment.ended_jobs = vec![EndedJob { object: target.objects[0].object.clone(), failure: None }];
        let entry = |body: &str| Entry {
            object: target.objects[0].object.clone(),
            uid: Some("u".to_owned()),
            created: true,
            body: Some(body.to_owned()),
            seen: None,
        };
        let with = |body: &str| ManifestState { inventory: vec![entry(body)], ..ManifestState::default() };
        let same = with(&target.objects[0].body);
        assert!(is_done(&assignment, &target.objects[0], &same, None));
        assert_eq!(completed(&assignment, &target, &same, &Lives::default()).len(), 1);
        assert!(!is_done(&assignment, &target.objects[0], &with("another"), None));
    }

    #[test]
    fn semantics_22_a_job_that_has_failed_and_is_gone_is_told_of_and_does_not_run_again() {
        let mut assignment = as_read(&job("v1"), &[]);
        let target = wanted(&assignment, &ManifestState::default(), "").unwrap().objects[0].clone();
        let failure = Some("BackoffLimitExceeded: no".to_owned());
        assignment.ended_jobs = vec![EndedJob { object: target.object.clone(), failure }];
        assert_eq!(super::failure(&assignment, &target, None), Some("BackoffLimitExceeded: no"));
        assert!(!is_done(&assignment, &target, &ManifestState::default(), None));
        assignment.spec.intent = Intent::Return;
        assert_eq!(super::failure(&assignment, &target, None), None, "no matter on the way back");
    }
}
