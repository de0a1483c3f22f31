//! Registers the member with the hub and sends heartbeats.

use std::sync::Arc;
use std::time::Duration;

use crds::permissions::{ManifestRules, POD_SECURITY_ENFORCE_LABEL, Rule};
use crds::{AgentInfo, Heartbeat, Heartbeats, ProblemReason, RegisterRequest};
use k8s_openapi::api::core::v1::{Namespace, Node};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior};

use super::HubClient;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{Error, call, limits};
use crate::common::backoff::{Backoff, jitter};
use crate::common::logging::with_causes;
use crate::common::problems::Problems;

/// The interval between heartbeats. The hub marks a member unreachable after 15s without one, so two may be lost.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between refreshes of the version and node counts. They are informational, and a quorum read of 5,000
/// nodes is about 50 MB.
const REFRESH_INTERVAL: Duration = Duration::from_mins(10);
/// The delay before retrying a failed refresh when earlier values are available.
const REFRESH_RETRY_DELAY: Duration = Duration::from_mins(1);
/// The maximum length of the API server version, in characters. Versions with vendor suffixes have about 30.
const MAX_VERSION_CHARS: usize = 63;

/// Sends a heartbeat every 5s: on the stream, or as a request to any replica if that is not acknowledged. Never returns.
pub async fn send_heartbeats(member: String, hub: Arc<HubClient>) {
    let mut ticks = tokio::time::interval(HEARTBEAT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let body = Heartbeats { heartbeats: vec![Heartbeat { member, age_millis: 0 }] };
    loop {
        ticks.tick().await;
        if !hub.link.send_heartbeat().await
            && let Err(error) = hub.post("/v1/heartbeats", &body).await
        {
            tracing::warn!(error = with_causes(&error), "failed to send a heartbeat");
        }
    }
}

/// Registers the agent at startup, after each new connection, and whenever its information changes. Never returns.
pub async fn register(
    member: String,
    kube_client: Client,
    hub: Arc<HubClient>,
    has_prometheus: bool,
    rules: ManifestRules,
    connected: Arc<Notify>,
    problems: Arc<Problems>,
) {
    let mut backoff = Backoff::hub();
    let mut registered_info = None;
    let mut latest_info = None;
    let mut next_refresh = Instant::now();
    loop {
        if Instant::now() >= next_refresh {
            let collected = limits::hold_responses(collect_agent_info(&kube_client, &rules)).await;
            if latest_info.is_none() {
                problems.record(ProblemReason::RegistrationFailed, &collected);
            }
            match collected {
                Ok(info) => {
                    latest_info = Some(AgentInfo { has_prometheus, ..info });
                    next_refresh = Instant::now() + REFRESH_INTERVAL;
                }
                Err(error) => {
                    tracing::warn!(error = with_causes(&error), "failed to read the API server version and nodes");
                    next_refresh = Instant::now()
                        + if latest_info.is_some() { REFRESH_RETRY_DELAY } else { backoff.next(jitter()) };
                }
            }
        }
        let credentials = hub.identity.as_ref().and_then(|identity| identity.credentials());
        let certificate = credentials.map(|credentials| {
            let (not_before, not_after) = credentials.validity_seconds();
            crds::CertificateValidity { not_before, not_after }
        });
        let current_info = latest_info.clone().map(|info| AgentInfo { certificate, ..info });
        if let Some(info) = current_info.filter(|info| registered_info.as_ref() != Some(info)) {
            match hub.post("/v1/register", &RegisterRequest { member: member.clone(), info: info.clone() }).await {
                Ok(()) => {
                    backoff.reset();
                    tracing::info!(version = info.kubernetes_version, nodes = info.nodes, "registered with the hub");
                    registered_info = Some(info);
                }
                Err(error) => {
                    tracing::warn!(error = with_causes(&error), "failed to register; retrying");
                    tokio::select! {
                        () = tokio::time::sleep(backoff.next(jitter())) => {}
                        () = connected.notified() => {}
                    }
                    continue;
                }
            }
        }
        tokio::select! {
            () = tokio::time::sleep_until(next_refresh) => {}
            () = connected.notified() => registered_info = None,
        }
    }
}

async fn collect_agent_info(kube_client: &Client, rules: &ManifestRules) -> Result<AgentInfo, Error> {
    let version = call("get the API server version", kube_client.apiserver_version()).await?;
    let api: Api<Node> = Api::all(kube_client.clone());
    let list = list_mapped("list nodes", &api, ListParams::default(), OnOversized::Skip, |node| Some(is_ready(&node)));
    let readiness = list.await?;
    let nodes = readiness.len();
    let ready = readiness.iter().filter(|is_ready| **is_ready).count();
    Ok(AgentInfo {
        agent_version: env!("CARGO_PKG_VERSION").to_owned(),
        kubernetes_version: version.git_version.chars().take(MAX_VERSION_CHARS).collect(),
        nodes: i32::try_from(nodes).unwrap_or(i32::MAX),
        ready_nodes: i32::try_from(ready).unwrap_or(i32::MAX),
        api_level: crds::AGENT_API_LEVEL,
        has_prometheus: false,
        certificate: None,
        privileged_namespaces: find_privileged_namespaces(kube_client, rules).await,
    })
}

/// Returns the namespaces in which rollouts may create pods, and whose labels do not forbid privileged ones. The agent
/// can read only a namespace whose entry names its Namespace object, as those of the preset do.
async fn find_privileged_namespaces(kube_client: &Client, rules: &ManifestRules) -> Vec<String> {
    let api: Api<Namespace> = Api::all(kube_client.clone());
    let mut privileged = Vec::new();
    for entry in &rules.namespaced {
        let is_readable = entry.rules.iter().flat_map(Rule::pairs).any(|pair| pair == ("", "namespaces"));
        if !is_readable || !rules.allows_pods(&entry.namespace) {
            continue;
        }
        // An error must neither block the registration nor hide the warning.
        let namespace = call("get a namespace", api.get(&entry.namespace)).await.unwrap_or_default();
        let level = namespace.labels().get(POD_SECURITY_ENFORCE_LABEL).map(String::as_str);
        if !matches!(level, Some("baseline" | "restricted")) {
            privileged.push(entry.namespace.clone());
        }
    }
    privileged
}

fn is_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.is_some_and(|all| all.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_ready_only_with_true_ready_condition() {
        for (status, ready) in [("True", true), ("False", false), ("Unknown", false)] {
            let text = format!("{{status: {{conditions: [{{type: Ready, status: '{status}'}}]}}}}");
            assert_eq!(is_ready(&crds::yaml::from_str(&text).unwrap()), ready, "{status}");
        }
        assert!(!is_ready(&Node::default()));
    }
}
