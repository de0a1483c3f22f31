//! Command-line arguments. Doc comments in this file become the `--help` text.

use std::path::PathBuf;
use std::process;

use clap::{ArgGroup, Args, Parser, Subcommand, ValueEnum};
use clap_complete::CompletionCandidate;
use clap_complete::engine::ArgValueCandidates;
use crds::{ClusterSelector, Seconds, parse_selector};
use serde::{Deserialize, Serialize};

/// Maximum value of `--wait`: one hour.
const MAX_WAIT_SECONDS: u64 = 3600;

/// Compares the three commands that take a change back. It is part of the help of each.
const ROLLBACK_COMPARISON: &str = "Choosing a command:
  rollback   Rejects a revision, during its run or after it. Rolls back at once and does not edit the spec.
  abort      Like rollback, but only for a run in progress.
  undo       Only edits the spec. After a success, repeats all steps, pauses and approvals.";

/// Manage progressive rollouts across a fleet of Kubernetes clusters
#[derive(Debug, Parser)]
#[command(name = "kubectl-clusterrollout", bin_name = "kubectl clusterrollout", version)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub connection: Connection,
    #[command(subcommand)]
    pub command: Command,
}

/// Options for connecting to the hub cluster.
#[derive(Debug, Args)]
pub(crate) struct Connection {
    /// Path to the kubeconfig file to use for CLI requests
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// The name of the kubeconfig context to use
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Username to impersonate for the operation
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// Group to impersonate for the operation. Can be repeated to specify multiple groups
    #[arg(long = "as-group", global = true, value_name = "GROUP", requires = "as_user")]
    pub as_groups: Vec<String>,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").required(true).args(["selector", "all", "list"])))]
pub(crate) struct FreezeArguments {
    /// Select clusters by label. Supports KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY and !KEY, separated by
    /// commas
    #[arg(short = 'l', long, value_parser = parse_selector)]
    pub selector: Option<ClusterSelector>,
    /// Freeze all clusters
    #[arg(long)]
    pub all: bool,
    /// Freeze only rollouts that change one of these comma-separated namespaces, or a cluster-scoped object
    #[arg(short, long, alias = "namespace", value_delimiter = ',', value_parser = parse_dns_label)]
    pub namespaces: Vec<String>,
    /// The reason, which is shown on the dashboard and in the status of waiting rollouts. At most 256 characters
    #[arg(long, required_unless_present = "list", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub reason: Option<String>,
    /// End the freeze after this time, such as 90m, 12h or 7d
    #[arg(long = "for", conflicts_with = "until")]
    pub duration: Option<Seconds>,
    /// End the freeze at this time, in RFC 3339 format with a time zone offset
    #[arg(long, value_name = "TIME", value_parser = parse_end)]
    pub until: Option<jiff::Timestamp>,
    /// Let expedited runs pass this freeze
    #[arg(long)]
    pub allow_expedite: bool,
    /// List the freezes instead of creating one
    #[arg(long, conflicts_with_all = ["namespaces", "reason", "duration", "until", "allow_expedite"])]
    pub list: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct UnfreezeArguments {
    /// Names of the freezes
    pub names: Vec<String>,
    /// End the freezes that have exactly this cluster selector
    #[arg(short = 'l', long, value_parser = parse_selector)]
    pub selector: Option<ClusterSelector>,
    /// End all freezes
    #[arg(long)]
    pub all: bool,
}

fn parse_end(text: &str) -> Result<jiff::Timestamp, &'static str> {
    text.parse()
        .map_err(|_| "use a time such as 2030-01-07T09:00:00Z or 2030-01-07T10:00+01:00, or a duration with --for")
}

#[derive(Debug, Args)]
pub(crate) struct HandOverArguments {
    /// Names of the rollouts. Defaults to all
    #[arg(value_parser = parse_rollout_name)]
    pub rollouts: Vec<String>,
    /// Update all pods to the revision of a pod canary, instead of rolling the canary back
    #[arg(long)]
    pub promote_canaries: bool,
    /// The kubeconfig context of the member
    #[arg(long, value_name = "CONTEXT", required_unless_present = "member_kubeconfig")]
    pub member_context: Option<String>,
    /// The kubeconfig file of the member
    #[arg(long, value_name = "FILE")]
    pub member_kubeconfig: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct RebindArguments {
    /// Name of the member cluster
    #[arg(add = ArgValueCandidates::new(member_names))]
    pub name: String,
    /// The ID of the new cluster. Defaults to the ID that the agent reports (status.observedClusterID)
    #[arg(long, value_name = "UID", conflicts_with_all = ["ignore", "unbound"])]
    pub cluster_id: Option<String>,
    /// Declare the cluster to be a clone that differs from other members with the same ID
    #[arg(long)]
    pub distinct: bool,
    /// Leave the member out of all rollouts for as long as it is a duplicate
    #[arg(long, conflicts_with_all = ["distinct", "unbound"])]
    pub ignore: bool,
    /// Remove the binding, so that the member works although its agent cannot read the ID
    #[arg(long)]
    pub unbound: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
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
    #[command(after_long_help = "Examples:
  # Adopt all workloads of a namespace, with staging before production
  kubectl clusterrollout adopt -n shop --stages env=staging,prod --approval-before prod --output-dir rollouts
  kubectl apply -f rollouts

  # Add a workload whose images differ, and release the images of prod-eu everywhere
  kubectl clusterrollout adopt cart -n shop -l env --strategy shop --images-from prod-eu --output-dir rollouts")]
    #[allow(clippy::doc_markdown)] // This is help text, not Markdown.
    Adopt(Box<AdoptArguments>),
    /// Display one or many rollouts
    #[command(visible_alias = "list")]
    #[command(after_help = "Examples:
  # List all rollouts
  kubectl clusterrollout get

  # Show the workloads of the rollout checkout, the version in each stage, and the revisions that wait
  kubectl clusterrollout get checkout

  # List the rollouts that change the namespace shop
  kubectl clusterrollout get -n shop

  # List all rollouts with what each is waiting for
  kubectl clusterrollout get -o wide

  # Find the rollouts that have an image, and the clusters that run it
  kubectl clusterrollout get --image envoy:v1.31")]
    Get(GetArguments),
    /// Watch the status of one or many rollouts (Ctrl-C to stop)
    ///
    /// On a terminal, shows a live tree of the stages and steps. Otherwise, prints one line per status change.
    Watch {
        /// Name of the rollout. If omitted, all rollouts are watched
        #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
        name: Option<String>,
        #[command(flatten)]
        namespaces: Namespaces,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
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
    Wait {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name, conflicts_with_all = APPLY_FLAGS)]
        name: Option<String>,
        #[command(flatten)]
        namespaces: Namespaces,
        #[command(flatten)]
        files: Files,
        /// The revision to wait for: its version, or at least 7 characters of its hash. It must have been applied already.
        /// Defaults to the revision in the files, or else to the one that is in the spec when the command starts
        #[arg(long, conflicts_with_all = ["filename", "kustomize"])]
        revision: Option<String>,
        #[command(flatten)]
        limits: WaitLimits,
    },
    /// Print a rollout for a Helm chart, a Kustomize overlay or a directory of manifests
    ///
    /// Runs helm or kubectl from your PATH, and does not connect to the hub. By default, the rollout checks the
    /// success rate and latency of its workloads for 5 minutes after each step or stage.
    /// It records its source in an annotation, except for values of --set that may be confidential.
    #[command(after_help = "Examples:
  # Roll out an overlay to the production clusters
  kubectl clusterrollout render checkout -k overlays/prod -l env=prod | kubectl apply -f -

