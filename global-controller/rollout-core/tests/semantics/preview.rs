//! The preview of a rollout must match what the run then does.

use crds::{PlanResponse, PlannedStep};
use rollout_core::{Reachability, preview};

use crate::simulation::metrics::canaries;
use crate::simulation::{Simulation, Spec};

fn plan_of(sim: &Simulation) -> PlanResponse {
    preview(&sim.state, sim.rollout().unwrap(), &sim.inputs())
}

fn reason(plan: &PlanResponse) -> Option<&str> {
    plan.waiting_on.as_ref().map(|waiting| waiting.reason.as_str())
}

/// Formats a planned step like its `StepStarted` event.
fn step_started_message(step: &PlannedStep, plan: &PlanResponse) -> String {
    let allowance = |limit: usize, verb: &str| if limit == 0 { String::new() } else { format!(", {limit} may {verb}") };
    format!(
        "Step {} of {} started: {}% covers {} of {} clusters ({} new); at most {} updating at once{}{}{}",
        step.number,
        plan.steps.len(),
        step.weight,
        step.members,
        plan.members,
        step.adds.len(),
        step.max_concurrency,
        allowance(step.max_failures, "fail"),
        allowance(step.max_unreachable, "be unreachable"),
        if step.approval.is_some() { "; requires approval" } else { "" }
    )
}

#[test]
fn rule_07_to_12_plan_matches_the_actual_run() {
    for count in [3, 10, 33] {
        let mut spec = Spec::selecting("[{setWeight: 10}, {setWeight: 40, approval: Required}, {setWeight: 40}]");
        spec.max_concurrency = Some("\"25%\"".to_owned());
        spec.max_failures = Some("\"20%\"".to_owned());
        spec.max_unreachable = Some("2".to_owned());
        let mut sim = Simulation::with_fleet(count, spec);
        sim.auto_approve = true;
        let plan = plan_of(&sim);
        assert_eq!((plan.members, reason(&plan)), (count, None));
        let lines = sim.run_to_completion();
        let actual: Vec<&str> = lines.iter().filter_map(|line| line.strip_prefix("Normal StepStarted: ")).collect();
        let expected: Vec<String> = plan.steps.iter().map(|step| step_started_message(step, &plan)).collect();
        assert_eq!(actual, expected);
        let adds: Vec<&String> = plan.steps.iter().flat_map(|step| &step.adds).collect();
        assert_eq!(sim.state.plan.iter().collect::<Vec<_>>(), adds);
    }
}

#[test]
fn plan_reports_start_blockers_with_the_status_message() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    sim.claim_for("other", "m1");
    let plan = plan_of(&sim);
    sim.decide();
    assert_eq!(reason(&plan), Some("Conflicted"));
    assert_eq!(plan.waiting_on.unwrap().message_with_steps(), sim.message());

    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 50}]");
    sim.edit(|spec| spec.targets.push("unknown".to_owned()));
    assert_eq!(reason(&plan_of(&sim)), Some("TargetMissing"));

    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 50}]");
    sim.edit(|spec| spec.image = Some("bad5".to_owned()));
    sim.run_to_completion();
    assert_eq!(reason(&plan_of(&sim)), Some("Quarantined"), "a retry is needed");
    assert!(plan_of(&sim).needs_action.is_some());
    sim.edit(|spec| spec.image = None);
    let plan = plan_of(&sim);
    assert_eq!((reason(&plan), plan.steps.len(), &plan.revision), (Some("NoPayload"), 0, &None));
}

#[test]
fn plan_of_a_run_in_progress_starts_from_the_first_step() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    let before = plan_of(&sim);
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
    assert_eq!(plan_of(&sim), before);
}

#[test]
fn rule_09_plan_notes_a_step_without_pause() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    let notes = plan_of(&sim).notes.join("\n");
    assert!(notes.contains("step 1 has no pause: it waits only for health, not for metrics"), "{notes}");
    sim.edit(|spec| spec.paused = true);
    sim.set_reachability("m1", Reachability::Unreachable);
    sim.cordon("m2", true);
    let notes = plan_of(&sim).notes.join("\n");
    for expected in ["the rollout is paused", "cordoned, so their update is deferred: m2", "currently unreachable: m1"]
    {
        assert!(notes.contains(expected), "no {expected} in {notes}");
    }
    sim.edit(|spec| spec.steps = "[{setWeight: 100, pause: 10}]".to_owned());
    assert!(plan_of(&sim).notes.join("\n").contains("there is no canary"));
}

#[test]
fn plan_shows_the_first_queries_of_each_gate() {
    let mut sim =
        canaries(60, "{interval: 10, successRate: {}, metrics: [{name: load, query: up, condition: value < 1}]}");
    let plan = plan_of(&sim);
    let gate = plan.steps[0].gate.clone().unwrap();
    assert_eq!((gate.series, gate.metrics[0].schedule.as_str()), (3, "source \"central\", every 10s, 6 required"));
    assert_eq!(gate.metrics[0].condition, "success rate at least 99.5% over at least 100 requests");
    sim.settle();
    sim.advance(10);
    let measurements = sim.due_measurements().requests;
    let first = measurements.iter().find(|measurement| measurement.key().member() == Some(&"m1".into())).unwrap();
    let queries: Vec<&str> = first.queries.iter().map(|query| query.text.as_str()).take(2).collect();
    assert_eq!(gate.metrics[0].queries.iter().collect::<Vec<_>>(), queries);
    assert_eq!(
        (gate.metrics[1].queries.as_slice(), gate.metrics[1].condition.as_str()),
        (["up".to_owned()].as_slice(), "value < 1")
    );
}

#[test]
fn rule_89_plan_shows_pod_canaries_and_their_promotion() {
    let steps = "[{setWeight: 50, pods: 1, pause: 60}, {setWeight: 50, pause: 60}, {setWeight: 100, pods: 2}]";
    let plan = plan_of(&Simulation::with_targets(&["m1", "m2"], steps));
    let pods: Vec<_> = plan.steps.iter().map(|step| step.pods).collect();
    assert_eq!(pods, [Some(1), None, Some(2), None].map(|count| count.map(crds::IntOrPercent::Count)));
    let promoted: Vec<String> = plan.steps.iter().map(|step| step.promotes.concat()).collect();
    assert_eq!(promoted, ["", "m1", "", "m2"]);
    assert!(!plan.notes.concat().contains("adds no clusters"), "{:?}", plan.notes);
}

#[test]
fn rule_89_plan_warns_that_a_daemon_set_cannot_have_a_pod_canary() {
    for (kind, holds) in [("Deployment", false), ("DaemonSet", true)] {
        let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100, pods: 1}]");
        let workload = format!("{{kind: {kind}, namespace: shop, name: checkout, images: {{app: 'shop:v2'}}}}");
        sim.edit(|spec| spec.workload = Some(workload));
        let plan = plan_of(&sim);
        assert_eq!(plan.warnings.concat().contains("PodCanaryUnsupported"), holds, "{:?}", plan.warnings);
        assert!(!plan.notes.concat().contains("there is no canary"), "{:?}", plan.notes);
    }
}
