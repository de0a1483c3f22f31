//! The arguments of `pause` and of the actions on runs. Their doc comments become the `--help` text.

use clap::{ArgGroup, Args};
use clap_complete::engine::ArgValueCandidates;
use crds::{ClusterSelector, parse_selector};

use crate::arguments::{ControllerOptions, ROLLBACK_COMPARISON, parse_image_text, parse_rollout_name, rollout_names};
use crate::commands::action::{RequiredReason, WaitOptions};
use crate::namespaces::Namespaces;

/// The rollouts that a command acts on.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("rollouts").required(true).multiple(true).args(["names", "selector"])))]
pub(crate) struct Selection {
    /// Names of the rollouts
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name, value_name = "NAME")]
    pub names: Vec<String>,
    /// Select rollouts by label, such as team=shop. If they change several namespaces, --namespace must name all of those
    #[arg(short = 'l', long, value_parser = parse_selector, conflicts_with = "names")]
    pub selector: Option<ClusterSelector>,
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Do not ask for confirmation. Required without a terminal if the command would ask, as for several rollouts
    #[arg(short, long)]
    pub yes: bool,
}

/// Approve the stage or step that is waiting for approval
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Approve the rollout checkout, but only if it is still at step 2
  kubectl clusterrollout approve checkout --step=2

  # Approve the start of the stage prod for the revision that you reviewed
  kubectl clusterrollout approve checkout --stage=prod --step=0 --revision=ccaf0e5

  # List the revisions of a team that wait at the stage prod, and approve exactly those after a confirmation
  kubectl clusterrollout approve -l team=shop --stage=prod")]
pub(crate) struct ApproveArguments {
    #[command(flatten)]
    pub selection: Selection,
    /// Only approve if the rollout is at this stage
    #[arg(long)]
    pub stage: Option<String>,
    /// Only approve if the rollout is still at this step. Steps start at 1 in each stage, and step 0 is the approval
    /// before a stage. Required to approve the current step before it waits for approval
    #[arg(long, value_parser = clap::value_parser!(i32).range(0..=33))]
    pub step: Option<i32>,
    /// The revision to approve: its version, or at least 7 characters of its hash. Required if several await approval.
    /// Only the hash guarantees that no other payload has replaced the reviewed one
    #[arg(long)]
    pub revision: Option<String>,
    #[command(flatten)]
    pub options: OptionalReason,
}

/// Abort a run and roll back the clusters that it updated
#[derive(Debug, Args)]
#[command(after_help = format!("{ROLLBACK_COMPARISON}

Examples:
  # Abort the current run of the rollout checkout
  kubectl clusterrollout abort checkout --reason=INC-1234"))]
pub(crate) struct AbortArguments {
    #[command(flatten)]
    pub selection: Selection,
    /// The revision of the run: its version, or at least 7 characters of its hash. Required while an earlier run is in
    /// progress
    #[arg(long)]
    pub revision: Option<String>,
    #[command(flatten)]
    pub options: RequiredReason,
}

/// Reject a revision and roll it back, during its run or after it
///
/// Rolls back every cluster that has the revision, without steps or pauses, and quarantines the revision. Repeating
/// the command changes nothing. Requires the RBAC verb abort.
#[derive(Debug, Args)]
#[command(after_help = format!("{ROLLBACK_COMPARISON}

Examples:
  # Roll back the revision in the spec of the rollout checkout
  kubectl clusterrollout rollback checkout --reason=INC-1234

  # Roll back all rollouts of a team, after a confirmation
  kubectl clusterrollout rollback -l team=shop --reason=INC-1234

  # Roll back the rollouts that have an image, unless they would return to a revision that has it too
  kubectl clusterrollout rollback --image envoy:v1.31 --reason=INC-1234

  # Roll back the accepted revision while a later one is in progress
  kubectl clusterrollout rollback checkout --revision=ccaf0e5 --reason=INC-1234"))]
