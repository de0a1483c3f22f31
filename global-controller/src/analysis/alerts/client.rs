//! Reads the alerts and the status of one Alertmanager through its API v2.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rollout_core::{AlertQuery, AlertmanagerProblem, FiringAlert, Timestamp};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use server_client::{CredentialPurpose, Secrets, ServerClient};

use crate::common::logging::{describe_error_response, with_causes};
use crate::config::ReceiverConfig;

/// Maximum size of a response. It fits over 10,000 typical alerts, such as the watchdogs of the largest fleet.
pub(super) const MAX_MEBIBYTES: usize = 16;
/// Maximum length of the reason for a failure, which goes into the status of rollouts.
const MAX_REASON_CHARS: usize = 200;

/// The alerts that one request asks for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Filter {
    pub query: AlertQuery,
    /// The only namespaces that an alert may have, if it has any.
    pub namespaces: Option<BTreeSet<String>>,
}

impl Filter {
    /// Returns the values of the `filter` parameter.
    pub fn to_matchers(&self) -> Vec<String> {
        let mut matchers: Vec<String> = match &self.query {
            AlertQuery::Watchdog(name) => vec![format!("alertname={}", quote(name))],
            // Only some versions of Alertmanager can parse other names. The gate compares all labels again.
            AlertQuery::Matching(labels) => {
                let plain = labels.iter().filter(|(name, _)| is_plain_name(name));
                plain.map(|(name, value)| format!("{name}={}", quote(value))).collect()
            }
        };
        if let Some(namespaces) = &self.namespaces {
            // The empty alternative matches an alert without the label.
            let alternatives: Vec<_> =
                namespaces.iter().map(|name| escape_regex(name)).chain([String::new()]).collect();
            matchers.push(format!("{}=~{}", FiringAlert::NAMESPACE, quote(&alternatives.join("|"))));
        }
        matchers
    }
}

fn is_plain_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Quotes a value with the only three escapes that both of Alertmanager's matcher parsers know.
fn quote(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"))
}

fn escape_regex(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if r"\.+*?()|[]{}^$".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListedAlert {
    labels: BTreeMap<String, String>,
    starts_at: jiff::Timestamp,
    updated_at: jiff::Timestamp,
    ends_at: EndTime,
}

/// Senders use the year 9999 for an alert that never expires, and `jiff` cannot represent all of it.
#[derive(Deserialize)]
#[serde(untagged)]
enum EndTime {
    At(jiff::Timestamp),
    Never(serde::de::IgnoredAny),
}

#[derive(Deserialize)]
struct Status {
    /// Despite its name, the time at which the process started.
    uptime: jiff::Timestamp,
}

fn convert(time: jiff::Timestamp) -> Timestamp {
    Timestamp::from_millis(time.as_millisecond())
}

/// The connection to one Alertmanager.
pub(super) struct Client {
    pub address: String,
    timeout: Duration,
    server: ServerClient,
}

impl Client {
    pub fn new(ReceiverConfig { server, timeout }: &ReceiverConfig, secrets: Secrets) -> Self {
        let address = server.address.clone();
        Self { address, timeout: *timeout, server: ServerClient::new(server, secrets, CredentialPurpose::Alertmanager) }
    }

    /// Returns the firing alerts. By default, Alertmanager also lists those that are silenced or inhibited.
    pub async fn read_alerts(&self, filter: &Filter) -> Result<Vec<FiringAlert>, AlertmanagerProblem> {
        let parameters: Vec<_> = filter.to_matchers().into_iter().map(|matcher| ("filter", matcher)).collect();
        let listed: Vec<ListedAlert> = self.get("/api/v2/alerts", &parameters).await?;
        let alerts = listed.into_iter().map(|alert| FiringAlert {
            labels: alert.labels,
            starts_at: convert(alert.starts_at),
            updated_at: convert(alert.updated_at),
            ends_at: convert(if let EndTime::At(time) = alert.ends_at { time } else { jiff::Timestamp::MAX }),
        });
        Ok(alerts.collect())
    }

    pub async fn read_start_time(&self) -> Result<Timestamp, AlertmanagerProblem> {
        let status: Status = self.get("/api/v2/status", &[]).await?;
        Ok(convert(status.uptime))
    }

    async fn get<T: DeserializeOwned + Send + 'static>(
        &self,
        path: &str,
        parameters: &[(&str, String)],
    ) -> Result<T, AlertmanagerProblem> {
        let timed_out = |_| failure(path, &format!("timed out after {}s", self.timeout.as_secs()));
        let body = tokio::time::timeout(self.timeout, self.get_body(path, parameters)).await.map_err(timed_out)??;
        let parsed = tokio::task::spawn_blocking(move || serde_json::from_slice(&body)).await;
        let parsed = parsed.map_err(|error| failure(path, &error.to_string()))?;
        parsed.map_err(|error| failure(path, &format!("not a response of Alertmanager: {error}")))
    }

    async fn get_body(&self, path: &str, parameters: &[(&str, String)]) -> Result<Vec<u8>, AlertmanagerProblem> {
        let url = format!("{}{path}", self.address.trim_end_matches('/'));
        let sent = self.server.send(|http| http.get(&url).query(parameters)).await;
        let mut response = sent.map_err(|error| failure(path, &error.to_string()))?;
        if !response.status().is_success() {
            return Err(failure(path, &describe_error_response(response).await));
        }
        let mut body = Vec::new();
        while let Some(chunk) =
            response.chunk().await.map_err(|error| failure(path, &with_causes(&error.without_url())))?
        {
            if body.len() + chunk.len() > MAX_MEBIBYTES * 1024 * 1024 {
                return Err(AlertmanagerProblem::TooLarge { mebibytes: MAX_MEBIBYTES });
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }
}

fn failure(path: &str, reason: &str) -> AlertmanagerProblem {
    AlertmanagerProblem::Failed(format!("GET {path}: {}", crds::shorten_message(reason.trim(), MAX_REASON_CHARS)))
}
