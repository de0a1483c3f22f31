//! Lists all measurements that are due for a rollout, and the facts that it no longer needs.

use std::collections::BTreeMap;

use super::cancel::add_cancellations;
use super::missing_answers::{Fleet, list_fleet_traffic};
use super::request::DueMeasurements;
use super::schedule::add_series;
use super::{late_members, preflight, recheck, unchanged};
use crate::analysis::series::list::{list_series, list_unreachable_series, list_updating_series};
use crate::analysis::series::run::AnalysisRun;
use crate::analysis::series::unchanged::UnchangedSample;
use crate::analysis::sources::missing_source_in_run;
use crate::gate::{Evidence, FactKey, GateId, PreflightKey, SeriesKey, View};
use crate::model::{Inputs, RolloutState, Run};
use crate::progress::tally::Tally;
use crate::progress::view::RolloutView;

/// The facts that the active gates of a rollout use.
#[derive(Default)]
struct InUse {
    /// The analysis of each run that is measured.
    analyses: Vec<GateId>,
    /// The gate of each series that is measured.
    series: BTreeMap<SeriesKey, GateId>,
    /// The baselines of the unchanged clusters.
    baselines: Vec<PreflightKey>,
}

/// Returns the measurements that are due now, and when the next one is due.
///
/// Measuring continues while the rollout is paused, its spec is invalid or the hub watch is stale, so that stopping a
/// rollout never disables its gate.
pub fn measurements_due(state: &RolloutState, inputs: &Inputs) -> DueMeasurements {
    let mut due = DueMeasurements::default();
    // A deleted rollout makes no further progress.
    let Some(latest) = state.run().filter(|_| !state.header.deleting) else { return due };
    let inputs = &inputs.not_before(state.header.decided_at);
    let mut in_use = InUse::default();
    for run in state.measured_runs() {
        add_gates(run, state, inputs, &mut in_use, &mut due);
    }
    due.next_series_at = due.next_at;
    // A run without a gate so far may still continue these series, and a rollback must not wait for the deletions.
    if !in_use.analyses.is_empty() || state.runs.iter().all(Run::is_finished) {
        due.obsolete = list_obsolete(&in_use, latest, state, inputs);
    }
    add_preflights(state, inputs, &mut due);
    recheck::add_due(latest, state, inputs, &mut due);
    add_cancellations(state, &in_use.series, inputs, &mut due);
    due
}

/// Adds the series of all stages of a run, and those of its unchanged clusters.
fn add_gates(run: &Run, state: &RolloutState, inputs: &Inputs, in_use: &mut InUse, due: &mut DueMeasurements) {
    let stages = AnalysisRun::of_stages(run);
    if stages.is_empty() {
        return;
    }
    let sample = UnchangedSample::of(run, state, inputs);
    for active in &stages {
        let updated = list_series(active, state, inputs);
        let updating = list_updating_series(active, state, inputs);
        let traffic = list_fleet_traffic([&updated, &updating], &sample);
        let fleet = Fleet { unchanged: &sample.members, traffic };
        // Clusters that may be down must not change how the others are judged, so the sets are measured apart.
        for all_series in [updated, updating, list_unreachable_series(active, state, inputs)] {
            add_series(active, all_series, &fleet, state, inputs, &mut in_use.series, due);
        }
    }
    in_use.series.extend(unchanged::add_due(&sample, due).into_iter().map(|key| (key, run.analysis_id())));
    in_use.baselines.extend(sample.members.iter().map(|member| sample.preflight_key(member)));
    in_use.analyses.push(run.analysis_id());
}

fn add_preflights(state: &RolloutState, inputs: &Inputs, due: &mut DueMeasurements) {
    if inputs.desired.rollout().is_none_or(|rollout| rollout.paused) {
        return;
    }
    // A tally reads every member, so it is built only once a run needs it.
    let mut tally = None;
    for run in state.measured_runs().filter(|run| missing_source_in_run(run, &inputs.gates).is_none()) {
        if tally.is_none() && !state.has_waiting_members() {
            return;
        }
        let tally = tally.get_or_insert_with(|| Tally::of(state, inputs));
        let view = RolloutView::new(state, inputs, tally).of(run);
        preflight::add_due(view, due);
        late_members::add_due(view, due);
    }
}

fn list_obsolete(in_use: &InUse, latest: &Run, state: &RolloutState, inputs: &Inputs) -> Vec<FactKey> {
    let Evidence { series, preflights, data_ends, images } = &inputs.evidence;
    let has_recheck = latest.recheck().is_some();
    let awaits_retry = |key: &SeriesKey| {
        let record = key.member.as_ref().and_then(|member| state.members.get(member));
        !in_use.analyses.is_empty() && record.is_some_and(|record| record.attempt.waiting_since().is_some())
    };
    let series = series.iter().filter(|(key, sample)| match key.view {
        View::Updated => !in_use.analyses.contains(&sample.history.analysis) && !in_use.series.contains_key(key),
        // The failed sample says why its member waits for a retry.
        View::Updating if sample.history.has_failed && awaits_retry(key) => false,
        View::Updating | View::Unreachable | View::Unchanged(_) => !in_use.series.contains_key(key),
        View::Recheck => !has_recheck,
    });
    let preflights = preflights.iter().filter(|(key, preflight)| match key.unchanged_in {
        Some(_) => !in_use.baselines.contains(key),
        // The status shows the warnings of a preflight until the next run.
        None if preflight.baselines.is_empty() => {
            state.live_runs().chain([latest]).all(|run| run.number != preflight.gate.run)
        }
        // The next run may need the baselines. A new leader may not have listed the members yet.
        None => !inputs.members.contains_key(&key.member) && !state.members.contains_key(&key.member),
    });
    let is_idle = in_use.analyses.is_empty() && !has_recheck;
    let data_ends = data_ends.iter().filter(|(_, data)| is_idle || data.is_obsolete(inputs.now));
    // A member with a record reports its images itself.
    let images = images.keys().filter(|member| state.members.contains_key(*member));

    let mut keys: Vec<_> = series.map(|(key, _)| FactKey::Series(key.clone())).collect();
    keys.extend(preflights.map(|(key, _)| FactKey::Preflight(key.clone())));
    keys.extend(data_ends.map(|(key, _)| FactKey::DataEnd(key.clone())));
    keys.extend(images.cloned().map(FactKey::Images));
    keys
}

/// Returns whether metrics are currently being measured, by a gate or its preflight.
pub fn is_measured(state: &RolloutState) -> bool {
    state.run().is_some_and(|run| run.recheck().is_some())
        || state.measured_runs().any(|run| {
            !AnalysisRun::of_stages(run).is_empty() || (run.gating.gate.is_some() && state.has_waiting_members())
        })
}

/// Returns whether a rollout that is not measured has facts to delete or checks to cancel. What remains afterward are the
/// baselines, and the images of the members that no run has reached.
pub fn needs_cleanup(state: &RolloutState, evidence: &Evidence) -> bool {
    let Evidence { series, preflights, data_ends, images } = evidence;
    if !state.runs.iter().all(Run::is_finished) {
        return series.values().any(|sample| sample.check.is_some());
    }
    !series.is_empty()
        || !data_ends.is_empty()
        || preflights.keys().any(|key| key.unchanged_in.is_some())
        || images.keys().any(|member| state.members.contains_key(member))
}
