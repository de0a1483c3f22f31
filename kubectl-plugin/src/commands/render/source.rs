//! Obtains manifests from Helm, Kustomize or files.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crds::Manifest;
use tokio::process::Command;

use crate::arguments::RenderSource;

/// Files that mark a directory as the input of a tool, and the flag that runs the tool.
const MARKER_FILES: [(&str, &str); 4] = [
    ("Chart.yaml", "--chart"),
    ("kustomization.yaml", "--kustomize"),
    ("kustomization.yml", "--kustomize"),
    ("Kustomization", "--kustomize"),
];

/// Kinds that charts test for and that every supported cluster serves. Unlike `helm install`, `helm template` lists no
/// kinds in `.Capabilities`, so a chart would fall back to a removed API version such as `policy/v1beta1`.
const STABLE_KINDS: [(&str, &[&str]); 14] = [
    (
        "admissionregistration.k8s.io/v1",
        &[
            "MutatingWebhookConfiguration",
            "ValidatingAdmissionPolicy",
            "ValidatingAdmissionPolicyBinding",
            "ValidatingWebhookConfiguration",
        ],
    ),
    ("apiextensions.k8s.io/v1", &["CustomResourceDefinition"]),
    ("apiregistration.k8s.io/v1", &["APIService"]),
    ("apps/v1", &["DaemonSet", "Deployment", "StatefulSet"]),
    ("autoscaling/v2", &["HorizontalPodAutoscaler"]),
    ("batch/v1", &["CronJob", "Job"]),
    ("discovery.k8s.io/v1", &["EndpointSlice"]),
    ("flowcontrol.apiserver.k8s.io/v1", &["FlowSchema", "PriorityLevelConfiguration"]),
    ("networking.k8s.io/v1", &["Ingress", "IngressClass", "NetworkPolicy"]),
    ("node.k8s.io/v1", &["RuntimeClass"]),
    ("policy/v1", &["PodDisruptionBudget"]),
    ("rbac.authorization.k8s.io/v1", &["ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"]),
    ("scheduling.k8s.io/v1", &["PriorityClass"]),
    ("storage.k8s.io/v1", &["CSIDriver", "CSIStorageCapacity", "StorageClass"]),
];

/// Returns the objects of two independent renders. `name` is that of the rollout.
pub(super) async fn render_twice(source: &RenderSource, name: &str) -> Result<[Vec<Manifest>; 2]> {
    if let Some(path) = &source.path {
        let manifests = read_path(Path::new(path))?;
        return Ok([manifests.clone(), manifests]);
    }
    let mut command = Command::new(if source.chart.is_some() { "helm" } else { "kubectl" });
    // After `--`, no recorded name can act as a flag.
    match (&source.chart, &source.kustomize) {
        (Some(chart), _) => {
            let release = source.release_name.as_deref().unwrap_or(name);
            command.args(helm_arguments(source)?).args(&source.args).args(["--", release, chart])
        }
        (None, Some(overlay)) => command.arg("kustomize").args(&source.args).args(["--", overlay]),
        (None, None) => bail!("no source is given or recorded; add --chart, --kustomize or --path"),
    };
    let (first, warnings) = render_once(&mut command).await?;
    eprint!("{warnings}");
    // A template that prints the time in seconds would give the same output twice within one second.
    let elapsed = u64::from(jiff::Timestamp::now().subsec_millisecond().unsigned_abs());
    tokio::time::sleep(Duration::from_millis(1000 - elapsed)).await;
    Ok([first, render_once(&mut command).await?.0])
}

fn helm_arguments(source: &RenderSource) -> Result<Vec<String>> {
    let RenderSource { namespace, repo, version, values, set, kube_version, api_versions, skip_crds, .. } = source;
    for file in values {
        let is_stream = file == "-" || std::fs::metadata(file).is_ok_and(|metadata| !metadata.is_file());
        ensure!(!is_stream, "--values {file} must be a regular file or a URL, because the chart is rendered twice");
    }
    let mut words = vec!["template".to_owned(), format!("--include-crds={}", !skip_crds)];
    for (version, kinds) in STABLE_KINDS {
        words.push(format!("--api-versions={version}"));
        words.extend(kinds.iter().map(|kind| format!("--api-versions={version}/{kind}")));
    }
    for (flag, values) in [
        ("namespace", namespace.as_slice()),
        ("repo", repo.as_slice()),
        ("version", version.as_slice()),
        ("kube-version", kube_version.as_slice()),
        ("api-versions", api_versions.as_slice()),
        ("values", values.as_slice()),
        ("set", set.as_slice()),
    ] {
        words.extend(values.iter().map(|value| format!("--{flag}={value}")));
    }
    Ok(words)
}

/// Returns the objects that a command prints, and its warnings.
async fn render_once(command: &mut Command) -> Result<(Vec<Manifest>, String)> {
    let (output, warnings) = run_tool(command).await?;
    let tool = command.as_std().get_program().display();
    let manifests = parse_text(skip_progress(&output));
    Ok((manifests.with_context(|| format!("failed to parse the output of {tool}"))?, warnings))
}

/// Returns the stdout and stderr of a command. There is no timeout, as when the user runs the tool.
pub(super) async fn run_tool(command: &mut Command) -> Result<(String, String)> {
    let tool = command.as_std().get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.with_context(|| format!("failed to run {tool}; make sure that it is on your PATH"))?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{tool} failed: {}", stderr.trim());
    Ok((String::from_utf8(output.stdout).with_context(|| format!("the output of {tool} is not UTF-8"))?, stderr))
}

/// Skips the download progress that Helm can print to stdout before the first document.
fn skip_progress(output: &str) -> &str {
    match output.split_once("\n---\n") {
        Some((head, documents)) if !head.contains("apiVersion") && !head.starts_with("---") => documents,
        _ => output,
    }
}

fn parse_text(text: &str) -> Result<Vec<Manifest>> {
    Ok(oci_artifact::parse_manifests(text).collect::<Result<_, _>>()?)
}

/// Reads a file, or a directory in name order. Skips hidden entries, such as `.github`.
fn read_path(path: &Path) -> Result<Vec<Manifest>> {
    let context = || format!("failed to read {}", path.display());
    if !path.is_dir() {
        return parse_text(&std::fs::read_to_string(path).with_context(context)?).with_context(context);
    }
    if let Some((file, flag)) = MARKER_FILES.iter().find(|(file, _)| path.join(file).is_file()) {
        bail!("{} contains {file}; render it with {flag} instead of --path", path.display());
    }
    let mut entries: Vec<_> = path.read_dir().and_then(Iterator::collect).with_context(context)?;
    entries.retain(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    entries.sort_by_key(std::fs::DirEntry::file_name);
    let mut manifests = Vec::new();
    for path in entries.iter().map(std::fs::DirEntry::path) {
        let extension = path.extension().and_then(|extension| extension.to_str());
        if path.is_dir() || matches!(extension, Some("yaml" | "yml" | "json")) {
            manifests.extend(read_path(&path)?);
        }
    }
    Ok(manifests)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_progress_is_skipped() {
        let documents = "apiVersion: v1\n---\napiVersion: v1\n";
        assert_eq!(skip_progress(documents), documents);
        assert_eq!(skip_progress(&format!("Pulled: chart:1\nDigest: sha256:0\n---\n{documents}")), documents);
    }
}
