//! The sentences that tell people why a rollout waits, goes back or has ended, with the words of real API servers: each
//! names the member, the cause and what to do, also to those who come the day after.

use crds::{ActionKind, ReportOutcome};
use rollout_core::AlertKind;

use crate::world::World;

const QUOTA: &str = "0 of 2 pods updated, 2 available; its pods are refused: exceeded quota: team-quota, requested: \
                     pods=1, used: pods=2, limited: pods=2";
const FIXED: &str = "nothing was applied: Deployment shop/web: spec.selector: field is immutable";
const WEBHOOK: &str = "failed to set the images: failed calling webhook \"check.sidecar.example.com\": connect: \
                       connection refused (500)";

/// Two members, of which m1 was told to run v2 and says this; it has 45 s.
fn told(outcome: ReportOutcome, message: &str) -> World {
    let mut world = World::of(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    world.edit(|spec| spec.deadline_seconds = Some(45));
    world.tell_to_apply(&["m1"]);
    world.answer_saying("m1", outcome, message);
    world.decide();
    world
}

#[test]
fn while_a_member_is_not_healthy_the_cause_is_told_and_when_it_goes_back() {
    let world = told(ReportOutcome::Progressing, QUOTA);
    let until = world.waiting_on().unwrap().until().unwrap();
    assert_eq!(until, world.now + 45_000);
    let at = world.summary().status.waiting_on.unwrap().until.unwrap().0;
    assert_eq!(world.message(), format!("not healthy yet: m1 ({QUOTA}); it goes back at {at} unless it is by then"));
}

#[test]
fn while_members_go_back_and_the_day_after_the_cause_is_still_told() {
    let mut world = told(ReportOutcome::Progressing, QUOTA);
    world.advance(45);
    world.decide();
    let cause = format!("m1: not healthy within 45 s: {QUOTA}");
    let way_back = "so all that were touched go back to what they ran before: 0 of 1 back, on the way: m1";
    assert_eq!(world.message(), format!("{cause}; {way_back}"));
    world.rest();
    world.advance(24 * 3600);
    let remedy = "app=shop:v2 is not rolled out again: repair the cause or set another payload; to try this one \
                  again: kubectl clusterrollout retry checkout --why REASON";
    let back = "Deployment shop/checkout is as it was before";
    assert_eq!(world.message(), format!("{back}: {cause}; {remedy}"));
    assert_eq!(world.state.history.runs[0].reason, cause);
    let told = world.alert(AlertKind::RolledBack);
    assert_eq!(told.summary, format!("rollout checkout: {back}"));
    let next = "Not rolled out again: app=shop:v2. Next: kubectl clusterrollout explain checkout";
    assert_eq!(told.description, format!("{cause}. {next}"));
}

#[test]
fn the_command_for_the_log_of_a_pod_that_is_gone_is_told_only_as_long_as_the_pod_is_there() {
    let crash = "pod 'web-84cdb798b6-tknrt' has a container 'app' that crashes again and again (CrashLoopBackOff), last with \
                 exit code 137 (OOMKilled)";
    let log = format!("{}kubectl logs -n shop web-84cdb798b6-tknrt -c app --previous", crds::LOG_HINT);
    for (end, kept) in [("", ""), ("; it ends: no memory", "; it ends: no memory")] {
        let mut world = told(ReportOutcome::Progressing, &format!("{crash}{log}{end}"));
        assert!(world.message().contains(&log), "{}", world.message());
        world.advance(45);
        world.rest();
        assert_eq!(world.state.history.runs[0].reason, format!("m1: not healthy within 45 s: {crash}{kept}"));
    }
}

#[test]
fn the_end_of_a_long_cause_is_kept_in_the_history() {
    let long =
        format!("Internal error occurred: {}: service \"sidecar-injector\" not found", "failed to call ".repeat(60));
    let mut world = told(ReportOutcome::Progressing, &long);
    world.advance(45);
    world.rest();
    let reason = &world.state.history.runs[0].reason;
    assert!(reason.starts_with("m1: not healthy within 45 s: Internal error"), "{reason}");
    assert!(reason.ends_with("service \"sidecar-injector\" not found"), "{reason}");
}

#[test]
fn of_a_field_that_cannot_change_it_is_told_how_the_object_can_be_made_anew() {
    let world = told(ReportOutcome::Refused, FIXED);
    let remedy = "set another payload, or delete the object there, with its pods or data, so that it is made anew";
    assert_eq!(world.message(), format!("m1 refuses the change: {FIXED}; {remedy}"));
}

#[test]
fn semantics_44_an_abort_keeps_the_persons_reason_and_the_trouble_that_the_run_was_in() {
    let mut world = told(ReportOutcome::Refused, FIXED);
    world.act_with(ActionKind::Abort, |spec| spec.why = "a selector can't change".to_owned());
    world.rest();
    let because = format!("aborted by alice (a selector can't change), while m1 refused the change: {FIXED}");
    assert_eq!(world.state.history.runs[0].reason, because);
    assert!(world.message().contains(&because), "{}", world.message());
    assert!(world.alert(AlertKind::RolledBack).description.starts_with(&because));
}

#[test]
fn semantics_30_what_could_not_be_taken_back_is_named_with_what_it_may_still_run() {
    let mut world = told(ReportOutcome::Progressing, QUOTA);
    world.advance(45);
    world.decide();
    world.answer_saying("m1", ReportOutcome::Progressing, WEBHOOK);
    world.advance(45);
    world.decide();
    world.decide();
    let told = format!(
        "m1 could not be taken back and may still run app=shop:v2: {WEBHOOK}; repair that there, and it goes back by itself"
    );
    assert_eq!((world.reason(), world.message()), ("RollbackIncomplete", told));
    let summary = "rollout checkout: the change of Deployment shop/checkout could not be taken back everywhere";
    assert_eq!(world.alert(AlertKind::RollbackIncomplete).summary, summary);
}

#[test]
fn a_run_that_is_over_promises_no_further_measurements() {
    let mut world = told(ReportOutcome::Progressing, QUOTA);
    world.gates = crate::world::measures::configured();
    world.advance(45);
    world.rest();
    assert_eq!(world.summary().status.gate, None);
}
