//! Rule 34: deletion withdraws the assignments and waits for no member. With `--cascade=orphan`, it changes no workload.

mod unfinished_runs;

use crds::ReportOutcome;

use crate::simulation::{Simulation, Spec};

fn two_updated_in_pause() -> Simulation {
    let mut sim = Simulation::with_fleet(4, Spec::selecting("[{setWeight: 50, pause: 60}]"));
    sim.settle();
    sim.hub.is_orphaned = true;
    sim
}

#[test]
fn rule_34_deletion_releases_the_finalizer_once_withdrawals_are_durable() {
    let mut sim = two_updated_in_pause();
    sim.deleted = true;
    let decision = sim.propose();
    assert!(!decision.state.header.finalizer_released, "the withdrawals are not committed yet");
    assert_eq!(
        sim.decide(),
        [
            "Normal Deleting: Rollout deleted in run 1: revision v2 was assigned to 2 of 4 clusters. Assignments are withdrawn, and workloads are left unchanged.",
            "Retain m01: previous v1",
            "Withdraw m01: run 1 v2 over v1, previous v1",
            "Retain m02: previous v1",
            "Withdraw m02: run 1 v2 over v1, previous v1",
        ]
    );
    assert_eq!(sim.decide(), ["ReleaseFinalizer"]);
    assert_eq!(sim.decide(), [""; 0], "the finalizer is released once, and the header records it");
    assert!(sim.state.header.finalizer_released && !sim.state.is_fully_deleted());
    assert_eq!(
        sim.message(),
        "Waiting for 2 clusters (m01, m02) to acknowledge the withdrawal. This does not delay the deletion."
    );
}

#[test]
fn rule_34_member_is_forgotten_after_it_acknowledges() {
    let mut sim = two_updated_in_pause();
    sim.deleted = true;
    sim.decide();
    sim.send_report("m02", ReportOutcome::Healthy);
    assert_eq!(sim.decide(), ["ReleaseFinalizer"], "a Healthy report is not an acknowledgment");
    sim.send_report("m02", ReportOutcome::Withdrawn);
    assert_eq!(sim.decide(), ["Forget m02"]);
    assert!(!sim.state.is_fully_deleted());
    sim.send_report("m01", ReportOutcome::Withdrawn);
    assert_eq!(sim.decide(), ["Forget m01"]);
    assert!(sim.state.is_fully_deleted());
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_34_unreachable_members_unreachable_hub_and_pause_do_not_delay_deletion() {
    let mut sim = two_updated_in_pause();
    sim.edit(|spec| spec.paused = true);
    sim.decide();
    sim.set_unreachable("m01");
    sim.hub_fresh = false;
    sim.deleted = true;
    assert_eq!(
        sim.decide_commands(),
        [
            "Retain m01: previous v1",
            "Withdraw m01: run 1 v2 over v1, previous v1",
            "Retain m02: previous v1",
            "Withdraw m02: run 1 v2 over v1, previous v1"
        ]
    );
    assert_eq!(sim.decide_commands(), ["ReleaseFinalizer"]);
}

#[test]
fn rule_34_members_without_member_cluster_are_forgotten_immediately() {
    let mut sim = two_updated_in_pause();
    sim.delete_member("m01");
    sim.delete_member("m02");
    sim.deleted = true;
    assert_eq!(sim.decide_commands(), ["Forget m01", "Forget m02", "ReleaseFinalizer"]);
    assert!(sim.state.is_fully_deleted());
}

#[test]
fn rule_34_finalizer_is_released_immediately_before_any_run() {
    let mut sim = Simulation::new(Spec::selecting("[{setWeight: 50}]"), &[]);
    sim.decide();
    sim.deleted = true;
    assert_eq!(sim.decide(), ["Normal Deleting: Rollout deleted before any run started", "ReleaseFinalizer"]);
    assert!(sim.state.is_fully_deleted());
}

#[test]
fn rule_34_observed_member_is_also_withdrawn() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.decide();
    sim.deleted = true;
    assert_eq!(
        sim.decide(),
        [
            "Normal Deleting: Rollout deleted in run 1: revision v2 was assigned to 0 of 1 cluster. Assignments are withdrawn, and workloads are left unchanged.",
            "Withdraw m1: run 1 v2",
        ]
    );
}

#[test]
fn rule_34_deletion_resumes_after_a_crash() {
    let mut sim = two_updated_in_pause();
    sim.deleted = true;
    sim.decide();
    // The decision that releases the finalizer is committed, but the controller crashes before acting on it.
    let decision = sim.propose();
    sim.commit(decision);
    assert!(sim.state.header.finalizer_released);
    sim.settle();
    assert!(sim.state.is_fully_deleted());
}

#[test]
fn rule_34_pending_withdrawal_is_not_repeated() {
    let mut sim = two_updated_in_pause();
    sim.run_to_completion();
    sim.add_member("m02", "test");
    assert_eq!(sim.decide_commands(), ["Withdraw m02: run 1 v2 over v1, previous v1"]);
    sim.deleted = true;
    let commands = sim.decide_commands();
    assert!(commands.iter().any(|command| command.starts_with("Withdraw m01")), "{commands:?}");
    assert!(commands.iter().all(|command| !command.contains("m02")), "{commands:?}");
}
