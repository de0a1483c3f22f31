//! Rule 52: the spec returns to the accepted revision, v2, before a later run has succeeded.

use crds::{ActionKind, Intent, Phase, RunOutcome};
use rollout_core::{Reachability, preview};

use crate::simulation::{Simulation, Spec, images};

const STEPS: &str = "[{setWeight: 50, pause: 60, approval: Required}]";

type Change = fn(&mut Simulation);

fn set_image(sim: &mut Simulation, tag: &str) {
    sim.edit(|spec| spec.image = Some(tag.to_owned()));
}

/// Returns four members that run the accepted revision. Later approvals stay pending.
fn accepted(edit: impl FnOnce(&mut Spec)) -> Simulation {
    let mut sim = Simulation::with_fleet(4, Spec::selecting(STEPS).with(edit));
    sim.auto_approve = true;
    sim.run_to_completion();
    sim.auto_approve = false;
    sim
}

/// Returns the fleet in the pause of v3, which m01 and m02 run.
fn midway() -> Simulation {
    let mut sim = accepted(|_| ());
    set_image(&mut sim, "v3");
    sim.settle();
    sim
}

/// Settles without advancing time, and checks after each decision that no success or failure is reported too early.
fn settle(sim: &mut Simulation) -> Vec<String> {
    let mut lines = Vec::new();
    for _ in 0..30 {
        let (phase, is_restored) = (sim.phase(), sim.running_images().iter().all(|image| image == "shop:v2"));
        assert!(!matches!(phase, Phase::RolledBack | Phase::Failed), "{phase:?}");
        assert!(is_restored || (phase != Phase::Succeeded && sim.condition("Ready").status != Some(true)));
        lines.extend(sim.decide());
        sim.reconcile_agents();
    }
    lines
}

fn fail_with(sim: &mut Simulation, rollback: &str) {
    sim.edit(|spec| spec.rollback = Some(rollback.to_owned()));
    sim.agents.get_mut("m02").unwrap().never_healthy = true;
    set_image(sim, "v4");
    sim.run_to_completion();
    sim.agents.get_mut("m02").unwrap().never_healthy = false;
}

#[test]
fn rule_52_revert_succeeds_at_once_from_any_state() {
    let rows: [(&str, Change, usize); 10] = [
        ("in a pause", |_| (), 0),
        ("awaiting approval", |sim| drop(sim.run_to_completion()), 0),
        ("paused", |sim| sim.edit(|spec| spec.paused = true), 0),
        ("new leader", Simulation::start_term, 0),
        (
            "previous state is not the accepted revision",
            |sim| {
                sim.add_member("m00", "prod");
                sim.edit(|spec| spec.steps = "[{setWeight: 100, pause: 60}]".into());
            },
            0,
        ),
        ("superseded", |sim| set_image(sim, "v4"), 0),
        ("never healthy", |sim| set_image(sim, "bad"), 0),
        ("held by Manual", |sim| fail_with(sim, "{mode: Manual}"), 0),
        ("rolled back", |sim| fail_with(sim, "{}"), 1),
        ("aborted", |sim| drop(sim.submit_action(ActionKind::Abort)), 1),
    ];
    for (name, prepare, quarantined) in rows {
        let mut sim = midway();
        prepare(&mut sim);
        sim.settle();
        set_image(&mut sim, "v2");
        let lines = settle(&mut sim);
        assert_eq!((sim.phase(), sim.condition("Ready").status), (Phase::Succeeded, Some(true)), "{name}");
        assert_eq!(sim.state.header.revisions.quarantined().count(), quarantined, "{name}");
        assert!(!lines.iter().any(|line| line.contains("StepStarted")), "{name}: {lines:#?}");
        assert!(sim.alerts().iter().all(|alert| alert.until.is_some()), "{name}");
    }
}

#[test]
fn rule_52_revert_is_not_a_failure_and_cannot_be_aborted() {
    let mut sim = midway();
    let alerts = sim.alerts().len();
    set_image(&mut sim, "v2");
    assert!(preview(&sim.state, sim.rollout().unwrap(), &sim.inputs()).steps.is_empty());
    let mut lines = sim.decide();
    assert_eq!(lines.iter().filter(|line| line.starts_with("Rollback m0")).count(), 2, "{lines:#?}");
    assert_eq!((sim.reason(), sim.condition("Degraded").status), ("Rollback", Some(false)));
    while sim.reason() != "done" {
        let abort = sim.submit_action(ActionKind::Abort);
        lines.extend(sim.decide());
        assert!(sim.outcome_of(&abort).starts_with("Rejected"), "{}", sim.outcome_of(&abort));
        sim.reconcile_agents();
    }
    assert!(sim.alerts().len() == alerts && !lines.iter().any(|line| line.starts_with("Warning")), "{lines:#?}");
    let outcomes: Vec<_> = sim.state.history.runs.iter().filter_map(|run| run.outcome).collect();
    assert_eq!(outcomes, [RunOutcome::Succeeded, RunOutcome::Reverted, RunOutcome::Succeeded]);
}

