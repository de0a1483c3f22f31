//! `ClusterScopeRollout`: the progressive delivery of one change across a fleet of clusters.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::canary::Canary;
use super::duration::{deadline_schema, duration_schema, min_ready_schema};
use super::payload::substitution::variables_schema;
use super::payload::{Content, OnNewRevision, Payload};
use crate::{
    Analysis, Artifact, ClusterScopeRolloutStatus, ClusterSelector, HealthCheckExpr, InlineManifests, IntOrPercent,
    Manifests, Override, RevisionInfo, Seconds, Stage, Variant, Workload, short_sha256,
};

/// The desired state of a rollout: the change, the target clusters and the rollout strategy.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "rollout.example.com",
    version = "v1alpha1",
    kind = "ClusterScopeRollout",
    plural = "clusterscoperollouts",
    shortname = "csro",
    category = "clusterrollout-api",
    status = "ClusterScopeRolloutStatus",
    derive = "PartialEq",
    doc = "A ClusterScopeRollout delivers one change to a fleet of clusters in steps. It updates a few clusters first and continues only while they stay healthy.",
    validation = Rule::new("size(self.metadata.name) <= 63").message("metadata.name must be at most 63 characters").reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.spec.dependsOn) || self.spec.dependsOn.all(one, one.name != self.metadata.name)").message("a rollout cannot depend on itself").reason(Reason::FieldValueInvalid).field_path(".spec.dependsOn"),
    validation = Rule::new("!has(self.spec.workload) || !has(oldSelf.status) || !has(oldSelf.status.deployedScopes)").message("workload cannot be set on a rollout that had manifests; create another rollout").reason(Reason::FieldValueInvalid).field_path(".spec.workload"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.versionSummary", description = "Version of the latest run or, after a rollback, the running version"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "Current phase of the rollout"),
    printcolumn(name = "Stage", type_ = "string", json_path = ".status.stage", description = "Name of the current stage"),
    printcolumn(name = "Step", type_ = "string", json_path = ".status.stepSummary", description = "Current step and total number of steps, including any implicit final step"),
    printcolumn(name = "Weight", type_ = "integer", json_path = ".status.weight", description = "Percentage of clusters that the current step may update"),
    printcolumn(name = "Updated", type_ = "string", json_path = ".status.healthySummary", description = "Clusters that are updated to the revision and healthy, out of all planned clusters"),
    printcolumn(name = "Waiting", type_ = "string", json_path = ".status.waitingOn.reason", description = "Reason that the rollout is waiting"),
    printcolumn(name = "Revision", type_ = "string", json_path = ".status.revision", description = "Hash of the payload", priority = 1),
    printcolumn(name = "Queued", type_ = "string", json_path = ".status.queuedRevision", description = "Revision that starts after the current run", priority = 1),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.waitingOn.message", description = "Details about why the rollout is waiting", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(has(self.targetClusters) && size(self.targetClusters) > 0) || has(self.clusterSelector) || (has(self.rolloutStrategy) && has(self.rolloutStrategy.stages))").message("at least one of targetClusters or clusterSelector is required, unless rolloutStrategy has stages").reason(Reason::FieldValueRequired).field_path(".targetClusters"))]