  # Publish a large chart that has no request metrics as an OCI artifact, and update staging before production
  kubectl clusterrollout render kyverno --chart kyverno/kyverno -n kyverno --stages env=staging,prod \\
    --push oci://registry.example.com/platform/kyverno --no-analysis

  # Update one pod in 10% of the clusters, then all pods in those clusters, then 50% of the clusters, then the rest
  kubectl clusterrollout render checkout -k overlays/prod -l env=prod --steps 10:5m:pods=1,10:5m,50:10m

  # Use other values in production than on all other clusters
  kubectl clusterrollout render checkout --chart ./chart -n shop --stages env=staging,prod \\
    --variant prod:env=prod:values-prod.yaml --variant default --output-file rollout.yaml

  # Let Flux install a chart that generates a password
  kubectl clusterrollout render grafana --helm-release --chart grafana/grafana -n web --stages env=staging,prod

  # Upgrade the chart of an existing file
  kubectl clusterrollout render --update rollout.yaml --version 3.5.0

  # Fail in CI if the file is out of date
  kubectl clusterrollout render --check rollout.yaml")]
    Render(Box<RenderArguments>),
    /// Preview a rollout without applying it
    ///
    /// Exits with 1 if a rollout is invalid, or would hold until an edit, a retry, a resume or a permission for an agent.
    /// Approvals, deployment windows, freezes, outages and spec.paused do not change the exit code.
    #[command(after_help = "Examples:
  # Show the steps and gates of the rollout in rollout.yaml
  kubectl clusterrollout plan -f rollout.yaml

  # Also show the queries of each gate
  kubectl clusterrollout plan -f rollout.yaml --verbose")]
    Plan(PlanArguments),
    /// Show what applying a file would change in a rollout and its payload
    ///
    /// Compares with the rollout on the hub, and needs no port-forward. Pulls artifacts with the credentials in your Docker
    /// configuration. To compare with what each cluster runs, use plan --diff.
    ///
    /// Exits with 0 if there are no differences, 1 if there are, and 2 on an error, as kubectl diff does.
    #[command(after_help = "Examples:
  # Validate a change and show its differences
  kubectl clusterrollout diff -f rollout.yaml

