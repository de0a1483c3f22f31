//! `diff`: shows what applying files would change, using only what the caller can read from the hub and from registries.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::{ArgGroup, Args, ValueEnum};
use crds::config_changes::ConfigChanges;
use crds::{
    ActionKind, ClusterScopeRollout, ClusterScopeRolloutSpec, Manifest, ObjectChange, ObjectDiff, ObjectRef, Phase,
    RolloutStrategy, Variant, Workload,
};
use kube::{Api, ResourceExt as _};
use rollout_client::diff::{FieldDiff, compare_manifests};
use rollout_client::revision::{format_revision, spec_revision};
use rollout_client::{HubClient, with_timeout};
use serde_json::{Value, json};

use crate::arguments::{Connection, ControllerOptions, Files};
use crate::commands::plan::files::{AppliedObjects, read_previewed_files};
use crate::commands::plan::strategy::{format_preview, request_preview};
use crate::output::{format_health, format_object_diff};
use crate::port_forward::connect_to_controller;
use crate::registry::pull_manifests;

/// The annotations that kubectl and the hub maintain.
const IGNORED_ANNOTATIONS: [&str; 3] =
    ["kubectl.kubernetes.io/last-applied-configuration", crds::AUTHOR_ANNOTATION, crds::AUTHOR_GENERATION_ANNOTATION];

/// Show what applying a file would change in a rollout and its payload, or in a strategy
///
/// Compares with the rollout on the hub, and needs no port-forward. Pulls artifacts with the credentials in your Docker
/// configuration. To compare with what each cluster runs, use plan --diff.
///
/// For a changed strategy, also asks the controller what changes for each rollout that uses it.
///
/// Exits with 0 if there are no differences, 1 if there are, and 2 on an error, as kubectl diff does.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Validate a change and show its differences
  kubectl clusterrollout diff -f rollout.yaml

  # Show the differences with read-only access to the hub
  kubectl clusterrollout diff -f rollout.yaml --dry-run=client")]
#[command(group(ArgGroup::new("input").required(true).args(["filename", "kustomize"])))]
pub(crate) struct DiffArguments {
    #[command(flatten)]
    pub files: Files,
    /// How to determine the result of applying the files
    #[arg(long, value_enum, default_value_t, value_name = "STRATEGY")]
    pub dry_run: DryRun,
    /// Pull artifacts over HTTP instead of HTTPS
    #[arg(long)]
    pub plain_http: bool,
    /// PEM file with additional CA certificates for the registry
    #[arg(long, value_name = "FILE", conflicts_with = "plain_http")]
    pub ca_file: Option<PathBuf>,
    #[command(flatten)]
    pub controller: ControllerOptions,
}

/// The value of `--dry-run`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum DryRun {
    /// The hub validates and merges the files. Requires the same permissions as kubectl apply
    #[default]
    Server,
    /// The files are neither validated nor merged. Requires only get on the rollouts
    Client,
}

/// Prints the differences of each rollout and strategy. Exits with 1 if there are any.
pub(crate) async fn run(hub: &HubClient, connection: &Connection, arguments: &DiffArguments) -> Result<ExitCode> {
    let DiffArguments { files, dry_run, .. } = arguments;
    let is_validated = *dry_run == DryRun::Server;
    ensure!(
        is_validated || (!files.server_side && files.field_manager.is_none()),
        "--server-side and --field-manager require --dry-run=server"
    );
    let applied = read_previewed_files(connection, files, |_| is_validated).await?;
    let mut errors = applied.errors.clone();
    let mut differs = false;
    for rollout in &applied.rollouts {
        match print_diff(hub, rollout, arguments).await {
            Ok(has_changes) => differs |= has_changes,
            Err(error) => errors.push(format!("{} was not fully compared: {error:#}", rollout.name_any())),
        }
    }
    for strategy in &applied.strategies {
        match print_strategy_diff(hub, strategy).await {
            Ok(false) => {}
            Ok(true) => {
                differs = true;
                print_strategy_users(connection, &arguments.controller, strategy, &applied).await;
            }
            Err(error) => errors.push(format!("RolloutStrategy {} was not compared: {error:#}", strategy.name_any())),
        }
    }
    if applied.policies.len() + applied.members.len() + applied.templates.len() > 0 {
        println!(
            "Note: only rollouts and strategies were compared. For the other objects in the input, use kubectl diff."
        );
    }
    ensure!(errors.is_empty(), errors.join("\n"));
    Ok(ExitCode::from(u8::from(differs)))
}

