//! The default gate compares each cluster with what it did before its update, and blames a revision less with time.

use crds::{ActionKind, Phase, QueryResult};
use rollout_core::AlertKind;

use crate::simulation::metrics::{canaries, single_value};
use crate::simulation::service::{Load, Pods};
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, Spec};

const README_STEPS: &str = "[{setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]";
const UNCHANGED: &str = "v1 v1 v1 v1";
const UPDATED: &str = "v2 v2 v2 v2";

fn usual() -> Load {
    Load::new(50.0, 100.0)
}

/// Returns the README's rollout on four members, which have served `before` for ten minutes.
fn rollout(before: Load) -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], README_STEPS);
    sim.edit(|spec| spec.soak_seconds = Some(300));
    sim.start_service(|_| before);
    sim
}

/// Returns a load in which only the pods of v1 serve `before`.
fn release(before: Load, after: Load) -> impl Fn(Pods<'_>) -> Load + Copy {
    move |pods| if pods.tag == "v1" { before } else { after }
}

fn has_ended(sim: &Simulation) -> bool {
    matches!(sim.status.phase, Some(Phase::Succeeded | Phase::RolledBack))
}

fn is_rolled_back(sim: &Simulation) -> bool {
    sim.status.phase == Some(Phase::RolledBack)
}

fn gate_message(sim: &Simulation) -> String {
    sim.summary().status.gate.unwrap().message
}

fn resume(sim: &mut Simulation) {
    sim.apply_action(ActionKind::Resume, "v2");
}

#[test]
fn rule_82_release_that_stays_slower_is_rolled_back() {
    let mut sim = rollout(usual());
    let seconds = sim.serve_until(900, has_ended, release(usual(), Load::new(50.0, 160.0)));
    assert_eq!(seconds, 330);
    sim.assert_fleet("Quarantined", UNCHANGED);
    let expected =
        "mean-duration failed on cluster m1 (mean 160ms, baseline 100ms, analysis.successRate.maxSlowdown is 1.5x;";
    assert!(sim.message().contains(expected), "{}", sim.message());
}

#[test]
fn rule_82_small_and_permitted_slowdowns_pass() {
    for (before, after, limit) in
        [(100.0, 140.0, "1.5x"), (2.0, 4.0, "1.5x"), (100.0, 250.0, "3x"), (1.0, 900.0, "Unlimited")]
    {
        let mut sim = rollout(Load::new(50.0, before));
        sim.edit(|spec| spec.analysis = Some(format!("{{successRate: {{maxSlowdown: {limit}}}}}")));
        sim.serve(900, release(Load::new(50.0, before), Load::new(50.0, after)));
        sim.assert_fleet("done", UPDATED);
    }
}

#[test]
fn rule_82_invalid_slowdown_is_rejected() {
    for rate in ["maxSlowdown: 1x", "maxSlowdown: '2'", "maxSlowdown: 1.25x"] {
        let sim = canaries(60, &format!("{{successRate: {{{rate}}}}}"));
        assert_eq!(sim.rollout().unwrap_err()[0].field, "spec.analysis.successRate.maxSlowdown");
    }
}

#[test]
fn rule_82_warm_up_only_delays_the_pass() {
    let plateau = |age: i64| if age < 180 { 1000.0 } else { 100.0 };
    let decay = |age: i64| 100.0 + 900.0 * (-f64::from(u32::try_from(age).unwrap()) / 180.0).exp();
    for duration in [&plateau as &dyn Fn(i64) -> f64, &decay] {
        let mut sim = rollout(usual());
        sim.serve_until(
            3000,
            has_ended,
            |pods| if pods.tag == "v1" { usual() } else { Load::new(50.0, duration(pods.age)) },
        );
        sim.assert_fleet("done", UPDATED);
    }
}

