//! Creates the `MemberCluster` and its token on the hub, and waits until an agent has used the token.

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use crds::{ConnectionType, ENROLLMENT_AUDIENCE, ENROLLMENT_NAMESPACE, MemberCluster, MemberClusterSpec};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::Api;
use kube::api::{DeleteParams, ObjectMeta, Patch, PatchParams, PostParams};
use rollout_client::{FIELD_MANAGER, HubClient, with_timeout};
use serde_json::{Value, json};

use super::POLL_INTERVAL;
use super::arguments::EnrollArguments;

/// Token lifetime. Leaves time to apply the printed manifests by hand.
const TOKEN_SECONDS: i64 = 3_600;
/// Exit code when the agent does not connect in time.
const EXIT_TIMEOUT: u8 = 3;

/// Creates or updates the `MemberCluster` with the given labels. `connection` is set only for agentless members.
/// Returns the UID of the `MemberCluster`.
pub(super) async fn create_or_update_member(
    hub: &HubClient,
    name: &str,
    labels: &[(String, String)],
    connection: Option<crds::Connection>,
) -> Result<String> {
    let members: Api<MemberCluster> = Api::all(hub.client());
    let spec = MemberClusterSpec { connection: connection.clone().unwrap_or_default(), cordoned: false };
    let mut member = MemberCluster::new(name, spec);
    member.metadata.labels = Some(labels.iter().cloned().collect());
    let existing = with_timeout(members.get_opt(name)).await?;
    let is_agentless = existing
        .as_ref()
        .is_some_and(|existing| existing.spec.connection.connection_type == ConnectionType::Kubeconfig);
    if is_agentless && connection.is_none() {
        bail!(
            "cluster {name} is agentless; add --agentless to replace its kubeconfig. To switch to an agent, first run: {}",
            crds::command!(
                "kubectl patch membercluster {name} --type=json --patch={patch}",
                name,
                patch = r#"[{"op": "remove", "path": "/spec/connection"}]"#
            )
        );
    }
    let Some(existing) = existing else {
        let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
        return Ok(with_timeout(members.create(&parameters, &member)).await?.metadata.uid.unwrap_or_default());
    };
    if !labels.is_empty() || connection.is_some() {
        let mut patch = json!({"metadata": {"labels": member.metadata.labels}});
        if let Some(connection) = connection {
            patch["spec"] = json!({"connection": connection});
            // Clear the endpoint of the member's former agent.
            patch["spec"]["connection"]["endpoint"] = Value::Null;
        }
        let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        with_timeout(members.patch(name, &parameters, &Patch::Merge(&patch))).await?;
        crate::output::warn_of_revert(&existing, &patch);
    }
    Ok(existing.metadata.uid.unwrap_or_default())
}

/// Recreates the enrollment `ServiceAccount` and returns a token for it. This revokes the tokens of earlier attempts.
pub(super) async fn create_token(hub: &HubClient, name: &str, member_uid: &str) -> Result<String> {
    let accounts: Api<ServiceAccount> = Api::namespaced(hub.client(), ENROLLMENT_NAMESPACE);
    let required_permissions = || {
        format!(
            "enrolling a cluster requires get, create and delete on serviceaccounts, and create on serviceaccounts/token, in namespace {ENROLLMENT_NAMESPACE}"
        )
    };
    if with_timeout(accounts.get_opt(name)).await.with_context(required_permissions)?.is_some() {
        with_timeout(accounts.delete(name, &DeleteParams::default())).await.with_context(required_permissions)?;
    }
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    let account =
        ServiceAccount { metadata, automount_service_account_token: Some(false), ..ServiceAccount::default() };
    with_timeout(accounts.create(&PostParams::default(), &account)).await.with_context(required_permissions)?;
    let spec = TokenRequestSpec {
        audiences: Some(vec![ENROLLMENT_AUDIENCE.to_owned(), crds::member_audience(member_uid)]),
        expiration_seconds: Some(TOKEN_SECONDS),
        ..TokenRequestSpec::default()
    };
    let request = TokenRequest { spec: Some(spec), ..TokenRequest::default() };
    let response = with_timeout(accounts.create_token_request(name, &PostParams::default(), &request)).await;
    response
        .with_context(required_permissions)?
        .status
        .and_then(|status| status.token)
        .context("the hub returned no token")
}

/// Waits until the agent is connected to the hub.
pub(super) async fn wait_for_agent(
    hub: &HubClient,
    name: &str,
    arguments: &EnrollArguments,
    namespace: &str,
) -> Result<ExitCode> {
    let EnrollArguments { wait_seconds, agentless, .. } = arguments;
    let mut last_message = None;
    let mut last_mismatch = None;
    let members: Api<MemberCluster> = Api::all(hub.client());
    let accounts: Api<ServiceAccount> = Api::namespaced(hub.client(), ENROLLMENT_NAMESPACE);
    for _ in 0..*wait_seconds {
        let member = with_timeout(members.get_opt(name)).await?;
        let Some(member) = member else { bail!("MemberCluster {name} was deleted") };
        let conditions = member.status.map(|status| status.conditions).unwrap_or_default();
        // The condition may describe an earlier agent until the new one has used its token.
        let is_enrolled = *agentless || with_timeout(accounts.get_opt(name)).await?.is_none();
        let mismatch = conditions.iter().find(|found| found.type_ == crds::BOUND_CONDITION && found.status == "False");
        let mismatch = mismatch.map(|found| crate::output::sanitize_line(&found.message));
        if is_enrolled
            && let Some(message) = mismatch
            && last_mismatch.as_ref() != Some(&message)
        {
            eprintln!("{name}: {message}");
            last_mismatch = Some(message);
        }
        let is_reachable =
            conditions.iter().any(|condition| condition.type_ == "Reachable" && condition.status == "True");
        // The controller deletes the `ServiceAccount` when its token is used. While the account exists, a connected
        // agent is still using an earlier certificate, which may have been stolen.
        if is_reachable && is_enrolled {
            println!("{name}: {} connected", if *agentless { "remote agent" } else { "agent" });
            return Ok(ExitCode::SUCCESS);
        }
        last_message = conditions
            .into_iter()
            .filter(|condition| {
                condition.type_ == crds::BLOCKED_CONDITION || (*agentless && condition.type_ == "Connected")
            })
            .min_by(|a, b| a.type_.cmp(&b.type_))
            .map(|condition| condition.message);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if *wait_seconds == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    if *agentless {
        let reason = last_message.unwrap_or_else(|| {
            "no remote agent has claimed the cluster; check remoteAgents.replicas in the hub chart".to_owned()
        });
        eprintln!(
            "{name}: timed out after {wait_seconds}s waiting for a remote agent to connect: {}",
            crate::output::sanitize_line(&reason)
        );
        return Ok(ExitCode::from(EXIT_TIMEOUT));
    }
    if let Some(reason) = last_message {
        eprintln!("{name}: the agent is blocked: {}", crate::output::sanitize_line(&reason));
    }
    eprintln!(
        "{name}: timed out after {wait_seconds}s waiting for the agent to connect with its new certificate. In the member cluster, \
        check {} and {}",
        crds::command!("kubectl -n {namespace} get pods", namespace),
        crds::command!("kubectl -n {namespace} logs daemonset/cluster-agent", namespace)
    );
    Ok(ExitCode::from(EXIT_TIMEOUT))
}