#[x_kube(validation = Rule::new("!has(oldSelf.workload) || has(self.workload)").message("workload cannot be removed once set; delete the rollout instead").reason(Reason::FieldValueRequired).field_path(".workload"))]
#[x_kube(validation = Rule::new("!has(self.workload) || !has(self.manifests) || size(self.manifests) == 0").message("workload and manifests are mutually exclusive").reason(Reason::FieldValueInvalid).field_path(".manifests"))]
#[x_kube(validation = Rule::new("!has(oldSelf.manifests) || size(oldSelf.manifests) == 0 || has(self.artifact) || has(self.manifests)").message("manifests cannot be removed once set; to delete the objects, set manifests: []; to keep them, delete the rollout").reason(Reason::FieldValueRequired).field_path(".manifests"))]
#[x_kube(validation = Rule::new("!has(self.overrides) || self.overrides.all(one, !has(one.images)) || has(self.workload)").message("workload is required when an override sets images").reason(Reason::FieldValueRequired).field_path(".workload"))]
#[x_kube(validation = Rule::new("!has(self.overrides) || self.overrides.all(one, !has(one.jsonPatch)) || has(self.artifact) || (has(self.manifests) && size(self.manifests) > 0)").message("manifests is required when an override sets jsonPatch").reason(Reason::FieldValueRequired).field_path(".manifests"))]
#[x_kube(validation = Rule::new("!has(self.overrides) || !has(self.workload) || self.overrides.all(one, !has(one.images) || (has(self.workload.images) && one.images.all(container, container in self.workload.images)))").message("overrides may only set images for containers that are listed in workload.images").reason(Reason::FieldValueInvalid).field_path(".overrides"))]
#[x_kube(validation = Rule::new("!has(self.artifact) || (!has(self.workload) && (!has(self.manifests) || size(self.manifests) == 0))").message("artifact is mutually exclusive with workload and manifests; if undo set the other field, use kubectl replace").reason(Reason::FieldValueInvalid).field_path(".artifact"))]
#[x_kube(validation = Rule::new("!has(oldSelf.artifact) || has(self.artifact) || has(self.manifests)").message("artifact cannot be removed once set; to delete the objects, set manifests: []; to keep them, delete the rollout").reason(Reason::FieldValueRequired).field_path(".artifact"))]
#[x_kube(validation = Rule::new("!has(self.variants) || size(self.variants) == 0 || has(self.artifact) || (has(self.manifests) && size(self.manifests) > 0)").message("variants require manifests or artifact; to vary images, use overrides").reason(Reason::FieldValueInvalid).field_path(".variants"))]
#[x_kube(validation = Rule::new("has(self.rolloutStrategy) != has(self.strategyRef)").message("exactly one of rolloutStrategy and strategyRef is required").reason(Reason::FieldValueInvalid).field_path(".rolloutStrategy"))]
pub struct ClusterScopeRolloutSpec {
    /// The names of the `MemberCluster` objects to update, in order, so the first ones are the canaries. Clusters
    /// selected by clusterSelector follow, ordered by name. If a named `MemberCluster` does not exist, the rollout
    /// waits (reason TargetMissing). Names must be unique. At most 512; use clusterSelector for larger fleets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 512), inner(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")), extend("x-kubernetes-list-type" = "atomic"))]
    #[x_kube(validation = Rule::new("self.all(a, self.exists_one(b, a == b))").message("cluster names must be unique").reason(Reason::FieldValueDuplicate))]
    pub target_clusters: Vec<String>,
    /// Selects clusters by the labels of their `MemberCluster`, in addition to those in targetClusters. If neither field
    /// is set, the rollout selects the clusters of the stages in rolloutStrategy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_selector: Option<ClusterSelector>,
    /// The images or other fields to change in one existing object in each cluster. Changing it starts a new run.
    /// Mutually exclusive with manifests. If neither is set, the rollout is accepted and waits (reason NoPayload).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<Workload>,
    /// The objects to apply to each cluster with server-side apply. Missing objects are created. An object that is
    /// removed from the list is pruned if the rollout created it. Any kind that the agents are permitted to write is
    /// allowed (see manifests in the agent chart's values). A Secret must be empty and of type Opaque or
    /// kubernetes.io/tls; it is created if absent, and never changed or deleted. Each object needs apiVersion, kind,
    /// metadata.name and, for namespaced kinds, metadata.namespace, and may appear only once. Changing the list starts
    /// a new run. An empty list deletes all objects, including adopted ones, after a user has confirmed that
    /// (reason DeletionUnconfirmed). Mutually exclusive with workload. At most 100 objects, at most 192 KiB as JSON and 8 MiB of memory
    /// when parsed. Helm and Argo CD hooks without an install or upgrade event, such as delete, rollback and test
    /// hooks, are never applied. The Accepted condition lists them. Install and upgrade hooks run in weight order, once
    /// per cluster and run. A rollback or a drift repair runs no hook and undoes none.
    #[serde(default, skip_serializing_if = "InlineManifests::is_unset")]
    #[schemars(length(max = 100), extend("x-kubernetes-list-type" = "atomic"))]
    pub manifests: InlineManifests,
    /// An OCI artifact with the objects to apply, for payloads that are too large for manifests. Publish it with kubectl
    /// clusterrollout render --push or with flux push artifact. The objects are treated like those in manifests. Only
    /// the hub reads the registry, and a rollback never does. Changing the digest starts a new run. Mutually
    /// exclusive with workload and manifests. 1 to 1000 objects, at most 8 MiB as JSON and 4 MiB compressed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact: Option<Artifact>,
    /// Different renders of the manifests or the artifact for different clusters, such as one per values file or overlay.
    /// A cluster gets the first variant that matches it: the objects that list its name in their annotation
    /// rollout.example.com/variants, and those without that annotation. kubectl clusterrollout render --variant writes
    /// both. No run starts while a selected cluster matches no variant (reason VariantMissing). A relabeled cluster changes
    /// its variant once its new stage admits the revision. A variant that no cluster has passed goes through the steps and
    /// approvals of that stage. Variants are part of the payload. At most 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "atomic"))]
    #[x_kube(validation = Rule::new("self.all(a, self.exists_one(b, a.name == b.name))").message("variant names must be unique").reason(Reason::FieldValueInvalid))]
    pub variants: Vec<Variant>,
    /// Whether to take ownership of conflicting fields from other field managers, as kubectl apply --server-side
    /// --force-conflicts does. If false, a cluster with a conflict is left unchanged and Rejected, with a message that
    /// names the field and manager. Applies only to manifests. This field is not part of the payload, so changing it
    /// does not start a run. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_conflicts: bool,
    /// Custom health checks, written in CEL. Use them for kinds that have no built-in check, or to replace a built-in
    /// check. They apply only to manifests and workload.set. An invalid expression prevents the run from starting.
    /// Health checks are part of the payload, so changing them starts a new run. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "atomic"))]
    pub health_check_exprs: Vec<HealthCheckExpr>,
    /// Per-cluster overrides of the payload. Each one applies to the clusters that match its clusterSelector, and
    /// either replaces images listed in workload.images or patches one object in manifests. If several match the same
    /// cluster and container or object, the last one wins. A cluster's labels are evaluated when it is assigned the
    /// revision, so later label changes take effect with the next revision. Overrides are part of the payload, so
    /// changing them starts a new run. At most 32 entries and 8 KiB as JSON.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "atomic"))]
    pub overrides: Vec<Override>,
    /// Variables with a value per cluster, by name, for example `MIRROR: "{{annotations.mirror}}"`. A value is text that
    /// can contain `{{cluster}}`, `{{labels.KEY}}` and `{{annotations.KEY}}`, which refer to the `MemberCluster`. It
    /// replaces `${NAME}` in images and in the strings of workload.set, manifests, artifact and overrides. Undeclared
    /// variables are left unchanged. Variables are not allowed in apiVersion, kind, metadata.name, metadata.namespace,
    /// map keys, paths or hook annotations. A cluster that lacks a value is not updated (reason PlaceholderUnresolved).
    /// Values are resolved when a cluster is assigned the revision, so later changes to the `MemberCluster` take effect
    /// with the next revision. This field is part of the payload, so changing it starts a new run. Names consist of
    /// letters, digits and underscores. At most 32 entries and 4 KiB as JSON.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "variables_schema")]
    pub substitute: BTreeMap<String, String>,
    /// How the change progresses across the clusters. Exactly one of rolloutStrategy and strategyRef is required.
    /// Changing the stages, steps, soak or order starts a new run of the same revision. That run touches no updated
    /// cluster, keeps unchanged stages passed, and restarts the current stage. Limits and deadlines apply to the
    /// current run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout_strategy: Option<RolloutStrategySpec>,
    /// The RolloutStrategy to follow instead of an inline rolloutStrategy. A run pins the strategy when it starts.
    /// Setting or changing the reference during a run starts the revision again from the first stage, and pending
    /// approvals stay pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy_ref: Option<StrategyReference>,
    /// The metrics that are measured on each updated cluster, and their success conditions. If unset, the
    /// controller's default gate applies, which requires a request success rate of at least 99.5%. Changing it starts a
    /// new run of the same revision, which repeats the stages that use it and touches no updated cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub analysis: Option<Analysis>,
    /// The rollouts that must succeed first. A run starts only when each of them has succeeded with the revision that it
    /// had when this payload was set, or with a later one. With onNewRevision: Pipeline, each stage instead waits until that
    /// revision has passed the dependency's stage of the same name, or has succeeded. A dependency never delays a rollback or a return to the
    /// accepted revision. At most 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub depends_on: Vec<Dependency>,
    /// How failed clusters are rolled back.
    #[serde(default)]
    pub rollback: Rollback,
    /// Whether the rollout is paused. A paused rollout starts no new updates, and the timer of the current pause stops
    /// and keeps its remaining time. Drift repair and rollbacks continue. A rollout that is created paused only plans
    /// and observes. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Whether drift is repaired after the rollout has Succeeded, by reapplying images that another field manager has
    /// changed. If false, drift is then only reported, as state Drifted in status.clusters. Regardless of this field,
    /// drift is always repaired during a run, so that the analysis measures the intended revision, and is only reported
    /// in phases RolledBack and Failed. Repair stops if another field manager changes the image three times within an
    /// hour (state Contended). After a success, drift that is not repaired has the waiting reason Drifted, and kubectl
    /// clusterrollout retry repairs it. Defaults to true.
    #[serde(default = "default_enforce", skip_serializing_if = "is_default_enforce")]
    pub enforce: bool,
    /// The number of earlier runs to retain in addition to the latest one, with their outcomes and payloads, for
    /// kubectl clusterrollout history and kubectl clusterrollout undo. The oldest runs are removed first, but the last
    /// successful run is always retained. 1 to 100. Defaults to 20.
    #[serde(default = "default_history_limit", skip_serializing_if = "is_default_history_limit")]
    #[schemars(range(min = 1, max = 100))]
    pub revision_history_limit: i32,
}

