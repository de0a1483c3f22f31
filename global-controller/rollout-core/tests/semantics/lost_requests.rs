//! A request that gets no answer has failed, however it is recorded, and from the first new pod on.

use crds::{ActionKind, Phase};

use crate::simulation::Simulation;
use crate::simulation::service::{Ingestion, Load, Pods};

const WAVES: &str = "[{setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]";
const POD_CANARY: &str = "[{setWeight: 10, pods: 1, pause: 300}, {setWeight: 10, pause: 300}]";
const UNCHANGED: &str = "v1 v1 v1 v1";
const FIRST_UPDATED: &str = "v2 v1 v1 v1";
const UPDATED: &str = "v2 v2 v2 v2";

fn usual() -> Load {
    Load::new(10.0, 100.0)
}

/// Returns a rollout on four members of ten pods, which have served `before` for ten minutes.
fn rollout(steps: &str, before: impl FnMut(Pods<'_>) -> Load) -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], steps);
    sim.edit(|spec| spec.soak_seconds = Some(300));
    sim.agents.values_mut().for_each(|agent| agent.desired = 10);
    sim.is_thorough = false;
    sim.start_service(before);
    sim
}

/// Like [`rollout`], with updates that take this many seconds.
fn slow_rollout(update_seconds: i64, before: Load) -> Simulation {
    let mut sim = rollout(WAVES, |_| before);
    sim.agents.values_mut().for_each(|agent| agent.update_seconds = update_seconds);
    sim
}

/// Returns a load in which only the pods of v1 serve `before`.
fn release(before: Load, after: Load) -> impl Fn(Pods<'_>) -> Load + Copy {
    move |pods| if pods.tag == "v1" { before } else { after }
}

fn has_ended(sim: &Simulation) -> bool {
    matches!(sim.status.phase, Some(Phase::Succeeded | Phase::RolledBack))
}

#[track_caller]
fn assert_says(sim: &Simulation, text: &str) {
    assert!(sim.message().contains(text), "{}", sim.message());
}

#[test]
fn rule_82_hang_of_half_of_the_requests_or_more_is_rolled_back_without_a_quarantine() {
    for answered in [0.0, 0.3, 0.5] {
        let mut sim = rollout(WAVES, |_| usual());
        let has_held = |sim: &Simulation| sim.status.phase == Some(Phase::Holding);
        let seconds =
            sim.serve_until(900, |sim| has_ended(sim) || has_held(sim), release(usual(), usual().times(answered)));
        sim.assert_fleet("RetryRequired", UNCHANGED);
        assert_eq!(seconds, 180);
        assert_says(&sim, "successful requests per second, baseline 10");
    }
}

#[test]
fn rule_82_deadlock_is_rolled_back_although_probes_go_on() {
    let mut sim = rollout(WAVES, |_| usual());
    sim.serve_until(
        1200,
        has_ended,
        |pods| if pods.tag == "v2" && pods.age >= 330 { usual().times(0.1) } else { usual() },
    );
    sim.assert_fleet("RetryRequired", UNCHANGED);
}

#[test]
fn rule_82_hang_is_found_beside_pods_that_drain_slowly() {
    for (after, reason, fleet) in [(usual(), "done", UPDATED), (Load::default(), "RetryRequired", UNCHANGED)] {
        let mut sim = rollout(WAVES, |_| usual());
        sim.agents.values_mut().for_each(|agent| agent.drains_slowly = true);
        sim.serve_until(1200, has_ended, release(usual(), after));
        sim.assert_fleet(reason, fleet);
    }
}

#[test]
fn rule_82_hang_of_thin_or_erratic_traffic_only_holds() {
    let thin = |_| Load::new(0.4, 100.0);
    let erratic = |elapsed: i64| usual().times(if elapsed / 120 % 3 == 0 { 0.3 } else { 2.0 });
    for before in [&thin as &dyn Fn(i64) -> Load, &erratic] {
        let mut sim = rollout(WAVES, |pods| before(pods.elapsed));
        sim.serve(900, |pods| if pods.tag == "v1" { before(599) } else { Load::default() });
        sim.assert_fleet("TrafficDropped", FIRST_UPDATED);
    }
}

#[test]
fn rule_82_requests_that_other_clusters_have_gained_or_lost_too_only_hold() {
    for (others, cause) in [(1.2, "other clusters have gained about as many"), (0.4, "have lost requests too")] {
        let mut sim = rollout(WAVES, |_| usual());
        sim.serve(1800, |pods| usual().times(if pods.member == "m1" { 0.4 } else { others }));
        sim.assert_fleet("TrafficDropped", FIRST_UPDATED);
        assert_says(&sim, cause);
    }
}

#[test]
fn rule_82_cordoned_cluster_may_lose_its_traffic() {
    let mut sim = rollout(WAVES, |_| usual());
    sim.serve(400, |_| usual());
    sim.cordon("m1", true);
    sim.serve(400, |pods| if pods.member == "m1" { Load::default() } else { usual() });
    sim.assert_fleet("Soak", UPDATED);
}

#[test]
fn rule_82_release_that_needs_fewer_requests_passes_after_retry_and_resume() {
    let cached = release(usual(), usual().times(0.4));
    let mut sim = rollout(WAVES, |_| usual());
    sim.serve_until(900, has_ended, cached);
    sim.serve(600, cached);
    sim.apply_action(ActionKind::Retry, "v2");
    for fleet in [FIRST_UPDATED, "v2 v2 v1 v1", UPDATED] {
        sim.serve(600, cached);
        sim.assert_fleet("TrafficDropped", fleet);
        sim.apply_action(ActionKind::Resume, "v2");
    }
    sim.serve_until(600, has_ended, cached);
    sim.assert_fleet("done", UPDATED);
}

#[test]
fn rule_90_silent_canary_is_rolled_back_unless_the_old_pods_serve_its_share() {
    for (old, reason, fleet) in [(1.0, "RetryRequired", UNCHANGED), (1.1, "PodCanaryNoTraffic", FIRST_UPDATED)] {
        let mut sim = rollout(POD_CANARY, |_| usual());
        let seconds = sim.serve_until(1800, has_ended, |pods| match (pods.tag, pods.newest_tag) {
            ("v2", _) => Load::default(),
            (_, "v2") => usual().times(old),
            _ => usual(),
        });
        sim.assert_fleet(reason, fleet);
        assert!(seconds <= 300 || fleet == FIRST_UPDATED, "{seconds}");
        assert_says(&sim, "all pods together answer");
    }
}

#[test]
fn rule_82_requests_without_an_answer_fail_as_fast_as_server_errors() {
    for before in [usual(), usual().unanswered(0.03)] {
        let seconds = [before.unanswered(0.1), before.failing(0.1)].map(|after| {
            let mut sim = rollout(WAVES, |_| before);
            let seconds = sim.serve_until(900, has_ended, release(before, after));
            sim.assert_fleet("Quarantined", UNCHANGED);
            seconds
        });
        assert_eq!(seconds, [30, 30]);
    }
}

#[test]
fn rule_82_usual_timeouts_and_redirects_pass() {
    for load in [usual().unanswered(0.05), usual().redirecting(1.0), usual().redirecting(0.4)] {
        let mut sim = rollout(POD_CANARY, |_| load);
        sim.serve_until(1200, has_ended, |_| load);
        sim.assert_fleet("done", UPDATED);
    }
}

#[test]
fn rule_82_release_that_only_redirects_is_stopped_on_one_pod() {
    let mut sim = rollout(POD_CANARY, |_| usual());
    sim.serve_until(290, has_ended, release(usual(), usual().redirecting(1.0)));
    sim.assert_fleet("Quarantined", UNCHANGED);
    assert_says(&sim, "requests got more redirects than usual");
}

#[test]
fn rule_23_errors_count_from_the_first_new_pod() {
    let mut sim = slow_rollout(540, usual());
    sim.is_thorough = true;
    let seconds = sim.serve_until(900, has_ended, release(usual(), usual().failing(1.0)));
    sim.assert_fleet("Quarantined", UNCHANGED);
    assert!(seconds <= 150, "{seconds}");
    assert_says(&sim, "during its update");
}

#[test]
fn rule_23_hang_is_rolled_back_before_a_slow_update_is_complete() {
    let mut sim = slow_rollout(540, usual());
    let seconds = sim.serve_until(900, has_ended, release(usual(), Load::default()));
    sim.assert_fleet("RetryRequired", UNCHANGED);
    assert!(seconds <= 420, "{seconds}");
}

#[test]
fn rule_23_pods_that_are_not_scraped_yet_are_no_hang() {
    for update_seconds in [60, 120, 150, 180, 240, 540] {
        let mut sim = slow_rollout(update_seconds, usual());
        sim.service.as_mut().unwrap().ingestion = Some(Ingestion { scrape: 60, ..Ingestion::default() });
        sim.serve_until(3600, has_ended, |_| usual());
        sim.assert_fleet("done", UPDATED);
    }
}

#[test]
fn rule_23_what_only_happens_while_pods_start_is_tolerated() {
    let quiet = Load::new(2.0, 100.0);
    // A few errors, a slow start, failing probes, and the downtime of the `Recreate` strategy.
    for (before, starting, keeps_capacity) in [
        (usual().times(50.0), usual().times(50.0).failing(0.03), true),
        (usual(), Load::new(10.0, 900.0), true),
        (quiet, quiet.failing(1.0), true),
        (usual(), Load::default(), false),
    ] {
        let mut sim = slow_rollout(540, before);
        sim.agents.values_mut().for_each(|agent| agent.keeps_capacity = keeps_capacity);
        sim.serve_until(3600, has_ended, |pods| if pods.tag == "v2" && pods.age < 540 { starting } else { before });
        sim.assert_fleet("done", UPDATED);
    }
}

#[test]
fn rule_23_old_pods_that_fail_do_not_stop_their_fix() {
    let failing = usual().failing(0.6);
    let mut sim = slow_rollout(540, failing);
    sim.resume_if_failing();
    sim.serve_until(3600, has_ended, release(failing, usual()));
    sim.assert_fleet("done", UPDATED);
}

#[test]
fn rule_82_timeouts_fail_although_the_users_good_query_counts_them() {
    let count = |matcher: &str| {
        format!(r#"'sum(increase(http_requests_total{{cluster="{{{{cluster}}}}"{matcher}}}[{{{{window}}}}]))'"#)
    };
    let mut sim = rollout(WAVES, |_| usual());
    let rate = format!("{{successRate: {{good: {}, total: {}}}}}", count(r#",code!~"5..""#), count(""));
    sim.edit(|spec| spec.analysis = Some(rate));
    sim.serve_until(900, has_ended, release(usual(), usual().unanswered(0.7)));
    sim.assert_fleet("Quarantined", UNCHANGED);
}

/// Returns the factor on the traffic of an evening, in which it halves each hour.
fn evening(pods: Pods<'_>) -> f64 {
    (-f64::from(i32::try_from(pods.elapsed).unwrap()) / 3600.0).exp2()
}

#[test]
fn rule_82_promotion_after_a_long_canary_compares_with_the_traffic_of_that_time() {
    for (answered, reason, fleet) in [(1.0, "done", UPDATED), (0.4, "RetryRequired", UNCHANGED)] {
        let busy = |pods: Pods<'_>| usual().times(10.0 * evening(pods));
        let mut sim = rollout("[{setWeight: 10, pods: 1, pause: 4200}, {setWeight: 10, pause: 300}]", busy);
        sim.serve_until(4800, has_ended, |pods| busy(pods).times(if pods.tag == "v2" { answered } else { 1.0 }));
        sim.serve_until(900, has_ended, busy);
        sim.assert_fleet(reason, fleet);
    }
}

#[test]
fn rule_82_evening_does_not_roll_back_a_long_update_or_a_canary_on_hold() {
    let busy = |pods: Pods<'_>| usual().times(10.0 * evening(pods));
    let mut sim = rollout("[{setWeight: 100, pause: 300}]", busy);
    sim.edit(|spec| spec.deadline_seconds = Some(7200));
    sim.agents.values_mut().for_each(|agent| agent.update_seconds = 3000);
    sim.serve(3600, busy);
    assert!(sim.count_running("v2") > 0, "{}", sim.message());

    let mut sim = rollout(POD_CANARY, |_| usual().times(10.0));
    sim.serve(3600, |pods| {
        usual().times(10.0 * evening(Pods { elapsed: (pods.elapsed - 1200).max(0), ..pods })).bypassing_canary(pods)
    });
    sim.assert_fleet("PodCanaryNoTraffic", FIRST_UPDATED);
}

#[test]
fn rule_90_pod_of_a_stateful_set_may_lose_half_of_its_clients() {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], POD_CANARY);
    sim.agents.values_mut().for_each(|agent| agent.is_stateful = true);
    sim.start_service(|_| usual());
    let has_canary = |sim: &Simulation| sim.agents["m1"].held.is_some();
    sim.serve_until(
        330,
        |sim| !has_canary(sim),
        |pods| match (pods.newest_tag, pods.is_last_pod) {
            ("v2", true) => usual().times(0.5),
            ("v2", false) => usual().times(1.5),
            _ => usual(),
        },
    );
    assert!(!has_canary(&sim) && sim.reason() == "Pause", "{}", sim.message());
}

#[test]
fn rule_93_cluster_that_is_rolled_back_for_missing_answers_alerts_at_once() {
    let mut sim = rollout(WAVES, |_| usual());
    sim.serve(510, |pods| if (pods.member, pods.tag) == ("m2", "v2") { Load::default() } else { usual() });
    sim.assert_fleet("MemberRetry", FIRST_UPDATED);
    assert!(sim.alerts().iter().any(|alert| alert.until.is_none()));
}

#[test]
fn rule_82_cluster_that_was_drained_just_before_its_update_only_holds() {
    let mut sim =
        rollout(WAVES, |pods| if pods.member == "m1" && pods.elapsed >= 560 { Load::default() } else { usual() });
    sim.serve(900, |pods| if pods.member == "m1" { Load::default() } else { usual() });
    sim.assert_fleet("TrafficDropped", FIRST_UPDATED);
}

#[test]
fn rule_93_cluster_that_fails_alone_during_its_update_is_retried() {
    let mut sim = slow_rollout(300, usual());
    sim.edit(|spec| spec.max_concurrency = Some("4".to_owned()));
    let is_first_attempt = |pods: Pods<'_>| (pods.member, pods.tag) == ("m3", "v2");
    sim.serve(1400, |pods| usual().failing(if is_first_attempt(pods) { 1.0 } else { 0.0 }));
    assert_eq!(sim.count_running("v2"), 3, "{}", sim.message());
    sim.serve_until(1800, has_ended, |_| usual());
    sim.assert_fleet("done", UPDATED);
}

#[test]
fn rule_93_retry_is_not_compared_with_the_damage_of_its_first_attempt() {
    let mut sim = rollout(WAVES, |_| usual());
    let mut damaged_until = 0;
    sim.serve(3600, |pods| match (pods.member, pods.tag) {
        ("m2", "v2") => {
            damaged_until = pods.elapsed + 600;
            usual().times(0.5)
        }
        ("m2", _) if pods.elapsed < damaged_until => Load::default(),
        _ => usual(),
    });
    sim.assert_fleet("TrafficDropped", "v2 v2 v1 v1");
}

#[test]
fn rule_23_old_pods_that_hang_do_not_stop_their_fix() {
    let mut sim = slow_rollout(540, usual());
    let load = |pods: Pods<'_>| if pods.tag == "v2" { Load::default() } else { usual() };
    sim.agents.values_mut().for_each(|agent| agent.update_seconds = 0);
    sim.serve(150, load);
    sim.agents.values_mut().for_each(|agent| agent.update_seconds = 540);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.serve_until(3600, has_ended, load);
    sim.assert_fleet("done", "v3 v3 v3 v3");
}

#[test]
fn rule_82_morning_or_a_new_workload_is_no_drain() {
    let morning = |pods: Pods<'_>| usual().times(evening(pods).powf(-0.3));
    let new = |pods: Pods<'_>| if pods.elapsed < 570 { Load::default() } else { usual().times(5.0) };
    for (load, age) in [(&morning as &dyn Fn(Pods<'_>) -> Load, 2700), (&new, 0)] {
        let mut sim = rollout("[{setWeight: 10, pause: 3300}]", load);
        sim.serve_until(3300, has_ended, |pods| {
            if pods.tag == "v2" && pods.age >= age { Load::default() } else { load(pods) }
        });
        sim.assert_fleet("RetryRequired", UNCHANGED);
    }
}

#[test]
fn rule_90_loss_that_a_long_canary_causes_everywhere_does_not_become_the_usual_traffic() {
    let mut sim = rollout("[{setWeight: 10, pods: 1, pause: 900}, {setWeight: 10, pause: 300}]", |_| usual());
    sim.serve(3600, |_| usual().times(0.5));
    sim.assert_fleet("TrafficDropped", FIRST_UPDATED);
}

#[test]
fn rule_82_partial_hang_of_a_workload_that_is_a_minute_old_is_rolled_back() {
    let mut sim = rollout(WAVES, |pods| if pods.elapsed < 560 { Load::default() } else { usual() });
    sim.serve_until(900, has_ended, release(usual(), usual().times(0.3)));
    sim.assert_fleet("RetryRequired", UNCHANGED);
}

#[test]
fn rule_82_short_baseline_that_has_missed_most_of_the_usual_timeouts_fails_nothing() {
    let mut sim = rollout(WAVES, |pods| if pods.elapsed < 590 { Load::default() } else { usual().unanswered(0.02) });
    sim.serve_until(1200, has_ended, |_| usual().unanswered(0.05));
    sim.assert_fleet("done", UPDATED);
}
