//! The controller's own API, for what does not fit into objects of the hub.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use crds::{FullPayload, PlanAnswer, PlanRequest, Revision, RolloutHistory, RunList, RunStory};
use kube::api::{GetParams, PostParams};
use kube::core::Request;
use kube::{Client, Config};
use serde::de::DeserializeOwned;

/// Deadline of one answer.
const DEADLINE: Duration = Duration::from_secs(15);
/// Deadline of a plan: its back-test may take two minutes.
const PLAN_DEADLINE: Duration = Duration::from_secs(150);

/// The variable with a token of the hub, for a controller at which people log in. The kubeconfig's credentials are never
/// sent to a controller.
const TOKEN: &str = "CLUSTERROLLOUT_TOKEN";

/// A client of the controller at this URL, without a deadline.
pub(crate) fn client(url: &str) -> Result<Client> {
    let mut config = Config::new(url.parse().with_context(|| format!("\"{url}\" is no URL of a controller"))?);
    config.auth_info.token = std::env::var(TOKEN).ok().map(|token| token.trim().to_owned().into());
    // The page's stream lasts as long as it is looked at.
    config.read_timeout = None;
    Client::try_from(config).context("failed to make a client of the controller")
}

/// The runs of a rollout.
pub(crate) async fn history(controller: &str, name: &str) -> Result<RolloutHistory> {
    let request = Request::new(format!("/api/v1/rollouts/{name}")).get("history", &GetParams::default())?;
    answer(controller, request, DEADLINE).await
}

/// Runs of a rollout that have ended, the latest first; `before` is `next` of the page before.
pub(crate) async fn runs(controller: &str, name: &str, before: Option<&str>) -> Result<RunList> {
    // Names of objects, and what the controller answered: neither has anything that a URL would take for its own.
    let before = before.map(|before| format!("&before={before}")).unwrap_or_default();
    let path = format!("/api/v1/runs?rollout={name}&limit=500{before}");
    let request = http::Request::get(path).body(Vec::new());
    answer(controller, request.with_context(|| format!("\"{name}\" is no name of a rollout"))?, DEADLINE).await
}

/// One run, with all that happened in it.
pub(crate) async fn story(controller: &str, uid: &str, run: i64) -> Result<RunStory> {
    let request = Request::new(format!("/api/v1/runs/{uid}")).get(&run.to_string(), &GetParams::default())?;
    answer(controller, request, DEADLINE).await
}

/// The payload of one revision, with all that is in it.
pub(crate) async fn payload(controller: &str, name: &str, revision: &Revision) -> Result<FullPayload> {
    let path = format!("/api/v1/rollouts/{name}/payloads");
    let request = Request::new(path).get(revision.as_str(), &GetParams::default())?;
    answer(controller, request, DEADLINE).await
}

/// The plan of a rollout: what it would do.
pub(crate) async fn plan(controller: &str, request: &PlanRequest) -> Result<PlanAnswer> {
    let body = serde_json::to_vec(request).context("failed to write the rollout as JSON")?;
    let request = Request::new("/api/v1/plan").create(&PostParams::default(), body)?;
    answer(controller, request, PLAN_DEADLINE).await
}

async fn answer<T: DeserializeOwned>(
    controller: &str,
    request: http::Request<Vec<u8>>,
    deadline: Duration,
) -> Result<T> {
    let client = client(controller)?;
    let answer = tokio::time::timeout(deadline, client.request::<T>(request)).await;
    let unreachable =
        || format!("failed to ask the controller at {controller}: name another with --controller, or leave it out");
    let late = |_| anyhow!("it did not answer within {} s", deadline.as_secs());
    match answer.map_err(late).with_context(unreachable)? {
        Ok(answer) => Ok(answer),
        Err(kube::Error::Api(status)) if status.code == 401 => {
            Err(anyhow!("the controller says: {}; the variable {TOKEN} takes a token", status.message))
        }
        Err(kube::Error::Api(status)) => Err(anyhow!("the controller says {}: {}", status.code, status.message)),
        Err(error) => Err(error).with_context(unreachable),
    }
}