  # Show the differences with read-only access to the hub
  kubectl clusterrollout diff -f rollout.yaml --dry-run=client")]
    Diff(DiffArguments),
    /// Set the images of a rollout (set image)
    #[command(subcommand)]
    Set(SetCommand),
    /// Check the installation, the member clusters and the metric sources
    ///
    /// Checks versions, CRDs, the controller and its store, certificates, whether the members are reachable, and whether each
    /// Prometheus source has series for them. For the first 20 rollouts, shows what plan finds about each workload's
    /// request metrics. Changes nothing.
    ///
    /// Exits with 1 if a check failed or could not be performed. Warnings do not change the exit code.
    Check {
        #[command(flatten)]
        controller: ControllerOptions,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Print the versions of the plugin and the controller
    Version {
        /// Print only the version of the plugin, which needs no hub
        #[arg(long)]
        client: bool,
        #[command(flatten)]
        controller: ControllerOptions,
    },
    /// Explain what a rollout is waiting for and suggest next steps
    Explain {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
        name: String,
        #[command(flatten)]
        namespaces: Namespaces,
        /// Also print the Prometheus queries and the reports of further clusters
        #[arg(short, long)]
        verbose: bool,
    },
    /// View the run history of a rollout
    #[command(after_help = "Examples:
  # List the recent runs of the rollout checkout, newest first
  kubectl clusterrollout history checkout

  # View the details of run 3
  kubectl clusterrollout history checkout --run=3")]
    History {
        /// Name of the rollout. With --all or --run, the rollout may have been deleted
        #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
        name: String,
        #[command(flatten)]
        namespaces: Namespaces,
        /// Show the details of the run with this number, including its events and measurements
        #[arg(long, value_name = "NUMBER", conflicts_with = "all")]
        run: Option<i64>,
        /// With --run, also print the queries of failed metrics
        #[arg(long, requires = "run")]
        verbose: bool,
        /// List all retained runs, not only those that `undo` can restore
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        controller: ControllerOptions,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// List the changes that rollouts made to a cluster
    ///
    /// Lists updates, rollbacks and drift repairs with their authors, newest first, including those of deleted rollouts.
    /// Prints a warning if the list may be incomplete.
    #[command(after_help = "Examples:
  # List what changed on the cluster prod-eu in the last six hours
  kubectl clusterrollout changes --cluster prod-eu --since 6h")]
    Changes(ChangesArguments),
    /// Restore an earlier revision in the spec
    ///
    /// Writes the payload of that revision back into the spec of the rollout: its images, manifests or fields, along with
    /// its variants, overrides, health checks and version. The change is then rolled out like any other.
    ///
    /// In a queue or a pipeline, the default is to revert only the newest revision. The earlier runs continue.
    ///
    /// Fails if Argo CD or Flux sets the payload from Git. Revert the commit, or use rollback.
    #[command(after_help = format!("{ROLLBACK_COMPARISON}

Examples:
  # Roll back to the previous accepted revision
  kubectl clusterrollout undo checkout

  # Roll back to a specific revision
  kubectl clusterrollout undo checkout --to-revision=ccaf0e5"))]
    Undo {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
        name: String,
        #[command(flatten)]
        namespaces: Namespaces,
        #[command(flatten)]
        controller: ControllerOptions,
        #[command(flatten)]
        undo: UndoArguments,
    },
    /// Check whether an action is allowed in a namespace of the member clusters
    ///
    /// Prints yes, or prints no and exits with 1.
    #[command(after_help = "Examples:
  # Check whether you can deploy to the namespace shop
  kubectl clusterrollout can-i deploy shop

  # Check whether you can approve the rollout checkout
  kubectl clusterrollout can-i approve --rollout=checkout")]
    CanI(CanIArguments),
    /// Keep all rollouts from updating a cluster, as during maintenance
    ///
    /// Sets spec.cordoned on the MemberCluster, which requires get and patch on memberclusters. Runs continue without the
    /// cluster. Updates in progress, rollbacks and drift repair continue on it.
    ///
    /// Exits with 1 if Argo CD or Flux sets spec.cordoned from Git, because its next sync ends the cordon.
    #[allow(clippy::doc_markdown)] // This is help text, not Markdown.
    #[command(after_help = "Examples:
  # Leave prod-eu out of releases during its upgrade
  kubectl clusterrollout cordon prod-eu")]
    Cordon(ClusterNames),
    /// Let rollouts update a cordoned cluster again
    ///
    /// The cluster catches up with the releases that it has missed.
    Uncordon(ClusterNames),
    /// Resolve a member whose agent reaches another cluster, or the same cluster as another member
    ///
    /// A member is bound to the UID of its cluster's kube-system namespace. Rebinding discards the previous states and
    /// reports of the old cluster, and the new cluster gets the accepted revision of each rollout. For a member that needs
    /// no resolution, prints the cluster ID and changes nothing.
    #[command(after_help = "Examples:
  # Accept the cluster that was rebuilt under the name prod-eu
  kubectl clusterrollout rebind prod-eu

  # Declare that store-20, which was cloned from another member's disk, is a cluster of its own
  kubectl clusterrollout rebind store-20 --distinct

  # Leave a second name for the same cluster out of all rollouts
  kubectl clusterrollout rebind shop-node-1 --ignore")]
    Rebind(RebindArguments),
    /// Return the objects of a cluster to Helm and kubectl after its agent was removed
    ///
    /// Removes the assignments, labels and field managers of rollouts, and changes no value. An agent does this itself when a
    /// rollout is deleted, and reapplies the objects of a rollout that still exists. Needs permission to list all kinds in the member.
    /// Does not contact the hub.
    ///
    /// A workload with a pod canary gets the pod template of its old pods back, and its own strategy. Other objects of the
    /// canary's revision, such as its configuration, are not rolled back.
    #[command(after_help = "Examples:
  # Hand over the objects of all rollouts
  kubectl clusterrollout hand-over --member-context prod-eu

  # Finish the handover of a rollout that was deleted while the cluster was unreachable
  kubectl clusterrollout hand-over checkout --member-context prod-eu")]
    HandOver(HandOverArguments),
    /// Print the member chart values that an agent needs to apply the payloads of rollouts
    ///
    /// Warns if the values amount to cluster-admin. Pulls artifacts with the credentials in your Docker configuration.
    /// Does not contact the hub.
    #[command(after_help = "Examples:
  # Extend the permissions of the agents that enroll installed, for all rollouts in a directory
  kubectl clusterrollout permissions -f rollouts/ --contexts prod-eu,prod-us --apply

  # Extend the permissions of an agent that Helm installed
  kubectl clusterrollout permissions -f rollout.yaml --member-context prod-eu |
    helm upgrade rollout-member CHART --kube-context prod-eu -n rollout-system --reuse-values -f -

  # Print the values for all rollouts on the hub
  kubectl get csro -o yaml | kubectl clusterrollout permissions -f -")]
    Permissions(PermissionsArguments),
    /// Add clusters to the fleet, or re-enroll them.
    ///
    /// Creates the MemberCluster on the hub and installs the agent in the cluster, with a single-use token that the
    /// agent exchanges for a certificate. If one of several clusters fails, the others are still enrolled. Exits with 1
    /// after any error, and otherwise with 3 if an agent did not connect in time.
    #[allow(clippy::doc_markdown)] // This is help text, not Markdown.
    #[command(after_help = "Examples:
  # Enroll two kubeconfig contexts, with a label
  kubectl clusterrollout enroll --contexts prod-us-east,prod-us-west -l env=prod

  # Enroll the context eu as prod-eu, and let rollouts install charts in two namespaces
  kubectl clusterrollout enroll --contexts prod-eu=eu --permissions namespaces --namespaces shop,pay

  # Create the MemberCluster on the hub, and print the manifests to apply in the cluster
  kubectl clusterrollout enroll prod-eu")]
    Enroll(EnrollArguments),
    /// Port-forward to the dashboard (Ctrl-C to stop)
    Dashboard {
        /// Local port to listen on. Defaults to 8780, so that links can be shared, or to a free port if 8780 is in use
        #[arg(long)]
        port: Option<u16>,
        #[command(flatten)]
        controller: ControllerOptions,
    },
    /// Approve the stage or step that is waiting for approval
    #[command(after_help = "Examples:
  # Approve the rollout checkout, but only if it is still at step 2
  kubectl clusterrollout approve checkout --step=2

  # Approve the start of the stage prod for the revision that you reviewed
  kubectl clusterrollout approve checkout --stage=prod --step=0 --revision=ccaf0e5

  # List the revisions of a team that wait at the stage prod, and approve exactly those after a confirmation
  kubectl clusterrollout approve -l team=shop --stage=prod")]
    Approve {
        #[command(flatten)]
        selection: Selection,
        /// Only approve if the rollout is at this stage
        #[arg(long)]
        stage: Option<String>,
        /// Only approve if the rollout is still at this step. Steps start at 1 in each stage, and step 0 is the approval
        /// before a stage. Required to approve the current step before it waits for approval
        #[arg(long, value_parser = clap::value_parser!(i32).range(0..=33))]
        step: Option<i32>,
        /// The revision to approve: its version, or at least 7 characters of its hash. Required if several await approval.
        /// Only the hash guarantees that no other payload has replaced the reviewed one
        #[arg(long)]
        revision: Option<String>,
        #[command(flatten)]
        options: OptionalReason,
    },
    /// Abort a run and roll back the clusters that it updated
    #[command(after_help = format!("{ROLLBACK_COMPARISON}

Examples:
  # Abort the current run of the rollout checkout
  kubectl clusterrollout abort checkout --reason=INC-1234"))]
    Abort {
        #[command(flatten)]
        selection: Selection,
        /// The revision of the run: its version, or at least 7 characters of its hash. Required while an earlier run is in
        /// progress
        #[arg(long)]
        revision: Option<String>,
        #[command(flatten)]
        options: RequiredReason,
    },
    /// Reject a revision and roll it back, during its run or after it
    ///
    /// Rolls back every cluster that has the revision, without steps or pauses, and quarantines the revision. Repeating
    /// the command changes nothing. Requires the RBAC verb abort.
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
    Rollback {
        #[command(flatten)]
        selection: Selection,
        /// The revision to reject: its version, or at least 7 characters of its hash. Defaults to the revision in the spec.
        /// Required if that revision is queued or has not started, or if several are in progress
        #[arg(long)]
        revision: Option<String>,
        /// Confirm the rollback of a successful first installation of manifests, which deletes the objects that it created
        #[arg(long)]
        uninstall: bool,
        /// Roll back the rollouts with an image that contains this text, as get --image lists them. Names or a selector
        /// narrow the search. Refuses a rollback that may leave the image running
        #[arg(long, value_name = "TEXT", value_parser = parse_image_text)]
        #[arg(group = "rollouts", conflicts_with_all = ["revision", "uninstall"])]
        image: Option<String>,
        #[command(flatten)]
        options: RequiredReason,
        #[command(flatten)]
        controller: ControllerOptions,
    },
    /// Take an urgent revision past the queue, pauses and soaks
    ///
    /// A queued revision supersedes the current run. Health checks, failure budgets, approvals and dependencies still
    /// apply. Analysis Jobs are skipped. Other metrics are still measured, and a failure rolls back.
    /// Requires the RBAC verb expedite.
    #[command(after_help = "Examples:
  # Expedite a hotfix that has been applied to the rollout checkout
  kubectl clusterrollout expedite checkout --revision=ccaf0e5 --reason=INC-1234

  # Expedite the revisions in the specs of two rollouts, after a confirmation
  kubectl clusterrollout expedite catalog shipping --reason=INC-1234")]
    Expedite {
        #[command(flatten)]
        selection: Selection,
        /// The revision of the spec or of a run in progress: its version, or at least 7 characters of its hash. Defaults to
        /// the revision in the spec, after a confirmation
        #[arg(long)]
        revision: Option<String>,
        #[command(flatten)]
        options: RequiredReason,
    },
    /// Retry a rolled-back revision or the clusters that failed, or repair drift
    #[command(after_help = "Examples:
  # Release the quarantined revision and roll it out again
  kubectl clusterrollout retry checkout --reason=INC-1234

  # Retry the rollouts of a team that have failed, after a confirmation
  kubectl clusterrollout retry -l team=shop --reason=INC-1234")]
    Retry {
        #[command(flatten)]
        selection: Selection,
        /// Retry the clusters that failed to catch up to the accepted revision, instead of the revision in the spec
        #[arg(long)]
        catch_up: bool,
        /// The revision of the spec or of a run in progress: its version, or at least 7 characters of its hash. Required if
        /// several runs need a retry
        #[arg(long, conflicts_with = "catch_up")]
        revision: Option<String>,
        #[command(flatten)]
        options: RequiredReason,
    },
    /// Stop all rollouts from starting updates on some or all clusters
    ///
    /// Takes effect at once, also for updates that an unreachable cluster has not received yet. Updates in progress,
    /// rollbacks and drift repair continue.
    #[command(after_help = "Examples:
  # Freeze the production clusters until further notice
  kubectl clusterrollout freeze -l env=prod --reason=INC-1234

  # Freeze one namespace everywhere for two hours, except for expedited fixes
  kubectl clusterrollout freeze --all -n shop --for=2h --allow-expedite --reason=INC-1234

  # List the freezes
  kubectl clusterrollout freeze --list")]
    Freeze(FreezeArguments),
    /// End freezes. Never deletes another policy
    #[command(after_help = "Examples:
  # End one freeze
  kubectl clusterrollout unfreeze freeze-x7k2p

  # End the freezes that were created with this selector
  kubectl clusterrollout unfreeze -l env=prod")]
    Unfreeze(UnfreezeArguments),
    /// Pause one or many rollouts.
    ///
    /// Sets spec.paused to true. No new cluster updates are started, and the timer of the current step's pause stops.
    ///
    /// Exits with 1 if Argo CD or Flux sets spec.paused from Git, because its next sync ends the pause.
    Pause {
        #[command(flatten)]
        selection: Selection,
        /// Pause all rollouts
        #[arg(long, group = "rollouts", conflicts_with_all = ["names", "selector"])]
        all: bool,
    },
    /// Accept a hub that was restored from an older backup.
    ///
    /// Releases all rollouts that are on hold because of the restore.
    AcceptHub {
        /// Name of any rollout on the hub
        #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
        name: String,
        #[command(flatten)]
        options: RequiredReason,
    },
    /// Output the shell completion script for kubectl.
    ///
    /// To complete the kubectl-clusterrollout binary itself, run: source <(COMPLETE=bash kubectl-clusterrollout). Also
    /// supported: zsh, fish, elvish, powershell.
    Completion,
    /// Print completion candidates for kubectl
    #[command(hide = true)]
    Complete {
        /// The command line typed so far
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Resume a paused or held rollout
    ///
    /// If the rollout is paused, only removes spec.paused, even with --reason. Otherwise, ends a hold, which
    /// requires --reason. The holds after store loss and after a rejected revision end for all runs at once.
    Resume {
        #[command(flatten)]
        selection: Selection,
        /// Reason for resuming a rollout that is on hold (1 to 1024 characters)
        #[arg(long)]
        reason: Option<String>,
        /// The revision of the run: its version, or at least 7 characters of its hash. Required if several runs are on hold
        /// for reasons of their own, such as TrafficDropped
        #[allow(clippy::doc_markdown)] // This is help text, not Markdown.
        #[arg(long, requires = "reason")]
        revision: Option<String>,
        #[command(flatten)]
        wait: WaitOptions,
    },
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

/// Parses NAME or RESOURCE/NAME, where the resource may have a version and a group, as in kubectl.
fn parse_rollout_name(text: &str) -> Result<String, &'static str> {
    let (resource, name) = text.split_once('/').unwrap_or(("csro", text));
    let (kind, group) = resource.split_once('.').unwrap_or((resource, crds::GROUP));
    let is_rollout = matches!(kind.to_lowercase().as_str(), "csro" | "clusterscoperollout" | "clusterscoperollouts");
    if !is_rollout || group.trim_start_matches("v1alpha1.") != crds::GROUP || name.is_empty() || name.contains('/') {
        return Err("must be NAME or csro/NAME");
    }
    Ok(name.to_owned())
}

impl Command {
    /// Returns the name that a command about one rollout has been given, with its `--namespace`.
    pub(crate) fn named_rollout(&self) -> Option<(&str, &Namespaces)> {
        match self {
            Self::Explain { name, namespaces, .. }
            | Self::History { name, namespaces, .. }
            | Self::Undo { name, namespaces, .. }
            | Self::Set(SetCommand::Image { name, namespaces, .. })
            | Self::Wait { name: Some(name), namespaces, .. }
            | Self::Plan(PlanArguments { name: Some(name), namespaces, .. }) => Some((name, namespaces)),
            _ => None,
        }
    }
}

/// Arguments of `cordon` and `uncordon`.
#[derive(Debug, Args)]
pub(crate) struct ClusterNames {
    /// Names of the member clusters
    #[arg(add = ArgValueCandidates::new(member_names), required = true, value_name = "CLUSTER", value_parser = parse_dns_label)]
    pub names: Vec<String>,
}

/// Arguments of `get`.
#[derive(Debug, Args)]
pub(crate) struct GetArguments {
    /// Names of the rollouts. If omitted, all rollouts are listed
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name, value_name = "NAME")]
    pub names: Vec<String>,
    /// Select rollouts by label, such as team=shop
    #[arg(short = 'l', long, conflicts_with = "names")]
    pub selector: Option<String>,
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// List the images that contain this text, and the clusters that run them
    #[arg(long, value_name = "TEXT", value_parser = parse_image_text)]
    pub image: Option<String>,
    /// Watch for changes, as the watch command does
    #[arg(short, long, conflicts_with = "image")]
    pub watch: bool,
    /// List the rollouts of all namespaces, which is the default
    #[arg(short = 'A', long = "all-namespaces", conflicts_with = "namespaces")]
    _all_namespaces: bool,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: ListFormat,
    #[command(flatten)]
    pub controller: ControllerOptions,
}

/// Rejects a pattern such as `envoy*`, which would silently match nothing.
fn parse_image_text(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@".contains(&byte)) {
        return Err("must be part of an image reference, without wildcards");
    }
    Ok(text.to_owned())
}

/// The subcommands of `set`.
#[derive(Debug, Subcommand)]
pub(crate) enum SetCommand {
    /// Update the container images of a rollout, which starts a new run
    ///
    /// Changes spec.workload.images, and removes the version, commit and change-cause annotations of the previous revision.
    /// If a GitOps tool applies the rollout, change the file in Git instead.
    #[allow(clippy::doc_markdown)] // This is help text, not Markdown.
    #[command(after_help = "Examples:
  # Release v2 of the container app, and wait for the result
  kubectl clusterrollout set image checkout app=registry.example.com/checkout:v2
  kubectl clusterrollout status checkout

