//! The `VERSION` column, which leads with what the clusters run after a rollback or during an early hold (rule 81).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crds::{Phase, Revision, version_of_images, version_of_workload};

use crate::common::MemberName;
use crate::model::{Inputs, RolloutState, Run, RunPhase};

/// Returns `status.versionSummary`.
pub(super) fn summarize_version(run: &Run, phase: Phase, state: &RolloutState, inputs: &Inputs) -> String {
    let version = run.payload.info.version.as_str();
    let name = if version.is_empty() { run.revision.short() } else { version };
    // If v2 holds before its first change, every cluster still runs v1, so the column reads "v1 (v2 held)".
    let is_held = matches!(phase, Phase::Holding | Phase::Paused)
        && run.is_progressing()
        && state.members.iter().all(|(_, record)| record.content.revision() != Some(&run.revision));
    if run.phase != RunPhase::RolledBack && !is_held {
        return name.to_owned();
    }
    let mut counts = BTreeMap::<String, usize>::new();
    for (member, record) in state.members.iter() {
        let running = match record.content.revision() {
            Some(revision) => Some(name_revision(revision, state)),
            None => find_reported_version(run, member, inputs),
        };
        if let Some(running) = running {
            *counts.entry(running).or_default() += 1;
        }
    }
    let Some((running, _)) = counts.iter().min_by_key(|(_, count)| Reverse(**count)) else {
        return if is_held { name.to_owned() } else { format!("previous state ({name} rolled back)") };
    };
    let others = if counts.len() > 1 { " and others" } else { "" };
    // The first revision can have the version that ran before it.
    let rejected = if running == name { run.revision.short() } else { name };
    let outcome = if is_held { "held" } else { "rolled back" };
    format!("{running}{others} ({rejected} {outcome})")
}

/// Returns the version of a revision, or else its short hash.
fn name_revision(revision: &Revision, state: &RolloutState) -> String {
    let run = state.runs.iter().rfind(|run| run.revision == *revision);
    let version = run.map(|run| run.payload.info.version.as_str()).filter(|version| !version.is_empty());
    version.unwrap_or(revision.short()).to_owned()
}

/// Returns the version of the containers that the run sets, or else the tag of the first workload.
fn find_reported_version(run: &Run, member: &MemberName, inputs: &Inputs) -> Option<String> {
    let observed = inputs.reports.get(member)?.workload.as_ref()?;
    match run.payload.workload() {
        Some(workload) => version_of_workload(
            &workload.name,
            observed.images.iter().filter(|(name, _)| workload.images.contains_key(*name)),
        ),
        None => version_of_images(observed.workloads.first()?.images.first().map(String::as_str)),
    }
}
