//! The phases that share a fleet. Each one that rolls out the services uses a version of its own.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use crds::{ActionKind, Phase};
use e2e::playground::fakes::INITIAL_VERSION;
use futures::future::{try_join, try_join_all};

use crate::fleet::Fleet;
use crate::meter::{Meter, Usage, format_median, print_row};
use crate::rollouts::{LONG_PAUSE, service_name};

/// Number of samples of each latency.
const SAMPLES: usize = 5;

pub async fn roll_out(fleet: &Fleet) -> Result<Usage> {
    print_row(
        "members per rollout x rollouts",
        format!("{} x {}", fleet.arguments.selected(), fleet.arguments.rollouts),
    );
    let (meter, etcd, apiserver) = (fleet.meter(), fleet.etcd_meter(), fleet.part_meter("hub/apiserver"));
    let fakes = Meter::start(|| vec![std::process::id()]);
    fleet.apply_services("v2").await?;
    fleet.wait_for_updates("v2", fleet.arguments.assignments()).await;
    print_row("first rollout to all: received", meter.read());
    fleet.wait_for_services("v2").await?;
    let mut usage = meter.read();
    print_row("first rollout to all: Succeeded", usage);
    print_row("  fakes", fakes.read());
    print_row("  hub API server", apiserver.read());
    if let Some(etcd) = etcd.map(|meter| meter.read()) {
        print_row("  etcd backend", etcd);
        usage.cpu_seconds += etcd.cpu_seconds;
        usage.peak_mib += etcd.peak_mib;
    }
    Ok(usage)
}

pub async fn idle(fleet: &Fleet) -> Result<()> {
    fleet.wait_for_services("v2").await?;
    fleet.wait_until_connected().await;
    print_row("idle", fleet.measure_window().await);
    Ok(())
}

pub async fn change_labels(fleet: &Fleet) -> Result<()> {
    fleet.wait_for_services("v2").await?;
    let (meter, mut ticks) = (fleet.meter(), tokio::time::interval(Duration::from_secs(1)));
    ticks.tick().await;
    for change in 0..usize::try_from(fleet.arguments.window)? {
        fleet.label_member(change % fleet.arguments.members, "unrelated", change).await?;
        ticks.tick().await;
    }
    print_row("one label change per second", meter.read());
    Ok(())
}

pub async fn roll_back(fleet: &Fleet) -> Result<()> {
    fleet.wait_for_services("v2").await?;
    let (name, meter) = (service_name(0), fleet.meter());
    fleet.request_action(&name, ActionKind::Rollback).await?;
    fleet.wait_for_version(&name, INITIAL_VERSION, fleet.arguments.selected()).await;
    print_row("rollback of one rollout: received", meter.read());
    fleet.wait_for_phase(&name, Phase::RolledBack).await?;
    print_row("rollback of one rollout: RolledBack", meter.read());
    Ok(())
}

pub async fn probe_latency(fleet: &Fleet) -> Result<()> {
    let to_abort: Vec<String> = (0..2 * SAMPLES).map(|index| format!("probe-abort-{index}")).collect();
    try_join_all(to_abort.iter().map(|name| fleet.deliver_probe(name, "v2", LONG_PAUSE))).await?;
    fleet.settle().await;
    let mut quiet = Vec::new();
    for (index, name) in to_abort.iter().enumerate().take(SAMPLES) {
        quiet.push(sample_latency(fleet, index, name).await?);
        fleet.settle().await;
    }
    print_latencies("quiet", &quiet);

    let (meter, total) = (fleet.meter(), fleet.arguments.assignments());
    fleet.apply_services("v3").await?;
    let mut busy = Vec::new();
    for (index, name) in to_abort.iter().enumerate().skip(SAMPLES) {
        // Spread the samples over the load, and take none after it has ended.
        fleet.wait_for_updates("v3", total * busy.len() / SAMPLES).await;
        if fleet.count_updates("v3") < total {
            busy.push(sample_latency(fleet, index, name).await?);
        }
    }
    print_latencies("while all others roll", &busy);
    fleet.wait_for_services("v3").await?;
    print_row("second rollout to all: Succeeded", meter.read());
    Ok(())
}

/// Creates one probe and aborts another. Returns the time until the member has each change.
async fn sample_latency(fleet: &Fleet, index: usize, to_abort: &str) -> Result<[Duration; 2]> {
    let started = Instant::now();
    let rollout = async {
        fleet.deliver_probe(&format!("probe-new-{index}"), "v2", 0).await?;
        anyhow::Ok(started.elapsed())
    };
    let abort = async {
        fleet.request_action(to_abort, ActionKind::Abort).await?;
        fleet.wait_for_version(to_abort, INITIAL_VERSION, 1).await;
        Ok(started.elapsed())
    };
    Ok(try_join(rollout, abort).await?.into())
}

