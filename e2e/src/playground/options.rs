//! Playground options.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use crds::is_dns_label;
use serde_json::json;

use crate::assets::Tool;
use crate::commit_build::CommitBuild;
use crate::node::Isolation;

/// The components of a playground and their settings.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // Each flag enables an independent component.
pub struct Options {
    /// Directory for all files. Created if missing.
    pub dir: PathBuf,
    /// Member names. Each must be a DNS label.
    pub members: Vec<String>,
    /// Number of additional members with a fake agent and no cluster.
    pub fakes: usize,
    /// Number of controllers: 1, 3 or 5.
    pub controllers: usize,
    /// Members whose agent has no webhook endpoint and uses only its outbound stream.
    pub no_webhook: Vec<String>,
    /// Agentless members, managed by remote agents.
    pub agentless: Vec<String>,
    /// Whether the hub is also a member, managed by a remote agent.
    pub hub_member: bool,
    /// Entries of `members` that are started but not registered with the hub.
    pub unregistered: Vec<String>,
    /// Inventories whose clusters become members, as pairs of name and hub namespace. An inventory is another tool's
    /// list of clusters, such as `argo-cd` or `kubefed`.
    pub inventories: Vec<(String, String)>,
    /// Number of remote agents. With 0, one is started if any member needs it.
    pub remote_agents: usize,
    /// Adds a local remote agent that has admin access to the hub and watches a kubeconfig directory.
    pub kubeconfig_dir: bool,
    /// Number of nodes per member, at least 1.
    pub nodes: u32,
    /// Adds Prometheus and simulated traffic.
    pub prometheus: bool,
    /// Base URL at which the controllers query Prometheus, if not directly.
    pub prometheus_proxy: Option<String>,
    /// Values of the hub chart that replace the playground's own, by top-level key.
    pub hub_values: serde_json::Map<String, serde_json::Value>,
    /// The same for the member chart, by member.
    pub member_values: BTreeMap<String, serde_json::Map<String, serde_json::Value>>,
    /// Number of standalone Alertmanagers. The controllers send alerts to all of them, and alert gates read them.
    pub alertmanagers: usize,
    /// The URL of a further Alertmanager, which the playground does not run.
    pub external_alertmanager: Option<String>,
    /// Webhook URLs that each Alertmanager notifies.
    pub alert_webhooks: Vec<String>,
    /// Address of the OTLP collector for controller, agent and API server traces, such as `127.0.0.1:4317`.
    pub collector: Option<String>,
    /// Enables fault injection through a file: crashing the leader or skewing a replica's clock.
    pub faults: bool,
    /// Supplies certificates in Secrets from an external CA, as cert-manager would, instead of enrolling members.
    pub issuer: bool,
    /// Strongest pod isolation mode to try.
    pub isolation: Isolation,
    /// Objects that rollouts may apply on each member, as pairs of namespace and RBAC rules without verbs.
    pub manifests: Vec<(String, serde_json::Value)>,
    /// RBAC rules for objects that rollouts may apply in any namespace, and for cluster-scoped kinds.
    pub cluster_manifests: serde_json::Value,
    /// The `analysis.jobs` value of the agents and of the remote agents.
    pub analysis_jobs: serde_json::Value,
    /// The `analysis.web` value of the agents and of the remote agents.
    pub analysis_web: serde_json::Value,
    /// Requires dashboard login even for local users.
    pub login: bool,
    /// Memory limit of each controller, such as `4Gi`. Defaults to the chart's limit.
    pub controller_memory_limit: Option<String>,
    /// Endpoints of an etcd that replaces the embedded store.
    pub etcd_endpoints: Vec<String>,
    /// An earlier commit whose binaries and charts replace those of this checkout.
    pub commit: Option<CommitBuild>,
}

impl Options {
    /// Returns options for `members` members named `member-1` and so on. Prometheus is off, so pauses are plain timers.
    pub fn new(dir: impl Into<PathBuf>, members: usize, controllers: usize) -> Self {
        Self {
            dir: dir.into(),
            members: (1..=members).map(|number| format!("member-{number}")).collect(),
            fakes: 0,
            controllers,
            no_webhook: Vec::new(),
            agentless: Vec::new(),
            hub_member: false,
            unregistered: Vec::new(),
            inventories: Vec::new(),
            remote_agents: 0,
            kubeconfig_dir: false,
            nodes: 2,
            prometheus: false,
            prometheus_proxy: None,
            hub_values: serde_json::Map::new(),
            member_values: BTreeMap::new(),
            alertmanagers: 0,
            external_alertmanager: None,
            alert_webhooks: Vec::new(),
            collector: None,
            faults: false,
            issuer: false,
            isolation: Isolation::Root,
            manifests: Vec::new(),
            cluster_manifests: json!([]),
            analysis_jobs: json!({}),
            analysis_web: json!({"enabled": false}),
            login: false,
            controller_memory_limit: None,
            etcd_endpoints: Vec::new(),
            commit: None,
        }
    }

    /// Sets the member names.
    #[must_use]
    pub fn named(mut self, names: &[&str]) -> Self {
        self.members = names.iter().map(|name| (*name).to_owned()).collect();
        self
    }

    /// Disables the webhook of the given members.
    #[must_use]
    pub fn without_webhook(mut self, names: &[&str]) -> Self {
        self.no_webhook = names.iter().map(|name| (*name).to_owned()).collect();
        self
    }

