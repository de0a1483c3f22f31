//! Point-in-time view of a rollout and of the workload on each member.

use std::time::Duration;

use anyhow::Result;
use crds::{ClusterScopeRollout, GateStatus, Phase, Reason, WorkloadKind, millis_from_time};
use kube::{Api, Client};
use tokio::time::timeout;

use super::scenario::{NAME, Scenario};
use crate::cluster_client::{WorkloadView, read_workload};
use crate::playground::{Playground, samples};

/// Timeout per API server, so that a stopped server does not freeze the display.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// A member's state according to its own API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) member: String,
    /// The member's workload, or `None` if its API server is unreachable.
    pub(super) workload: Option<WorkloadView>,
    /// The size of the member's pod canary according to the hub, such as "1 of 3 pods".
    pub(super) pod_canary: Option<String>,
}

/// What the rollout is waiting on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WaitStatus {
    pub(super) reason: Reason,
    pub(super) message: String,
    /// Seconds until the wait expires.
    pub(super) seconds_left: Option<i64>,
}

/// All data shown in one frame.
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub(super) elapsed: Duration,
    pub(super) phase: String,
    pub(super) step: String,
    pub(super) weight: i32,
    pub(super) healthy: i32,
    pub(super) total: i32,
    pub(super) waiting: Option<WaitStatus>,
    pub(super) gate: Option<GateStatus>,
    /// Image that the rollout deploys.
    pub(super) image: String,
    pub(super) rows: Vec<Row>,
    /// Whether the rollout has finished. See also [`Self::awaits_approval`].
    pub(super) is_finished: bool,
}

impl Snapshot {
    /// Returns true if the rollout continues only after a user approves it.
    pub(super) fn awaits_approval(&self) -> bool {
        self.waiting.as_ref().is_some_and(|waiting| waiting.reason == Reason::Approval)
    }

    /// Returns true if the hub and every member report the scenario's expected result.
    pub(super) fn matches_expected(&self, scenario: &Scenario) -> bool {
        let runs_expected_image = |row: &Row| {
            let expected = scenario.expected_image(&row.member);
            row.workload.as_ref().is_some_and(|view| view.image == expected && view.is_rolled_out())
        };
        let has_stopped = self.is_finished || self.awaits_approval();
        has_stopped && self.phase == scenario.phase.as_str() && self.rows.iter().all(runs_expected_image)
    }
}

/// Reads snapshots from the hub and the members.
pub(super) struct Observer {
    scenario: Scenario,
    rollouts: Api<ClusterScopeRollout>,
    members: Vec<(String, Client)>,
}

impl Observer {
    pub(super) async fn new(playground: &Playground, scenario: &Scenario) -> Result<Self> {
        let mut clients = playground.member_clients().await?;
        let names = playground.member_names();
        let members = names.into_iter().filter_map(|name| clients.remove(&name).map(|client| (name, client)));
        Ok(Self {
            scenario: scenario.clone(),
            rollouts: Api::all(playground.hub().client().await?),
            members: members.collect(),
        })
    }

    pub(super) async fn snapshot(&self, elapsed: Duration) -> Snapshot {
        let rows = futures::future::join_all(self.members.iter().map(|(name, client)| self.row(name, client)));
        let (rollout, mut rows) = tokio::join!(timeout(READ_TIMEOUT, self.rollouts.get(NAME)), rows);
        let rollout = rollout.ok().and_then(Result::ok);
        let found = rollout.is_some();
        let generation = rollout.as_ref().and_then(|rollout| rollout.metadata.generation);
        // Until the controller observes the new generation, the status describes the previous run.
        let status = rollout
            .and_then(|rollout| rollout.status)
            .filter(|status| Some(status.observed_generation) == generation)
            .unwrap_or_default();
        for row in &mut rows {
            let canary = status.pod_canaries.iter().find(|canary| canary.cluster == row.member);
            row.pod_canary = canary.map(|canary| format!("{} of {} pods", canary.updated, canary.replicas));
        }
        let phase = status.phase.map_or(if found { "Pending" } else { "Hub unreachable" }, Phase::as_str);
        Snapshot {
            elapsed,
            phase: phase.to_owned(),
            step: status.step_summary,
            weight: status.weight,
            healthy: status.counts.healthy,
            total: status.counts.total,
            waiting: status.waiting_on.map(|waiting| WaitStatus {
                reason: waiting.reason,
                message: waiting.message,
                seconds_left: waiting.until.map(|until| seconds_left(millis_from_time(&until))),
            }),
            gate: status.gate,
            image: self.scenario.new_image.clone(),
            rows,
            is_finished: status.phase.is_some_and(is_terminal),
        }
    }

    async fn row(&self, name: &str, client: &Client) -> Row {
        let read = read_workload(client, WorkloadKind::Deployment, samples::NAMESPACE, NAME, "app");
        let workload = timeout(READ_TIMEOUT, read).await.ok().and_then(Result::ok);
        Row { member: name.to_owned(), workload, pod_canary: None }
    }
}

/// Returns true if a rollout makes no further progress from this phase on its own.
fn is_terminal(phase: Phase) -> bool {
    matches!(phase, Phase::Succeeded | Phase::RolledBack | Phase::Failed)
}

fn seconds_left(until_millis: i64) -> i64 {
    let left = until_millis - jiff::Timestamp::now().as_millisecond();
    // Round up, because "0s left" looks stuck while still waiting.
    left.max(0).div_euclid(1000) + i64::from(left.max(0) % 1000 > 0)
}

/// Returns a snapshot of a rollout paused at its first step.
#[cfg(test)]
pub(super) fn example() -> Snapshot {
    let view = |tag: &str| WorkloadView {
        image: samples::image("checkout", tag),
        generation: 1,
        observed: true,
        desired: 3,
        updated: 3,
        ready: 3,
        total: 3,
    };
    Snapshot {
        elapsed: Duration::from_secs(7),
        phase: "Verifying".to_owned(),
        step: "1/3".to_owned(),
        weight: 10,
        healthy: 1,
        total: 2,
        waiting: Some(WaitStatus {
            reason: Reason::Pause,
            message: "step 1 is healthy".to_owned(),
            seconds_left: Some(12),
        }),
        gate: None,
        image: samples::image("checkout", "v2"),
        rows: vec![
            Row { member: "member-1".to_owned(), workload: Some(view("v2")), pod_canary: None },
            Row { member: "member-2".to_owned(), workload: Some(view("v1")), pod_canary: None },
        ],
        is_finished: false,
    }
}