  # Set the image of every container that the rollout lists
  kubectl clusterrollout set image checkout '*=registry.example.com/checkout:v2'")]
    Image {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
        name: String,
        #[command(flatten)]
        namespaces: Namespaces,
        /// A container in spec.workload.images, or * for all of them, and its new image
        #[arg(required = true, value_name = "CONTAINER=IMAGE", value_parser = parse_image)]
        images: Vec<(String, String)>,
        /// Release although spec.overrides gives some clusters another image for one of these containers. Those clusters
        /// keep that image
        #[arg(long)]
        keep_overrides: bool,
    },
}

fn parse_image(text: &str) -> Result<(String, String), &'static str> {
    let parsed = parse_label(text).ok().filter(|(_, image)| !image.is_empty());
    parsed.ok_or("must be in the form CONTAINER=IMAGE")
}

/// Arguments of `plan`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("input").required(true).args(["name", "filename", "kustomize"])))]
#[command(mut_arg("namespaces", |flag| flag.conflicts_with_all(["filename", "kustomize"])))]
pub(crate) struct PlanArguments {
    /// Name of an existing rollout, such as one that was created paused
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name, conflicts_with_all = APPLY_FLAGS)]
    pub name: Option<String>,
    #[command(flatten)]
    pub namespaces: Namespaces,
    #[command(flatten)]
    pub files: Files,
    /// Show what would change on each group of clusters. Requires the deploy verb on the payload's namespaces
    #[arg(long)]
    pub diff: bool,
    /// Also print the queries of each gate
    #[arg(short, long)]
    pub verbose: bool,
    #[command(flatten)]
    pub controller: ControllerOptions,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// Arguments of `diff`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("input").required(true).args(["filename", "kustomize"])))]
