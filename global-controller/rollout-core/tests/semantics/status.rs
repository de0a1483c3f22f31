//! Rule 48 and the status: phases, conditions, counts and size limits.

use crds::{Phase, ReportOutcome};
use rollout_core::{ConditionSummary, MAX_CLUSTERS_IN_STATUS, Reachability};

use crate::simulation::{START, Simulation, Spec, secs};

/// Returns the type, status and reason of each condition.
fn conditions(sim: &Simulation) -> Vec<String> {
    let status_text = |status| match status {
        Some(true) => "True",
        Some(false) => "False",
        None => "Unknown",
    };
    let text = |fact: &ConditionSummary| format!("{} {} {}", fact.kind, status_text(fact.status), fact.reason);
    sim.summary().conditions.iter().map(text).collect()
}

#[test]
fn run_goes_through_its_phases_in_order() {
    use Phase::{Paused, Pending, Progressing, Succeeded, Verifying};

    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100, pause: 60}]");
    let mut phases = vec![sim.phase()];
    sim.decide();
    phases.push(sim.phase());
    sim.settle();
    phases.push(sim.phase());
    sim.edit(|spec| spec.paused = true);
    sim.decide();
    phases.push(sim.phase());
    sim.edit(|spec| spec.paused = false);
    sim.settle();
    sim.advance(60);
    sim.settle();
    phases.push(sim.phase());
    sim.run_to_completion();
    phases.push(sim.phase());
    assert_eq!(phases, [Pending, Progressing, Verifying, Paused, Verifying, Succeeded]);
}

#[test]
fn new_payload_ends_the_succeeded_phase_immediately() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_ne!(sim.phase(), Phase::Succeeded, "even before the next decision");
    assert_eq!(conditions(&sim)[5], "Complete False NotStarted");
}

#[test]
fn rule_48_conditions_follow_kstatus() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100, pause: 60}]");
    sim.decide();
    assert_eq!(
        conditions(&sim),
        [
            "Accepted True Valid",
            "Ready False Observation",
            "Reconciling True Observation",
            "Stalled False NotStalled",
            "Degraded False NotDegraded",
            "Complete False Running",
        ]
    );
    sim.run_to_completion();
    assert_eq!(
        conditions(&sim),
        [
            "Accepted True Valid",
            "Ready True Succeeded",
            "Reconciling False Done",
            "Stalled False NotStalled",
            "Degraded False NotDegraded",
            "Complete True Succeeded",
        ]
    );
}

#[test]
fn rule_48_hold_that_needs_a_user_is_stalled_and_not_reconciling() {
    let mut sim = Simulation::new(Spec::new(&["m1"], "[{setWeight: 100}]"), &[]);
    sim.decide();
    assert_eq!(
        conditions(&sim),
        [
            "Accepted True Valid",
            "Ready False TargetMissing",
            "Reconciling False TargetMissing",
            "Stalled True TargetMissing",
            "Degraded False NotDegraded",
            "Complete False NotStarted",
        ]
    );
}

#[test]
fn rule_48_no_payload_is_pending_and_paused_is_idle() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.edit(|spec| spec.image = None);
    sim.decide();
    assert_eq!(sim.phase(), Phase::Pending);
    assert_eq!(
        conditions(&sim),
        [
            "Accepted True NoPayload",
            "Ready False NoPayload",
            "Reconciling False NoPayload",
            "Stalled False NotStalled",
            "Degraded False NotDegraded",
            "Complete False NotStarted",
        ]
    );
    sim.edit(|spec| {
        spec.image = Some("v2".to_owned());
        spec.paused = true;
    });
    sim.settle();
    assert_eq!(conditions(&sim)[1..4], ["Ready False Paused", "Reconciling False Paused", "Stalled False NotStalled"]);
}

#[test]
fn rule_48_invalid_spec_is_not_accepted_and_its_run_does_not_advance() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.observe_and_assign(&["m1"]);
    sim.edit(|spec| spec.steps = "[{setWeight: 101}]".to_owned());
    sim.send_report("m1", ReportOutcome::Healthy);
    assert_eq!(
        sim.decide(),
        [
            "Warning Invalid: Invalid spec: spec.rolloutStrategy.canary.steps[0].setWeight: \"101\": must be 1 to 100. Fix the spec to continue."
        ]
    );
    assert_eq!(sim.summary().status.counts.healthy, 1, "reports are still processed");
    assert_eq!(sim.phase(), Phase::Holding);
    assert_eq!(sim.summary().status.observed_generation, 2);
    assert_eq!(
        conditions(&sim),
        [
            "Accepted False Invalid",
            "Ready False Invalid",
            "Reconciling False Invalid",
            "Stalled True Invalid",
            "Degraded False NotDegraded",
            "Complete False Running",
        ]
    );
    sim.advance(3600);
    assert_eq!(sim.decide(), [""; 0]);
    sim.edit(|spec| spec.steps = "[{setWeight: 50, pause: 60}]".to_owned());
    sim.decide();
    assert_eq!(sim.phase(), Phase::Verifying);
}

