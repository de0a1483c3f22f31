//! The two ways to a history: straight to a Prometheus server, or through the controller to a source of the hub.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use crds::{QueryLanguage, ReplayFailure, ReplayOutput, ReplayQuery, ReplayRange};
use futures::future::BoxFuture;
use kube::api::PostParams;
use prometheus_query::{Address, QueryFailure, QueryOutput, QueryRange, QueryRequest};
use replay::Source;
use rollout_core::{DefaultRate, SourceLabels};
use server_client::{CredentialPurpose, PrometheusFlags, Secrets, ServerClient};
use tokio::time::{Instant, timeout};

use super::arguments::ReplayArguments;
use crate::arguments::Connection;
use crate::controller;
use crate::port_forward::{ControllerAddress, connect_to_controller};

/// Timeout of one query. A scan reads days of samples, and the controller gives up after 30 seconds.
const QUERY_TIMEOUT: Duration = Duration::from_mins(1);
/// What a failure says whose message stays in the controller.
const HIDDEN_CAUSE: &str = "an administrator sees the details with `kubectl clusterrollout check`";

/// A source, and how the gate reads it.
pub(super) struct OpenSource {
    pub source: Box<dyn Source>,
    /// Names the source in an error.
    pub name: String,
    pub labels: SourceLabels,
    pub defaults: DefaultRate,
    pub language: QueryLanguage,
}

/// Opens the source that the arguments name. `namespace` is one that will be replayed, or `None` for all.
pub(super) async fn open(
    connection: &Connection,
    arguments: &ReplayArguments,
    namespace: Option<&str>,
) -> Result<OpenSource> {
    if let Some(url) = &arguments.prometheus {
        return open_server(url, &arguments.credentials).await;
    }
    let opened = open_hub_source(connection, arguments, namespace).await;
    opened.map_err(|error| {
        anyhow!(
            "unable to use a Prometheus source of the hub: {error:#}\nTo replay without a hub, pass --prometheus URL."
        )
    })
}

async fn open_server(url: &str, flags: &PrometheusFlags) -> Result<OpenSource> {
    let (address, server) = flags.to_server(url, "--prometheus").map_err(anyhow::Error::msg)?;
    let client = ServerClient::new(&server, Secrets::none(), CredentialPurpose::Prometheus);
    // A pipe may wait for a password manager, so the first read has no deadline.
    client.authorize().await.with_context(|| format!("failed to load the credentials for {address}"))?;
    Ok(OpenSource {
        name: address.to_string(),
        source: Box::new(DirectSource { address, client }),
        labels: SourceLabels::default(),
        defaults: DefaultRate::default(),
        language: QueryLanguage::default(),
    })
}

async fn open_hub_source(
    connection: &Connection,
    arguments: &ReplayArguments,
    namespace: Option<&str>,
) -> Result<OpenSource> {
    let address = connect_to_controller(connection, &arguments.controller).await?;
    let found = controller::get_replay_source(&address.url, arguments.source.as_deref(), namespace).await?;
    let defaults = serde_json::from_value(found.default_gate)
        .context("failed to read the default gate; use the plugin of the controller's version")?;
    let client = controller::controller_client(&address.url)?;
    Ok(OpenSource {
        name: format!("the hub's Prometheus source {}", found.name),
        source: Box::new(HubSource { name: found.name, client, _address: address }),
        labels: SourceLabels {
            cluster: found.cluster_label,
            namespace: found.namespace_label,
            pod: found.pod_label,
            cluster_value_from: None,
        },
        defaults,
        language: found.query_language,
    })
}

struct DirectSource {
    address: Address,
    client: ServerClient,
}

impl Source for DirectSource {
    fn query<'a>(&'a self, request: QueryRequest<'a>) -> BoxFuture<'a, QueryOutput> {
        Box::pin(async move {
            let attempt =
                self.client.query(&self.address, request, QUERY_TIMEOUT, Instant::now() + QUERY_TIMEOUT).await;
            attempt.map_or_else(QueryOutput::Failed, |(output, _)| output)
        })
    }
}

struct HubSource {
    name: String,
    client: kube::Client,
    /// Keeps the port-forward open.
    _address: ControllerAddress,
}

