//! Rule 78: the authors of the changes that agents report.

use crds::ActionKind::{Abort, Retry, Rollback};
use crds::{Author, ChangeKind, ChangeLog, ClusterChange, Intent};
use rollout_core::{Provenance, attribute_change};

use crate::simulation::{Simulation, Spec};

fn user(name: &str) -> Author {
    Author::User(name.to_owned())
}

/// Returns two members on which Dan's revision v2 has succeeded. All actions are Alice's.
fn succeeded() -> Simulation {
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.deadline_seconds = Some(30));
    let mut sim = Simulation::with_fleet(2, spec);
    release(&mut sim, "v2", user("dan"));
    sim.run_to_completion();
    sim
}

fn release(sim: &mut Simulation, tag: &str, author: Author) {
    sim.hub.provenance = Some(Provenance { author, change_cause: Some("sale".to_owned()) });
    sim.release_image(tag);
}

/// Attributes the change that carries out the member's assignment now.
fn change_on(sim: &Simulation, member: &str) -> ClusterChange {
    let (inputs, mut log) = (sim.inputs(), ChangeLog::default());
    let spec = &inputs.assignments[member];
    let kind = if spec.intent == Intent::Rollback { ChangeKind::Rollback } else { ChangeKind::Update };
    log.push(spec, kind, "", inputs.now.as_millis());
    attribute_change(&sim.state, &member.into(), log.entries.remove(0))
}

#[track_caller]
fn assert_change(sim: &Simulation, member: &str, kind: ChangeKind, author: &Author) -> String {
    let change = change_on(sim, member);
    assert_eq!((change.kind, &change.author), (kind, author), "{change:?}");
    change.notes.join("; ")
}

#[test]
fn rule_78_queued_revision_keeps_its_author_and_inherits_no_change_cause() {
    let mut sim = succeeded();
    sim.edit(|spec| spec.queue = true);
    release(&mut sim, "v3", user("eve"));
    release(&mut sim, "v4", user("fay"));
    release(&mut sim, "v4", Author::Unknown);
    assert_eq!(assert_change(&sim, "m01", ChangeKind::Update, &user("eve")), "");
    sim.run_to_completion();
    let change = change_on(&sim, "m01");
    assert_eq!((change.revision, change.author), (sim.revision_of("v4"), user("fay")));
    release(&mut sim, "v5", Author::Unknown);
    assert_change(&sim, "m01", ChangeKind::Update, &Author::Unknown);
}

#[test]
fn rule_78_actions_and_reverts_name_the_acting_user() {
    let mut sim = succeeded();
    release(&mut sim, "v3", user("eve"));
    sim.apply_action(Abort, "v3");
    assert_change(&sim, "m01", ChangeKind::Rollback, &user("alice"));
    sim.apply_action(Retry, "v3");
    assert_eq!(assert_change(&sim, "m01", ChangeKind::Update, &user("alice")), "retry of a revision by eve");
    sim.hub.provenance = Some(Provenance { author: user("fay"), change_cause: None });
    sim.edit(|spec| spec.image = Some("v2".to_owned()));
    sim.decide();
    assert_change(&sim, "m01", ChangeKind::Rollback, &user("fay"));

    let mut sim = succeeded();
    sim.apply_action(Rollback, "v2");
    assert_change(&sim, "m02", ChangeKind::Rollback, &user("alice"));
}

#[test]
fn rule_78_automatic_rollback_has_a_cause_and_catch_up_has_the_accepted_author() {
    let mut sim = succeeded();
    release(&mut sim, "bad1", user("eve"));
    sim.run_to_completion();
    let cause = assert_change(&sim, "m01", ChangeKind::Rollback, &Author::Controller);
    assert!(cause.contains("no progress for 30s"), "{cause}");
    sim.add_member("m03", "prod");
    sim.settle();
    assert_eq!(assert_change(&sim, "m03", ChangeKind::CatchUp, &user("dan")), "change cause: \"sale\"");
}
