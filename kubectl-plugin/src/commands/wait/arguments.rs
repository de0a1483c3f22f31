//! The arguments of `wait`. Their doc comments become the `--help` text.

use clap::{ArgGroup, Args};
use clap_complete::engine::ArgValueCandidates;
use crds::Seconds;

use crate::arguments::{APPLY_FLAGS, Files, parse_rollout_name, rollout_names};
use crate::namespaces::Namespaces;

/// Wait for a rollout, a revision or a stage to finish
///
/// Prints a line when the phase, the step or the cause of a delay changes, and ends with a table of the results.
///
/// Exits with 0 on success, 3 on timeout, and 4 if the revision was superseded or dropped from the queue. Exits with 1
/// if the rollout was rolled back, failed, is invalid or was deleted, or if the stage is unknown or was skipped. Exits with
/// 2 if the outcome is unknown because of an error, such as an expired credential.
///
/// Exits with 5 if the revision needs a user, as for an approval, a pause or a missing permission.
///
/// With files, waits for the revision of each rollout in them. Of several rollouts, those that the last kubectl apply
/// left unchanged are skipped, unless it has unblocked them. The output of kubectl apply -o json shows that exactly. Other files get a server-side dry
/// run, which requires the same permissions as kubectl apply, and the times of the writes decide.
#[derive(Debug, Args)]
#[command(visible_alias = "status")]
#[command(after_help = "Examples:
  # Wait up to 30 minutes for the rollout checkout, for example in a CI job
  kubectl clusterrollout wait checkout --timeout=30m

  # Wait until this change has passed the stage staging, even if other pipelines apply theirs
  kubectl apply -f rollout.yaml -o json > applied.json
  kubectl clusterrollout wait -f applied.json --stage=staging

  # Apply a directory, and wait for the rollouts that have changed
  kubectl apply -f rollouts/ -o json | kubectl clusterrollout wait -f -")]
#[command(group(ArgGroup::new("input").required(true).args(["name", "filename", "kustomize"])))]
#[command(mut_arg("namespaces", |flag| flag.conflicts_with_all(["filename", "kustomize"])))]
pub(crate) struct WaitArguments {
    /// Name of the rollout
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name, conflicts_with_all = APPLY_FLAGS)]
    pub name: Option<String>,
    #[command(flatten)]
    pub namespaces: Namespaces,
    #[command(flatten)]
    pub files: Files,
    /// The revision to wait for: its version, or at least 7 characters of its hash. It must have been applied already.
    /// Defaults to the revision in the files, or else to the one that is in the spec when the command starts
    #[arg(long, conflicts_with_all = ["filename", "kustomize"])]
    pub revision: Option<String>,
    #[command(flatten)]
    pub limits: WaitLimits,
}

/// The flags of `wait` that end it before the revision has finished.
#[derive(Debug, Args)]
pub(crate) struct WaitLimits {
    /// Wait only until the revision has passed this stage
    #[arg(long)]
    pub stage: Option<String>,
    /// The length of time to wait before giving up, such as 90s, 30m or 2h
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    pub timeout: Seconds,
    /// Keep waiting while the revision needs a user, as for an approval, instead of exiting with 5
    #[arg(long)]
    pub wait_on_hold: bool,
}
