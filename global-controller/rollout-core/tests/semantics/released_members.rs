//! Rules 36 and 42: the hub speaks only for the clusters that it manages now.

use crds::ActionKind::{Abort, Rollback};
use crds::{Intent, Phase, ReportOutcome};
use rollout_core::Reachability;

use crate::simulation::policies::freeze;
use crate::simulation::{Simulation, Spec, events, images};

/// Returns the members m1 to m3, on which v2 and then v3 have succeeded.
fn fleet() -> Simulation {
    let mut sim = Simulation::new(Spec::selecting("[{setWeight: 30, pause: 60}]"), &["m1", "m2", "m3"]);
    sim.run_to_completion();
    sim.release_image("v3");
    sim.run_to_completion();
    sim
}

fn set_selected(sim: &mut Simulation, name: &str, is_selected: bool) -> Vec<String> {
    sim.set_label(name, "env", if is_selected { "prod" } else { "other" });
    sim.settle()
}

#[test]
fn rule_36_released_cluster_gets_one_event_and_is_forgotten() {
    for is_deleted in [false, true] {
        let mut sim = fleet();
        if is_deleted {
            sim.delete_member("m3");
        }
        let released = events(&set_selected(&mut sim, "m3", false), "MemberReleased");
        assert_eq!(released.len(), 1, "{released:?}");
        assert!(["m3", "v3", "Deployment shop/checkout"].iter().all(|text| released[0].contains(text)), "{released:?}");
        assert!(!released[0].contains("not accepted"), "{released:?}");
        assert!(!sim.state.members.contains_key("m3"));

        let lines = sim.apply_action(Rollback, "v3");
        assert_eq!(events(&lines, "MemberReleased"), [""; 0]);
        assert_eq!((sim.phase(), sim.count_running("v2")), (Phase::RolledBack, 2));
    }
}

#[test]
fn rule_36_cluster_that_is_deleted_during_its_update_is_named_with_both_revisions() {
    let mut sim = fleet();
    sim.agents.get_mut("m1").unwrap().never_healthy = true;
    sim.release_image("v4");
    sim.send_report("m1", ReportOutcome::Progressing);
    sim.delete_member("m1");
    let released = events(&sim.settle(), "MemberReleased").concat();
    assert!(["v3", "v4", "not accepted"].iter().all(|text| released.contains(text)), "{released}");
}

#[test]
fn rule_36_deselected_cluster_rolls_back_with_its_run_even_after_a_store_loss() {
    let mut sim = fleet();
    sim.release_image("v4");
    assert_eq!(events(&set_selected(&mut sim, "m1", false), "MemberReleased"), [""; 0]);
    sim.lose_and_adopt();
    let lines = sim.apply_action(Abort, "v4");
    assert_eq!((sim.phase(), sim.count_running("v3")), (Phase::RolledBack, 3));
    assert_eq!(events(&lines, "MemberReleased").len(), 1, "{lines:?}");
}

#[test]
fn rule_36_cluster_that_returns_with_a_rejected_revision_gets_the_accepted_one_after_a_freeze() {
    let mut sim = fleet();
    set_selected(&mut sim, "m3", false);
    sim.apply_action(Rollback, "v3");
    sim.set_policies([freeze()]);
    set_selected(&mut sim, "m3", true);
    sim.run_for(600);
    assert_eq!(sim.count_running("v3"), 1);
    assert!(sim.state_of("m3").starts_with("Frozen"), "{}", sim.state_of("m3"));
    sim.set_policies([]);
    sim.settle();
    assert_eq!((sim.phase(), sim.count_running("v2")), (Phase::RolledBack, 3));
}

#[test]
fn rule_42_rollback_is_incomplete_until_every_selected_member_has_reported() {
    for is_deselected in [false, true] {
        let mut sim = fleet();
        sim.set_unreachable("m3");
        sim.lose_and_adopt();
        sim.apply_action(Rollback, "v3");
        assert_eq!((sim.phase(), sim.reason()), (Phase::Failed, "RollbackIncomplete"));
        assert!(["m3", "store was lost"].iter().all(|text| sim.message().contains(text)), "{}", sim.message());
        if is_deselected {
            set_selected(&mut sim, "m3", false);
            assert_eq!((sim.phase(), sim.count_running("v3")), (Phase::RolledBack, 1));
        }
        // The assignment that it uploads has its previous state, so even a deselected member rolls back.
        sim.set_reachability("m3", Reachability::Reachable);
        sim.upload("m3");
        sim.settle();
        assert_eq!((sim.phase(), sim.count_running("v2")), (Phase::RolledBack, 3));
    }
}

#[test]
fn rule_42_rollback_that_was_complete_before_the_loss_waits_for_no_report() {
    let mut sim = fleet();
    sim.apply_action(Rollback, "v3");
    sim.set_unreachable("m3");
    sim.lose_and_adopt();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_42_member_that_was_deselected_for_a_while_must_still_report() {
    let mut sim = fleet();
    sim.set_unreachable("m3");
    sim.lose_and_adopt();
    set_selected(&mut sim, "m3", false);
    set_selected(&mut sim, "m3", true);
    sim.apply_action(Rollback, "v3");
    assert_eq!(sim.reason(), "RollbackIncomplete");
}

#[test]
fn rule_42_member_that_never_connects_delays_no_rollback_unless_the_store_was_lost() {
    let mut sim = fleet();
    sim.add_member("m4", "prod");
    sim.set_unreachable("m4");
    sim.members.get_mut("m4").unwrap().uploaded = false;
    sim.apply_action(Rollback, "v3");
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_36_clusters_that_leave_together_share_events() {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| spec.max_concurrency = Some("100%".to_owned()));
    let mut sim = Simulation::with_fleet(26, spec);
    sim.run_to_completion();
    let leavers = sim.member_names().split_off(1);
    for name in &leavers {
        sim.delete_member(name);
    }
    let released = events(&sim.settle(), "MemberReleased");
    assert_eq!(released.len(), 3, "{released:?}");
    assert!(leavers.iter().all(|name| released.concat().contains(name)), "{released:?}");
}

#[test]
fn rule_36_cluster_that_is_selected_again_during_its_run_does_not_pass_a_freeze() {
    let mut sim = fleet();
    sim.release_image("v4");
    let applied_hash = sim.reports["m1"].applied_hash.clone();
    assert!(applied_hash.is_some());
    set_selected(&mut sim, "m1", false);
    sim.agents.get_mut("m1").unwrap().live_images = Some(images("v3"));
    sim.settle();
    // A real agent keeps this hash through all assignments of one revision.
    sim.reports.get_mut("m1").unwrap().applied_hash = applied_hash;
    sim.set_policies([freeze()]);
    set_selected(&mut sim, "m1", true);
    sim.advance(60);
    sim.decide();
    sim.decide();
    assert!(sim.state_of("m1").starts_with("Frozen"), "{}", sim.state_of("m1"));
    assert_eq!(sim.assignments["m1"].spec.intent, Intent::Observe);
}
