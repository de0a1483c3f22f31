//! Rule 35: edge cases of a catch-up to the revision that was accepted before a failed run.

use crds::{ActionKind, Intent, Phase, ReportOutcome, Revision};
use rollout_core::{MemberPhase, Reachability};

use crate::catch_up::rolled_back_after_a_success;
use crate::simulation::{Simulation, Spec, images};

fn images_of(sim: &Simulation, member: &str) -> Option<std::collections::BTreeMap<String, String>> {
    sim.agents[member].live_images.clone()
}

/// Returns a fleet in which m05 has joined and is assigned the accepted revision, whose pods never become ready there.
fn one_catching_up() -> Simulation {
    let mut sim = rolled_back_after_a_success();
    sim.add_member("m05", "prod");
    sim.agents.get_mut("m05").unwrap().never_healthy = true;
    sim.settle();
    assert_eq!(sim.assignments["m05"].spec.intent, Intent::Apply);
    sim
}

/// Returns the fleet of `one_catching_up` after m05 has failed and m06 has joined.
fn held() -> Simulation {
    let mut sim = one_catching_up();
    sim.run_to_completion();
    sim.agents.get_mut("m05").unwrap().never_healthy = false;
    sim.add_member("m06", "prod");
    sim.run_to_completion();
    assert_eq!((images_of(&sim, "m05"), images_of(&sim, "m06")), (Some(images("v1")), Some(images("v1"))));
    sim
}

fn retry_catch_up(sim: &mut Simulation) -> String {
    let accepted = sim.state.accepted_revision().cloned().unwrap();
    sim.submit_action_with(ActionKind::Retry, |action| action.revision = accepted)
}

fn catch_up_failures(sim: &Simulation) -> usize {
    sim.state.accepted_run().map_or(0, rollout_core::Run::failures)
}

#[test]
fn rule_35_new_member_that_rolls_back_late_catches_up_on_that_report() {
    let mut sim =
        Simulation::with_fleet(4, Spec::selecting("[{setWeight: 10}]").with(|spec| spec.deadline_seconds = Some(30)));
    sim.run_to_completion();
    sim.add_member("m00", "prod");
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    for _ in 0..4 {
        sim.advance(31);
        sim.decide();
    }
    assert_eq!(sim.reason(), "RollbackIncomplete");
    assert!(sim.decider_is_incremental());
    sim.run_to_completion();
    assert_eq!(images_of(&sim, "m00"), Some(images("v2")));
}

#[test]
fn rule_35_member_catching_up_is_evaluated_while_the_spec_is_invalid() {
    let mut sim = one_catching_up();
    sim.edit(|spec| spec.steps = "[{setWeight: 101}]".to_owned());
    sim.run_to_completion();
    assert_eq!(
        (sim.reason(), sim.state_of("m05")),
        ("Invalid", "RolledBack: Rolled back to the previous state: app=shop:v1".to_owned())
    );
    assert_eq!(images_of(&sim, "m05"), Some(images("v1")));
}

#[test]
fn rule_35_invalid_spec_blocks_new_assignments_but_reports_are_processed() {
    let mut sim = one_catching_up();
    sim.agents.get_mut("m05").unwrap().never_healthy = false;
    sim.edit(|spec| spec.steps = "[{setWeight: 101}]".to_owned());
    sim.add_member("m06", "prod");
    sim.run_to_completion();
    assert!(matches!(sim.state.members["m05"].phase, MemberPhase::Healthy { .. }));
    assert!(!sim.assignments.contains_key("m06"));
}

#[test]
fn rule_35_catch_up_continues_while_a_retry_cannot_start() {
    let mut sim = one_catching_up();
    sim.edit(|spec| spec.targets = vec!["absent".to_owned()]);
    sim.submit_action(ActionKind::Retry);
    sim.edit(|spec| spec.max_failures = Some("1".to_owned()));
    sim.add_member("m06", "prod");
    sim.run_to_completion();
    assert_eq!(sim.reason(), "TargetMissing");
    assert_eq!((images_of(&sim, "m05"), images_of(&sim, "m06")), (Some(images("v1")), Some(images("v2"))));
    sim.edit(|spec| spec.targets.clear());
    sim.settle();
    assert_eq!(sim.runs_started(), 3);
}

