//! Decides whether a failed success rate rejects the revision, or only rolls back its clusters (rule 92).

use std::collections::{BTreeMap, BTreeSet};

use super::AnalysisRun;
use super::baselines::MIN_REQUESTS;
use super::received_alerts::alert_failure;
use super::run::Subject;
use super::series::{PodScope, Series};
use super::verdict::GateEvaluation;
use crate::common::MemberName;
use crate::model::{Attempt, Inputs, RolloutState, Run};

/// What a failed gate says about the revision.
pub(crate) enum Blame {
    /// The revision is rejected, for this evidence.
    Revision(GateEvaluation),
    /// Only these members roll back, each for its evidence.
    Members {
        failures: BTreeMap<MemberName, String>,
        /// Why the revision is not rejected, as a lowercase fragment.
        doubt: String,
    },
}

/// Returns what is to blame for a gate that has `failed` in a run in progress.
pub(crate) fn assign_blame(failed: GateEvaluation, run: &Run, state: &RolloutState, inputs: &Inputs) -> Blame {
    let can_reject = |stage: usize| !run.has_later_evidence(stage);
    if !run.can_retry_members() || alert_failure(run, Subject::Run, can_reject, state, inputs).is_some() {
        return Blame::Revision(failed);
    }
    let stages = AnalysisRun::of_stages(run);
    let blame =
        stages.iter().filter(|one| can_reject(one.stage)).find_map(|one| blame_in_stage(one, &failed, state, inputs));
    // Missing data can fail a gate although no series has failed.
    blame.unwrap_or(Blame::Revision(failed))
}

/// Returns the blame for the failed series of one stage, if it has any. Other stages are no evidence for it: staging may pass
/// what fails in all of prod.
fn blame_in_stage(
    active: &AnalysisRun<'_>,
    gate: &GateEvaluation,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<Blame> {
    let all_series = active.series(state, inputs);
    let failed: Vec<_> = all_series.iter().filter(|series| series.exceeds_failure_limit()).collect();
    let first = failed.first()?;
    let run = active.run;
    // In a pipeline, v3 may have entered dev after v2 had passed it. It then replaces v2 there before any retry.
    if state.run_in_stage(&run.stage_at(active.stage).name).is_some_and(|later| later.id > run.id) {
        return Some(Blame::Revision(gate.clone()));
    }
    if let Some(series) =
        failed.iter().find(|series| series.rated_member().is_some() && series.attempt.has_failed_once())
    {
        let text = format!("{}, for the second time in this run", series.describe_failure());
        let failed = GateEvaluation::failed(text, series.query_evidence());
        return Some(Blame::Revision(GateEvaluation { is_unattributed: series.has_lost_traffic(), ..failed }));
    }
    let doubt = if first.is_outage_shared(inputs) {
        "clusters without the revision fail too".to_owned()
    } else {
        let has_canary_failed = failed.iter().any(|series| series.scope == PodScope::Canary);
        let Census { updated, below, meeting } = Census::of(active, &all_series, has_canary_failed, state, inputs);
        if 2 * below > updated || meeting == 0 {
            return Some(Blame::Revision(gate.clone()));
        }
        format!("the minimum is met on {meeting} of {updated} updated clusters")
    };
    let mut failures = BTreeMap::new();
    for series in failed {
        let can_undo = |name: &&MemberName| state.members.get(*name).is_some_and(|record| run.can_undo(record));
        // Any other metric rejects the revision, and the message must name that one.
        let Some(member) = series.rated_member().filter(can_undo) else {
            let failed = GateEvaluation::failed(series.describe_failure(), series.query_evidence());
            return Some(Blame::Revision(GateEvaluation { is_unattributed: gate.is_unattributed, ..failed }));
        };
        failures.entry(member.clone()).or_insert_with(|| series.describe_failure());
    }
    Some(Blame::Members { failures, doubt })
}

/// The numbers of a stage's updated clusters, by their latest success rates. Some have too few requests to count either way.
struct Census {
    updated: usize,
    below: usize,
    meeting: usize,
}

impl Census {
    /// `has_canary_failed` is whether canary pods have failed. The requests to old pods then show nothing.
    fn of(
        active: &AnalysisRun<'_>,
        all_series: &[Series<'_>],
        has_canary_failed: bool,
        state: &RolloutState,
        inputs: &Inputs,
    ) -> Self {
        // Members that wait for their retry still count. Otherwise v2 could fail on each new cluster beside one healthy canary.
        let rolled_back = state.members.iter().filter(|(name, record)| {
            matches!(active.run.attempt_of(record), Attempt::RolledBack { .. })
                && inputs.stage_of(active.run, name, Some(record)) == active.stage
        });
        let mut below: BTreeSet<_> = rolled_back.map(|(name, _)| name).collect();
        let mut updated = below.clone();
        let mut measured = BTreeSet::new();
        for series in all_series {
            let Some(member) = series.rated_member() else { continue };
            updated.insert(member);
            let Some(history) = series.latest.map(|latest| &latest.history) else { continue };
            if history.has_failed || history.is_below_minimum {
                below.insert(member);
            }
            let has_requests = history.rate.has_traffic() && history.rate.measured().total >= MIN_REQUESTS;
            if has_requests && !(has_canary_failed && series.scope == PodScope::Mixed) {
                measured.insert(member);
            }
        }
        Self { updated: updated.len(), below: below.len(), meeting: measured.difference(&below).count() }
    }
}
