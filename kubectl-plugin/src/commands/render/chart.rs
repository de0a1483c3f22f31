//! Reads the location, the metadata and the default values of a Helm chart.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use crds::Manifest;
use flate2::read::GzDecoder;
use oci_artifact::yaml;
use serde::Deserialize as _;
use serde_json::Value;
use tokio::process::Command;

use super::arguments::RenderSource;
use super::record::redact_urls;
use super::source::{run_tool, select_flags};
use super::{switches, values};

/// The flags of `helm template` that `helm pull` needs to find the same chart.
pub(super) const DOWNLOAD_FLAGS: [&str; 12] = [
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
#[derive(Default)]
pub(super) struct Metadata {
    pub version: Option<String>,
    pub sources: Vec<String>,
}

/// A chart that Flux can download.
#[derive(Debug)]
pub(super) struct RemoteChart {
    /// An HTTP, HTTPS or OCI URL without credentials.
    pub repository: String,
    pub name: String,
}

/// Returns the repository and the name of the source's chart.
pub(super) async fn locate(source: &RenderSource) -> Result<RemoteChart> {
    const FORMS: &str = "use --chart NAME --repo https://HOST/PATH or --chart oci://HOST/PATH/NAME, with --version";
    ensure!(local_path(source).is_none(), "Flux cannot read a local chart. Publish it with helm push, and {FORMS}");
    let chart = source.chart.as_deref().unwrap_or_default();
    let (url, name) = match (&source.repo, chart.rsplit_once('/')) {
        (Some(url), _) => (url.clone(), chart),
        (None, Some((url, name))) if url.starts_with("oci://") && !url.contains('@') => (url.to_owned(), name),
        (None, Some((alias, name))) if !alias.contains('/') => (resolve_alias(alias, source).await?, name),
        _ => (String::new(), chart),
    };
    let is_supported = ["http://", "https://", "oci://"].iter().any(|scheme| url.starts_with(scheme));
    ensure!(is_supported && !name.contains([':', '@']), "Flux needs a repository, a chart name and a version; {FORMS}");
    ensure!(
        !url.contains('?'),
        "the repository's URL has a query, which may be confidential; use -- --username and --password"
    );
    Ok(RemoteChart { repository: redact_urls(&url), name: name.to_owned() })
}

/// Returns the URL that `helm repo add` has stored.
async fn resolve_alias(alias: &str, source: &RenderSource) -> Result<String> {
    let config = select_flags(&source.args, &["--repository-config"]);
    let (text, _) = run_tool(Command::new("helm").args(["repo", "list", "--output=json"]).args(config)).await?;
    let entries = text.lines().find_map(|line| serde_json::from_str::<Vec<Value>>(line).ok());
    let entries = entries.context("failed to parse the output of helm repo list")?;
    let url = entries.iter().find(|entry| entry["name"] == alias).and_then(|entry| entry["url"].as_str());
    url.map(str::to_owned).with_context(|| format!("Helm has no repository {alias}; use --chart NAME --repo URL"))
}

/// Returns the metadata of the source's chart, if it has one. Pins a chart from a repository to its latest version, unless
/// the source has a version. For Flux, also resolves a range, which would upgrade all clusters at once.
pub(super) async fn resolve_version(source: &mut RenderSource) -> Result<Metadata> {
    let Some(chart) = &source.chart else { return Ok(Metadata::default()) };
    // `helm show chart` can print the progress of its download, which may even be valid YAML.
    let bytes = if let Some(dir) = local_path(source).filter(|path| path.is_dir()) {
        std::fs::read(dir.join("Chart.yaml")).ok()
    } else {
        let dir = tempfile::tempdir()?;
        read_files(&fetch_archive(source, dir.path()).await?)?.remove(Path::new("Chart.yaml"))
    };
    let bytes = bytes.with_context(|| format!("{} is not a chart: it has no Chart.yaml", redact_urls(chart)))?;
    let metadata = parse_metadata(&bytes).context("failed to parse the chart's Chart.yaml")?;
    let has_tag = chart.rsplit('/').next().is_some_and(|name| name.contains(':'));
    let is_url = chart.starts_with("http://") || chart.starts_with("https://");
    if (source.version.is_none() || source.helm_release) && !has_tag && !is_url && local_path(source).is_none() {
        source.version.clone_from(&metadata.version);
    }
    Ok(metadata)
}

/// Returns lines of advice for a chart with a refused Secret or with random output, or else nothing.
pub(super) async fn suggest_fixes(
    source: &RenderSource,
    name: &str,
    manifests: &[Manifest],
    repeated: &[Manifest],
) -> String {
    let has_secret = manifests.iter().any(|manifest| manifest.check_secret().is_err());
    if source.chart.is_none() || (!has_secret && manifests == repeated) {
        return String::new();
    }
    let advice = "\nWith Flux in each cluster, add --helm-release, so that it installs the chart from its repository.";
    if !has_secret {
        return format!("{advice}\nOr set the values that replace random strings and timestamps.");
    }
    // Another error would hide the refused Secret.
    format!("{}{advice}", suggest_values(source, name, manifests).await.unwrap_or_default())
}

/// Returns lines of advice with the values that turn the chart's Secrets off, or that refer to existing ones.
async fn suggest_values(source: &RenderSource, name: &str, manifests: &[Manifest]) -> Result<String> {
    let dir = tempfile::tempdir()?;
    let archive = fetch_archive(source, dir.path()).await?;
    let files = read_files(&archive)?;
    let files = files.into_iter().map(|(path, bytes)| (path, parse_yaml(&bytes).unwrap_or_default())).collect();
    let mut names = BTreeSet::new();
    let mut booleans = BTreeMap::new();
    switches::collect(&values::merge(source).await?, "", &mut booleans);
    for (prefix, defaults) in list_defaults(&files, Path::new(""), "") {
        collect_secret_keys(defaults, &prefix, &mut names);
        switches::collect(defaults, &prefix, &mut booleans);
    }
    let local =
        RenderSource { chart: Some(archive.display().to_string()), repo: None, version: None, ..source.clone() };
    let flags = switches::find_flags(&local, name, booleans, manifests).await;
    let mut lines = Vec::new();
    if !flags.is_empty() {
        lines.push(format!(
            "The chart has no such Secret with one of these flags. Check what it turns off, such as authentication:\n  {}",
            flags.join("\n  ")
        ));
    }
    if !names.is_empty() {
        lines.push(format!(
            "You can create the Secret in each cluster, for example with External Secrets, and use these values: {}",
            Vec::from_iter(names).join(", ")
        ));
    }
    if lines.is_empty() {
        return Ok(String::new());
    }
    Ok(format!(
        "\n{}\nIf the Secret belongs to an existing release, first annotate it with helm.sh/resource-policy=keep. Otherwise, \
         a later helm upgrade deletes it.",
        lines.join("\n")
    ))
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
        command.args(select_flags(&source.args, &DOWNLOAD_FLAGS));
    }
    command.arg("--").args(&source.chart);
    command
}

