//! Rules 24, 35 and 36: members that join, leave and rejoin.

use crds::ReportOutcome;
use rollout_core::{MIN_BATCH_SIZE, MemberPhase};

use crate::simulation::{Simulation, Spec};

/// Returns m01 to m04, selected by label. m01 is updated, and the 60s pause of the first step is running.
fn in_first_pause() -> Simulation {
    let mut sim =
        Simulation::with_fleet(4, Spec::selecting("[{setWeight: 25, pause: 60}, {setWeight: 50, pause: 60}]"));
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
    sim
}

#[test]
fn rule_35_new_member_counts_for_waves_that_have_not_started() {
    let mut sim = in_first_pause();
    for member in ["m00", "m05", "m06"] {
        sim.add_member(member, "prod");
    }
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.started_members(), ["m01"]);
    sim.advance(60);
    assert_eq!(
        sim.decide(),
        [
            "Normal StepStarted: Step 2 of 3 started: 50% covers 4 of 7 clusters (3 new); at most 1 updating at once",
            "Observe m00: run 1 v2",
            "Observe m02: run 1 v2",
            "Observe m03: run 1 v2",
        ]
    );
}

#[test]
fn rule_35_members_joining_during_the_last_step_catch_up_after_success() {
    let mut sim =
        Simulation::with_fleet(2, Spec::selecting("[{setWeight: 50}]").with(|spec| spec.soak_seconds = Some(60)));
    sim.settle();
    assert_eq!(sim.reason(), "Soak");
    sim.add_member("m09", "prod");
    assert_eq!(sim.decide(), [""; 0]);
    sim.advance(60);
    assert!(sim.decide().iter().any(|line| line.starts_with("Normal Succeeded")));
    assert_eq!(
        sim.settle(),
        [
            "Observe m09: run 1 v2",
            "Normal CatchUpStarted: Catch-up started on cluster m09: applying accepted revision v2 from run 1",
            "Apply m09: run 1 v2 over v1, previous v1",
        ]
    );
    assert_eq!((sim.reason(), sim.state.plan.len()), ("done", 3));
}

#[test]
fn rule_35_next_run_includes_members_that_joined_late() {
    let mut sim = Simulation::with_fleet(1, Spec::selecting("[{setWeight: 100}]"));
    sim.run_to_completion();
    sim.add_member("m02", "prod");
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(sim.decide_commands(), ["Observe m01: run 2 v3", "Observe m02: run 2 v3"]);
}

#[test]
fn rule_36_deselected_member_is_only_observed_and_excluded_from_weights() {
    let mut sim = in_first_pause();
    sim.advance(60);
    sim.settle();
    assert_eq!(sim.applied_members().len(), 2);
    sim.add_member("m02", "test");
    sim.add_member("m03", "test");
    assert_eq!(sim.decide(), ["Observe m02: run 1 v2, previous v1"]);
    assert_eq!(*sim.state.plan, ["m01", "m04"]);
    assert_eq!(sim.decide(), [""; 0], "the assignment is sent once");
    sim.send_report("m02", ReportOutcome::Observed);
    assert_eq!(sim.decide(), [""; 0], "an updated member remains subject to rollback until the run ends");
    assert!(sim.run_to_completion().contains(&"Forget m02".to_owned()));
    assert!(!sim.state.members.contains_key("m02") && !sim.assignments.contains_key("m02"));
    assert_eq!(sim.summary().status.counts.total, 2);
}

#[test]
fn rule_36_deleted_member_cluster_is_forgotten_immediately() {
    let mut sim = Simulation::with_fleet(4, Spec::selecting("[{setWeight: 50, pause: 60}]"));
    sim.settle();
    sim.delete_member("m01");
    assert_eq!(sim.decide_commands(), ["Forget m01"]);
    assert_eq!(sim.reason(), "Pause", "the run continues");
}

#[test]
fn rule_36_member_that_was_not_updated_leaves_without_commands() {
    let mut sim = in_first_pause();
    sim.delete_member("m03");
    sim.add_member("m04", "test");
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(*sim.state.plan, ["m01", "m02"]);
}

#[test]
fn rule_36_shrinking_fleet_does_not_remove_members_from_started_waves() {
    let mut sim =
        Simulation::with_fleet(10, Spec::selecting("[{setWeight: 50, pause: 60}, {setWeight: 60, pause: 60}]"));
    sim.settle();
    assert_eq!(sim.applied_members().len(), 5);
    for member in ["m06", "m07", "m08", "m09", "m10"] {
        sim.delete_member(member);
    }
    sim.advance(60);
    assert_eq!(
        sim.decide(),
        [
            "Normal StepStarted: Step 2 of 3 started: 60% covers 5 of 5 clusters (0 new); at most 1 updating at once",
            "Normal PauseStarted: Pause started with 5 clusters healthy: lasts 60s, until 2026-01-01T00:02:00Z",
        ]
    );
}

