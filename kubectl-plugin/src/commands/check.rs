//! `check`: verifies an installation. This file gathers the evidence, and `findings` judges it.

mod findings;
mod metrics;
mod receivers;

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Result;
use clap::Args;
use crds::{ControllerHealth, MemberCluster};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::Api;
use kube::api::ListParams;
use rollout_client::{HubClient, with_timeout};

use self::findings::{Finding, Verdict};
use super::plan::client::PlanClient;
use crate::arguments::{Connection, ControllerOptions, Format, parse_rollout_name};
use crate::controller::AgentCheck;
use crate::discovery::{CONTROLLER_SELECTOR, controller_namespace};
use crate::hub::{INSTALL_FIX, has_rollouts, served_resources};
use crate::port_forward::{ControllerAddress, connect_to_controller};
use crate::{controller, output};

/// Number of members per list page.
const PAGE_SIZE: u32 = 500;
const ACCESS_FIX: &str = "Fix the error, or run the check as a hub administrator.";

/// Check the installation, the member clusters and the metric sources
///
/// Checks versions, CRDs, the controller and its store, certificates, whether the members are reachable, whether each
/// Prometheus source has series for them, and whether a hold would reach anyone. For the first 20 rollouts, shows what
/// plan finds about each workload's request metrics. Changes nothing.
///
/// Exits with 1 if a check failed or could not be performed. Warnings do not change the exit code.
#[derive(Debug, Args)]
pub(crate) struct CheckArguments {
    /// Only check that a test reaches every notification receiver and Alertmanager. With the name of a rollout, the test has
    /// its labels, and goes where its holds go
    #[arg(long, value_name = "ROLLOUT", value_parser = parse_rollout_name)]
    #[expect(clippy::option_option, reason = "clap's form of a flag with an optional value")]
    pub notify: Option<Option<String>>,
    #[command(flatten)]
    pub controller: ControllerOptions,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// Runs all checks. Exits with 1 if one failed or could not be performed.
pub(crate) async fn run(hub: &HubClient, connection: &Connection, arguments: &CheckArguments) -> Result<ExitCode> {
    let findings = match &arguments.notify {
        Some(rollout) => send_tests(connection, &arguments.controller, rollout.as_deref()).await,
        None => check_hub(hub, connection, &arguments.controller).await,
    };
    if arguments.output == Format::Table {
        print!("{}", findings::format_findings(&findings));
    } else {
        output::print(&findings, arguments.output)?;
    }
    let is_healthy = findings.iter().all(|finding| matches!(finding.verdict, Verdict::Passed | Verdict::Warning));
    Ok(if is_healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn send_tests(connection: &Connection, options: &ControllerOptions, rollout: Option<&str>) -> Vec<Finding> {
    let sent = async {
        let address = connect_to_controller(connection, options).await?;
        controller::test_receivers(&address.url, rollout).await
    };
    match sent.await {
        Ok(deliveries) => receivers::judge_deliveries(&deliveries, rollout),
        Err(error) => vec![not_checked("notifications", &error)],
    }
}

async fn check_hub(hub: &HubClient, connection: &Connection, options: &ControllerOptions) -> Vec<Finding> {
    let version = match with_timeout(hub.client().apiserver_version()).await {
        Ok(version) => version,
        Err(error) => {
            let finding = Verdict::Failed.of("kubernetes", format!("{error:#}"));
            return vec![finding.with_fix("Check the kubeconfig and its context.")];
        }
    };
    let mut findings = vec![findings::judge_kubernetes(&version.git_version), check_crds(hub).await];
    findings.extend(check_installation(hub, connection, options).await);
    findings
}

async fn check_installation(hub: &HubClient, connection: &Connection, options: &ControllerOptions) -> Vec<Finding> {
    let (replicas, controller, members) =
        tokio::join!(read_replicas(hub, options), read_health(connection, options), list_members(hub));
    let mut findings = vec![match &replicas {
        Ok((namespace, Some((ready, desired)))) => findings::judge_replicas(namespace, *ready, *desired),
        Ok((namespace, None)) => {
            let missing = format!("no controller StatefulSet in namespace {namespace}");
            if controller.is_ok() {
                Verdict::Warning.of("controller", missing).with_fix("If there is one, set --controller-namespace.")
            } else {
                Verdict::Failed.of("controller", missing).with_fix(INSTALL_FIX)
            }
        }
        Err(error) => not_checked("controller", error),
    }];
    let health = controller.as_ref().ok().map(|(_, health)| health);
    match &controller {
        Ok((_, health)) => {
            findings.extend(findings::judge_records(health));
            findings.extend(findings::judge_controller(health, Timestamp::now()));
        }
        Err(error) => findings.push(not_checked("store, versions, certificates and sources", error)),
    }
    // Only a leader updates the status of members, and a replica is ready only while there is a leader.
    let has_ready_replica = matches!(replicas, Ok((_, Some((1.., _)))));
    let is_status_current =
        health.map_or(has_ready_replica, |health| health.store_error.is_none() && health.newer_format.is_none());
    match members {
        Ok(members) if is_status_current => {
            findings.extend(findings::judge_members(&members, health, Timestamp::now()));
        }
        Ok(_) => findings.push(
            Verdict::NotChecked
                .of("members", "their status may be stale, because no working controller was found")
                .with_fix("Fix the problems above."),
        ),
        Err(error) => findings.push(not_checked("members", &error)),
    }
    if let Ok((address, health)) = controller {
        findings.extend(Box::pin(check_gates(hub, connection, options, Arc::new(address), &health)).await);
    }
    findings
}

/// Checks the sources, the receivers and the rollouts' metrics together, because each can wait for a slow server.
async fn check_gates(
    hub: &HubClient,
    connection: &Connection,
    options: &ControllerOptions,
    address: Arc<ControllerAddress>,
    health: &ControllerHealth,
) -> Vec<Finding> {
    // No finding depends on what the agents say about a payload.
    let client = PlanClient::new(connection, options, Arc::clone(&address), AgentCheck::Skip);
    let (sources, coverage, metrics) = tokio::join!(
        controller::get_sources(&address.url),
        controller::get_hold_coverage(&address.url),
        metrics::check_rollouts(hub, &client)
    );
    let warn = |check, error: anyhow::Error| {
        Verdict::Warning.of(check, format!("not checked: {error:#}")).with_fix(ACCESS_FIX)
    };
    let mut findings = match sources {
        Ok(sources) => findings::judge_sources(&sources, health.measured_from),
        Err(error) => vec![not_checked("sources", &error)],
    };
    findings.push(
        coverage.map_or_else(|error| warn("notifications", error), |coverage| receivers::judge_coverage(&coverage)),
    );
    findings.extend(metrics.unwrap_or_else(|error| vec![warn("metrics", error)]));
    findings
}

fn not_checked(check: &str, error: &anyhow::Error) -> Finding {
    Verdict::NotChecked.of(check, format!("{error:#}")).with_fix(ACCESS_FIX)
}

async fn check_crds(hub: &HubClient) -> Finding {
    let group = format!("{}/{}", crds::GROUP, crds::VERSION);
    let served = match served_resources(hub).await {
        Ok(served) => served,
        Err(error) => return not_checked("crds", &error),
    };
    let required = crds::hub_crds().map(|crd| crd.spec.names.plural);
    let missing: Vec<_> = required.into_iter().filter(|plural| !served.contains(plural)).collect();
    if missing.is_empty() {
        return Verdict::Passed.of("crds", format!("the hub serves {group}"));
    }
    let fix = if has_rollouts(&served) { "Restart the controller, which installs its CRDs." } else { INSTALL_FIX };
    Verdict::Failed.of("crds", format!("missing: {}", missing.join(", "))).with_fix(fix)
}

/// Returns the controller's namespace, and its ready and desired replicas if it has a `StatefulSet`.
async fn read_replicas(hub: &HubClient, options: &ControllerOptions) -> Result<(String, Option<(i32, i32)>)> {
    let namespace = controller_namespace(hub, options.namespace.as_deref()).await?;
    let api: Api<StatefulSet> = Api::namespaced(hub.client(), &namespace);
    let list = with_timeout(api.list(&ListParams::default().labels(CONTROLLER_SELECTOR))).await?;
    let counts = list.items.into_iter().next().map(|set| {
        let ready = set.status.and_then(|status| status.ready_replicas).unwrap_or(0);
        (ready, set.spec.replicas.unwrap_or(1))
    });
    Ok((namespace, counts))
}

async fn read_health(
    connection: &Connection,
    options: &ControllerOptions,
) -> Result<(ControllerAddress, ControllerHealth)> {
    let address = connect_to_controller(connection, options).await?;
    let health = controller::get_health(&address.url).await?;
    Ok((address, health))
}

async fn list_members(hub: &HubClient) -> Result<Vec<MemberCluster>> {
    let api: Api<MemberCluster> = Api::all(hub.client());
    let mut members = Vec::new();
    let mut parameters = ListParams::default().limit(PAGE_SIZE);
    loop {
        let page = with_timeout(api.list(&parameters)).await?;
        members.extend(page.items);
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => parameters = parameters.continue_token(&token),
            None => return Ok(members),
        }
    }
}
