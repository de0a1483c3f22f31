//! Renders the member chart, which the plugin embeds, with `helm template`.

use anyhow::{Context as _, Result, anyhow};
use crds::permissions::POD_SECURITY_ENFORCE_LABEL;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use crate::kubectl::{check_output, run_with_input};

/// The path and content of each file in the chart. `build.rs` generates the list.
const CHART_FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/member_chart.rs"));
/// The chart's `kubeVersion`. Without a cluster, an older Helm assumes a version that the chart rejects.
const KUBERNETES_VERSION: &str = "1.30.0";
/// The labels that would mark an object as part of a Helm release.
const HELM_LABELS: [&str; 3] = ["helm.sh/chart", "app.kubernetes.io/managed-by", "app.kubernetes.io/instance"];
/// The names of the roles and bindings that the default values do not render.
pub(super) const GRANT_NAMES: [&str; 2] = ["cluster-agent-manifests", "cluster-agent-admin"];

/// Returns the agent's Namespace and the chart's objects, in the order in which to apply them.
pub(super) async fn render(namespace: &str, values: &Value) -> Result<Vec<Value>> {
    let chart = write_chart().context("failed to write the agent's chart to a temporary directory")?;
    let mut command = Command::new("helm");
    command.args(["template", "rollout-member"]).arg(chart.path()).kill_on_drop(true);
    command.args(["--namespace", namespace, "--kube-version", KUBERNETES_VERSION, "--values=-"]);
    let output = run_with_input(command, values.to_string().as_bytes()).await?;
    let text = check_output(&output).map_err(|stderr| anyhow!("failed to render the agent manifests: {stderr}"))?;
    let objects =
        oci_artifact::yaml::documents(&String::from_utf8_lossy(text)).context("failed to parse the agent manifests")?;
    Ok(prepare_for_apply(namespace, objects))
}

fn write_chart() -> std::io::Result<TempDir> {
    let chart = tempfile::tempdir()?;
    for (name, content) in CHART_FILES {
        let path = chart.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(chart.path()))?;
        std::fs::write(path, content)?;
    }
    Ok(chart)
}

/// Adapts Helm's output to `kubectl apply`, which creates no release.
fn prepare_for_apply(namespace: &str, mut objects: Vec<Value>) -> Vec<Value> {
    for object in &mut objects {
        for path in ["/metadata/labels", "/spec/template/metadata/labels"] {
            if let Some(Value::Object(labels)) = object.pointer_mut(path) {
                labels.retain(|name, _| !HELM_LABELS.contains(&name.as_str()));
            }
        }
        // The namespace may exist, and the chart's annotations would overwrite its settings for Argo CD and Flux.
        if object["kind"] == "Namespace" {
            object["metadata"] = json!({"name": object["metadata"]["name"]});
        }
    }
    // Grants come last, so that they are applied after the admission policies that restrict them.
    objects.sort_by_key(is_grant);
    let metadata = json!({"name": namespace, "labels": {POD_SECURITY_ENFORCE_LABEL: "restricted"}});
    objects.insert(0, json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}));
    objects
}

/// Returns true if the object is a role or binding that the default values do not render.
pub(super) fn is_grant(object: &Value) -> bool {
    GRANT_NAMES.iter().any(|name| object["metadata"]["name"] == *name)
}

/// Returns what [`render`] returns for the default values, without running Helm.
#[cfg(test)]
pub(super) fn default_objects(namespace: &str) -> Vec<Value> {
    let text = include_str!("../../../../deploy/member/install.yaml");
    crds::yaml::documents(&text.replace(crate::discovery::DEFAULT_NAMESPACE, namespace)).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn embedded_chart_accepts_the_kubernetes_version() {
        let chart = write_chart().unwrap();
        let metadata = std::fs::read_to_string(chart.path().join("Chart.yaml")).unwrap();
        assert!(metadata.contains(&format!(">={KUBERNETES_VERSION}")), "{metadata}");
        assert!(chart.path().join("templates/rbac.yaml").is_file());
    }

    #[test]
    fn grants_follow_the_policies_and_release_metadata_is_removed() {
        let rendered = vec![
            json!({"kind": "Namespace", "metadata": {"name": "shop", "annotations": {"a": "b"}}}),
            json!({"kind": "Role", "metadata": {"name": GRANT_NAMES[0], "labels": {"helm.sh/chart": "c", "a": "b"}}}),
            json!({"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "scope"}}),
        ];
        assert_eq!(
            prepare_for_apply("agents", rendered),
            [
                default_objects("agents").remove(0),
                json!({"kind": "Namespace", "metadata": {"name": "shop"}}),
                json!({"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "scope"}}),
                json!({"kind": "Role", "metadata": {"name": GRANT_NAMES[0], "labels": {"a": "b"}}}),
            ]
        );
    }
}
