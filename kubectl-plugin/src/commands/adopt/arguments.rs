//! The arguments of `adopt`. Their doc comments become the `--help` text.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use crate::arguments::parse_dns_label;
use crate::commands::render::arguments::TargetOptions;

/// Write a rollout for each live workload of a namespace
///
/// Reads the Deployments, StatefulSets and DaemonSets of the selected clusters with your kubeconfig, and writes rollouts
/// of the images that they run. The rollouts share one strategy, which is named after the namespace. Applying them
/// restarts no pod, and needs no metrics, pauses or approvals.
///
/// Use this command only if you deploy by setting images. If you deploy with kubectl apply or Helm, use render.
///
/// A workload is left out if its images differ between clusters, or if it already has a rollout. Unless you name it, so
/// is one that kubectl apply or Helm has deployed, that an operator, Flux or Argo CD manages, or whose release would
/// hold. This command changes no cluster, and overwrites no file.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  # Adopt all workloads of a namespace, with staging before production
  kubectl clusterrollout adopt -n shop --stages env=staging,prod --approval-before prod --output-dir rollouts
  kubectl apply -f rollouts

  # Add a workload whose images differ, and release the images of prod-eu everywhere
  kubectl clusterrollout adopt cart -n shop -l env --strategy shop --images-from prod-eu --output-dir rollouts")]
#[allow(clippy::doc_markdown)] // This is help text, not Markdown.
#[command(group(ArgGroup::new("selection").required(true).multiple(true).args(["selector", "clusters", "stages"])))]
pub(crate) struct AdoptArguments {
    /// Names of the workloads. Defaults to all
    pub workloads: Vec<String>,
    /// Namespace of the workloads
    #[arg(short, long, value_parser = parse_dns_label)]
    pub namespace: String,
    #[command(flatten)]
    pub targets: TargetOptions,
    /// For workloads whose images differ, take those of this cluster. Applying such a rollout updates the other clusters
    #[arg(long, value_name = "CLUSTER")]
    pub images_from: Option<String>,
    /// Write one file per object to this directory, instead of printing the objects
    #[arg(long, value_name = "DIR")]
    pub output_dir: Option<PathBuf>,
    /// Comma-separated kubeconfig contexts of the clusters. By default, each is found by its cluster's name
    #[arg(long, value_name = "[NAME=]CONTEXT", value_delimiter = ',')]
    pub contexts: Vec<String>,
    /// The kubeconfig file with the contexts of the clusters
    #[arg(long, value_name = "FILE")]
    pub member_kubeconfig: Option<PathBuf>,
}
