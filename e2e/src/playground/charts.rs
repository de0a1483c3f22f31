//! Renders the Helm charts and creates kubeconfigs with the agent's permissions.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::Api;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::assets::{Assets, Tool};
use crate::control_plane::ControlPlane;
use crate::kubeconfig::{self, User};
use crate::pki::write_secret;
use crate::{cluster_client, repository};

/// Namespace that the charts are installed into.
pub(crate) const NAMESPACE: &str = "rollout-system";
/// Token lifetime, longer than any playground session.
const TOKEN_SECONDS: i64 = 10 * 3_600;
/// Timeout of one `helm template` run.
const HELM_DEADLINE: Duration = Duration::from_mins(1);
/// Name of the agent's service account.
const SERVICE_ACCOUNT: &str = "cluster-agent";

/// Writes a kubeconfig with a fresh token of the agent's service account in `namespace`.
pub(super) async fn write_agent_kubeconfig(plane: &ControlPlane, namespace: &str, path: &Path) -> Result<()> {
    let accounts: Api<ServiceAccount> = Api::namespaced(plane.client().await?, namespace);
    let token = cluster_client::request_token(&accounts, SERVICE_ACCOUNT, TOKEN_SECONDS, None).await?;
    let mut config: Value =
        crds::yaml::from_str(&kubeconfig::text(plane.name(), plane.server(), &User::Token(token))?)?;
    config["contexts"][0]["context"]["extensions"] =
        json!([{"name": crds::AGENT_EXTENSION, "extension": {"namespace": namespace}}]);
    write_secret(path, &crds::yaml::to_string(&config)?)
}

/// Runs `helm template` on a ClusterRollout chart and returns the parsed objects.
pub async fn render(assets: &Assets, chart: &str, values: &[&str]) -> Result<Vec<Value>> {
    let text = template(assets, chart, values).await?;
    crds::yaml::documents(&text).with_context(|| format!("chart \"{chart}\" rendered invalid YAML"))
}

/// Runs `helm template` on a ClusterRollout chart and returns its output.
pub async fn template(assets: &Assets, chart: &str, values: &[&str]) -> Result<String> {
    template_from(&repository().join("deploy"), assets, chart, values).await
}

/// Like [`template`], for a chart in another `deploy` directory.
pub(super) async fn template_from(deploy: &Path, assets: &Assets, chart: &str, values: &[&str]) -> Result<String> {
    let mut command = Command::new(assets.path(Tool::Helm));
    command.args(["template", chart]).arg(deploy.join("charts").join(chart));
    command.args(["--namespace", NAMESPACE]).args(values).kill_on_drop(true);
    let output = tokio::time::timeout(HELM_DEADLINE, command.output()).await.context("helm timed out after 1m")?;
    let output = output.context("failed to run helm")?;
    if !output.status.success() {
        bail!("helm template {chart} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    String::from_utf8(output.stdout).context("helm output is not valid UTF-8")
}