#[test]
fn rule_82_slowdown_that_the_revision_may_not_cause_holds_until_it_ends_or_a_user_resumes() {
    for ends in [true, false] {
        let mut sim = rollout(usual());
        sim.serve(900, |_| Load::new(50.0, 250.0));
        sim.assert_fleet("UnchangedClustersFailing", "v2 v1 v1 v1");
        assert!(sim.message().contains("(mean 250ms, baseline 100ms"), "{}", sim.message());
        if !ends {
            // Each `resume` accepts only the evidence that its user has seen.
            resume(&mut sim);
            sim.assert_fleet("SlowerThanBaseline", "v2 v1 v1 v1");
            resume(&mut sim);
        }
        sim.serve_until(1200, has_ended, |_| Load::new(50.0, if ends { 100.0 } else { 250.0 }));
        sim.assert_fleet("done", UPDATED);
    }
}

#[test]
fn rule_82_one_slow_cluster_among_several_holds() {
    let mut sim = rollout(usual());
    sim.serve(1200, |pods| if (pods.member, pods.tag) == ("m4", "v2") { Load::new(50.0, 300.0) } else { usual() });
    sim.assert_fleet("SlowerThanBaseline", UPDATED);
    assert_eq!(sim.alerts()[0].kind, AlertKind::Held);
}

#[test]
fn rule_82_client_errors_in_place_of_users_roll_back() {
    for per_second in [50.0, 0.2] {
        let before = Load::new(per_second, 100.0);
        let mut sim = rollout(before);
        sim.serve_until(300, has_ended, release(before, Load::default().with_client_errors(per_second)));
        sim.assert_fleet("Quarantined", UNCHANGED);
        assert!(
            sim.message().contains("requests got client errors; 0 successful requests per second"),
            "{}",
            sim.message()
        );
    }
}

#[test]
fn rule_82_client_errors_roll_back_beside_probes_and_if_only_a_sidecar_counts_them() {
    for (counter, probes) in [("http_requests_total", 15.0), ("istio_requests_total", 0.0)] {
        let mut sim = rollout(usual());
        sim.settle();
        sim.service.as_mut().unwrap().counter = counter;
        sim.serve(300, release(usual(), Load::new(probes, 100.0).with_client_errors(35.0)));
        sim.assert_fleet("Quarantined", UNCHANGED);
    }
}

#[test]
fn rule_82_traffic_that_began_a_minute_before_the_update_is_the_usual_traffic() {
    for (client_errors, reason, tags) in [(0.0, "RetryRequired", UNCHANGED), (45.0, "Quarantined", UNCHANGED)] {
        let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], README_STEPS);
        sim.start_service(|pods| if pods.elapsed < 540 { Load::default() } else { usual() });
        sim.serve(330, release(usual(), Load::new(5.0, 100.0).with_client_errors(client_errors)));
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_82_leader_that_has_not_listed_the_members_yet_keeps_their_baselines() {
    let mut sim = rollout(usual());
    sim.serve(60, |_| usual());
    let inputs = rollout_core::Inputs { members: rollout_core::Map::new(), ..sim.inputs() };
    assert_eq!(rollout_core::measurements_due(&sim.state, &inputs).obsolete, []);
}

/// Returns the names of the stored facts.
fn stored_metrics(sim: &Simulation) -> Vec<String> {
    let rollout_core::Evidence { series, preflights, data_ends, .. } = &sim.evidence;
    let mut keys: Vec<_> = preflights.keys().cloned().map(rollout_core::FactKey::Preflight).collect();
    keys.extend(data_ends.keys().cloned().map(rollout_core::FactKey::DataEnd));
    keys.extend(series.keys().cloned().map(rollout_core::FactKey::Series));
    let mut metrics: Vec<_> = keys.iter().map(rollout_core::FactKey::encode).collect();
    metrics.sort();
    metrics.dedup();
    metrics
}

#[test]
fn rule_82_only_the_baselines_outlive_a_run_and_its_rollback_window() {
    for (after, phase) in [(usual(), Phase::Succeeded), (usual().failing(0.5), Phase::RolledBack)] {
        let mut sim = rollout(usual());
        sim.edit(|spec| spec.rollback = Some("{window: 10m}".to_owned()));
        sim.serve_until(1800, has_ended, release(usual(), after));
        assert_eq!(sim.status.phase, Some(phase));
        if phase == Phase::Succeeded {
            sim.serve(300, |_| usual());
            assert!(stored_metrics(&sim).contains(&"success-rate".to_owned()), "the window still needs its evidence");
        }
        sim.serve(900, |_| usual());
        assert_eq!(stored_metrics(&sim), ["_preflight"]);
        assert!(!rollout_core::needs_cleanup(&sim.state, &sim.evidence));
    }
}