/// A reference to a RolloutStrategy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StrategyReference {
    /// The metadata.name of the RolloutStrategy.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
}

impl ClusterScopeRollout {
    /// Returns what happens when the payload changes during a run. For a referenced strategy, the status has the value.
    pub fn on_new_revision(&self) -> OnNewRevision {
        let pinned = self.status.as_ref().and_then(|status| Some(status.strategy.as_ref()?.on_new_revision));
        pinned.or(self.spec.rollout_strategy.as_ref().map(|inline| inline.on_new_revision)).unwrap_or_default()
    }
}

/// A reference to a rollout that must succeed first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Dependency {
    /// The metadata.name of the ClusterScopeRollout.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
}

fn default_enforce() -> bool {
    true
}

#[allow(clippy::trivially_copy_pass_by_ref)] // Signature required by serde.
fn is_default_enforce(enforce: &bool) -> bool {
    *enforce
}

const DEFAULT_HISTORY_LIMIT: i32 = 20;

fn default_history_limit() -> i32 {
    DEFAULT_HISTORY_LIMIT
}

#[allow(clippy::trivially_copy_pass_by_ref)] // Signature required by serde.
fn is_default_history_limit(limit: &i32) -> bool {
    *limit == DEFAULT_HISTORY_LIMIT
}