pub(crate) struct DiffArguments {
    #[command(flatten)]
    pub files: Files,
    /// How to determine the result of applying the files
    #[arg(long, value_enum, default_value_t, value_name = "STRATEGY")]
    pub dry_run: DryRun,
    /// Pull artifacts over HTTP instead of HTTPS
    #[arg(long)]
    pub plain_http: bool,
    /// PEM file with additional CA certificates for the registry
    #[arg(long, value_name = "FILE", conflicts_with = "plain_http")]
    pub ca_file: Option<PathBuf>,
}

/// The value of `--dry-run`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum DryRun {
    /// The hub validates and merges the files. Requires the same permissions as kubectl apply
    #[default]
    Server,
    /// The files are neither validated nor merged. Requires only get on the rollouts
    Client,
}

/// The flags of [`Files`] that affect only the dry run.
const APPLY_FLAGS: [&str; 2] = ["server_side", "field_manager"];

/// The input files of `plan`, `diff` and `wait`. These flags are passed through to `kubectl apply`.
#[derive(Debug, Default, Args)]
pub(crate) struct Files {
    /// File, directory or URL that contains the rollout, or - for stdin. Can be repeated
    #[arg(short, long, value_name = "FILE")]
    pub filename: Vec<String>,
    /// Process a kustomization directory
    #[arg(short, long, value_name = "DIR")]
    pub kustomize: Option<String>,
    /// Process the directory used in -f, --filename recursively
    #[arg(short = 'R', long, requires = "filename")]
    pub recursive: bool,
    /// Assume a server-side apply
    #[arg(long)]
    pub server_side: bool,
    /// Take ownership of conflicting fields. Requires --server-side
    #[arg(long, requires = "server_side")]
    pub force_conflicts: bool,
    /// Name of the field manager that will apply the files, such as kustomize-controller or argocd-controller
    #[arg(long, value_name = "NAME")]
    pub field_manager: Option<String>,
}

/// Options for connecting to the controller's dashboard API.
#[derive(Debug, Args)]
pub(crate) struct ControllerOptions {
    /// URL of the exposed dashboard, which takes a hub token from `CLUSTERROLLOUT_TOKEN`. If omitted, a port-forward
    /// through the hub is used, which requires the pods/portforward permission
    #[arg(long = "controller", value_name = "URL", env = "CLUSTERROLLOUT_CONTROLLER")]
    pub url: Option<String>,
    /// Namespace of the controller on the hub. Detected by default
    #[arg(long = "controller-namespace", value_name = "NAME")]
    pub namespace: Option<String>,
    /// Port of the controller's dashboard listener
    #[arg(long = "controller-port", value_name = "PORT", default_value_t = 8080)]
    pub dashboard_port: u16,
}

/// Arguments of `can-i`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("scope").required(true).multiple(true).args(["namespaces", "kinds", "rollout"]))]
pub(crate) struct CanIArguments {
    /// The verb to check. deploy covers creating, updating, pausing and deleting rollouts. abort covers rollback
    #[arg(value_enum)]
    pub verb: Verb,
    /// Namespaces in the member clusters, or * for all namespaces
    #[arg(value_name = "NAMESPACE")]
    pub namespaces: Vec<String>,
    /// Cluster-scoped kind, such as storageclass.storage.k8s.io, or * for all kinds. Can be repeated
    #[arg(long = "kind", value_name = "KIND.GROUP")]
    pub kinds: Vec<String>,
    /// Check all namespaces and kinds that this rollout changes
    #[arg(long, value_name = "NAME", value_parser = parse_rollout_name)]
    pub rollout: Option<String>,
}

/// The RBAC verbs that apply to the scopes of a rollout.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Verb {
    Deploy,
    Approve,
    #[value(alias = "rollback")]
    Abort,
    Expedite,
    Retry,
    Resume,
}

impl Verb {
    /// Returns the verb as it appears in RBAC rules.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deploy => "deploy",
            Self::Approve => "approve",
            Self::Abort => "abort",
            Self::Expedite => "expedite",
            Self::Retry => "retry",
            Self::Resume => "resume",
        }
    }
}