#[test]
fn rule_82_rollback_window_that_is_reopened_at_night_finds_no_drop() {
    let mut sim = rollout(usual());
    sim.serve(1800, |_| usual());
    sim.assert_fleet("done", UPDATED);
    assert_eq!(stored_metrics(&sim), ["_preflight"]);
    sim.serve(600, |_| Load::new(2.0, 100.0));
    sim.edit(|spec| spec.rollback = Some("{window: 24h}".to_owned()));
    sim.serve(1200, |_| Load::new(2.0, 100.0));
    assert!(rollout_core::is_measured(&sim.state));
    sim.assert_fleet("done", UPDATED);
    assert_eq!(sim.alerts(), []);
}

#[test]
fn rule_82_failure_says_that_the_previous_version_missed_the_minimum_too() {
    let mut sim = rollout(usual().failing(0.02));
    // Once for the first update, and once for the retry.
    for _ in 0..2 {
        sim.resume_if_failing();
        sim.serve(600, |_| usual().failing(0.02));
    }
    assert!(
        sim.message().contains("baseline 98%, so the previous version missed the minimum too"),
        "{}",
        sim.message()
    );
}

#[test]
fn rule_82_one_lucky_window_does_not_pass_a_slow_release() {
    let mut sim = rollout(usual());
    let duration = |age: i64| if (180..300).contains(&age) { 148.0 } else { 180.0 };
    sim.serve(360, |pods| if pods.tag == "v1" { usual() } else { Load::new(50.0, duration(pods.age)) });
    sim.assert_fleet("Quarantined", UNCHANGED);
}

#[test]
fn rule_82_large_fleet_passes_although_some_cluster_is_always_slow() {
    let mut sim = Simulation::with_fleet(40, Spec::selecting("[{setWeight: 100, pause: 300}]"));
    sim.is_thorough = false;
    sim.edit(|spec| (spec.max_concurrency, spec.soak_seconds) = (Some("40".to_owned()), Some(0)));
    sim.start_service(|_| usual());
    let is_slow = |pods: Pods<'_>| pods.member == format!("m{:02}", pods.age / 120);
    sim.serve(480, |pods| if is_slow(pods) { Load::new(50.0, 400.0) } else { usual() });
    assert_eq!(sim.phase(), Phase::Succeeded, "{}", sim.message());
}

#[test]
fn rule_82_cluster_of_a_large_fleet_that_stays_slow_holds_and_fails_at_three_times() {
    for (milliseconds, reason) in [(250.0, "SlowerThanBaseline"), (400.0, "MemberRetry")] {
        let mut sim = Simulation::with_fleet(20, Spec::selecting("[{setWeight: 100, pause: 900}]"));
        sim.is_thorough = false;
        sim.edit(|spec| (spec.max_concurrency, spec.soak_seconds) = (Some("20".to_owned()), Some(0)));
        sim.start_service(|_| usual());
        let is_slow = |pods: Pods<'_>| pods.member == "m01" && pods.tag == "v2" && pods.age > 120;
        sim.serve(930, |pods| if is_slow(pods) { Load::new(50.0, milliseconds) } else { usual() });
        assert_eq!(sim.reason(), reason, "{}", sim.message());
    }
}

#[test]
fn rule_82_accepting_a_drained_cluster_does_not_accept_a_slowdown() {
    let mut sim = rollout(usual());
    let load = |pods: Pods<'_>| match (pods.member, pods.tag) {
        ("m2", "v2") => Load::default(),
        ("m1", "v2") if pods.age >= 300 => Load::new(50.0, 1000.0),
        ("m3", "v1") if pods.elapsed >= 900 => usual().times(2.0),
        _ => usual(),
    };
    sim.serve(450, load);
    sim.assert_fleet("TrafficDropped", "v2 v2 v1 v1");
    resume(&mut sim);
    sim.serve_until(1800, has_ended, load);
    sim.assert_fleet("Quarantined", UNCHANGED);
}