#[test]
fn rule_36_rejoining_member_waits_for_the_next_wave_and_keeps_its_previous_state() {
    let mut sim = in_first_pause();
    sim.advance(60);
    sim.settle();
    sim.add_member("m02", "test");
    assert_eq!(sim.decide_commands(), ["Observe m02: run 1 v2, previous v1"]);
    sim.add_member("m02", "prod");
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(*sim.state.plan, ["m01", "m02", "m03", "m04"]);
    assert_eq!((sim.started_members().len(), sim.state.phase_of(&"m02".into())), (1, MemberPhase::Observing));
    sim.advance(60);
    assert_eq!(sim.decide_commands(), ["Observe m03: run 1 v2", "Observe m04: run 1 v2"]);
    sim.send_report("m02", ReportOutcome::Observed);
    assert_eq!(sim.decide_commands(), ["Apply m02: run 1 v2 over v2, previous v1"]);
}

#[test]
fn rule_36_members_rejoining_during_a_batched_deselection_wait_for_the_next_step() {
    let count = 2 * MIN_BATCH_SIZE + 6;
    let spec =
        Spec::selecting("[{setWeight: 90, pause: 60}]").with(|spec| spec.max_concurrency = Some("'100%'".to_owned()));
    let mut sim = Simulation::with_fleet(count, spec);
    sim.settle();
    assert_eq!(sim.applied_members().len(), 60);
    let deselected: Vec<String> = (2..=60).map(|number| format!("m{number:02}")).collect();
    for member in &deselected {
        sim.add_member(member, "test");
    }
    assert_eq!(sim.decide_commands().len(), MIN_BATCH_SIZE);
    for member in &deselected {
        sim.add_member(member, "prod");
    }
    sim.decide();
    assert!(sim.applied_members().len() <= 60 - MIN_BATCH_SIZE, "a member that has left waits for the next step");
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", count));
}

#[test]
fn rule_24_step_repeats_with_the_next_member_when_the_last_updated_one_leaves() {
    let mut sim = in_first_pause();
    sim.advance(50);
    sim.delete_member("m01");
    assert_eq!(
        sim.decide(),
        [
            "Normal StepStarted: Step 1 of 3 started: 25% covers 1 of 3 clusters (1 new); at most 1 updating at once",
            "Forget m01",
            "Observe m02: run 1 v2",
            "Warning MemberReleased: Released cluster m01 with revision v2 (app=shop:v2), which no rollback will remove. \
             A revision that is not accepted may be running. Restore it by hand, or select the cluster again. \
             These objects stay: Deployment shop/checkout",
        ]
    );
    assert_eq!(
        sim.settle(),
        [
            "Apply m02: run 1 v2 over v1, previous v1",
            "Normal PauseStarted: Pause started with 1 cluster healthy: lasts 60s, until 2026-01-01T00:01:50Z",
        ],
        "the pause restarts"
    );
}

#[test]
fn rule_24_new_members_start_at_the_first_step_after_all_leave_during_the_soak() {
    let mut sim =
        Simulation::with_fleet(2, Spec::selecting("[{setWeight: 50}]").with(|spec| spec.soak_seconds = Some(60)));
    sim.settle();
    assert_eq!(sim.reason(), "Soak");
    for member in ["m01", "m02"] {
        sim.delete_member(member);
    }
    assert_eq!(sim.decide_commands(), ["Forget m01", "Forget m02"]);
    assert_eq!(sim.reason(), "NoMembersSelected");
    sim.advance(600);
    assert_eq!(sim.decide(), [""; 0], "an empty run never succeeds");
    for member in ["m03", "m04"] {
        sim.add_member(member, "prod");
    }
    assert_eq!(
        sim.decide(),
        [
            "Normal StepStarted: Step 1 of 2 started: 50% covers 1 of 2 clusters (1 new); at most 1 updating at once",
            "Observe m03: run 1 v2",
        ]
    );
}

#[test]
fn rule_01_changed_selection_is_a_membership_event() {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3"], "[{setWeight: 34, pause: 60}]");
    sim.settle();
    sim.edit(|spec| spec.targets = vec!["m2".to_owned(), "m3".to_owned(), "m4".to_owned()]);
    sim.add_member("m4", "prod");
    assert_eq!(sim.decide_commands(), ["Observe m1: run 1 v2, previous v1"]);
    assert_eq!((sim.state.plan.len(), sim.started_members().len()), (3, 1));
    assert_eq!(sim.runs_started(), 1);
}

#[test]
fn rule_36_new_run_withdraws_from_deselected_members() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100}]");
    sim.run_to_completion();
    sim.edit(|spec| {
        spec.image = Some("v3".to_owned());
        spec.targets = vec!["m2".to_owned()];
    });
    assert_eq!(sim.decide_commands(), ["Withdraw m1: run 1 v2 over v1, previous v1", "Observe m2: run 2 v3"]);
}
