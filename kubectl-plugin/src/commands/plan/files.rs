//! Loads the input files of `plan`, `diff` and `wait`.
//!
//! kubectl reads the files and the hub dry-runs them, so that they are interpreted exactly as `kubectl apply` would.

use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use crds::{ClusterScopeRollout, Manifest, MemberCluster, ObjectRef, RolloutAnalysisTemplate, RolloutStrategy};
use futures::{StreamExt as _, stream};
use serde_json::Value;

use crate::arguments::{Connection, Files};
use crate::commands::plan::rejection;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, kubectl, run_with_input};

/// Timeout for the dry run of one object. Reading the files has no timeout, because stdin may be interactive.
const DRY_RUN_TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum number of concurrent dry runs. Each is a kubectl process that parses the hub's schemas.
const MAX_DRY_RUNS: usize = 4;
/// The API group prefix of this project's kinds.
const GROUP_PREFIX: &str = "rollout.example.com/";
/// Maximum number of objects listed in the error when the files contain no rollout.
const MAX_LISTED: usize = 5;
/// Hint for users who can read rollouts but not write them.
const PERMISSION_HINT: &str = "a server-side dry run requires the same permissions as kubectl apply; \
    with read access only, use diff --dry-run=client, or pass the name of an existing rollout to plan or wait";

/// The objects from the files, as the hub would store them.
#[derive(Debug, Default)]
pub(crate) struct AppliedObjects {
    pub rollouts: Vec<ClusterScopeRollout>,
    pub policies: Vec<crds::RolloutPolicy>,
    pub members: Vec<MemberCluster>,
    pub templates: Vec<RolloutAnalysisTemplate>,
    pub strategies: Vec<RolloutStrategy>,
    /// Errors for objects that could not be read or were rejected. As with `kubectl apply`, the other objects are still
    /// processed.
    pub errors: Vec<String>,
    /// Whether an object is the result of a dry run.
    pub has_dry_run: bool,
    /// The objects of other API groups.
    pub others: Vec<Manifest>,
}

impl AppliedObjects {
    /// Adds an object of this project's API group.
    pub fn add(&mut self, object: &ObjectRef, value: Value) -> Result<()> {
        ensure!(value["metadata"].is_object(), "a {} has no metadata; add metadata.name", object.kind);
        let parse_error = || format!("failed to parse {object}");
        match object.kind.as_str() {
            "ClusterScopeRollout" => self.rollouts.push(serde_json::from_value(value).with_context(parse_error)?),
            "RolloutPolicy" => self.policies.push(serde_json::from_value(value).with_context(parse_error)?),
            "MemberCluster" => self.members.push(serde_json::from_value(value).with_context(parse_error)?),
            "RolloutStrategy" => self.strategies.push(serde_json::from_value(value).with_context(parse_error)?),
            "RolloutAnalysisTemplate" => self.templates.push(serde_json::from_value(value).with_context(parse_error)?),
            _ => {}
        }
        Ok(())
    }
}

/// Like [`read_previewed_files`], for files that must have a rollout.
pub(crate) async fn read_files(
    connection: &Connection,
    files: &Files,
    needs_dry_run: impl Fn(&Manifest) -> bool,
) -> Result<AppliedObjects> {
    let applied = read_any_files(connection, files, needs_dry_run).await?;
    ensure!(
        !applied.rollouts.is_empty() || !applied.errors.is_empty(),
        describe_missing("ClusterScopeRollout", &applied)
    );
    Ok(applied)
}

/// Reads files with a rollout or a strategy, and dry-runs the objects in this project's API group that need it. Other
/// objects are ignored.
pub(crate) async fn read_previewed_files(
    connection: &Connection,
    files: &Files,
    needs_dry_run: impl Fn(&Manifest) -> bool,
) -> Result<AppliedObjects> {
    let applied = read_any_files(connection, files, needs_dry_run).await?;
    let is_empty = applied.rollouts.is_empty() && applied.strategies.is_empty() && applied.errors.is_empty();
    ensure!(!is_empty, describe_missing("ClusterScopeRollout or RolloutStrategy", &applied));
    Ok(applied)
}

pub(crate) fn describe_missing(kinds: &str, applied: &AppliedObjects) -> String {
    format!("no {kinds} ({GROUP_PREFIX}v1alpha1) found in the input{}", format_other_objects(&applied.others))
}

