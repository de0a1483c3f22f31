//! The arguments and value parsers that several commands share. Doc comments of fields become the `--help` text.

use std::path::PathBuf;
use std::process;

use clap::{Args, ValueEnum};
use clap_complete::CompletionCandidate;

/// Maximum value of `--wait`: one hour.
pub(crate) const MAX_WAIT_SECONDS: u64 = 3600;

/// Compares the three commands that take a change back. It is part of the help of each.
pub(crate) const ROLLBACK_COMPARISON: &str = "Choosing a command:
  rollback   Rejects a revision, during its run or after it. Rolls back at once and does not edit the spec.
  abort      Like rollback, but only for a run in progress.
  undo       Only edits the spec. After a success, repeats all steps, pauses and approvals.";

/// The flags of [`Files`] that affect only the dry run.
pub(crate) const APPLY_FLAGS: [&str; 2] = ["server_side", "field_manager"];

/// Options for connecting to the hub cluster.
#[derive(Debug, Args)]
pub(crate) struct Connection {
    /// Path to the kubeconfig file to use for CLI requests
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// The name of the kubeconfig context to use
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Username to impersonate for the operation
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// Group to impersonate for the operation. Can be repeated to specify multiple groups
    #[arg(long = "as-group", global = true, value_name = "GROUP", requires = "as_user")]
    pub as_groups: Vec<String>,
    /// Set by `hub::connect`, so that a command runs the credential plugin and opens its connection once.
    #[arg(skip)]
    pub client: tokio::sync::OnceCell<rollout_client::HubClient>,
}

/// Options for connecting to the controller's dashboard API.
#[derive(Clone, Debug, Args)]
pub(crate) struct ControllerOptions {
    /// URL of the exposed dashboard, which takes a hub token from `CLUSTERROLLOUT_TOKEN`. If omitted, a port-forward
    /// through the hub is used, which requires the pods/portforward permission
    #[arg(long = "controller", value_name = "URL", env = "CLUSTERROLLOUT_CONTROLLER", hide_env_values = true)]
    pub url: Option<String>,
    /// Namespace of the controller on the hub. Detected by default
    #[arg(long = "controller-namespace", value_name = "NAME")]
    pub namespace: Option<String>,
    /// Port of the controller's dashboard listener
    #[arg(long = "controller-port", value_name = "PORT", default_value_t = 8080)]
    pub dashboard_port: u16,
}

/// The input files of `plan`, `diff` and `wait`. These flags are passed through to `kubectl apply`.
#[derive(Debug, Default, Args)]
pub(crate) struct Files {
    /// File, directory or URL that contains the rollout, or - for stdin. Can be repeated
    #[arg(short, long, value_name = "FILE")]
    pub filename: Vec<String>,
    /// Process a kustomization directory
    #[arg(short, long, value_name = "DIR")]
    pub kustomize: Option<String>,
    /// Process the directory used in -f, --filename recursively
    #[arg(short = 'R', long, requires = "filename")]
    pub recursive: bool,
    /// Assume a server-side apply
    #[arg(long)]
    pub server_side: bool,
    /// Take ownership of conflicting fields. Requires --server-side
    #[arg(long, requires = "server_side")]
    pub force_conflicts: bool,
    /// Name of the field manager that will apply the files, such as kustomize-controller or argocd-controller
    #[arg(long, value_name = "NAME")]
    pub field_manager: Option<String>,
}

/// Output format of all commands except `get`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable output
    #[default]
    Table,
    Json,
    Yaml,
}

/// Parses NAME or RESOURCE/NAME, where the resource may have a version and a group, as in kubectl.
pub(crate) fn parse_rollout_name(text: &str) -> Result<String, &'static str> {
    let (resource, name) = text.split_once('/').unwrap_or(("csro", text));
    let (kind, group) = resource.split_once('.').unwrap_or((resource, crds::GROUP));
    let is_rollout = matches!(kind.to_lowercase().as_str(), "csro" | "clusterscoperollout" | "clusterscoperollouts");
    if !is_rollout || group.trim_start_matches("v1alpha1.") != crds::GROUP || name.is_empty() || name.contains('/') {
        return Err("must be NAME or csro/NAME");
    }
    Ok(name.to_owned())
}

/// Rejects a pattern such as `envoy*`, which would silently match nothing.
pub(crate) fn parse_image_text(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@".contains(&byte)) {
        return Err("must be part of an image reference, without wildcards");
    }
    Ok(text.to_owned())
}

pub(crate) fn parse_dns_label(text: &str) -> Result<String, String> {
    let is_valid = crds::is_dns_label(text);
    if is_valid {
        Ok(text.to_owned())
    } else {
        Err("must be at most 63 lowercase alphanumeric characters or '-', and must start and end with an alphanumeric character".to_owned())
    }
}

pub(crate) fn parse_label(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(key, _)| !key.is_empty());
    parts
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or_else(|| "must be in the form KEY=VALUE".to_owned())
}

pub(crate) fn rollout_names() -> Vec<CompletionCandidate> {
    let names = list_names("clusterscoperollouts");
    if !names.is_empty() {
        return names;
    }
    // A team cannot list rollouts. Completion is synchronous, and may be called on a runtime.
    let own = std::thread::spawn(read_own_names).join().ok().flatten();
    own.into_iter().flatten().map(CompletionCandidate::new).collect()
}

/// Returns the rollouts that the user's roles name, or nothing if the hub does not respond quickly.
#[tokio::main(flavor = "current_thread")]
async fn read_own_names() -> Option<std::collections::BTreeSet<String>> {
    let read = async {
        let client = kubeconfig::connect(kubeconfig::load(None, None).ok()?).await.ok()?.build();
        rollout_client::HubClient::new(client).gettable_rollout_names().await.ok()
    };
    tokio::time::timeout(std::time::Duration::from_secs(2), read).await.ok()?
}

pub(crate) fn member_names() -> Vec<CompletionCandidate> {
    list_names("memberclusters.rollout.example.com")
}

/// Returns the names of all objects of a resource, or nothing if the hub does not respond quickly.
fn list_names(resource: &str) -> Vec<CompletionCandidate> {
    let kubectl_arguments = ["get", resource, "--output=name", "--request-timeout=2s"];
    let output = process::Command::new("kubectl")
        .args(kubectl_arguments)
        .output()
        .map(|output| output.stdout)
        .unwrap_or_default();
    let text = String::from_utf8_lossy(&output).into_owned();
    text.lines().filter_map(|line| Some(CompletionCandidate::new(line.split_once('/')?.1.to_owned()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_prefix_is_accepted_as_in_kubectl() {
        for text in ["a.b", "csro/a.b", "ClusterScopeRollout/a.b", "clusterscoperollouts.rollout.example.com/a.b"] {
            assert_eq!(parse_rollout_name(text).unwrap(), "a.b");
        }
        for text in ["", "csro/", "deployment/a", "csro.other.io/a", "csro/a/status"] {
            assert!(parse_rollout_name(text).is_err(), "{text}");
        }
    }
}
