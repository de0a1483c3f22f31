//! Negative controls. Each takes one safeguard away from the product, and the oracle must notice the loss.

use crds::ActionKind;

use crate::cluster::registry::Quality;
use crate::oracle::Fault;
use crate::payload::{Extra, Hook, Strategy};
use crate::runner::Runner;
use crate::sabotage::Sabotage;
use crate::scenario::{Content, Event, Scenario, Setup};

/// Asserts that the product passes a scenario, and that the oracle finds `fault` after the sabotage.
fn assert_detected(setup: Setup, events: &[Event], sabotage: Sabotage, fault: Fault) {
    let mut runner = Runner::new();
    let scenario = Scenario { setup, events: events.to_vec() };
    assert!(runner.run(&scenario).is_ok(), "{}", runner.trace(&scenario, usize::MAX));
    let mut fleet = runner.install(setup);
    fleet.sabotage = Some(sabotage);
    fleet.trace = Some(Vec::new());
    let found = runner.play(&mut fleet, events).map_err(|violation| violation.fault);
    assert_eq!(found, Err(fault), "{}", fleet.trace.unwrap().join("\n"));
}

const APP: Setup =
    Setup { content: Content::App, runs_latest: false, strategy: Strategy { has_pod_canary: false, max_failures: 0 } };
const RELEASE: Event = Event::Release(Quality::Good);
const ABORT: Event = Event::Act(ActionKind::Abort);
/// Ends in the pause after the first member.
const PAUSE: Event = Event::Wait(30);

#[test]
fn rule_20_renamed_service_keeps_its_address_until_the_verdict() {
    assert_detected(APP, &[Event::RenameService, PAUSE, ABORT], Sabotage::DeleteAtOnce, Fault::DeletedBeforeVerdict);
}

#[test]
fn rule_20_dropped_data_stays_until_the_verdict() {
    let setup = Setup { content: Content::AppWithData, ..APP };
    assert_detected(setup, &[Event::Drop(Extra::Bucket)], Sabotage::DeleteAtOnce, Fault::DeletedBeforeVerdict);
}

#[test]
fn rule_64_later_commits_let_a_running_hook_finish() {
    let events = [Event::ReleaseWithHook(Hook::Succeeds), Event::Wait(10), RELEASE, Event::Wait(10), Event::Revert];
    assert_detected(APP, &events, Sabotage::StopHooks, Fault::HookInterrupted);
}

#[test]
fn rule_07_moved_deployment_is_handed_over() {
    let setup = Setup { content: Content::TwoRollouts, ..APP };
    let events = [Event::Move(Extra::Worker), Event::Fix];
    assert_detected(setup, &events, Sabotage::HideRecipients, Fault::MovedObjectLost);
}

#[test]
fn rule_20_dropping_all_workloads_needs_a_user() {
    assert_detected(APP, &[Event::RenameDeployment], Sabotage::ConfirmHolds, Fault::RetiredUnasked);
}

#[test]
fn rule_28_service_keeps_its_endpoints_when_its_selector_changes() {
    assert_detected(APP, &[Event::SetTier(Some("a"))], Sabotage::SelectEarly, Fault::EndpointsLost);
}

#[test]
fn rule_30_rollback_restores_the_build_behind_a_moved_tag() {
    for content in [Content::App, Content::Image] {
        let setup = Setup { content, runs_latest: true, ..APP };
        assert_detected(setup, &[RELEASE, PAUSE, ABORT], Sabotage::HideDigests, Fault::RejectedBuildRuns);
    }
}

#[test]
fn rule_30_restored_member_does_not_keep_a_rejected_revision() {
    let events = [RELEASE, PAUSE, Event::BackUp(0), ABORT, Event::Finish, Event::Restore(0)];
    assert_detected(APP, &events, Sabotage::HideRevision, Fault::RejectedBuildRuns);
}

#[test]
fn rule_33_failure_outlives_the_selection() {
    let setup = Setup { strategy: Strategy { max_failures: 1, ..APP.strategy }, ..APP };
    let events = [
        Event::Release(Quality::BrokenOnSecond),
        Event::Wait(190),
        Event::Deselect(1),
        Event::Finish,
        Event::Return(1),
    ];
    assert_detected(setup, &events, Sabotage::ForgetFailures, Fault::RejectedRevisionReturned);
}

#[test]
fn rule_51_quarantine_outlives_the_rollout() {
    let events = [RELEASE, PAUSE, ABORT, Event::Finish, Event::Delete, Event::Finish, Event::Create];
    assert_detected(APP, &events, Sabotage::ForgetQuarantine, Fault::RejectedRevisionReturned);
}

#[test]
fn rule_51_deleted_rollout_leaves_the_accepted_revision() {
    assert_detected(APP, &[RELEASE, PAUSE, Event::Delete], Sabotage::Orphan, Fault::UnacceptedRevisionLeft);
}

#[test]
fn rule_22_undo_stays_after_a_success() {
    assert_detected(APP, &[RELEASE, Event::Finish, Event::Undo(0)], Sabotage::RepairUndo, Fault::UndoReverted);
}
