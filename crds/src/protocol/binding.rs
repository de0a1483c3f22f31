//! The binding of a member's name to one cluster (rule 53).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The `MemberCluster` annotation that holds the member's binding, as "NAME/SERIAL/ID" with an optional "/distinct" or
/// "/ignored". It outlives a lost store and is part of a hub backup. A value with a higher serial rebinds the member.
pub const BINDING_ANNOTATION: &str = "rollout.example.com/binding";
/// The header in which an agent presents its binding with each request, as "SERIAL/ID".
pub const BINDING_HEADER: &str = "rollout-binding";
/// The `MemberCluster` condition that reports whether the member's agent reaches the member's own cluster.
pub const BOUND_CONDITION: &str = "Bound";
/// The `ConfigMap` in the agent's namespace that stores the highest fences, and their [`ClusterOwner`] as `owner`.
pub const FENCES_CONFIG_MAP: &str = "cluster-agent-fences";
/// The key within that `ConfigMap`. All fences share one key, because an object's kind, namespace and name can exceed the
/// maximum key length.
pub const FENCES_KEY: &str = "fences.json";
/// The maximum length of a cluster ID, in bytes. API servers generate UIDs of 36.
const MAX_CLUSTER_ID_BYTES: usize = 64;

/// The binding of a MemberCluster to one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Binding {
    /// Identifies the binding, and increases each time the MemberCluster is rebound or recreated. It is the Unix time
    /// of the binding in milliseconds, or 0 if no agent has connected yet.
    pub serial: i64,
    /// The UID of the cluster's kube-system namespace. Empty if the agent cannot read it.
    #[serde(default, rename = "clusterID", skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub cluster_id: String,
}

/// Whether a member may share its cluster ID with another member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BindingMode {
    /// A second member with the same ID is a duplicate.
    #[default]
    Exclusive,
    /// An operator has declared the cluster to be a clone, which differs from other clusters with its ID.
    Distinct,
    /// An operator has confirmed that the member is a duplicate. Rollouts leave it out for as long as it is one.
    Ignored,
}

impl Binding {
    /// Returns whether no agent has connected yet.
    pub fn is_unset(&self) -> bool {
        self.serial == 0
    }

    /// Returns whether the cluster ID is empty, or is safe to use in headers, annotations and suggested commands.
    pub fn is_valid_id(id: &str) -> bool {
        id.len() <= MAX_CLUSTER_ID_BYTES && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    }

    /// Returns whether an assignment with this binding may be applied to the cluster with the given ID, which is empty
    /// if it cannot be read.
    pub fn allows(&self, cluster_id: &str) -> bool {
        self.cluster_id.is_empty() || self.cluster_id == cluster_id
    }

    /// Parses "SERIAL/ID".
    pub fn parse(text: &str) -> Option<Self> {
        let (serial, id) = text.split_once('/').filter(|(_, id)| Self::is_valid_id(id))?;
        Some(Self { serial: serial.parse().ok().filter(|serial| *serial > 0)?, cluster_id: id.to_owned() })
    }

    /// Returns the value of [`BINDING_ANNOTATION`].
    pub fn to_annotation(&self, member: &str, mode: BindingMode) -> String {
        format!("{member}/{self}{}", mode.suffix())
    }

    /// Parses the value of [`BINDING_ANNOTATION`]. Returns `None` if it was copied from another member.
    pub fn from_annotation(member: &str, value: &str) -> Option<(Self, BindingMode)> {
        let value = value.strip_prefix(member)?.strip_prefix('/')?;
        let modes = [BindingMode::Distinct, BindingMode::Ignored, BindingMode::Exclusive];
        modes.into_iter().find_map(|mode| Some((Self::parse(value.strip_suffix(mode.suffix())?)?, mode)))
    }
}

impl std::fmt::Display for Binding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.serial, self.cluster_id)
    }
}

impl BindingMode {
    fn suffix(self) -> &'static str {
        match self {
            Self::Exclusive => "",
            Self::Distinct => "/distinct",
            Self::Ignored => "/ignored",
        }
    }
}

/// The body of `POST /v1/bind`, with which an agent asks whether it may act on the cluster that it reaches. The response
/// is the member's [`Binding`], 412 if the agent must not act, or 503 if the leader has not decided yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BindRequest {
    /// The agent's member.
    pub member: String,
    /// The UID of the cluster's kube-system namespace. Empty if the agent may not read it.
    #[serde(rename = "clusterID")]
    pub cluster_id: String,
    /// The member that last managed the cluster. Set only if the ID is empty, so that a duplicate is still noticed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<ClusterOwner>,
}

/// The member that manages a cluster, as recorded in that cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterOwner {
    /// The name of the member.
    pub member: String,
    /// The serial of the member's binding.
    pub serial: i64,
}
