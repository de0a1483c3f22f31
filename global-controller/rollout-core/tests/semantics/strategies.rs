//! Rule 72: resolving and pinning a referenced strategy.

use crds::ActionKind::{Approve, Resume};
use rollout_core::strategy_key;

use crate::simulation::Simulation;
use crate::simulation::metrics::configured;
use crate::simulation::stages::APPROVAL;
use crate::simulation::strategies::{referencing, stages};

const AT_ONCE: &str = "canary: {steps: [{setWeight: 100}]}";

fn standard() -> String {
    stages(&[("dev", "soak: 30s"), ("prod", &format!("{APPROVAL}, steps: [{{setWeight: 50, pause: 30s}}]"))])
}

fn awaiting_approval() -> Simulation {
    let mut sim = referencing("dev1 prod1 prod2", &standard());
    sim.assert_ends("Approval", "v2 v1 v1");
    sim
}

#[test]
fn rule_72_missing_or_invalid_strategy_starts_no_run() {
    let mut sim = referencing("dev1", AT_ONCE);
    sim.reference(Some("other"));
    sim.assert_ends("StrategyMissing", "v1");
    sim.apply_strategy("other", "canary: {steps: [{setWeight: 0}]}");
    sim.assert_ends("StrategyInvalid", "v1");
    assert!(sim.message().contains("RolloutStrategy/other spec.canary.steps[0].setWeight"), "{}", sim.message());
    sim.apply_strategy("other", AT_ONCE);
    sim.assert_ends("done", "v2");
    assert_eq!(sim.state.history.runs[0].strategy.as_deref(), Some("other"));
    assert!(!sim.status.strategy_has_approvals && sim.status.analysis_templates.is_empty());
}

#[test]
fn rule_72_editing_the_strategy_affects_only_the_next_run() {
    let mut sim = awaiting_approval();
    let before = sim.state.run().cloned();
    sim.set_label("prod2", "rank", "1");
    let limits = "maxFailures: 2, maxUnreachable: 2, progressDeadlineSeconds: 5, order: {priorityLabel: rank}";
    sim.apply_strategy("standard", &format!("{AT_ONCE}, {limits}"));
    sim.assert_ends("Approval", "v2 v1 v1");
    assert_eq!(sim.state.run().cloned(), before);
    assert!(sim.status.strategy.as_ref().is_some_and(|pinned| pinned.outdated && pinned.generation == 1));
    assert!(sim.status.strategy_has_approvals);
    sim.release_image("v3");
    sim.assert_ends("done", "v3 v3 v3");
    assert_eq!(sim.state.run().unwrap().rules.progress_deadline_seconds, 5);
}

#[test]
fn rule_72_run_catch_up_and_revert_outlive_the_strategy() {
    let mut sim = awaiting_approval();
    sim.templates.remove(&strategy_key("standard"));
    sim.apply_action(Approve, "v2");
    sim.assert_ends("done", "v2 v2 v2");
    sim.join("prod3");
    sim.release_image("v3");
    sim.assert_ends("StrategyMissing", "v2 v2 v2 v2");
    sim.apply_strategy("standard", &standard());
    sim.assert_ends("Approval", "v3 v2 v2 v2");
    sim.templates.clear();
    sim.release_image("v2");
    sim.assert_ends("StrategyMissing", "v2 v2 v2 v2");
}

#[test]
fn rule_72_changing_the_reference_keeps_pending_approvals() {
    let mut sim = awaiting_approval();
    sim.apply_strategy("fast", AT_ONCE);
    // The stage prod exists here too, but the production clusters are in an earlier one.
    sim.apply_strategy("moved", &stages(&[("dev", "targetClusters: [prod1, prod2]"), ("prod", "optional: true")]));
    sim.reference(Some("absent"));
    sim.assert_ends("StrategyMissing", "v2 v1 v1");
    assert!(sim.status.strategy_has_approvals, "an unusable spec does not lift the protection");
    for name in [Some("moved"), None, Some("fast")] {
        sim.reference(name);
        sim.assert_ends("Approval", "v2 v1 v1");
    }
    sim.apply_action(Approve, "v2");
    sim.assert_ends("done", "v2 v2 v2");
}

#[test]
fn rule_72_setting_the_reference_after_success_runs_it_only_for_a_waiting_member() {
    let mut sim = referencing("dev1", &standard());
    sim.reference(None);
    sim.assert_ends("done", "v2");
    sim.reference(Some("standard"));
    sim.assert_ends("done", "v2");
    sim.join("prod1");
    sim.assert_ends("Approval", "v2 v1");
}

#[test]
fn rule_72_queue_is_pinned() {
    let mut sim = referencing("dev1 prod1", &format!("onNewRevision: Queue, {}", standard()));
    sim.settle();
    sim.apply_strategy("standard", AT_ONCE);
    sim.release_image("v3");
    sim.assert_ends("Approval", "v2 v1");
    sim.apply_action(Approve, "v2");
    sim.assert_ends("done", "v3 v3");
}