/// Returns the path of the chart's archive, which it writes into the empty directory `dir` unless it is a local file.
async fn fetch_archive(source: &RenderSource, dir: &Path) -> Result<PathBuf> {
    let verb = match local_path(source) {
        Some(path) if path.is_file() => return Ok(path.to_owned()),
        // In a packaged chart, every subchart is a directory.
        Some(_) => "package",
        None => "pull",
    };
    run_tool(&mut helm(&[verb, "--destination", &dir.to_string_lossy()], source)).await?;
    Ok(dir.read_dir()?.next().context("helm wrote no archive")??.path())
}

/// Returns the values and dependencies of the chart and its subcharts, by their path in the chart.
fn read_files(archive: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(GzDecoder::new(File::open(archive)?)).entries()? {
        let mut entry = entry?;
        let path: PathBuf = entry.path()?.iter().skip(1).collect();
        if ["values.yaml", "Chart.yaml", "requirements.yaml"].iter().any(|name| path.ends_with(name)) {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            files.insert(path, bytes);
        }
    }
    Ok(files)
}

fn parse_metadata(bytes: &[u8]) -> Result<Metadata> {
    let chart = parse_yaml(bytes)?;
    // Helm accepts a version such as 1.2 without quotes.
    let version =
        chart["version"].as_str().map(str::to_owned).or(chart["version"].as_number().map(ToString::to_string));
    Ok(Metadata { version, sources: Option::deserialize(&chart["sources"])?.unwrap_or_default() })
}

fn parse_yaml(bytes: &[u8]) -> Result<Value> {
    Ok(yaml::from_str(&yaml::decode(bytes)?)?)
}

/// Returns the default values of the chart in `dir` and then of its subcharts, each with the prefix of its keys.
fn list_defaults<'a>(files: &'a BTreeMap<PathBuf, Value>, dir: &Path, prefix: &str) -> Vec<(String, &'a Value)> {
    let file = |name: &str| files.get(&dir.join(name)).unwrap_or(&Value::Null);
    let mut defaults = vec![(prefix.to_owned(), file("values.yaml"))];
    let dependencies =
        file("Chart.yaml")["dependencies"].as_array().or(file("requirements.yaml")["dependencies"].as_array());
    for dependency in dependencies.into_iter().flatten() {
        let name = dependency["name"].as_str().unwrap_or_default();
        let subchart = dir.join("charts").join(name);
        if files.contains_key(&subchart.join("Chart.yaml")) {
            let alias = dependency["alias"].as_str().unwrap_or(name);
            defaults.extend(list_defaults(files, &subchart, &format!("{prefix}{alias}.")));
        }
    }
    defaults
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

    #[tokio::test]
    async fn only_charts_in_a_repository_are_located() {
        for (text, expected) in [
            ("{chart: web, repo: 'https://ci:hunter@example.com/a'}", Some("https://example.com/a web")),
            ("chart: oci://example.com:5000/a/web", Some("oci://example.com:5000/a web")),
            ("chart: oci://example.com/web:1.0.0", None),
            ("chart: oci://ci:hunter@example.com/web", None),
            ("chart: https://example.com/web-1.0.0.tgz", None),
            ("{chart: web, repo: 'https://example.com?token=hunter'}", None),
            ("{chart: web, repo: 's3://charts'}", None),
            ("chart: ./src", None),
        ] {
            let chart = locate(&crds::yaml::from_str(text).unwrap()).await.ok();
            assert_eq!(
                chart.map(|chart| format!("{} {}", chart.repository, chart.name)).as_deref(),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn secret_values_include_those_of_subcharts_under_their_alias() {
        let files = crds::yaml::from_str(
            "
            Chart.yaml: {dependencies: [{name: redis, alias: cache}, {name: absent}]}
            values.yaml: {config: {useExistingSecret: false}, existingClaim: '', secret: {}}
            charts/redis/Chart.yaml: {}
            charts/redis/values.yaml: {auth: {existingSecret: '', existingSecretPasswordKey: ''}}",
        );
        let mut names = BTreeSet::new();
        for (prefix, defaults) in list_defaults(&files.unwrap(), Path::new(""), "") {
            collect_secret_keys(defaults, &prefix, &mut names);
        }
        assert_eq!(Vec::from_iter(names), ["cache.auth.existingSecret", "config.useExistingSecret"]);
    }
}
