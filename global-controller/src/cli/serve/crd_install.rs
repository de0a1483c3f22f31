//! Installs the CRDs on the hub. Each release applies its own, so an upgraded controller never runs against older CRDs
//! that would drop fields.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::CONTROLLER_MANAGER;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use tokio::time::timeout;

use crate::common::HUB_REQUEST_TIMEOUT;

/// Timeout of a write, which is the API server's own default. The server compiles every CEL rule, which takes seconds
/// under load. It discards that work if the client gives up, so with a short timeout no attempt might ever succeed.
const APPLY_TIMEOUT: Duration = Duration::from_mins(1);
/// Retry interval while the hub is unreachable.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Applies each CRD that is missing or newer than the installed one. Retries until the hub responds. If the hub rejects
/// a CRD as forbidden or invalid, the rejection is logged and the CRD is skipped.
pub(crate) async fn apply_crds(kube_client: Client) {
    let api: Api<CustomResourceDefinition> = Api::all(kube_client);
    for crd in crds::hub_crds() {
        let name = crd.name_any();
        loop {
            match apply_crd_if_newer(&api, &name, &crd).await {
                Ok(false) => break,
                Ok(true) => {
                    tracing::info!(name, "applied CRD");
                    break;
                }
                Err(error) => {
                    tracing::warn!(error = format!("{error:#}"), "failed to apply CRD; retrying");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }
}

/// Applies one CRD if it is missing or newer than the installed one. Returns true if it was applied.
async fn apply_crd_if_newer(
    api: &Api<CustomResourceDefinition>,
    name: &str,
    crd: &CustomResourceDefinition,
) -> Result<bool> {
    let error_context = || format!("failed to sync CRD '{name}'");
    match timeout(HUB_REQUEST_TIMEOUT, api.get_opt(name)).await.with_context(error_context)? {
        Ok(Some(installed)) if !crds::should_replace_crd(crd, &installed) => return Ok(false),
        Ok(_) => {}
        Err(error) => return handle_rejection(name, error),
    }
    let parameters = PatchParams::apply(CONTROLLER_MANAGER).force();
    match timeout(APPLY_TIMEOUT, api.patch(name, &parameters, &Patch::Apply(crd))).await.with_context(error_context)? {
        Ok(_) => Ok(true),
        Err(error) => handle_rejection(name, error),
    }
}

/// Logs a permanent rejection (403 or 422) and returns `Ok(false)`. Returns any other error for a retry.
///
/// A 403 is expected if the operator installs CRDs manually and does not grant the controller permission to apply them.
fn handle_rejection(name: &str, error: kube::Error) -> Result<bool> {
    match error {
        kube::Error::Api(status) if status.code == 403 => {
            tracing::warn!(
                name,
                reason = status.message,
                "no permission to apply CRD; apply it manually on every upgrade"
            );
            Ok(false)
        }
        kube::Error::Api(status) if status.code == 422 => {
            tracing::error!(
                name,
                reason = status.message,
                "the hub rejected the CRD as invalid; its Kubernetes version may be too old"
            );
            Ok(false)
        }
        error => bail!(error),
    }
}

#[cfg(test)]
#[path = "crd_install_test.rs"]
mod tests;
