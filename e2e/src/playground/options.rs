//! Options of a playground: the parts that it consists of.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use crds::is_dns_label;
use serde_json::json;

use crate::assets::Program;
use crate::node::Isolation;

/// The parts of a playground, and their settings.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // Each is a part that there is, or not.
pub struct Options {
    /// Folder for everything; created when missing.
    pub dir: PathBuf,
    /// Names of the members: DNS labels.
    pub members: Vec<String>,
    /// Number of controllers: 1, 3 or 5.
    pub controllers: usize,
    /// Members whose agent gets no webhook endpoint: all goes over the stream that it opens.
    pub no_webhook: Vec<String>,
    /// Members without an agent: hosts look after them.
    pub hosted: Vec<String>,
    /// True if the hub is a member of its own fleet, looked after by a host.
    pub hub_member: bool,
    /// Clusters that the hub doesn't know yet, of those above.
    pub apart: Vec<String>,
    /// Inventories on the hub whose clusters become members, each with a namespace for it.
    pub inventories: Vec<(String, String)>,
    /// Number of hosts; 0: one, if there is a member for it.
    pub hosts: usize,
    /// Adds a host that acts as the hub's administrator and watches a folder of kubeconfigs.
    pub kubeconfigs: bool,
    /// Nodes of each member, at least 1.
    pub nodes: u32,
    /// Adds a Prometheus, and simulated traffic that it scrapes.
    pub prometheus: bool,
    /// Number of Alertmanagers, each alone; the controllers tell all of them.
    pub alertmanagers: usize,
    /// Webhooks that each of them tells.
    pub alert_webhooks: Vec<String>,
    /// Address of a collector that controllers, agents and API servers send traces to, as `127.0.0.1:4317`.
    pub collector: Option<String>,
    /// Lets a file make the leader die, or set a replica's clock wrong.
    pub faults: bool,
    /// Certificates come in Secrets from an authority of the playground, as from cert-manager, and nobody is enrolled.
    pub issuer: bool,
    /// The best isolation of pods that is tried.
    pub isolation: Isolation,
    /// Namespaces, and rules of a Role without verbs: what rollouts may apply in them, in each member.
    pub manifests: Vec<(String, serde_json::Value)>,
    /// Rules of the objects that rollouts may apply in all namespaces, and of kinds that are in none.
    pub cluster_manifests: serde_json::Value,
    /// Asks people to log in, although they are on this machine.
    pub login: bool,
}

impl Options {
    /// `members` members named member-1 …, and so many controllers. A pause is a timer only.
    pub fn new(dir: impl Into<PathBuf>, members: usize, controllers: usize) -> Self {
        Self {
            dir: dir.into(),
            members: (1..=members).map(|number| format!("member-{number}")).collect(),
            controllers,
            no_webhook: Vec::new(),
            hosted: Vec::new(),
            hub_member: false,
            apart: Vec::new(),
            inventories: Vec::new(),
            hosts: 0,
            kubeconfigs: false,
            nodes: 2,
            prometheus: false,
            alertmanagers: 0,
            alert_webhooks: Vec::new(),
            collector: None,
            faults: false,
            issuer: false,
            isolation: Isolation::Root,
            manifests: Vec::new(),
            cluster_manifests: json!([]),
            login: false,
        }
    }

    /// Sets the names of the members.
    #[must_use]
    pub fn named(mut self, names: &[&str]) -> Self {
        self.members = names.iter().map(|name| (*name).to_owned()).collect();
        self
    }

    /// Leaves out the webhook of these members.
    #[must_use]
    pub fn without_webhook(mut self, names: &[&str]) -> Self {
        self.no_webhook = names.iter().map(|name| (*name).to_owned()).collect();
        self
    }

    /// Leaves these members to so many hosts.
    #[must_use]
    pub fn with_hosted(mut self, names: &[&str], hosts: usize) -> Self {
        (self.hosted, self.hosts) = (names.iter().map(|name| (*name).to_owned()).collect(), hosts);
        self
    }

    /// Starts these clusters without telling the hub of them.
    #[must_use]
    pub fn with_apart(mut self, names: &[&str]) -> Self {
        self.apart = names.iter().map(|name| (*name).to_owned()).collect();
        self
    }

    /// Makes members of the clusters of this inventory, with its objects and credentials in a namespace of the hub.
    #[must_use]
    pub fn with_inventory(mut self, name: &str, namespace: &str) -> Self {
        self.inventories.push((name.to_owned(), namespace.to_owned()));
        self
    }

