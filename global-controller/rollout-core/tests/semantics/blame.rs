//! Rules 91 to 93 with the default gate: one cluster's burst is not a bad release, and a bad release still is one.

use std::collections::BTreeSet;

use crds::{ActionKind, Phase, QueryResult, Verdict};
use rollout_core::MemberName;

use crate::pod_canary::running_pods;
use crate::simulation::metrics::{canaries, configured, of_thousand, plan};
use crate::simulation::policies::freeze;
use crate::simulation::service::{Ingestion, Load, Pods};
use crate::simulation::stages::{APPROVAL, staged};
use crate::simulation::{Simulation, Spec, events};

const STEPS: &str = "[{setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]";
const README_STEPS: &str =
    "[{setWeight: 10, pods: 1, pause: 300}, {setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]";
const HOUR: i64 = 3600;

fn usual() -> Load {
    Load::new(20.0, 100.0)
}

fn calm(_: Pods<'_>) -> Load {
    usual()
}

/// Returns a load in which this share of the requests fails on one member, whatever it runs.
fn burst_on(member: &str, share: f64) -> impl Fn(Pods<'_>) -> Load + Copy {
    move |pods| usual().failing(if pods.member == member { share } else { 0.0 })
}

/// Returns a load in which v2 fails 10% of its requests on one member.
fn fault_on(member: &str) -> impl Fn(Pods<'_>) -> Load + Copy {
    move |pods| usual().failing(if pods.member == member && pods.tag == "v2" { 0.1 } else { 0.0 })
}

/// Returns a load in which the requests of one of several `members` go to all others.
fn drain(member: &str, members: f64) -> impl Fn(Pods<'_>) -> Load + Copy {
    move |pods| usual().times(if pods.member == member { 0.0 } else { members / (members - 1.0) })
}

