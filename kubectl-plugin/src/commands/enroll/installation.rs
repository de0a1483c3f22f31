//! Chooses the agent's namespace in the cluster that is enrolled, and renders the agent's objects for it.
//!
//! The agent's token is on every node. On the hub, the agent therefore never shares a namespace with the CAs or with
//! the kubeconfigs of other members.

use anyhow::{Context as _, Result, anyhow, bail};
use crds::permissions::ManifestRules;
use crds::{ENROLLMENT_NAMESPACE, HUB_AGENT_NAMESPACE, REMOTE_AGENT_NAMESPACE};
use serde_json::{Value, json};

use super::arguments::{EnrollArguments, Preset};
use super::chart;
use super::preset::Permissions;
use crate::arguments::Connection;
use crate::discovery::DEFAULT_NAMESPACE;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, kubectl};

/// The annotation of the scope policy that holds the chart values for the agent's permissions, as JSON.
const VALUES_ANNOTATION: &str = "rollout.example.com/values";
/// The default name of the hub as a member.
const HUB_MEMBER: &str = "hub";

/// The namespaces of the components that already run in a cluster.
#[derive(Debug, Default)]
struct InstalledNamespaces {
    controller: Option<String>,
    agent: Option<String>,
}

impl InstalledNamespaces {
    /// Finds the components by their `ClusterRoleBinding`s, whose names are fixed.
    async fn find(member_access: &Connection) -> Result<Self> {
        let mut command = kubectl(member_access);
        command.args([
            "get",
            "clusterrolebindings",
            "--selector=app.kubernetes.io/part-of=rollout",
            "--ignore-not-found",
        ]);
        command.args(["--no-headers", "--output=custom-columns=NAME:.metadata.name,IN:.subjects[0].namespace"]);
        let output = command.output().await.context(KUBECTL_NOT_FOUND)?;
        let text = check_output(&output)
            .map_err(|stderr| anyhow!("failed to check whether the cluster is a hub or has an agent: {stderr}"))?;
        let text = String::from_utf8_lossy(text);
        let namespace_of = |binding: &str| {
            let mut rows = text.lines().filter_map(|line| line.split_once(' '));
            let (_, namespace) = rows.find(|(name, _)| *name == binding)?;
            Some(namespace.trim().to_owned()).filter(|namespace| crds::is_dns_label(namespace))
        };
        Ok(Self { controller: namespace_of("global-controller"), agent: namespace_of("cluster-agent") })
    }
}

/// Where the agent is installed in one cluster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Installation {
    /// The agent's namespace.
    pub namespace: String,
    /// The namespace that the agent must stay out of. On a member, it is usually the agent's own.
    controller_namespace: String,
    /// The chart values for the agent's permissions. Null for a new agent.
    pub values: Value,
}

impl Installation {
    /// Chooses the namespaces. Without `member_access`, only the name `hub` identifies the hub, and the hub's admission
    /// policy rejects manifests that were printed under another name.
    pub async fn plan(
        name: &str,
        member_access: Option<&Connection>,
        hub_namespace: &str,
        arguments: &EnrollArguments,
    ) -> Result<Self> {
        let mut installed = match member_access {
            // `--no-agent` grants no permissions, and its user may be allowed to write only the Secret.
            Some(access) if arguments.no_agent => InstalledNamespaces::find(access).await.unwrap_or_default(),
            Some(access) => InstalledNamespaces::find(access).await?,
            None => InstalledNamespaces::default(),
        };
        if name == HUB_MEMBER {
            installed.controller.get_or_insert_with(|| hub_namespace.to_owned());
        }
        let requested = arguments.agent_namespace.as_deref();
        // Printed manifests may be meant for the hub, unless they use the default namespace, which the hub rejects. In
        // any other cluster, a namespace with the name of the hub's is an ordinary one.
        let may_be_hub = member_access.is_none() && requested.is_some_and(|namespace| namespace != DEFAULT_NAMESPACE);
        let chosen = Self::choose(installed, requested, if may_be_hub { hub_namespace } else { DEFAULT_NAMESPACE })?;
        match member_access {
            Some(access) if !arguments.no_agent => chosen.with_current_values(access).await,
            _ => Ok(chosen),
        }
    }

    /// Returns the existing installation in a cluster.
    pub async fn find(member_access: &Connection) -> Result<Self> {
        let installed = InstalledNamespaces::find(member_access).await?;
        if installed.agent.is_none() {
            bail!("the cluster has no ClusterRoleBinding cluster-agent; enroll the cluster first");
        }
        Self::choose(installed, None, DEFAULT_NAMESPACE)?.with_current_values(member_access).await
    }

    async fn with_current_values(self, member_access: &Connection) -> Result<Self> {
        let policy = format!("validatingadmissionpolicy/cluster-agent-scope-{}", self.namespace);
        let path = format!("--output=jsonpath={{.metadata.annotations.{}}}", VALUES_ANNOTATION.replace('.', "\\."));
        let output = kubectl(member_access).args(["get", &policy, "--ignore-not-found", &path]).output().await;
        let output = output.context(KUBECTL_NOT_FOUND)?;
        let text =
            check_output(&output).map_err(|stderr| anyhow!("failed to read the agent's permissions: {stderr}"))?;
        if text.is_empty() {
            return Ok(self);
        }
        let values =
            serde_json::from_slice(text).with_context(|| format!("invalid {VALUES_ANNOTATION} on {policy}"))?;
        Ok(Self { values, ..self })
    }