#[test]
fn rule_82_expedited_release_that_stays_slower_is_rolled_back() {
    let mut sim = rollout(usual());
    sim.settle();
    sim.apply_action(ActionKind::Expedite, "v2");
    sim.serve(600, release(usual(), Load::new(50.0, 1000.0)));
    sim.assert_fleet("Quarantined", UNCHANGED);
}

#[test]
fn rule_82_scanner_and_nightfall_change_nothing() {
    let night = |pods: Pods<'_>| 50.0 * (-f64::from(u32::try_from(pods.elapsed - 600).unwrap()) / 600.0).exp();
    let scanner = |_: Pods<'_>| usual().with_client_errors(500.0);
    let both = |pods: Pods<'_>| Load::new(night(pods).max(2.0), 100.0).with_client_errors(5.0);
    for (before, load) in [(usual(), &scanner as &dyn Fn(Pods<'_>) -> Load), (usual().with_client_errors(5.0), &both)] {
        let mut sim = rollout(before);
        sim.serve_until(1800, |sim| has_ended(sim) || sim.status.phase == Some(Phase::Holding), load);
        sim.assert_fleet("done", UPDATED);
    }
}

#[test]
fn rule_82_scan_of_a_cluster_without_users_does_not_roll_back() {
    let mut sim = rollout(usual());
    sim.edit(|spec| spec.rollback = Some("{window: 14400}".to_owned()));
    sim.serve(1200, |_| usual());
    sim.serve(5400, |_| Load::default());
    sim.serve(300, |_| Load::default().with_client_errors(5.0));
    sim.assert_fleet("done", UPDATED);
}

#[test]
fn rule_82_failed_query_of_a_control_member_does_not_keep_a_slow_release() {
    let mut sim = rollout(usual());
    sim.settle();
    sim.service.as_mut().unwrap().rejected = Some(r#"cluster="m4""#);
    sim.serve(420, release(usual(), Load::new(50.0, 1000.0)));
    sim.assert_fleet("Quarantined", UNCHANGED);
}

#[test]
fn rule_82_source_that_rejects_the_discovery_and_the_baseline_still_measures_errors() {
    for rejected in ["quantile=", "irate("] {
        let mut sim = rollout(usual());
        sim.service.as_mut().unwrap().rejected = Some(rejected);
        sim.serve(120, release(usual(), usual().failing(0.5)));
        sim.assert_fleet("Quarantined", UNCHANGED);
    }
}

#[test]
fn rule_82_unready_pod_does_not_revive_an_old_baseline() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 10800}]");
    sim.start_service(|_| usual());
    sim.serve(4200, |_| usual());
    for is_healthy in [false, true] {
        sim.agents.get_mut("m1").unwrap().never_healthy = !is_healthy;
        sim.serve(30, |_| usual());
    }
    sim.serve(900, release(usual(), Load::new(50.0, 300.0)));
    sim.assert_fleet("Pause", "v2 v1");
}

#[test]
fn rule_26_release_that_renames_its_metrics_is_measured_by_the_new_ones() {
    for (errors, reason, tags) in [(0.0, "Pause", "v2 v2 v1 v1"), (0.5, "Quarantined", UNCHANGED)] {
        let mut sim = rollout(usual());
        sim.settle();
        sim.service.as_mut().unwrap().renamed_counter = Some("istio_requests_total");
        sim.serve(330, release(usual(), usual().failing(errors)));
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_82_traffic_that_falls_before_the_update_does_not_hold() {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], "[{setWeight: 100, pause: 300}]");
    sim.start_service(|pods| Load::new(if pods.elapsed < 580 { 1000.0 } else { 20.0 }, 100.0));
    sim.serve_until(900, has_ended, |_| Load::new(20.0, 100.0));
    sim.assert_fleet("done", UPDATED);
}