#[test]
fn rule_35_catch_up_works_after_any_number_of_failed_runs() {
    let mut sim = rolled_back_after_a_success();
    sim.edit(|spec| spec.history_limit = Some(1));
    for tag in ["bad2", "bad3", "bad4"] {
        sim.edit(|spec| spec.image = Some(tag.to_owned()));
        sim.run_to_completion();
    }
    let numbers: Vec<i64> = sim.state.history.runs.iter().map(|past| past.number.get()).collect();
    assert_eq!(numbers, [1, 4, 5], "the accepted run is retained in addition to the limit");
    sim.add_member("m05", "prod");
    sim.run_to_completion();
    assert_eq!(images_of(&sim, "m05"), Some(images("v2")));
}

#[test]
fn rule_35_catch_up_over_budget_reports_its_hold_and_keeps_the_phase_of_the_latest_run() {
    let mut sim = one_catching_up();
    let mut lines = sim.run_to_completion();
    sim.add_member("m08", "prod");
    lines.extend(sim.run_to_completion());
    let text = "Catch-up to the previously accepted revision on hold: 1 cluster failed (m05), 0 allowed: cluster m05 made no progress for 30s. The update of 2 clusters waits for a higher maxFailures or a new revision. To retry, run: kubectl clusterrollout retry checkout --revision 2821cde --reason REASON --catch-up";
    let held_events: Vec<&String> = lines.iter().filter(|line| line.contains("CatchUpHeld")).collect();
    assert_eq!(held_events.len(), 1, "{lines:#?}");
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    let degraded = sim.summary().conditions.remove(4);
    assert_eq!(degraded.reason, "RolledBack");
    assert!(degraded.message.ends_with(text), "{}", degraded.message);
    assert_eq!(sim.state_of("m05"), "RolledBack: Rolled back to the previous state: app=shop:v1");
    assert_eq!(sim.state_of("m08"), "Deferred: Update to the accepted revision deferred: the catch-up is on hold");
    let raised: Vec<_> = sim.state.header.alerts.0.iter().filter(|raised| raised.until.is_none()).collect();
    assert!(raised.iter().any(|raised| raised.key.reason == Some(crds::Reason::CatchUpHeld)), "{raised:?}");
    // The event is not repeated until the hold ends and recurs.
    sim.edit(|spec| spec.max_failures = Some("2".to_owned()));
    let lines = sim.run_to_completion();
    assert!(!lines.iter().any(|line| line.contains("CatchUpHeld")), "{lines:#?}");
    assert_eq!((images_of(&sim, "m08"), sim.state_of("m08")), (Some(images("v2")), String::new()));
    let degraded = sim.summary().conditions.remove(4);
    assert!(!degraded.message.contains("Catch-up"), "{}", degraded.message);
}

#[test]
fn rule_32_and_35_manual_mode_names_the_member_that_holds_the_catch_up() {
    let mut sim = rolled_back_after_a_success();
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.add_member("m05", "prod");
    sim.agents.get_mut("m05").unwrap().never_healthy = true;
    sim.settle();
    sim.add_member("m06", "prod");
    let lines = sim.run_to_completion();
    let held = "Warning ProgressDeadlineExceeded: Users may be affected. Progress deadline (30s) exceeded on cluster m05: Progressing.";
    assert!(lines.iter().any(|line| line.starts_with(held)), "{lines:#?}");
    let degraded = sim.summary().conditions.remove(4);
    assert!(degraded.message.contains("cluster m05: Progressing."), "{}", degraded.message);
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    sim.agents.get_mut("m05").unwrap().never_healthy = false;
    sim.run_to_completion();
    assert_eq!((images_of(&sim, "m05"), images_of(&sim, "m06")), (Some(images("v2")), Some(images("v2"))));
}

