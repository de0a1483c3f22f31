//! The files that `kubectl apply` takes. kubectl itself reads them, and the hub says what it would have once they are
//! applied: a reader of our own would take some of them for something else.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use crds::{ClusterScopeRollout, Manifest, MemberCluster};
use serde_json::Value;

use crate::arguments::{Connection, Files};
use crate::kubectl::{MISSING, kubectl, printed, run_with_input};
use crate::refusal;

/// Longest time that kubectl may take to have the hub try one object. Reading has no limit: a person may be typing.
const DEADLINE: Duration = Duration::from_mins(1);
/// Group of our kinds, with the slash that ends it.
const GROUP: &str = "rollout.example.com/";
/// Objects that are named where there is no rollout among them.
const MAX_NAMED: usize = 5;
/// The hint for people who may look at rollouts, and not write them.
const RIGHTS: &str = "a plan of a file needs the rights of kubectl apply, as the hub tries the file; a rollout that is on \
                      the hub can be planned by its name";

/// The objects in files, as the hub would have them once they are applied.
#[derive(Debug, Default)]
pub(crate) struct AppliedObjects {
    pub rollouts: Vec<ClusterScopeRollout>,
    pub members: Vec<MemberCluster>,
    /// The objects that can't be read, or are refused, in words: kubectl apply goes on with all else, too.
    pub refused: Vec<String>,
}

/// Reads the files, and has the hub try each object of ours in them. Objects of other kinds are no part of a plan.
pub(crate) async fn applied(connection: &Connection, files: &Files) -> Result<AppliedObjects> {
    let (objects, unread) = read(connection, files).await?;
    let (ours, others): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_ours);
    let mut applied = AppliedObjects { refused: unread.into_iter().collect(), ..AppliedObjects::default() };
    for object in ours {
        let tried = match attempt(connection, files, &object).await {
            Ok(tried) => tried,
            Err(refusal) => {
                applied.refused.push(format!("{refusal:#}"));
                continue;
            }
        };
        let unreadable = || format!("the hub's answer about {} can't be read", object.object());
        match object.object().kind.as_str() {
            "ClusterScopeRollout" => applied.rollouts.push(serde_json::from_value(tried).with_context(unreadable)?),
            "MemberCluster" => applied.members.push(serde_json::from_value(tried).with_context(unreadable)?),
            _ => {}
        }
    }
    if applied.rollouts.is_empty() && applied.refused.is_empty() {
        bail!("there is no ClusterScopeRollout of {GROUP}v1alpha1{}", named(&others));
    }
    Ok(applied)
}

fn is_ours(manifest: &Manifest) -> bool {
    manifest.object().api_version.starts_with(GROUP)
}

fn named(others: &[Manifest]) -> String {
    let names = others.iter().take(MAX_NAMED).map(|other| {
        let object = other.object();
        format!("{object} of {}", object.api_version)
    });
    let names: Vec<String> = names.collect();
    if names.is_empty() { String::new() } else { format!(", but {}", names.join(", ")) }
}

/// The objects as kubectl reads them, of any kind, and what it can't read. With a patch that changes nothing it prints
/// them without asking a server.
async fn read(connection: &Connection, files: &Files) -> Result<(Vec<Manifest>, Option<String>)> {
    let mut command = kubectl(connection);
    command.args(["patch", "--local", "--type=merge", "--patch={}", "--output=json"]);
    command.args(files.filename.iter().map(|file| format!("--filename={file}")));
    command.args(files.kustomize.iter().map(|folder| format!("--kustomize={folder}")));
    command.args(files.recursive.then_some("--recursive"));
    let output = command.stdin(Stdio::inherit()).output().await.context(MISSING)?;
    let objects = serde_json::Deserializer::from_slice(&output.stdout).into_iter().collect::<Result<_, _>>();
    // kubectl speaks of the patch, of which its user knows nothing.
    let unread = printed(&output).err().map(|words| match words.as_str() {
        "no objects passed to patch" => "there is no object in it, as in a file of comments alone".to_owned(),
        _ => words,
    });
    Ok((objects.context("what kubectl has read can't be read again")?, unread))
}

/// The object as the hub would have it, defaults and what it keeps of the present one included.
async fn attempt(connection: &Connection, files: &Files, manifest: &Manifest) -> Result<Value> {
    let mut command = kubectl(connection);
    command.args(["apply", "--dry-run=server", "--validate=strict", "--output=json", "--filename=-"]);
    command.args(files.server_side.then_some("--server-side"));
    command.args(files.force_conflicts.then_some("--force-conflicts"));
    command.args(files.field_manager.iter().map(|manager| format!("--field-manager={manager}")));
    let text = serde_json::to_vec(manifest).context("failed to write the object as JSON")?;
    let answer = tokio::time::timeout(DEADLINE, run_with_input(command, &text)).await;
    let output = answer.map_err(|_| anyhow!("the hub did not answer within {} s", DEADLINE.as_secs()))??;
    match printed(&output) {
        Ok(printed) => serde_json::from_slice(printed).context("what kubectl has printed can't be read"),
        // As RBAC says it; admission has other words.
        Err(words) if words.contains("\" cannot ") && words.contains(" resource \"") => {
            bail!("{}\n{RIGHTS}", refusal::said(manifest, &words))
        }
        Err(words) => bail!(refusal::said(manifest, &words)),
    }
}
