//! The definitions of our own kinds on the hub. Each release brings its own, so an upgrade never runs on older ones,
//! which would drop fields.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::CONTROLLER_MANAGER;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use tokio::time::timeout;

/// Deadline of one request.
const DEADLINE: Duration = Duration::from_secs(5);
/// The pause before trying again while the hub doesn't answer.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Applies those that are newer than what is there. Tries until the hub answers; one that it refuses is left to a
/// person.
pub(crate) async fn apply(hub: Client) {
    let definitions: Api<CustomResourceDefinition> = Api::all(hub);
    for ours in crds::definitions_of_hub() {
        let name = ours.name_any();
        loop {
            match apply_one(&definitions, &name, &ours).await {
                Ok(false) => break,
                Ok(true) => {
                    tracing::info!(name, "applied the definition of this release");
                    break;
                }
                Err(error) => {
                    tracing::warn!(error = format!("{error:#}"), "failed to apply a definition; trying again");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}

/// True if it was applied.
async fn apply_one(
    definitions: &Api<CustomResourceDefinition>,
    name: &str,
    ours: &CustomResourceDefinition,
) -> Result<bool> {
    let what = || format!("failed to keep definition '{name}'");
    match timeout(DEADLINE, definitions.get_opt(name)).await.with_context(what)? {
        Ok(Some(there)) if !crds::is_successor(ours, &there) => return Ok(false),
        Ok(_) => {}
        Err(error) => return refused(name, error),
    }
    let parameters = PatchParams::apply(CONTROLLER_MANAGER).force();
    match timeout(DEADLINE, definitions.patch(name, &parameters, &Patch::Apply(ours))).await.with_context(what)? {
        Ok(_) => Ok(true),
        Err(error) => refused(name, error),
    }
}

/// Tells of a refusal that no further attempt changes. Whoever installs definitions by hand gives no right to do it here.
fn refused(name: &str, error: kube::Error) -> Result<bool> {
    match error {
        kube::Error::Api(status) if status.code == 403 => {
            tracing::warn!(
                name,
                reason = status.message,
                "may not apply a definition: apply it by hand at each upgrade"
            );
            Ok(false)
        }
        kube::Error::Api(status) if status.code == 422 => {
            tracing::error!(
                name,
                reason = status.message,
                "the hub calls a definition invalid: is its Kubernetes too old?"
            );
            Ok(false)
        }
        error => bail!(error),
    }
}

#[cfg(test)]
#[path = "definitions_test.rs"]
mod definitions_test;