#[test]
fn rule_35_and_43_catch_up_is_suspended_while_the_hub_is_restored() {
    let mut sim = one_catching_up();
    let before = Spec { generation: 1, ..sim.spec.clone() };
    sim.restore_hub(before);
    let lines = sim.run_to_completion();
    assert!(lines[0].starts_with("Warning HubRestored"), "{lines:#?}");
    assert!(!lines.iter().any(|line| line.starts_with("Observe") || line.starts_with("Apply")), "{lines:#?}");
    assert_eq!((sim.reason(), catch_up_failures(&sim)), ("HubRestored", 1), "a failed member still rolls back");
    sim.resolve_hold(ActionKind::AcceptHub);
    sim.run_to_completion();
    assert_eq!((catch_up_failures(&sim), images_of(&sim, "m05")), (1, Some(images("v1"))));
}

#[test]
fn rule_33_and_35_retry_of_the_accepted_revision_lifts_the_hold() {
    let mut sim = held();
    let retry = retry_catch_up(&mut sim);
    let lines = sim.run_to_completion();
    assert_eq!(sim.outcome_of(&retry), "Applied: Revision v2 is applied again to cluster m05.", "{lines:#?}");
    assert_eq!((images_of(&sim, "m05"), images_of(&sim, "m06")), (Some(images("v2")), Some(images("v2"))));
    assert_eq!((catch_up_failures(&sim), sim.runs_started()), (0, 2));
    assert_eq!(
        (sim.phase(), sim.state.header.revisions.quarantined().count()),
        (Phase::RolledBack, 1),
        "nothing else is retried"
    );
    let second_retry = retry_catch_up(&mut sim);
    sim.decide();
    assert!(sim.outcome_of(&second_retry).starts_with("Rejected: "), "{}", sim.outcome_of(&second_retry));
}

#[test]
fn rule_33_retry_of_the_accepted_revision_is_rejected_without_a_catch_up() {
    let mut sim = rolled_back_after_a_success();
    let unknown = sim.submit_action_with(ActionKind::Retry, |action| action.revision = Revision("unknown".into()));
    let late = sim.submit_action_with(ActionKind::Retry, |action| action.run = 1);
    sim.decide();
    for retry in [unknown, late] {
        assert!(sim.outcome_of(&retry).starts_with("Rejected: "), "{}", sim.outcome_of(&retry));
    }
}

#[test]
fn rule_33_retry_while_paused_waits_until_unpaused() {
    let mut sim = held();
    sim.edit(|spec| spec.paused = true);
    retry_catch_up(&mut sim);
    sim.run_to_completion();
    assert_eq!(images_of(&sim, "m05"), Some(images("v1")));
    sim.edit(|spec| spec.paused = false);
    sim.run_to_completion();
    assert_eq!(images_of(&sim, "m05"), Some(images("v2")));
}

/// Returns a rolled-back fleet in which m02 was skipped in the run of `image` because it had no workload.
fn skipped(image: &str) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 50}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("'100%'".to_owned());
        spec.if_missing = Some("Skip".to_owned());
    });
    let mut sim = Simulation::with_fleet(4, spec);
    let remove_workload = |sim: &mut Simulation| sim.agents.get_mut("m02").unwrap().live_images = None;
    if image == "v2" {
        remove_workload(&mut sim);
    }
    sim.run_to_completion();
    remove_workload(&mut sim);
    if image == "bad" {
        sim.edit(|spec| spec.image = Some("bad".to_owned()));
        sim.run_to_completion();
    } else {
        sim.edit(|spec| (spec.image, spec.steps) = (Some("bad".to_owned()), "[{setWeight: 20}]".to_owned()));
        sim.run_to_completion();
    }
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_eq!(sim.state.members["m02"].phase, MemberPhase::Skipped);
    sim
}

#[test]
fn rule_21_and_35_skipped_member_catches_up_once_it_has_the_workload() {
    for run in ["v2", "bad"] {
        let mut sim = skipped(run);
        sim.run_to_completion();
        assert_eq!(images_of(&sim, "m02"), None, "the workload is still missing");
        sim.agents.get_mut("m02").unwrap().live_images = Some(images("v1"));
        sim.send_report("m02", ReportOutcome::Observed);
        sim.run_to_completion();
        assert_eq!((images_of(&sim, "m02"), sim.phase()), (Some(images("v2")), Phase::RolledBack), "skipped in {run}");
        assert_eq!(sim.summary().status.counts.skipped, 0);
    }
}

