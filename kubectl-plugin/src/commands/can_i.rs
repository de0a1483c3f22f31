//! `can-i`: checks whether the user has an RBAC verb in the scopes of a rollout. A scope is a namespace or a
//! cluster-scoped kind that the rollout changes in the member clusters; see [`Scopes`].
//!
//! `kubectl auth can-i` cannot do this, because it drops the API group of a resource that the server does not serve.

use std::process::ExitCode;

use anyhow::Result;
use crds::Scopes;
use rollout_client::HubClient;

use crate::arguments::CanIArguments;

/// Checks each scope against the hub and prints the result.
pub(crate) async fn run(hub: &HubClient, arguments: CanIArguments) -> Result<ExitCode> {
    let CanIArguments { verb, namespaces, kinds, rollout } = arguments;
    let mut scopes = match rollout {
        Some(name) => Scopes::from_rollout(&hub.rollout(&name).await?),
        None => Scopes::default(),
    };
    scopes.namespaces.extend(namespaces);
    scopes.kinds.extend(kinds);
    let mut missing_permissions = Vec::new();
    for (resource, name) in scopes.resources() {
        if !hub.can_in_scope(verb.as_str(), resource, name).await? {
            missing_permissions.push(format!("{verb} on {resource} {name}", verb = verb.as_str()));
        }
    }
    if missing_permissions.is_empty() {
        println!("yes");
        return Ok(ExitCode::SUCCESS);
    }
    println!("no - requires {} in API group {}", missing_permissions.join(", "), crds::GROUP);
    Ok(ExitCode::FAILURE)
}