/// How a change progresses across the clusters.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "rollout.example.com",
    version = "v1alpha1",
    kind = "RolloutStrategy",
    plural = "rolloutstrategies",
    shortname = "rostrat",
    category = "clusterrollout-api",
    derive = "PartialEq",
    doc = "A RolloutStrategy is a strategy that rollouts reference in strategyRef, and that a RolloutPolicy can require. A run pins its strategy when it starts, so editing or deleting a strategy does not affect a run in progress.",
    validation = Rule::new("self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 63").message("metadata.name must be a DNS label of at most 63 characters").reason(Reason::FieldValueInvalid),
    printcolumn(name = "Generation", type_ = "integer", json_path = ".metadata.generation", description = "Generation that a new run pins"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(type(self.minReadySeconds) in [int] ? int(self.minReadySeconds) : self.minReadySeconds == '1d' ? 86400 : duration(self.minReadySeconds).getSeconds()) < (type(self.progressDeadlineSeconds) in [int] ? int(self.progressDeadlineSeconds) : self.progressDeadlineSeconds == '1d' ? 86400 : duration(self.progressDeadlineSeconds).getSeconds())").message("minReadySeconds must be less than progressDeadlineSeconds").reason(Reason::FieldValueInvalid).field_path(".minReadySeconds"))]
#[x_kube(validation = Rule::new("has(self.canary) != has(self.stages)").message("exactly one of canary and stages is required").reason(Reason::FieldValueInvalid))]
pub struct RolloutStrategySpec {
    /// The canary steps and the final soak, as a single stage that has all clusters. Mutually exclusive with stages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// The groups of clusters to update, in order, such as staging and then production. A cluster belongs to the first
    /// stage that matches it. Selected clusters that match no stage form an implicit last stage named unmatched. A
    /// run that fails is rolled back in all stages. Mutually exclusive with canary. 1 to 16 stages, at most 32 KiB as
    /// JSON.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16), extend("x-kubernetes-list-type" = "atomic"))]
    #[x_kube(validation = Rule::new("self.all(a, self.exists_one(b, a.name == b.name))").message("stage names must be unique").reason(Reason::FieldValueInvalid))]
    pub stages: Vec<Stage>,
    /// What happens when the payload changes during a run. Supersede: a new run replaces the current one and starts
    /// from the first stage. Queue: the current run finishes with the strategy and analysis that it had when the payload
    /// changed, and then the newest payload starts. Pipeline: each stage runs one revision at a time, and then takes
    /// the newest one that has passed all earlier stages. Use Queue or Pipeline if releases are more frequent than a run
    /// is long. A return to the accepted revision is never queued. A run that has stopped because clusters fail, are slow or
    /// have lost their requests is always superseded, because the new payload may be the fix. Defaults to Supersede.
    #[serde(default)]
    pub on_new_revision: OnNewRevision,
    /// The order in which clusters are updated, and how updates are spread across failure domains such as regions. By
    /// default, the clusters in targetClusters are updated in the listed order, followed by the selected clusters
    /// ordered by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<WaveOrder>,
    /// The maximum number of clusters that can be updating (assigned but not yet healthy) at the same time. The value
    /// is an absolute number of at least 1, or a percentage of the clusters planned up to the current step, rounded up.
    /// With stages, it is the default for each stage. Defaults to "10%".
    #[serde(default = "default_max_concurrency")]
    pub max_concurrency: IntOrPercent,
    /// The maximum number of clusters that can fail without failing the run. A failed cluster is rolled back
    /// individually and immediately. If more clusters fail than this, or no cluster is healthy, every updated cluster
    /// is rolled back. The value is an absolute number, or a percentage of the clusters planned up to the current step,
    /// rounded down. With stages, it is the default for each stage, and each stage counts its own failures. Defaults to
    /// 0, so the first failure rolls back the run.
    #[serde(default = "default_max_failures")]
    #[schemars(extend("minimum" = 0, "pattern" = "^(100|[1-9]?[0-9])%$"))]
    pub max_failures: IntOrPercent,
    /// The maximum number of clusters in started waves that can be unreachable without putting the run on hold.
    /// Unreachable clusters do not count toward maxFailures. The run does not wait for them; their update is deferred
    /// until they are reachable again. The value is an absolute number, or a percentage of the clusters planned up to
    /// the current step, rounded down. Defaults to 0, so the first unreachable cluster puts the run on hold.
    #[serde(default = "default_max_failures")]
    #[schemars(extend("minimum" = 0, "pattern" = "^(100|[1-9]?[0-9])%$"))]
    pub max_unreachable: IntOrPercent,
    /// The maximum time for which a cluster's update or rollback may make no progress, as seconds or a string such as
    /// 10m. As in a Deployment, each replaced pod restarts this time. A cluster that exceeds it has failed. It also limits the recovery from a
    /// disruption later in the run, such as scaling, a node drain, an eviction or a restart. 1s to 24h. Defaults to 10m.
    #[serde(default = "default_progress_deadline")]
    #[schemars(schema_with = "deadline_schema")]
    pub progress_deadline_seconds: Seconds,
    /// The time for which a cluster that was healthy in the run can be unhealthy before it fails, as seconds or a string
    /// such as 5m. It applies when a container cannot start or a pod stops being ready, and when the pods do not reveal the cause. If pods are
    /// only pending, starting, restarting or being replaced, progressDeadlineSeconds applies instead. 1s to 24h.
    /// Defaults to 1m.
    #[serde(default = "default_unhealthy_grace_period")]
    #[schemars(schema_with = "deadline_schema")]
    pub unhealthy_grace_period_seconds: Seconds,
    /// The minimum time that a cluster must be continuously healthy before it counts as healthy, as seconds or a string
    /// such as 1m. Until then it counts as updating. This time counts toward progressDeadlineSeconds and must be less than it.
    /// Defaults to 5s, which catches a container that has no readiness probe and exits at once.
    #[serde(default = "default_min_ready")]
    #[schemars(schema_with = "min_ready_schema")]
    pub min_ready_seconds: Seconds,
}

/// The order in which selected clusters are updated, and the concurrency limit per failure domain. Clusters in
/// targetClusters always come first, in the listed order. Within one step, a cluster that reports sooner can go first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.priorityLabel) || has(self.spreadBy)").message("at least one of priorityLabel or spreadBy is required").reason(Reason::FieldValueRequired))]
#[x_kube(validation = Rule::new("!has(self.maxPerDomain) || has(self.spreadBy)").message("maxPerDomain requires spreadBy, which defines the failure domains").reason(Reason::FieldValueInvalid).field_path(".maxPerDomain"))]
pub struct WaveOrder {
    /// The key of a MemberCluster label whose integer value is the cluster's priority. Clusters with lower values are
    /// updated first. Clusters with a missing or non-integer value are updated last. By default, all clusters have the
    /// same priority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 317),
        regex(pattern = r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$")
    )]
    pub priority_label: Option<String>,
    /// The key of a MemberCluster label that identifies the failure domain, for example topology.kubernetes.io/region.
    /// Clusters of equal priority are taken from the domains in round-robin order, and one cluster per domain is saved
    /// for last, so that no early wave contains an entire domain. Clusters without the label form a separate domain. By
    /// default, failure domains are ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 317),
        regex(pattern = r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$")
    )]
    pub spread_by: Option<String>,
    /// The maximum number of clusters per failure domain that can be updating at the same time, in addition to the
    /// maxConcurrency limit. The value is an absolute number of at least 1, or a percentage of the rollout's clusters
    /// in that domain, rounded up. It does not apply to rollbacks. By default, there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_domain: Option<IntOrPercent>,
}

