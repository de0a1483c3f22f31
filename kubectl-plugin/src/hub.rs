//! Creates the hub client from the user's kubeconfig.

use anyhow::{Context as _, Result};
use rollout_client::HubClient;

use crate::arguments::Connection;

/// Creates a client for the hub. Sends no request.
pub(crate) async fn connect(connection: &Connection) -> Result<HubClient> {
    let Connection { kubeconfig, context, as_user, as_groups } = connection;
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
