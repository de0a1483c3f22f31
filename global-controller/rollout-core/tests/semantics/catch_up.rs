//! Rule 35: after a success, members that join get the accepted revision, and the others are unchanged.

use crds::{Phase, ReportOutcome};
use rollout_core::Reachability;

use crate::simulation::{Simulation, Spec, images};

/// Returns m01 to m04 running v2, with a `maxConcurrency` of 2 and a 30s progress deadline.
fn succeeded() -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("2".to_owned());
    });
    let mut sim = Simulation::with_fleet(4, spec);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
    sim
}

#[test]
fn rule_35_new_members_get_the_accepted_revision_within_the_concurrency_limit() {
    let mut sim = succeeded();
    for member in ["m05", "m06", "m07"] {
        sim.add_member(member, "prod");
    }
    assert_eq!(
        sim.decide(),
        [
            "Observe m05: run 1 v2",
            "Observe m06: run 1 v2",
            "Observe m07: run 1 v2",
            "Normal CatchUpStarted: Catch-up started on 3 clusters (m05, m06, m07): applying accepted revision v2 from run 1",
        ]
    );
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "Observation"));
    sim.send_reports(&["m05", "m06", "m07"], ReportOutcome::Observed);
    assert_eq!(sim.decide_commands().len(), 2);
    sim.send_report("m05", ReportOutcome::Healthy);
    assert_eq!(sim.decide_commands(), ["Apply m07: run 1 v2 over v1, previous v1"]);
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", 7));
}

#[test]
fn rule_35_catch_up_over_budget_holds_without_rolling_back_the_fleet() {
    let mut sim = succeeded();
    for member in ["m05", "m06", "m07"] {
        sim.add_member(member, "prod");
        sim.agents.get_mut(member).unwrap().never_healthy = member != "m07";
    }
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "CatchUpHeld"));
    assert_eq!(
        sim.message(),
        "Catch-up on hold: 2 clusters failed (m05, m06), 0 allowed: cluster m05 made no progress for 30s. The update of 1 cluster waits for a higher maxFailures or a new revision. To retry, run: kubectl clusterrollout retry checkout --revision 2821cde --reason REASON"
    );
    let images_of = |sim: &Simulation, member: &str| sim.agents[member].live_images.clone();
    assert_eq!((images_of(&sim, "m05"), images_of(&sim, "m07")), (Some(images("v1")), Some(images("v1"))));
    assert_eq!((images_of(&sim, "m04"), images_of(&sim, "m06")), (Some(images("v2")), Some(images("v1"))));
    assert_eq!(sim.state.header.revisions.quarantined().count(), 0);
    sim.edit(|spec| spec.max_failures = Some("2".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.reason(), images_of(&sim, "m07")), ("done", Some(images("v2"))));
}

#[test]
fn rule_35_pause_and_unreachable_hub_hold_the_catch_up() {
    let mut sim = succeeded();
    sim.add_member("m05", "prod");
    sim.edit(|spec| spec.paused = true);
    assert_eq!((sim.decide_commands(), sim.reason()), (vec![], "Paused"));
    sim.edit(|spec| spec.paused = false);
    sim.hub_fresh = false;
    assert_eq!((sim.decide_commands(), sim.reason()), (vec![], "HubUnreachable"));
    sim.hub_fresh = true;
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", 5));
}

#[test]
fn rule_35_new_members_get_nothing_during_or_after_first_rollback() {
    let mut sim = crate::rollback::two_of_three_failed();
    sim.decide();
    sim.add_member("m09", "prod");
    assert_eq!(sim.decide(), [""; 0]);
    sim.set_reachability("m04", Reachability::Reachable);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert!(!sim.assignments.contains_key("m09"), "the revision is quarantined and none is accepted");
}

#[test]
fn rule_13_caught_up_member_rolls_back_to_the_accepted_revision() {
    let mut sim = succeeded();
    sim.add_member("m05", "prod");
    sim.run_to_completion();
    sim.edit(|spec| {
        spec.image = Some("bad".to_owned());
        spec.max_concurrency = Some("'100%'".to_owned());
    });
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_eq!(sim.agents["m05"].live_images, Some(images("v2")));
}

#[test]
fn rule_35_new_members_catch_up_while_the_next_run_cannot_start() {
    let mut sim = succeeded();
    let named = |spec: &mut Spec, image: &str, targets: &[&str]| {
        spec.image = Some(image.to_owned());
        spec.targets = targets.iter().map(|name| (*name).to_owned()).collect();
    };
    sim.edit(|spec| named(spec, "v3", &["absent"]));
    sim.add_member("m05", "prod");
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Pending, "TargetMissing"));
    assert_eq!(sim.agents["m05"].live_images, Some(images("v2")));
    sim.edit(|spec| named(spec, "v3", &[]));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.agents["m05"].live_images.clone()), ("done", Some(images("v3"))));
}

#[test]
fn rule_35_quarantined_revision_in_spec_does_not_block_catch_up() {
    let mut sim = succeeded();
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.run_to_completion();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.add_member("m05", "prod");
    sim.run_to_completion();
    assert_eq!(sim.reason(), "Quarantined");
    assert_eq!(sim.agents["m05"].live_images, Some(images("v3")));
}

/// Returns m01 to m04 with v2 accepted and m03 unreachable since before that run. A bad revision was then rolled back.
pub fn rolled_back_after_a_success() -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("2".to_owned());
        spec.max_unreachable = Some("1".to_owned());
    });
    let mut sim = Simulation::with_fleet(4, spec);
    sim.set_unreachable("m03");
    sim.run_to_completion();
    assert_eq!(sim.reason(), "Deferred");
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    sim
}