#[test]
fn rule_82_thin_traffic_that_collapses_with_the_update_holds_each_wave_until_resumed() {
    let thin = Load::new(0.75, 100.0);
    for per_second in [0.0, 0.1] {
        let mut sim = rollout(thin);
        sim.edit(|spec| spec.analysis = Some("{successRate: {minRequests: 10}}".to_owned()));
        let load = release(thin, Load::new(per_second, 100.0));
        for tags in ["v2 v1 v1 v1", "v2 v2 v1 v1", UPDATED] {
            sim.serve(420, load);
            sim.assert_fleet("TrafficDropped", tags);
            assert_eq!(sim.alerts().iter().filter(|alert| alert.until.is_none()).count(), 1);
            resume(&mut sim);
        }
        sim.serve(60, load);
        sim.assert_fleet("done", UPDATED);
    }
}

#[test]
fn rule_82_release_that_scales_a_serving_cluster_to_zero_holds() {
    for (scaled_after, reason) in [(0, "TrafficDropped"), (150, "done")] {
        let mut sim = rollout(usual());
        sim.serve(300 + scaled_after, |_| usual());
        assert_eq!(sim.running_tags(), "v2 v2 v1 v1");
        sim.agents.get_mut("m2").unwrap().desired = 0;
        sim.serve(900, |_| usual());
        assert_eq!(sim.reason(), reason);
        if reason != "done" {
            assert!(sim.message().contains("cluster m2 has had no pods since its update"), "{}", sim.message());
            resume(&mut sim);
            sim.serve(400, |_| usual());
            sim.assert_fleet("done", UPDATED);
        }
    }
}

#[test]
fn rule_82_baseline_is_never_that_of_a_rejected_or_superseded_revision() {
    for seconds in [200, 330, 400] {
        let mut sim = rollout(usual());
        let load = release(usual(), Load::new(50.0, 1000.0));
        sim.serve(seconds, load);
        sim.start_term();
        sim.release_image("v3");
        sim.serve(420, load);
        sim.assert_fleet("Quarantined", UNCHANGED);
        assert!(sim.message().contains("baseline 100ms"), "{}", sim.message());
    }
}

#[test]
fn rule_82_baseline_from_another_time_of_day_does_not_roll_back() {
    for weight in [25, 100] {
        let steps = format!("[{{setWeight: {weight}, pause: 300, approval: Required}}]");
        let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], &steps);
        sim.is_thorough = false;
        sim.start_service(|_| usual());
        sim.serve(4000, |_| usual());
        let peak = |_: Pods<'_>| Load::new(50.0, 300.0);
        sim.serve(900, peak);
        sim.release_image("v3");
        sim.serve(600, peak);
        assert_eq!(sim.reason(), "SlowerThanBaseline", "{}", sim.message());
    }
}

/// Returns a rollout whose last wave is followed only by the rollback window.
fn without_soak() -> Simulation {
    let mut sim = rollout(usual());
    sim.is_thorough = false;
    sim.edit(|spec| (spec.soak_seconds, spec.rollback) = (Some(0), Some("{window: 24h}".to_owned())));
    sim
}

#[test]
fn rule_82_last_wave_without_a_soak_has_a_baseline() {
    for after in [Load::default().with_client_errors(50.0), Load::new(50.0, 1000.0)] {
        let mut sim = without_soak();
        sim.serve_until(3600, has_ended, |pods| if pods.member >= "m3" && pods.tag == "v2" { after } else { usual() });
        sim.assert_fleet("Quarantined", UNCHANGED);
    }
}

#[test]
fn rule_82_custom_metric_shows_its_baseline() {
    for query in [r#"lag{cluster="{{cluster}}"}"#, "(errors or vector(0)) / total"] {
        let mut sim = canaries(60, &format!("{{metrics: [{{name: lag, query: '{query}', condition: value < 1}}]}}"));
        sim.stub_preflight("m1", QueryResult::Values(vec![0.25]));
        sim.run_for(30);
        assert!(gate_message(&sim).contains("(0.1, expected value < 1; baseline 0.25)"), "{}", gate_message(&sim));
    }
}

