//! The charts as Helm renders them, and kubeconfigs with the rights that the agent's chart gives.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::Api;
use serde_json::Value;
use tokio::process::Command;

use crate::assets::{Assets, Program};
use crate::control_plane::ControlPlane;
use crate::kubeconfig::{self, User};
use crate::{cluster_client, repository};

/// The namespace into which the charts install.
pub(crate) const NAMESPACE: &str = "rollout-system";
/// Life of a token: longer than anyone plays.
const TOKEN_SECONDS: i64 = 10 * 3_600;
/// Deadline of one `helm template`.
const HELM_DEADLINE: Duration = Duration::from_mins(1);
/// The service account of the agent's chart.
const ACCOUNT: &str = "cluster-agent";

/// Writes a kubeconfig with a fresh token of the agent's service account.
pub(super) async fn write_agents_kubeconfig(plane: &ControlPlane, path: &Path) -> Result<()> {
    let accounts: Api<ServiceAccount> = Api::namespaced(plane.client().await?, NAMESPACE);
    let token = cluster_client::token(&accounts, ACCOUNT, TOKEN_SECONDS, None).await?;
    kubeconfig::write(path, plane.name(), plane.server(), &User::Token(token))
}

/// `helm template` of a chart of ours, as objects.
pub async fn render(assets: &Assets, chart: &str, values: &[&str]) -> Result<Vec<Value>> {
    let text = template(assets, chart, values).await?;
    crds::yaml::documents(&text).with_context(|| format!("chart \"{chart}\" renders to no YAML"))
}

/// `helm template` of a chart of ours, as text.
pub async fn template(assets: &Assets, chart: &str, values: &[&str]) -> Result<String> {
    let mut command = Command::new(assets.path(Program::Helm));
    command.args(["template", chart]).arg(repository().join("deploy/charts").join(chart));
    command.args(["--namespace", NAMESPACE]).args(values).kill_on_drop(true);
    let output = tokio::time::timeout(HELM_DEADLINE, command.output()).await.context("helm took over a minute")?;
    let output = output.context("failed to run helm")?;
    if !output.status.success() {
        bail!("helm template {chart} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    String::from_utf8(output.stdout).context("helm printed no text")
}
