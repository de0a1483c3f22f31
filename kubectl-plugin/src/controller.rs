//! Client for the controller's dashboard API, which serves data that is not stored in hub objects.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use crds::{ClusterChanges, FullPayload, PlanRequest, PlanResponse, Revision, RolloutHistory, RunDetails, RunList};
use kube::api::{GetParams, PostParams};
use kube::core::Request;
use kube::{Client, Config};
use serde::de::DeserializeOwned;

/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of a plan request. A preflight may take 40 seconds, after the pull of an artifact.
const PLAN_TIMEOUT: Duration = Duration::from_mins(3);
/// Timeout of a report, which may read the history of a year after waiting for other queries.
const REPORT_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a request is repeated while the controller is busy or loading. It outlasts an election.
const RETRY_PERIOD: Duration = Duration::from_secs(5);
/// Delay before each repetition.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Environment variable with a hub token, for controllers that require a login. Kubeconfig credentials are never sent
/// to a controller.
const TOKEN_ENV: &str = "CLUSTERROLLOUT_TOKEN";

/// Creates a client for the controller at `url`, without a read timeout.
pub(crate) fn controller_client(url: &str) -> Result<Client> {
    let mut config = Config::new(url.parse().with_context(|| format!("invalid controller URL \"{url}\""))?);
    ensure!(
        !crds::credentials::is_in_address(url),
        "the controller URL must not contain credentials; set {TOKEN_ENV} to a hub token instead"
    );
    let token = std::env::var(TOKEN_ENV).ok().map(|token| token.trim().to_owned()).filter(|token| !token.is_empty());
    ensure!(
        token.is_none() || is_private(&config.cluster_url),
        "{TOKEN_ENV} would be sent to {url} unencrypted; use an https URL, or omit --controller to port-forward"
    );
    config.auth_info.token = token.map(Into::into);
    // Loading the system's certificates takes longer than most requests.
    if config.cluster_url.scheme_str() == Some("http") {
        config.root_cert = Some(Vec::new());
    }
    // kube's retries outlast every timeout, which would hide the controller's reason for a 503.
    config.default_retry = false;
    // The event stream stays open as long as the dashboard does.
    config.read_timeout = None;
    Client::try_from(config).context("failed to create the controller client")
}

/// Returns true if requests are encrypted, or stay on this machine as with a port-forward.
fn is_private(url: &http::Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    url.scheme_str() == Some("https") || host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Fetches the run history of a rollout.
pub(crate) async fn get_history(controller_url: &str, name: &str) -> Result<RolloutHistory> {
    let request = Request::new(format!("/api/v1/rollouts/{name}")).get("history", &GetParams::default())?;
    send(controller_url, request, TIMEOUT).await
}

/// Fetches one page of a rollout's finished runs, newest first. `before` is the previous page's `next` cursor.
pub(crate) async fn list_runs(controller_url: &str, name: &str, before: Option<&str>) -> Result<RunList> {
    // Neither object names nor the controller's cursors need URL escaping.
    let before = before.map(|before| format!("&before={before}")).unwrap_or_default();
    let path = format!("/api/v1/runs?rollout={name}&limit=500{before}");
    let request = http::Request::get(path).body(Vec::new());
    send(controller_url, request.with_context(|| format!("invalid rollout name \"{name}\""))?, TIMEOUT).await
}

/// Fetches the newest `limit` changes to a cluster within the last `period`.
pub(crate) async fn list_changes(
    controller_url: &str,
    cluster: &str,
    period: Duration,
    limit: u16,
) -> Result<ClusterChanges> {
    ensure!(crds::is_dns_label(cluster), "invalid cluster name \"{cluster}\": use the name of a MemberCluster");
    let seconds = u32::try_from(period.as_secs()).unwrap_or(u32::MAX);
    let path = format!("/api/v1/clusters/{cluster}/changes?sinceSeconds={seconds}&limit={limit}");
    send(controller_url, http::Request::get(path).body(Vec::new())?, TIMEOUT).await
}

/// Fetches the report on releases. `query` is URL-encoded.
pub(crate) async fn get_report(controller_url: &str, query: &str) -> Result<crds::ReleaseReport> {
    send(controller_url, http::Request::get(format!("/api/v1/report?{query}")).body(Vec::new())?, REPORT_TIMEOUT).await
}

/// Finds the images that contain `text`. The characters of an image reference need no URL escaping.
pub(crate) async fn search_images(controller_url: &str, text: &str) -> Result<crds::ImageSearch> {
    send(controller_url, http::Request::get(format!("/api/v1/images?search={text}")).body(Vec::new())?, TIMEOUT).await
}

/// The part of a rollout's page that lists its workloads and the versions in its stages.
#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RolloutPage {
    pub workloads: Vec<crds::WorkloadTotals>,
    pub workloads_truncated: bool,
    #[serde(default)]
    pub stage_totals: Vec<StageTotals>,
}