pub(crate) struct RollbackArguments {
    #[command(flatten)]
    pub selection: Selection,
    /// The revision to reject: its version, or at least 7 characters of its hash. Defaults to the revision in the spec.
    /// Required if that revision is queued or has not started, or if several are in progress
    #[arg(long)]
    pub revision: Option<String>,
    /// Confirm the rollback of a successful first installation of manifests, which deletes the objects that it created
    #[arg(long)]
    pub uninstall: bool,
    /// Roll back the rollouts with an image that contains this text, as get --image lists them. Names or a selector
    /// narrow the search. Refuses a rollback that may leave the image running
    #[arg(long, value_name = "TEXT", value_parser = parse_image_text)]
    #[arg(group = "rollouts", conflicts_with_all = ["revision", "uninstall"])]
    pub image: Option<String>,
    #[command(flatten)]
    pub options: RequiredReason,
    #[command(flatten)]
    pub controller: ControllerOptions,
}

/// Take an urgent revision past the queue, pauses and soaks
///
/// A queued revision supersedes the current run. Health checks, failure budgets, approvals and dependencies still
/// apply. Analysis Jobs are skipped. Other metrics are still measured, and a failure rolls back.
/// Requires the RBAC verb expedite.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Expedite a hotfix that has been applied to the rollout checkout
  kubectl clusterrollout expedite checkout --revision=ccaf0e5 --reason=INC-1234

  # Expedite the revisions in the specs of two rollouts, after a confirmation
  kubectl clusterrollout expedite catalog shipping --reason=INC-1234")]
pub(crate) struct ExpediteArguments {
    #[command(flatten)]
    pub selection: Selection,
    /// The revision of the spec or of a run in progress: its version, or at least 7 characters of its hash. Defaults to
    /// the revision in the spec, after a confirmation
    #[arg(long)]
    pub revision: Option<String>,
    #[command(flatten)]
    pub options: RequiredReason,
}

/// Retry a rolled-back revision or the clusters that failed, or repair drift
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Release the quarantined revision and roll it out again
  kubectl clusterrollout retry checkout --reason=INC-1234

  # Retry the rollouts of a team that have failed, after a confirmation
  kubectl clusterrollout retry -l team=shop --reason=INC-1234")]
pub(crate) struct RetryArguments {
    #[command(flatten)]
    pub selection: Selection,
    /// Retry the clusters that failed to catch up to the accepted revision, instead of the revision in the spec
    #[arg(long)]
    pub catch_up: bool,
    /// The revision of the spec or of a run in progress: its version, or at least 7 characters of its hash. Required if
    /// several runs need a retry. With --catch-up, it must be the accepted revision
    #[arg(long)]
    pub revision: Option<String>,
    #[command(flatten)]
    pub options: RequiredReason,
}

/// Pause one or many rollouts.
///
/// Sets spec.paused to true. No new cluster updates are started, and the timer of the current step's pause stops.
///
/// Exits with 1 if Argo CD or Flux sets spec.paused from Git, because its next sync ends the pause.
#[derive(Debug, Args)]
pub(crate) struct PauseArguments {
    #[command(flatten)]
    pub selection: Selection,
    /// Pause all rollouts
    #[arg(long, group = "rollouts", conflicts_with_all = ["names", "selector"])]
    pub all: bool,
}

/// Resume a paused or held rollout
///
/// If the rollout is paused, only removes spec.paused, even with --reason. Otherwise, ends a hold, which
/// requires --reason. The holds after store loss and after a rejected revision end for all runs at once.
#[derive(Debug, Args)]
pub(crate) struct ResumeArguments {
    #[command(flatten)]
    pub selection: Selection,
    /// Reason for resuming a rollout that is on hold (1 to 1024 characters)
    #[arg(long)]
    pub reason: Option<String>,
    /// The revision of the run: its version, or at least 7 characters of its hash. Required if several runs are on hold
    /// for reasons of their own, such as TrafficDropped
    #[allow(clippy::doc_markdown)] // This is help text, not Markdown.
    #[arg(long, requires = "reason")]
    pub revision: Option<String>,
    #[command(flatten)]
    pub wait: WaitOptions,
}

/// Arguments of an action with an optional reason.
#[derive(Debug, Args)]
pub(crate) struct OptionalReason {
    /// Reason to record with the action (at most 1024 characters)
    #[arg(long, default_value = "")]
    pub reason: String,
    #[command(flatten)]
    pub wait: WaitOptions,
}
