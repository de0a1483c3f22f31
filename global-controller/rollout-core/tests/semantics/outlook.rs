//! What the dashboard shows of a run before its verdict: the outlook, the steps, and whose measurements they are (ADR 27).

use crds::{MeasurementRound, Phase};
use rollout_core::{
    CompletedMeasurement, OldPeriod, Outlook, StepPosition, build_rounds, list_old_version_queries,
    list_remaining_rollbacks, list_steps,
};

use crate::simulation::metrics::of_thousand;
use crate::simulation::service::{Load, Pods, Service};
use crate::simulation::stages::{APPROVAL, staged};
use crate::simulation::{Simulation, Spec};

const README_STEPS: &str =
    "[{setWeight: 10, pods: 1, pause: 300}, {setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]";

fn calm(_: Pods<'_>) -> Load {
    Load::new(110.0, 100.0)
}

fn slow_release(pods: Pods<'_>) -> Load {
    Load::new(110.0, if pods.tag == "v2" { 1000.0 } else { 100.0 })
}

/// Returns the README's rollout, to members of ten pods that have served requests for ten minutes.
fn rollout(members: usize) -> Simulation {
    let mut sim = Simulation::with_fleet(members, Spec::selecting(README_STEPS));
    sim.edit(|spec| spec.max_concurrency = Some("'100%'".to_owned()));
    sim.is_thorough = false;
    sim.agents.values_mut().for_each(|agent| agent.desired = 10);
    sim.start_service(calm);
    sim
}

fn outlook(sim: &Simulation) -> Option<Outlook> {
    Outlook::of_runs(&sim.state, &sim.inputs()).into_values().next_back()
}

