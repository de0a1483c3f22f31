//! A replay of the playground's Prometheus gives the verdicts of the live gate.
//!
//! The tests mostly wait for pauses and query windows, so they share the fleet and the turn of the harmful releases.

use crds::Phase;
use e2e::history::{Report, Verdict};
use e2e::playground::{ALL_MEMBERS, Playground, Rule};
use jiff::Timestamp;
use serde_json::json;

use crate::common::controllers;
use crate::common::docs::Shell;
use crate::common::team::{SHOP, Team};
use crate::harmful_releases::service::{MEMBERS, Service};
use crate::harmful_releases::{HANG, RELEASES};

/// The default time between two measurements, in seconds.
const INTERVAL: i64 = 30;

#[test]
fn rule_100_replay_passes_a_good_release_with_the_live_gate() {
    RELEASES.run(async |playground| {
        assert_agreement(playground, "replayed-good", Rule::NONE, Verdict::Pass).await;
    });
}

#[test]
fn rule_100_replay_rolls_back_a_failing_release_with_the_live_gate() {
    RELEASES.run(async |playground| {
        let errors = Rule { error_permille: Some(50.0), ..Rule::NONE };
        assert_agreement(playground, "replayed-failing", errors, Verdict::RollBack).await;
    });
}

#[test]
fn rule_100_replay_rolls_back_a_slow_release_with_the_live_gate() {
    RELEASES.run(async |playground| {
        let slow = Rule { latency_ms: Some(200.0), ..Rule::NONE };
        assert_agreement(playground, "replayed-slow", slow, Verdict::RollBack).await;
    });
}

#[test]
fn rule_100_replay_rolls_back_a_hanging_release_with_the_live_gate() {
    RELEASES.run(async |playground| {
        assert_agreement(playground, "replayed-hanging", HANG, Verdict::RollBack).await;
    });
}

/// Releases a version with this `traffic`, and replays it directly, through a port-forward and as a team.
async fn assert_agreement(playground: &Playground, name: &'static str, traffic: Rule, verdict: Verdict) {
    let service = Service::create_with_history(playground, name).await;
    service.set_traffic(ALL_MEMBERS, Some("v2"), traffic);
    let decided_at = release(&service, verdict).await.as_second();
    // A replay reads no later sample than the present, and may decide one interval later.
    service.wait_for_series(&format!("timestamp(up) > {}", decided_at + INTERVAL), 1).await;

    let controller = controllers::dashboard_url(playground);
    let team = Team { account: name, ..SHOP };
    playground.kubectl().apply_server_side(&team.roles()).await.unwrap();
    let token = team.token(playground).await;
    let shell = Shell::new(playground.dir(), &[playground.dir()]);
    for (source, token, flag) in [
        ("directly", "", format!("--prometheus {}", playground.prometheus().unwrap().url())),
        ("by port-forward", "", format!("--controller {controller}")),
        ("as a team", token.as_str(), format!("--controller {controller}")),
    ] {
        let command = format!("kubectl clusterrollout replay {name} -n shop --since 1h -o json {flag} >{name}.json");
        shell.with_env("CLUSTERROLLOUT_TOKEN", token).run(&command).await;
        let output = std::fs::read(playground.dir().join(format!("{name}.json"))).unwrap();
        let report: Report = serde_json::from_slice(&output).unwrap();
        let [replayed] = &report.releases[..] else { panic!("{source}: expected one release: {report:#?}") };
        assert_eq!(replayed.verdict, verdict, "{source}: {replayed:#?}");
        assert_eq!(replayed.reverted_at.is_some(), verdict == Verdict::RollBack, "{source}: {replayed:#?}");
        let delay = replayed.decided_at.0.as_second() - decided_at;
        assert!(delay.abs() <= INTERVAL, "{source}: decided {delay}s after the live gate: {replayed:#?}");
    }
}

/// Releases `v2` with the pause that a replay assumes, and returns the time at which the live gate reached the `verdict`.
async fn release(service: &Service<'_>, verdict: Verdict) -> Timestamp {
    // A bad release ends in the first step. A good one has no other, so that one pause decides.
    let (weight, phase) = if verdict == Verdict::Pass { (100, Phase::Succeeded) } else { (33, Phase::RolledBack) };
    let canary = json!({"steps": [{"setWeight": weight, "pause": "5m"}], "soak": 0});
    let strategy = json!({"maxConcurrency": MEMBERS.len(), "canary": canary});
    service.apply_rollout("v2", json!({"targetClusters": MEMBERS, "rolloutStrategy": strategy})).await;
    let ended = service.wait_for_phase(phase, 7).await;
    // A failed run ends only after its rollback.
    match ended.gate.and_then(|gate| gate.measured_at) {
        Some(failed_at) if verdict == Verdict::RollBack => failed_at.0,
        _ => ended.finished_at.unwrap().0,
    }
}
