//! Shrunk scenarios that the search has found.

use std::collections::BTreeSet;

use crds::ActionKind::{Abort, Resume, Rollback};
use crds::Reason;

use crate::cluster::registry::Quality::{Broken, BrokenOnSecond, Good};
use crate::fleet::Fleet;
use crate::hub::MAIN;
use crate::payload::Extra::{Admin, Api, Worker};
use crate::payload::Strategy;
use crate::runner::Runner;
use crate::scenario::Event::{
    Act, Add, BackUp, BreakOldBuilds, Create, Delete, DeleteMember, Deselect, Evict, Finish, Fix, Move, Orphan,
    Release, RenameDeployment, RenameService, Restore, Retire, Return, Revert, Rounds, SetTier, Share, Undo, Wait,
};
use crate::scenario::{Content, Event, Scenario, Setup};

const TWO_ROLLOUTS: Setup = Setup {
    content: Content::TwoRollouts,
    runs_latest: false,
    strategy: Strategy { has_pod_canary: false, max_failures: 0 },
};
const ON_LATEST: Setup = Setup { runs_latest: true, ..TWO_ROLLOUTS };
const WITH_POD_CANARY: Setup = Setup { strategy: Strategy { has_pod_canary: true, max_failures: 0 }, ..TWO_ROLLOUTS };

fn assert_passes(setup: Setup, events: &[Event]) {
    let mut runner = Runner::new();
    let scenario = Scenario { setup, events: events.to_vec() };
    assert!(runner.run(&scenario).is_ok(), "{}", runner.trace(&scenario, usize::MAX));
}

#[test]
fn rule_51_recipient_of_one_object_leaves_the_quarantine_to_the_recreated_rollout() {
    assert_passes(WITH_POD_CANARY, &[Move(Admin), Release(Good), Rounds(1), Act(Abort), Finish, Delete, Create]);
}

#[test]
fn rule_30_catch_up_keeps_the_build_that_a_rollback_has_pinned() {
    assert_passes(ON_LATEST, &[Release(Good), Wait(30), Act(Rollback), Deselect(0), Wait(30), Return(0)]);
}

#[test]
fn rule_30_fallback_restores_the_build_behind_a_moved_tag() {
    assert_passes(ON_LATEST, &[Move(Api), Wait(50), Release(Good), Finish, Act(Rollback)]);
}

#[test]
fn rule_07_catch_up_keeps_an_object_that_a_rejected_revision_has_received() {
    assert_passes(WITH_POD_CANARY, &[Move(Api), Release(Broken), Finish, DeleteMember(0), Finish, Return(0)]);
}

#[test]
fn rule_31_fix_with_a_handover_overtakes_a_stuck_rollback() {
    let setup = Setup { strategy: Strategy { has_pod_canary: false, max_failures: 1 }, ..ON_LATEST };
    assert_passes(setup, &[Share(Worker), Release(Good), Wait(30), BreakOldBuilds, Act(Rollback), Fix]);
}

#[test]
fn rule_30_unaccepted_revision_from_a_backup_does_not_become_the_previous_state() {
    let setup = Setup { content: Content::Image, runs_latest: true, ..WITH_POD_CANARY };
    let events = [Release(Good), Wait(30), BackUp(0), Release(Broken), Wait(130), Release(Broken), Restore(0)];
    assert_passes(setup, &events);
}

#[test]
fn rule_31_resumed_fix_with_a_rolled_back_image_overtakes_a_stuck_rollback() {
    let setup = Setup { content: Content::App, ..ON_LATEST };
    assert_passes(setup, &[Add(Worker), Release(Good), Finish, BreakOldBuilds, Act(Rollback), Wait(10), Fix]);
}

#[test]
fn rule_22_fix_overwrites_an_undone_field_after_a_revert() {
    let setup = Setup { content: Content::AppWithData, ..TWO_ROLLOUTS };
    assert_passes(setup, &[Release(Good), Rounds(3), Undo(0), Revert, Wait(10), Fix]);
}