async fn read_any_files(
    connection: &Connection,
    files: &Files,
    needs_dry_run: impl Fn(&Manifest) -> bool,
) -> Result<AppliedObjects> {
    let (objects, read_error) = read_objects(connection, files).await?;
    let (rollout_objects, others): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_in_rollout_group);
    let mut applied = AppliedObjects { errors: read_error.into_iter().collect(), others, ..AppliedObjects::default() };
    let dry_runs = stream::iter(&rollout_objects).map(async |object| {
        let output = if needs_dry_run(object) { Some(dry_run(connection, files, object).await) } else { None };
        (object, output)
    });
    let mut dry_runs = dry_runs.buffered(MAX_DRY_RUNS);
    while let Some((object, output)) = dry_runs.next().await {
        applied.has_dry_run |= output.is_some();
        // This prints kubectl's warnings, which keep the order of the files.
        let result = output.map_or_else(|| Ok(object.0.clone()), |output| parse_dry_run(object, &output?));
        let result = match result {
            Ok(result) => result,
            Err(error) => {
                applied.errors.push(format!("{error:#}"));
                continue;
            }
        };
        applied.add(&object.object(), result)?;
    }
    Ok(applied)
}

pub(crate) fn is_in_rollout_group(manifest: &Manifest) -> bool {
    manifest.object().api_version.starts_with(GROUP_PREFIX)
}

fn format_other_objects(other_objects: &[Manifest]) -> String {
    let names = other_objects.iter().take(MAX_LISTED).map(|other| {
        let object = other.object();
        format!("{object} ({})", object.api_version)
    });
    let names: Vec<String> = names.collect();
    if names.is_empty() { String::new() } else { format!("; found {}", names.join(", ")) }
}

/// Returns the objects of all kinds that kubectl reads, and its error output, if any.
///
/// Runs `kubectl patch --local` with an empty patch, which prints the objects without contacting a server.
pub(crate) async fn read_objects(connection: &Connection, files: &Files) -> Result<(Vec<Manifest>, Option<String>)> {
    let mut command = kubectl(connection);
    command.args(["patch", "--local", "--type=merge", "--patch={}", "--output=json"]);
    command.args(files.filename.iter().map(|file| format!("--filename={file}")));
    command.args(files.kustomize.iter().map(|dir| format!("--kustomize={dir}")));
    command.args(files.recursive.then_some("--recursive"));
    let output = command.stdin(Stdio::inherit()).output().await.context(KUBECTL_NOT_FOUND)?;
    let objects = serde_json::Deserializer::from_slice(&output.stdout).into_iter().collect::<Result<_, _>>();
    // kubectl's message mentions the patch, which would confuse the user.
    let read_error = check_output(&output).err().map(|stderr| match stderr.as_str() {
        "no objects passed to patch" => "no objects found in the input".to_owned(),
        _ => stderr,
    });
    Ok((objects.context("failed to parse the objects printed by kubectl")?, read_error))
}

async fn dry_run(connection: &Connection, files: &Files, manifest: &Manifest) -> Result<Output> {
    let mut command = kubectl(connection);
    command.args(["apply", "--dry-run=server", "--validate=strict", "--output=json", "--filename=-"]);
    command.args(files.server_side.then_some("--server-side"));
    command.args(files.force_conflicts.then_some("--force-conflicts"));
    command.args(files.field_manager.iter().map(|manager| format!("--field-manager={manager}")));
    let text = serde_json::to_vec(manifest).context("failed to serialize the object")?;
    let result = tokio::time::timeout(DRY_RUN_TIMEOUT, run_with_input(command, &text)).await;
    result.map_err(|_| anyhow!("the dry run timed out after {}s", DRY_RUN_TIMEOUT.as_secs()))?
}

/// Returns the object as the hub would store it, including defaults and fields retained from the live object.
fn parse_dry_run(manifest: &Manifest, output: &Output) -> Result<Value> {
    match check_output(output) {
        Ok(stdout) => serde_json::from_slice(stdout).context("failed to parse the output of kubectl apply"),
        // Matches RBAC denials. Admission errors are worded differently.
        Err(stderr) if stderr.contains("\" cannot ") && stderr.contains(" resource \"") => {
            bail!("{}\n{PERMISSION_HINT}", rejection::format_rejection(manifest, &stderr))
        }
        Err(stderr) => bail!(rejection::format_rejection(manifest, &stderr)),
    }
}
