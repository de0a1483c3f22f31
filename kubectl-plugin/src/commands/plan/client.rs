//! Requests plans from a controller, and moves to the leader once a plan needs it.

use std::sync::Arc;

use anyhow::Result;
use crds::{ClusterScopeRollout, PlanRequest, PlanResponse};
use futures::{StreamExt as _, stream};
use tokio::sync::Mutex;

use super::files::AppliedObjects;
use crate::arguments::{Connection, ControllerOptions};
use crate::controller::{AgentCheck, request_plan};
use crate::port_forward::{ControllerAddress, forward_to_pod};

/// Maximum number of concurrent plans. A replica allows four preflights, four payload reads and four requests of one user,
/// so a command leaves half of each to others.
const CONCURRENCY: usize = 2;

/// Returns the request for a rollout that is applied together with other objects.
pub(crate) fn build_request(rollout: ClusterScopeRollout, applied: &AppliedObjects, diff: bool) -> PlanRequest {
    PlanRequest {
        rollout,
        members: applied.members.clone(),
        templates: applied.templates.clone(),
        strategies: applied.strategies.clone(),
        policies: applied.policies.clone(),
        diff,
    }
}

/// The connection over which a command requests all of its plans.
pub(crate) struct PlanClient<'a> {
    connection: &'a Connection,
    options: ControllerOptions,
    agents: AgentCheck,
    replica: Mutex<Replica>,
}

/// The replica that gets the next request.
struct Replica {
    /// Known only for a leader.
    name: Option<String>,
    address: Arc<ControllerAddress>,
}

impl<'a> PlanClient<'a> {
    pub fn new(
        connection: &'a Connection,
        options: &ControllerOptions,
        address: Arc<ControllerAddress>,
        agents: AgentCheck,
    ) -> Self {
        Self { connection, options: options.clone(), agents, replica: Mutex::new(Replica { name: None, address }) }
    }

    /// Returns a plan. If it needs the leader and that fails, the plan says what it lacks.
    pub async fn request(&self, request: &PlanRequest) -> Result<PlanResponse> {
        let address = Arc::clone(&self.replica.lock().await.address);
        let plan = request_plan(&address.url, request, self.agents).await?;
        let Some(leader) = plan.leader.as_deref().filter(|_| self.options.url.is_none()) else { return Ok(plan) };
        let Ok(address) = Box::pin(self.move_to(leader)).await else { return Ok(plan) };
        Ok(request_plan(&address.url, request, self.agents).await.unwrap_or(plan))
    }

    /// Returns the name of each rollout with its plan, in the order of the requests.
    pub async fn request_all(
        &self,
        requests: impl Iterator<Item = PlanRequest>,
    ) -> Vec<(String, Result<PlanResponse>)> {
        let plans = stream::iter(requests).map(async |request| {
            let plan = self.request(&request).await;
            (request.rollout.metadata.name.unwrap_or_default(), plan)
        });
        plans.buffered(CONCURRENCY).collect().await
    }

    async fn move_to(&self, leader: &str) -> Result<Arc<ControllerAddress>> {
        let mut replica = self.replica.lock().await;
        if replica.name.as_deref() != Some(leader) {
            let address = forward_to_pod(self.connection, &self.options, Some(leader)).await?;
            *replica = Replica { name: Some(leader.to_owned()), address: Arc::new(address) };
        }
        Ok(Arc::clone(&replica.address))
    }
}
