//! Queries that an agent runs against its local Prometheus on behalf of the leader, and their results.

use serde::{Deserialize, Serialize};

/// A batch of queries from the leader to one member. It is sent only to agents whose [`crate::AgentInfo`] reports a
/// Prometheus.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberQuery {
    /// A globally unique ID, which is returned with the results.
    pub id: String,
    /// The evaluation time of all queries, in milliseconds since the Unix epoch.
    pub at_millis: i64,
    /// The timeout in milliseconds. Later results are discarded.
    pub timeout_millis: u64,
    /// The `PromQL` queries, with placeholders already substituted. At most 64.
    pub queries: Vec<String>,
}

/// The body of `POST /v1/samples`. The response is 204, even if the leader is no longer waiting for the results.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberQueryResponse {
    /// The member that ran the queries.
    pub member: String,
    /// The ID of the [`MemberQuery`].
    pub id: String,
    /// One result per query, in the same order.
    pub results: Vec<QueryResult>,
}

/// The result of one Prometheus query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "kind", content = "is")]
pub enum QueryResult {
    /// The values of the series, 0 to 1000 of them. They are strings because JSON cannot represent "NaN" or "inf".
    Values(Vec<String>),
    /// A human-readable reason why the query produced no usable result. At most 256 bytes.
    Failed(String),
    /// Like `Failed`, but the cause is an outage of Prometheus, not the query or the configuration.
    Unavailable(String),
}

impl QueryResult {
    /// Creates a result from the values returned by Prometheus.
    pub fn from_values(values: impl IntoIterator<Item = f64>) -> Self {
        Self::Values(values.into_iter().map(|value| value.to_string()).collect())
    }

    /// Parses the values, or returns the reason why the query failed.
    pub fn parse_values(&self) -> Result<Vec<f64>, String> {
        match self {
            Self::Failed(reason) | Self::Unavailable(reason) => Err(reason.clone()),
            Self::Values(values) => values
                .iter()
                .map(|value| value.parse().map_err(|_| format!("the agent sent a non-numeric value: {value:.32}")))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nan_and_infinity_round_trip_through_json() {
        let result = QueryResult::from_values([0.1, f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1e300]);
        let decoded: QueryResult = serde_json::from_str(&serde_json::to_string(&result).unwrap()).unwrap();
        let values = decoded.parse_values().unwrap();
        assert!(values[1].is_nan());
        assert_eq!((values[0], values[2], values[3], values[4]), (0.1, f64::INFINITY, f64::NEG_INFINITY, 1e300));
    }

    #[test]
    fn non_numeric_value_is_an_error() {
        assert!(QueryResult::Values(vec!["much".to_owned()]).parse_values().unwrap_err().contains("much"));
        assert_eq!(QueryResult::Failed("no".to_owned()).parse_values(), Err("no".to_owned()));
    }
}