/// Arguments of `permissions`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("member").multiple(true).args(["member_context", "member_kubeconfig"]))]
pub(crate) struct PermissionsArguments {
    /// File, directory or URL that contains rollouts, or - for stdin. Can be repeated
    #[arg(short, long, value_name = "FILE", required = true)]
    pub filename: Vec<String>,
    /// Also read the subdirectories of -f, or with --recursive=false, skip them. Required if one has rollouts
    #[arg(short = 'R', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub recursive: Option<bool>,
    /// File with existing chart values, which the output includes
    #[arg(long, value_name = "FILE", conflicts_with = "member")]
    pub values: Option<String>,
    /// Kubeconfig context of a member cluster, whose current permissions the output includes. With --apply, several
    /// comma-separated contexts
    #[arg(long, visible_alias = "contexts", value_name = "CONTEXT", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub member_context: Vec<String>,
    /// Path to the member cluster's kubeconfig file, if different from the hub's
    #[arg(long, value_name = "FILE")]
    pub member_kubeconfig: Option<PathBuf>,
    /// Grant the permissions instead of printing them. Only for a cluster that enroll set up
    #[arg(long, requires = "member", conflicts_with_all = ["values", "agentless"])]
    pub apply: bool,
    /// Print values for the remote agents in the hub chart
    #[arg(long, conflicts_with = "member")]
    pub agentless: bool,
    /// Pull artifacts over HTTP instead of HTTPS
    #[arg(long)]
    pub plain_http: bool,
    /// PEM file with additional CA certificates for the registry
    #[arg(long, value_name = "FILE", conflicts_with = "plain_http")]
    pub ca_file: Option<PathBuf>,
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

/// Arguments of `enroll`.
#[allow(clippy::doc_markdown)] // The field comments are help text, not Markdown.
#[derive(Debug, Args)]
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

/// Arguments of `render`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("existing").args(["update", "check"]).conflicts_with_all(["TargetOptions", "output_file"])))]
#[command(group(ArgGroup::new("target").required(true).multiple(true).args(["selector", "clusters", "stages", "update", "check"])))]
pub(crate) struct RenderArguments {
    /// Name of the rollout. Optional with --update and --check, if the file has only one
    #[arg(value_parser = parse_dns_label, required_unless_present = "existing")]
    pub name: Option<String>,
    /// Write a new rollout to this file instead of printing it, and record paths relative to the file
    #[arg(long, value_name = "FILE")]
    pub output_file: Option<PathBuf>,
    /// Render the rollout in this file again from its recorded source, and keep the rest of the file. A source flag
    /// replaces its recorded value, or adds to its recorded list. To change the clusters or the strategy, such as the steps, edit the file
    #[arg(long, value_name = "FILE")]
    pub update: Option<PathBuf>,
    /// Forget the recorded values files and --set flags, also of variants, so that only those of this command apply
    #[arg(long, requires = "existing")]
    pub reset_values: bool,
    /// Exit with code 1 if --update would change the payload or version in this file. Writes and pushes nothing
    #[arg(long, value_name = "FILE")]
    pub check: Option<PathBuf>,
    /// Commit to show with the revision. It stays in the file until the payload changes
    #[arg(long, value_name = "SHA")]
    pub commit: Option<String>,
    /// Set spec.forceConflicts, which takes over the fields that other field managers own on the clusters. An
    /// update without this flag keeps the field
    #[arg(long, conflicts_with = "check")]
    pub force_conflicts: bool,
    #[command(flatten)]
    pub source: RenderSource,
    #[command(flatten, next_help_heading = "Cluster options")]
    pub targets: TargetOptions,
}

#[derive(Debug, Args)]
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

/// The value of `--namespace`.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Namespaces {
    /// Only rollouts that change one of these comma-separated namespaces of the member clusters
    #[arg(short, long = "namespace", value_name = "NAMESPACE", value_delimiter = ',', value_parser = parse_dns_label)]
    pub namespaces: Vec<String>,
}

/// The clusters and stages of a rendered rollout.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TargetOptions {
    /// Select clusters by label. Supports KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY and !KEY, separated by commas
    #[arg(short = 'l', long, value_delimiter = ',')]
    pub selector: Vec<String>,
    /// Comma-separated names of clusters, in update order
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_dns_label, conflicts_with_all = ["selector", "stages"])]
    pub clusters: Vec<String>,
    /// Select the clusters that have one of these label values, with one stage per value, such as env=staging,prod.
    /// Without stages or steps, the rollout updates 10%, 50% and then all of the clusters
    #[arg(long, value_name = "KEY=VALUES", value_parser = parse_label)]
    pub stages: Option<(String, String)>,
    /// Comma-separated steps of the rollout or of each stage. WEIGHT is a percentage of the clusters, and pods=N updates
    /// only N pods in each of them. The default gate checks request metrics in each PAUSE, which defaults to --soak, or
    /// else to 5m. For example, 10:pods=1,10,50:15m updates one pod in 10% of the clusters, then all pods in those
    /// clusters, then 50% of the clusters with a 15m pause, and then the rest
    #[arg(long, value_name = "WEIGHT[:PAUSE][:pods=N]", value_delimiter = ',', conflicts_with = "strategy")]
    pub steps: Vec<String>,
    /// How long the default gate checks request metrics at the end of the rollout or of each stage. Defaults to the
    /// longest pause in --steps, or else to 5m
    #[arg(long, value_name = "DURATION", conflicts_with = "strategy")]
    pub soak: Option<Seconds>,
    /// Check only health, for workloads without request metrics. The rollout then pauses only as --steps and --soak say
    #[arg(long, conflicts_with = "strategy")]
    pub no_analysis: bool,
    /// Comma-separated stages that wait for a manual approval
    #[arg(long, value_name = "STAGES", value_delimiter = ',')]
    pub approval_before: Vec<String>,
    /// What happens when the payload changes during a run. With Pipeline, each stage can run another revision. Defaults
    /// to Supersede
    #[arg(long, value_name = "MODE", value_parser = ["Supersede", "Queue", "Pipeline"])]
    pub on_new_revision: Option<String>,
    /// Name of a shared strategy on the hub to reference, instead of writing steps or stages
    #[arg(long, value_name = "NAME", value_parser = parse_dns_label, conflicts_with_all = ["stages", "approval_before", "on_new_revision"])]
    pub strategy: Option<String>,
}

