//! Reads the metadata and the default values of a Helm chart.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use crds::Manifest;
use flate2::read::GzDecoder;
use serde::Deserialize;
use serde_json::Value;
use tokio::process::Command;

use super::source::run_tool;
use crate::arguments::RenderSource;

/// The flags of `helm template` that `helm show` and `helm pull` need to find the same chart.
const DOWNLOAD_FLAGS: [&str; 12] = [
    "--ca-file",
    "--cert-file",
    "--devel",
    "--insecure-skip-tls-verify",
    "--key-file",
    "--pass-credentials",
    "--password",
    "--plain-http",
    "--registry-config",
    "--repository-cache",
    "--repository-config",
    "--username",
];

/// Fields of `Chart.yaml`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Metadata {
    pub version: Option<String>,
    pub sources: Vec<String>,
}

/// Returns the metadata of the source's chart, if it has one. Pins a chart from a repository to its latest version, unless
/// the source has a version.
pub(super) async fn resolve_version(source: &mut RenderSource) -> Result<Metadata> {
    let Some(chart) = &source.chart else { return Ok(Metadata::default()) };
    let (text, _) = run_tool(&mut helm(&["show", "chart"], source)).await?;
    let metadata: Metadata = crds::yaml::from_str(&text).context("failed to parse the output of helm show chart")?;
    let has_tag = chart.rsplit('/').next().is_some_and(|name| name.contains(':'));
    let is_url = chart.starts_with("http://") || chart.starts_with("https://");
    if source.version.is_none() && !has_tag && !is_url && local_path(source).is_none() {
        source.version.clone_from(&metadata.version);
    }
    Ok(metadata)
}

/// Returns a line that names the chart's values for existing Secrets. It is empty unless a Secret is refused.
pub(super) async fn suggest_secret_values(source: &RenderSource, manifests: &[Manifest]) -> String {
    if source.chart.is_none() || manifests.iter().all(|manifest| manifest.check_secret().is_ok()) {
        return String::new();
    }
    // Another error would hide the refused Secret.
    let files = read_files(source).await.unwrap_or_default();
    let names = Vec::from_iter(find_secret_values(&files, Path::new(""), "")).join(", ");
    if names.is_empty() {
        return names;
    }
    format!("\nThe chart has these values for Secrets that already exist on the clusters: {names}")
}

fn local_path(source: &RenderSource) -> Option<&Path> {
    source.chart.as_deref().map(Path::new).filter(|path| source.repo.is_none() && path.exists())
}

/// Returns a Helm command whose last argument is the chart.
fn helm(words: &[&str], source: &RenderSource) -> Command {
    let mut command = Command::new("helm");
    command.args(words);
    if local_path(source).is_none() {
        command.args(source.repo.iter().map(|repo| format!("--repo={repo}")));
        command.args(source.version.iter().map(|version| format!("--version={version}")));
        for flag in source.args.chunk_by(|_, next| !next.starts_with('-')) {
            if DOWNLOAD_FLAGS.contains(&flag[0].split('=').next().unwrap_or_default()) {
                command.args(flag);
            }
        }
    }
    command.arg("--").args(&source.chart);
    command
}

/// Returns the values and dependencies of the chart and its subcharts, by their path in the chart.
async fn read_files(source: &RenderSource) -> Result<BTreeMap<PathBuf, Value>> {
    let dir = tempfile::tempdir()?;
    let archive = match local_path(source) {
        Some(path) if path.is_file() => path.to_owned(),
        local => {
            // In a packaged chart, every subchart is a directory.
            let verb = if local.is_some() { "package" } else { "pull" };
            run_tool(&mut helm(&[verb, "--destination", &dir.path().to_string_lossy()], source)).await?;
            dir.path().read_dir()?.next().context("helm wrote no archive")??.path()
        }
    };
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(GzDecoder::new(File::open(archive)?)).entries()? {
        let entry = entry?;
        let path: PathBuf = entry.path()?.iter().skip(1).collect();
        if ["values.yaml", "Chart.yaml", "requirements.yaml"].iter().any(|name| path.ends_with(name)) {
            files.insert(path, crds::yaml::from_str(&std::io::read_to_string(entry)?).unwrap_or_default());
        }
    }
    Ok(files)
}

/// Returns the values for existing Secrets of the chart in `dir` and of its subcharts, each after `prefix`.
fn find_secret_values(files: &BTreeMap<PathBuf, Value>, dir: &Path, prefix: &str) -> BTreeSet<String> {
    let file = |name: &str| files.get(&dir.join(name)).unwrap_or(&Value::Null);
    let mut names = BTreeSet::new();
    collect_secret_keys(file("values.yaml"), prefix, &mut names);
    let dependencies =
        file("Chart.yaml")["dependencies"].as_array().or(file("requirements.yaml")["dependencies"].as_array());
    for dependency in dependencies.into_iter().flatten() {
        let name = dependency["name"].as_str().unwrap_or_default();
        let subchart = dir.join("charts").join(name);
        if files.contains_key(&subchart.join("Chart.yaml")) {
            let alias = dependency["alias"].as_str().unwrap_or(name);
            names.extend(find_secret_values(files, &subchart, &format!("{prefix}{alias}.")));
        }
    }
    names
}

/// Adds keys such as `existingSecret` and `useExistingSecret`, but not `existingSecretPasswordKey`.
fn collect_secret_keys(values: &Value, prefix: &str, names: &mut BTreeSet<String>) {
    for (key, value) in values.as_object().into_iter().flatten() {
        let lowercase = key.to_ascii_lowercase();
        if lowercase.contains("existing") && lowercase.contains("secret") && !lowercase.ends_with("key") {
            names.insert(format!("{prefix}{key}"));
        } else {
            collect_secret_keys(value, &format!("{prefix}{key}."), names);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_values_include_those_of_subcharts_under_their_alias() {
        let files = crds::yaml::from_str(
            "
            Chart.yaml: {dependencies: [{name: redis, alias: cache}, {name: absent}]}
            values.yaml: {config: {useExistingSecret: false}, existingClaim: '', secret: {}}
            charts/redis/Chart.yaml: {}
            charts/redis/values.yaml: {auth: {existingSecret: '', existingSecretPasswordKey: ''}}",
        );
        let names = find_secret_values(&files.unwrap(), Path::new(""), "");
        assert_eq!(Vec::from_iter(names), ["cache.auth.existingSecret", "config.useExistingSecret"]);
    }
}