    /// `reserved` is the namespace that the agent stays out of if no controller was found in the cluster.
    fn choose(installed: InstalledNamespaces, requested: Option<&str>, reserved: &str) -> Result<Self> {
        let InstalledNamespaces { controller, agent } = installed;
        let is_reserved = |namespace: &str| {
            [REMOTE_AGENT_NAMESPACE, ENROLLMENT_NAMESPACE].contains(&namespace)
                || controller.as_deref() == Some(namespace)
        };
        let default = if controller.is_some() { HUB_AGENT_NAMESPACE } else { DEFAULT_NAMESPACE };
        let namespace = requested.or(agent.as_deref().filter(|existing| !is_reserved(existing))).unwrap_or(default);
        if is_reserved(namespace) {
            bail!(
                "namespace {namespace} is reserved for the hub's components, whose Secrets the agent must not reach; \
                choose another one with --agent-namespace"
            );
        }
        let controller_namespace = controller.unwrap_or_else(|| reserved.to_owned());
        Ok(Self { namespace: namespace.to_owned(), controller_namespace, values: Value::Null })
    }

    /// Replaces the preset. `images` promises images only, so it also drops the other values.
    pub fn set_permissions(&mut self, permissions: &Permissions) {
        if permissions.preset == Preset::Images || !self.values.is_object() {
            self.values = json!({});
        }
        self.values["permissions"] = json!(permissions);
    }

    /// Describes what rollouts may change.
    pub fn describe_permissions(&self) -> Result<String> {
        Ok(Permissions::from_values(&self.values)?.describe(&self.listed_rules()?))
    }

    /// Returns the `manifests` value.
    fn listed_rules(&self) -> Result<ManifestRules> {
        let Some(value) = self.values.get("manifests") else { return Ok(ManifestRules::default()) };
        ManifestRules::parse(&value.to_string()).map_err(|error| anyhow!("manifests: {error}"))
    }

    /// Returns the objects that the agent's chart renders for these namespaces and values.
    pub async fn render(&self) -> Result<Vec<Value>> {
        let rules = Permissions::from_values(&self.values)?.extend(&self.listed_rules()?)?;
        let mut opened = rules.namespaced.iter().map(|entry| &entry.namespace);
        if let Some(reserved) = opened.find(|opened| [&self.namespace, &self.controller_namespace].contains(opened)) {
            bail!("namespace {reserved} is reserved for ClusterRollout's components; use another namespace");
        }
        chart::render(&self.namespace, &self.chart_values()).await
    }

    /// Returns the values that the plugin manages. `permissions --values` may have supplied others, which are ignored.
    fn chart_values(&self) -> Value {
        let mut values = json!({});
        for key in ["analysis", "manifests", "permissions"] {
            if let Some(value) = self.values.get(key) {
                values[key] = value.clone();
            }
        }
        // On a member, both are usually `rollout-system`. The chart would reject that as an agent in the hub's namespace.
        if self.controller_namespace != self.namespace {
            values["hub"] = json!({"namespace": self.controller_namespace});
        }
        values
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chart_gets_only_the_permissions_and_the_namespace_to_stay_out_of() {
        let values_in = |namespace: &str| {
            let values = json!({"manifests": {}, "extraArgs": ["--other"]});
            Installation { namespace: namespace.into(), controller_namespace: DEFAULT_NAMESPACE.into(), values }
                .chart_values()
        };
        assert_eq!(values_in(DEFAULT_NAMESPACE), json!({"manifests": {}}));
        assert_eq!(values_in("agents"), json!({"manifests": {}, "hub": {"namespace": DEFAULT_NAMESPACE}}));
    }

    #[test]
    fn agent_never_shares_a_namespace_with_the_hub() {
        let choose = |controller: Option<&str>, agent: Option<&str>, requested| {
            let installed =
                InstalledNamespaces { controller: controller.map(str::to_owned), agent: agent.map(str::to_owned) };
            Installation::choose(installed, requested, "rollout-system").ok().map(|chosen| chosen.namespace)
        };
        for (controller, agent, requested, expected) in [
            (None, None, None, Some("rollout-system")),
            (None, Some("agents"), None, Some("agents")),
            (Some("rollout-system"), None, None, Some("rollout-agent")),
            (Some("fleet"), Some("fleet"), None, Some("rollout-agent")),
            (Some("fleet"), None, Some("agents"), Some("agents")),
            (Some("fleet"), None, Some("fleet"), None),
            (Some("rollout-agent"), None, None, None),
            (None, None, Some("rollout-members"), None),
            (None, None, Some("rollout-enrollment"), None),
        ] {
            let chosen = choose(controller, agent, requested);
            assert_eq!(chosen.as_deref(), expected, "{controller:?} {agent:?} {requested:?}");
        }
    }
}