/// How failed clusters are rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rollback {
    /// Whether rollbacks are automatic. A cluster fails if it misses its progress deadline, or if it is unhealthy for
    /// its grace period after having been healthy. Automatic: a failed cluster is rolled back to its previous state, and
    /// every updated cluster is rolled back when maxFailures is exceeded. Manual: nothing is rolled back, and the run
    /// stays on hold until the clusters are healthy or the payload changes. Defaults to Automatic.
    #[serde(default)]
    pub mode: RollbackMode,
    /// Whether a cluster whose success rate or request duration has failed is updated again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<ClusterRetry>,
    /// The maximum number of clusters that can be rolling back at the same time. The value is an absolute number of at
    /// least 1, or a percentage of the updated clusters, rounded up. Defaults to "100%".
    #[serde(default = "default_rollback_concurrency")]
    pub max_concurrency: IntOrPercent,
    /// How long the analysis continues after a run has succeeded, as seconds or a string such as 90s, 15m or 7d. A
    /// failed query or a matching alert in that time rolls back every cluster and quarantines the revision. With mode
    /// Manual, and for the first revision of manifests, the failure is only reported. The window ends early when the next
    /// revision succeeds. At most 30d. Defaults to 0, so the analysis ends with the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "duration_schema")]
    pub window: Option<Seconds>,
}

