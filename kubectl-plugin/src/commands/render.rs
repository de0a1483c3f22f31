//! `render`: turns a chart, an overlay or a directory into a rollout, without connecting to the hub.

pub(super) mod arguments;
mod chart;
mod check;
mod confidential;
mod directory;
mod gate;
mod helm_release;
mod lists;
mod namespaces;
mod null_values;
mod record;
mod rollout_file;
mod source;
pub(super) mod strategy;
mod strings;
mod switches;
mod tool_flags;
mod validate;
mod values;
mod variants;

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use crds::{Artifact, COMMIT_ANNOTATION, Manifest, SOURCE_ANNOTATION, Scopes, VERSION_ANNOTATION};
use serde_json::{Value, json};

pub(crate) use self::arguments::RenderArguments;
use self::arguments::{RenderSource, TargetOptions};
use crate::input::read_file;
use crate::registry::configure_registry;
use gate::Workloads;
use rollout_file::RolloutFile;

/// Prints, updates or checks the rollout. Nothing is printed, written or pushed unless all checks pass.
pub(crate) async fn run(arguments: &RenderArguments) -> Result<()> {
    let path = arguments.update.as_deref().or(arguments.check.as_deref()).or(arguments.output_file.as_deref());
    let dir = record::find_directory(path)?;
    let mut file = open_file(arguments)?;
    if arguments.force_conflicts {
        file.set(&["spec"], "forceConflicts", true.into())?;
    }
    let original = file.rollout.clone();
    let recorded = record::read(&original)?;
    let base = if arguments.reset_values { record::reset_values(&recorded) } else { recorded.clone() };
    let mut source = record::apply_flags(&base, &arguments.source, &dir)?;
    check_source(&source)?;
    record::check_paths_exist(&base, &source, &dir)?;
    record::check_urls_complete(&source)?;
    let variants = variants::build_variants(&source)?;
    let (metadata, manifests) = if source.helm_release {
        render_helm_release(&mut source, &file).await?
    } else {
        (chart::resolve_version(&mut source).await?, render_variants(&source, file.name(), path).await?)
    };
    validate::check_not_empty(&manifests, &original)?;
    validate::check_overrides(&manifests, &original)?;

    if arguments.check.is_none() && !manifests.is_empty() {
        fit_strategy(&mut file, arguments, &manifests)?;
    }

    let record = record::build(&source, &dir);
    let version = metadata.version.as_deref();
    let link = source.source_url.as_ref().or(metadata.sources.first());
    // An annotation that has no new value stays, unless it describes a chart that is no longer the source.
    let is_chart_replaced = recorded.chart.is_some() && recorded.chart != record.chart;
    if record != recorded {
        file.annotate(record::ANNOTATION, Some(&record::format(&record)))?;
    }
    for (key, value) in [(VERSION_ANNOTATION, version), (SOURCE_ANNOTATION, link.map(String::as_str))] {
        if value.is_some() || is_chart_replaced {
            file.annotate(key, value)?;
        }
    }
    // Objects that name their own variants need those that the user wrote.
    if !variants.is_empty() && !manifests.is_empty() {
        file.set(&["spec"], "variants", json!(variants))?;
    } else if manifests.iter().all(|manifest| manifest.variants().is_none()) {
        file.set(&["spec"], "variants", Value::Null)?;
    }
    let layer = set_payload(&mut file, &manifests, source.push.as_deref(), version)?;
    crate::schema::check_object(&file.rollout)?;
    if let Some(path) = &arguments.check {
        return check::compare(&original, &file.rollout, path);
    }
    if arguments.commit.is_some() || file.rollout["spec"] != original["spec"] {
        file.annotate(COMMIT_ANNOTATION, arguments.commit.as_deref())?;
    }
    if let Some((url, layer)) = source.push.as_ref().zip(layer) {
        let registry = configure_registry(url, source.plain_http, source.ca_file.as_deref().map(Path::new)).await?;
        let pushed = registry.push(url, layer, version).await;
        let (url, digest) =
            pushed.with_context(|| format!("failed to push to {url} (without TLS, add --plain-http)"))?;
        eprintln!("Pushed {url}@{digest}");
    }
    if manifests.is_empty() {
        eprintln!(
            "The source has no objects, so this revision retires the service. After you apply it, the rollout holds until \
             you run: {}",
            crds::command!("kubectl clusterrollout resume {name} --reason REASON", name = file.name())
        );
    }
    record::print_notes(record, path.is_some());
    if arguments.update.is_some() && file.rollout["spec"]["forceConflicts"] == true {
        eprintln!("Note: spec.forceConflicts is true, and stays until you remove it from the file.");
    }
    write_file(&file, path)
}

