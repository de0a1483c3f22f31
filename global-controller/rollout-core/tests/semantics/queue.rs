//! Rules 56 and 59: a new revision waits for the current run, supersedes it, or is expedited.

use crds::ActionKind::{Abort, Approve, Expedite, Resume};
use crds::QueryResult;
use crds::RunOutcome::{Succeeded, Superseded};

use crate::simulation::stages::{APPROVAL, staged};
use crate::simulation::{Simulation, events};

/// Returns a rollout with `onNewRevision: Queue` whose run of v2 soaks in `dev`. The stage `eu` has these fields.
fn soaking(fields: &str) -> Simulation {
    let mut sim = staged("dev1 eu1", &[("dev", "soak: 30, analysis: {interval: 10}"), ("eu", fields)]);
    // Only dev is measured, so a run ends as soon as it has updated eu.
    if !fields.contains("soak") {
        sim.set_analysis("{timerOnly: true}");
    }
    sim.edit(|spec| spec.queue = true);
    sim.gates = crate::simulation::metrics::configured();
    sim.settle();
    sim
}

#[test]
fn rule_56_only_the_newest_revision_starts_after_the_run() {
    let mut sim = soaking(APPROVAL);
    for tag in ["v3", "v4"] {
        assert_eq!(events(&sim.release_image(tag), "RevisionQueued").len(), 1);
        assert_eq!(sim.status.queued_revision, Some(sim.revision_of(tag)));
    }
    let ready = sim.condition("Ready");
    assert_eq!((ready.status, ready.reason.as_str()), (Some(false), "Queued"));
    assert_eq!(sim.status.observed_generation, sim.spec.generation);
    sim.run_for(30);
    sim.assert_rejected(Approve, "v4");
    sim.apply_action(Approve, "v2");
    sim.assert_fleet("Soak", "v4 v2");
    assert_eq!((sim.status.run, sim.status.queued_revision), (2, None));
}

#[test]
fn rule_56_queued_revision_starts_after_an_abort_or_with_supersede() {
    let mut sim = soaking("");
    sim.release_image("v3");
    let mut aborted = sim.clone();
    aborted.apply_action(Abort, "v2");
    aborted.assert_fleet("Soak", "v3 v1");
    assert_eq!(aborted.status.quarantined_revisions, [sim.revision_of("v2")]);
    sim.edit(|spec| spec.queue = false);
    sim.settle();
    sim.assert_fleet("Soak", "v3 v1");
}

#[test]
fn rule_56_run_keeps_its_strategy_and_analysis() {
    let mut sim = soaking("");
    sim.set_stages(&[("dev", ""), ("eu", "")]);
    sim.set_analysis("{interval: 10, failureLimit: 100}");
    sim.release_image("v3");
    sim.assert_fleet("Soak", "v2 v1");
    sim.degrade("dev1");
    sim.run_for(10);
    sim.assert_fleet("Soak", "v3 v1");
    assert_eq!(sim.status.quarantined_revisions, [sim.revision_of("v2")]);
}

#[test]
fn rule_56_selection_pausing_and_rollback_follow_the_spec() {
    let mut sim = soaking("soak: 30");
    sim.edit(|spec| spec.paused = true);
    sim.release_image("v3");
    sim.join("eu2");
    sim.run_for(31);
    sim.assert_fleet("Paused", "v2 v1 v1");
    sim.edit(|spec| (spec.paused, spec.rollback) = (false, Some("{mode: Manual}".to_owned())));
    sim.degrade("eu2");
    sim.run_for(60);
    // Nothing rolls back, and the queued revision may be the fix.
    sim.assert_fleet("Soak", "v3 v2 v2");
}

#[test]
fn rule_56_revert_is_never_queued_and_nothing_waits_for_it() {
    let mut sim = soaking("");
    sim.run_for(30);
    sim.release_image("v3");
    sim.release_image("v4");
    sim.agents.get_mut("eu1").unwrap().never_healthy = true;
    sim.release_image("v2");
    assert_eq!(sim.count_running("v2"), 2);
    sim.release_image("v4");
    sim.assert_fleet("Soak", "v4 v2");
}

#[test]
fn rule_56_every_member_advances_under_a_stream_of_releases() {
    let mut sim = soaking("");
    for release in 3..=11 {
        sim.release_image(&format!("v{release}"));
        sim.run_for(10);
    }
    sim.assert_fleet("Soak", "v11 v8");
    assert_eq!(sim.run_outcomes(), [Succeeded; 3]);
}