/// Prints the differences in the spec of a strategy, and returns whether there are any.
async fn print_strategy_diff(hub: &HubClient, new: &RolloutStrategy) -> Result<bool> {
    let name = new.name_any();
    let old = with_timeout(Api::<RolloutStrategy>::all(hub.client()).get_opt(&name)).await?;
    let mut fields = FieldDiff::default();
    fields.compare("spec", &json!(old.as_ref().map(|old| &old.spec)), &json!(new.spec));
    let change = if old.is_some() { ObjectChange::Changed } else { ObjectChange::Added };
    let diff = fields.into_object_diff(format!("RolloutStrategy {name}"), change);
    let text = diff.as_ref().map_or_else(|| format!("RolloutStrategy {name}: no changes\n"), format_object_diff);
    print!("{}", format!("{}\n", text.trim_start()));
    Ok(diff.is_some())
}

/// Prints what a changed strategy means for the rollouts that use it. The rest of a diff needs no controller, so a failure
/// is only a warning.
async fn print_strategy_users(
    connection: &Connection,
    options: &ControllerOptions,
    strategy: &RolloutStrategy,
    applied: &AppliedObjects,
) {
    let preview = async {
        let address = connect_to_controller(connection, options).await?;
        request_preview(&address.url, strategy, applied).await
    };
    print!(
        "{}",
        match preview.await {
            Ok(preview) => format!("{}\n", format_preview(&preview, applied)),
            Err(error) => format!("Warning: the rollouts that use this strategy are not listed: {error:#}\n\n"),
        }
    );
}

/// Prints the differences of one rollout, and returns whether there are any.
async fn print_diff(hub: &HubClient, new: &ClusterScopeRollout, arguments: &DiffArguments) -> Result<bool> {
    let name = new.name_any();
    let live = with_timeout(hub.rollouts().get_opt(&name)).await?;
    let old = live.as_ref();
    let diffs = compare_specs(old, new);
    let [before, after] = [old, Some(new)].map(|rollout| rollout.and_then(spec_revision));
    let has_new_revision = before != after;
    let differs = has_new_revision || !diffs.is_empty();
    let [before, after] = [&before, &after].map(|revision| revision.as_ref().map_or("none", crds::Revision::short));
    let summary = match old {
        None => format!("new rollout, revision {after}"),
        Some(_) if has_new_revision => format!("revision {before} -> {after}"),
        Some(_) if differs => format!("revision {after} is unchanged"),
        Some(_) => "no changes".to_owned(),
    };
    let warnings = old.map(|old| format_warnings(old, new)).unwrap_or_default();
    print!("{name}: {summary}\n{warnings}");
    print!("{}", diffs.iter().map(format_object_diff).collect::<String>());
    // The same revision has the same objects, so it needs no registry.
    if has_new_revision {
        let old_objects = read_objects(old.map(|old| &old.spec), arguments).await?;
        let new_objects = read_objects(Some(&new.spec), arguments).await?;
        print!("{}", compare_objects(&old_objects, &new_objects).iter().map(format_object_diff).collect::<String>(),);
        print!("{}", old.and_then(|old| format_image_hold(old, new, &new_objects.manifests)).unwrap_or_default());
    }
    println!();
    Ok(differs)
}

/// Warns if the new revision would not be rolled out, and if the clusters do not run the spec on the hub.
fn format_warnings(old: &ClusterScopeRollout, new: &ClusterScopeRollout) -> String {
    let name = old.name_any();
    let status = old.status.clone().unwrap_or_default();
    let mut warnings = Vec::new();
    if let Some(revision) = spec_revision(new).filter(|revision| status.quarantined_revisions.contains(revision)) {
        warnings.push(format!(
            "Warning: revision {} is quarantined, so applying it rolls nothing out. Change the payload, or apply it and \
             run: {}\n",
            format_revision(&status, &revision), ActionKind::Retry.format_command(&name, Some(revision.short()))));
    }
    let is_complete = status.phase == Some(Phase::Succeeded) && status.counts.healthy == status.counts.total;
    if !is_complete || status.accepted_revision != spec_revision(old) {
        let accepted = status.accepted_revision.as_ref().map(|revision| format_revision(&status, revision));
        warnings.push(format!(
            "Warning: this compares with the spec on the hub, which may not be what the clusters run. The rollout is {} ({}), \
             and its accepted revision is {}.\n",
            status.phase.unwrap_or(Phase::Pending).as_str(),
            format_health(&status).trim(),
            accepted.as_deref().unwrap_or("none")
        ));
    }
    warnings.concat()
}