#[test]
fn readiness_after_success_is_unknown_while_a_member_is_unreachable() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.run_to_completion();
    for reachable in [Reachability::Unreachable, Reachability::Unknown] {
        sim.set_reachability("m1", reachable);
        assert_eq!(sim.decide(), [""; 0]);
        assert_eq!(conditions(&sim)[1], "Ready Unknown MemberUnreachable");
        assert_eq!(sim.phase(), Phase::Succeeded);
    }
}

#[test]
fn status_has_run_step_weight_and_times() {
    let mut sim =
        Simulation::with_fleet(4, Spec::selecting("[{setWeight: 25, pause: 60}, {setWeight: 50, pause: 90}]"));
    sim.settle();
    let status = sim.summary().status;
    assert_eq!((status.observed_generation, status.run, status.step, status.weight), (1, 1, 1, 25));
    assert_eq!((status.step_summary.as_str(), status.healthy_summary.as_str()), ("1/3", "1/4"));
    assert_eq!(status.started_at, Some(START.to_time()));
    let waiting = status.waiting_on.unwrap();
    assert_eq!(waiting.reason.as_str(), "Pause");
    assert_eq!(waiting.message, "Step paused until 2026-01-01T00:01:00Z: 1 cluster healthy");
    assert_eq!(waiting.until, Some((START + secs(60)).to_time()));
    sim.run_to_completion();
    let status = sim.summary().status;
    assert_eq!((status.step, status.weight, status.step_summary.as_str()), (3, 100, "3/3"));
    assert_eq!((status.waiting_on, status.healthy_summary.as_str()), (None, "4/4"));
    assert_eq!(status.finished_at, Some((START + secs(240)).to_time()));
    assert_eq!(status.clusters, []);
    sim.send_report_with_message("m01", ReportOutcome::Progressing, "0 of 2 pods");
    sim.decide();
    assert_eq!(sim.summary().status.healthy_summary, "3/4 (1 not ready)");
}

#[test]
fn healthy_updating_and_not_started_add_up_to_the_total() {
    let mut sim = Simulation::with_fleet(5, Spec::selecting("[{setWeight: 60, pause: 60}]"));
    sim.edit(|spec| spec.max_concurrency = Some("2".to_owned()));
    let counts = |sim: &Simulation| {
        let counts = sim.summary().status.counts;
        [counts.total, counts.assigned, counts.healthy, counts.updating, counts.not_started, counts.unreachable]
    };
    assert_eq!(counts(&sim), [5, 0, 0, 0, 5, 0], "before the run, the counts follow the plan");
    sim.decide();
    assert_eq!(counts(&sim), [5, 0, 0, 0, 5, 0], "an observation does not count as assigned");
    sim.send_reports(&["m01", "m02", "m03"], ReportOutcome::Observed);
    sim.decide();
    assert_eq!(counts(&sim), [5, 2, 0, 2, 3, 0]);
    sim.send_report("m01", ReportOutcome::Healthy);
    sim.decide();
    assert_eq!(counts(&sim), [5, 3, 1, 2, 2, 0]);
    sim.set_unreachable("m01");
    sim.set_unreachable("m05");
    sim.send_report("m02", ReportOutcome::Healthy);
    sim.decide();
    assert_eq!(counts(&sim), [5, 3, 2, 1, 2, 2], "becoming unreachable changes no member's phase");
    sim.set_reachability("m01", Reachability::Reachable);
    sim.send_report("m01", ReportOutcome::Progressing);
    sim.decide();
    assert_eq!(counts(&sim), [5, 3, 1, 2, 2, 1]);
}

