//! Shrunk scenarios that the search has found.

use crds::ActionKind::{Abort, Rollback};

use crate::cluster::registry::Quality::{Broken, Good};
use crate::payload::Extra::{Admin, Api, Worker};
use crate::payload::Strategy;
use crate::runner::Runner;
use crate::scenario::Event::{
    Act, Add, BackUp, BreakOldBuilds, Create, Delete, DeleteMember, Deselect, Finish, Fix, Move, Release, Restore,
    Return, Revert, Rounds, Share, Undo, Wait,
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
