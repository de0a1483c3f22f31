//! The routes of the dashboard listener and of the operations listener, called directly with an administrator's token.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use reqwest::{Client, Method, StatusCode};

use super::hub::Hub;
use super::timings::{Sample, Scope, Timings};
use crate::route_list::list_routes;

/// The routes of agents and replicas, which the other phases put under load.
const PROTOCOL_PREFIXES: [&str; 2] = ["/v1/", "/raft/"];

/// Routes with their queries.
const GET: [&str; 26] = [
    "/api/v1/clusters",
    "/api/v1/clusters/{cluster}",
    "/api/v1/clusters/{cluster}/changes",
    "/api/v1/decisions",
    "/api/v1/health",
    "/api/v1/images?search={name}",
    "/api/v1/leader",
    "/api/v1/matrix",
    "/api/v1/me",
    "/api/v1/receivers",
    "/api/v1/replay/source",
    "/api/v1/report",
    "/api/v1/rollouts",
    "/api/v1/rollouts/{name}",
    "/api/v1/rollouts/{name}/history",
    "/api/v1/rollouts/{name}/payloads/{revision}",
    "/api/v1/rollouts/{name}/permissions",
    "/api/v1/rollouts/{name}/runs/{run}/charts/{kind}",
    "/api/v1/rollouts/{name}/runs/{run}/diff",
    "/api/v1/runs",
    "/api/v1/runs/{uid}/{run}",
    "/api/v1/sources",
    "/debug/consistency",
    "/healthz",
    "/metrics",
    "/readyz",
];

/// Routes with their bodies.
const POST: [(&str, &str); 7] = [
    ("/api/v1/actions", r#"{"rollout": "{new}", "button": "Pause", "run": 1, "step": 1}"#),
    ("/api/v1/login", r#"{"token": "{token}"}"#),
    ("/api/v1/plan", r#"{"rollout": {next}}"#),
    ("/api/v1/plan/strategy", r#"{"strategy": {"metadata": {"name": "unused"}, "spec": {}}}"#),
    ("/api/v1/receivers/test", "{}"),
    ("/api/v1/replay/query", r#"{"source": "central", "query": "up", "atMillis": {now}}"#),
    ("/api/v1/rollouts/{name}/receivers/test", "{}"),
];

fn cases() -> impl Iterator<Item = (Method, &'static str, &'static str)> {
    let posts = POST.map(|(route, body)| (Method::POST, route, body));
    GET.map(|route| (Method::GET, route, "")).into_iter().chain(posts)
}

/// Fails if a route has no case.
pub fn check_coverage() -> Result<()> {
    let mut missing = list_routes();
    missing.retain(|route| !PROTOCOL_PREFIXES.iter().any(|prefix| route.starts_with(prefix)));
    missing.retain(|route| !cases().any(|(_, case, _)| case.split('?').next() == Some(route)));
    ensure!(missing.is_empty(), "add a case to {} for these routes: {missing:?}", file!());
    Ok(())
}

/// Takes one sample of each route that the controller has.
pub async fn time(hub: &Hub, sample: u8, timings: &mut Timings) -> Result<()> {
    let playground = &hub.fleet.playground;
    let (id, dashboard) = playground.controllers().into_iter().next().context("there is no controller")?;
    let operations = format!("http://{}", playground.slot(&id)?.operations_address());
    let client = Client::builder().no_proxy().tls_certs_only([]).build()?;
    for (method, route, body) in cases() {
        hub.fleet.waiting_for.replace(format!("the route {route}"));
        let listener = if route.starts_with("/api/") { &dashboard } else { &operations };
        let url = format!("{listener}{}", hub.expand(route, sample));
        let request = |method| client.request(method, &url).bearer_auth(hub.expand("{token}", sample));
        // No route allows this method, so one that exists responds with 405. This also connects and checks the token.
        if request(Method::OPTIONS).send().await?.status() == StatusCode::NOT_FOUND {
            eprintln!("Skipping a route that this controller does not have: {route}");
            continue;
        }
        let case = format!("{method} {route}");
        let request = request(method).header("x-rollout-page", "1").header("content-type", "application/json");
        timings.record(&case, Scope::Other, send(request.body(hub.expand(body, sample))).await);
    }
    Ok(())
}

async fn send(request: reqwest::RequestBuilder) -> Result<Sample> {
    let started = Instant::now();
    let response = request.send().await?;
    let status = response.status();
    let body = response.text().await?;
    ensure!(status.is_success(), "{status}: {body}");
    Ok(Sample::since(started, body.len()))
}
