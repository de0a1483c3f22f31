//! `enroll`: adds clusters to the fleet.
//!
//! On the hub, this creates a `MemberCluster` and a single-use token that expires after an hour. In the member cluster,
//! it installs the agent and a Secret with the token, the hub's address and the hub's CA bundle. Both steps use the
//! user's own credentials.

mod agent;
mod agentless;
mod arguments;
mod chart;
pub(super) mod grants;
pub(super) mod installation;
mod join_info;
mod manifests;
pub(super) mod preset;
mod registration;
mod takeover;
mod targets;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use crds::MemberCluster;
use crds::permissions::POD_SECURITY_ENFORCE_LABEL;
use futures::{StreamExt as _, stream};
use kube::Api;
use rollout_client::{HubClient, with_timeout};
use serde_json::Value;

use self::agent::{DAEMON_SET, apply_manifests, external_manager, run_in_member};
pub(crate) use self::arguments::EnrollArguments;
use self::arguments::Preset;
use self::grants::{AGENT_SELECTOR, create_preset_namespaces, revoke_other_grants, warn_of_manifest_rollouts};
use self::installation::Installation;
use self::join_info::{JoinInfo, wait_for_controller};
use self::manifests::render_manifests;
use self::preset::Permissions;
use self::registration::{create_or_update_member, create_token, wait_for_agent};
use self::takeover::NameHolder;
use self::targets::Target;
use crate::arguments::Connection;
use crate::discovery::controller_namespace;

/// Interval between polls of the hub.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of clusters in progress. Each runs one kubectl process at a time.
const MAX_CONCURRENCY: usize = 8;
/// Timeout for the checks of one cluster, because no cluster is enrolled until all are checked.
const CHECK_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) async fn run(hub: &HubClient, connection: &Connection, arguments: &EnrollArguments) -> Result<ExitCode> {
    let permissions = Permissions::from_arguments(arguments)?;
    let targets = targets::resolve(connection, arguments).await?;
    let hub_namespace = controller_namespace(hub, arguments.controller_namespace.as_deref()).await?;
    wait_for_controller(hub, &hub_namespace, arguments).await?;
    let join_info =
        if arguments.agentless { None } else { Some(JoinInfo::fetch(hub, &hub_namespace, arguments).await?) };
    let enrollment = &Enrollment { hub, hub_namespace, join_info, permissions, arguments };

    let checks = stream::iter(&targets).map(|target| async move {
        let plan = tokio::time::timeout(CHECK_TIMEOUT, enrollment.plan(target)).await;
        (target, plan.unwrap_or_else(|_| Err(anyhow!("no response from the cluster in {}s", CHECK_TIMEOUT.as_secs()))))
    });
    let plans: Vec<_> = checks.buffer_unordered(MAX_CONCURRENCY).collect().await;
    let ids = plans.iter().filter_map(|(target, plan)| Some((plan.as_ref().ok()?.cluster_id.as_str(), *target)));
    if let Some([first, second]) = targets::find_duplicate(ids) {
        bail!(
            "{} and {} have the same cluster ID; nothing was changed. Remove one context, or enroll clones one at a time",
            first.name,
            second.name
        );
    }
    let changes = stream::iter(plans).map(|(target, plan)| async move {
        match plan {
            Ok(plan) => (target, enrollment.apply(target, plan).await),
            Err(error) => (target, Err(error)),
        }
    });
    let mut results: Vec<_> = changes.buffer_unordered(MAX_CONCURRENCY).collect().await;
    if arguments.name.is_some()
        && let Some((_, result)) = results.pop()
    {
        return result;
    }
    Ok(targets::summarize(&results))
}

/// What all clusters of one command share.
struct Enrollment<'a> {
    hub: &'a HubClient,
    hub_namespace: String,
    /// `None` for agentless clusters.
    join_info: Option<JoinInfo>,
    /// `None` if agents keep their permissions.
    permissions: Option<Permissions>,
    arguments: &'a EnrollArguments,
}

/// What the checks found out about one cluster.
struct Plan {
    installation: Installation,
    /// The agent's objects. Empty if the agent is installed separately.
    objects: Vec<Value>,
    /// Empty if unknown.
    cluster_id: String,
    holder: NameHolder,
    /// The other tool that manages the agent.
    manager: Option<String>,
}

