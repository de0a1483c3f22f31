//! The size limit of a decision. Several smaller decisions must have the same result as one large one.

use std::collections::BTreeSet;

use crds::ReportOutcome;
use rollout_core::{MIN_BATCH_SIZE, RunNumber};

use crate::simulation::{Simulation, Spec};

fn fleet(count: usize) -> Simulation {
    Simulation::with_fleet(
        count,
        Spec::selecting("[{setWeight: 100}]").with(|spec| spec.max_concurrency = Some("'100%'".to_owned())),
    )
}

/// Decides until no work remains, and returns the number of members that each decision changed. Omits decisions that
/// only acquire claims.
fn batches(sim: &mut Simulation) -> Vec<usize> {
    let mut sizes = Vec::new();
    loop {
        let decision = sim.propose();
        let size = decision.changed_members.len();
        sizes.extend((size > 0).then_some(size));
        let more = decision.has_more;
        sim.commit(decision);
        if !more {
            return sizes;
        }
    }
}

#[test]
fn decision_changes_at_most_30_members_and_sets_more() {
    let mut sim = fleet(70);
    assert_eq!(batches(&mut sim), [30, 30, 10]);
    sim.send_reports(&sim.member_names(), ReportOutcome::Observed);
    let changed: usize = batches(&mut sim).iter().sum();
    assert!(changed >= 70, "{changed} changes");
    assert_eq!(sim.applied_members().len(), 70);
    sim.send_reports(&sim.member_names(), ReportOutcome::Healthy);
    assert_eq!(batches(&mut sim), [30, 30, 10]);
    assert_eq!(sim.reason(), "done");
}

#[test]
fn exactly_30_members_fit_in_one_decision() {
    let mut sim = fleet(MIN_BATCH_SIZE);
    assert_eq!(batches(&mut sim), [MIN_BATCH_SIZE]);
}

#[test]
fn nothing_is_concluded_while_work_remains() {
    let mut sim = fleet(40);
    sim.settle();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.settle();
    assert_eq!(sim.state.header.settled_run, RunNumber::new(2));
    sim.send_reports(&sim.member_names(), ReportOutcome::Progressing);
    let first = sim.propose();
    assert!(first.has_more && first.changed_members.len() == MIN_BATCH_SIZE);
    assert_eq!(batches(&mut sim), [30, 10]);
}

#[test]
fn rule_34_large_deletion_releases_the_finalizer_after_the_last_batch() {
    let mut sim = fleet(70);
    sim.settle();
    sim.deleted = true;
    assert_eq!(batches(&mut sim), [30, 30, 10]);
    assert!(!sim.state.header.finalizer_released);
    assert_eq!(sim.decide_commands(), ["ReleaseFinalizer"]);
    sim.reconcile_agents();
    assert_eq!(batches(&mut sim), [30, 30, 10]);
    assert!(sim.state.is_fully_deleted());
}

#[test]
fn rule_36_many_deleted_members_are_forgotten_in_batches() {
    let mut sim = fleet(70);
    sim.settle();
    sim.members = rollout_core::Map::new();
    let mut forgotten = BTreeSet::new();
    for _ in 0..4 {
        forgotten.extend(sim.decide_commands());
    }
    assert_eq!(forgotten.len(), 70);
    assert_eq!((sim.state.members.len(), sim.state.plan.len()), (0, 0));
}
