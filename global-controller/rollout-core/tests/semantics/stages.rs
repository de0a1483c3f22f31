//! Rules 54 and 55: stages run in order, and no change to the fleet or the spec lets a member bypass its stage.

use crds::ActionKind::{Abort, Approve, Resume};
use crds::{Phase, ReportOutcome};
use rollout_core::preview;

use crate::simulation::metrics::single_value;
use crate::simulation::stages::{APPROVAL, numbered, staged};
use crate::simulation::{Simulation, events};

const SOAK: &str = "soak: 30s";
const HALF: &str = "steps: [{setWeight: 50, pause: 30s}]";
const OPTIONAL: &str = "optional: true, approvalBefore: Required, steps: [{setWeight: 50, pause: 30s}]";

fn settled(members: &str, stages: &[(&str, &str)]) -> Simulation {
    let mut sim = staged(members, stages);
    sim.settle();
    sim
}

fn stages_of(sim: &Simulation) -> Vec<String> {
    sim.status.stages.iter().map(|stage| format!("{} {:?} {}", stage.name, stage.phase, stage.total)).collect()
}

#[test]
fn rule_54_stage_runs_its_approval_steps_and_soak_in_order() {
    let mut sim = staged("dev1 eu1 eu2 us1", &[("dev", SOAK), ("eu", &format!("{APPROVAL}, {HALF}"))]);
    let mut lines = sim.run_for(29);
    sim.assert_fleet("Soak", "v2 v1 v1 v1");
    lines.extend(sim.run_to_completion());
    sim.assert_fleet("Approval", "v2 v1 v1 v1");
    assert_eq!(
        (sim.phase(), sim.status.stage.as_str(), sim.status.step, sim.status.weight),
        (Phase::Holding, "eu", 0, 0)
    );
    assert_eq!(stages_of(&sim), ["dev Succeeded 1", "eu Progressing 2", "unmatched Pending 1"]);
    sim.start_term();
    sim.apply_action(Approve, "v2");
    sim.assert_fleet("Pause", "v2 v2 v1 v1");
    sim.run_for(30);
    sim.assert_fleet("Soak", "v2 v2 v2 v1");
    lines.extend(sim.run_for(30));
    sim.assert_fleet("done", "v2 v2 v2 v2");
    assert_eq!((events(&lines, "StageStarted").len(), events(&lines, "StageSucceeded").len()), (3, 3));
}

#[test]
fn rule_54_canary_shows_no_stage() {
    let sim = Simulation::in_first_pause();
    assert_eq!((sim.status.stage.as_str(), sim.status.stages.len()), ("", 0));
}

#[test]
fn rule_54_approval_applies_only_to_the_stage_that_it_names() {
    let mut sim = settled("eu1 us1", &[("eu", APPROVAL), ("us", APPROVAL)]);
    let early = sim.submit_action_with(Approve, |action| action.stage = "us".to_owned());
    sim.submit_action(Approve);
    sim.apply_action(Approve, "v2");
    sim.assert_fleet("Approval", "v2 v1");
    assert!(sim.outcome_of(&early).starts_with("Rejected"));
}

#[test]
fn rule_54_plan_puts_each_member_in_the_first_stage_that_matches() {
    let mut sim = staged("dev1 eu1 eu2 eu3 us1", &[("dev", "targetClusters: [eu3], soak: 1h"), ("eu", OPTIONAL)]);
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    let steps: Vec<_> =
        plan.steps.iter().map(|step| format!("{} {}:{}", step.stage, step.number, step.adds.join(","))).collect();
    assert_eq!(steps, ["dev 1:eu3,dev1", "eu 0:", "eu 1:eu1", "eu 2:eu2", "unmatched 1:us1"]);
    assert_eq!(plan.min_duration_seconds, 3660);
    assert!(plan.notes.iter().any(|note| note.contains("unmatched") && note.contains("us1")), "{:?}", plan.notes);
    sim.settle();
    sim.assert_fleet("Soak", "v2 v1 v1 v2 v1");
}

