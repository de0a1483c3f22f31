//! What a gate skips because no user has asked for it and there is nothing to measure, and how the status says so (rule 96).

use std::collections::{BTreeMap, BTreeSet};

use crds::Verdict;

use super::run::Subject;
use super::series::{Series, format_workload};
use super::verdict::SortedSeries;
use super::{AnalysisRun, TWO_SCRAPES};
use crate::common::{MemberName, Timestamp, format};
use crate::gate::Rule;
use crate::model::{CatchUp, Gaps, Inputs, RolloutState, Run};
use crate::progress::view::RunView;

/// The maximum number of notes in the status, as set by its schema.
const MAX_NOTES: usize = 8;
/// The maximum number of notes that a stage keeps. Every decision writes them.
const MAX_STAGE_NOTES: usize = 3;
/// The maximum length of a note.
const MAX_NOTE_CHARS: usize = 400;

impl Series<'_> {
    /// Returns whether the series may lack data. A cluster that has just joined often has no users yet, whatever the metric.
    pub(super) fn is_implied(&self) -> bool {
        self.metric.is_implied || self.subject == Subject::CatchUp
    }

    /// Returns whether the series is implied and has no data, and nothing shows that it should have.
    ///
    /// A queue worker has no request series. A web server that hangs has none either, but its baseline has.
    pub(super) fn is_skipped(&self) -> bool {
        let Some(latest) = self.latest.filter(|latest| latest.verdict == Verdict::NoData) else { return false };
        let had_data = self.baseline.is_some_and(|baseline| match self.metric.rule {
            Rule::SuccessRate { min_requests, .. } => baseline.requests.total >= f64::from(min_requests),
            _ => true,
        });
        let has_served = had_data || latest.history.passed_at.is_some() || latest.history.finding.lacks_requests();
        self.is_implied() && !has_served && !self.has_failures()
    }

    /// Returns whether a skipped series was still without data at the end of its pause.
    pub(super) fn has_had_time_to_appear(&self, ends_at: Option<Timestamp>, state: &RolloutState) -> bool {
        let previous = self.key.member.as_ref().and_then(|member| state.members.get(member)?.previous());
        let is_installed = self.run.payload.manifests().is_some() && previous.is_some_and(|one| one.revision.is_none());
        let is_new = is_installed || previous.is_some_and(|previous| !previous.healthy);
        // A workload that did not run before has no baseline, and one minute may bring only the first of its scrapes.
        let needs_scrapes = is_new && !self.run.pipeline.stage_at(self.stage).has_own_pause();
        let earliest = if needs_scrapes { self.since + TWO_SCRAPES } else { self.since };
        self.latest.zip(ends_at).is_some_and(|(latest, ends_at)| latest.at >= ends_at.max(earliest))
    }
}

/// Returns what the current pause or soak of a run skips, or its stage if that has no gate.
pub(crate) fn find_gaps(run: &Run, state: &RolloutState, inputs: &Inputs) -> Gaps {
    let mut notes = Vec::from_iter(run.describe_missing_default_gate(run.stage_index).map(str::to_owned));
    let Some(pause) = AnalysisRun::of_pause(run) else { return Gaps { notes, is_total: false } };
    let SortedSeries { judged, skipped } = pause.sort_series(state, inputs);
    let members = pause.measurable_members(state, inputs);
    if members.is_empty() {
        notes.push(format!("requests{} (no cluster has pods)", format::in_stage(run.stage_name())));
    }
    if !pause.gate.alerts.is_empty() && !pause.has_alert_evidence(inputs) {
        notes.push("alerts (the controller has never received one)".to_owned());
    }
    notes.extend(members.keys().find_map(|name| {
        let cause = inputs.report(name)?.1.workload.as_ref()?.untested_config.as_ref()?;
        Some(format!("a part of the release on cluster {name} ({cause})"))
    }));
    notes.extend(describe_skipped(&skipped));
    let notes = notes.iter().take(MAX_STAGE_NOTES).map(|note| format::truncate_middle(note, MAX_NOTE_CHARS)).collect();
    Gaps { notes, is_total: judged.is_empty() && !pause.has_alert_evidence(inputs) }
}

/// Names the workloads and the members whose success rates are skipped, for each cause.
fn describe_skipped(skipped: &[Series<'_>]) -> impl Iterator<Item = String> {
    let mut groups: BTreeMap<_, (BTreeSet<String>, BTreeSet<&MemberName>)> = BTreeMap::new();
    for series in skipped.iter().filter(|series| series.metric.rule.is_success_rate()) {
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
