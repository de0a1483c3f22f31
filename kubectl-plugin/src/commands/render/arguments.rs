//! The arguments of `render`. Their doc comments become the `--help` text.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use crds::Seconds;
use serde::{Deserialize, Serialize};

use crate::arguments::{parse_dns_label, parse_label};

const HELM_HEADING: &str = "Helm options";

const ARTIFACT_HEADING: &str = "Artifact options";

/// Print a rollout for a Helm chart, a Kustomize overlay or a directory of manifests
///
/// Runs helm or kubectl from your PATH, and does not connect to the hub. By default, the rollout checks the
/// success rate and latency of its workloads for 5 minutes after each step or stage.
/// It records its source in an annotation, except for values of --set that may be confidential.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Roll out an overlay to the production clusters
  kubectl clusterrollout render checkout -k overlays/prod -l env=prod | kubectl apply -f -

  # Publish a large chart that has no request metrics as an OCI artifact, and update staging before production
  kubectl clusterrollout render kyverno --chart kyverno/kyverno -n kyverno --stages env=staging,prod \\
    --push oci://registry.example.com/platform/kyverno --no-analysis

  # Update one pod in 10% of the clusters, then all pods in those clusters, then 50% of the clusters, then the rest
  kubectl clusterrollout render checkout -k overlays/prod -l env=prod --steps 10:5m:pods=1,10:5m,50:10m

  # Use other values in production than on all other clusters
  kubectl clusterrollout render checkout --chart ./chart -n shop --stages env=staging,prod \\
    --variant prod:env=prod:values-prod.yaml --variant default --output-file rollout.yaml

  # Let Flux install a chart that generates a password
  kubectl clusterrollout render grafana --helm-release --chart grafana/grafana -n web --stages env=staging,prod

  # Upgrade the chart of an existing file
  kubectl clusterrollout render --update rollout.yaml --version 3.5.0

  # Fail in CI if the file is out of date
  kubectl clusterrollout render --check rollout.yaml")]
#[command(group(ArgGroup::new("existing").args(["update", "check"]).conflicts_with_all(["TargetOptions", "output_file"])))]
#[command(group(ArgGroup::new("target").required(true).multiple(true).args(["selector", "clusters", "stages", "update", "check"])))]
pub(crate) struct RenderArguments {
    /// Name of the rollout. Optional with --update and --check, if the file has only one
    #[arg(value_parser = parse_dns_label, required_unless_present = "existing")]
    pub name: Option<String>,
    /// Write a new rollout to this file instead of printing it, and record paths relative to the file
    #[arg(long, value_name = "FILE")]
    pub output_file: Option<PathBuf>,
    /// Render the rollout in this file again from its recorded source, and keep the rest of the file. A source flag
    /// replaces its recorded value, or adds to its recorded list. To change the clusters or the strategy, such as the steps, edit the file
    #[arg(long, value_name = "FILE")]
    pub update: Option<PathBuf>,
    /// Forget the recorded values files and --set flags, also of variants, so that only those of this command apply
    #[arg(long, requires = "existing")]
    pub reset_values: bool,
    /// Exit with code 1 if --update would change the payload or version in this file. Writes and pushes nothing
    #[arg(long, value_name = "FILE")]
    pub check: Option<PathBuf>,
    /// Commit to show with the revision. It stays in the file until the payload changes
    #[arg(long, value_name = "SHA")]
    pub commit: Option<String>,
    /// Set spec.forceConflicts, which takes over the fields that other field managers own on the clusters. An
    /// update without this flag keeps the field
    #[arg(long, conflicts_with = "check")]
    pub force_conflicts: bool,
    #[command(flatten)]
    pub source: RenderSource,
    #[command(flatten, next_help_heading = "Cluster options")]
    pub targets: TargetOptions,
}

