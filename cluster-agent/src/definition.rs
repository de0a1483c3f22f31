//! The definition of `RolloutAssignment` in this cluster. Each release brings its own, so an upgraded agent never runs on
//! an older one, which would drop fields. Does I/O.

use std::time::Duration;

use crds::{AGENT_MANAGER, RolloutAssignment};
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};

use crate::cluster::{Error, call};
use crate::lease::LeaseWatch;
use crate::logging::with_causes;

/// The pause before trying again while the API server doesn't answer.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Seconds within which an API server serves a new definition.
const SERVED_WITHIN: usize = 10;

/// Applies it once this pod holds the Lease, unless there is the same one or a newer one. Tries until the API server
/// answers; where it forbids that, a person applies the definition at each upgrade.
pub async fn apply(client: Client, mut held: LeaseWatch) {
    held.gained().await;
    let ours = crds::definition_of_member();
    while let Err(error) = apply_once(&Api::all(client.clone()), &ours).await {
        if error.is_forbidden() {
            return tracing::warn!(error = with_causes(&error), "may not apply the definition of assignments");
        }
        tracing::warn!(error = with_causes(&error), "failed to apply the definition of assignments; trying again");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Makes sure that assignments are defined, and waits until the API server serves them.
pub async fn ensure(client: &Client) -> Result<(), Error> {
    let assignments: Api<RolloutAssignment> = Api::all(client.clone());
    let first = ListParams::default().limit(1);
    match call("look whether assignments are defined", assignments.list_metadata(&first)).await {
        Err(error) if error.is_missing() => {}
        looked => return looked.map(drop),
    }
    apply_once(&Api::all(client.clone()), &crds::definition_of_member()).await?;
    for _ in 0..SERVED_WITHIN {
        tokio::time::sleep(Duration::from_secs(1)).await;
        match call("look whether assignments are defined", assignments.list_metadata(&first)).await {
            Err(error) if error.is_missing() => {}
            looked => return looked.map(drop),
        }
    }
    // Whoever looks next finds out.
    Ok(())
}

/// Makes a namespace if it is missing. Who may not look, but has rights within it, finds it there.
pub async fn ensure_namespace(client: &Client, name: &str) -> Result<(), Error> {
    let namespaces: Api<Namespace> = Api::all(client.clone());
    match call("look for the namespace", namespaces.get_metadata_opt(name)).await {
        Ok(None) => {}
        Err(error) if !error.is_forbidden() => return Err(error),
        _ => return Ok(()),
    }
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
    let namespace = Namespace { metadata, ..Namespace::default() };
    match call("make the namespace", namespaces.create(&parameters, &namespace)).await {
        Err(error) if !error.is_conflict() => Err(error),
        _ => Ok(()),
    }
}

async fn apply_once(definitions: &Api<CustomResourceDefinition>, ours: &CustomResourceDefinition) -> Result<(), Error> {
    let name = ours.name_any();
    let there = call("read the definition of assignments", definitions.get_opt(&name)).await?;
    if there.is_some_and(|there| !crds::is_successor(ours, &there)) {
        return Ok(());
    }
    let (parameters, ours) = (PatchParams::apply(AGENT_MANAGER).force(), Patch::Apply(ours));
    call("apply the definition of assignments", definitions.patch(&name, &parameters, &ours)).await?;
    tracing::info!("applied the definition of assignments of this release");
    Ok(())
}
