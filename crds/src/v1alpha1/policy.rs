//! `RolloutPolicy`: the requirements of a platform team for the rollouts that update its clusters.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::duration::positive_duration_schema;
use crate::{ClusterSelector, Seconds};

/// The label that marks a policy as a freeze, with the value `true`.
pub const FREEZE_LABEL: &str = "rollout.example.com/freeze";
/// The annotation that names the user who created a freeze, or who set a rollout's payload.
pub const AUTHOR_ANNOTATION: &str = "rollout.example.com/author";

/// The clusters and namespaces that a policy selects, and what it requires there.
#[derive(Clone, Debug, Default, PartialEq, Eq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "rollout.example.com",
    version = "v1alpha1",
    kind = "RolloutPolicy",
    plural = "rolloutpolicies",
    shortname = "ropol",
    category = "clusterrollout-api",
    derive = "PartialEq",
    doc = "A RolloutPolicy restricts how and when rollouts update the clusters and namespaces that it selects. All matching policies apply, and no policy blocks a rollback.",
    validation = Rule::new("self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 63").message("metadata.name must be a DNS label of at most 63 characters").reason(Reason::FieldValueInvalid),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct RolloutPolicySpec {
    /// Selects clusters by the labels of their MemberCluster. By default, the policy selects all clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_selector: Option<ClusterSelector>,

    /// The namespaces in the selected clusters. The policy matches a payload that changes or prunes an object in one of
    /// them, or a cluster-scoped object. At most 256. By default, the policy matches every payload.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 256), inner(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")), extend("x-kubernetes-list-type" = "set"))]
    pub namespaces: Vec<String>,

    /// The names of the RolloutStrategy objects, one of which a rollout must reference in strategyRef. 1 to 32. By
    /// default, any strategy is allowed, including an inline one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 32), inner(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")), extend("x-kubernetes-list-type" = "set"))]
    pub allowed_strategies: Vec<String>,

    /// Whether an expedited run may skip anything on the selected clusters. Every matching policy must allow it.
    /// Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_expedite: bool,

    /// The times at which updates may start. If there are Allow windows, one of them must be active. No Deny window may
    /// be active. At most 32. By default, updates may start at any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "atomic"))]
    pub windows: Vec<DeploymentWindow>,
}

/// A RolloutPolicy that matches a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MatchedPolicy {
    /// The name of the RolloutPolicy.
    #[schemars(length(max = 253))]
    pub name: String,
    /// A human-readable summary of what the policy requires.
    #[schemars(length(max = 512))]
    pub requirements: String,
}

/// A recurring period (schedule and duration), or a single one (start, end or both).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.schedule) == has(self.duration)").message("schedule and duration must be set together").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("!has(self.schedule) || !(has(self.start) || has(self.end))").message("set either schedule and duration, or start and end").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("has(self.schedule) || !has(self.timeZone)").message("timeZone requires schedule; write start and end with an offset, such as 2027-12-24T00:00:00+01:00").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("!has(self.start) || !has(self.end) || self.start < self.end").message("end must be after start").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("!has(self.schedule) || self.schedule.matches('^ *(@[a-z]+|[^ ]+( +[^ ]+){4}) *$')").message("schedule must have five fields (minute, hour, day of month, month and day of week), such as 0 9 * * 1-4").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("!has(self.timeZone) || timestamp('2026-01-01T00:00:00Z').getHours(self.timeZone) >= 0").message("timeZone must be an IANA time zone, such as Europe/Berlin").reason(Reason::FieldValueInvalid))]
pub struct DeploymentWindow {
    /// Whether updates may start during the window (Allow) or not (Deny). Deny takes precedence.
    pub kind: WindowKind,

    /// The start times of a recurring window, as a cron expression with five fields, for example `0 9 * * 1-4`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub schedule: Option<String>,

    /// The length of a recurring window, as seconds or a string such as 90m or 7h. 1s to 30d. This is elapsed time,
    /// also across a daylight saving change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "positive_duration_schema")]
    pub duration: Option<Seconds>,

    /// The IANA time zone of the schedule, for example Europe/Berlin. Defaults to UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,

    /// The start of a single window, in RFC 3339 format. By default, the window has already started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxLength" = 40))]
    pub start: Option<Time>,

    /// The end of a single window, in RFC 3339 format. By default, the window never ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxLength" = 40))]
    pub end: Option<Time>,

    /// The reason for the window, which is shown to users whose rollouts wait. At most 256 characters.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 256))]
    pub description: String,
}

/// Whether updates may start during a window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum WindowKind {
    /// Updates may start only during an Allow window.
    Allow,
    /// No update starts.
    #[default]
    Deny,
}
