//! Rule 71: which decisions cause which notifications.

use crds::ActionKind::{Abort, Rollback};
use crds::Phase;
use rollout_core::{MemberName, NotificationEvent, Severity, Timestamp};

use crate::simulation::Simulation;
use crate::simulation::stages::{APPROVAL, staged};

/// Takes the notifications since the last call, each as its event, its stage or reason, and its run or 0.
fn take(sim: &mut Simulation) -> Vec<String> {
    let lines = sim.notifications.drain(..).map(|found| {
        let is_about_stage =
            matches!(found.event, NotificationEvent::StageCompleted | NotificationEvent::ApprovalNeeded);
        format!(
            "{:?} {} {}",
            found.event,
            found.stage.as_deref().filter(|_| is_about_stage).unwrap_or(&found.reason),
            found.run.map_or(0, |run| run.number.get())
        )
    });
    lines.collect()
}

/// Returns a rollout whose second run, of v3, is in a measured soak.
fn soaking(rollback: &str) -> Simulation {
    let mut sim = staged("dev1 eu1", &[("dev", "soak: 30"), ("eu", "")]);
    sim.set_analysis("{interval: 10}");
    sim.run_to_completion();
    sim.edit(|spec| spec.rollback = Some(rollback.to_owned()));
    sim.release_image("v3");
    sim.notifications.clear();
    sim
}

#[test]
fn rule_71_progress_is_reported_once_and_in_order() {
    let mut sim = staged("dev1 eu1", &[("dev", ""), ("eu", APPROVAL)]);
    sim.settle();
    assert!(sim.notifications.iter().all(|found| found.namespaces.iter().eq(["shop"])));
    assert_eq!(take(&mut sim), ["Started RunStarted 1", "StageCompleted dev 1", "ApprovalNeeded eu 1"]);
    sim.start_term();
    sim.auto_approve = true;
    sim.run_to_completion();
    assert!(sim.notifications.iter().all(|found| found.stage.as_deref() == Some("eu")), "{:?}", sim.notifications);
    assert_eq!(take(&mut sim), ["StageCompleted eu 1", "Succeeded Succeeded 1"]);
    sim.apply_action(Rollback, "v2");
    assert_eq!(take(&mut sim), ["RolledBack RolledBackAfterSuccess 1"]);
}

#[test]
fn rule_71_abort_and_revert_are_rollbacks_and_not_holds() {
    let mut sim = soaking("{}");
    sim.apply_action(Abort, "v3");
    assert_eq!(take(&mut sim), ["RolledBack Aborted 2"]);
    let mut sim = soaking("{}");
    sim.release_image("v2");
    assert_eq!(take(&mut sim), ["RolledBack Reverted 2", "Started RunStarted 3", "Succeeded Succeeded 3"]);
}

#[test]
fn rule_71_failed_gate_is_reported_by_its_effect() {
    for (rollback, expected, severity) in [
        ("{}", "RolledBack GateFailed 2", Severity::Warning),
        ("{mode: Manual}", "OnHold GateFailed 2", Severity::Critical),
    ] {
        let mut sim = soaking(rollback);
        sim.degrade("dev1");
        sim.run_for(60);
        assert!(sim.notifications[0].message.contains("cluster dev1"), "{:?}", sim.notifications);
        assert_eq!((sim.notifications[0].stage.as_deref(), sim.notifications[0].severity), (Some("dev"), severity));
        assert_eq!(take(&mut sim), [expected]);
    }
}

#[test]
fn rule_71_incomplete_rollback_is_a_failure() {
    let mut sim = soaking("{}");
    sim.submit_action(Abort);
    for _ in 0..4 {
        sim.decide();
        sim.advance(3600);
    }
    assert_eq!(sim.phase(), Phase::Failed);
    assert_eq!(take(&mut sim), ["Failed RollbackIncomplete 2"]);
}

#[test]
fn rule_71_hold_before_a_run_is_reported() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    sim.delete_member("m2");
    sim.settle();
    assert!(sim.notifications[0].message.contains("m2"));
    assert_eq!(take(&mut sim), ["OnHold TargetMissing 0"]);
}

#[test]
fn rule_71_flapping_hold_is_reported_twice_and_its_end_once_it_lasts() {
    const HOLD: &str = "OnHold MemberUnreachable 1";
    const END: &str = "HoldEnded MemberUnreachable 1";
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 3600}]");
    sim.settle();
    sim.notifications.clear();
    for (quiet_seconds, expected) in [(0, &[HOLD, END][..]), (599, &[HOLD]), (599, &[]), (1, &[])] {
        sim.advance(quiet_seconds);
        sim.set_unreachable("m1");
        sim.settle();
        sim.set_reachability("m1", rollout_core::Reachability::Reachable);
        sim.settle();
        assert_eq!(take(&mut sim), expected);
    }
    assert_eq!(sim.wake_at, Some(sim.now + crate::simulation::secs(600)));
    sim.advance(600);
    sim.settle();
    assert_eq!(take(&mut sim), [END]);
}

#[test]
fn rule_71_hold_that_an_abort_ends_is_not_reported_as_a_recovery() {
    let mut sim = soaking("{mode: Manual}");
    sim.degrade("dev1");
    sim.run_for(60);
    sim.notifications.clear();
    sim.apply_action(Abort, "v3");
    assert_eq!(sim.notifications[0].message, "The hold GateFailed has ended. The run was rejected.");
    assert_eq!(take(&mut sim), ["HoldEnded GateFailed 2", "RolledBack Aborted 2"]);
}

#[test]
fn rule_71_conflict_does_not_name_the_other_rollout() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 50}]");
    let claim =
        rollout_core::Claim { uid: "other".to_owned(), rollout: "acquisition".into(), created_at: Timestamp::EPOCH };
    let targets = rollout_core::targets(sim.rollout().unwrap());
    sim.claims.held.claim(&[MemberName::from("m1")], &targets, &claim);
    sim.settle();
    assert!(sim.message().contains("acquisition") && !sim.notifications[0].message.contains("acquisition"));
    assert_eq!(take(&mut sim), ["OnHold Conflicted 0"]);
}
