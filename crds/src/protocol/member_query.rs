//! Queries that an agent runs in its cluster on behalf of the leader, and their results.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Check, Verdict};

/// A batch of queries from the leader to one member. It has only queries that the agent's [`crate::AgentInfo`]
/// supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberQuery<Q = ProviderQuery> {
    /// A globally unique ID, which is returned with the results.
    pub id: String,
    /// Identifies the rollouts that share a concurrency limit for queries to Prometheus.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tenant: String,
    /// The evaluation time of all queries, in milliseconds since the Unix epoch.
    pub at_millis: i64,
    /// The timeout in milliseconds. Later results are discarded.
    pub timeout_millis: u64,
    /// The queries, with placeholders already substituted. At most 64.
    pub queries: Vec<Q>,
}

impl<Q> MemberQuery<Q> {
    /// Converts each query of the batch.
    pub fn map<T>(self, convert: impl FnMut(Q) -> T) -> MemberQuery<T> {
        let Self { id, tenant, at_millis, timeout_millis, queries } = self;
        MemberQuery { id, tenant, at_millis, timeout_millis, queries: queries.into_iter().map(convert).collect() }
    }
}

/// A query for one of an agent's providers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ProviderQuery {
    /// A query for the member's Prometheus.
    Metric(String),
    /// A query for requests by outcome. The result is that of [`crate::RequestOutcome::count_requests`]. Needs
    /// [`crate::OUTCOMES_API_LEVEL`].
    #[serde(rename_all = "camelCase")]
    Requests {
        /// The query.
        by_outcome: String,
    },
    /// A query whose series are wanted for their labels. The result is that of [`QueryResult::of_labels`].
    #[serde(rename_all = "camelCase")]
    Labels {
        /// The query.
        labels_of: String,
    },
    /// A check.
    Check(Box<Check>),
    /// Reads a workload. The result is `Finished` with its images by container as JSON, which is `null` if it does not exist.
    Images(Box<crate::AssignedWorkload>),
    /// Checks a payload for `plan`, and changes nothing. The result is `Finished` with a [`PayloadFinding`] as JSON.
    Payload(Box<PayloadQuery>),
}

/// What a planned rollout would change in a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PayloadQuery {
    /// Only the images of a workload or `CronJob`.
    Images {
        /// The workload.
        object: crate::ObjectRef,
        /// The name of the rollout.
        rollout: String,
        /// The member's new images by container.
        images: BTreeMap<String, String>,
    },
    /// Fields of any object.
    #[serde(rename_all = "camelCase")]
    Fields {
        /// The object.
        #[serde(flatten)]
        object: crate::ObjectRef,
        /// The name of the rollout.
        #[serde(default)]
        rollout: String,
        /// The fields and their values.
        #[serde(default)]
        set: Vec<crate::FieldValue>,
        /// Whether the rollout has its own health check for the object.
        #[serde(default)]
        has_health_check: bool,
        /// The progress deadline.
        #[serde(default)]
        deadline_seconds: i64,
    },
    /// Manifests, each as the JSON of its [`crate::permissions::RequiredPermissions::outline`].
    Manifests(Vec<String>),
}

/// An agent's answer to a [`PayloadQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PayloadFinding {
    /// The agent may apply the manifests.
    Allowed,
    /// Like `Allowed`, but these workloads cannot have a pod canary, for these reasons.
    NoPodCanary(Vec<(crate::ObjectRef, String)>),
    /// The agent would reject the payload with this message.
    Denied(String),
    /// Like `Denied`, unless the live roles or namespaces make the permission unnecessary.
    MaybeDenied(String),
    /// The object does not exist.
    Missing,
    /// The object exists.
    Found {
        /// The containers whose images the payload can set.
        containers: Vec<String>,
        /// `NAMESPACE/NAME` of the release, if the Helm CLI manages the object.
        release: Option<String>,
        /// The message of `ManagedByGitOps`, if Argo CD or Flux is known to revert the change.
        conflict: Option<String>,
        /// Why the update to the new images cannot have a pod canary.
        obstacle: Option<String>,
    },
}

