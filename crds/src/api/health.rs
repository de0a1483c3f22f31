//! The responses of `GET /api/v1/health` and `GET /api/v1/sources`, which `check` and `version` read.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The period in which a certificate is valid, in Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateValidity {
    /// The start of the period.
    pub not_before: u64,
    /// The end of the period.
    pub not_after: u64,
}

/// The state of one controller replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ControllerHealth {
    /// The release of the controller.
    pub version: String,
    /// The ID of the replica that responded.
    pub replica: String,
    /// The ID of the leader, if the replica knows one.
    pub leader: Option<String>,
    /// The error of a linearizable read, which needs a quorum. Unset if the read succeeded.
    pub store_error: Option<String>,
    /// Names both formats if the store has a newer one than the replica can read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newer_format: Option<String>,
    /// The number of store records that cannot be decoded.
    #[serde(default)]
    pub unreadable_records: usize,
    /// The keys of the first few.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable_keys: Vec<String>,
    /// Why a replica cannot write, by its ID. An external store has the ID "etcd".
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unwritable_replicas: BTreeMap<String, String>,
    /// Which side queries Prometheus, unless a rollout chooses.
    #[serde(default)]
    pub measured_from: crate::MeasuredFrom,
    /// The replica's own certificate.
    pub certificate: Option<CertificateValidity>,
    /// When the replicas or the members have no valid CA any more, in Unix seconds.
    pub ca_not_after: Option<u64>,
    /// The certificates that in-cluster agents have reported, by member.
    pub member_certificates: BTreeMap<String, CertificateValidity>,
    /// The [`crate::AgentInfo::privileged_namespaces`] of each member that has any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub privileged_namespaces: BTreeMap<String, Vec<String>>,
}

/// Whether a Prometheus source has series for the members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SourceHealth {
    /// The name of the source.
    pub name: String,
    /// The label that identifies a member in this source.
    pub cluster_label: String,
    /// Whether the default gate selects series in this source by that label.
    pub needs_cluster_label: bool,
    /// The result of the queries.
    pub data: SourceData,
}

/// The result of querying a source for the values of its cluster label.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum SourceData {
    /// The source was not queried, for this reason.
    Skipped(String),
    /// A query failed with this error.
    Failed(String),
    /// The source responded.
    Found {
        /// The number of members that have series.
        matched: usize,
        /// The members that have none.
        missing: Vec<String>,
        /// Up to 100 values that name no member. The empty string stands for series without the label.
        other_values: Vec<String>,
    },
}