/// The flags of `render` that determine the payload. A rollout file records them in this form.
#[derive(Clone, Debug, Default, PartialEq, Args, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[command(group(ArgGroup::new("input").args(["chart", "kustomize", "path"])))]
#[command(group(ArgGroup::new("helm").multiple(true).conflicts_with_all(["kustomize", "path"])))]
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
pub(crate) struct RenderSource {
    /// Helm chart to render: a path, REPOSITORY/NAME or a URL, as for helm template. Requires --namespace
    #[arg(long)]
    pub chart: Option<String>,
    /// Kustomization directory or URL to render with kubectl kustomize
    #[arg(short, long, value_name = "DIR")]
    pub kustomize: Option<String>,
    /// Manifest file, or a directory whose .yaml, .yml and .json files are read
    #[arg(long)]
    pub path: Option<String>,
    /// Also read the subdirectories of --path, or with --recursive=false, skip them. Required if one has such files
    #[arg(short = 'R', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", conflicts_with_all = ["chart", "kustomize"])]
    pub recursive: Option<bool>,
    /// A separate render for the clusters that match SELECTOR, such as prod:env=prod:values-prod.yaml. With --chart, PATHS
    /// are additional values files, separated by commas. Otherwise it is an overlay, or a replacement for --path. Can be
    /// repeated. A cluster gets the first variant that matches, and the last one may have no selector
    #[arg(long = "variant", value_name = "NAME[:SELECTOR[:PATHS]]", value_parser = parse_variant)]
    pub variants: Vec<VariantSource>,
    /// Namespace of the Helm release, and of namespaced objects that have none
    #[arg(short, long, value_parser = parse_dns_label)]
    pub namespace: Option<String>,
    /// Add that Namespace to the payload
    #[arg(long)]
    pub create_namespace: bool,
    /// Comma-separated cluster-scoped kinds whose CRDs are not in the payload
    #[arg(long, value_name = "KIND[.GROUP]", value_delimiter = ',')]
    pub cluster_scoped: Vec<String>,
    /// Link to show with the revision. Defaults to the first entry in the chart's sources
    #[arg(long, value_name = "URL")]
    pub source_url: Option<String>,
    /// Additional arguments for helm template or kubectl kustomize
    #[arg(last = true, value_name = "ARGS", conflicts_with = "path")]
    pub args: Vec<String>,
    /// Roll out a Helm release through Flux instead of the chart's objects, so that the chart can have Secrets, random values and
    /// lookups. Requires a chart in a repository, and Flux in each cluster
    #[arg(long, help_heading = HELM_HEADING)]
    pub helm_release: bool,
    /// Comma-separated values that are not confidential although the chart writes them into a Secret, such as auth.username.
    /// --helm-release refuses any other such value, because the rollout would contain it
    #[arg(long, value_name = "PATHS", value_delimiter = ',', group = "helm", help_heading = HELM_HEADING)]
    pub public_values: Vec<String>,
    /// Name of the release. Defaults to the name of the rollout
    #[arg(long, value_name = "NAME", group = "helm", help_heading = HELM_HEADING)]
    pub release_name: Option<String>,
    /// URL of the chart repository
    #[arg(long, value_name = "URL", group = "helm", help_heading = HELM_HEADING)]
    pub repo: Option<String>,
    /// Version of the chart. Defaults to the recorded version, or else the latest
    #[arg(long, group = "helm", help_heading = HELM_HEADING)]
    pub version: Option<String>,
    /// Values file or URL. Can be repeated. With --update, it follows the recorded files, and overrides their values
    #[arg(short = 'f', long, value_name = "FILE", value_delimiter = ',', group = "helm", help_heading = HELM_HEADING)]
    pub values: Vec<String>,
    /// Set a value. Can be repeated. A value that names an image, such as image.tag, is recorded. Of any other,
    /// only the key is, so --update and --check need the flag again
    #[arg(long, value_name = "KEY=VALUE", group = "helm", help_heading = HELM_HEADING)]
    pub set: Vec<String>,
    /// Kubernetes version that the chart sees. Defaults to the version that Helm was built for
    #[arg(long, value_name = "VERSION", group = "helm", help_heading = HELM_HEADING)]
    pub kube_version: Option<String>,
    /// Additional API versions that the chart sees, such as monitoring.coreos.com/v1. Can be repeated
    #[arg(long, value_name = "VERSIONS", group = "helm", help_heading = HELM_HEADING)]
    pub api_versions: Vec<String>,
    /// Omit the chart's crds directory
    #[arg(long, group = "helm", help_heading = HELM_HEADING)]
    pub skip_crds: bool,
    /// Publish the objects as an OCI artifact, which the rollout references by digest. Uses the credentials in the
    /// Docker configuration
    #[arg(long, value_name = "oci://HOST/REPOSITORY[:TAG]", help_heading = ARTIFACT_HEADING)]
    pub push: Option<String>,
    /// Push over HTTP instead of HTTPS
    #[arg(long, help_heading = ARTIFACT_HEADING)]
    pub plain_http: bool,
    /// PEM file with additional CA certificates for the registry
    #[arg(long, value_name = "FILE", conflicts_with = "plain_http", help_heading = ARTIFACT_HEADING)]
    pub ca_file: Option<String>,
    /// The flags whose values are not recorded, such as `--set password`.
    #[arg(skip)]
    pub required_flags: Vec<String>,
}

const HELM_HEADING: &str = "Helm options";
const ARTIFACT_HEADING: &str = "Artifact options";

/// The value of one `--variant` flag.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct VariantSource {
    pub name: String,
    /// A label selector in the syntax of kubectl. Empty for the default variant.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub selector: String,
    /// Values files, or one overlay or directory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
}

fn parse_variant(text: &str) -> Result<VariantSource, String> {
    // Only the paths, which may be URLs, can contain a colon.
    let mut parts = text.splitn(3, ':');
    let name = parse_dns_label(parts.next().unwrap_or_default()).map_err(|error| format!("the name {error}"))?;
    let selector = parts.next().unwrap_or_default().to_owned();
    let paths = parts.next().unwrap_or_default().split_terminator(',').map(str::to_owned).collect();
    // A file name is also a valid label key, and would silently select nothing.
    if text.matches(':').count() == 1 && std::path::Path::new(&selector).exists() {
        return Err(format!("{selector} is a path, not a selector; for a default variant, use {name}::{selector}"));
    }
    Ok(VariantSource { name, selector, paths })
}

fn parse_dns_label(text: &str) -> Result<String, String> {
    let is_valid = crds::is_dns_label(text);
    if is_valid {
        Ok(text.to_owned())
    } else {
        Err("must be at most 63 lowercase alphanumeric characters or '-', and must start and end with an alphanumeric character".to_owned())
    }
}

fn parse_label(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(key, _)| !key.is_empty());
    parts
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or_else(|| "must be in the form KEY=VALUE".to_owned())
}

/// Arguments of `undo`.
#[derive(Debug, Args)]
pub(crate) struct UndoArguments {
    /// The revision to roll back to: its version, or at least 7 characters of its hash. Defaults to the revision that is in
    /// progress ahead of the spec's, or else to the last accepted one that differs from the spec
    #[arg(long, value_name = "REVISION")]
    pub to_revision: Option<String>,
    /// Allow a quarantined revision. It is rolled out only after a retry
    #[arg(long, requires = "to_revision")]
    pub quarantined: bool,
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

/// Arguments of an action that requires a reason.
#[derive(Debug, Args)]
pub(crate) struct RequiredReason {
    /// Reason to record with the action (1 to 1024 characters)
    #[arg(long)]
    pub reason: String,
    #[command(flatten)]
    pub wait: WaitOptions,
}

/// Options for waiting for an action and printing its outcome.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WaitOptions {
    /// Seconds to wait for the outcome. Zero means do not wait. Exits with 1 if the action is rejected, and with 3 if
    /// it is still pending, in which case it may be applied later
    #[arg(long = "wait", value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(0..=MAX_WAIT_SECONDS))]
    pub wait_seconds: u64,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// Arguments of `changes`.
#[derive(Debug, Args)]
pub(crate) struct ChangesArguments {
    /// Name of the member cluster
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(member_names))]
    pub cluster: String,
    /// List the changes that were reported within this period, such as 30m, 6h or 7d
    #[arg(long, value_name = "DURATION", default_value = "6h")]
    pub since: Seconds,
    /// Maximum number of changes to list (1 to 5000)
    #[arg(long, value_name = "NUMBER", default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..=5000))]
    pub limit: u16,
    #[command(flatten)]
    pub controller: ControllerOptions,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// Output format of `get`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum ListFormat {
    /// Human-readable table
    #[default]
    Table,
    /// Table that also shows the waiting message and who expedited the run
    Wide,
    /// Resource names only
    Name,
    Json,
    Yaml,
}

/// Output format of all other commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable output
    #[default]
    Table,
    Json,
    Yaml,
}

fn rollout_names() -> Vec<CompletionCandidate> {
    list_names("clusterscoperollouts")
}

fn member_names() -> Vec<CompletionCandidate> {
    list_names("memberclusters.rollout.example.com")
}