/// The body of `POST /v1/samples`. The response is 204, even if the leader is no longer waiting for the results.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberQueryResponse {
    /// The member that ran the queries.
    pub member: String,
    /// The ID of the [`MemberQuery`].
    pub id: String,
    /// One result per query, in the same order.
    pub results: Vec<QueryResult>,
}

/// The result of one call to a provider. Only values and verdicts are evidence (rule 27).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "kind", content = "is")]
pub enum QueryResult {
    /// The values of the series, 0 to 1000 of them. In JSON they are strings, because of "NaN" and "inf".
    Values(#[serde(with = "as_strings")] Vec<f64>),
    /// The labels of up to 64 series. They explain why a gate finds no series, and are never evidence for a verdict.
    Labels(Vec<BTreeMap<String, String>>),
    /// A check has started and has no result yet. The text describes its state.
    Running(String),
    /// A check has ended with this verdict and evidence, or a dry run or cancellation is done.
    Finished(Verdict, String),
    /// The pod of a check has failed or cannot start.
    Diagnosed(Diagnosis),
    /// The query or the configuration is wrong, for this reason.
    Failed(String),
    /// Like `Failed`, but the cause is an outage, so the same call can succeed later.
    Unavailable(String),
}

/// Why the pod of a check has failed or cannot start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// The final verdict. Unset while the pod can still start.
    pub verdict: Option<Verdict>,
    /// The human-readable cause.
    pub message: String,
    /// The pod, if there is one.
    pub evidence: Option<Box<crate::PodEvidence>>,
}

impl QueryResult {
    /// The result of a dry run or a cancellation that succeeded.
    pub const DONE: Self = Self::Finished(Verdict::Pass, String::new());

    /// Returns [`Self::Labels`] for the first series, with at most 48 labels each, whose names and values have at most 100 characters.
    pub fn of_labels(series: impl IntoIterator<Item = BTreeMap<String, String>>) -> Self {
        let shorten = |text: String| crate::truncate_middle(&text, 100);
        let limit = |labels: BTreeMap<_, _>| {
            labels.into_iter().take(48).map(|(name, value)| (shorten(name), shorten(value))).collect()
        };
        Self::Labels(series.into_iter().take(64).map(limit).collect())
    }

    /// Returns the values of a metric query, or the reason why there are none.
    pub fn values(&self) -> Result<&[f64], &str> {
        match self {
            Self::Values(values) => Ok(values),
            Self::Failed(reason) | Self::Unavailable(reason) => Err(reason),
            Self::Labels(_) | Self::Running(_) | Self::Finished(..) | Self::Diagnosed(_) => {
                Err("the provider returned no values")
            }
        }
    }

    /// Returns the first value of a metric query, unless there is none or it is not finite.
    pub fn first_number(&self) -> Option<f64> {
        self.values().ok()?.first().copied().filter(|value| value.is_finite())
    }
}

mod as_strings {
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(values: &[f64], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(values.iter().map(f64::to_string))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<f64>, D::Error> {
        Vec::<String>::deserialize(deserializer)?.iter().map(|text| text.parse().map_err(de::Error::custom)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nan_and_infinity_round_trip_through_json() {
        let result = QueryResult::Values(vec![0.1, f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1e300]);
        let decoded: QueryResult = serde_json::from_str(&serde_json::to_string(&result).unwrap()).unwrap();
        let values = decoded.values().unwrap();
        assert!(values[1].is_nan());
        assert_eq!((values[0], values[2], values[3], values[4]), (0.1, f64::INFINITY, f64::NEG_INFINITY, 1e300));
    }

    #[test]
    fn non_numeric_value_is_an_error() {
        assert!(serde_json::from_str::<QueryResult>(r#"{"kind": "values", "is": ["much"]}"#).is_err());
    }
}
