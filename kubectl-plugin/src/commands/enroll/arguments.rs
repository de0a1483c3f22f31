//! The arguments of `enroll`. Their doc comments become the `--help` text.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use crate::arguments::{MAX_WAIT_SECONDS, parse_dns_label, parse_label};

/// Add clusters to the fleet, or re-enroll them.
///
/// Creates the MemberCluster on the hub and installs the agent in the cluster, with a single-use token that the
/// agent exchanges for a certificate. If one of several clusters fails, the others are still enrolled. Exits with 1
/// after any error, and otherwise with 3 if an agent did not connect in time.
#[derive(Debug, Args)]
#[allow(clippy::doc_markdown)] // This is help text, not Markdown.
#[command(after_help = "Examples:
  # Enroll two kubeconfig contexts, with a label
  kubectl clusterrollout enroll --contexts prod-us-east,prod-us-west -l env=prod

  # Enroll the context eu as prod-eu, and let rollouts install charts in two namespaces
  kubectl clusterrollout enroll --contexts prod-eu=eu --permissions namespaces --namespaces shop,pay

  # Create the MemberCluster on the hub, and print the manifests to apply in the cluster
  kubectl clusterrollout enroll prod-eu")]
pub(crate) struct EnrollArguments {
    /// Name of the cluster on the hub. Must be a DNS label
    #[arg(value_parser = parse_dns_label, required_unless_present = "contexts")]
    pub name: Option<String>,
    /// Kubeconfig context of the cluster NAME. If omitted, the MemberCluster and its token are still created on the hub,
    /// and the manifests for the cluster are printed
    #[arg(long, value_name = "CONTEXT")]
    pub member_context: Option<String>,
    /// Comma-separated kubeconfig contexts to enroll. A member's name defaults to its context, or to the cluster name in
    /// a context of EKS, GKE, eksctl or kubeadm
    #[arg(long, value_name = "[NAME=]CONTEXT", value_delimiter = ',', conflicts_with_all = ["name", "member_context"])]
    pub contexts: Vec<String>,
    /// What rollouts may change in the cluster. If omitted, an existing agent keeps its permissions, and a new one gets
    /// images
    #[arg(long, value_name = "PRESET", conflicts_with = "no_agent")]
    pub permissions: Option<Preset>,
    /// Comma-separated namespaces for --permissions namespaces. Replaces the earlier list. Missing namespaces are created
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = parse_dns_label)]
    pub namespaces: Vec<String>,
    /// Path to the member cluster's kubeconfig file, if different from the hub's
    #[arg(long, value_name = "FILE")]
    pub member_kubeconfig: Option<PathBuf>,
    /// Label to set on the MemberCluster, for rollouts to select it by. Can be repeated
    #[arg(short, long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    pub labels: Vec<(String, String)>,
    /// Comma-separated URLs at which the cluster reaches the controller. Defaults to the address configured on the hub,
    /// or its load balancer address
    #[arg(long, value_name = "URL[,URL…]")]
    pub hub_url: Option<String>,
    /// Container image of the agent. Defaults to the image configured on the hub
    #[arg(long)]
    pub image: Option<String>,
    /// Run no agent in the cluster. Creates a ServiceAccount there, which a remote agent on the hub uses to manage the
    /// cluster
    #[arg(long, conflicts_with_all = ["hub_url", "image", "no_agent"])]
    pub agentless: bool,
    /// Create only the enrollment Secret. Use this if the agent is installed separately, such as by Helm or Argo CD
    #[arg(long)]
    pub no_agent: bool,
    /// Seconds to wait for the controller to start and for the agent to connect. Zero means do not wait
    #[arg(long = "wait", value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(0..=MAX_WAIT_SECONDS))]
    pub wait_seconds: u64,
    /// Namespace of the controller on the hub. Detected by default
    #[arg(long, value_name = "NAME", value_parser = parse_dns_label)]
    pub controller_namespace: Option<String>,
    /// Namespace of the agent in the cluster. Defaults to the namespace of an existing agent, then to rollout-agent on
    /// the hub and to rollout-system in other clusters. On the hub, the controller's namespace is rejected
    #[arg(long, value_name = "NAME", value_parser = parse_dns_label)]
    pub agent_namespace: Option<String>,
}

/// What rollouts may change in a member cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(clippy::doc_markdown)] // The variant comments are help text, not Markdown.
pub(crate) enum Preset {
    /// Only the images of existing workloads, outside kube-system. A new image can use its pod's Secrets and
    /// ServiceAccount. Revokes all other permissions
    #[default]
    Images,
    /// Also the usual kinds of a chart in --namespaces. Excludes bind, escalate, impersonate, Pod Security labels and
    /// reading Secrets. But pods can mount the Secrets and use the ServiceAccounts of their namespace, and can take over
    /// a node unless Pod Security admission prevents it
    Namespaces,
    /// Every kind, also in kube-system. The agent's token, which is on every node, controls the cluster. On the hub, it
    /// controls the fleet
    ClusterAdmin,
}