    /// Number of hosts that share members.
    pub(super) fn hosts(&self) -> usize {
        self.hosts.max(usize::from(!self.hosted.is_empty() || self.hub_member))
    }

    /// Adds a Prometheus, and simulated traffic that it scrapes.
    #[must_use]
    pub fn with_prometheus(mut self) -> Self {
        self.prometheus = true;
        self
    }

    /// Adds so many Alertmanagers, which tell these webhooks.
    #[must_use]
    pub fn with_alertmanagers(mut self, count: usize, webhooks: &[String]) -> Self {
        (self.alertmanagers, self.alert_webhooks) = (count, webhooks.to_vec());
        self
    }

    /// Lets rollouts apply objects of these kinds in a namespace of each member; `rules` is what the
    /// agent's chart takes, for example `[{"apiGroups": ["apps"], "resources": ["deployments"]}]`.
    #[must_use]
    pub fn with_manifests(mut self, namespace: &str, rules: serde_json::Value) -> Self {
        self.manifests.push((namespace.to_owned(), rules));
        self
    }

    /// The `manifests` of the agent's chart.
    pub(super) fn manifests_value(&self) -> serde_json::Value {
        let of = |(namespace, rules): &(String, serde_json::Value)| json!({"namespace": namespace, "rules": rules});
        let namespaced: Vec<serde_json::Value> = self.manifests.iter().map(of).collect();
        json!({"namespaced": namespaced, "cluster": {"rules": self.cluster_manifests}})
    }

    /// The `inventory` of the hub's chart.
    pub(super) fn inventory_value(&self) -> serde_json::Value {
        let (from, namespaces): (Vec<&String>, Vec<&String>) =
            self.inventories.iter().map(|(name, namespace)| (name, namespace)).unzip();
        json!({"from": from, "namespaces": namespaces})
    }

    /// Programs that it needs.
    pub(super) fn programs(&self) -> Vec<Program> {
        let metrics = self.prometheus.then_some(Program::Prometheus);
        let alerts = (self.alertmanagers > 0).then_some(Program::Alertmanager);
        Program::CLUSTERS.into_iter().chain(metrics).chain(alerts).collect()
    }

    pub(super) fn check(&self) -> Result<()> {
        ensure!(matches!(self.controllers, 1 | 3 | 5), "there can be 1, 3 or 5 controllers, not {}", self.controllers);
        ensure!(!self.members.is_empty(), "there must be at least one member");
        ensure!(self.nodes > 0, "a member needs at least one node");
        let mut seen = BTreeSet::new();
        for name in &self.members {
            ensure!(is_dns_label(name), "\"{name}\" is no name for a member: it must be a DNS label");
            // Parts are called hub/…, controller-1 and so on, so these names are taken.
            let taken =
                ["controller-", "alertmanager-", "host-", "inventory"].iter().any(|prefix| name.starts_with(prefix));
            ensure!(name != "hub" && !taken, "a member can't be named \"{name}\"");
            ensure!(seen.insert(name), "there are two members named \"{name}\"");
        }
        for (names, what) in
            [(&self.no_webhook, "no webhook"), (&self.hosted, "a host"), (&self.apart, "no MemberCluster")]
        {
            if let Some(name) = names.iter().find(|name| !self.members.contains(name)) {
                bail!("{what} for \"{name}\", but there is no such member");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(names: &[&str]) -> Result<()> {
        Options::new("x", 0, 3).named(names).check()
    }

    #[test]
    fn names_of_members_must_be_distinct_labels() {
        assert!(with(&["prod-us-east", "prod-us-west"]).is_ok());
        for bad in [&[][..], &["a", "a"], &["A"], &["-a"], &["hub"], &["controller-1"], &[""]] {
            assert!(with(bad).is_err(), "{bad:?} was accepted");
        }
    }

    #[test]
    fn controllers_are_an_odd_few() {
        assert!(Options::new("x", 1, 2).check().is_err());
        assert!(Options::new("x", 1, 5).check().is_ok());
    }

    #[test]
    fn a_missing_member_cannot_lose_its_webhook() {
        assert!(Options::new("x", 2, 1).without_webhook(&["member-3"]).check().is_err());
        assert!(Options::new("x", 2, 1).with_hosted(&["member-3"], 1).check().is_err());
    }
}