fn print_latencies(load: &str, samples: &[[Duration; 2]]) {
    for (column, label) in ["one-cluster rollout", "abort"].into_iter().enumerate() {
        let seconds: Vec<f64> = samples.iter().map(|sample| sample[column].as_secs_f64()).collect();
        let value = format_median(&seconds);
        print_row(&format!("{label}, {load}"), value.as_deref().unwrap_or("not measured: the others finished first"));
    }
}

/// Kills all replicas and starts them again.
pub async fn restart(fleet: &Fleet) -> Result<()> {
    let (probe, playground) = ("probe-restart", &fleet.playground);
    prepare_probe(fleet, probe).await?;
    let fakes = Meter::start(|| vec![std::process::id()]);
    let (meter, killed_at, controllers) = (fleet.meter(), Instant::now(), playground.controllers());
    try_join_all(controllers.iter().map(|(id, _)| playground.kill_part(id))).await?;
    let start = async {
        fleet.waiting_for.replace("the replicas to be ready".to_owned());
        try_join_all(controllers.iter().map(|(id, _)| playground.start_part(id))).await?;
        print_row("restart: ready", meter.read());
        print_row("restart: next decision", time_next_decision(fleet, probe, killed_at).await?);
        anyhow::Ok(())
    };
    let reconnect = async {
        let members = fleet.arguments.members.get();
        let connected = || fleet.ledger().connected();
        fleet.wait_for_count("fakes to disconnect", members / 2 + 1, || members.saturating_sub(connected())).await;
        fleet.wait_for_count("fakes to connect", members.div_ceil(2), connected).await;
        print_row("restart: half of the members connected", meter.read());
        fleet.wait_until_connected().await;
        print_row("restart: all members connected", meter.read());
        print_row("  fakes", fakes.read());
        Ok(())
    };
    try_join(start, reconnect).await?;
    print_row("restart: evicted connections", count_evictions(fleet).await?);
    fleet.settle().await;
    print_row("restart: settled", meter.read());
    Ok(())
}

/// Returns how many connections of agents the replicas have evicted since they started. Nearly all are handshakes.
async fn count_evictions(fleet: &Fleet) -> Result<u64> {
    let series = r#"clusterrollout_controller_rejected_total{listener="agents",reason="evicted"} "#;
    let mut total = 0;
    for (id, _) in fleet.playground.controllers() {
        let metrics = fleet.playground.metrics(&id).await?;
        let count = metrics.lines().find_map(|line| line.strip_prefix(series));
        total += count.context("the controller does not count evictions")?.parse::<u64>()?;
    }
    Ok(total)
}

/// Kills the leader of a quiet fleet, and the next leader a third of the way through a rollout of all services.
pub async fn fail_over(fleet: &Fleet) -> Result<()> {
    let (quiet, busy) = ("probe-failover-quiet", "probe-failover-busy");
    try_join(prepare_probe(fleet, quiet), prepare_probe(fleet, busy)).await?;
    replace_leader(fleet, quiet, || "quiet".to_owned()).await?;
    fleet.settle().await;

    let (meter, total) = (fleet.meter(), fleet.arguments.assignments());
    fleet.apply_services("v4").await?;
    fleet.wait_for_updates("v4", total / 3).await;
    replace_leader(fleet, busy, || format!("{}% rolled out", 100 * fleet.count_updates("v4") / total)).await?;
    fleet.wait_for_services("v4").await?;
    print_row("rollout to all with a failover: Succeeded", meter.read());
    Ok(())
}

async fn replace_leader(fleet: &Fleet, probe: &str, describe_load: impl Fn() -> String) -> Result<()> {
    let leader = fleet.playground.leader().await?.id.context("there is no leader")?;
    let (label, meter, killed_at) = (format!("failover, {}", describe_load()), fleet.meter(), Instant::now());
    fleet.playground.kill_part(&leader).await?;
    print_row(&format!("{label}: next decision"), time_next_decision(fleet, probe, killed_at).await?);
    fleet.waiting_for.replace(format!("{leader} to be ready"));
    fleet.playground.start_part(&leader).await?;
    fleet.wait_until_connected().await;
    print_row(&format!("{label}: replica rejoined"), meter.read());
    Ok(())
}

async fn prepare_probe(fleet: &Fleet, probe: &str) -> Result<()> {
    fleet.deliver_probe(probe, "v2", 0).await?;
    fleet.wait_for_phase(probe, Phase::Succeeded).await
}

/// Changes a probe after a kill, so that its next assignment can only be the decision of a new leader.
async fn time_next_decision(fleet: &Fleet, probe: &str, killed_at: Instant) -> Result<String> {
    fleet.deliver_probe(probe, "v3", 0).await?;
    let received_at = fleet.ledger().latest_run(probe).context("the probe has no run")?.at;
    let [first, updated] = [received_at - killed_at, killed_at.elapsed()].map(|time| time.as_secs_f64());
    Ok(format!("{first:.2}s; member updated after {updated:.2}s"))
}