#[test]
fn rule_45_status_lists_at_most_50_clusters_worst_first() {
    let mut sim = Simulation::with_fleet(
        80,
        Spec::selecting("[{setWeight: 100}]").with(|spec| spec.max_concurrency = Some("100".to_owned())),
    );
    while !sim.decide_commands().is_empty() {}
    sim.send_reports(&sim.member_names(), ReportOutcome::Observed);
    sim.send_report_with_message("m77", ReportOutcome::Rejected, "no");
    sim.send_report_with_message("m78", ReportOutcome::WorkloadMissing, "gone");
    sim.set_unreachable("m79");
    sim.set_unreachable("m80");
    assert_eq!(
        sim.clusters(),
        [
            "m78 WorkloadMissing: gone",
            "m77 Rejected: no",
            "m79 Unreachable: Agent unreachable",
            "m80 Unreachable: Agent unreachable",
        ]
    );
    for number in 1..=80 {
        sim.set_unreachable(&format!("m{number:02}"));
    }
    assert_eq!(sim.clusters().len(), MAX_CLUSTERS_IN_STATUS);
}

#[test]
fn rule_45_cluster_with_several_problems_is_listed_once() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100, pause: 60}]");
    sim.settle();
    sim.delete_member("m1");
    // The list is a map keyed by name, so the API server rejects the entire status if a name is duplicated.
    let clusters = sim.summary().status.clusters;
    let states: Vec<(&str, &str)> =
        clusters.iter().map(|cluster| (cluster.name.as_str(), cluster.state.as_str())).collect();
    assert_eq!(states, [("m1", "TargetMissing")]);
}

#[test]
fn rule_45_messages_fit_the_schema_limits() {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| spec.max_concurrency = Some("100".to_owned()));
    let names: Vec<String> = (0..30).map(|number| format!("{number:02}{}", "m".repeat(61))).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut sim = Simulation::new(spec, &names);
    let long = "ü".repeat(4000);
    sim.decide();
    for member in &names {
        sim.send_report_with_message(member, ReportOutcome::WorkloadMissing, &long);
    }
    // The limits are checked in every decision. This test only ensures that truncation is exercised.
    let [event] = sim.decide().try_into().unwrap();
    assert!(
        event.ends_with("ü) and 29 more. Correct the names in spec.workload, create the workload, deselect the affected clusters, or set ifMissing: Skip."),
        "{event}"
    );
    let cluster = sim.summary().status.clusters.remove(0);
    assert_eq!(cluster.message.chars().count(), 512);
    for member in &names {
        sim.set_unreachable(member);
    }
    sim.decide();
    assert!(sim.message().contains("and 28 more"), "{}", sim.message());
    sim.edit(|spec| spec.image = Some("x".repeat(2000)));
    // One problem is truncated to less than a message, so add a second one.
    sim.edit(|spec| spec.targets = vec!["x".repeat(2000)]);
    sim.decide();
    let message = sim.summary().status.waiting_on.unwrap().message;
    assert!(message.contains('…') && message.chars().count() <= 1024, "{message}");
}

#[test]
fn each_hold_emits_one_event() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100, pause: 60}]");
    sim.settle();
    let count_warnings =
        |sim: &mut Simulation| sim.decide().into_iter().filter(|line| line.starts_with("Warning")).count();
    sim.set_unreachable("m1");
    sim.advance(60);
    assert_eq!((count_warnings(&mut sim), count_warnings(&mut sim)), (1, 0));
    sim.set_reachability("m1", Reachability::Reachable);
    sim.hub_fresh = false;
    assert_eq!((count_warnings(&mut sim), count_warnings(&mut sim)), (1, 0));
    sim.hub_fresh = true;
    assert_eq!(count_warnings(&mut sim), 0);
    sim.set_unreachable("m1");
    assert_eq!(count_warnings(&mut sim), 1, "a recurring hold emits a new event");
}

#[test]
fn rule_48_changed_spec_is_not_ready_or_complete_before_or_after_the_decision() {
    let rows: [fn(&mut Spec); 6] = [
        |spec| spec.image = Some("v3".to_owned()),
        |spec| (spec.image, spec.paused) = (Some("v3".to_owned()), true),
        |spec| spec.image = None,
        |spec| spec.steps = "[{setWeight: 101}]".to_owned(),
        |spec| spec.targets = vec!["new".to_owned()],
        |spec| spec.selector = Some("{matchLabels: {env: none}}".to_owned()),
    ];
    for edit in rows {
        let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 50}]"));
        sim.add_member("new", "test");
        sim.run_to_completion();
        sim.edit(edit);
        for _ in 0..2 {
            let statuses = ["Ready", "Complete"].map(|kind| sim.condition(kind).status);
            assert_eq!(statuses, [Some(false); 2], "{:?}", sim.spec);
            sim.decide();
        }
    }
}