#[test]
fn rule_82_accepted_revision_becomes_the_baseline() {
    let mut sim = rollout(usual());
    let load = release(usual(), Load::new(50.0, 1000.0));
    sim.edit(|spec| spec.analysis = Some("{successRate: {maxSlowdown: Unlimited}}".to_owned()));
    sim.serve(900, load);
    sim.edit(|spec| spec.analysis = None);
    sim.release_image("v3");
    sim.serve(900, load);
    sim.assert_fleet("done", "v3 v3 v3 v3");
}

#[test]
fn rule_82_verdict_shows_the_baseline_or_says_that_there_is_none() {
    for (before, expected) in [
        (usual(), "baseline 100%); metric mean-duration passed on cluster m1 (mean 100ms, baseline 100ms)"),
        (usual().failing(0.02), "baseline 98%)"),
        (Load::new(0.1, 100.0), "no baseline for the duration"),
        (Load::new(0.01, 100.0), "; no baseline)"),
    ] {
        let mut sim = rollout(before);
        sim.resume_if_failing();
        sim.serve(1000, release(before, usual()));
        sim.assert_fleet("done", UPDATED);
        assert!(gate_message(&sim).contains(expected), "{}", gate_message(&sim));
    }
}

#[test]
fn rule_26_convention_is_found_before_the_update_or_once_the_workload_has_requests() {
    for before in [usual(), Load::default()] {
        let mut sim = rollout(before);
        sim.service.as_mut().unwrap().counter = "istio_requests_total";
        sim.settle();
        if before.requests == 0.0 {
            sim.assert_fleet("NoRequestMetrics", UNCHANGED);
            assert!(sim.message().contains("timerOnly"), "{}", sim.message());
            resume(&mut sim);
        }
        sim.serve_until(300, has_ended, release(before, usual().failing(0.1)));
        sim.assert_fleet("Quarantined", UNCHANGED);
    }
}

#[test]
fn rule_26_later_waves_use_the_convention_of_the_first_without_a_search() {
    let mut sim = rollout(usual());
    sim.service.as_mut().unwrap().counter = "istio_requests_total";
    sim.settle();
    sim.service.as_mut().unwrap().rejected = Some("floor(");
    sim.serve(900, |_| usual());
    sim.assert_fleet("done", UPDATED);
}

#[test]
fn rule_26_missing_metrics_hold_only_if_the_workload_runs() {
    let mut sim = rollout(Load::default());
    sim.agents.get_mut("m1").unwrap().healthy = false;
    sim.settle();
    assert_eq!(sim.running_tags(), "v2 v1 v1 v1");

    let mut sim = rollout(Load::default());
    sim.serve(60, |_| Load::default());
    sim.assert_fleet("NoRequestMetrics", UNCHANGED);
    sim.serve(60, |_| usual());
    sim.assert_fleet("Pause", "v2 v1 v1 v1");
}