/// What the clusters of one stage report, also before a run has reached them.
#[derive(serde::Deserialize)]
pub(crate) struct StageTotals {
    #[serde(rename = "value")]
    pub stage: String,
    /// The most common versions first, each with its number of clusters. `None` stands for an unknown version.
    pub versions: Vec<(Option<String>, usize)>,
}

/// Fetches the workloads of a rollout.
pub(crate) async fn get_workloads(controller_url: &str, name: &str) -> Result<RolloutPage> {
    send(controller_url, http::Request::get(format!("/api/v1/rollouts/{name}?limit=1")).body(Vec::new())?, TIMEOUT)
        .await
}

/// Fetches the details of one run.
pub(crate) async fn get_run(controller_url: &str, uid: &str, run: i64) -> Result<RunDetails> {
    let request = Request::new(format!("/api/v1/runs/{uid}")).get(&run.to_string(), &GetParams::default())?;
    send(controller_url, request, TIMEOUT).await
}

/// Fetches the full payload of one revision.
pub(crate) async fn get_payload(controller_url: &str, name: &str, revision: &Revision) -> Result<FullPayload> {
    let path = format!("/api/v1/rollouts/{name}/payloads");
    let request = Request::new(path).get(revision.as_str(), &GetParams::default())?;
    send(controller_url, request, TIMEOUT).await
}

/// Fetches the state of the replica at `controller_url`.
pub(crate) async fn get_health(controller_url: &str) -> Result<crds::ControllerHealth> {
    send(controller_url, http::Request::get("/api/v1/health").body(Vec::new())?, TIMEOUT).await
}

/// Has the controller query its Prometheus sources for the members' series.
pub(crate) async fn get_sources(controller_url: &str) -> Result<Vec<crds::SourceHealth>> {
    send(controller_url, http::Request::get("/api/v1/sources").body(Vec::new())?, PLAN_TIMEOUT).await
}

/// Fetches the label names and the default gate of a Prometheus source. Both names are DNS labels, which need no URL escaping.
pub(crate) async fn get_replay_source(
    controller_url: &str,
    name: Option<&str>,
    namespace: Option<&str>,
) -> Result<crds::ReplaySource> {
    let parameters = [name.map(|name| format!("name={name}")), namespace.map(|name| format!("namespace={name}"))];
    let path = format!("/api/v1/replay/source?{}", parameters.into_iter().flatten().collect::<Vec<_>>().join("&"));
    send(controller_url, http::Request::get(path).body(Vec::new())?, TIMEOUT).await
}

/// Fetches who is notified when a rollout goes on hold.
pub(crate) async fn get_hold_coverage(controller_url: &str) -> Result<crds::HoldCoverage> {
    send(controller_url, http::Request::get("/api/v1/receivers").body(Vec::new())?, TIMEOUT).await
}