/// Warns if the new revision has an image that a user has rolled back. `manifests` are its inline or published objects.
fn format_image_hold(old: &ClusterScopeRollout, new: &ClusterScopeRollout, manifests: &[Manifest]) -> Option<String> {
    let status = old.status.as_ref()?;
    let payload = crds::Payload::from_spec(&new.spec)?;
    let revision = crds::Revision::of(&payload);
    if status.quarantined_revisions.contains(&revision) {
        return None;
    }
    let delivered = manifests.iter().filter(|manifest| !manifest.is_excluded_hook());
    let mut images = payload.images();
    images.extend(delivered.flat_map(Manifest::images).map(|image| payload.expand_image(image)));
    images.retain(|image| status.rolled_back_images.iter().any(|other| crds::is_same_image(image, other)));
    if images.is_empty() {
        return None;
    }
    Some(format!(
        "\nWarning: this revision would be held, because a user rolled back image {}. Replace the image, or apply the \
         revision and run: {}\n",
        Vec::from_iter(images).join(", "),
        ActionKind::Resume.format_command(&old.name_any(), Some(revision.short()))
    ))
}

/// Compares the rollout itself and its workload, but not its manifests.
fn compare_specs(old: Option<&ClusterScopeRollout>, new: &ClusterScopeRollout) -> Vec<ObjectDiff> {
    let mut settings = FieldDiff::default();
    settings.compare("", &old.map(to_settings).unwrap_or_default(), &to_settings(new));
    let change = if old.is_some() { ObjectChange::Changed } else { ObjectChange::Added };
    let mut diffs =
        Vec::from_iter(settings.into_object_diff(format!("ClusterScopeRollout {}", new.name_any()), change));
    if let Some(workload) = &new.spec.workload {
        let previous = old.and_then(|old| old.spec.workload.as_ref());
        let mut values = FieldDiff::default();
        values.compare("", &previous.map(to_values).unwrap_or_default(), &to_values(workload));
        diffs.extend(values.into_object_diff(workload.object().to_string(), ObjectChange::Changed));
    }
    diffs
}

/// Returns the labels, annotations and spec, without the parts that are shown as objects.
fn to_settings(rollout: &ClusterScopeRollout) -> Value {
    let mut spec = rollout.spec.clone();
    spec.manifests.clear();
    if let Some(workload) = &mut spec.workload {
        workload.images.clear();
        workload.set.clear();
    }
    let mut annotations = rollout.annotations().clone();
    annotations.retain(|key, _| !IGNORED_ANNOTATIONS.contains(&key.as_str()));
    let mut settings = json!({"spec": spec});
    for (field, entries) in [("annotations", &annotations), ("labels", rollout.labels())] {
        if !entries.is_empty() {
            settings["metadata"][field] = json!(entries);
        }
    }
    settings
}

/// Returns the images and fields that a rollout sets in its workload.
fn to_values(workload: &Workload) -> Value {
    let images = workload.images.iter().map(|(container, image)| (format!("image of {container}"), json!(image)));
    images.chain(workload.set.iter().map(|field| (field.path.clone(), field.value.clone()))).collect()
}

/// The inline or published objects of a payload.
#[derive(Default)]
struct Objects {
    variants: Vec<Variant>,
    manifests: Vec<Manifest>,
}

impl Objects {
    /// Returns the objects of a variant by their identity. Hooks of different events can share a name, so they are numbered.
    fn of_variant(&self, variant: &str) -> BTreeMap<(ObjectRef, usize), Value> {
        let mut objects = BTreeMap::new();
        if !self.variants.is_empty() && self.variants.iter().all(|known| known.name != variant) {
            return objects;
        }
        let delivered = self.manifests.iter().filter(|manifest| !manifest.is_excluded_hook());
        for manifest in delivered.filter_map(|manifest| manifest.clone().into_variant(variant)) {
            let object = manifest.object();
            // Another version of the same API group is the same object.
            let mut key = (ObjectRef { api_version: format!("{}/", object.group()), ..object }, 0);
            while objects.contains_key(&key) {
                key.1 += 1;
            }
            objects.insert(key, manifest.0);
        }
        objects
    }
}

async fn read_objects(spec: Option<&ClusterScopeRolloutSpec>, arguments: &DiffArguments) -> Result<Objects> {
    let Some(spec) = spec else { return Ok(Objects::default()) };
    let manifests = match &spec.artifact {
        Some(artifact) => pull_manifests(artifact, arguments.plain_http, arguments.ca_file.as_deref()).await?,
        None => spec.manifests.to_vec(),
    };
    Ok(Objects { variants: spec.variants.clone(), manifests })
}