#[test]
fn rule_27_empty_ratio_whose_denominator_has_data_names_the_fallback() {
    let query = r#"100 * (sum(errors{cluster="{{cluster}}",path="/a"}) / sum(total{cluster="{{cluster}}"}))"#;
    let mut sim = canaries(60, &format!("{{metrics: [{{name: errors, query: '{query}', condition: value < 1}}]}}"));
    let results = [vec![QueryResult::Values(Vec::new())], single_value(5.0)].concat();
    for member in ["m1", "m2"] {
        sim.stub_metric("_preflight", Some(member), results.clone());
        sim.stub_metric("errors", Some(member), results.clone());
    }
    sim.run_for(30);
    assert!(sim.summary().status.gate.unwrap().warnings.concat().contains("or vector(0)"));
    sim.advance(30);
    assert_eq!(sim.due_measurements().requests[0].queries[1].text.as_str(), r#"sum(total{cluster="m1"})"#);
    sim.run_for(1);
    assert!(sim.message().contains("(NUMERATOR or vector(0))"), "{}", sim.message());
}

/// Returns a rollout whose only member has passed, and that waits in its rollback window or for an approval.
fn waiting_rollouts() -> [Simulation; 2] {
    let steps = ["[{setWeight: 100, pause: 300}]", "[{setWeight: 100, pause: 300, approval: Required}]"];
    steps.map(|steps| {
        let mut sim = Simulation::with_targets(&["m1"], steps);
        sim.is_thorough = false;
        sim.edit(|spec| (spec.rollback, spec.soak_seconds) = (Some("{window: 24h}".to_owned()), Some(0)));
        sim.start_service(|_| usual());
        sim.serve(600, |_| usual());
        sim
    })
}

#[test]
fn rule_83_member_that_has_passed_fails_only_if_that_lasts_recurs_or_is_an_outage() {
    // The failure rate, the length of a burst, the time between the starts of two, and the latest time of the rollback.
    for (share, length, period, rolled_back_by) in [
        (0.045, 600, 86_400, None),
        (0.045, 120, 4200, None),
        (0.02, 86_400, 86_400, Some(1080)),
        (0.045, 120, 1500, Some(3200)),
        (1.0, 60, 86_400, Some(30)),
        (0.1, 600, 86_400, Some(60)),
    ] {
        for mut sim in waiting_rollouts() {
            let is_burst = |pods: Pods<'_>| pods.tag == "v2" && (pods.elapsed - 1200) % period < length;
            let load = |pods: Pods<'_>| usual().failing(if is_burst(pods) { share } else { 0.0 });
            let seconds = sim.serve_until(rolled_back_by.unwrap_or(period.min(4200) * 2 + 900), is_rolled_back, load);
            assert_eq!(is_rolled_back(&sim), rolled_back_by.is_some(), "{share} for {length}s, after {seconds}s");
        }
    }
}

#[test]
fn rule_83_pause_does_not_tolerate_a_burst() {
    let mut sim = rollout(usual());
    sim.serve(400, |_| usual());
    sim.serve(120, |pods| usual().failing(if pods.member == "m1" { 0.04 } else { 0.0 }));
    sim.assert_fleet("MemberRetry", "v1 v2 v1 v1");
}

/// Returns a rollout that has passed staging, and has spent `seconds` in production. Its first pause there takes 300s.
fn in_production(seconds: i64) -> Simulation {
    let stages = [("staging", "soak: 300"), ("prod", "steps: [{setWeight: 50, pause: 300}], soak: 300")];
    let mut sim = staged("prod1 prod2 staging1", &stages);
    sim.is_thorough = false;
    sim.edit(|spec| spec.rollback = Some("{window: 24h}".to_owned()));
    sim.start_service(|_| usual());
    sim.serve(300 + seconds, |_| usual());
    sim
}

fn load_test(pods: Pods<'_>) -> Load {
    usual().failing(if pods.member == "staging1" { 0.2 } else { 0.0 })
}

#[test]
fn rule_83_failure_in_staging_rolls_back_only_until_production_has_passed_a_pause() {
    for (seconds, reason, tags) in [
        (60, "Quarantined", "v1 v1 v1"),
        (330, "EarlierStageFailing", "v2 v2 v2"),
        (630, "DegradedAfterSuccess", "v2 v2 v2"),
    ] {
        let mut sim = in_production(seconds);
        sim.serve(600, load_test);
        sim.assert_fleet(reason, tags);
        assert!(sim.alerts().iter().any(|alert| alert.until.is_none() && alert.description.contains("staging1")));
    }
}

#[test]
fn rule_83_hold_for_an_earlier_stage_ends_when_it_recovers_or_a_user_resumes() {
    for recovers in [true, false] {
        let mut sim = in_production(330);
        sim.serve(300, load_test);
        if recovers {
            sim.serve_until(1500, has_ended, |_| usual());
        } else {
            resume(&mut sim);
        }
        assert_eq!(sim.phase(), Phase::Succeeded);
    }
    let mut sim = in_production(330);
    sim.serve(120, |_| usual().failing(0.2));
    sim.assert_fleet("Quarantined", "v1 v1 v1");
}

#[test]
fn rule_83_crashes_in_staging_roll_back_only_until_production_has_passed_a_pause() {
    for (seconds, reason, tags) in [
        (60, "Quarantined", "v1 v1 v1"),
        (330, "EarlierStageFailing", "v2 v2 v2"),
        (630, "DegradedAfterSuccess", "v2 v2 v2"),
    ] {
        for recovers in [true, false] {
            let mut sim = in_production(seconds);
            set_crashing(&mut sim, true);
            sim.serve(600, |_| usual());
            sim.assert_fleet(reason, tags);
            assert!(sim.alerts().iter().any(|alert| alert.until.is_none() && alert.description.contains("staging1")));
            if reason == "EarlierStageFailing" {
                if recovers {
                    set_crashing(&mut sim, false);
                } else {
                    resume(&mut sim);
                }
                sim.serve(60, |_| usual());
                assert_eq!(sim.phase(), Phase::Succeeded, "{}", sim.message());
            }
        }
    }
}

fn set_crashing(sim: &mut Simulation, is_crashing: bool) {
    let agent = sim.agents.get_mut("staging1").unwrap();
    agent.never_healthy = is_crashing;
    agent.pod_state = is_crashing.then_some(crds::PodState::CrashLooping);
    agent.recent_crash = is_crashing.then_some(3);
}

#[test]
fn rule_83_slowdown_of_all_clusters_after_the_success_only_alerts() {
    let mut sim = in_production(900);
    sim.serve(1200, |_| Load::new(50.0, 200.0));
    sim.assert_fleet("DegradedAfterSuccess", "v2 v2 v2");
    assert!(sim.alerts().iter().any(|alert| alert.until.is_none() && alert.description.contains("baseline 100ms")));
    sim.serve(180, |_| usual());
    sim.assert_fleet("done", "v2 v2 v2");
}

#[test]
fn rule_83_custom_metric_that_has_passed_fails_only_after_ten_minutes_unless_it_has_a_failure_limit() {
    for (limit, seconds, tags) in [("", 600, UPDATED), ("", 720, UNCHANGED), ("failureLimit: 2,", 90, UNCHANGED)] {
        let metric = r#"{name: lag, query: 'lag{cluster="{{cluster}}"}', condition: value < 1}"#;
        let mut sim = canaries(60, &format!("{{{limit} metrics: [{metric}]}}"));
        sim.edit(|spec| spec.rollback = Some("{window: 24h}".to_owned()));
        sim.run_for(120);
        for (value, seconds) in [(5.0, seconds), (0.1, 120)] {
            sim.stub_metric("lag", Some("m1"), single_value(value));
            sim.run_for(seconds);
        }
        assert_eq!(sim.running_tags(), tags, "{limit} {seconds}s");
    }
}

#[test]
fn rule_83_second_burst_is_tolerated_whenever_it_comes() {
    for gap in [300, 600, 720, 900] {
        let [mut sim, _] = waiting_rollouts();
        for _ in 0..2 {
            sim.serve(180, |_| usual().failing(0.04));
            sim.serve(gap, |_| usual());
        }
        sim.assert_fleet("done", "v2");
    }
}

#[test]
fn rule_83_staging_that_falls_silent_blocks_production_only_if_it_had_traffic_before_the_release() {
    for (before, reason, tags) in [(Load::default(), "done", "v2 v2 v2"), (usual(), "TrafficDropped", "v2 v1 v2")] {
        let stages = [("staging", "soak: 300"), ("prod", "steps: [{setWeight: 50, pause: 300}], soak: 300")];
        let mut sim = staged("prod1 prod2 staging1", &stages);
        let with_staging =
            |staging: Load| move |pods: Pods<'_>| if pods.member == "staging1" { staging } else { usual() };
        sim.is_thorough = false;
        sim.start_service(with_staging(before));
        sim.settle();
        if sim.reason() == "NoRequestMetrics" {
            resume(&mut sim);
        }
        for (seconds, staging) in [(300, usual()), (120, Load::new(50.0, 1000.0)), (600, Load::default())] {
            sim.serve(seconds, with_staging(staging));
        }
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_83_edit_to_production_keeps_its_evidence() {
    let mut sim = in_production(330);
    sim.set_stages(&[("staging", "soak: 300"), ("prod", "steps: [{setWeight: 50, pause: 600}], soak: 300")]);
    sim.serve(300, load_test);
    sim.assert_fleet("EarlierStageFailing", "v2 v2 v2");
}