/// Whether failed clusters are rolled back automatically.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RollbackMode {
    /// The controller rolls clusters back as soon as they fail.
    #[default]
    Automatic,
    /// The controller does not roll back, and the run is put on hold.
    Manual,
}

/// What happens when the success rate or the request duration fails on at most half of the updated clusters, while another one
/// passes. Once: only the failing clusters are rolled back, and each is updated again after five healthy minutes. No step ends
/// before it has passed, and its second failure rolls back all clusters. Never: any failure rolls back all clusters. There is
/// no retry if most clusters without the revision fail too, with mode Manual, in an expedited run, for manifests with hooks,
/// for a pod canary whose step already allows more pods, or after a success. Defaults to Once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ClusterRetry {
    /// The cluster is rolled back alone and updated a second time, unless the failure points to the revision.
    #[default]
    Once,
    /// The failure rolls back all clusters.
    Never,
}

/// The defaults of all fields, with neither `canary` nor `stages`.
impl Default for RolloutStrategySpec {
    fn default() -> Self {
        Self {
            canary: None,
            stages: Vec::new(),
            on_new_revision: OnNewRevision::default(),
            order: None,
            max_concurrency: default_max_concurrency(),
            max_failures: default_max_failures(),
            max_unreachable: default_max_failures(),
            progress_deadline_seconds: default_progress_deadline(),
            unhealthy_grace_period_seconds: default_unhealthy_grace_period(),
            min_ready_seconds: default_min_ready(),
        }
    }
}