/// Reads the file to update or check, or else returns a new rollout without a payload.
fn open_file(arguments: &RenderArguments) -> Result<RolloutFile> {
    let name = arguments.name.as_deref();
    if let Some(path) = arguments.update.as_ref().or(arguments.check.as_ref()) {
        return RolloutFile::parse(&read_file(path)?, name).with_context(|| format!("cannot use {}", path.display()));
    }
    if let Some(path) = &arguments.output_file {
        ensure!(!path.exists(), "{} already exists; use --update, or delete the file", path.display());
    }
    let rollout = strategy::build_rollout(name.unwrap_or_default(), &arguments.targets)?;
    RolloutFile::parse(&crds::yaml::format_block(&rollout, 0), name)
}

/// Checks the strategy against the payload. A new rollout loses its default pauses if the gate would have nothing to measure.
fn fit_strategy(file: &mut RolloutFile, arguments: &RenderArguments, manifests: &[Manifest]) -> Result<()> {
    let options = &arguments.targets;
    let workloads = Workloads::of(manifests);
    let has_choice =
        options.no_analysis || options.strategy.is_some() || options.soak.is_some() || !options.steps.is_empty();
    if arguments.update.is_none() && !has_choice {
        if workloads == Workloads::Absent {
            let mut ungated = strategy::build_rollout("", &TargetOptions { no_analysis: true, ..options.clone() })?;
            file.set(&["spec"], "rolloutStrategy", ungated["spec"]["rolloutStrategy"].take())?;
        } else {
            eprintln!(
                "Note: the rollout checks request metrics for 5m after each step or stage, and holds without them. To \
                 check only health, add --no-analysis."
            );
        }
    }
    let spec = &file.rollout["spec"];
    for warning in gate::check_pod_steps(spec, manifests)?.into_iter().chain(gate::check_measurement(spec, workloads)?)
    {
        eprintln!("Warning: {warning}");
    }
    Ok(())
}

fn write_file(file: &RolloutFile, path: Option<&Path>) -> Result<()> {
    let Some(path) = path else {
        print!("{}", file.text);
        return Ok(());
    };
    std::fs::write(path, &file.text).with_context(|| format!("failed to write {}", path.display()))?;
    eprintln!("Wrote rollout {} to {}", file.name(), path.display());
    Ok(())
}

/// Checks the combinations that the argument parser cannot, because a part may come from the file.
fn check_source(source: &RenderSource) -> Result<()> {
    let inputs = [&source.chart, &source.kustomize, &source.path];
    ensure!(inputs.into_iter().flatten().count() <= 1, "only one of chart, kustomize and path may be set");
    let needs_namespace = source.chart.is_some() || source.create_namespace;
    ensure!(source.namespace.is_some() || !needs_namespace, "--chart and --create-namespace require --namespace");
    let has_helm_options =
        source.repo.is_some() || source.version.is_some() || !source.values.is_empty() || !source.set.is_empty();
    ensure!(source.chart.is_some() || !has_helm_options, "--repo, --version, --values and --set require --chart");
    ensure!(source.path.is_some() || source.recursive.is_none(), "--recursive requires --path");
    ensure!(source.chart.is_some() || source.public_values.is_empty(), "--public-values requires --chart");
    let has_registry_options = source.plain_http || source.ca_file.is_some();
    ensure!(
        source.push.is_some() || !has_registry_options,
        "--plain-http and --ca-file require --push; to pass them to Helm, put them after --"
    );
    Ok(())
}