/// Compares the objects of each variant. A change that several variants share is listed once.
fn compare_objects(old: &Objects, new: &Objects) -> Vec<ObjectDiff> {
    let mut variants: BTreeSet<&str> = old.variants.iter().chain(&new.variants).map(|one| one.name.as_str()).collect();
    if variants.is_empty() {
        variants.insert("");
    }
    let mut changes: BTreeMap<ObjectDiff, BTreeSet<&str>> = BTreeMap::new();
    for variant in &variants {
        let [before, after] = [old, new].map(|objects| objects.of_variant(variant));
        let mut configs = ConfigChanges::default();
        for (key, new) in after.iter().filter(|((object, _), _)| object.is_config_map()) {
            configs.add(before.get(key).unwrap_or(&Value::Null), new);
        }
        for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            if let Some(diff) = compare_manifests(&key.0, before.get(key), after.get(key), &configs) {
                changes.entry(diff).or_default().insert(variant);
            }
        }
    }
    let mut diffs = Vec::new();
    for (mut diff, affected) in changes {
        if affected != variants {
            diff.object = format!("{} in variant {}", diff.object, Vec::from_iter(affected).join(", "));
        }
        diffs.push(diff);
    }
    diffs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objects(variants: &[&str], manifests: &[(&str, Option<&str>, &str)]) -> Objects {
        let to_manifest = |(name, variant, color): &(&str, Option<&str>, &str)| {
            let mut object =
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"color": color}});
            if let Some(variant) = variant {
                object["metadata"]["annotations"] = json!({crds::VARIANTS_ANNOTATION: variant});
            }
            Manifest(object)
        };
        let variants = variants.iter().map(|name| Variant { name: (*name).to_owned(), cluster_selector: None });
        Objects { variants: variants.collect(), manifests: manifests.iter().map(to_manifest).collect() }
    }

    #[test]
    fn rule_80_diff_names_the_variants_unless_all_of_them_change() {
        let old = objects(&[], &[("a", None, "red"), ("b", None, "red"), ("c", None, "red")]);
        let new =
            [("a", None, "blue"), ("b", Some("qa"), "red"), ("b", Some("prod"), "blue"), ("c", Some("qa"), "red")];
        let text: String =
            compare_objects(&old, &objects(&["qa", "prod"], &new)).iter().map(format_object_diff).collect();
        let expected = [
            "\nConfigMap a (changed)\n  data.color\n-   red\n+   blue\n",
            "\nConfigMap b in variant prod (changed)\n  data.color\n-   red\n+   blue\n",
            "\nConfigMap c in variant prod (removed from the payload)\n",
        ];
        assert_eq!(text, expected.concat());
    }

    #[test]
    fn rule_57_diff_warns_of_a_rolled_back_image_in_images_and_manifests() {
        let warns = |spec: Value| {
            let status = json!({"rolledBackImages": ["envoy:bad"]});
            let rollout: ClusterScopeRollout =
                serde_json::from_value(json!({"metadata": {"name": "web"}, "spec": spec, "status": status})).unwrap();
            format_image_hold(&rollout, &rollout, &rollout.spec.manifests).is_some()
        };
        for (image, expected) in [("envoy:bad", true), ("envoy:bad@sha256:00", true), ("envoy:bad.1", false)] {
            let workload = json!({"kind": "Deployment", "name": "web", "images": {"app": "web:3", "proxy": image}});
            assert_eq!(warns(json!({"workload": workload})), expected, "{image}");
            let pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"image": "${PROXY}"}]}});
            assert_eq!(warns(json!({"manifests": [pod], "substitute": {"PROXY": image}})), expected, "{image}");
        }
    }

    #[test]
    fn diff_shows_fields_and_settings_but_not_the_author() {
        let rollout = |value: &str, paused: bool| -> ClusterScopeRollout {
            let set = json!([{"path": "spec.ref", "value": value}]);
            let workload = json!({"apiVersion": "a.io/v1", "kind": "App", "name": "web", "set": set});
            let metadata = json!({"name": "web", "annotations": {crds::AUTHOR_ANNOTATION: value}});
            serde_json::from_value(json!({"metadata": metadata, "spec": {"workload": workload, "paused": paused}}))
                .unwrap()
        };
        let diffs = compare_specs(Some(&rollout("v1", false)), &rollout("v2", true));
        let expected = [
            "\nClusterScopeRollout web (changed)\n  spec.paused\n+   true\n",
            "\nApp web (changed)\n  [\"spec.ref\"]\n-   v1\n+   v2\n",
        ];
        assert_eq!(diffs.iter().map(format_object_diff).collect::<String>(), expected.concat());
    }
}
