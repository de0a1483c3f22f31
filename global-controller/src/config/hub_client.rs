//! Builds the client for the hub's API server from the `hub` section.

use std::time::Duration;

use kube::Client;

use super::Config;

/// Default connect timeout for requests to the hub.
const HUB_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Default read timeout. A watch is idle for at most 15s, so this never ends a healthy one.
const HUB_READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The hub's kubeconfig is unusable.
#[derive(Debug, thiserror::Error)]
#[error("failed to load the hub's kubeconfig")]
pub struct KubeconfigError(#[source] Box<dyn std::error::Error + Send + Sync>);

/// Returns a hub client with this replica's credentials.
pub(crate) async fn hub_client(config: &Config) -> Result<Client, KubeconfigError> {
    let builder = kubeconfig::connect(hub_config(config)?).await.map_err(|error| KubeconfigError(error.into()))?;
    Ok(builder.with_layer(&telemetry::propagation_layer()).build())
}

/// Returns the hub client configuration: address, credentials and timeouts.
pub(crate) fn hub_config(config: &Config) -> Result<kube::Config, KubeconfigError> {
    let kubeconfig_error = |error: Box<dyn std::error::Error + Send + Sync>| KubeconfigError(error);
    let mut kube_config = match &config.hub.kubeconfig {
        Some(path) => kubeconfig::load(Some(path), None).map_err(|error| kubeconfig_error(error.into()))?,
        None => kube::Config::incluster().map_err(|error| kubeconfig_error(error.into()))?,
    };
    kube_config.connect_timeout = Some(HUB_CONNECT_TIMEOUT);
    kube_config.read_timeout = Some(HUB_READ_TIMEOUT);
    kube_config.write_timeout = Some(HUB_READ_TIMEOUT);
    // Otherwise the idle time of a pooled connection counts against the next read timeout.
    kube_config.reset_reader_on_write = true;
    Ok(kube_config)
}
