//! The requests and responses of `/api/v1/replay`, through which `replay` reads a Prometheus source of the hub.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::QueryLanguage;

/// The response of `GET /api/v1/replay/source`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplaySource {
    /// The name of the source.
    pub name: String,
    /// The label that identifies a cluster.
    pub cluster_label: String,
    /// The namespace label that is tried before the well-known ones.
    pub namespace_label: String,
    /// The pod label that goes with it.
    pub pod_label: String,
    /// The language of its queries.
    pub query_language: QueryLanguage,
    /// The hub's default gate, as the decision core serializes it.
    pub default_gate: serde_json::Value,
}

/// The request of `POST /api/v1/replay/query`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayQuery {
    /// The name of a configured source.
    pub source: String,
    /// The query.
    pub query: String,
    /// The evaluation time, or the end of `range`, in Unix milliseconds.
    pub at_millis: i64,
    /// Makes this a range query.
    #[serde(default)]
    pub range: Option<ReplayRange>,
}

/// The evaluation times of a range query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayRange {
    /// The first one, in Unix milliseconds.
    pub start_millis: i64,
    /// The seconds between two of them, at least 1.
    pub step_seconds: i64,
}

type Labels = BTreeMap<String, String>;

/// The response of `POST /api/v1/replay/query`. Values are strings, because JSON has no NaN or infinity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ReplayOutput {
    /// The series of an instant query.
    Vector(Vec<(Labels, String)>),
    /// A number without labels.
    Scalar(String),
    /// The series of a range query, each with its (Unix seconds, value).
    Range(Vec<(Labels, Vec<(f64, String)>)>),
    /// The source returned no result.
    Failed(ReplayFailure),
}

/// Why a source returned no result. It omits the messages that can name the source's servers, files or Secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ReplayFailure {
    /// The query timed out.
    Timeout,
    /// The source returned this HTTP status.
    Http(u16),
    /// The connection failed.
    Unreachable,
    /// The source rejected the query, with this message.
    BadQuery(String),
    /// The response exceeds this number of bytes.
    TooLarge(usize),
    /// The response has warnings, which usually mean partial data.
    Warning,
    /// The response is not in the Prometheus API format.
    InvalidResponse,
    /// Other queries used up the source's concurrency limit.
    Busy,
    /// The settings, certificates or credentials of the source are unusable.
    Misconfigured,
}
