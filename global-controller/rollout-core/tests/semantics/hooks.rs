//! Rule 64: a running hook delays the next revision, and only an abort stops it.

use crds::{ActionKind, Intent, Phase, ReportOutcome};

use crate::simulation::{Simulation, Spec};

const WAITING: &str = "waiting for hook Job shop/migrate";

fn manifests(tag: &str) -> String {
    format!(
        "[{{apiVersion: apps/v1, kind: Deployment, metadata: {{namespace: shop, name: checkout}}, spec: {{replicas: 2, template: \
         {{spec: {{containers: [{{name: app, image: 'shop:{tag}'}}]}}}}}}}}]"
    )
}

/// Returns a run that has assigned v2 to `m1`, with a deadline of 30s.
fn updating(steps: &str) -> Simulation {
    let spec = Spec::new(&["m1"], "[{setWeight: 100}]").with(|spec| {
        spec.manifests = Some(manifests("v1"));
        spec.deadline_seconds = Some(30);
    });
    let mut sim = Simulation::new(spec, &["m1"]);
    sim.run_to_completion();
    sim.edit(|spec| {
        spec.manifests = Some(manifests("v2"));
        steps.clone_into(&mut spec.steps);
    });
    assert_eq!(sim.observe_and_assign(&["m1"]).len(), 1);
    sim
}

fn assigned(sim: &Simulation) -> (Intent, bool) {
    let spec = &sim.assignments["m1"].spec;
    (spec.intent, spec.manifests.as_ref().unwrap().stop_hooks)
}

#[test]
fn rule_64_wait_for_an_earlier_hook_uses_none_of_the_deadline() {
    let mut sim = updating("[{setWeight: 100, pause: 60}]");
    sim.send_report_with_message("m1", ReportOutcome::WaitingForHook, WAITING);
    sim.decide();
    sim.advance(300);
    sim.decide();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Progressing, "MemberHealth"));
    assert!(sim.message().contains(WAITING), "{}", sim.message());

    sim.send_report("m1", ReportOutcome::Progressing);
    sim.decide();
    sim.advance(29);
    sim.decide();
    assert_eq!(sim.phase(), Phase::Progressing);
    sim.advance(1);
    sim.decide();
    assert_eq!(assigned(&sim), (Intent::Rollback, false));
}

#[test]
fn rule_64_abort_stops_the_hook_that_a_revision_waits_for() {
    let mut sim = updating("[{setWeight: 100, pause: 60}]");
    sim.send_report_with_message("m1", ReportOutcome::WaitingForHook, WAITING);
    sim.decide();
    sim.submit_action(ActionKind::Abort);
    sim.decide();
    assert_eq!(assigned(&sim), (Intent::Rollback, true));
}

#[test]
fn rule_64_superseded_canary_keeps_its_hook_until_an_abort() {
    let mut sim = updating("[{setWeight: 100, pods: 1, pause: 60}, {setWeight: 100}]");
    sim.send_report("m1", ReportOutcome::Progressing);
    sim.decide();
    sim.edit(|spec| spec.manifests = Some(manifests("v3")));
    sim.decide();
    sim.send_report_with_message("m1", ReportOutcome::WaitingForHook, WAITING);
    sim.decide();
    assert_eq!(assigned(&sim), (Intent::Rollback, false));

    sim.submit_action(ActionKind::Abort);
    sim.decide();
    assert_eq!(assigned(&sim), (Intent::Rollback, true));
}
