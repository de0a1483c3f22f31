//! Rules 36 and 42: the record of a cluster that leaves lives as long as its revision can be rejected.

use crds::ActionKind::{Retry, Rollback};
use crds::{Binding, Phase};
use rollout_core::{FormerMember, WaitingOn};

use crate::simulation::{Simulation, Spec, events};

/// Returns a fleet in which v2 and then v3 have succeeded, with the names of all members but one.
fn fleet(leavers: usize) -> (Simulation, Vec<String>) {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| spec.max_concurrency = Some("100%".to_owned()));
    let mut sim = Simulation::with_fleet(leavers + 1, spec);
    for name in sim.member_names() {
        sim.members.get_mut(name.as_str()).unwrap().binding = Binding { serial: 1, cluster_id: format!("id/{name}") };
    }
    sim.run_to_completion();
    sim.release_image("v3");
    sim.run_to_completion();
    let names = sim.member_names().split_off(1);
    (sim, names)
}

fn relabel(sim: &mut Simulation, names: &[String], env: &str) {
    for name in names {
        sim.set_label(name, "env", env);
    }
    sim.run_to_completion();
}

fn count_remaining(sim: &Simulation) -> usize {
    match sim.waiting_on() {
        Some(WaitingOn::RollbackIncomplete { members, .. }) => members.total,
        other => panic!("{other:?}"),
    }
}

#[test]
fn rule_36_rollback_is_incomplete_until_every_cluster_that_left_has_returned() {
    let (mut sim, leavers) = fleet(40);
    relabel(&mut sim, &leavers, "other");
    sim.apply_action(Rollback, "v3");
    assert_eq!(count_remaining(&sim), 40);
    relabel(&mut sim, &leavers[1..], "prod");
    assert_eq!((sim.phase(), sim.count_running("v3")), (Phase::Failed, 1));
    relabel(&mut sim, &leavers[..1], "prod");
    assert_eq!((sim.phase(), sim.count_running("v2")), (Phase::RolledBack, 41));
    assert!(sim.state.former_members.is_empty());
}

#[test]
fn rule_36_records_are_bounded_and_end_with_the_next_success_or_the_rollout() {
    let (mut sim, leavers) = fleet(1);
    relabel(&mut sim, &leavers, "other");
    let registered = sim.state.former_members.values().next().unwrap().clone();
    assert!(!registered.key().contains('/'));
    for number in 0..1100 {
        let deleted = FormerMember { cluster_id: format!("deleted-{number}"), ..registered.clone() };
        sim.state.former_members.insert(deleted.key(), deleted);
    }
    sim.start_term();
    sim.settle();
    assert_eq!(sim.state.former_members.len(), 1001);
    assert!(sim.state.former_members.contains_key(&registered.key()));

    let mut deleted = sim.clone();
    deleted.deleted = true;
    deleted.settle();
    assert!(deleted.state.is_fully_deleted());
    sim.release_image("v4");
    sim.run_to_completion();
    assert!(sim.state.former_members.is_empty());
}

#[test]
fn rule_42_checkpoint_keeps_64_former_members_and_counts_the_others() {
    let (mut sim, leavers) = fleet(70);
    relabel(&mut sim, &leavers, "other");
    for name in &leavers[..6] {
        sim.delete_member(name);
    }
    sim.settle();
    let lines = sim.lose_and_adopt();
    assert!(events(&lines, "Adopted").concat().contains("no room for the records of 6 clusters"), "{lines:?}");
    sim.apply_action(Rollback, "v3");
    assert_eq!(count_remaining(&sim), 64);
}

#[test]
fn rule_42_every_member_that_is_deselected_before_its_upload_counts() {
    let (mut sim, leavers) = fleet(70);
    for name in &leavers {
        sim.set_unreachable(name);
    }
    sim.lose_and_adopt();
    relabel(&mut sim, &leavers, "other");
    sim.apply_action(Rollback, "v3");
    assert_eq!(count_remaining(&sim), 70);
}

#[test]
fn rule_36_members_that_are_deleted_during_their_update_fit_in_transactions() {
    let (mut sim, leavers) = fleet(30);
    sim.agents.values_mut().for_each(|agent| agent.never_healthy = true);
    sim.release_image("v4");
    for name in &leavers {
        sim.delete_member(name);
    }
    sim.settle();
    assert_eq!(sim.state.former_members.len(), 30);
}

#[test]
fn rule_36_retry_does_not_forget_a_deleted_cluster() {
    let (mut sim, leavers) = fleet(1);
    relabel(&mut sim, &leavers, "other");
    let members = sim.members.clone();
    sim.delete_member("m02");
    sim.apply_action(Rollback, "v3");
    sim.apply_action(Retry, "v3");
    sim.run_to_completion();
    sim.members = members;
    sim.apply_action(Rollback, "v3");
    assert_eq!(count_remaining(&sim), 1);
}

#[test]
fn rule_53_clone_does_not_take_the_record_of_its_original() {
    let (mut sim, leavers) = fleet(1);
    relabel(&mut sim, &leavers, "other");
    sim.add_member("clone", "prod");
    sim.members.get_mut("clone").unwrap().binding = Binding { serial: i64::MAX, cluster_id: "id/m02".to_owned() };
    sim.run_to_completion();
    sim.apply_action(Rollback, "v3");
    assert_eq!(count_remaining(&sim), 1);
}