#[test]
fn rule_22_fix_overwrites_an_undone_field_after_a_fallback() {
    assert_passes(
        TWO_ROLLOUTS,
        &[Release(Good), Deselect(1), Wait(190), Return(1), Wait(90), Undo(1), Act(Rollback), Fix],
    );
}

#[test]
fn rule_30_backup_of_an_earlier_rejected_revision_gets_the_accepted_one() {
    let setup = Setup { content: Content::App, ..TWO_ROLLOUTS };
    assert_passes(setup, &[Release(Broken), Wait(30), BackUp(0), Finish, RenameService, Finish, Restore(0)]);
}

#[test]
fn rule_30_member_from_a_backup_restores_the_build_that_the_hub_has_kept() {
    for content in [Content::App, Content::Image] {
        let events = [Release(Good), BackUp(1), Wait(190), Restore(1), Wait(10), Act(Rollback)];
        assert_passes(Setup { content, ..ON_LATEST }, &events);
    }
}

#[test]
fn rule_30_member_that_was_enrolled_again_falls_back_to_its_pinned_build() {
    for content in [Content::AppWithData, Content::Image] {
        let events = [Release(Good), Wait(50), DeleteMember(0), Wait(210), Return(0), Rounds(3), Act(Rollback)];
        assert_passes(Setup { content, ..ON_LATEST }, &events);
    }
}

#[test]
fn rule_28_service_keeps_the_pods_of_a_workload_that_the_rollout_does_not_know() {
    let setup = Setup { content: Content::App, ..TWO_ROLLOUTS };
    assert_passes(setup, &[Delete, Finish, SetTier(Some("b")), RenameDeployment, Create]);
}

#[test]
fn rule_30_pod_that_starts_after_a_pod_canary_does_not_keep_the_rejected_build() {
    let mut runner = Runner::new();
    for (content, stop) in [Content::App, Content::Image].into_iter().flat_map(|one| [(one, Act(Abort)), (one, Revert)])
    {
        let mut fleet = runner.install(Setup { content, runs_latest: true, ..WITH_POD_CANARY });
        fleet.trace = Some(Vec::new());
        let result = runner.play(&mut fleet, &[Release(Good), Wait(30), stop, Finish, Evict(0)]);
        let builds: BTreeSet<_> = fleet.members[0].cluster.pods.iter().map(|pod| pod.build).collect();
        assert!(result.is_ok() && builds == [1].into(), "{result:?}\n{}", fleet.trace.unwrap().join("\n"));
    }
}

fn waiting_reason(fleet: &Fleet) -> Option<Reason> {
    fleet.hub.summarize(fleet.hub.find(MAIN).unwrap()).status.waiting_on.map(|waiting| waiting.reason)
}

#[test]
fn rule_30_tag_that_moves_after_the_first_step_holds_the_run() {
    let mut runner = Runner::new();
    let mut fleet = runner.install(Setup { content: Content::App, ..ON_LATEST });
    runner.play_only(&mut fleet, &[SetTier(Some("b")), Wait(30)]).unwrap();
    fleet.registry.push(Good);
    fleet.registry.move_latest();
    runner.play(&mut fleet, &[]).unwrap();
    assert_eq!(waiting_reason(&fleet), Some(Reason::TagMoved));
    runner.play(&mut fleet, &[Act(Resume)]).unwrap();
    assert_eq!(waiting_reason(&fleet), None);
}

#[test]
fn rule_30_member_whose_pods_cannot_be_listed_is_not_updated() {
    let mut runner = Runner::new();
    let mut fleet = runner.install(Setup { content: Content::Image, ..ON_LATEST });
    fleet.members[0].cluster.forbids_pods = true;
    runner.play_only(&mut fleet, &[Release(Good), Wait(60)]).unwrap();
    assert_eq!(waiting_reason(&fleet), Some(Reason::Rejected));
    assert!(fleet.members[0].cluster.pods.iter().all(|pod| pod.build == 1));
    fleet.members[0].cluster.forbids_pods = false;
    runner.play(&mut fleet, &[]).unwrap();
    assert_eq!(waiting_reason(&fleet), None);
}