/// Has the controller send a test to all receivers, or to those that get the holds of one rollout.
pub(crate) async fn test_receivers(controller_url: &str, rollout: Option<&str>) -> Result<Vec<crds::TestDelivery>> {
    let prefix = rollout.map(|name| format!("rollouts/{name}/")).unwrap_or_default();
    let request =
        Request::new(format!("/api/v1/{prefix}receivers/test")).create(&PostParams::default(), b"{}".to_vec())?;
    send(controller_url, request, PLAN_TIMEOUT).await
}

/// Requests the effect of a strategy on the rollouts that reference it.
pub(crate) async fn preview_strategy(
    controller_url: &str,
    request: &crds::StrategyPreviewRequest,
) -> Result<crds::StrategyPreview> {
    let body = serde_json::to_vec(request).context("failed to serialize the strategy")?;
    let request = Request::new("/api/v1/plan/strategy").create(&PostParams::default(), body)?;
    send(controller_url, request, PLAN_TIMEOUT).await
}

/// Whether a plan asks the agents about the workload and their permissions. It waits five seconds for a silent one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AgentCheck {
    Run,
    Skip,
}

/// Requests the plan of a rollout.
pub(crate) async fn request_plan(
    controller_url: &str,
    request: &PlanRequest,
    agents: AgentCheck,
) -> Result<PlanResponse> {
    let body = serde_json::to_vec(request).context("failed to serialize the rollout")?;
    // An older controller ignores a parameter, but would refuse a field of the body.
    let path = if agents == AgentCheck::Skip { "/api/v1/plan?skipAgents=true" } else { "/api/v1/plan" };
    let request = http::Request::post(path).header(http::header::CONTENT_TYPE, "application/json").body(body)?;
    send(controller_url, request, PLAN_TIMEOUT).await
}

/// An error response of the controller.
#[derive(Debug)]
pub(crate) struct ControllerError {
    pub code: u16,
    message: String,
}

impl std::fmt::Display for ControllerError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "error from controller ({}): {}", self.code, self.message)
    }
}

impl std::error::Error for ControllerError {}

async fn send<T: DeserializeOwned>(
    controller_url: &str,
    request: http::Request<Vec<u8>>,
    timeout: Duration,
) -> Result<T> {
    let controller_client = controller_client(controller_url)?;
    let response = tokio::time::timeout(timeout, send_with_retries(&controller_client, request)).await;
    let unreachable_message = || {
        format!(
            "unable to connect to the controller at {controller_url} (use --controller to set another URL, or omit it to port-forward)"
        )
    };
    let timed_out = |_| anyhow!("request timed out after {}s", timeout.as_secs());
    match response.map_err(timed_out).with_context(unreachable_message)? {
        Ok(response) => Ok(response),
        Err(kube::Error::Api(status)) if status.code == 401 => {
            Err(anyhow!("unauthorized: {} (set {TOKEN_ENV} to a hub token)", status.message))
        }
        Err(kube::Error::Api(status)) => Err(ControllerError { code: status.code, message: status.message }.into()),
        Err(error) => Err(error).with_context(unreachable_message),
    }
}

/// Returns the first response that is not a temporary refusal, or the last one after [`RETRY_PERIOD`].
async fn send_with_retries<T: DeserializeOwned>(client: &Client, request: http::Request<Vec<u8>>) -> kube::Result<T> {
    let deadline = Instant::now() + RETRY_PERIOD;
    loop {
        match client.request(request.clone()).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 429 | 503 | 504) && Instant::now() < deadline => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_98_token_needs_tls_or_loopback() {
        let accepts = |url: &str| is_private(&url.parse().unwrap());
        assert!(
            ["https://example.com", "http://127.0.0.1:8080", "http://[::1]:80", "http://localhost"]
                .into_iter()
                .all(accepts)
        );
        assert!(!["http://example.com", "example.com:443", "http://127.0.0.1.example.com"].into_iter().any(accepts));
    }
}
