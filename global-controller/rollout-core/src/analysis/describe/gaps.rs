//! The notes about what a gate has not measured (rule 96).

use std::collections::{BTreeMap, BTreeSet};

use super::series::format_workload;
use crate::analysis::assess::gaps::Unmeasured;
use crate::analysis::series::state::Series;
use crate::common::{MemberName, format};
use crate::model::{CatchUp, Gaps, Run};
use crate::progress::view::RunView;

/// The maximum number of notes in the status, as set by its schema.
const MAX_NOTES: usize = 8;
/// The maximum number of notes that a stage keeps. Every decision writes them.
const MAX_STAGE_NOTES: usize = 3;
/// The maximum length of a note.
const MAX_NOTE_CHARS: usize = 400;

/// Describes what the current `pause` or soak of a run skips, or its stage if that has no gate.
pub(crate) fn describe_gaps(run: &Run, pause: Option<Unmeasured<'_>>) -> Gaps {
    let mut notes = Vec::from_iter(run.describe_missing_default_gate(run.stage_index).map(str::to_owned));
    let Some(Unmeasured { has_no_members, untested, rates, is_total }) = pause else {
        return Gaps { notes, is_total: false };
    };
    if has_no_members {
        notes.push(format!("requests{} (no cluster has pods)", format::in_stage(run.stage_name())));
    }
    notes.extend(untested.map(|(name, cause)| format!("a part of the release on cluster {name} ({cause})")));
    notes.extend(describe_skipped(&rates));
    let notes = notes.iter().take(MAX_STAGE_NOTES).map(|note| format::truncate_middle(note, MAX_NOTE_CHARS)).collect();
    Gaps { notes, is_total }
}

/// Names the workloads and the members whose success rates are skipped, for each cause.
fn describe_skipped(skipped: &[Series<'_>]) -> impl Iterator<Item = String> {
    let mut groups: BTreeMap<_, (BTreeSet<String>, BTreeSet<&MemberName>)> = BTreeMap::new();
    for series in skipped {
        let check =
            if series.metric.rule.ignores_server_errors() { "client errors and traffic of" } else { "requests to" };
        let is_absent = series.latest.is_some_and(|latest| latest.total_is_empty);
        let cause = if is_absent { "no request series" } else { "too few requests" };
        let (workloads, members) = groups.entry((check, cause)).or_default();
        workloads
            .insert(series.workload.as_ref().map_or_else(|| format::workload(&series.run.payload), format_workload));
        members.extend(series.key.member.as_ref());
    }
    groups.into_iter().map(|((check, cause), (workloads, members))| {
        let clusters = format::named_clusters(&Vec::from_iter(&members));
        let location = if members.is_empty() { String::new() } else { format!(" on {clusters}") };
        format!("{check} {} ({cause}){location}", format::list(&Vec::from_iter(workloads)))
    })
}

/// Returns `status.unmeasured` for the accepted run.
pub(crate) fn list_gaps(view: RunView<'_>) -> Vec<String> {
    let late: Vec<&MemberName> = view.catching_up(CatchUp::Unmeasured).collect();
    let late = (!late.is_empty()).then(|| {
        let note = format!("the catch-up of {} (no requests to judge)", format::named_clusters(&late));
        format::truncate_middle(&note, MAX_NOTE_CHARS)
    });
    let passed = view.run.stages.iter().filter(|stage| stage.has_passed());
    let mut seen = BTreeSet::new();
    let notes = passed.flat_map(|stage| &stage.gaps.notes).filter(|note| seen.insert(*note)).cloned();
    late.into_iter().chain(notes).take(MAX_NOTES).collect()
}