impl Source for HubSource {
    fn query<'a>(&'a self, request: QueryRequest<'a>) -> BoxFuture<'a, QueryOutput> {
        Box::pin(async move { self.forward(request).await.and_then(decode_output).unwrap_or_else(QueryOutput::Failed) })
    }
}

impl HubSource {
    async fn forward(&self, request: QueryRequest<'_>) -> Result<ReplayOutput, QueryFailure> {
        let QueryRequest { query, at_millis, range } = request;
        let range = range.map(|QueryRange { start_millis, step_seconds }| ReplayRange { start_millis, step_seconds });
        let body = ReplayQuery { source: self.name.clone(), query: query.to_owned(), at_millis, range };
        let request = kube::core::Request::new("/api/v1/replay/query")
            .create(&PostParams::default(), serde_json::json!(body).to_string().into_bytes())
            .map_err(|error| QueryFailure::BadQuery(error.to_string()))?;
        match timeout(QUERY_TIMEOUT, self.client.request::<ReplayOutput>(request)).await {
            Ok(Ok(output)) => Ok(output),
            Ok(Err(kube::Error::Api(status))) => {
                Err(QueryFailure::Http { status: status.code, message: status.message.clone() })
            }
            Ok(Err(error)) => Err(QueryFailure::Unreachable(format!("lost the connection to the controller: {error}"))),
            Err(_) => Err(QueryFailure::Timeout),
        }
    }
}

fn decode_output(output: ReplayOutput) -> Result<QueryOutput, QueryFailure> {
    match output {
        ReplayOutput::Vector(series) => decode_values(series).map(QueryOutput::Vector),
        ReplayOutput::Scalar(value) => decode_value(&value).map(QueryOutput::Scalar),
        ReplayOutput::Range(series) => {
            let decoded =
                series.into_iter().map(|(labels, points)| decode_values(points).map(|points| (labels, points)));
            decoded.collect::<Result<_, _>>().map(QueryOutput::Range)
        }
        ReplayOutput::Failed(failure) => Err(decode_failure(failure)),
    }
}

fn decode_values<K>(pairs: Vec<(K, String)>) -> Result<Vec<(K, f64)>, QueryFailure> {
    pairs.into_iter().map(|(key, value)| decode_value(&value).map(|value| (key, value))).collect()
}

fn decode_value(text: &str) -> Result<f64, QueryFailure> {
    text.parse().map_err(|_| QueryFailure::InvalidResponse("a value is not a number".to_owned()))
}

fn decode_failure(failure: ReplayFailure) -> QueryFailure {
    let hidden = HIDDEN_CAUSE.to_owned();
    match failure {
        ReplayFailure::Timeout => QueryFailure::Timeout,
        ReplayFailure::Http(status) => QueryFailure::Http { status, message: hidden },
        ReplayFailure::Unreachable => QueryFailure::Unreachable(hidden),
        ReplayFailure::BadQuery(message) => QueryFailure::BadQuery(message),
        ReplayFailure::TooLarge(limit) => QueryFailure::TooLarge { limit },
        ReplayFailure::Warning => QueryFailure::Warning("the data may be partial".to_owned()),
        ReplayFailure::InvalidResponse => QueryFailure::InvalidResponse(hidden),
        ReplayFailure::Busy => QueryFailure::Busy,
        ReplayFailure::Misconfigured => QueryFailure::Misconfigured(hidden),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decode(output: serde_json::Value) -> Result<QueryOutput, QueryFailure> {
        decode_output(serde_json::from_value(output).unwrap())
    }

    #[test]
    fn output_of_the_hub_keeps_infinite_values_and_the_kind_of_a_failure() {
        let range = decode(json!({"range": [[{"pod": "a"}, [[1.5, "0.1"], [2, "inf"]]]]}));
        let labels = [("pod".to_owned(), "a".to_owned())].into();
        assert_eq!(range, Ok(QueryOutput::Range(vec![(labels, vec![(1.5, 0.1), (2.0, f64::INFINITY)])])));
        assert_eq!(decode(json!({"failed": {"tooLarge": 7}})), Err(QueryFailure::TooLarge { limit: 7 }));
        assert!(matches!(decode(json!({"scalar": "many"})), Err(QueryFailure::InvalidResponse(_))));
    }
}