#[test]
fn rule_35_new_and_deferred_members_get_the_accepted_revision_after_rollback() {
    let mut sim = rolled_back_after_a_success();
    sim.add_member("m05", "prod");
    sim.add_member("m06", "prod");
    sim.set_reachability("m03", Reachability::Reachable);
    let lines = sim.run_to_completion();
    let reported: Vec<&String> = lines.iter().filter(|line| line.ends_with("drift reported")).collect();
    assert_eq!(reported.len(), 3, "drift is not repaired after a rollback: {lines:#?}");
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"), "the status still describes the run");
    let named: Vec<_> = sim.summary().status.clusters.into_iter().map(|cluster| cluster.state).collect();
    assert!(!named.contains(&"Observing".to_owned()), "{named:?}");
    for member in ["m01", "m02", "m03", "m04", "m05", "m06"] {
        assert_eq!(sim.agents[member].live_images, Some(images("v2")), "{member}");
    }
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", 6));
}

#[test]
fn rule_35_catch_up_failure_rolls_back_only_that_member_and_holds_over_budget() {
    let mut sim = rolled_back_after_a_success();
    for member in ["m05", "m06", "m07"] {
        sim.add_member(member, "prod");
        sim.agents.get_mut(member).unwrap().never_healthy = true;
    }
    sim.run_to_completion();
    let catch_up = sim.state.accepted_run().unwrap();
    assert!(catch_up.stage().exceeds_budget(), "{catch_up:?}");
    for member in ["m05", "m06", "m07"] {
        assert_eq!(sim.agents[member].live_images, Some(images("v1")), "{member}");
    }
    assert_eq!(sim.agents["m01"].live_images, Some(images("v2")));
    assert_eq!(sim.state.header.revisions.quarantined().count(), 1, "the accepted revision is not quarantined");
}

#[test]
fn rule_35_pause_holds_catch_up_and_deselected_member_is_withdrawn() {
    let mut sim = rolled_back_after_a_success();
    sim.edit(|spec| spec.paused = true);
    sim.add_member("m05", "prod");
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.edit(|spec| spec.paused = false);
    sim.run_to_completion();
    assert_eq!(sim.agents["m05"].live_images, Some(images("v2")));
    sim.add_member("m05", "test");
    assert_eq!(sim.decide_commands(), ["Withdraw m05: run 1 v2 over v1, previous v1"]);
    sim.settle();
    assert!(!sim.state.members.contains_key("m05"));
}

#[test]
fn rule_35_reselected_member_catches_up_after_its_withdrawal() {
    let mut sim = rolled_back_after_a_success();
    sim.add_member("m04", "test");
    assert_eq!(sim.decide_commands(), ["Withdraw m04: run 2 bad"]);
    sim.add_member("m04", "prod");
    sim.run_to_completion();
    assert_eq!(sim.assignments["m04"].spec.rollout.run, 1);
    assert_eq!((sim.agents["m04"].live_images.clone(), sim.reason()), (Some(images("v2")), "Quarantined"));
}

/// The second bad run observes a manual change made after the first, and rolls back to it.
#[test]
fn rule_22_and_35_manual_change_after_rollback_is_not_caught_up() {
    let mut sim = rolled_back_after_a_success();
    sim.agents.get_mut("m01").unwrap().live_images = Some(images("hotfix"));
    sim.edit(|spec| spec.image = Some("bad2".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    assert_eq!(sim.agents["m01"].live_images, Some(images("hotfix")));
    assert_eq!(sim.assignments["m01"].spec.intent, crds::Intent::Rollback);
}

#[test]
fn rule_35_and_37_member_skipped_in_the_accepted_run_catches_up_later() {
    let mut sim = succeeded();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.members.get_mut("m04").unwrap().cordoned = true;
    sim.run_to_completion();
    assert_eq!(sim.agents["m04"].live_images, Some(images("v2")));
    sim.edit(|spec| spec.image = Some("bad3".to_owned()));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    sim.members.get_mut("m04").unwrap().cordoned = false;
    sim.run_to_completion();
    assert_eq!(sim.agents["m04"].live_images, Some(images("v3")));
}

#[test]
fn rule_02_and_35_label_change_does_not_trigger_catch_up() {
    let mut sim = rolled_back_after_a_success();
    let other = "[{clusterSelector: {matchLabels: {region: east}}, images: {app: 'shop:v3-east'}}]";
    sim.edit(|spec| (spec.image, spec.overrides) = (Some("v3".to_owned()), Some(other.to_owned())));
    sim.run_to_completion();
    sim.set_label("m01", "region", "east");
    sim.edit(|spec| spec.image = Some("bad2".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.agents["m01"].live_images.clone()), (Phase::RolledBack, Some(images("v3"))));
}

#[test]
fn rule_13_member_caught_up_after_rollback_rolls_back_to_the_accepted_revision() {
    let mut sim = rolled_back_after_a_success();
    sim.add_member("m05", "prod");
    sim.run_to_completion();
    sim.edit(|spec| {
        spec.image = Some("bad2".to_owned());
        spec.max_concurrency = Some("'100%'".to_owned());
    });
    sim.run_to_completion();
    assert_eq!(sim.agents["m05"].live_images, Some(images("v2")));
}