/// Returns a rollout of v2 that has not started, to members that have served `before` for ten minutes.
fn rollout(members: usize, steps: &str, before: impl Fn(Pods<'_>) -> Load) -> Simulation {
    let mut sim = Simulation::with_fleet(members, Spec::selecting(steps));
    sim.edit(|spec| {
        spec.soak_seconds = Some(300);
        spec.max_concurrency = Some("'100%'".to_owned());
    });
    sim.is_thorough = members <= 6;
    sim.agents.values_mut().for_each(|agent| agent.desired = 10);
    sim.start_service(before);
    sim
}

/// Returns six members, of which m01 to m03 are in the second pause.
fn in_second_pause() -> Simulation {
    let mut sim = rollout(6, STEPS, calm);
    sim.serve(360, calm);
    sim.assert_fleet("Pause", "v2 v2 v2 v1 v1 v1");
    sim
}

/// Returns [`in_second_pause`] just after a burst has rolled back m02.
fn after_burst() -> Simulation {
    let mut sim = in_second_pause();
    sim.serve(60, burst_on("m02", 0.2));
    sim.assert_fleet("MemberRetry", "v2 v1 v2 v1 v1 v1");
    sim
}

fn has_ended(sim: &Simulation) -> bool {
    matches!(sim.status.phase, Some(Phase::Succeeded | Phase::RolledBack))
}

fn tag(sim: &Simulation, index: usize) -> String {
    sim.running_tags().split(' ').nth(index).unwrap().to_owned()
}

fn assert_all(sim: &Simulation, reason: &str, tag: &str) {
    sim.assert_fleet(reason, &vec![tag; sim.agents.len()].join(" "));
}

/// Like [`Simulation::serve`], and returns the commands.
fn serve_logged(sim: &mut Simulation, seconds: i64, load: impl Fn(Pods<'_>) -> Load + Copy) -> Vec<String> {
    let mut lines = sim.settle();
    for _ in 0..seconds / 10 {
        sim.serve_ticks(1, load);
        sim.measure();
        lines.extend(sim.settle());
    }
    lines
}

#[test]
fn rule_91_failing_cluster_waits_and_continues_by_itself() {
    let failing = burst_on("m01", 0.03);
    let mut sim = rollout(4, STEPS, failing);
    let lines = serve_logged(&mut sim, 600, failing);
    assert_all(&sim, "BaselineFailing", "v1");
    assert!(sim.message().contains("(success-rate at 97%, minimum 99.5%, "), "{}", sim.message());
    assert!(sim.state_of("m01").starts_with("BaselineFailing"), "{}", sim.state_of("m01"));
    assert_eq!((events(&lines, "MemberPostponed").len(), sim.phase()), (1, Phase::Progressing));
    sim.serve(330, failing);
    assert_eq!(sim.phase(), Phase::Holding, "this is no burst anymore");
    sim.serve_until(HOUR, has_ended, calm);
    assert_all(&sim, "done", "v2");
}

#[test]
fn rule_91_fix_starts_with_one_resume_or_with_expedite() {
    let broken = |pods: Pods<'_>| usual().failing(if pods.tag == "v1" { 0.3 } else { 0.0 });
    for action in [ActionKind::Resume, ActionKind::Expedite] {
        let mut sim = rollout(4, STEPS, broken);
        sim.serve(60, broken);
        assert_all(&sim, "BaselineFailing", "v1");
        sim.apply_action(action, "v2");
        sim.serve_until(1000, has_ended, broken);
        assert_all(&sim, "done", "v2");
    }
}

#[test]
fn rule_91_fix_that_fixes_nothing_is_rejected() {
    let broken = |_: Pods<'_>| usual().failing(0.3);
    let mut sim = rollout(4, STEPS, broken);
    sim.resume_if_failing();
    // The unchanged clusters failed before the first update, so nothing is spreading.
    sim.serve_until(600, has_ended, broken);
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_91_cluster_without_a_baseline_does_not_wait() {
    let mut sim = rollout(4, STEPS, |_| Load::new(0.01, 100.0).failing(0.5));
    sim.serve(10, calm);
    assert_eq!(tag(&sim, 0), "v2");
}

#[test]
fn rule_91_return_to_a_revision_that_has_served_does_not_wait() {
    let mut sim = rollout(2, STEPS, calm);
    sim.is_thorough = false;
    sim.serve_until(HOUR, has_ended, calm);
    sim.release_image("v3");
    sim.serve_until(HOUR, has_ended, calm);
    let broken = |pods: Pods<'_>| usual().failing(if pods.tag == "v3" { 0.3 } else { 0.0 });
    sim.serve(600, broken);
    sim.release_image("v2");
    sim.serve_until(1000, has_ended, broken);
    assert_all(&sim, "done", "v2");
}

#[test]
fn rule_91_errors_of_a_rolled_back_release_neither_delay_the_next_nor_blame_the_previous() {
    let bad = |pods: Pods<'_>| usual().failing(if pods.tag == "v1" { 0.0 } else { 0.5 });
    for (seconds, is_recreated) in [(0, false), (40, false), (70, false), (200, false), (500, false), (130, true)] {
        let mut sim = rollout(2, STEPS, calm);
        sim.serve_until(300, has_ended, bad);
        sim.serve(seconds, bad);
        if is_recreated {
            sim.deleted = true;
            sim.run_to_completion();
            assert!(sim.recreate());
        }
        sim.release_image("v3");
        assert_eq!(tag(&sim, 0), "v3", "after {seconds}s: {}", sim.message());
        sim.serve_until(300, has_ended, bad);
        assert_all(&sim, "Quarantined", "v1");
        assert!(!sim.message().contains("previous version"), "after {seconds}s: {}", sim.message());
    }
}

#[test]
fn rule_91_errors_of_draining_pods_do_not_delay_the_next_release_which_still_has_a_baseline() {
    let bad = |pods: Pods<'_>| usual().failing(if pods.tag == "v1" { 0.0 } else { 0.5 });
    for seconds in [10, 40, 100] {
        let mut sim = rollout(2, STEPS, calm);
        sim.serve_until(300, has_ended, bad);
        sim.serve(20, burst_on("m01", 0.05));
        sim.serve(seconds, calm);
        // Without the baseline from before v2, only the time since the rollback is left.
        sim.evidence = rollout_core::Evidence::default();
        sim.release_image("v3");
        assert_eq!(tag(&sim, 0), "v3", "after {seconds}s: {}", sim.message());
        sim.serve_until(900, has_ended, |pods| if pods.tag == "v3" { Load::new(20.0, 1000.0) } else { usual() });
        assert_all(&sim, "Quarantined", "v1");
    }
}

#[test]
fn rule_92_burst_rolls_back_one_cluster_which_is_updated_again() {
    let mut sim = in_second_pause();
    let mut lines = serve_logged(&mut sim, 30, burst_on("m02", 0.2));
    sim.assert_fleet("MemberRetry", "v2 v1 v2 v1 v1 v1");
    assert!(sim.state_of("m02").starts_with("Retrying"), "{}", sim.state_of("m02"));
    lines.extend(serve_logged(&mut sim, 290, calm));
    assert_eq!(tag(&sim, 1), "v1");
    lines.extend(serve_logged(&mut sim, 290, calm));
    sim.assert_fleet("MemberRetry", "v2 v2 v2 v1 v1 v1");
    lines.extend(serve_logged(&mut sim, 400, calm));
    assert_all(&sim, "done", "v2");
    assert_eq!((sim.state.run().unwrap().failures(), sim.condition("Complete").status), (0, Some(true)));
    assert!(sim.condition("Complete").message.ends_with("1 passed on retry: m02"));
    let story = ["MemberRetryPlanned", "MemberRetryStarted", "MemberRetryPassed", "Succeeded"];
    let [planned, started, passed, succeeded] = story.map(|reason| events(&lines, reason).concat());
    assert!(planned.contains("failed on cluster m02") && planned.contains("2 of 3 updated clusters pass"), "{planned}");
    assert!(started.ends_with("cluster m02") && passed.ends_with("cluster m02"), "{started} {passed}");
    assert!(succeeded.ends_with("1 passed on retry: m02"), "{succeeded}");
}

#[test]
fn rule_92_retry_waits_for_five_healthy_minutes() {
    let mut sim = after_burst();
    sim.serve(400, burst_on("m02", 0.2));
    sim.assert_fleet("BaselineFailing", "v2 v1 v2 v1 v1 v1");
    let seconds = sim.serve_until(HOUR, |sim| tag(sim, 1) == "v2", calm);
    assert!((290..=330).contains(&seconds), "{seconds}");
}

#[test]
fn rule_92_lasting_fault_on_any_one_cluster_is_rejected() {
    for (member, soak_seconds) in [("m01", 300), ("m02", 300), ("m06", 300), ("m03", 0)] {
        let mut sim = rollout(6, STEPS, calm);
        sim.is_thorough = false;
        sim.edit(|spec| spec.soak_seconds = Some(soak_seconds));
        sim.serve_until(HOUR, has_ended, fault_on(member));
        assert_all(&sim, "Quarantined", "v1");
        // The canary is alone, and is not retried.
        assert_eq!(sim.message().contains("for the second time"), member != "m01", "{}", sim.message());
    }
}

#[test]
fn rule_92_second_failure_rejects_even_after_the_retry_has_passed() {
    let mut sim = after_burst();
    sim.serve_until(HOUR, |sim| sim.reason() == "Soak", calm);
    sim.serve(60, burst_on("m02", 0.2));
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_92_fault_that_needs_half_of_the_fleet_is_rejected_at_once() {
    let mut sim = in_second_pause();
    let overloaded = |pods: Pods<'_>| usual().failing(if pods.tag == "v2" { 0.1 } else { 0.0 });
    assert!(sim.serve_until(HOUR, has_ended, overloaded) <= 60);
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_92_other_stages_do_not_excuse_a_canary() {
    let mut sim = staged("dev1 dev2 dev3 prod1 prod2", &[("dev", "soak: 60"), ("prod", &format!("steps: {STEPS}"))]);
    sim.start_service(calm);
    assert!(sim.serve_until(HOUR, has_ended, fault_on("prod1")) <= 120);
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_92_cluster_of_a_passed_stage_is_retried_before_the_next_stage_goes_on() {
    for is_lasting in [false, true] {
        let mut sim =
            staged("dev1 dev2 dev3 prod1", &[("dev", "soak: 60"), ("prod", &format!("{APPROVAL}, soak: 60"))]);
        sim.start_service(calm);
        sim.serve(120, calm);
        sim.assert_fleet("Approval", "v2 v2 v2 v1");
        sim.serve(60, burst_on("dev2", 0.5));
        sim.assert_fleet("MemberRetry", "v2 v1 v2 v1");
        if is_lasting {
            sim.serve(600, fault_on("dev2"));
            assert_all(&sim, "Quarantined", "v1");
        } else {
            sim.serve(600, calm);
            sim.assert_fleet("Approval", "v2 v2 v2 v1");
        }
    }
}

#[test]
fn rule_92_shared_outage_rolls_back_without_a_quarantine_until_a_user_retries() {
    let outages = [usual().failing(0.1), usual().failing(1.0), Load::default().with_client_errors(20.0)];
    for (steps, start) in [(README_STEPS, 60), (STEPS, 60), (STEPS, 400)] {
        for outage in outages {
            let mut sim = rollout(6, steps, calm);
            sim.is_thorough = false;
            sim.serve(start, calm);
            sim.serve(600, |_| outage);
            assert_eq!(
                (sim.reason(), running_pods(&sim).as_str()),
                ("RetryRequired", "v1 v1 v1 v1 v1 v1"),
                "{outage:?}"
            );
            assert_eq!(sim.status.quarantined_revisions, []);
            sim.serve(300, calm);
            sim.apply_action(ActionKind::Retry, "v2");
            sim.serve_until(HOUR, has_ended, calm);
            assert_all(&sim, "done", "v2");
        }
    }
}

#[test]
fn rule_92_release_that_breaks_a_shared_dependency_is_rolled_back_for_good() {
    for steps in [README_STEPS, STEPS] {
        let mut sim = rollout(6, steps, calm);
        for _ in 0..50 {
            let is_broken = running_pods(&sim).contains("v2");
            sim.serve(10, |_| usual().failing(if is_broken { 0.1 } else { 0.0 }));
        }
        assert_all(&sim, "RetryRequired", "v1");
    }
}

#[test]
fn rule_92_unchanged_clusters_whose_data_stops_while_one_waits_for_its_retry_count_as_failing() {
    let mut sim = rollout(4, "[{setWeight: 75, pause: 900}]", calm);
    let stall = Ingestion { member: Some("m04".to_owned()), stall: 720..HOUR, ..Ingestion::default() };
    sim.service.as_mut().unwrap().ingestion = Some(stall);
    sim.serve(240, calm);
    sim.serve(60, burst_on("m02", 0.2));
    sim.assert_fleet("MemberRetry", "v2 v1 v2 v1");
    // The data of m04 is five minutes old before the retry of m02 is due.
    sim.serve(210, calm);
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::RolledBack, "v1 v1 v1 v1"));
    assert_eq!(sim.status.quarantined_revisions, []);
}

#[test]
fn rule_92_cluster_that_just_rolled_back_is_no_evidence_of_a_shared_outage() {
    let mut sim = rollout(3, "[{setWeight: 100, pause: 900}]", calm);
    sim.serve(300, calm);
    sim.serve(60, burst_on("m01", 0.3));
    sim.serve(60, |pods| usual().failing(if pods.tag == "v2" { 0.3 } else { 0.0 }));
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_92_no_retry_if_turned_off_or_with_manual_rollback() {
    for (rollback, reason, tags) in
        [("{retry: Never}", "Quarantined", "v1 v1 v1 v1 v1 v1"), ("{mode: Manual}", "GateFailed", "v2 v2 v2 v1 v1 v1")]
    {
        let mut sim = in_second_pause();
        sim.edit(|spec| spec.rollback = Some(rollback.to_owned()));
        sim.serve(60, burst_on("m02", 0.2));
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_92_no_retry_with_hooks() {
    let deployment = "{apiVersion: apps/v1, kind: Deployment, metadata: {namespace: shop, name: checkout}}";
    let hook = "{apiVersion: batch/v1, kind: Job, metadata: {namespace: shop, name: migrate, annotations: {helm.sh/hook: pre-upgrade}}}";
    for (other, reason) in [(hook, "Quarantined"), ("", "MemberRetry")] {
        let mut sim = rollout(3, "[{setWeight: 100, pause: 300}]", calm);
        sim.edit(|spec| spec.manifests = Some(format!("[{deployment}, {other}]")));
        let notes = rollout_core::preview(&sim.state, sim.rollout().unwrap(), &sim.inputs()).notes.concat();
        assert_eq!(notes.contains("without a retry"), other == hook);
        sim.serve(60, burst_on("m02", 0.2));
        assert_eq!(sim.reason(), reason, "{}", sim.message());
    }
}

#[test]
fn rule_92_no_retry_after_a_success() {
    let mut sim = rollout(4, STEPS, calm);
    sim.edit(|spec| spec.rollback = Some("{window: 1h}".to_owned()));
    sim.serve_until(HOUR, has_ended, calm);
    sim.serve(180, burst_on("m02", 0.5));
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_92_alert_on_the_failing_cluster_still_rejects() {
    let mut sim = rollout(3, "[{setWeight: 100, pause: 300}]", calm);
    sim.edit(|spec| spec.analysis = Some("{successRate: {}, alerts: {match: {team: own}}}".to_owned()));
    sim.serve(20, calm);
    sim.serve_ticks(1, burst_on("m02", 1.0));
    sim.measure();
    sim.fire_alert("1", &[("alertname", "Errors"), ("team", "own"), ("cluster", "m02")], 1);
    sim.settle();
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_92_retry_obeys_a_pause_and_a_freeze() {
    for is_frozen in [false, true] {
        let mut sim = after_burst();
        if is_frozen {
            sim.set_policies([freeze()]);
        } else {
            sim.edit(|spec| spec.paused = true);
        }
        sim.serve(900, calm);
        sim.assert_fleet(if is_frozen { "Frozen" } else { "Paused" }, "v2 v1 v2 v1 v1 v1");
        sim.set_policies([]);
        sim.edit(|spec| spec.paused = false);
        sim.serve_until(HOUR, has_ended, calm);
        assert_all(&sim, "done", "v2");
    }
}

#[test]
fn rule_92_retry_survives_a_new_leader_an_edit_and_a_store_loss() {
    for (event, is_lasting) in ["leader", "edit", "store"].into_iter().flat_map(|one| [(one, false), (one, true)]) {
        let mut sim = after_burst();
        match event {
            "leader" => sim.start_term(),
            "edit" => sim.edit(|spec| spec.soak_seconds = Some(200)),
            _ => {
                sim.lose_and_adopt();
                sim.resolve_hold(ActionKind::Resume);
            }
        }
        sim.is_thorough = false;
        sim.serve_until(HOUR, has_ended, fault_on(if is_lasting { "m02" } else { "" }));
        if is_lasting {
            assert_all(&sim, "Quarantined", "v1");
            assert!(sim.message().contains("for the second time"), "{event}: {}", sim.message());
        } else {
            assert_all(&sim, "done", "v2");
        }
    }
}

#[test]
fn rule_92_cluster_that_missed_its_retry_gets_the_revision_only_from_a_user() {
    for is_observed in [false, true] {
        let mut sim = after_burst();
        if is_observed {
            // The cordon comes between the end of the wait and the second update.
            while sim.state.members[&MemberName::from("m02")].attempt.waiting_since().is_some() {
                sim.serve_ticks(1, calm);
                sim.measure();
                sim.decide();
            }
        }
        sim.cordon("m02", true);
        sim.serve_until(HOUR, has_ended, calm);
        sim.cordon("m02", false);
        sim.serve(600, calm);
        assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::Succeeded, "v2 v1 v2 v2 v2 v2"));
        assert_eq!(sim.condition("Complete").status, Some(false));
        sim.apply_action(ActionKind::Retry, "v2");
        sim.serve(360, calm);
        assert_all(&sim, "done", "v2");
    }
}

#[test]
fn rule_92_retry_must_outlast_the_first_update() {
    let leak = |pods: Pods<'_>| {
        usual().failing(if pods.member == "m05" && pods.tag == "v2" && pods.age >= 900 { 0.3 } else { 0.0 })
    };
    for (steps, soak_seconds) in [("[{setWeight: 50, pause: 1200}]", 60), ("[{setWeight: 50, pause: 500}]", 500)] {
        let mut sim = rollout(20, steps, calm);
        sim.edit(|spec| spec.soak_seconds = Some(soak_seconds));
        sim.serve_until(HOUR, has_ended, leak);
        assert_all(&sim, "Quarantined", "v1");
    }
}

#[test]
fn rule_93_retry_lasts_as_long_as_the_first_update_even_if_the_errors_outlasted_the_rollback() {
    for burst_seconds in [30, 200] {
        let mut sim = rollout(6, STEPS, calm);
        sim.serve(600, calm);
        sim.serve(burst_seconds, burst_on("m01", 0.5));
        sim.serve_until(HOUR, |sim| tag(sim, 0) == "v2", calm);
        let seconds = sim.serve_until(HOUR, has_ended, calm);
        assert!((600..=700).contains(&seconds), "{seconds}s after a burst of {burst_seconds}s");
    }
}

#[test]
fn rule_92_retry_does_not_pass_without_evidence() {
    for obstacle in ["it has no pods", "its agent is unreachable"] {
        let mut sim = after_burst();
        sim.is_thorough = false;
        sim.edit(|spec| spec.max_unreachable = Some("1".to_owned()));
        if obstacle.ends_with("pods") {
            sim.serve(200, calm);
            sim.agents.get_mut("m02").unwrap().desired = 0;
        } else {
            sim.serve_until(HOUR, |sim| tag(sim, 1) == "v2", calm);
            sim.set_unreachable("m02");
        }
        sim.serve(HOUR, calm);
        assert_eq!(sim.phase(), Phase::Holding);
        assert!(sim.message().contains(obstacle), "{}", sim.message());
        sim.cordon("m02", true);
        sim.serve_until(HOUR, has_ended, calm);
        assert_eq!(sim.phase(), Phase::Succeeded);
    }
}

#[test]
fn rule_92_bad_release_does_not_walk_through_its_wave() {
    for is_damage_lasting in [false, true] {
        let mut sim = rollout(12, "[{setWeight: 8, pause: 300}]", calm);
        sim.edit(|spec| {
            spec.max_concurrency = Some("1".to_owned());
            spec.min_ready_seconds = Some(60);
        });
        let mut broken = BTreeSet::new();
        for _ in 0..150 {
            broken.extend(
                sim.member_names()
                    .into_iter()
                    .enumerate()
                    .skip(1)
                    .filter(|(at, _)| tag(&sim, *at) == "v2")
                    .map(|(_, name)| name),
            );
            let is_failing = |pods: Pods<'_>| broken.contains(pods.member) && (is_damage_lasting || pods.tag == "v2");
            sim.serve(10, |pods| usual().failing(if is_failing(pods) { 0.5 } else { 0.0 }));
        }
        // The first fails during its update. No other is updated until it has recovered.
        let expected = if is_damage_lasting { ("BaselineFailing", 1, 1) } else { ("Quarantined", 0, 2) };
        assert_eq!((sim.reason(), sim.count_running("v2"), broken.len()), expected);
    }
}

#[test]
fn rule_93_updates_stop_while_a_cluster_still_fails_after_its_rollback() {
    let mut sim = rollout(12, STEPS, calm);
    sim.serve(500, calm);
    sim.edit(|spec| spec.max_concurrency = Some("1".to_owned()));
    sim.edit(|spec| spec.min_ready_seconds = Some(100));
    sim.serve_until(HOUR, |sim| sim.count_running("v2") == 8, calm);
    sim.serve(400, burst_on("m07", 0.1));
    assert_eq!((sim.reason(), sim.count_running("v2")), ("BaselineFailing", 7));
    sim.serve(330, calm);
    assert!(sim.count_running("v2") > 7, "{}", sim.message());
}

#[test]
fn rule_92_rollbacks_before_a_retry_obey_their_concurrency_limit() {
    let mut sim = rollout(4, "[{setWeight: 100, pause: 600}]", calm);
    sim.edit(|spec| spec.rollback = Some("{maxConcurrency: 1}".to_owned()));
    sim.serve(300, calm);
    sim.serve_ticks(3, |pods| usual().failing(if pods.member <= "m02" { 0.5 } else { 0.0 }));
    sim.measure();
    let lines = sim.decide();
    assert_eq!(lines.iter().filter(|line| line.starts_with("Rollback ")).count(), 1, "{lines:#?}");
    sim.settle();
    sim.assert_fleet("MemberRetry", "v1 v1 v2 v2");
}

#[test]
fn rule_92_earlier_resume_failed_queries_and_a_freeze_do_not_start_a_retry_in_a_burst() {
    for event in ["resume", "queries", "freeze"] {
        let mut sim =
            staged("dev1 dev2 dev3 prod1", &[("dev", "soak: 60"), ("prod", &format!("{APPROVAL}, soak: 60"))]);
        sim.is_thorough = false;
        let before = |pods: Pods<'_>| {
            usual().failing(if event == "resume" && pods.tag == "v1" && pods.member == "dev1" { 0.3 } else { 0.0 })
        };
        sim.start_service(before);
        sim.resume_if_failing();
        sim.serve(120, before);
        let burst = burst_on("dev2", 0.5);
        sim.serve(60, burst);
        if event == "freeze" {
            sim.set_policies([freeze()]);
            sim.serve(600, calm);
        }
        sim.serve(400, burst);
        sim.set_policies([]);
        sim.service.as_mut().unwrap().rejected = (event == "queries").then_some("cluster");
        sim.serve(120, burst);
        sim.assert_fleet("BaselineFailing", "v2 v1 v2 v1");
    }
}

#[test]
fn rule_92_cluster_with_its_own_problem_is_no_evidence_of_a_shared_outage() {
    let mut sim = rollout(20, "[{setWeight: 50, pause: 300}]", burst_on("m05", 0.05));
    sim.serve(300, burst_on("m05", 0.05));
    sim.serve(60, |_| usual().failing(0.1));
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_92_outage_of_one_region_is_spreading_in_its_stage() {
    let mut sim =
        staged("eu1 eu2 eu3 us1 us2 us3", &[("eu", "steps: [{setWeight: 30, pause: 600}]"), ("us", "soak: 60")]);
    sim.is_thorough = false;
    sim.start_service(calm);
    sim.serve(200, calm);
    sim.serve(300, |pods| usual().failing(if pods.member.starts_with("eu") { 0.2 } else { 0.0 }));
    assert_all(&sim, "RetryRequired", "v1");
}

#[test]
fn rule_92_scanner_does_not_delay_a_retry() {
    let mut sim = after_burst();
    sim.is_thorough = false;
    sim.serve_until(HOUR, has_ended, |_| usual().with_client_errors(13.0));
    assert_all(&sim, "done", "v2");
}

#[test]
fn rule_92_later_revision_of_a_pipeline_waits_for_the_retry() {
    let mut sim = staged("dev1 dev2 dev3 prod1", &[("dev", "soak: 120"), ("prod", "soak: 300")]);
    sim.edit(|spec| spec.pipeline = true);
    sim.start_service(calm);
    let late = |pods: Pods<'_>| {
        usual().failing(if pods.member == "dev2" && pods.tag == "v2" && pods.age > 120 { 0.5 } else { 0.0 })
    };
    sim.serve(200, late);
    sim.release_image("v3");
    sim.assert_fleet("StageBusy", "v2 v1 v2 v2");
    sim.serve(600, late);
    assert_eq!(sim.status.quarantined_revisions, [sim.revision_of("v2")]);
}

#[test]
fn rule_91_return_to_the_version_before_the_rollout_does_not_wait() {
    let mut sim = rollout(2, STEPS, calm);
    sim.is_thorough = false;
    sim.serve_until(HOUR, has_ended, calm);
    let broken = |pods: Pods<'_>| usual().failing(if pods.tag == "v2" { 0.3 } else { 0.0 });
    sim.serve(600, broken);
    sim.release_image("v1");
    sim.serve_until(1000, has_ended, broken);
    assert_all(&sim, "done", "v1");
}

#[test]
fn rule_91_fix_for_a_cluster_that_a_step_leaves_behind_can_be_resumed() {
    let broken = |pods: Pods<'_>| usual().failing(if pods.member == "m05" && pods.tag == "v1" { 0.3 } else { 0.0 });
    let mut sim = rollout(20, "[{setWeight: 50, pause: 300}]", broken);
    sim.serve(60, broken);
    assert_eq!((sim.reason(), sim.count_running("v2")), ("Pause", 9));
    sim.apply_action(ActionKind::Resume, "v2");
    sim.serve(10, broken);
    assert_eq!(sim.count_running("v2"), 10);
}

#[test]
fn rule_93_postponed_cluster_that_caught_up_after_the_success_holds_no_later_stage() {
    let mut sim =
        staged("dev1 dev2", &[("dev", "soak: 60"), ("prod", "optional: true, soak: 60, analysis: {timerOnly: true}")]);
    sim.start_service(burst_on("dev2", 0.5));
    sim.settle();
    sim.cordon("dev2", true);
    sim.serve_until(HOUR, has_ended, calm);
    sim.cordon("dev2", false);
    sim.serve(60, calm);
    sim.join("prod1");
    sim.serve(300, calm);
    assert_all(&sim, "done", "v2");
}

#[test]
fn rule_93_postponed_cluster_still_runs_its_job() {
    let job = "{name: smoke, job: {spec: {template: {spec: {containers: [{name: test}]}}}}}";
    let mut sim = Simulation::with_fleet(10, Spec::selecting("[{setWeight: 100, pause: 60}]"));
    sim.gates = configured();
    sim.edit(|spec| spec.soak_seconds = Some(0));
    sim.set_analysis(&format!("{{successRate: {{}}, metrics: [{job}]}}"));
    sim.stub_on_updated("smoke", &[QueryResult::Finished(Verdict::Pass, String::new())]);
    sim.stub_metric("smoke", Some("m05"), vec![QueryResult::Finished(Verdict::Fail, String::new())]);
    sim.stub_metric("_preflight", Some("m05"), of_thousand(900.0));
    sim.run_for(100);
    sim.stub_metric("_preflight", Some("m05"), of_thousand(1000.0));
    sim.run_for(100);
    assert_all(&sim, "Quarantined", "v1");
}

#[test]
fn rule_93_tenth_of_a_wave_may_be_postponed_but_not_past_the_stage() {
    for (postponed, updated) in [(&["m05"][..], 19), (&["m05", "m06"], 8)] {
        let failing = |pods: Pods<'_>| usual().failing(if postponed.contains(&pods.member) { 0.05 } else { 0.0 });
        let mut sim = rollout(20, "[{setWeight: 50, pause: 300}]", failing);
        sim.serve(800, failing);
        assert_eq!((sim.reason(), sim.count_running("v2")), ("BaselineFailing", updated));
        sim.serve_until(HOUR, |sim| tag(sim, 4) == "v2", calm);
        let seconds = sim.serve_until(HOUR, has_ended, calm);
        assert!(seconds >= 300, "m05 passed after {seconds}s");
        assert_all(&sim, "done", "v2");
    }
}

#[test]
fn rule_93_one_retry_among_ten_clusters_delays_the_next_step() {
    let mut sim = rollout(20, "[{setWeight: 50, pause: 600}]", calm);
    sim.serve(150, calm);
    sim.serve(30, burst_on("m05", 0.5));
    assert_eq!(tag(&sim, 4), "v1");
    sim.serve(480, calm);
    assert_eq!((sim.reason(), sim.count_running("v2")), ("MemberRetry", 10));
    sim.serve(480, calm);
    assert_all(&sim, "Soak", "v2");
}

#[test]
fn rule_92_silent_cluster_is_not_outvoted_whether_or_not_it_has_passed_before() {
    for silent in ["m01", "m02"] {
        let mut sim = in_second_pause();
        sim.serve(60, calm);
        let lines = serve_logged(&mut sim, 900, drain(silent, 6.0));
        sim.assert_fleet("TrafficDropped", "v2 v2 v2 v1 v1 v1");
        assert_eq!(events(&lines, "GateNoData"), [""; 0]);
    }
}

#[test]
fn rule_93_later_pause_needs_the_pooled_rate() {
    for (per_second, updated) in [(20.0, 6), (0.5, 3)] {
        let others = Load::new(per_second, 100.0);
        let load =
            |share: f64| move |pods: Pods<'_>| if pods.member == "m01" { usual().failing(share) } else { others };
        let mut sim = rollout(6, STEPS, load(0.005));
        // The measured rate of m01 slips just below the minimum, which chance can explain for a long time.
        sim.serve(300, load(0.005));
        sim.serve(360, load(0.0062));
        assert_eq!(sim.count_running("v2"), updated, "{}", sim.message());
    }
}

#[test]
fn rule_82_client_errors_that_replace_two_fifths_of_the_requests_do_not_pass() {
    for (per_second, steps) in [(20.0, STEPS), (20.0, README_STEPS), (1.0, STEPS), (1.0, README_STEPS)] {
        let before = Load::new(per_second, 100.0);
        let refusing = Load::new(0.6 * per_second, 100.0).with_client_errors(0.4 * per_second);
        let mut sim = rollout(2, steps, |_| before);
        sim.serve_until(HOUR, has_ended, |pods| if pods.tag == "v2" { refusing } else { before });
        assert_all(&sim, "Quarantined", "v1");
        assert!(sim.message().contains("40% of"), "{}", sim.message());
    }
}

#[test]
fn rule_82_scanner_beside_normal_traffic_passes() {
    for (users, scanner) in [(20.0, 13.3), (18.0, 13.3), (20.0, 100.0), (14.0, 1.0)] {
        let mut sim = rollout(2, README_STEPS, calm);
        sim.is_thorough = false;
        let scanned = Load::new(users, 100.0).with_client_errors(scanner);
        sim.serve_until(HOUR, has_ended, |pods| if pods.member == "m01" { scanned } else { usual() });
        assert_all(&sim, "done", "v2");
    }
}

#[test]
fn rule_91_plan_names_the_clusters_that_would_wait() {
    let sim = rollout(4, STEPS, burst_on("m03", 0.03));
    let plan = plan(&sim, |query| sim.service.as_ref().unwrap().evaluate(query, sim.now, sim.now).unwrap());
    let expected = "the update of cluster m03 would wait with BaselineFailing until it recovers (success-rate at 97%";
    assert!(plan.warnings.iter().any(|warning| warning.starts_with(expected)), "{:?}", plan.warnings);
}

#[test]
fn rule_82_client_errors_do_not_pass_if_they_ramp_up_or_the_traffic_shifts() {
    for (traffic, ramp_seconds) in [(0.6, 1), (0.8, 1), (1.15, 1), (1.3, 1), (1.0, 600)] {
        let mut sim = rollout(2, STEPS, calm);
        sim.is_thorough = false;
        sim.serve_until(1500, has_ended, |pods| {
            let share =
                0.4 * f64::from(i32::try_from(pods.age.min(ramp_seconds) * 100 / ramp_seconds).unwrap()) / 100.0;
            let refusing = Load::new(20.0 * traffic * (1.0 - share), 100.0).with_client_errors(20.0 * traffic * share);
            if pods.tag == "v2" { refusing } else { usual() }
        });
        assert!(
            ["Quarantined", "RetryRequired", "TrafficDropped"].contains(&sim.reason()),
            "{traffic}: {}",
            sim.message()
        );
    }
}

#[test]
fn rule_82_scanner_in_a_dip_of_the_traffic_only_holds() {
    let mut sim = rollout(2, STEPS, calm);
    sim.serve(600, |_| Load::new(16.0, 100.0).with_client_errors(7.0));
    sim.assert_fleet("UnchangedClustersFailing", "v2 v1");
}

#[test]
fn rule_93_retry_after_the_end_of_the_pause_has_time_for_its_first_scrapes() {
    for analysis in ["{}", "{onNoData: Rollback}"] {
        let mut sim = rollout(4, "[{setWeight: 50, pause: 300}]", calm);
        sim.edit(|spec| spec.analysis = Some(analysis.to_owned()));
        sim.service.as_mut().unwrap().scrape_seconds = 30;
        sim.serve_until(HOUR, |sim| sim.reason() == "MemberRetry", burst_on("m02", 0.2));
        let needs_user = |sim: &Simulation| has_ended(sim) || sim.phase() == Phase::Holding;
        sim.serve_until(HOUR, needs_user, calm);
        assert_all(&sim, "done", "v2");
    }
}

#[test]
fn rule_92_expedite_starts_a_retry_at_once_but_does_not_pass_it_without_a_measurement() {
    for (member, reason, tag) in [("m02", "Quarantined", "v1"), ("none", "done", "v2")] {
        let mut sim = after_burst();
        sim.apply_action(ActionKind::Expedite, "v2");
        sim.settle();
        assert!(!has_ended(&sim), "{}", sim.message());
        sim.serve_until(120, has_ended, fault_on(member));
        assert_all(&sim, reason, tag);
    }
}

#[test]
fn rule_92_wait_for_a_retry_has_an_end_only_while_the_cluster_is_healthy() {
    let mut sim = after_burst();
    let waiting = sim.status.waiting_on.clone().unwrap();
    assert!(
        waiting.until.is_some() && waiting.next_steps[0].description.starts_with("No action is needed"),
        "{waiting:?}"
    );
    sim.serve(120, burst_on("m02", 0.2));
    assert_eq!((sim.reason(), sim.status.waiting_on.as_ref().unwrap().until.is_some()), ("BaselineFailing", false));
}

#[test]
fn rule_91_plan_predicts_no_wait_for_the_errors_of_a_rolled_back_release() {
    let mut sim = rollout(2, STEPS, calm);
    sim.serve_until(300, has_ended, fault_on("m01"));
    sim.serve(20, calm);
    let plan = plan(&sim, |query| sim.service.as_ref().unwrap().evaluate(query, sim.now, sim.now).unwrap());
    assert!(!plan.warnings.concat().contains("BaselineFailing"), "{:?}", plan.warnings);
}

#[test]
fn rule_93_rollback_of_a_later_revision_does_not_give_a_cluster_the_retry_that_it_missed() {
    let mut sim = after_burst();
    sim.is_thorough = false;
    sim.cordon("m02", true);
    sim.serve_until(HOUR, has_ended, calm);
    sim.cordon("m02", false);
    sim.release_image("v3");
    let is_everywhere = |sim: &Simulation| sim.count_running("v3") == 3;
    sim.serve_until(HOUR, is_everywhere, calm);
    sim.serve(600, |pods| usual().failing(if pods.tag == "v3" { 0.5 } else { 0.0 }));
    sim.assert_fleet("Quarantined", "v2 v1 v2 v2 v2 v2");
}

#[test]
fn rule_92_cordon_ends_the_hold_for_a_silent_cluster() {
    let mut sim = in_second_pause();
    let drained = drain("m01", 6.0);
    sim.serve(600, drained);
    sim.assert_fleet("TrafficDropped", "v2 v2 v2 v1 v1 v1");
    sim.cordon("m01", true);
    sim.serve_until(HOUR, has_ended, drained);
    assert_all(&sim, "done", "v2");
}

#[test]
fn rule_93_retry_on_a_cordoned_cluster_passes_only_with_requests() {
    for (load, passes) in [(usual(), 1), (Load::default(), 0)] {
        let mut sim = after_burst();
        sim.serve_until(HOUR, |sim| tag(sim, 1) == "v2", calm);
        sim.cordon("m02", true);
        let lines = serve_logged(&mut sim, 1500, |pods| if pods.member == "m02" { load } else { usual() });
        assert_all(&sim, "done", "v2");
        assert_eq!(events(&lines, "MemberRetryPassed").len(), passes);
    }
}

/// Returns a load in which a migration has broken v1.
fn migrated(pods: Pods<'_>) -> Load {
    usual().failing(if pods.tag == "v1" { 0.5 } else { 0.0 })
}

#[test]
fn rule_92_hold_for_unchanged_clusters_ends_with_their_recovery_or_with_a_user() {
    for action in [None, Some(ActionKind::Resume), Some(ActionKind::Expedite)] {
        let mut sim = in_second_pause();
        sim.serve(60, migrated);
        sim.assert_fleet("UnchangedClustersFailing", "v2 v2 v2 v1 v1 v1");
        sim.is_thorough = false;
        if let Some(action) = action {
            sim.apply_action(action, "v2");
        }
        sim.serve_until(HOUR, has_ended, |pods| if action.is_some() { migrated(pods) } else { usual() });
        assert_all(&sim, "done", "v2");
    }
}

#[test]
fn rule_92_failed_queries_do_not_end_the_hold_for_unchanged_clusters() {
    let mut sim = in_second_pause();
    sim.serve(60, migrated);
    sim.service.as_mut().unwrap().rejected = Some("cluster");
    sim.serve(600, migrated);
    sim.assert_fleet("UnchangedClustersFailing", "v2 v2 v2 v1 v1 v1");
}

#[test]
fn rule_92_paused_run_still_alerts_if_the_unchanged_clusters_fail() {
    let mut sim = in_second_pause();
    sim.edit(|spec| spec.paused = true);
    sim.serve(120, migrated);
    assert_eq!(sim.reason(), "Paused");
    assert!(format!("{:?}", sim.alerts()).contains("may have broken the old version"), "{:?}", sim.alerts());
}

#[test]
fn rule_82_spike_before_the_update_hides_no_slowdown() {
    let spike = |pods: Pods<'_>| Load::new(20.0, if (240..360).contains(&pods.elapsed) { 1500.0 } else { 100.0 });
    let mut sim = rollout(2, STEPS, spike);
    sim.serve_until(HOUR, has_ended, |pods| Load::new(20.0, if pods.tag == "v2" { 200.0 } else { 100.0 }));
    assert_all(&sim, "Quarantined", "v1");
    assert!(sim.message().contains("baseline 100ms"), "{}", sim.message());
}

#[test]
fn rule_82_fast_errors_of_a_burst_are_no_baseline_for_a_postponed_cluster() {
    let burst = |pods: Pods<'_>| if pods.member == "m01" { Load::new(20.0, 10.0).failing(0.2) } else { usual() };
    let mut sim = rollout(2, STEPS, burst);
    sim.serve(300, burst);
    sim.serve_until(HOUR, has_ended, calm);
    assert_all(&sim, "done", "v2");
}

#[test]
fn rule_82_pass_says_where_the_traffic_was_too_low_to_judge_the_duration() {
    let mut sim = rollout(2, STEPS, |_| Load::new(0.05, 100.0));
    let passed = events(&serve_logged(&mut sim, 330, calm), "GatePassed").concat();
    assert!(passed.contains("duration not checked on cluster m01"), "{passed}");
}

#[test]
fn rule_25_draining_pods_of_a_bad_revision_do_not_accuse_its_fix() {
    let mut sim = rollout(2, STEPS, calm);
    sim.agents.values_mut().for_each(|agent| agent.drains_slowly = true);
    let bad = |pods: Pods<'_>| usual().failing(if pods.tag == "v2" { 0.5 } else { 0.0 });
    sim.serve_until(HOUR, has_ended, bad);
    assert_all(&sim, "Quarantined", "v1");
    sim.release_image("v3");
    sim.is_thorough = false;
    sim.serve_until(1200, has_ended, bad);
    assert_all(&sim, "done", "v3");
}

#[test]
fn rule_92_burst_in_the_first_seconds_of_a_pod_step_is_retried() {
    let quiet = Load::new(2.0, 100.0);
    let mut sim = rollout(6, "[{setWeight: 50, pods: 1, pause: 300}]", |_| quiet);
    sim.serve(60, |pods| quiet.failing(if pods.member == "m02" { 0.6 } else { 0.0 }));
    assert_eq!(sim.reason(), "MemberRetry", "{}", sim.message());
}

#[test]
fn rule_56_queued_revision_replaces_a_run_whose_gate_finds_no_requests_but_not_one_with_few() {
    for (per_second, tags) in [(0.0, "v3 v1"), (0.05, "v2 v1")] {
        let load = |pods: Pods<'_>| Load::new(if pods.tag == "v1" { 0.05 } else { per_second }, 100.0);
        let mut sim = rollout(2, STEPS, load);
        sim.edit(|spec| spec.queue = true);
        sim.serve(330, load);
        sim.assert_fleet("GateNoData", "v2 v1");
        sim.release_image("v3");
        assert_eq!(sim.running_tags(), tags);
    }
}

#[test]
fn rule_56_inconclusive_measurement_after_a_short_pause_does_not_start_a_queued_revision() {
    let mut sim = canaries(10, "{interval: 10, successRate: {}}");
    sim.edit(|spec| spec.queue = true);
    sim.stub_on_updated("success-rate", &vec![QueryResult::Unavailable("timeout".to_owned()); 2]);
    sim.run_for(5);
    sim.release_image("v3");
    sim.run_for(40);
    assert_eq!((sim.reason(), sim.count_running("v3")), ("GateInconclusive", 0));
    sim.run_for(120);
    assert_ne!(sim.count_running("v3"), 0, "{}", sim.message());
}

#[test]
fn rule_92_long_wait_neither_repeats_measurements_nor_blames_the_time_of_day() {
    let mut sim = staged("dev1 prod1", &[("dev", "soak: 60"), ("prod", &format!("{APPROVAL}, soak: 60"))]);
    sim.is_thorough = false;
    sim.start_service(calm);
    sim.serve(HOUR + 300, calm);
    assert_eq!(sim.measure(), [""; 0]);
    sim.cordon("prod1", true);
    let night = |pods: Pods<'_>| if pods.member == "prod1" { Load::new(2.0, 200.0) } else { usual() };
    sim.serve(600, night);
    sim.cordon("prod1", false);
    sim.serve(1200, night);
    sim.assert_fleet("Approval", "v2 v1");
}

#[test]
fn rule_92_cluster_that_leaves_does_not_end_the_hold_for_unchanged_clusters() {
    let mut sim = rollout(30, STEPS, calm);
    sim.serve(600, |pods| if pods.tag == "v1" { Load::default() } else { usual() });
    assert_eq!((sim.reason(), sim.count_running("v2")), ("UnchangedClustersFailing", 3));
    for member in ["m04", "m05", "m06"] {
        sim.delete_member(member);
        sim.settle();
        assert_eq!((sim.reason(), sim.count_running("v2")), ("UnchangedClustersFailing", 3));
    }
}

#[test]
fn rule_92_edit_does_not_let_a_wave_go_on_past_a_silent_cluster() {
    let mut sim = rollout(12, "[{setWeight: 8, pause: 300}]", calm);
    sim.edit(|spec| (spec.max_concurrency, spec.min_ready_seconds) = (Some("1".to_owned()), Some(100)));
    sim.serve_until(HOUR, |sim| sim.count_running("v2") == 2, calm);
    let hang = drain("m02", 12.0);
    sim.serve_until(HOUR, |sim| sim.reason() == "TrafficDropped", hang);
    sim.serve(120, hang);
    let updated = sim.count_running("v2");
    sim.edit(|spec| spec.soak_seconds = Some(200));
    sim.serve(900, hang);
    assert_eq!((sim.reason(), sim.count_running("v2")), ("TrafficDropped", updated));
}

#[test]
fn rule_92_step_waits_for_a_suspect_cluster_whose_queries_fail() {
    let mut sim = in_second_pause();
    sim.serve(120, |pods| if pods.member == "m01" { Load::new(20.0, 1000.0) } else { usual() });
    sim.service.as_mut().unwrap().rejected = Some(r#"cluster="m01""#);
    sim.serve(600, calm);
    assert_eq!(sim.count_running("v2"), 3, "{}", sim.message());
}

#[test]
fn rule_92_quiet_canary_that_stops_answering_does_not_pass() {
    let quiet = Load::new(1.5, 100.0);
    let mut sim = rollout(2, "[{setWeight: 50, pods: 1, pause: 600}]", |_| quiet);
    sim.serve(700, |pods| if pods.tag == "v2" && pods.age > 120 { Load::default() } else { quiet });
    assert_eq!(sim.reason(), "PodCanaryNoTraffic", "{}", sim.message());
}

#[test]
fn rule_90_and_93_retried_canary_gets_its_own_pause_to_receive_requests() {
    for gets_requests in [true, false] {
        let busy = Load::new(110.0, 100.0);
        let mut sim = rollout(4, "[{setWeight: 50, pods: 1, pause: 300}]", |_| busy);
        sim.serve(120, |_| busy);
        let is_canary = |pods: Pods<'_>| pods.member == "m02" && pods.tag == "v2";
        let burst = |pods: Pods<'_>| busy.failing(if is_canary(pods) { 0.2 } else { 0.0 });
        sim.serve_until(300, |sim| sim.reason() == "MemberRetry", burst);
        assert_eq!(sim.reason(), "MemberRetry", "{}", sim.message());
        // The new pod is scraped for the first time after 40s.
        let mut since = None;
        let load = |pods: Pods<'_>| {
            let is_new = is_canary(pods) && pods.elapsed < *since.get_or_insert(pods.elapsed) + 40;
            match (pods.member, gets_requests) {
                ("m02", false) => busy.bypassing_canary(pods),
                _ if is_new => Load::default(),
                _ => busy,
            }
        };
        sim.serve_until(HOUR, |sim| has_ended(sim) || sim.phase() == Phase::Holding, load);
        assert_eq!(sim.reason(), if gets_requests { "done" } else { "PodCanaryNoTraffic" }, "{}", sim.message());
    }
}

#[test]
fn rule_92_few_earlier_errors_do_not_hide_that_the_old_version_broke() {
    let before = burst_on("m02", 0.01);
    let mut sim = rollout(2, STEPS, before);
    sim.serve(120, before);
    sim.assert_fleet("Pause", "v2 v1");
    sim.serve(120, migrated);
    sim.assert_fleet("UnchangedClustersFailing", "v2 v1");
}

#[test]
fn rule_93_cluster_that_is_silent_after_its_rollback_is_not_retried() {
    let mut sim = after_burst();
    sim.serve(600, |pods| if pods.member == "m02" { Load::default() } else { usual() });
    sim.assert_fleet("BaselineFailing", "v2 v1 v2 v1 v1 v1");
}

#[test]
fn rule_92_cluster_that_is_not_measured_yet_does_not_end_the_hold_for_unchanged_clusters() {
    let mut sim = rollout(3, STEPS, calm);
    sim.cordon("m03", true);
    sim.serve(600, |pods| if pods.tag == "v1" { Load::default() } else { usual() });
    sim.cordon("m03", false);
    sim.serve(60, |pods| if pods.tag == "v1" { Load::default() } else { usual() });
    sim.assert_fleet("UnchangedClustersFailing", "v2 v1 v1");
}

#[test]
fn rule_92_quiet_canary_that_never_answers_is_not_promoted() {
    let quiet = Load::new(1.5, 100.0);
    let mut sim = rollout(2, README_STEPS, |_| quiet);
    sim.serve(600, |pods| if pods.tag == "v2" { Load::default() } else { quiet });
    assert_eq!(sim.reason(), "PodCanaryNoTraffic", "{}", sim.message());
}

/// Returns two members whose requests have been five times slower than usual for the last twenty minutes.
fn in_slow_incident() -> Simulation {
    let mut sim = rollout(2, STEPS, calm);
    sim.serve_ticks(HOUR / 10, calm);
    sim.serve_ticks(120, |_| Load::new(20.0, 500.0));
    sim
}

#[test]
fn rule_82_slow_incident_that_has_ended_does_not_hide_a_slow_release() {
    for seconds_since_end in [10, 60, 180] {
        let mut sim = in_slow_incident();
        sim.serve_ticks(seconds_since_end / 10, calm);
        sim.serve(900, |pods| Load::new(20.0, if pods.tag == "v2" { 500.0 } else { 100.0 }));
        sim.assert_fleet("Quarantined", "v1 v1");
    }
}

#[test]
fn rule_91_cluster_in_a_slow_incident_is_updated_after_its_end() {
    let mut sim = in_slow_incident();
    sim.serve(300, |_| Load::new(20.0, 500.0));
    sim.assert_fleet("BaselineFailing", "v1 v1");
    assert!(sim.message().contains("with a mean duration of 500ms, usually 100ms"), "{}", sim.message());
    sim.serve(1500, calm);
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_92_errors_of_an_earlier_revision_of_a_pipeline_do_not_hold_a_later_one() {
    let mut sim = staged("dev1 qa1", &[("dev", "soak: 60"), ("qa", "soak: 3600")]);
    sim.edit(|spec| spec.pipeline = true);
    sim.start_service(calm);
    sim.serve(200, calm);
    sim.release_image("v3");
    sim.serve(200, calm);
    assert_eq!(sim.running_tags(), "v3 v2");
    let load = |pods: Pods<'_>| usual().failing(if pods.tag == "v2" { 0.5 } else { 0.0 });
    sim.serve_until(300, |sim| sim.running_tags() == "v3 v1", load);
    sim.serve(40, load);
    sim.apply_action(ActionKind::Resume, "v3");
    sim.serve(60, load);
    sim.assert_fleet("Soak", "v3 v3");
}

#[test]
fn rule_91_wave_that_is_mostly_postponed_alerts_at_once() {
    let mut sim = rollout(12, "[{setWeight: 8, pause: 300}, {setWeight: 41, pause: 300}]", calm);
    let outage = |pods: Pods<'_>| usual().failing(if ["m02", "m03", "m04"].contains(&pods.member) { 0.5 } else { 0.0 });
    sim.serve(200, calm);
    sim.serve(130, outage);
    assert_eq!((sim.reason(), sim.status.phase), ("BaselineFailing", Some(Phase::Holding)), "{}", sim.message());
}

#[test]
fn rule_92_measurement_before_a_delayed_decision_does_not_replace_its_reason() {
    let mut sim = rollout(2, STEPS, calm);
    sim.serve(60, calm);
    for load in [usual().failing(0.5); 3].into_iter().chain([Load::default(); 20]) {
        sim.serve_ticks(1, |pods| if pods.tag == "v2" { load } else { usual() });
        sim.measure();
    }
    sim.settle();
    assert!(sim.message().contains("minimum 99.5%") && !sim.message().contains("latest"), "{}", sim.message());
}

#[test]
fn rule_82_end_of_a_spike_does_not_restart_the_patience_for_a_severe_slowdown() {
    let mut sim = rollout(2, "[{setWeight: 50, pause: 3600}]", calm);
    for (seconds, milliseconds) in [(120, 100.0), (400, 1500.0), (320, 500.0)] {
        sim.serve(seconds, |pods| if pods.tag == "v2" { Load::new(20.0, milliseconds) } else { usual() });
    }
    sim.assert_fleet("Quarantined", "v1 v1");
}
