//! The `permissions` value of the member chart, which `enroll --permissions` sets. No I/O.

use std::collections::{BTreeSet, HashMap};

use anyhow::{Context as _, Result, bail, ensure};
use crds::permissions::{ManifestRules, Rule, SYSTEM_NAMESPACE};
use crds::{ENROLLMENT_NAMESPACE, HUB_AGENT_NAMESPACE, REMOTE_AGENT_NAMESPACE};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::arguments::{EnrollArguments, Preset};
use crate::discovery::DEFAULT_NAMESPACE;

/// The namespaces that no value opens.
pub(crate) const RESERVED_NAMESPACES: [&str; 4] =
    [DEFAULT_NAMESPACE, HUB_AGENT_NAMESPACE, REMOTE_AGENT_NAMESPACE, ENROLLMENT_NAMESPACE];
/// The [`PresetDefinition`] of each preset, by name.
const PRESETS: &str = include_str!("../../../../deploy/charts/rollout-member/files/presets.yaml");
/// Each namespace adds over 1 KB to a CEL expression, which may have 100,000 characters.
const MAX_NAMESPACES: usize = 50;

/// What a preset adds to the `manifests` value.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct PresetDefinition {
    /// The rules for each of the preset's namespaces.
    rules: Vec<Rule>,
    create_namespaces: bool,
    cluster_admin: bool,
    pod_security_labels: bool,
}

/// A preset and its namespaces.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Permissions {
    pub preset: Preset,
    pub namespaces: BTreeSet<String>,
    /// The addresses that Services may add. Only the chart sets them.
    #[serde(rename = "externalIPs", skip_serializing_if = "Vec::is_empty")]
    pub external_ips: Vec<String>,
}

impl Permissions {
    /// Returns the permissions that the flags select, or `None` if the agent keeps its own.
    pub fn from_arguments(arguments: &EnrollArguments) -> Result<Option<Self>> {
        let namespaces: BTreeSet<String> = arguments.namespaces.iter().cloned().collect();
        ensure!(
            (arguments.permissions == Some(Preset::Namespaces)) != namespaces.is_empty(),
            "--permissions namespaces and --namespaces must be used together"
        );
        let Some(preset) = arguments.permissions else { return Ok(None) };
        ensure!(
            !arguments.agentless,
            "--permissions cannot be used with --agentless, because remoteAgents.manifests in the hub chart limits all \
            agentless clusters; see docs/guides/agentless.md, or enroll the cluster with an agent"
        );
        ensure!(namespaces.len() <= MAX_NAMESPACES, "--namespaces takes at most {MAX_NAMESPACES} namespaces");
        ensure!(
            !namespaces.contains(SYSTEM_NAMESPACE),
            "pods in {SYSTEM_NAMESPACE} can control the cluster; remove it from --namespaces, or use --permissions cluster-admin"
        );
        if let Some(reserved) = RESERVED_NAMESPACES.iter().find(|name| namespaces.contains(**name)) {
            bail!("namespace {reserved} is reserved for ClusterRollout's components; remove it from --namespaces");
        }
        Ok(Some(Self { preset, namespaces, external_ips: Vec::new() }))
    }

    /// Reads the permissions from the member chart's values.
    pub fn from_values(values: &Value) -> Result<Self> {
        let value = Option::<Self>::deserialize(&values["permissions"]).context("invalid value permissions")?;
        Ok(value.unwrap_or_default())
    }

    /// Returns the rules of the `manifests` value together with those of the preset.
    pub fn extend(&self, listed: &ManifestRules) -> Result<ManifestRules> {
        let presets: HashMap<Preset, PresetDefinition> = oci_artifact::yaml::from_str(PRESETS)?;
        let preset = presets.get(&self.preset).context("the member chart does not define the preset")?;
        let mut rules = listed.clone();
        for namespace in &self.namespaces {
            rules.entry(namespace).0.extend_from_slice(&preset.rules);
        }
        rules.create_namespaces |= preset.create_namespaces;
        rules.cluster_admin |= preset.cluster_admin;
        rules.pod_security_labels |= preset.pod_security_labels;
        Ok(rules)
    }

    /// Describes the preset, and the rules of the `manifests` value that add to it.
    pub fn describe(&self, listed: &ManifestRules) -> String {
        let namespaces: Vec<&str> = self.namespaces.iter().map(String::as_str).collect();
        let preset = match self.preset {
            Preset::Images => "images".to_owned(),
            Preset::Namespaces => format!("namespaces ({})", namespaces.join(", ")),
            Preset::ClusterAdmin => "cluster-admin".to_owned(),
        };
        let additions = listed.to_string();
        if additions.is_empty() { preset } else { format!("{preset}, and also {additions}") }
    }
}
