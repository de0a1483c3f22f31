//! Installs the `RolloutAssignment` CRD in the member. Each release applies its own version, so that an upgraded agent
//! never runs with an older CRD that would prune fields.

use std::time::Duration;

use crds::{AGENT_MANAGER, RolloutAssignment};
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};

use crate::cluster::lease::LeaseWatch;
use crate::cluster::{Error, call};
use crate::common::logging::with_causes;

/// The delay between retries while the API server is unavailable.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The maximum time to wait for the API server to serve a new CRD, in seconds.
const ESTABLISH_TIMEOUT_SECONDS: usize = 10;

/// Applies the CRD once this pod holds the Lease, unless the same or a newer version is installed.
///
/// Retries until the API server responds. If the request is forbidden, an operator must apply the CRD on each upgrade.
pub async fn upgrade_crd_when_leader(client: Client, mut lease_watch: LeaseWatch) {
    lease_watch.acquired().await;
    let desired = crds::member_crd();
    while let Err(error) = apply_crd_if_outdated(&Api::all(client.clone()), &desired).await {
        if error.is_forbidden() {
            return tracing::warn!(error = with_causes(&error), "not permitted to apply the RolloutAssignment CRD");
        }
        tracing::warn!(error = with_causes(&error), "failed to apply the RolloutAssignment CRD; retrying");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Installs the CRD if it is missing, and waits until the API server serves it.
pub async fn install_crd_if_missing(client: &Client) -> Result<(), Error> {
    let assignments: Api<RolloutAssignment> = Api::all(client.clone());
    let one_item = ListParams::default().limit(1);
    match call("check for the RolloutAssignment CRD", assignments.list_metadata(&one_item)).await {
        Err(error) if error.is_not_found() => {}
        result => return result.map(drop),
    }
    apply_crd_if_outdated(&Api::all(client.clone()), &crds::member_crd()).await?;
    for _ in 0..ESTABLISH_TIMEOUT_SECONDS {
        tokio::time::sleep(Duration::from_secs(1)).await;
        match call("check for the RolloutAssignment CRD", assignments.list_metadata(&one_item)).await {
            Err(error) if error.is_not_found() => {}
            result => return result.map(drop),
        }
    }
    // If the CRD is still not served, the next request reports the error.
    Ok(())
}

/// Creates a namespace if it is missing. If reading it is forbidden, it is assumed to exist, because the user may have
/// permissions only within it.
pub async fn ensure_namespace(client: &Client, name: &str) -> Result<(), Error> {
    let namespaces: Api<Namespace> = Api::all(client.clone());
    match call("get the namespace", namespaces.get_metadata_opt(name)).await {
        Ok(None) => {}
        Err(error) if !error.is_forbidden() => return Err(error),
        _ => return Ok(()),
    }
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
    let namespace = Namespace { metadata, ..Namespace::default() };
    match call("create the namespace", namespaces.create(&parameters, &namespace)).await {
        Err(error) if !error.is_conflict() => Err(error),
        _ => Ok(()),
    }
}

async fn apply_crd_if_outdated(
    crd_api: &Api<CustomResourceDefinition>,
    desired: &CustomResourceDefinition,
) -> Result<(), Error> {
    let name = desired.name_any();
    // Request only metadata. A schema takes far more memory as a Rust type than the limits for responses assume.
    let installed = call("get the RolloutAssignment CRD", crd_api.get_metadata_opt(&name)).await?;
    let installed = installed.map(|found| CustomResourceDefinition { metadata: found.metadata, ..Default::default() });
    if installed.is_some_and(|installed| !crds::should_replace_crd(desired, &installed)) {
        return Ok(());
    }
    let parameters = PatchParams::apply(AGENT_MANAGER).force();
    let desired = Patch::Apply(desired);
    call("apply the RolloutAssignment CRD", crd_api.patch_metadata(&name, &parameters, &desired)).await?;
    tracing::info!("applied the RolloutAssignment CRD of this release");
    Ok(())
}