/// Returns the names of all objects of a resource, or nothing if the hub does not respond quickly.
fn list_names(resource: &str) -> Vec<CompletionCandidate> {
    let kubectl_arguments = ["get", resource, "--output=name", "--request-timeout=2s"];
    let output = process::Command::new("kubectl")
        .args(kubectl_arguments)
        .output()
        .map(|output| output.stdout)
        .unwrap_or_default();
    let text = String::from_utf8_lossy(&output).into_owned();
    text.lines().filter_map(|line| Some(CompletionCandidate::new(line.split_once('/')?.1.to_owned()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn command_definition_is_valid() {
        <Arguments as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn selection_is_never_all_rollouts_by_accident() {
        let is_valid = |line: &str| parse(&format!("kubectl-clusterrollout {line}")).is_ok();
        for line in ["pause a b", "pause --all", "resume -l a=b", "abort a b -y --reason r"] {
            assert!(is_valid(line), "{line}");
        }
        for line in ["pause", "pause -y", "pause --selector=", "pause a --all", "pause a -l b", "resume --all"] {
            assert!(!is_valid(line), "{line}");
        }
    }

    #[test]
    fn actions_share_one_selection_and_get_follows_kubectl() {
        let is_valid = |line: &str| parse(&format!("cr {line}")).is_ok();
        for verb in ["approve", "expedite", "resume", "retry", "abort", "rollback"] {
            let accepts = |selection: &str| is_valid(&format!("{verb} --reason r {selection}"));
            assert!(accepts("a b") && accepts("-l a=b -n shop,pay -y"), "{verb}");
            assert!(!accepts("-y") && !accepts("a -l a=b") && !accepts("-n shop"), "{verb}");
        }
        for line in ["rollback --image a --reason r", "rollback --image a -l b --reason r", "list -A", "get a --watch"]
        {
            assert!(is_valid(line), "{line}");
        }
        assert!(!is_valid("pause --all -l a"));
    }

    #[test]
    fn resource_prefix_is_accepted_as_in_kubectl() {
        for text in ["a.b", "csro/a.b", "ClusterScopeRollout/a.b", "clusterscoperollouts.rollout.example.com/a.b"] {
            assert_eq!(parse_rollout_name(text).unwrap(), "a.b");
        }
        for text in ["", "csro/", "deployment/a", "csro.other.io/a", "csro/a/status"] {
            assert!(parse_rollout_name(text).is_err(), "{text}");
        }
    }

    #[test]
    fn namespace_is_accepted_only_where_it_filters() {
        let parse_with_namespace = |line: &str| parse(&format!("cr {line} -n shop"));
        for line in ["explain a", "history a", "undo a", "set image a b=c", "wait a", "plan a"] {
            assert_eq!(parse_with_namespace(line).unwrap().command.named_rollout().unwrap().0, "a");
        }
        for line in ["get", "get -w", "watch", "pause --all", "rollback --image a --reason r"] {
            assert!(parse_with_namespace(line).is_ok(), "{line}");
        }
        for line in ["unfreeze --all", "wait -f a", "plan -k a", "diff -f a", "changes --cluster a", "check", "get -A"]
        {
            assert!(parse(&format!("cr {line}")).is_ok() && parse_with_namespace(line).is_err(), "{line}");
        }
    }

    #[test]
    fn rule_44_disruptive_actions_require_a_reason() {
        for verb in ["abort", "retry", "rollback", "expedite --revision ccaf0e5"] {
            let error = parse(&format!("kubectl-clusterrollout {verb} checkout")).unwrap_err().to_string();
            assert!(error.contains("--reason"), "{error}");
            assert!(parse(&format!("kubectl-clusterrollout {verb} checkout --reason bad")).is_ok());
        }
        assert!(parse("kubectl-clusterrollout retry checkout --catch-up --reason repaired").is_ok());
        assert!(parse("kubectl-clusterrollout approve checkout --step 1").is_ok());
    }

    #[test]
    fn enroll_accepts_a_valid_name_and_labels() {
        let parsed = parse("kubectl-clusterrollout enroll prod-eu --member-context eu -l env=prod -l tier=").unwrap();
        let labels = [("env", "prod"), ("tier", "")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert!(matches!(parsed.command, Command::Enroll(arguments) if arguments.labels == labels));
    }

    #[test]
    fn enroll_rejects_invalid_names_and_labels() {
        for line in [
            "enroll",
            "enroll a --contexts b",
            "enroll a --no-agent --permissions images",
            "enroll Prod_EU",
            "enroll prod-eu -l env",
            "enroll prod-eu -l =prod",
        ] {
            assert!(parse(&format!("kubectl-clusterrollout {line}")).is_err(), "{line}");
        }
    }

    #[test]
    fn render_needs_a_target_or_an_existing_file() {
        let is_valid = |flags: &str| parse(&format!("kubectl-clusterrollout render {flags}")).is_ok();
        for flags in ["--update a", "web --check a --version 1 --set a=b", "web -k a -l env --output-file a"] {
            assert!(is_valid(flags), "{flags}");
        }
        for flags in ["web -k a", "-k a -l env", "--update a --check a", "--check a -l env", "web -k a -l env -f a"] {
            assert!(!is_valid(flags), "{flags}");
        }
    }

    #[test]
    fn rule_80_variant_has_a_name_a_selector_and_paths() {
        let variant = parse_variant("prod:env in (a,b),!edge:a.yaml,https://example.com/b.yaml").unwrap();
        assert_eq!([variant.name, variant.selector], ["prod", "env in (a,b),!edge"]);
        assert_eq!(variant.paths, ["a.yaml", "https://example.com/b.yaml"]);
        assert_eq!(parse_variant("base"), Ok(VariantSource { name: "base".into(), ..VariantSource::default() }));
        assert!(parse_variant("env=prod:a.yaml").is_err());
        assert!(parse_variant("base:Cargo.toml").is_err());
    }

    #[test]
    fn plan_requires_either_a_name_or_files() {
        assert!(parse("kubectl-clusterrollout plan checkout --controller http://127.0.0.1:1").is_ok());
        for files in ["-f rollout.yaml", "-f a.yaml -f b.yaml", "-R -f dir", "-k dir", "-f - --server-side"] {
            assert!(parse(&format!("kubectl-clusterrollout plan {files}")).is_ok(), "{files}");
        }
        assert!(parse("kubectl-clusterrollout plan -k dir -f rollout.yaml").is_err());
        assert!(parse("kubectl-clusterrollout plan").is_err());
        assert!(parse("kubectl-clusterrollout plan checkout -f rollout.yaml").is_err());
    }

    #[test]
    fn global_flags_are_accepted_after_the_subcommand() {
        let arguments = parse("kubectl-clusterrollout get -o json --context prod --as alice --as-group sre").unwrap();
        assert_eq!(arguments.connection.context.as_deref(), Some("prod"));
        assert_eq!(arguments.connection.as_groups, ["sre"]);
        assert!(matches!(arguments.command, Command::Get(GetArguments { output: ListFormat::Json, .. })));
    }

    #[test]
    fn quarantined_flag_requires_an_explicit_revision() {
        assert!(parse("kubectl-clusterrollout undo checkout --to-revision 7a --quarantined").is_ok());
        assert!(parse("kubectl-clusterrollout undo checkout --quarantined").is_err());
    }

    #[test]
    fn wait_and_step_are_range_checked() {
        assert!(parse("kubectl-clusterrollout approve checkout --wait 3600").is_ok());
        assert!(parse("kubectl-clusterrollout approve checkout --wait 3601").is_err());
        assert!(parse("kubectl-clusterrollout approve checkout --step 34").is_err());
        assert!(parse("kubectl-clusterrollout approve checkout --stage prod --step 0").is_ok());
    }
}
