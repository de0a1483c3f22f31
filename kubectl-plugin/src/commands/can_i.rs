//! `can-i`: checks whether the user has an RBAC verb in the scopes of a rollout. A scope is a namespace or a
//! cluster-scoped kind that the rollout changes in the member clusters; see [`Scopes`].
//!
//! `kubectl auth can-i` cannot do this, because it drops the API group of a resource that the server does not serve.

use std::process::ExitCode;

use anyhow::Result;
use clap::{ArgGroup, Args, ValueEnum};
use crds::Scopes;
use rollout_client::HubClient;

use crate::arguments::parse_rollout_name;

/// Check whether an action is allowed in a namespace of the member clusters
///
/// Prints yes, or prints no and exits with 1.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Check whether you can deploy to the namespace shop
  kubectl clusterrollout can-i deploy shop

  # Check whether you can approve the rollout checkout
  kubectl clusterrollout can-i approve --rollout=checkout")]
#[command(group = ArgGroup::new("scope").required(true).multiple(true).args(["namespaces", "kinds", "rollout"]))]
pub(crate) struct CanIArguments {
    /// The verb to check. deploy covers creating, updating, pausing and deleting rollouts. abort covers rollback
    #[arg(value_enum)]
    pub verb: Verb,
    /// Namespaces in the member clusters, or * for all namespaces
    #[arg(value_name = "NAMESPACE")]
    pub namespaces: Vec<String>,
    /// Cluster-scoped kind, such as storageclass.storage.k8s.io, or * for all kinds. Can be repeated
    #[arg(long = "kind", value_name = "KIND.GROUP")]
    pub kinds: Vec<String>,
    /// Check all namespaces and kinds that this rollout changes
    #[arg(long, value_name = "NAME", value_parser = parse_rollout_name)]
    pub rollout: Option<String>,
}

/// The RBAC verbs that apply to the scopes of a rollout.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Verb {
    Deploy,
    Approve,
    #[value(alias = "rollback")]
    Abort,
    Expedite,
    Retry,
    Resume,
}

impl Verb {
    /// Returns the verb as it appears in RBAC rules.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deploy => "deploy",
            Self::Approve => "approve",
            Self::Abort => "abort",
            Self::Expedite => "expedite",
            Self::Retry => "retry",
            Self::Resume => "resume",
        }
    }
}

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
