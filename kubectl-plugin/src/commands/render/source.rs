//! Obtains manifests from Helm, Kustomize or files.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crds::Manifest;
use serde_json::Value;
use tokio::process::Command;

use super::arguments::RenderSource;
use super::directory;
use super::record::redact_urls;
use super::tool_flags::{CREDENTIAL_FLAGS, split_word};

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

/// Returns the objects of two independent renders. `name` and `file` are those of the rollout.
pub(super) async fn render_twice(source: &RenderSource, name: &str, file: Option<&Path>) -> Result<[Vec<Manifest>; 2]> {
    if let Some(path) = &source.path {
        let manifests = directory::read_manifests(Path::new(path), source.recursive, file)?;
        return Ok([manifests.clone(), manifests]);
    }
    let (first, warnings) = render_once(source, name).await?;
    eprint!("{warnings}");
    // A template that prints the time in seconds would give the same output twice within one second.
    let elapsed = u64::from(jiff::Timestamp::now().subsec_millisecond().unsigned_abs());
    tokio::time::sleep(Duration::from_millis(1000 - elapsed)).await;
    Ok([first, render_once(source, name).await?.0])
}

/// Returns the objects of one render, which may be random.
pub(super) async fn render_chart(source: &RenderSource, name: &str) -> Result<Vec<Manifest>> {
    let (manifests, warnings) = render_once(source, name).await?;
    eprint!("{warnings}");
    Ok(manifests)
}

/// Returns the name and the words of each flag in the arguments after `--`.
pub(super) fn split_flags(args: &[String]) -> impl Iterator<Item = (&str, &[String])> {
    let is_value = |word: &String, next: &String| !next.starts_with('-') || CREDENTIAL_FLAGS.contains(&word.as_str());
    args.chunk_by(is_value)
        .map(|words| (split_word(&words[0]).map_or("an argument without a flag", |(flag, _)| flag), words))
}