impl Enrollment<'_> {
    /// Checks that the cluster can be enrolled. Changes nothing.
    async fn plan(&self, Target { name, access }: &Target) -> Result<Plan> {
        let mut installation = Installation::plan(name, access.as_ref(), &self.hub_namespace, self.arguments).await?;
        if let Some(permissions) = &self.permissions {
            installation.set_permissions(permissions);
        }
        let Some(access) = access else {
            let objects = if self.arguments.no_agent { Vec::new() } else { installation.render().await? };
            return Ok(Plan {
                installation,
                objects,
                cluster_id: String::new(),
                holder: NameHolder::Unknown,
                manager: None,
            });
        };
        let namespace = &installation.namespace;
        let cluster_id = takeover::read_cluster_id(access).await?;
        let holder = takeover::check_name(self.hub, access, name, namespace, &cluster_id).await?;
        let manager = if self.arguments.no_agent { None } else { external_manager(access, namespace).await? };
        match &manager {
            Some(manager) if self.arguments.agentless => bail!(
                "cluster {name} has an agent managed by {manager}, whose RBAC rules would be overwritten; uninstall it first"
            ),
            Some(manager) if self.permissions.is_some() => bail!(
                "the agent is managed by {manager}; omit --permissions, and set permissions.preset in the member chart"
            ),
            _ => {}
        }
        let installs_agent = !self.arguments.no_agent && manager.is_none();
        let objects = if installs_agent { installation.render().await? } else { Vec::new() };
        Ok(Plan { installation, objects, cluster_id, holder, manager })
    }

    async fn apply(&self, Target { name, access }: &Target, plan: Plan) -> Result<ExitCode> {
        let Self { hub, arguments, .. } = *self;
        if let (Some(access), None) = (access, &plan.manager) {
            create_preset_namespaces(access, &plan.installation).await?;
        }
        match (access, &self.join_info) {
            (Some(access), Some(join_info)) => self.install_agent(name, access, &plan, join_info).await?,
            (Some(access), None) => {
                let namespace = &plan.installation.namespace;
                let connection = agentless::prepare(hub, access, name, plan.holder, namespace, plan.objects).await?;
                create_or_update_member(hub, name, &arguments.labels, Some(connection)).await?;
                println!("{name}: kubeconfig stored on the hub for a remote agent");
            }
            (None, Some(join_info)) => {
                self.print_manifests(name, &plan, join_info).await?;
                return Ok(ExitCode::SUCCESS);
            }
            (None, None) => {
                bail!("--agentless requires access to the cluster: specify --member-context or --member-kubeconfig")
            }
        }
        wait_for_agent(hub, name, arguments, &plan.installation.namespace).await
    }

    /// Creates the member and its token on the hub, and returns the manifests for the cluster.
    async fn register(&self, name: &str, plan: &Plan, join_info: &JoinInfo) -> Result<String> {
        let member_uid = create_or_update_member(self.hub, name, &self.arguments.labels, None).await?;
        let token = create_token(self.hub, name, &member_uid).await?;
        render_manifests(name, &plan.installation.namespace, plan.objects.clone(), join_info, &token)
    }

    async fn print_manifests(&self, name: &str, plan: &Plan, join_info: &JoinInfo) -> Result<()> {
        let existing = with_timeout(Api::<MemberCluster>::all(self.hub.client()).get_opt(name)).await?;
        let has_agent = existing.and_then(|member| member.status?.agent_version).is_some() && !self.arguments.no_agent;
        check_printable(name, has_agent, self.permissions.is_some())?;
        print!("{}", self.register(name, plan, join_info).await?);
        eprintln!(
            "membercluster/{name} is ready to enroll. Within 1h, apply the manifests above in that cluster with \
            kubectl apply --server-side -f -\nWarning: the manifests contain a single-use enrollment token. Keep them secret."
        );
        let namespaces = &self.arguments.namespaces;
        if !namespaces.is_empty() {
            eprintln!(
                "Warning: the manifests set no Pod Security level, because the namespaces may exist. To keep their pods from \
                taking over a node, run in that cluster: {}",
                crds::command!(
                    "kubectl label namespace {namespaces} {label}=baseline",
                    label = POD_SECURITY_ENFORCE_LABEL,
                    ..namespaces
                )
            );
        }
        if has_agent {
            eprintln!(
                "Warning: the manifests set the permissions of an existing agent to {}. To keep its permissions, add \
                --no-agent. To narrow them, first run in that cluster: {}",
                plan.installation.describe_permissions()?,
                crds::command!(
                    "kubectl delete rolebindings,clusterrolebindings --all-namespaces --selector={AGENT_SELECTOR}",
                    AGENT_SELECTOR
                )
            );
        }
        Ok(())
    }

    async fn install_agent(&self, name: &str, access: &Connection, plan: &Plan, join_info: &JoinInfo) -> Result<()> {
        let namespace = &plan.installation.namespace;
        let address = &join_info.address;
        let manifests = self.register(name, plan, join_info).await?;
        if self.arguments.permissions == Some(Preset::Images) {
            warn_of_manifest_rollouts(name, access).await;
        }
        // Old grants go first, because the new admission policies no longer restrict them.
        if self.permissions.is_some() {
            revoke_other_grants(access, &plan.objects).await?;
        }
        apply_manifests(access, &manifests).await?;
        // The agent only reads its name and the hub address at startup.
        let restart = ["--namespace", namespace, "rollout", "restart", DAEMON_SET];
        if let Some(manager) = &plan.manager {
            run_in_member(access, &restart).await?;
            println!(
                "{name}: agent is managed by {manager}, so its spec and image are unchanged; restarting it to connect to {address}"
            );
        } else if self.arguments.no_agent {
            println!("{name}: enrollment Secret applied with hub address {address}");
            if let Some(old) = takeover::find_owner(access, namespace).await?.filter(|old| old != name) {
                match run_in_member(access, &restart).await {
                    Ok(_) => println!("{name}: restarting the agent, which was enrolled as {old}"),
                    Err(error) => eprintln!("Warning: if the agent of {old} is still running, restart it: {error:#}"),
                }
            }
        } else {
            println!("{name}: permissions: {}", plan.installation.describe_permissions()?);
            println!("{name}: agent applied; connecting to {address}");
        }
        Ok(())
    }
}

/// Fails if printed manifests would reset the permissions of an agent, and the user has not chosen new ones.
fn check_printable(name: &str, has_agent: bool, has_chosen_permissions: bool) -> Result<()> {
    ensure!(
        !has_agent || has_chosen_permissions,
        "nothing was changed: {name} has an agent, whose permissions these manifests would reset. Choose them with \
         --permissions. To keep them, add --member-context, or print only a new token with --no-agent"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_manifests_reset_no_permissions_unasked() {
        assert!(check_printable("a", true, false).unwrap_err().to_string().contains("--permissions"));
        check_printable("a", true, true).unwrap();
        check_printable("a", false, false).unwrap();
    }
}
