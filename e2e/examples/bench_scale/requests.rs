//! Counts an agent's requests in a proxy in front of its API server.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use axum::extract::Request;
use e2e::api_proxy::{self, Upstream};
use e2e::playground::Playground;
use parking_lot::Mutex;

/// The number of requests by verb and resource.
#[derive(Clone, Default)]
pub struct Requests(Arc<Mutex<BTreeMap<String, usize>>>);

impl Requests {
    /// Restarts the agent of a member behind the proxy.
    pub async fn count(playground: &Playground, member: &str) -> Result<Self> {
        let requests = Self::default();
        let counts = Arc::clone(&requests.0);
        let respond = move |upstream: Upstream, request: Request| {
            *counts.lock().entry(classify(&request)).or_default() += 1;
            async move { upstream.forward(request).await }
        };
        api_proxy::insert(playground, playground.member(member)?, &[format!("{member}/agent")], respond).await?;
        Ok(requests)
    }

    pub fn reset(&self) {
        self.0.lock().clear();
    }

    /// Describes the requests since the last reset, divided by `divisor`, with the most frequent first.
    pub fn describe(&self, divisor: f64) -> String {
        let mut counts = Vec::from_iter(self.0.lock().clone());
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let total: usize = counts.iter().map(|(_, count)| count).sum();
        let parts: Vec<_> =
            counts.iter().map(|(name, count)| format!("{name} {:.2}", *count as f64 / divisor)).collect();
        format!("{:.2} ({})", total as f64 / divisor, parts.join(", "))
    }
}

fn classify(request: &Request) -> String {
    let path: Vec<&str> = request.uri().path().split('/').skip(1).collect();
    let after_version = path.get(if path[0] == "api" { 2 } else { 3 }..).unwrap_or_default();
    let (resource, is_named) = match after_version {
        [] => ("discovery", true),
        ["namespaces", _, resource, name @ ..] | [resource, name @ ..] => (*resource, !name.is_empty()),
    };
    let verb = match request.method().as_str() {
        "GET" if api_proxy::is_watch(request) => "watch",
        "GET" if !is_named => "list",
        _ if request.uri().query().is_some_and(|query| query.contains("dryRun")) => "dry-run",
        "POST" => "create",
        "PUT" => "update",
        method => method,
    };
    format!("{} {resource}", verb.to_lowercase())
}
