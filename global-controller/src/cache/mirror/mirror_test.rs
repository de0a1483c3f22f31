use bytes::Bytes;
use crds::{
    AssignedRollout, AssignedWorkload, Fence, IfMissing, Intent, OnDeadline, OnDrift, Payload, ReportOutcome, Revision,
    WorkloadKind, WorkloadPayload,
};
use rollout_core::{MemberPhase, MemberRecord, RunHistoryEntry, RunId, RunNumber, Timestamp};

use super::*;
use crate::common::keys;

fn put<T: serde::Serialize>(key: String, value: &T) -> KeyChange {
    KeyChange { key, value: Some(Bytes::from(serde_json::to_vec(value).unwrap())) }
}

fn delete(key: String) -> KeyChange {
    KeyChange { key, value: None }
}

fn spec(uid: &str) -> RolloutAssignmentSpec {
    RolloutAssignmentSpec {
        binding: crds::Binding::default().into(),
        member: "m".to_owned(),
        rollout: AssignedRollout { name: "r".to_owned(), uid: uid.to_owned(), run: 1 }.into(),
        revision: Revision("0".into()),
        intent: Intent::Observe,
        fence: Fence { epoch: 5, generation: 0 },
        workload: Some(
            AssignedWorkload {
                kind: WorkloadKind::Deployment,
                namespace: "shop".to_owned(),
                name: "checkout".to_owned(),
                images: BTreeMap::new(),
            }
            .into(),
        ),
        manifests: None,
        on_behalf_of: None,
        expected_hash: None,
        previous: None,
        inherited: None,
        accepted: false,
        returning: false,
        rejected_builds: crds::ImageBuilds::default(),
        retain_snapshot: false,
        pod_limit: None,
        running_revision: None,
        deadline_seconds: 600,
        on_deadline: OnDeadline::Hold,
        on_drift: OnDrift::Repair,
    }
}

#[test]
fn assignment_generation_is_key_revision() {
    let mut mirror = Mirror::default();
    mirror.apply(&put(keys::assignment("m", "r"), &spec("u")), 17);
    assert_eq!(mirror.assignment("m", "r").unwrap().fence, Fence { epoch: 5, generation: 17 });
    assert_eq!(mirror.assignments_by_rollout("u").len(), 1);
}

#[test]
fn recreated_rollout_takes_over_assignment() {
    let mut mirror = Mirror::default();
    mirror.apply(&put(keys::assignment("m", "r"), &spec("old")), 1);
    let notifications = mirror.apply(&put(keys::assignment("m", "r"), &spec("new")), 2);
    assert!(mirror.assignments_by_rollout("old").is_empty());
    assert_eq!(mirror.assignments_by_rollout("new").len(), 1);
    for uid in ["old", "new"] {
        assert!(notifications.contains(&Notification::Rollout { uid: uid.to_owned() }), "{uid} was not notified");
    }
}

#[test]
fn deleted_keys_leave_no_entries() {
    let mut mirror = Mirror::default();
    let report = Report {
        member: "m".to_owned(),
        rollout: "r".to_owned(),
        rollout_uid: "u".to_owned(),
        run: 1,
        on_behalf_of: None,
        status: RolloutAssignmentStatus { outcome: ReportOutcome::Healthy, ..RolloutAssignmentStatus::default() },
    };
    let state = RolloutState::new(&"r".into(), "u");
    mirror.apply(&put(keys::header("u"), &HeaderRecord::of(&state)), 1);
    mirror.apply(&put(keys::plan("u"), &PlanRecord::of(&state)), 1);
    let revision = Revision("7a".into());
    let workload = WorkloadPayload {
        kind: WorkloadKind::Deployment,
        namespace: "shop".to_owned(),
        name: "checkout".to_owned(),
        images: BTreeMap::new(),
        if_missing: IfMissing::Hold,
    };
    let payload = Payload::from(workload);
    let past_run = RunHistoryEntry {
        number: RunNumber::new(1),
        revision: revision.clone(),
        generation: 1,
        started_at: Timestamp::from_millis(1),
        finished_at: None,
        outcome: None,
        reason: String::new(),
        expedited_by: None,
        authors: rollout_core::RunAuthors::default(),
        strategy: None,
        facts: None,
    };
    mirror.apply(&put(keys::history("u"), &[&past_run]), 1);
    mirror.apply(&put(keys::payload("u", &revision), &payload), 1);
    let history = mirror.rollout("u").unwrap().state.history.clone();
    assert_eq!((history.runs, history.payloads), (vec![past_run], [(revision.clone(), payload)].into()));
    mirror.apply(&delete(keys::payload("u", &revision)), 2);
    mirror.apply(&delete(keys::history("u")), 2);
    assert_eq!(mirror.rollout("u").unwrap().state.history, rollout_core::History::default());
    mirror.apply(&put(keys::member("u", "m"), &MemberRecord::new(RunId::starting_with(RunNumber::new(1)))), 1);
    mirror.apply(&put(keys::assignment("m", "r"), &spec("u")), 1);
    mirror.apply(&put(keys::report("m", "r"), &report), 2);
    mirror.apply(&put(keys::info("m"), &AgentInfo::default()), 3);
    assert_eq!(mirror.rollout("u").unwrap().state.members.len(), 1);
    assert_eq!(mirror.rollout("u").unwrap().state.members["m"].phase, MemberPhase::Planned);
    for key in [
        keys::header("u"),
        keys::plan("u"),
        keys::member("u", "m"),
        keys::assignment("m", "r"),
        keys::report("m", "r"),
        keys::info("m"),
    ] {
        mirror.apply(&delete(key), 4);
    }
    assert_eq!(mirror, Mirror::default());
}

#[test]
fn assignment_is_held_once_and_shares_its_payload() {
    let mut mirror = Mirror::default();
    for member in ["a", "b"] {
        mirror.apply(&put(keys::assignment(member, "r"), &spec("u")), 1);
    }
    let by_rollout = mirror.assignments_by_rollout("u");
    assert!(std::ptr::eq(mirror.assignment("a", "r").unwrap(), by_rollout.get("a").unwrap()));
    assert!(std::ptr::eq(by_rollout["a"].images(), by_rollout["b"].images()));
}