#[test]
fn rule_54_failure_budget_belongs_to_its_stage() {
    for (failing, reason, tags) in [("dev1", "done", "v1 v2 v2 v2"), ("eu1", "Quarantined", "v1 v1 v1 v1")] {
        let mut sim = staged("dev1 dev2 eu1 eu2", &[("dev", "maxFailures: '50%'"), ("eu", "maxFailures: 0")]);
        sim.agents.get_mut(failing).unwrap().never_healthy = true;
        sim.run_to_completion();
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_54_health_and_reachability_cover_earlier_stages() {
    let mut sim = settled("dev1 eu1 eu2", &[("dev", ""), ("eu", &format!("{HALF}, maxFailures: 1"))]);
    sim.edit(|spec| spec.max_unreachable = Some("0".to_owned()));
    let mut unreachable = sim.clone();
    unreachable.set_unreachable("dev1");
    unreachable.run_for(31);
    unreachable.assert_fleet("MemberUnreachable", "v2 v2 v1");
    sim.agents.get_mut("dev1").unwrap().never_healthy = true;
    sim.run_to_completion();
    sim.assert_fleet("Quarantined", "v1 v1 v1");
}

#[test]
fn rule_54_stage_analysis_replaces_that_of_the_spec() {
    let own = "analysis: {interval: 10s, defaultGate: false, metrics: [{name: lag, query: lag, condition: value < 1}]}";
    let mut sim = staged("dev1 eu1", &[("dev", own)]);
    sim.set_stages(&[("dev", &format!("{SOAK}, {own}")), ("eu", SOAK)]);
    sim.set_analysis("{interval: 10}");
    let mut lagging = sim.clone();
    lagging.stub_metric("dev.lag", None, single_value(5.0));
    lagging.run_for(30);
    lagging.assert_fleet("Quarantined", "v1 v1");
    sim.degrade("dev1");
    sim.degrade("eu1");
    sim.run_for(30);
    sim.assert_fleet("Soak", "v2 v2");
    sim.run_for(30);
    assert_eq!(stages_of(&sim), ["dev Succeeded 1", "eu Failed 1"]);
}

#[test]
fn rule_54_earlier_stages_are_still_measured() {
    for (analysis, reason, tags) in [
        ("{timerOnly: true}", "done", "v2 v2"),
        ("{interval: 10}", "Quarantined", "v1 v1"),
        ("{alerts: {match: {alertname: Leak}}}", "Quarantined", "v1 v1"),
    ] {
        let mut sim = staged("dev1 eu1", &[("dev", &format!("{SOAK}, analysis: {analysis}")), ("eu", SOAK)]);
        sim.set_analysis("{interval: 10}");
        sim.run_for(31);
        sim.assert_fleet("Soak", "v2 v2");
        sim.degrade("dev1");
        sim.fire_alert("1", &[("alertname", "Leak"), ("cluster", "dev1")], 0);
        sim.run_for(30);
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_54_empty_stage_holds_before_the_first_change() {
    let mut sim = settled("dev1", &[("dev", ""), ("eu", "")]);
    sim.assert_fleet("StageEmpty", "v1");
    assert_eq!(
        preview(&sim.state, sim.rollout().unwrap(), &sim.inputs()).waiting_on.unwrap().reason.as_str(),
        "StageEmpty"
    );
    sim.join("eu1");
    sim.settle();
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_54_stage_that_becomes_empty_is_skipped_unless_evidence_or_an_approval_is_missing() {
    for (fields, deleted, reason, tags) in [
        ("", "eu1", "done", "v2 v1 v2"),
        (APPROVAL, "eu1", "StageEmpty", "v2 v1 v1"),
        ("", "dev1", "StageEmpty", "v2 v1 v1"),
    ] {
        let mut sim = settled("dev1 eu1 us1", &[("dev", SOAK), ("eu", fields)]);
        sim.delete_member(deleted);
        let lines = sim.run_to_completion();
        sim.assert_fleet(reason, tags);
        assert_eq!(lines.iter().any(|line| line.starts_with("Warning StageSkipped")), reason == "done");
    }
}

#[test]
fn rule_55_joiners_catch_up_only_in_a_succeeded_stage_and_under_its_limits() {
    let mut sim = settled("dev1 eu1", &[("dev", "maxConcurrency: 1"), ("eu", APPROVAL)]);
    sim.join("dev2 dev3 eu2 us1");
    sim.agents.get_mut("dev2").unwrap().never_healthy = true;
    sim.settle();
    assert_eq!(Vec::from_iter(sim.applied_members()), ["dev1", "dev2"]);
    sim.agents.get_mut("dev2").unwrap().never_healthy = false;
    sim.settle();
    sim.assert_fleet("Approval", "v2 v2 v2 v1 v1 v1");
}

#[test]
fn rule_55_observed_members_that_are_relabeled_wait_for_their_new_stage() {
    for count in [2, 100] {
        let mut sim = staged(&format!("{} eu1", numbered("dev", count)), &[("dev", ""), ("eu", APPROVAL)]);
        sim.edit(|spec| spec.paused = true);
        sim.settle();
        for member in numbered("dev", count).split(' ').skip(1) {
            assert_eq!(sim.reports[member].outcome, ReportOutcome::Observed);
            sim.set_label(member, "env", "eu");
        }
        sim.edit(|spec| spec.paused = false);
        sim.settle();
        assert_eq!((sim.reason(), sim.count_running("v2")), ("Approval", 1));
        sim.apply_action(Approve, "v2");
        assert_eq!((sim.reason(), sim.count_running("v1")), ("done", 0));
    }
}

#[test]
fn rule_55_updated_member_stays_in_its_stage_until_the_next_run() {
    let mut sim = settled("dev1 dev2 eu1", &[("dev", ""), ("eu", APPROVAL)]);
    sim.set_label("dev2", "env", "eu");
    sim.settle();
    assert_eq!(stages_of(&sim), ["dev Succeeded 2", "eu Progressing 1"]);
    sim.release_image("v3");
    sim.assert_fleet("Approval", "v3 v2 v1");
    sim.apply_action(Abort, "v3");
    sim.assert_fleet("Quarantined", "v1 v1 v1");
}

#[test]
fn rule_55_skipped_stage_runs_in_full_once_no_other_stage_is_partly_updated() {
    let mut sim = settled("us1 us2", &[("eu", OPTIONAL), ("us", HALF)]);
    sim.join("eu1 eu2");
    sim.settle();
    sim.assert_fleet("Pause", "v1 v1 v2 v1");
    sim.run_to_completion();
    sim.assert_fleet("Approval", "v1 v1 v2 v2");
    sim.apply_action(Approve, "v2");
    sim.assert_fleet("Pause", "v2 v1 v2 v2");
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.status.run), ("done", 1));
}

#[test]
fn rule_55_skipped_stage_precedes_a_stage_that_awaits_its_approval() {
    let mut sim = settled("dev1 us1", &[("dev", ""), ("eu", "optional: true, soak: 30"), ("us", APPROVAL)]);
    sim.join("eu1");
    sim.run_to_completion();
    sim.assert_fleet("Approval", "v2 v2 v1");
}

#[test]
fn rule_55_skipped_stage_that_gains_members_after_success_starts_a_run() {
    let mut sim = settled("dev1", &[("dev", APPROVAL), ("eu", OPTIONAL)]);
    sim.apply_action(Approve, "v2");
    sim.join("us1");
    sim.settle();
    assert_eq!((sim.count_running("v2"), sim.status.run), (2, 1), "unmatched needs only the catch-up");
    sim.lose_and_adopt();
    sim.join("dev2 eu1 eu2");
    sim.settle();
    sim.assert_fleet("Approval", "v2 v2 v1 v1 v2");
    assert_eq!((sim.status.run, sim.status.stage.as_str()), (2, "eu"));
    sim.apply_action(Approve, "v2");
    sim.assert_fleet("Pause", "v2 v2 v2 v1 v2");
    sim.run_to_completion();
    sim.assert_fleet("done", "v2 v2 v2 v2 v2");
}

#[test]
fn rule_55_catch_up_after_a_failure_omits_stages_that_the_accepted_revision_skipped() {
    let mut sim = staged("dev1", &[("dev", SOAK), ("eu", OPTIONAL)]);
    sim.run_to_completion();
    sim.release_image("bad5");
    sim.run_to_completion();
    sim.join("dev2 eu1");
    sim.settle();
    sim.assert_fleet("Quarantined", "v2 v2 v1");
    assert!(sim.state_of("eu1").starts_with("StageNotReached"));
    sim.release_image("v2");
    sim.assert_fleet("Approval", "v2 v2 v1");
}

#[test]
fn rule_55_edits_and_store_loss_keep_a_pending_approval() {
    let edits: [&[(&str, &str)]; 3] =
        [&[("dev", SOAK), ("eu", "")], &[("dev", SOAK), ("eu-new", "")], &[("dev", SOAK)]];
    for stages in edits {
        for (seconds, loses_store) in [(0, false), (0, true), (30, false), (30, true)] {
            let mut sim = staged("dev1 eu1", &[("dev", SOAK), ("eu", APPROVAL)]);
            sim.run_for(seconds);
            sim.set_stages(stages);
            sim.settle();
            if loses_store {
                sim.lose_and_adopt();
                sim.apply_action(Resume, "v2");
            }
            sim.run_to_completion();
            assert_eq!((sim.reason(), sim.count_running("v2")), ("Approval", 1), "{stages:?} {seconds} {loses_store}");
            sim.apply_action(Approve, "v2");
            sim.assert_fleet("done", "v2 v2");
        }
    }
}

#[test]
fn rule_55_approval_of_a_removed_stage_is_not_lost_in_a_skipped_stage() {
    let mut sim = settled("dev1 eu1", &[("dev", ""), ("eu", APPROVAL), ("us", "optional: true")]);
    sim.set_stages(&[("dev", ""), ("us", "optional: true")]);
    sim.run_to_completion();
    sim.assert_fleet("Approval", "v2 v1");
}

#[test]
fn rule_55_renaming_a_stage_keeps_its_pending_approval() {
    let mut sim = settled("eu1 eu2", &[("eu", "steps: [{setWeight: 50, approval: Required}]")]);
    sim.set_stages(&[("eu-new", "")]);
    sim.run_to_completion();
    sim.assert_fleet("Approval", "v2 v1");
    sim.apply_action(Approve, "v2");
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_55_renaming_an_approved_stage_does_not_hold_the_run() {
    let mut sim = settled("eu1 us1", &[("eu", APPROVAL), ("us", SOAK)]);
    sim.apply_action(Approve, "v2");
    sim.set_stages(&[("eu-new", APPROVAL), ("us", SOAK)]);
    sim.run_to_completion();
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_55_store_loss_resumes_at_the_same_stage_and_step() {
    let mut sim = settled("dev1 dev2 eu1 eu2 us1", &[("dev", ""), ("eu", OPTIONAL), ("us", APPROVAL)]);
    sim.set_label("dev2", "env", "us");
    sim.apply_action(Approve, "v2");
    sim.lose_and_adopt();
    sim.apply_action(Resume, "v2");
    sim.assert_fleet("Pause", "v2 v2 v2 v1 v1");
    sim.run_to_completion();
    sim.assert_fleet("Approval", "v2 v2 v2 v2 v1");
}

#[test]
fn rule_55_renamed_stage_keeps_its_analysis() {
    let fields = "soak: 30s, analysis: {interval: 10s, metrics: [{name: lag, query: lag, condition: value < 1}]}";
    let mut sim = staged("dev1 eu1", &[("dev", fields)]);
    sim.set_analysis("{interval: 10}");
    sim.run_for(5);
    sim.assert_fleet("Soak", "v2 v1");
    sim.set_stages(&[("dev-new", fields)]);
    for series in ["dev.lag", "dev-new.lag"] {
        sim.stub_metric(series, None, single_value(5.0));
    }
    sim.run_to_completion();
    sim.assert_fleet("Quarantined", "v1 v1");
}

#[test]
fn rule_55_renaming_a_stage_does_not_skip_the_approval_of_an_emptied_one() {
    let mut sim = settled("dev1 eu1", &[("dev", SOAK), ("eu", APPROVAL)]);
    sim.set_stages(&[("dev-new", SOAK), ("eu", APPROVAL)]);
    sim.set_label("eu1", "env", "us");
    sim.run_to_completion();
    sim.assert_fleet("StageEmpty", "v2 v1");
}

#[test]
fn rule_55_claims_of_another_rollout_do_not_skip_an_optional_stage_with_an_approval() {
    let mut sim = settled("dev1 us1", &[("dev", ""), ("eu", OPTIONAL), ("us", "")]);
    sim.join("eu1");
    sim.claim_for("other", "eu1");
    sim.release_image("v3");
    sim.assert_fleet("Conflicted", "v2 v1 v2");
}

#[test]
fn rule_28_renaming_a_stage_keeps_its_failures() {
    let mut sim = staged("eu1 eu2 eu3", &[("eu", "maxFailures: 1, soak: 3600")]);
    sim.agents.get_mut("eu1").unwrap().never_healthy = true;
    sim.run_for(700);
    sim.set_stages(&[("eu-new", "maxFailures: 1, soak: 3600")]);
    sim.settle();
    assert_eq!((sim.status.run, sim.state.run().unwrap().failures()), (2, 1));
}