#[test]
fn rule_56_third_superseded_run_warns_until_a_run_succeeds() {
    let mut sim = soaking("");
    sim.edit(|spec| spec.queue = false);
    let warnings = ["v3", "v4", "v5"].map(|tag| events(&sim.release_image(tag), "ClustersLeftBehind").len());
    assert_eq!(warnings, [0, 0, 1]);
    assert!(sim.condition("Accepted").message.contains("onNewRevision"));
    sim.run_for(30);
    assert!(!sim.condition("Accepted").message.contains("onNewRevision"));
}

#[test]
fn rule_56_queue_survives_a_store_loss() {
    let mut sim = soaking("");
    sim.release_image("v3");
    sim.lose_and_adopt();
    sim.apply_action(Resume, "v2");
    sim.assert_fleet("Soak", "v2 v1");
    sim.run_for(30);
    sim.assert_fleet("Soak", "v3 v2");
}

#[test]
fn rule_59_expedite_skips_the_queue_pauses_and_soaks_of_one_run_but_no_approval() {
    let mut sim = soaking("approvalBefore: Required, steps: [{setWeight: 100, pause: 1h}]");
    sim.release_image("v3");
    assert_eq!(events(&sim.apply_action(Expedite, "v3"), "Expedited").len(), 1);
    sim.assert_fleet("Approval", "v3 v1");
    sim.apply_action(Approve, "v3");
    assert_eq!(sim.run_outcomes(), [Superseded, Succeeded]);
    let author = sim.state.history.runs[1].expedited_by.as_ref().unwrap();
    assert!(author.contains("alice") && author.contains("testing"), "{author}");
    sim.release_image("v4");
    sim.assert_fleet("Soak", "v4 v3");
}

#[test]
fn rule_59_expediting_the_current_run_does_not_expedite_the_queued_one() {
    let mut sim = soaking("");
    sim.release_image("v3");
    sim.apply_action(Expedite, "v2");
    sim.assert_fleet("Soak", "v3 v2");
}

#[test]
fn rule_59_pausing_the_preflight_and_health_checks_still_apply() {
    let mut sim = soaking("");
    sim.edit(|spec| spec.paused = true);
    sim.release_image("bad5");
    sim.stub_preflight("dev1", QueryResult::Failed("parse error".to_owned()));
    sim.apply_action(Expedite, "bad5");
    sim.assert_fleet("Paused", "v2 v1");
    sim.edit(|spec| spec.paused = false);
    sim.settle();
    assert_eq!(sim.count_running("bad5"), 0);
    sim.stubbed_results.clear();
    sim.run_for(60);
    sim.assert_fleet("MemberHealth", "bad5 v1");
    sim.run_to_completion();
    sim.assert_fleet("Quarantined", "v1 v1");
    sim.assert_rejected(Expedite, "bad5");
}

#[test]
fn rule_59_analysis_continues_during_and_after_the_run() {
    for (fields, reason) in [(APPROVAL, "Approval"), ("", "done")] {
        let mut sim = soaking(fields);
        sim.apply_action(Expedite, "v2");
        sim.run_for(15);
        assert_eq!(sim.reason(), reason);
        sim.degrade("dev1");
        sim.run_for(10);
        sim.assert_fleet("Quarantined", "v1 v1");
    }
}

#[test]
fn rule_59_unknown_revision_and_failed_gate_cannot_be_expedited() {
    let mut sim = soaking("");
    sim.assert_rejected(Expedite, "v3");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.degrade("dev1");
    sim.run_for(10);
    sim.assert_rejected(Expedite, "v2");
    sim.assert_fleet("GateFailed", "v2 v1");
}

#[test]
fn rule_42_member_of_a_superseded_run_rolls_back_if_it_uploads_after_the_abort() {
    for is_observed in [false, true] {
        let mut sim = staged("dev1 eu1", &[("dev", "")]);
        sim.agents.get_mut("dev1").unwrap().never_healthy = true;
        sim.settle();
        if !is_observed {
            sim.set_unreachable("dev1");
        }
        sim.set_stages(&[("dev", ""), ("us", "")]);
        sim.release_image("v3");
        sim.set_unreachable("dev1");
        sim.lose_and_adopt();
        sim.apply_action(Abort, "v3");
        sim.set_reachability("dev1", rollout_core::Reachability::Reachable);
        sim.upload_all();
        sim.settle();
        sim.assert_fleet("Quarantined", "v1 v1");
    }
}