    /// Makes the given members agentless, managed by `remote_agents` remote agents.
    #[must_use]
    pub fn with_agentless(mut self, names: &[&str], remote_agents: usize) -> Self {
        (self.agentless, self.remote_agents) = (names.iter().map(|name| (*name).to_owned()).collect(), remote_agents);
        self
    }

    /// Starts the given clusters without registering them with the hub.
    #[must_use]
    pub fn with_unregistered(mut self, names: &[&str]) -> Self {
        self.unregistered = names.iter().map(|name| (*name).to_owned()).collect();
        self
    }

    /// Imports members from an inventory whose objects and credentials are in the given hub namespace.
    #[must_use]
    pub fn with_inventory(mut self, name: &str, namespace: &str) -> Self {
        self.inventories.push((name.to_owned(), namespace.to_owned()));
        self
    }

    /// Returns the number of remote agents to run.
    pub(super) fn remote_agents(&self) -> usize {
        self.remote_agents.max(usize::from(!self.agentless.is_empty() || self.hub_member))
    }

    /// Adds Prometheus and simulated traffic.
    #[must_use]
    pub fn with_prometheus(mut self) -> Self {
        self.prometheus = true;
        self
    }

    /// Makes the controllers use an Alertmanager that the playground does not run.
    #[must_use]
    pub fn with_external_alertmanager(mut self, url: &str) -> Self {
        self.external_alertmanager = Some(url.to_owned());
        self
    }

    /// Adds `count` Alertmanagers that notify the given webhooks.
    #[must_use]
    pub fn with_alertmanagers(mut self, count: usize, webhooks: &[String]) -> Self {
        (self.alertmanagers, self.alert_webhooks) = (count, webhooks.to_vec());
        self
    }

    /// Allows rollouts to apply the given kinds in a namespace of each member. `rules` has the member chart's format,
    /// for example `[{"apiGroups": ["apps"], "resources": ["deployments"]}]`.
    #[must_use]
    pub fn with_manifests(mut self, namespace: &str, rules: serde_json::Value) -> Self {
        self.manifests.push((namespace.to_owned(), rules));
        self
    }

    /// Returns the member chart's `manifests` value, which is also the hub chart's `remoteAgents.manifests`.
    pub(super) fn manifests_value(&self) -> serde_json::Value {
        let to_entry =
            |(namespace, rules): &(String, serde_json::Value)| json!({"namespace": namespace, "rules": rules});
        let namespaced: Vec<serde_json::Value> = self.manifests.iter().map(to_entry).collect();
        json!({
            "namespaced": namespaced,
            "cluster": {"rules": self.cluster_manifests},
        })
    }

    /// Returns the hub chart's `inventory` value.
    pub(super) fn inventory_value(&self) -> serde_json::Value {
        let (from, namespaces): (Vec<&String>, BTreeSet<&String>) =
            self.inventories.iter().map(|(name, namespace)| (name, namespace)).unzip();
        json!({"from": from, "namespaces": namespaces})
    }

    /// Returns the third-party tools that these options require.
    pub(super) fn tools(&self) -> Vec<Tool> {
        let metrics = self.prometheus.then_some(Tool::Prometheus);
        let alerts = (self.alertmanagers > 0).then_some(Tool::Alertmanager);
        Tool::CLUSTERS.into_iter().chain([Tool::DockerRegistry]).chain(metrics).chain(alerts).collect()
    }

    pub(super) fn validate(&self) -> Result<()> {
        ensure!(
            matches!(self.controllers, 1 | 3 | 5),
            "the number of controllers must be 1, 3 or 5, got {}",
            self.controllers
        );
        ensure!(!self.members.is_empty() || self.fakes > 0, "at least one member is required");
        ensure!(self.nodes > 0, "each member needs at least one node");
        let mut seen = BTreeSet::new();
        for name in &self.members {
            ensure!(is_dns_label(name), "invalid member name \"{name}\": must be a DNS label");
            // These names would collide with part names such as `hub/etcd` and `controller-1`.
            let reserved = ["controller-", "alertmanager-", "host-", "fake-", "inventory"]
                .iter()
                .any(|prefix| name.starts_with(prefix));
            ensure!(name != "hub" && !reserved, "member name \"{name}\" is reserved");
            ensure!(seen.insert(name), "duplicate member name \"{name}\"");
        }
        for (names, list) in
            [(&self.no_webhook, "no-webhook"), (&self.agentless, "agentless"), (&self.unregistered, "unregistered")]
        {
            if let Some(name) = names.iter().find(|name| !self.members.contains(name)) {
                bail!("unknown member \"{name}\" in the {list} list");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validate_names(names: &[&str]) -> Result<()> {
        Options::new("x", 0, 3).named(names).validate()
    }

    #[test]
    fn member_names_must_be_unique_dns_labels() {
        assert!(validate_names(&["prod-us-east", "prod-us-west"]).is_ok());
        for bad in [&[][..], &["a", "a"], &["A"], &["-a"], &["hub"], &["controller-1"], &[""]] {
            assert!(validate_names(bad).is_err(), "{bad:?} was accepted");
        }
    }

    #[test]
    fn controller_count_must_be_1_3_or_5() {
        assert!(Options::new("x", 1, 2).validate().is_err());
        assert!(Options::new("x", 1, 5).validate().is_ok());
    }

    #[test]
    fn options_for_unknown_members_are_rejected() {
        assert!(Options::new("x", 2, 1).without_webhook(&["member-3"]).validate().is_err());
        assert!(Options::new("x", 2, 1).with_agentless(&["member-3"], 1).validate().is_err());
    }
}
