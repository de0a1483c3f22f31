//! Checks what `plan` finds about the metrics of the first rollouts.

use std::collections::BTreeMap;

use anyhow::Result;
use kube::api::ListParams;
use rollout_client::{HubClient, with_timeout};

use super::findings::{Finding, Verdict, judge_gate_sources, judge_measurements};
use crate::commands::plan::client::{PlanClient, build_request};
use crate::commands::plan::files::AppliedObjects;
use crate::controller::ControllerError;
use crate::output::format_names;

const CHECK: &str = "metrics";
/// Number of rollouts whose metrics are checked. Each takes a preflight on up to 100 clusters.
const MAX_PLANNED: u32 = 20;

/// Returns the findings in the order of the rollouts, and then a warning for each reason that left some unchecked.
pub(super) async fn check_rollouts(hub: &HubClient, client: &PlanClient<'_>) -> Result<Vec<Finding>> {
    let page = with_timeout(hub.rollouts().list(&ListParams::default().limit(MAX_PLANNED))).await?;
    let applied = AppliedObjects::default();
    let requests = page.items.into_iter().map(|rollout| build_request(rollout, &applied, false));
    let mut findings = Vec::new();
    let mut unchecked = BTreeMap::<String, Vec<String>>::new();
    for (name, plan) in client.request_all(requests).await {
        let reason = match plan {
            Ok(plan) => {
                findings.extend(judge_gate_sources(&plan));
                findings.extend(judge_measurements(&plan));
                plan.preflight_error
            }
            Err(error) if is_reported_in_status(&error) => None,
            Err(error) => Some(format!("{error:#}")),
        };
        if let Some(reason) = reason {
            unchecked.entry(reason).or_default().push(name);
        }
    }
    for (reason, names) in &unchecked {
        let finding = Verdict::Warning.of(CHECK, format!("not checked for {}: {reason}", format_names(names)));
        findings.push(finding.with_fix("To check one rollout, run: kubectl clusterrollout plan NAME"));
    }
    if page.metadata.continue_.is_some_and(|token| !token.is_empty()) {
        let (verdict, verb) =
            if unchecked.is_empty() { (Verdict::Passed, "checked") } else { (Verdict::Warning, "tried") };
        let text =
            format!("{verb} the first {MAX_PLANNED} rollouts; for another, run: kubectl clusterrollout plan NAME");
        findings.push(verdict.of(CHECK, text));
    }
    Ok(findings)
}

/// Returns whether a plan was refused because the rollout is invalid, is being deleted or has unreadable records.
fn is_reported_in_status(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(|ControllerError { code, .. }| matches!(code, 409 | 422))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::extract::State;
    use axum::http::{StatusCode, Uri};
    use axum::routing::post;
    use axum::{Json, Router};
    use clap::Parser as _;
    use crds::{PlanRequest, PlanResponse, PlannedMeasurement, RequestMetrics};
    use serde_json::{Value, json};
    use tokio::sync::Barrier;

    use super::*;
    use crate::cli::{Arguments, Command};
    use crate::controller::AgentCheck;
    use crate::port_forward::ControllerAddress;

    /// Answers only once a second plan is running.
    async fn plan(
        State(pair): State<Arc<Barrier>>,
        uri: Uri,
        Json(request): Json<PlanRequest>,
    ) -> Result<Json<PlanResponse>, StatusCode> {
        assert_eq!(uri.query(), Some("skipAgents=true"));
        pair.wait().await;
        let mut plan = PlanResponse { name: request.rollout.metadata.name.unwrap(), ..PlanResponse::default() };
        match plan.name.as_str() {
            "invalid" => return Err(StatusCode::UNPROCESSABLE_ENTITY),
            "refused" => return Err(StatusCode::FORBIDDEN),
            "slow-1" | "slow-2" => plan.preflight_error = Some("timed out".to_owned()),
            _ => plan.measurements.push(PlannedMeasurement {
                workload: "w".to_owned(),
                summary: "found".to_owned(),
                fix: None,
                request_metrics: RequestMetrics::Found,
            }),
        }
        Ok(Json(plan))
    }

    #[tokio::test]
    async fn rollouts_are_planned_together_without_agents_and_none_passes_without_evidence() {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let controller = Router::new().route("/api/v1/plan", post(plan)).with_state(Arc::new(Barrier::new(2)));
        tokio::spawn(async { axum::serve(listener, controller).await });
        let names = ["a", "b", "invalid", "refused", "slow-1", "slow-2"];
        let items = names.map(|name| json!({"metadata": {"name": name}, "spec": {}}));
        let list = json!({"metadata": {"continue": "more"}, "items": items});
        let routes: Router = Router::new().fallback(async move || Json(list));
        let hub = HubClient::new(kube::Client::new(routes, "default"));
        let Arguments { command, connection, .. } = Arguments::parse_from(["cr", "check"]);
        let Command::Check(arguments) = command else { unreachable!() };
        let address = Arc::new(ControllerAddress { url, port_forward: None });
        let client = PlanClient::new(&connection, &arguments.controller, address, AgentCheck::Skip);

        let findings: Vec<Value> =
            Box::pin(check_rollouts(&hub, &client)).await.unwrap().iter().map(|one| json!(one)).collect();
        let expected = [
            ("Passed", "rollout a,"),
            ("Passed", "rollout b,"),
            ("Warning", "not checked for refused:"),
            ("Warning", "not checked for slow-1, slow-2:"),
            ("Warning", "tried the first"),
        ];
        assert_eq!(findings.len(), expected.len(), "{findings:?}");
        for (finding, (verdict, start)) in findings.iter().zip(expected) {
            assert!(
                finding["verdict"] == verdict && finding["message"].as_str().unwrap().starts_with(start),
                "{finding}"
            );
        }
    }
}