#[test]
fn rule_52_reverted_revision_needs_its_steps_again() {
    for decisions in 1..6 {
        let mut sim = midway();
        set_image(&mut sim, "v2");
        for _ in 0..decisions {
            sim.decide();
            sim.reconcile_agents();
        }
        set_image(&mut sim, "v3");
        sim.run_to_completion();
        assert_eq!(sim.reason(), "Approval", "after {decisions} decisions");
        assert_eq!(sim.running_images(), ["shop:v3", "shop:v3", "shop:v2", "shop:v2"]);
    }
}

#[test]
fn rule_52_unreachable_or_unhealthy_member_delays_success_without_a_quarantine() {
    let mut sim = midway();
    sim.set_unreachable("m01");
    sim.agents.get_mut("m04").unwrap().never_healthy = true;
    set_image(&mut sim, "v2");
    sim.run_to_completion();
    assert_eq!((sim.phase(), &sim.running_images()[..2]), (Phase::Holding, &["shop:v3".into(), "shop:v2".into()][..]));
    sim.set_reachability("m01", Reachability::Reachable);
    sim.agents.get_mut("m04").unwrap().never_healthy = false;
    sim.agents.get_mut("m04").unwrap().healthy = true;
    settle(&mut sim);
    assert_eq!((sim.reason(), sim.state.header.revisions.quarantined().count()), ("done", 0));
}

#[test]
fn rule_52_member_that_never_ran_the_content_only_catches_up() {
    let overrides = "[{clusterSelector: {matchLabels: {region: east}}, images: {app: 'shop:east'}}]";
    let mut sim = accepted(|spec| spec.overrides = Some(overrides.into()));
    set_image(&mut sim, "v3");
    sim.settle();
    sim.add_member("m05", "prod");
    sim.set_label("m04", "region", "east");
    sim.edit(|spec| (spec.image, spec.paused) = (Some("v2".into()), true));
    sim.settle();
    assert_eq!(sim.reason(), "Paused");
    assert_eq!(sim.running_images(), ["shop:v2", "shop:v2", "shop:v2", "shop:v2", "shop:v1"]);
    sim.edit(|spec| spec.paused = false);
    sim.settle();
    assert_eq!((sim.reason(), sim.phase()), ("done", Phase::Succeeded));
}

#[test]
fn rule_52_other_overrides_need_the_steps() {
    let mut sim = midway();
    set_image(&mut sim, "v2");
    let overrides = "[{clusterSelector: {matchLabels: {env: prod}}, images: {app: 'shop:v9'}}]";
    sim.edit(|spec| spec.overrides = Some(overrides.into()));
    sim.run_to_completion();
    assert_eq!((sim.reason(), &sim.agents["m04"].live_images), ("Approval", &Some(images("v2"))));
}

#[test]
fn rule_52_manifests_are_restored_from_the_snapshot() {
    let list =
        |name: &str| Some(format!("[{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: a, name: {name}}}}}]"));
    let mut sim = accepted(|spec| spec.manifests = list("one"));
    let objects = sim.agents["m01"].objects.clone();
    for name in ["two", "three"] {
        sim.edit(|spec| spec.manifests = list(name));
        sim.settle();
    }
    sim.edit(|spec| (spec.manifests, spec.paused) = (list("one"), true));
    sim.decide();
    assert_eq!(sim.assignments["m01"].spec.intent, Intent::Rollback);
    sim.settle();
    assert_eq!(sim.reason(), "done");
    assert!(sim.agents.values().all(|agent| agent.objects == objects));
}

#[test]
fn rule_52_store_loss_during_a_revert_quarantines_nothing() {
    for decisions in 0..5 {
        let mut sim = midway();
        set_image(&mut sim, "v2");
        for _ in 0..decisions {
            sim.decide();
            sim.reconcile_agents();
        }
        sim.lose_and_adopt();
        sim.resolve_hold(ActionKind::Resume);
        settle(&mut sim);
        assert_eq!(
            (sim.reason(), sim.state.header.revisions.quarantined().count()),
            ("done", 0),
            "after {decisions} decisions"
        );
    }
}