/// The clusters and stages of a rendered rollout.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TargetOptions {
    /// Select clusters by label. Supports KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY and !KEY, separated by commas
    #[arg(short = 'l', long, value_delimiter = ',')]
    pub selector: Vec<String>,
    /// Comma-separated names of clusters, in update order
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = parse_dns_label, conflicts_with_all = ["selector", "stages"])]
    pub clusters: Vec<String>,
    /// Select the clusters that have one of these label values, with one stage per value, such as env=staging,prod.
    /// Without stages or steps, the rollout updates 10%, 50% and then all of the clusters
    #[arg(long, value_name = "KEY=VALUES", value_parser = parse_label)]
    pub stages: Option<(String, String)>,
    /// Comma-separated steps of the rollout or of each stage. WEIGHT is a percentage of the clusters, and pods=N updates
    /// only N pods in each of them. The default gate checks request metrics in each PAUSE, which defaults to --soak, or
    /// else to 5m. For example, 10:pods=1,10,50:15m updates one pod in 10% of the clusters, then all pods in those
    /// clusters, then 50% of the clusters with a 15m pause, and then the rest
    #[arg(long, value_name = "WEIGHT[:PAUSE][:pods=N]", value_delimiter = ',', conflicts_with = "strategy")]
    pub steps: Vec<String>,
    /// How long the default gate checks request metrics at the end of the rollout or of each stage. Defaults to the
    /// longest pause in --steps, or else to 5m
    #[arg(long, value_name = "DURATION", conflicts_with = "strategy")]
    pub soak: Option<Seconds>,
    /// Check only health, for workloads without request metrics. The rollout then pauses only as --steps and --soak say
    #[arg(long, conflicts_with = "strategy")]
    pub no_analysis: bool,
    /// Comma-separated stages that wait for a manual approval
    #[arg(long, value_name = "STAGES", value_delimiter = ',')]
    pub approval_before: Vec<String>,
    /// What happens when the payload changes during a run. With Pipeline, each stage can run another revision. Defaults
    /// to Supersede
    #[arg(long, value_name = "MODE", value_parser = ["Supersede", "Queue", "Pipeline"])]
    pub on_new_revision: Option<String>,
    /// Name of a shared strategy on the hub to reference, instead of writing steps or stages
    #[arg(long, value_name = "NAME", value_parser = parse_dns_label, conflicts_with_all = ["stages", "approval_before", "on_new_revision"])]
    pub strategy: Option<String>,
}

/// The flags of `render` that determine the payload. A rollout file records them in this form.
#[derive(Clone, Debug, Default, PartialEq, Args, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[command(group(ArgGroup::new("input").args(["chart", "kustomize", "path"])))]
#[command(group(ArgGroup::new("helm").multiple(true).conflicts_with_all(["kustomize", "path"])))]
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
pub(crate) struct RenderSource {
    /// Helm chart to render: a path, REPOSITORY/NAME or a URL, as for helm template. Requires --namespace
    #[arg(long)]
    pub chart: Option<String>,
    /// Kustomization directory or URL to render with kubectl kustomize
    #[arg(short, long, value_name = "DIR")]
    pub kustomize: Option<String>,
    /// Manifest file, or a directory whose .yaml, .yml and .json files are read
    #[arg(long)]
    pub path: Option<String>,
    /// Also read the subdirectories of --path, or with --recursive=false, skip them. Required if one has such files
    #[arg(short = 'R', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", conflicts_with_all = ["chart", "kustomize"])]
    pub recursive: Option<bool>,
    /// A separate render for the clusters that match SELECTOR, such as prod:env=prod:values-prod.yaml. With --chart, PATHS
    /// are additional values files, separated by commas. Otherwise it is an overlay, or a replacement for --path. Can be
    /// repeated. A cluster gets the first variant that matches, and the last one may have no selector
    #[arg(long = "variant", value_name = "NAME[:SELECTOR[:PATHS]]", value_parser = parse_variant)]
    pub variants: Vec<VariantSource>,
    /// Namespace of the Helm release, and of namespaced objects that have none
    #[arg(short, long, value_parser = parse_dns_label)]
    pub namespace: Option<String>,
    /// Add that Namespace to the payload
    #[arg(long)]
    pub create_namespace: bool,
    /// Comma-separated cluster-scoped kinds whose CRDs are not in the payload
    #[arg(long, value_name = "KIND[.GROUP]", value_delimiter = ',')]
    pub cluster_scoped: Vec<String>,
    /// Link to show with the revision. Defaults to the first entry in the chart's sources
    #[arg(long, value_name = "URL")]
    pub source_url: Option<String>,
    /// Additional arguments for helm template or kubectl kustomize
    #[arg(last = true, value_name = "ARGS", conflicts_with = "path")]
    pub args: Vec<String>,
    /// Roll out a Helm release through Flux instead of the chart's objects, so that the chart can have Secrets, random values and
    /// lookups. Requires a chart in a repository, and Flux in each cluster
    #[arg(long, help_heading = HELM_HEADING)]
    pub helm_release: bool,
    /// Comma-separated values that are not confidential although they look like a credential, or the chart writes them into a
    /// Secret, such as auth.username. Any other such value is refused if the rollout would contain it
    #[arg(long, value_name = "PATHS", value_delimiter = ',', group = "helm", help_heading = HELM_HEADING)]
    pub public_values: Vec<String>,
    /// Name of the release. Defaults to the name of the rollout
    #[arg(long, value_name = "NAME", group = "helm", help_heading = HELM_HEADING)]
    pub release_name: Option<String>,
    /// URL of the chart repository
    #[arg(long, value_name = "URL", group = "helm", help_heading = HELM_HEADING)]
    pub repo: Option<String>,
    /// Version of the chart. Defaults to the recorded version, or else the latest
    #[arg(long, group = "helm", help_heading = HELM_HEADING)]
    pub version: Option<String>,
    /// Values file or URL. Can be repeated. With --update, it follows the recorded files, and overrides their values
    #[arg(short = 'f', long, value_name = "FILE", value_delimiter = ',', group = "helm", help_heading = HELM_HEADING)]
    pub values: Vec<String>,
    /// Set a value. Can be repeated. A value that names an image, such as image.tag, is recorded. Of any other,
    /// only the key is, so --update and --check need the flag again
    #[arg(long, value_name = "KEY=VALUE", group = "helm", help_heading = HELM_HEADING)]
    pub set: Vec<String>,
    /// Kubernetes version that the chart sees. Defaults to the version that Helm was built for
    #[arg(long, value_name = "VERSION", group = "helm", help_heading = HELM_HEADING)]
    pub kube_version: Option<String>,
    /// Additional API versions that the chart sees, such as monitoring.coreos.com/v1. Can be repeated
    #[arg(long, value_name = "VERSIONS", group = "helm", help_heading = HELM_HEADING)]
    pub api_versions: Vec<String>,
    /// Omit the chart's crds directory
    #[arg(long, group = "helm", help_heading = HELM_HEADING)]
    pub skip_crds: bool,
    /// Publish the objects as an OCI artifact, which the rollout references by digest. Uses the credentials in the
    /// Docker configuration
    #[arg(long, value_name = "oci://HOST/REPOSITORY[:TAG]", help_heading = ARTIFACT_HEADING)]
    pub push: Option<String>,
    /// Push over HTTP instead of HTTPS
    #[arg(long, help_heading = ARTIFACT_HEADING)]
    pub plain_http: bool,
    /// PEM file with additional CA certificates for the registry
    #[arg(long, value_name = "FILE", conflicts_with = "plain_http", help_heading = ARTIFACT_HEADING)]
    pub ca_file: Option<String>,
    /// The flags whose values are not recorded, such as `--set password`.
    #[arg(skip)]
    pub required_flags: Vec<String>,
}