#[test]
fn rule_35_and_36_reselected_member_catches_up_despite_unacknowledged_withdrawal() {
    let mut sim = rolled_back_after_a_success();
    sim.add_member("m04", "test");
    assert_eq!(sim.decide_commands(), ["Withdraw m04: run 2 bad"]);
    sim.add_member("m04", "prod");
    sim.set_unreachable("m04");
    sim.run_to_completion();
    assert_eq!((sim.assignments["m04"].spec.intent, sim.assignments["m04"].spec.rollout.run), (Intent::Observe, 1));
    sim.set_reachability("m04", Reachability::Reachable);
    sim.run_to_completion();
    assert_eq!(sim.state_of("m04"), "");
    assert!(matches!(sim.state.members["m04"].phase, MemberPhase::Healthy { .. }));
}

#[test]
fn rule_28_and_35_failures_of_removed_members_still_count() {
    let mut sim = held();
    for member in ["m05", "m06"] {
        sim.add_member(member, "test");
    }
    sim.run_to_completion();
    assert_eq!((sim.state.members.contains_key("m05"), catch_up_failures(&sim)), (false, 1));
    sim.add_member("m07", "prod");
    sim.run_to_completion();
    assert_eq!((images_of(&sim, "m07"), sim.phase()), (Some(images("v1")), Phase::RolledBack));
    let retry = retry_catch_up(&mut sim);
    sim.run_to_completion();
    assert_eq!(sim.outcome_of(&retry), "Applied: Failures of removed clusters no longer count.");
    assert_eq!(images_of(&sim, "m07"), Some(images("v2")));
}

#[test]
fn rule_42_restored_store_counts_members_catching_up_from_their_uploads() {
    let mut sim = rolled_back_after_a_success();
    let backup = sim.backup();
    for member in ["m05", "m06", "m07"] {
        sim.add_member(member, "prod");
    }
    sim.decide();
    sim.send_reports(&["m05", "m06"], ReportOutcome::Observed);
    sim.decide();
    sim.send_reports(&["m05", "m06"], ReportOutcome::Progressing);
    sim.decide();
    sim.restore(backup);
    sim.upload_all();
    while sim.decide() != [""; 0] || sim.more {}
    assert_eq!(sim.phase(), Phase::RolledBack);
    let applied = ["m05", "m06", "m07"]
        .map(|name| sim.assignments.get(name).is_some_and(|one| one.spec.intent == crds::Intent::Apply));
    assert_eq!(applied, [true, true, false], "the concurrency limit is reached");
    sim.run_to_completion();
    for member in ["m05", "m06", "m07"] {
        assert_eq!(images_of(&sim, member), Some(images("v2")), "{member}");
    }
}

#[test]
fn rule_42_restored_store_counts_failures_after_the_backup() {
    for failed_after_backup in [false, true] {
        let mut sim = one_catching_up();
        let (before, mut after) = (sim.backup(), held());
        sim.run_to_completion();
        let backup = if failed_after_backup { before } else { after.backup() };
        after.restore(backup);
        after.upload_all();
        after.run_to_completion();
        assert_eq!(
            (catch_up_failures(&after), images_of(&after, "m05")),
            (1, Some(images("v1"))),
            "failed after the backup: {failed_after_backup}"
        );
        assert_eq!(images_of(&after, "m06"), Some(images("v1")), "over budget");
    }
}

#[test]
fn rule_42_restored_store_does_not_reassign_member_that_failed_an_unknown_catch_up() {
    let mut sim = rolled_back_after_a_success();
    let backup = sim.backup();
    sim.add_member("m05", "prod");
    sim.agents.get_mut("m05").unwrap().never_healthy = true;
    sim.run_to_completion();
    sim.restore(backup);
    sim.upload_all();
    sim.run_to_completion();
    assert_eq!((catch_up_failures(&sim), sim.assignments["m05"].spec.intent), (1, Intent::Rollback));
}
