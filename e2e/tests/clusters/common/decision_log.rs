//! Reads a rollout's decisions from the controllers, and simulates the loss of a member.

use std::collections::BTreeMap;

use anyhow::Context as _;
use e2e::playground::Playground;
use serde_json::Value;

/// A run's decisions without timestamps, sequence numbers or leader names. It must be identical regardless of which
/// replica led.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DecisionLog {
    /// Event reasons, in order.
    pub reasons: Vec<String>,
    /// Commands per member, in order. The order across members depends on report timing and is not recorded.
    pub commands: BTreeMap<String, Vec<String>>,
}

impl DecisionLog {
    /// Loads a run's decisions from the store.
    pub async fn load(playground: &Playground, rollout: &str, run: i64) -> anyhow::Result<Self> {
        let mut log = Self::default();
        let records = decisions(playground, rollout).await?;
        for record in records.iter().filter(|record| record["run"] == run) {
            for event in record["events"].as_array().into_iter().flatten() {
                log.reasons.push(event["reason"].as_str().unwrap_or_default().to_owned());
            }
            for command in record["commands"].as_array().into_iter().flatten() {
                let (member, action) = command.as_str().and_then(|text| text.split_once(": ")).unwrap_or_default();
                // Skip workload claims. A rollout acquires them once, so they would appear only in its first run.
                if !action.starts_with("claim ") && !action.starts_with("release ") {
                    log.commands.entry(member.to_owned()).or_default().push(action.to_owned());
                }
            }
        }
        Ok(log)
    }
}

/// Returns the latest decisions of the rollout that currently has this name, from the first controller that responds.
pub async fn decisions(playground: &Playground, rollout: &str) -> anyhow::Result<Vec<Value>> {
    get_json(playground, &format!("/api/v1/decisions?limit=1000&rollout={rollout}")).await
}

/// Returns the controllers' view of a rollout, which is available even during a hub outage.
pub async fn rollout_view(playground: &Playground, rollout: &str) -> anyhow::Result<Value> {
    let page: Value = get_json(playground, &format!("/api/v1/rollouts/{rollout}")).await?;
    page.get("rollout").cloned().context("rollout not found in the controllers' API")
}

async fn get_json<T: serde::de::DeserializeOwned>(playground: &Playground, path: &str) -> anyhow::Result<T> {
    let mut failure = anyhow::anyhow!("the playground has no controllers");
    for (_, url) in playground.controllers() {
        let response = async { reqwest::get(format!("{url}{path}")).await?.error_for_status()?.json().await };
        match response.await {
            Ok(found) => return Ok(found),
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}

/// Stops a member's entire cluster, killing its agent first.
pub async fn stop_member(playground: &Playground, member: &str) {
    playground.kill_part(&format!("{member}/agent")).await.unwrap();
    playground.member(member).unwrap().stop().await;
}
