//! Times each command of the plugin, each route of the API and each page of the dashboard, on a small and a large hub.

mod charts;
mod commands;
mod hub;
mod pages;
mod routes;
mod timings;

use std::num::NonZeroUsize;

use anyhow::{Result, ensure};
use e2e::playground::{ALL_MEMBERS, fakes};

use crate::meter::print_row;
use crate::options::Arguments;
use crate::rollouts::service_name;
use hub::{Hub, ROLLOUT_MEMBERS};
use timings::{Comparison, Timings};

const SMALL_HUB_ROLLOUTS: usize = 3;
/// The number of objects in the small and in the large chart. An artifact can have no more.
const CHART_OBJECTS: [usize; 2] = [10, 1000];
/// The number of rollouts that one command rolls back.
const BULK_ROLLOUTS: usize = 100;

pub async fn measure(arguments: &Arguments) -> Result<()> {
    ensure!(arguments.members.get() >= ROLLOUT_MEMBERS, "--members must be at least {ROLLOUT_MEMBERS}");
    commands::check_coverage(&charts::COMMANDS.map(|(line, _)| line))?;
    routes::check_coverage()?;

    let small_hub = Arguments {
        members: NonZeroUsize::try_from(ROLLOUT_MEMBERS)?,
        rollouts: NonZeroUsize::try_from(SMALL_HUB_ROLLOUTS)?,
        ..arguments.clone()
    };
    let small = time_hub(&Hub::start(small_hub).await?).await?;
    let hub = Hub::start(arguments.clone()).await?;
    let large = time_hub(&hub).await?;
    let hubs = Comparison { small, large };
    hubs.print("small hub; large hub", "bytes");

    let small = charts::time(&hub, CHART_OBJECTS[0]).await?;
    let large = charts::time(&hub, CHART_OBJECTS[1]).await?;
    let charts = Comparison { small, large };
    charts.print("small chart; large chart", "objects");

    timings::print_slowest(&[&hubs.large, &charts.large]);
    timings::print_growth(&[&hubs, &charts]);
    hubs.print_worst_ratio();
    hub.fleet.supervise(time_silent_agents(&hub)).await?;
    hub.fleet.supervise(time_bulk_rollback(&hub)).await?;
    hub.fleet.keep_if_requested().await;
    let failures = hubs.count_failures() + charts.count_failures();
    ensure!(failures == 0, "{failures} cases failed");
    Ok(())
}

async fn time_hub(hub: &Hub) -> Result<Timings> {
    let mut timings = Timings::default();
    for sample in 0..hub.fleet.arguments.samples {
        hub.fleet.settle().await;
        hub.fleet.supervise(Box::pin(commands::time(hub, sample, &mut timings))).await?;
        hub.fleet.settle().await;
        hub.fleet.supervise(routes::time(hub, sample, &mut timings)).await?;
    }
    hub.fleet.supervise(pages::time(hub, &mut timings)).await?;
    Ok(timings)
}

/// Takes one sample of each command, because it mostly waits for timeouts.
async fn time_silent_agents(hub: &Hub) -> Result<()> {
    hub.silence(&[&fakes::name(0)]).await?;
    print_row("`plan` with one silent agent", commands::run(hub, &format!("plan {}", hub::ROLLOUT), 0).await?);
    hub.silence(&[ALL_MEMBERS]).await?;
    print_row("`check` on the large hub with silent agents", commands::run(hub, "check", 0).await?);
    hub.silence(&[]).await
}

async fn time_bulk_rollback(hub: &Hub) -> Result<()> {
    let count = hub.fleet.arguments.rollouts.get().min(BULK_ROLLOUTS);
    let names: Vec<String> = (0..count).map(service_name).collect();
    let label = format!("label csro {} batch=rollback", names.join(" "));
    hub.fleet.playground.kubectl().ok(&label.split(' ').collect::<Vec<_>>()).await?;
    hub.fleet.settle().await;
    let sample = commands::run(hub, "rollback -l batch=rollback --yes --reason=benchmark --wait=100", 0).await?;
    for name in &names {
        hub.fleet.wait_for_phase(name, crds::Phase::RolledBack).await?;
    }
    print_row(&format!("`rollback -l` of {count} rollouts, until the command returns"), sample);
    Ok(())
}