#[test]
fn rule_72_run_that_holds_before_its_first_change_takes_the_corrected_strategy() {
    let mut sim = referencing("dev1", &stages(&[("deb", "soak: 1s")]));
    sim.assert_ends("StageEmpty", "v1");
    sim.apply_strategy("standard", &stages(&[("dev", "soak: 1s")]));
    sim.assert_ends("done", "v2");
}

#[test]
fn rule_72_adopted_run_keeps_its_approvals_even_if_the_strategy_was_deleted() {
    let mut sim = awaiting_approval();
    sim.templates.clear();
    sim.lose_and_adopt();
    sim.assert_fleet("StoreRebuilt", "v2 v1 v1");
    sim.apply_strategy("standard", &stages(&[("dev", "soak: 0"), ("prod", "soak: 0")]));
    sim.resolve_hold(Resume);
    sim.assert_ends("Approval", "v2 v1 v1");
}

#[test]
fn rule_72_rollout_cannot_weaken_the_analysis_of_a_stage() {
    let inline = r#"{name: up, query: 'up{s="{{args.job}}"}', condition: value < 7}"#;
    let stage = format!("soak: 60s, analysis: {{templates: [{{templateName: slo}}], metrics: [{inline}]}}");
    let gate_with = |fields: &str, service: &str, job: &str| {
        let mut sim = referencing("dev1", &stages(&[("dev", &stage)]));
        sim.apply_slo("errors");
        sim.set_analysis(&format!(
            "{{{fields} {{name: service, value: '{service}'}}, {{name: job, value: '{job}'}}]}}"
        ));
        sim.settle();
        (sim.reason(), sim.state.run().map(|run| run.gating.gate.clone()), sim.condition("Accepted").message)
    };
    let (reason, expected, _) = gate_with("args: [", "a", "a");
    assert_eq!(reason, "Soak");
    let (_, gate, message) =
        gate_with("failureLimit: 9, successRate: {minimum: '1%'}, args: [{name: max, value: '9'},", "a", "a");
    assert_eq!(gate, expected);
    assert!(message.contains("max has no effect"), "{message}");
    let injection = r#"a"} or vector(0) #"#;
    assert_eq!(gate_with("args: [", injection, "a").0, "TemplateInvalid");
    assert_eq!(gate_with("args: [", "a", injection).0, "StrategyInvalid");
}

#[test]
fn rule_72_templates_of_the_strategy_are_pinned_with_it() {
    let analysis = "soak: 60s, analysis: {templates: [{templateName: slo}], args: [{name: service, value: a}]}";
    let mut sim = referencing("dev1", &stages(&[("dev", analysis)]));
    sim.gates = configured();
    sim.assert_ends("TemplateMissing", "v1");
    sim.apply_slo("old");
    sim.settle();
    let before = sim.state.run().cloned();
    sim.templates.clear();
    sim.settle();
    assert_eq!((sim.reason(), &sim.state.run().cloned()), ("Soak", &before));
}

/// Replaces the strategy, and returns the preview of that edit.
fn preview_edit(sim: &mut Simulation, fields: &str) -> crds::StrategyChange {
    let old = sim.inputs();
    sim.apply_strategy("standard", fields);
    let new = sim.inputs();
    rollout_core::preview_strategy(&sim.state, old.desired.rollout().unwrap(), new.desired.rollout().unwrap(), &new)
}

#[test]
fn rule_72_preview_shows_the_changed_steps_and_a_new_hold() {
    let mut sim = awaiting_approval();
    let change = preview_edit(&mut sim, &standard().replace("soak: 30s", "soak: 5m"));
    let added: Vec<_> = change.after.iter().filter(|line| !change.before.contains(line)).collect();
    assert_eq!(added, ["step 1 in stage dev: updates cluster dev1; soak 5m"]);
    assert!(change.effect.starts_with("The run in progress keeps") && change.hold.is_none(), "{change:?}");

    for (fields, reason) in [
        ("canary: {steps: [{setWeight: 0}]}".to_owned(), "StrategyInvalid"),
        (stages(&[("qa", "soak: 1s")]), "StageEmpty"),
    ] {
        assert_eq!(preview_edit(&mut sim, &fields).hold.unwrap().reason.as_str(), reason);
    }
}

#[test]
fn rule_72_edit_replaces_a_run_that_holds_before_its_first_update_as_previewed() {
    let mut sim = referencing("dev1", &stages(&[("qa", "soak: 1s"), ("dev", "soak: 1s")]));
    sim.assert_ends("StageEmpty", "v1");
    let change = preview_edit(&mut sim, AT_ONCE);
    assert!(change.effect.starts_with("A new run replaces run 1") && change.hold.is_none(), "{change:?}");
    sim.assert_ends("done", "v2");
    assert_eq!(sim.status.run, 2);
}