impl Default for Rollback {
    fn default() -> Self {
        Self {
            mode: RollbackMode::default(),
            retry: None,
            max_concurrency: default_rollback_concurrency(),
            window: None,
        }
    }
}

fn default_max_concurrency() -> IntOrPercent {
    IntOrPercent::Percent(10)
}

fn default_max_failures() -> IntOrPercent {
    IntOrPercent::Count(0)
}

fn default_rollback_concurrency() -> IntOrPercent {
    IntOrPercent::Percent(100)
}

fn default_min_ready() -> Seconds {
    Seconds(5)
}

fn default_unhealthy_grace_period() -> Seconds {
    Seconds(60)
}

fn default_progress_deadline() -> Seconds {
    Seconds(600)
}

impl Payload {
    /// Returns the payload of a spec, or `None` if the spec has nothing to deliver.
    pub fn from_spec(spec: &ClusterScopeRolloutSpec) -> Option<Self> {
        let content = match (&spec.workload, &spec.artifact) {
            (Some(workload), _) => workload.content(),
            (None, Some(artifact)) if spec.manifests.is_empty() => Content::Manifests(Manifests::of_artifact(artifact)),
            (None, _) if spec.manifests.is_unset() => return None,
            (None, _) => Content::Manifests(Manifests::of(&spec.manifests)),
        };
        let health_check_exprs = match &content {
            Content::Images(_) => Vec::new(),
            Content::Manifests(_) | Content::Fields(_) => spec.health_check_exprs.clone(),
        };
        Some(Self {
            content,
            overrides: spec.overrides.clone(),
            health_check_exprs,
            substitute: spec.substitute.clone(),
            variants: spec.variants.clone(),
            info: RevisionInfo::default(),
        })
    }
}

/// Returns the hash of an entire spec as this release deserializes it, as 32 hexadecimal digits.
pub fn spec_hash(spec: &ClusterScopeRolloutSpec) -> String {
    // Earlier releases omitted an empty list. Another hash for the same generation would count as a restored hub (rule 43).
    if spec.manifests.is_empty() && !spec.manifests.is_unset() {
        return spec_hash(&ClusterScopeRolloutSpec { manifests: InlineManifests::default(), ..spec.clone() });
    }
    // Serializing plain data cannot fail.
    short_sha256(&serde_json::to_string(spec).unwrap_or_default())
}