/// The value of one `--variant` flag.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct VariantSource {
    pub name: String,
    /// A label selector in the syntax of kubectl. Empty for the default variant.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub selector: String,
    /// Values files, or one overlay or directory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
}

fn parse_variant(text: &str) -> Result<VariantSource, String> {
    // A URL that is split at its colons would keep its password in a message.
    if text.splitn(3, ':').skip(1).any(|part| part.starts_with("//")) {
        return Err("a URL must follow the name and the selector, as in NAME:SELECTOR:URL or NAME::URL".to_owned());
    }
    // Only the paths, which may be URLs, can contain a colon.
    let mut parts = text.splitn(3, ':');
    let name = parse_dns_label(parts.next().unwrap_or_default()).map_err(|error| format!("the name {error}"))?;
    let selector = parts.next().unwrap_or_default().to_owned();
    let paths = parts.next().unwrap_or_default().split_terminator(',').map(str::to_owned).collect();
    // A file name is also a valid label key, and would silently select nothing.
    if text.matches(':').count() == 1 && std::path::Path::new(&selector).exists() {
        return Err(format!("{selector} is a path, not a selector; for a default variant, use {name}::{selector}"));
    }
    Ok(VariantSource { name, selector, paths })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_80_variant_has_a_name_a_selector_and_paths() {
        let variant = parse_variant("prod:env in (a,b),!edge:a.yaml,https://example.com/b.yaml").unwrap();
        assert_eq!([variant.name, variant.selector], ["prod", "env in (a,b),!edge"]);
        assert_eq!(variant.paths, ["a.yaml", "https://example.com/b.yaml"]);
        assert_eq!(parse_variant("base"), Ok(VariantSource { name: "base".into(), ..VariantSource::default() }));
        assert!(parse_variant("env=prod:a.yaml").is_err());
        assert!(parse_variant("base:Cargo.toml").is_err());
    }
}
