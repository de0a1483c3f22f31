//! Creates the hub client from the user's kubeconfig, and detects a context that is not the hub.

use std::time::Duration;

use anyhow::{Context as _, Result};
use crds::ClusterScopeRollout;
use kube::Resource as _;
use rollout_client::{HubClient, with_timeout};

use crate::arguments::Connection;

/// The next step for a cluster without the hub's CRDs.
pub(crate) const INSTALL_FIX: &str = "Select the hub with --context, or install the rollout-hub chart.";
/// Maximum number of concurrent requests of a command, so that a large selection does not flood the API server.
pub(crate) const CONCURRENCY: usize = 32;
/// Timeout of the discovery that only improves an error message.
const HINT_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the client for the hub. Sends no request.
pub(crate) async fn connect(connection: &Connection) -> Result<HubClient> {
    connection.client.get_or_try_init(|| Box::pin(create_client(connection))).await.cloned()
}

async fn create_client(connection: &Connection) -> Result<HubClient> {
    let Connection { kubeconfig, context, as_user, as_groups, client: _ } = connection;
    let mut config = kubeconfig::load(kubeconfig.as_deref(), context.as_deref())
        .context("invalid kubeconfig (see kubectl config get-contexts)")?;
    if let Some(user) = as_user {
        config.auth_info.impersonate = Some(user.clone());
        config.auth_info.impersonate_groups = Some(as_groups.clone()).filter(|groups| !groups.is_empty());
    }
    Ok(HubClient::new(
        kubeconfig::connect(config).await.context("failed to create a client from the kubeconfig")?.build(),
    ))
}

/// Returns the plural names of the resources that the cluster serves in our API group.
///
/// Uses discovery, which needs no permissions and lists only established CRDs.
pub(crate) async fn served_resources(hub: &HubClient) -> Result<Vec<String>> {
    with_timeout(async {
        match hub.client().list_api_group_resources(&ClusterScopeRollout::api_version(&())).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(Vec::new()),
            response => Ok(response?.resources.into_iter().map(|resource| resource.name).collect()),
        }
    })
    .await
}

/// Returns true if the resources include rollouts. A member serves only assignments.
pub(crate) fn has_rollouts(served: &[String]) -> bool {
    served.iter().any(|name| *name == ClusterScopeRollout::plural(&()))
}

/// Returns true if the cluster responds, and does not serve rollouts.
pub(crate) async fn lacks_rollout_api(hub: &HubClient) -> bool {
    let served = tokio::time::timeout(HINT_TIMEOUT, served_resources(hub)).await;
    matches!(served, Ok(Ok(served)) if !has_rollouts(&served))
}