/// Serves requests until measurements are due, and returns the round that the history gets for them.
fn next_round(sim: &mut Simulation, load: fn(Pods<'_>) -> Load) -> MeasurementRound {
    while sim.due_measurements().requests.is_empty() {
        sim.serve_ticks(1, load);
    }
    let service = sim.service.as_ref().unwrap();
    let requests = sim.due_measurements().requests;
    let mut measured = Vec::new();
    for request in &requests {
        let results: Vec<_> = request
            .queries
            .iter()
            .map(|query| service.evaluate(&query.text, request.at, request.at).unwrap())
            .collect();
        let sample = rollout_core::record_results(request, &sim.evidence, &results);
        measured.push((request, results, sample));
    }
    let completed: Vec<_> = measured
        .iter()
        .map(|(request, results, sample)| CompletedMeasurement { request, results, fact: sample.as_ref() })
        .collect();
    build_rounds(&completed, &sim.evidence).remove(0).round
}

#[test]
fn good_release_is_never_at_risk_and_passes_only_with_current_measurements() {
    let mut sim = rollout(4);
    sim.settle();
    assert_eq!(outlook(&sim), Some(Outlook::Unknown));
    sim.serve(120, calm);
    assert_eq!(outlook(&sim), Some(Outlook::Passing));
    sim.serve_ticks(15, calm);
    assert_eq!(outlook(&sim), Some(Outlook::Unknown), "nothing was measured for five intervals");
    sim.serve_until(3600, |sim| outlook(sim).is_none_or(|outlook| outlook.is_at_risk()), calm);
    assert_eq!((sim.phase(), outlook(&sim)), (Phase::Succeeded, None));
}

#[test]
fn run_without_analysis_never_passes() {
    let mut sim = Simulation::in_first_pause();
    sim.run_for(5);
    assert_eq!(outlook(&sim), Some(Outlook::Unknown));
}

#[test]
fn slow_canary_is_at_risk_during_its_warm_up_and_its_old_pods_do_not_dilute_it() {
    let mut sim = rollout(4);
    sim.serve(90, slow_release);
    assert_eq!(sim.phase(), Phase::Verifying);
    let Some(Outlook::Metric { metric, message }) = outlook(&sim) else { panic!("{:?}", outlook(&sim)) };
    assert!(metric == "mean-duration" && message.contains("on cluster m01"), "{metric}: {message}");
    let duration = &next_round(&mut sim, slow_release).metrics["mean-duration"];
    assert!(duration.at_risk > 0 && duration.members["m01"] > 0.99, "{duration:?}");
    assert!(duration.at_most.is_some_and(|limit| limit < 0.99) && duration.clusters == 1, "{duration:?}");
}

/// Returns 30 members, of which m01 to m15 are in the third pause.
fn half_updated() -> Simulation {
    let mut sim = rollout(30);
    sim.serve(720, calm);
    assert_eq!((sim.count_running("v2"), outlook(&sim)), (15, Some(Outlook::Passing)));
    sim
}

#[test]
fn one_silent_cluster_puts_a_run_at_risk_and_so_does_a_source_without_data() {
    let mut sim = half_updated();
    sim.serve(120, |pods| if pods.member == "m07" { Load::default() } else { calm(pods) });
    let Some(Outlook::Metric { message, .. } | Outlook::NoData { message, .. }) = outlook(&sim) else {
        panic!("{:?}", outlook(&sim))
    };
    assert!(message.contains("on cluster m07"), "{message}");

    for break_source in
        [|service: &mut Service| service.is_scraped = false, |service: &mut Service| service.rejected = Some("sum")]
    {
        let mut sim = half_updated();
        break_source(sim.service.as_mut().unwrap());
        sim.serve(60, calm);
        assert!(matches!(outlook(&sim), Some(Outlook::NoData { .. })), "{:?}", outlook(&sim));
    }
}

#[test]
fn errors_put_a_run_at_risk_only_if_chance_does_not_explain_them() {
    for (share, is_at_risk) in [(0.0055, false), (0.012, true)] {
        let mut sim = rollout(30);
        let load =
            |pods: Pods<'_>| calm(pods).failing(if pods.member == "m02" && pods.tag == "v2" { share } else { 0.0 });
        let was_at_risk = |sim: &Simulation| outlook(sim).is_some_and(|outlook| outlook.is_at_risk());
        sim.serve_until(240, was_at_risk, load);
        assert_eq!((sim.phase(), was_at_risk(&sim)), (Phase::Verifying, is_at_risk), "{share}: {:?}", outlook(&sim));
    }
}

#[test]
fn rule_79_hold_of_an_earlier_run_is_known_beside_a_later_rollback() {
    let mut sim = staged("staging1 prod1", &[("staging", "soak: 60"), ("prod", "soak: 600")]);
    sim.edit(|spec| spec.pipeline = true);
    sim.run_for(90);
    sim.release_image("v3");
    sim.apply_action(crds::ActionKind::Abort, "v3");
    assert_eq!((sim.phase(), sim.summary().held_runs.len()), (Phase::RolledBack, 0));
    sim.set_unreachable("prod1");
    sim.run_for(900);
    assert_eq!(Vec::from_iter(sim.summary().held_runs), [sim.state.runs[0].number], "{:?}", sim.status.runs);
}

#[test]
fn rule_92_run_is_at_risk_until_a_retried_cluster_has_passed() {
    let mut sim = rollout(6);
    sim.serve(720, calm);
    sim.serve(60, |pods| calm(pods).failing(if pods.member == "m02" { 0.2 } else { 0.0 }));
    assert_eq!(outlook(&sim), Some(Outlook::Retry { cluster: "m02".into() }));
    sim.serve_until(3600, |sim| outlook(sim).is_none_or(|outlook| !outlook.is_at_risk()), calm);
    assert!(outlook(&sim).is_none_or(|outlook| !outlook.is_at_risk()));
    assert_eq!(sim.running_tags().split(' ').nth(1), Some("v2"));
}

#[test]
fn measurements_at_the_entry_of_a_stage_belong_to_the_stage_before() {
    let mut sim = staged("staging1 prod1", &[("staging", "soak: 60"), ("prod", APPROVAL)]);
    sim.start_service(calm);
    sim.serve(300, calm);
    assert_eq!((sim.reason(), sim.status.stage.as_str()), ("Approval", "prod"));
    let round = next_round(&mut sim, calm);
    assert_eq!(round.stage, "staging");
    assert_eq!(round.metrics["success-rate"].worst, ["staging1"]);
}

#[test]
fn failure_of_a_metric_without_a_cluster_names_the_measured_stage() {
    let mut sim = staged("staging1 prod1", &[("staging", "soak: 60"), ("prod", APPROVAL)]);
    sim.set_analysis("{successRate: {good: 'good[{{window}}]', total: 'total[{{window}}]'}}");
    sim.run_for(90);
    assert_eq!(sim.reason(), "Approval");
    sim.stub_metric("staging.success-rate", None, of_thousand(0.0));
    let events = sim.run_for(60).join("\n");
    assert!(events.contains("metric success-rate failed in stage staging"), "{events}");
}

#[test]
fn steps_list_the_members_that_each_one_changes() {
    use StepPosition::{Current, Done, Next};
    let mut sim = rollout(4);
    sim.serve(400, calm);
    let inputs = sim.inputs();
    let stages = list_steps(sim.state.run().unwrap(), &sim.state, &inputs);
    let names = |members: &[&rollout_core::MemberName]| members.iter().map(ToString::to_string).collect::<Vec<_>>();
    let steps: Vec<_> = stages[0].iter().map(|step| (step.position, names(&step.members).join(" "))).collect();
    let expected = [(Done, "m01"), (Current, "m01"), (Next, "m02"), (Next, "m03 m04")];
    assert_eq!(steps, expected.map(|(position, members)| (position, members.to_owned())));
}

#[test]
fn rule_30_member_without_an_earlier_state_remains_after_its_rollback() {
    let mut sim = Simulation::with_fleet(1, Spec::selecting("[{setWeight: 100}]"));
    // The cordon keeps the first run from being a no-op, which could not be rolled back.
    sim.cordon("m01", true);
    sim.release_image("v1");
    sim.cordon("m01", false);
    sim.run_to_completion();
    assert!(list_remaining_rollbacks(&sim.state, &sim.inputs()).is_empty());
    sim.apply_action(crds::ActionKind::Rollback, "v1");
    sim.run_for(700);
    assert_eq!(sim.phase(), Phase::Failed);
    assert_eq!(list_remaining_rollbacks(&sim.state, &sim.inputs()), ["m01".into()].into());
}

#[test]
fn old_version_takes_the_same_few_queries_in_any_fleet() {
    let durations = |sim: &Simulation| {
        let queries = list_old_version_queries(sim.state.run().unwrap(), &sim.state, &sim.inputs());
        assert!(queries.len() <= 6, "{queries:#?}");
        let queries = queries.into_iter().filter(|query| query.metric == "mean-duration");
        queries.map(|query| (query.period, query.cluster.to_string(), query.text.contains("(v1"))).collect::<Vec<_>>()
    };
    for members in [4, 30] {
        let mut sim = rollout(members);
        sim.serve(60, slow_release);
        let before = (OldPeriod::Before, "m01".to_owned(), false);
        assert_eq!(durations(&sim), [before.clone(), (OldPeriod::During, "m01".to_owned(), true)]);
        sim.serve_until(3600, |sim| sim.phase() == Phase::RolledBack, slow_release);
        sim.serve(60, slow_release);
        let after = (OldPeriod::After, "m01".to_owned(), false);
        assert_eq!(durations(&sim), [before, after, (OldPeriod::During, format!("m{members:02}"), false)]);
    }
}
