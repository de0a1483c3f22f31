//! Reads and applies the agent's objects in the member cluster, with kubectl.

use anyhow::{Context as _, Result, anyhow};
use rollout_client::FIELD_MANAGER;
use serde_json::Value;

use super::manifests::ENROLLMENT_ANNOTATION;
use crate::arguments::Connection;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, kubectl, run_with_input};

/// The agent's `DaemonSet` in kubectl notation.
pub(super) const DAEMON_SET: &str = "daemonset/cluster-agent";

pub(super) async fn apply_manifests(member_access: &Connection, manifests: &str) -> Result<()> {
    let mut command = kubectl(member_access);
    command.args(["apply", "--server-side", "--force-conflicts", "--filename=-"]);
    command.arg(format!("--field-manager={FIELD_MANAGER}"));
    let output = run_with_input(command, manifests.as_bytes()).await?;
    check_output(&output).map(drop).map_err(|stderr| anyhow!("failed to apply the agent manifests: {stderr}"))
}

/// Returns the manager of an existing agent if it is another tool, such as Helm.
///
/// Such an agent may have narrower options and permissions than the default one, so it must not be overwritten.
pub(super) async fn external_manager(member_access: &Connection, namespace: &str) -> Result<Option<String>> {
    let get_arguments =
        ["--namespace", namespace, "get", DAEMON_SET, "--ignore-not-found", "--show-managed-fields", "--output=json"];
    let text = run_in_member(member_access, &get_arguments).await?;
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    Ok(find_external_manager(&serde_json::from_slice(&text).context("failed to parse the agent DaemonSet")?))
}

fn find_external_manager(daemon_set: &Value) -> Option<String> {
    let metadata = &daemon_set["metadata"];
    // If `enroll` rendered the agent, kubectl is not an external manager, because users apply the printed manifests
    // with it.
    let is_enrolled = daemon_set["spec"]["template"]["metadata"]["annotations"].get(ENROLLMENT_ANNOTATION).is_some();
    let own_managers: &[&str] =
        if is_enrolled { &[FIELD_MANAGER, "kubectl", "kubectl-client-side-apply"] } else { &[FIELD_MANAGER] };
    let entries = metadata["managedFields"].as_array().into_iter().flatten();
    let pod_entries = entries.filter(|entry| entry.pointer("/fieldsV1/f:spec/f:template/f:spec").is_some());
    let other_manager =
        pod_entries.filter_map(|entry| entry["manager"].as_str()).find(|manager| !own_managers.contains(manager));
    metadata["labels"]["app.kubernetes.io/managed-by"].as_str().or(other_manager).map(crate::output::sanitize_line)
}

/// Runs kubectl against the member cluster and returns its stdout.
pub(super) async fn run_in_member(member_access: &Connection, arguments: &[&str]) -> Result<Vec<u8>> {
    let output = kubectl(member_access).args(arguments).output().await.context(KUBECTL_NOT_FOUND)?;
    check_output(&output)
        .map(<[u8]>::to_vec)
        .map_err(|stderr| anyhow!("failed to access the agent in the member cluster: {stderr}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn agent_is_externally_managed_once_another_manager_sets_a_pod_field() {
        let manager_with = |manager: &str, part: &str| {
            let entry = |manager: &str, part: &str| json!({"manager": manager, "fieldsV1": {"f:spec": {"f:template": {part: {}}}}});
            find_external_manager(
                &json!({"metadata": {"managedFields": [entry(FIELD_MANAGER, "f:spec"), entry(manager, part)]}}),
            )
        };
        assert_eq!(manager_with("kubectl-rollout", "f:metadata"), None);
        assert_eq!(manager_with("kustomize-controller", "f:spec").as_deref(), Some("kustomize-controller"));
    }
}