#[test]
fn rule_34_fallback_of_a_deleted_rollout_leaves_the_objects_that_have_moved() {
    let setup = Setup { strategy: Strategy { has_pod_canary: true, max_failures: 1 }, ..TWO_ROLLOUTS };
    assert_passes(setup, &[Move(Admin), Wait(30), Move(Worker), Rounds(3), Delete]);
}

#[test]
fn rule_30_released_member_that_pulls_a_rejected_build_keeps_the_rollback_incomplete() {
    let events = [Release(Good), Wait(130), DeleteMember(1), Rounds(2), Act(Rollback), Return(1)];
    for content in [Content::App, Content::Image] {
        assert_passes(Setup { content, ..ON_LATEST }, &events);
        assert_passes(Setup { content, ..ON_LATEST }, &[&events[..], &[Finish, Fix]].concat());
    }
}

#[test]
fn rule_51_deleted_rollout_rolls_back_to_an_inherited_installation() {
    assert_passes(ON_LATEST, &[Move(Admin), Wait(90), Delete, Release(Good), Create, Wait(50), Delete]);
}

#[test]
fn rule_22_forced_fix_reaches_a_member_that_was_undone_and_released() {
    let setup = Setup { content: Content::App, ..TWO_ROLLOUTS };
    assert_passes(setup, &[Release(Good), Wait(130), Undo(0), Deselect(0), Fix]);
}

#[test]
fn rule_33_member_that_fails_while_it_is_deselected_stays_excluded() {
    let setup = Setup { strategy: Strategy { has_pod_canary: false, max_failures: 1 }, ..TWO_ROLLOUTS };
    assert_passes(setup, &[Release(BrokenOnSecond), Wait(130), Deselect(1), Wait(130), Return(1)]);
}

#[test]
fn rule_20_move_that_only_its_recipient_reverts_needs_a_confirmation() {
    assert_passes(WITH_POD_CANARY, &[Move(Worker), Wait(130), Move(Api), Wait(50), Revert]);
}

#[test]
fn rule_20_retiring_what_a_rejected_first_revision_has_adopted_needs_a_confirmation() {
    assert_passes(TWO_ROLLOUTS, &[Release(Broken), Orphan, Create, Finish, Retire]);
}

#[test]
fn rule_33_backup_does_not_repeat_a_superseded_update_that_has_failed() {
    let strategy = Strategy { has_pod_canary: true, max_failures: 1 };
    let events = [Release(BrokenOnSecond), BackUp(1), Wait(210), Release(Good), Wait(30), Rounds(2), Restore(1)];
    assert_passes(Setup { content: Content::Image, runs_latest: false, strategy }, &events);
}

#[test]
fn rule_30_backup_from_before_a_pin_is_pinned_again() {
    let events = [Release(Good), Wait(30), Act(Rollback), Rounds(2), BackUp(0), Finish, Restore(0)];
    assert_passes(Setup { content: Content::Image, ..ON_LATEST }, &events);
}

#[test]
fn rule_30_backup_that_is_restored_around_an_observation_does_not_become_a_good_previous_state() {
    for (content, rounds) in [Content::App, Content::Image].into_iter().flat_map(|one| [(one, 0), (one, 1)]) {
        let rejected = [Release(Broken), Wait(30), BackUp(0), Finish, Add(Worker), Release(Broken), Finish];
        let restored = [Release(Broken), Rounds(rounds), Restore(0)];
        assert_passes(Setup { content, ..TWO_ROLLOUTS }, &[&rejected[..], &restored].concat());
    }
}