/// Returns the words of the flags that have one of these names.
pub(super) fn select_flags(args: &[String], names: &[&str]) -> Vec<String> {
    split_flags(args).filter(|(name, _)| names.contains(name)).flat_map(|(_, words)| words).cloned().collect()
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

/// Returns the objects that Helm or Kustomize prints, and its warnings.
pub(super) async fn render_once(source: &RenderSource, name: &str) -> Result<(Vec<Manifest>, String)> {
    let tool = if source.chart.is_some() { "helm" } else { "kubectl" };
    let release = source.release_name.as_deref().unwrap_or(name);
    let mut command = Command::new(tool);
    // After `--`, no recorded name can act as a flag.
    match (&source.chart, &source.kustomize) {
        (Some(chart), _) => command.args(helm_arguments(source)?).args(&source.args).args(["--", release, chart]),
        (None, Some(overlay)) => command.arg("kustomize").args(&source.args).args(["--", overlay]),
        (None, None) => bail!("no source is given or recorded; add --chart, --kustomize or --path"),
    };
    let (output, warnings) = run_tool(&mut command).await?;
    let manifests = match (&source.chart, &source.namespace) {
        (Some(_), Some(namespace)) => parse_release(skip_progress(&output), release, namespace),
        (Some(_), None) => parse_text(skip_progress(&output)),
        (None, _) => parse_text(&output),
    };
    Ok((manifests.with_context(|| format!("failed to parse the output of {tool}"))?, warnings))
}

/// Parses the output of `helm template`, and adds the metadata by which Helm recognizes the objects of a release. As with
/// `helm install`, hooks and the `crds` directory get none.
fn parse_release(output: &str, release: &str, namespace: &str) -> Result<Vec<Manifest>> {
    let lines: Vec<_> = output.split_inclusive('\n').collect();
    let files = lines.chunk_by(|line, next| *line != "---\n" || !next.starts_with("# Source: "));
    let crd_files = files.filter(|file| file[0].contains("/crds/") && !file[0].contains("/templates/"));
    let crds = parse_text(&crd_files.flatten().copied().collect::<String>())?;
    let mut manifests = parse_text(output)?;
    for manifest in manifests.iter_mut().filter(|manifest| !crds.contains(manifest) && !is_helm_hook(manifest)) {
        let Some(metadata) = manifest.0.get_mut("metadata").filter(|metadata| metadata.is_object()) else { continue };
        for (field, key, value) in [
            ("annotations", "meta.helm.sh/release-name", release),
            ("annotations", "meta.helm.sh/release-namespace", namespace),
            ("labels", "app.kubernetes.io/managed-by", "Helm"),
        ] {
            ensure!(
                matches!(metadata[field], Value::Null | Value::Object(_)),
                "the {field} of {} must be a map",
                metadata["name"]
            );
            metadata[field][key] = value.into();
        }
    }
    Ok(manifests)
}

/// Returns true for a hook of any event. To Helm, a hook of Argo CD is an ordinary object.
pub(super) fn is_helm_hook(manifest: &Manifest) -> bool {
    manifest.0["metadata"]["annotations"]["helm.sh/hook"].is_string()
}

/// Returns the stdout and stderr of a command. There is no timeout, as when the user runs the tool.
pub(super) async fn run_tool(command: &mut Command) -> Result<(String, String)> {
    let tool = command.as_std().get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.with_context(|| format!("failed to run {tool}; make sure that it is on your PATH"))?;
    // Helm's errors quote the repository's URL with its password and query.
    let stderr = redact_urls(&String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "{tool} failed: {}", stderr.trim());
    Ok((String::from_utf8(output.stdout).with_context(|| format!("the output of {tool} is not UTF-8"))?, stderr))
}

/// Skips what Helm prints before the first document, such as the progress of a download. Helm starts each document with
/// `---`, which only a post-renderer omits.
fn skip_progress(output: &str) -> &str {
    let head = output.split_inclusive('\n').take_while(|line| line.trim_end() != "---");
    if head.clone().any(|line| line.trim_start_matches([' ', '{', '"']).starts_with("apiVersion")) {
        return output;
    }
    &output[head.map(str::len).sum::<usize>()..]
}

fn parse_text(text: &str) -> Result<Vec<Manifest>> {
    Ok(oci_artifact::parse_manifests(text).collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn errors_have_no_url_credentials() {
        let script = "echo not in https://ci:hunter@example.com repository >&2; exit 1";
        let error = run_tool(Command::new("sh").args(["-c", script])).await.unwrap_err();
        assert_eq!(error.to_string(), "sh failed: not in https://example.com repository");
    }

    #[test]
    fn release_metadata_is_not_added_to_hooks_or_the_crds_directory() {
        let object = |metadata: &str| format!("apiVersion: v1\nkind: A\nmetadata: {{{metadata}}}\n");
        let files = [
            ("crds/a.yaml", format!("{}---\n{}", object("name: a"), object("name: b"))),
            ("charts/crds/templates/c.yaml", object("name: c, labels: null")),
            ("templates/d.yaml", object("name: d, annotations: {helm.sh/hook: pre-install}")),
        ];
        let output = files.map(|(path, text)| format!("---\n# Source: web/{path}\n{text}")).concat();
        let mut expected = parse_text(&output).unwrap();
        expected[2].0["metadata"] = serde_json::json!({
            "name": "c",
            "annotations": {"meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "shop"},
            "labels": {"app.kubernetes.io/managed-by": "Helm"},
        });
        assert_eq!(parse_release(&output, "web", "shop").unwrap(), expected);
    }

    #[test]
    fn only_progress_is_skipped() {
        let documents = "apiVersion: v1\n---\napiVersion: v1\n";
        assert_eq!(skip_progress(documents), documents);
        let progress = "Pulled: apiVersion:1\nDigest: sha256:0\nIt has an underscore.\n\nThis is why: none\n";
        assert_eq!(skip_progress(&format!("{progress}---\n{documents}")), format!("---\n{documents}"));
        assert_eq!(skip_progress(progress), "");
    }
}