/// Returns the chart's metadata and the Flux objects of all variants.
async fn render_helm_release(
    source: &mut RenderSource,
    file: &RolloutFile,
) -> Result<(chart::Metadata, Vec<Manifest>)> {
    helm_release::check_source(source)?;
    let chart = chart::locate(source).await?;
    let metadata = chart::resolve_version(source).await?;
    Ok((metadata, helm_release::render(source, &chart, &file.rollout).await?))
}

/// Returns the objects of all variants. `name` and `file` are those of the rollout.
async fn render_variants(source: &RenderSource, name: &str, file: Option<&Path>) -> Result<Vec<Manifest>> {
    let mut renders = Vec::new();
    for variant in &source.variants {
        let rendered = render_manifests(&variants::source_of(variant, source), name, file).await;
        renders.push((variant.name.as_str(), rendered.with_context(|| format!("variant {}", variant.name))?));
    }
    if renders.iter().any(|(_, manifests)| !manifests.is_empty())
        && let Some((variant, _)) = renders.iter().find(|(_, manifests)| manifests.is_empty())
    {
        bail!("variant {variant}: the input has no objects to apply");
    }
    let manifests =
        if renders.is_empty() { render_manifests(source, name, file).await? } else { variants::merge(renders)? };
    validate::check_artifact_size(&manifests)?;
    Ok(manifests)
}

async fn render_manifests(source: &RenderSource, name: &str, file: Option<&Path>) -> Result<Vec<Manifest>> {
    let [mut manifests, mut repeated] = match source::render_twice(source, name, file).await {
        Ok(renders) => renders,
        Err(error) => return Err(confidential::redact_error(error, source).await),
    };
    for hook in manifests.extract_if(.., |manifest| manifest.is_excluded_hook()) {
        eprintln!("Omitted {}: only install and upgrade hooks run", hook.object());
    }
    for rollout in manifests.extract_if(.., |manifest| record::is_rendered(manifest)) {
        eprintln!("Omitted {}: it is the output of render", rollout.object());
    }
    repeated.retain(|manifest| !manifest.is_excluded_hook() && !record::is_rendered(manifest));
    if let Err(error) = validate::check_rendered(&manifests, &repeated, source) {
        bail!("{error}{}", chart::suggest_fixes(source, name, &manifests, &repeated).await);
    }
    confidential::check_objects(&values::merge(source).await?, &manifests, &source.public_values)?;
    let namespace = source.namespace.as_deref();
    for kind in namespaces::set_namespaces(&mut manifests, namespace, &source.cluster_scoped)? {
        eprintln!(
            "Warning: assuming that {kind} is namespaced. If it is not, add {}",
            crds::command!("--cluster-scoped={kind}", kind)
        );
    }
    if source.create_namespace
        && !manifests.is_empty()
        && let Some(namespace) = namespace
    {
        namespaces::add_namespace(&mut manifests, namespace);
    }
    validate::remove_duplicates(manifests)
}

/// Sets `spec.manifests` or, with a URL, `spec.artifact`. Returns the layer that has yet to be pushed. An empty
/// payload is always inline.
fn set_payload(
    file: &mut RolloutFile,
    manifests: &[Manifest],
    url: Option<&str>,
    version: Option<&str>,
) -> Result<Option<Vec<u8>>> {
    let Some(url) = url.filter(|_| !manifests.is_empty()) else {
        file.set(&["spec"], "manifests", json!(manifests))?;
        return validate::check_inline_size(manifests, &file.rollout).map(|()| None);
    };
    let layer = oci_artifact::pack(manifests)?;
    let (url, digest) = oci_artifact::locate(url, &layer, version)?;
    let Scopes { namespaces, kinds } = Scopes::for_artifact(manifests);
    file.set(&["spec"], "artifact", json!(Artifact { url, digest, namespaces, kinds }))?;
    Ok(Some(layer))
}
