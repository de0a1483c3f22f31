//! Rule 43: a hub that was restored from an older backup.

use crds::{ActionKind, Phase};

use crate::world::{Spec, World};

const TWO_STEPS: &str = "[{setWeight: 50, pause: 60}]";

/// v2 has succeeded; the first of two runs v3, and its pause is running. With the specification before that.
fn in_the_second_run() -> (World, Spec) {
    let mut world = World::of(&["m1", "m2"], TWO_STEPS);
    world.finish();
    let before = world.spec.clone();
    world.edit(|spec| spec.image = Some("v3".to_owned()));
    world.rest();
    assert_eq!((world.reason(), world.running()), ("Pause", vec!["shop:v3".to_owned(), "shop:v2".to_owned()]));
    (world, before)
}

fn holds(world: &mut World) {
    world.advance(100_000);
    world.rest();
    assert_eq!((world.phase(), world.reason()), (Phase::Holding, "HubRewound"), "{}", world.message());
    assert_eq!(world.running(), ["shop:v3", "shop:v2"], "nobody was touched");
}

#[test]
fn semantics_43_a_lower_generation_holds_everything_until_a_person_accepts_the_hub() {
    let (mut world, before) = in_the_second_run();
    world.rewind_to(before);
    let lines = world.rest();
    assert!(lines[0].starts_with("Warning HubRewound: the hub was restored from an older backup (checkout has generation 1, and had 2 before)"), "{lines:?}");
    assert_eq!(lines.len(), 1, "{lines:?}");
    holds(&mut world);
    let lines = world.release(ActionKind::AcceptHub);
    assert!(lines.contains(&"AcceptHub".to_owned()), "{lines:?}");
    world.finish();
    assert_eq!(
        (world.phase(), world.running()),
        (Phase::Succeeded, vec!["shop:v2".to_owned(); 2]),
        "by the rules: superseded"
    );
    assert_eq!(world.state.header.runs_started, 3);
}

#[test]
fn semantics_43_so_does_another_specification_of_the_same_generation() {
    let (mut world, before) = in_the_second_run();
    world.rewind_to(Spec { generation: 2, image: Some("v4".to_owned()), ..before });
    holds(&mut world);
    assert!(world.message().contains("had another specification with the same"), "{}", world.message());
    world.release(ActionKind::AcceptHub);
    world.finish();
    assert_eq!((world.phase(), world.running()), (Phase::Succeeded, vec!["shop:v4".to_owned(); 2]));
}

#[test]
fn semantics_43_a_rollout_that_is_gone_with_our_finalizer_is_withdrawn_from_nobody() {
    let (mut world, _) = in_the_second_run();
    world.lose_object();
    holds(&mut world);
    assert!(world.message().contains("checkout is gone, though nobody took its finalizer away"), "{}", world.message());
    assert_eq!(world.claimed().len(), 2);
    world.hub.accept();
    world.finish();
    assert!(world.state.is_spent(), "accepted, it is gone by the rules");
    assert_eq!(world.running(), ["shop:v3", "shop:v2"], "and no workload changes");
}

#[test]
fn semantics_43_one_whose_finalizer_somebody_took_away_in_sight_is_just_deleted() {
    let (mut world, _) = in_the_second_run();
    (world.deleted, world.hub.gone, world.hub.let_go, world.spec.generation) = (true, true, true, 0);
    world.finish();
    assert!(world.state.is_spent());
}

#[test]
fn semantics_43_a_member_that_the_backup_does_not_have_is_forgotten_only_when_the_hub_is_accepted() {
    let (mut world, before) = in_the_second_run();
    world.rewind_to(before);
    let lost = world.members["m1"].clone();
    world.delete_member("m1");
    holds(&mut world);
    assert!(world.state.members.contains_key("m1"));
    world.members.insert("m1".to_owned(), lost);
    world.release(ActionKind::AcceptHub);
    world.finish();
    assert_eq!((world.phase(), world.running()), (Phase::Succeeded, vec!["shop:v2".to_owned(); 2]));
}

#[test]
fn semantics_43_other_rollouts_hold_with_the_one_that_shows_it() {
    let (mut world, _) = in_the_second_run();
    world.hub.rewound = Some((world.now, "search is gone".to_owned()));
    holds(&mut world);
    assert!(world.message().contains("(search is gone)"), "{}", world.message());
    world.hub.accept();
    world.finish();
    assert_eq!((world.phase(), world.running()), (Phase::Succeeded, vec!["shop:v3".to_owned(); 2]));
}

#[test]
fn semantics_43_until_then_all_other_actions_are_refused_and_one_of_the_backup_accepts_nothing() {
    let (mut world, before) = in_the_second_run();
    let old = world.act(ActionKind::AcceptHub);
    world.advance(5);
    world.rewind_to(before);
    let abort = world.act(ActionKind::Abort);
    holds(&mut world);
    assert!(world.outcome_of(&old).contains("created before the hub was found to have gone back"));
    assert!(world.outcome_of(&abort).contains("accept the hub"), "{}", world.outcome_of(&abort));
    world.release(ActionKind::AcceptHub);
    world.finish();
    assert_eq!(world.phase(), Phase::Succeeded);
    let late = world.act(ActionKind::AcceptHub);
    world.rest();
    assert!(world.outcome_of(&late).contains("there is nothing to accept"), "{}", world.outcome_of(&late));
}

#[test]
fn semantics_43_a_rollout_that_the_backup_lacks_counts_as_deleted_when_the_hub_is_accepted() {
    let (mut world, _) = in_the_second_run();
    world.lose_object();
    world.release(ActionKind::AcceptHub);
    let before = world.running();
    world.finish();
    assert!(world.state.is_spent() && world.claimed().is_empty(), "another one of its name can have its members");
    assert_eq!(world.running(), before, "and no workload changes");
}

#[test]
fn semantics_43_a_deletion_that_the_backup_does_not_know_is_undone_when_the_hub_is_accepted() {
    let (mut world, _) = in_the_second_run();
    world.silence("m2");
    let before = world.spec.clone();
    world.deleted = true;
    world.edit(|_| ());
    world.rest();
    assert!(world.state.header.finalizer_released, "one that is silent delays nothing");
    world.deleted = false;
    world.rewind_to(before);
    world.rest();
    assert_eq!((world.phase(), world.reason()), (Phase::Holding, "HubRewound"));
    world.release(ActionKind::AcceptHub);
    world.set_reachability("m2", rollout_core::Reachability::Reachable);
    world.finish();
    assert_eq!((world.phase(), world.running()), (Phase::Succeeded, vec!["shop:v3".to_owned(); 2]));
}

#[test]
fn semantics_43_so_is_one_after_a_success_and_the_members_catch_up() {
    let mut world = World::of(&["m1", "m2"], TWO_STEPS);
    world.finish();
    world.silence("m2");
    let before = world.spec.clone();
    world.deleted = true;
    world.edit(|_| ());
    world.rest();
    world.deleted = false;
    world.rewind_to(before);
    world.rest();
    world.release(ActionKind::AcceptHub);
    world.set_reachability("m2", rollout_core::Reachability::Reachable);
    world.finish();
    assert_eq!(
        (world.phase(), world.reason(), world.running()),
        (Phase::Succeeded, "done", vec!["shop:v2".to_owned(); 2])
    );
    assert_eq!(world.summary().status.counts.healthy, 2);
}
