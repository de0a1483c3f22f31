//! Grants and revokes the permissions of an agent in its cluster.

use std::fmt::Write as _;

use anyhow::{Result, anyhow, bail};
use crds::permissions::POD_SECURITY_ENFORCE_LABEL;
use rollout_client::FIELD_MANAGER;
use serde_json::{Value, json};

use super::agent::{DAEMON_SET, apply_manifests, external_manager, run_in_member};
use super::chart;
use super::installation::Installation;
use super::preset::Permissions;
use crate::arguments::Connection;
use crate::kubectl::{check_output, kubectl, run_with_input};

/// Selects the agent's objects.
pub(super) const AGENT_SELECTOR: &str = "app.kubernetes.io/name=cluster-agent,app.kubernetes.io/part-of=rollout";
/// Applies the permissions in the installation's values to a cluster that `enroll` set up. Returns a note for the user.
pub(crate) async fn grant_permissions(member_access: &Connection, installation: &Installation) -> Result<&'static str> {
    let namespace = installation.namespace.as_str();
    if let Some(manager) = external_manager(member_access, namespace).await? {
        bail!("the agent is managed by {manager}; omit --apply, and pass the output to the member chart");
    }
    if !installation.values["workloads"]["namespaces"][0].is_null() {
        bail!("--apply cannot set workloads.namespaces; omit it, and pass the output to helm install --take-ownership");
    }
    let objects = installation.render().await?;
    create_preset_namespaces(member_access, installation).await?;
    let mut manifests = String::new();
    let mut container = Value::Null;
    for object in objects {
        let kind = &object["kind"];
        let name = &object["metadata"]["name"];
        if kind == "ValidatingAdmissionPolicy"
            || kind == "ValidatingAdmissionPolicyBinding"
            || kind == "ClusterRole"
            || chart::is_grant(&object)
            || (kind == "Namespace" && name != namespace)
        {
            write!(manifests, "---\n{}", crds::yaml::to_string(&object)?)?;
        } else if let Some(rendered) = object.pointer("/spec/template/spec/containers/0") {
            container = json!({"name": rendered["name"], "args": rendered["args"]});
        }
    }
    apply_manifests(member_access, &manifests).await?;
    let get = ["--namespace", namespace, "get", DAEMON_SET, "--ignore-not-found", "--output=name"];
    if run_in_member(member_access, &get).await?.is_empty() {
        return Ok("the cluster is agentless, so also pass the output of --agentless to the hub chart");
    }
    let patch = json!({"spec": {"template": {"spec": {"containers": [container]}}}}).to_string();
    let patch = ["--namespace", namespace, "patch", DAEMON_SET, "--field-manager", FIELD_MANAGER, "--patch", &patch];
    run_in_member(member_access, &patch).await?;
    Ok("the agent restarts if they changed")
}

/// Creates the preset's missing namespaces with the Pod Security level `baseline`. The label is not among the applied
/// manifests, which would set it on existing namespaces too.
pub(super) async fn create_preset_namespaces(member_access: &Connection, installation: &Installation) -> Result<()> {
    for name in Permissions::from_values(&installation.values)?.namespaces {
        let get = ["get", "namespace", &name, "--ignore-not-found", "--output=name"];
        if !run_in_member(member_access, &get).await?.is_empty() {
            continue;
        }
        let metadata = json!({"name": name, "labels": {POD_SECURITY_ENFORCE_LABEL: "baseline"}});
        let manifest = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}).to_string();
        let mut command = kubectl(member_access);
        command.args(["create", "--filename=-"]);
        let output = run_with_input(command, manifest.as_bytes()).await?;
        check_output(&output).map_err(|stderr| anyhow!("failed to create namespace {name}: {stderr}"))?;
    }
    Ok(())
}

/// Deletes the roles and bindings that earlier permissions added, and that are not among the `desired` objects.
pub(super) async fn revoke_other_grants(member_access: &Connection, desired: &[Value]) -> Result<()> {
    let kinds = "clusterrolebindings,rolebindings,clusterroles,roles";
    let get = ["get", kinds, "--all-namespaces", "--selector", AGENT_SELECTOR, "--output=json"];
    let list: Value = serde_json::from_slice(&run_in_member(member_access, &get).await?)?;
    let identify = |object: &Value| {
        [&object["kind"], &object["metadata"]["name"], &object["metadata"]["namespace"]]
            .map(|field| field.as_str().unwrap_or_default().to_owned())
    };
    let desired: Vec<_> = desired.iter().map(identify).collect();
    let live = list["items"].as_array().into_iter().flatten().map(identify);
    for [kind, name, namespace] in live.filter(|object| !desired.contains(object)) {
        if chart::GRANT_NAMES.contains(&name.as_str()) {
            let delete = ["delete", &kind, &name, "--namespace", &namespace, "--ignore-not-found"];
            run_in_member(member_access, &delete).await?;
        }
    }
    Ok(())
}

/// Names the rollouts in a cluster that apply manifests or fields.
pub(super) async fn warn_of_manifest_rollouts(name: &str, member_access: &Connection) {
    let resource = format!("rolloutassignments.{}", crds::GROUP);
    let get = ["get", &resource, "--output=jsonpath={.items[?(@.spec.manifests)].spec.rollout.name}"];
    // A new cluster does not serve the resource yet.
    let output = run_in_member(member_access, &get).await.unwrap_or_default();
    let rollouts = crate::output::sanitize_line(String::from_utf8_lossy(&output).trim());
    if !rollouts.is_empty() {
        let names = rollouts.split_whitespace();
        eprintln!(
            "Warning: {name}: these rollouts may need more than the preset images, also to roll back: {rollouts}\n\
            To grant it, run: {}",
            crds::command!(
                "kubectl get csro {names} -o yaml | kubectl clusterrollout permissions -f - --apply --contexts {context}",
                context = member_access.context.as_deref().unwrap_or("CONTEXT"),
                ..names
            )
        );
    }
}
