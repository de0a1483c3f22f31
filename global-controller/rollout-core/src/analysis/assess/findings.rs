//! Collects the findings of a stage's series into the input of the [table](super::table).

use std::collections::BTreeMap;

use crds::Verdict;

use super::table::{PauseResult, StageFindings, UnchangedClusters, UpdatedCluster};
use crate::analysis::series::run::AnalysisRun;
use crate::analysis::series::state::{PodScope, Series};
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::finding::Finding;
use crate::gate::{DataEnd, Requests, Rule};
use crate::model::{Attempt, Inputs, RolloutState};

/// How long canary pods may lack requests in a longer pause. Clients with open connections reach a new pod late.
const CANARY_TRAFFIC_WAIT: TimeDelta = TimeDelta::from_mins(5);

/// Returns the findings of the stage, given its judged series.
pub(super) fn collect_findings(
    active: &AnalysisRun<'_>,
    all_series: &[&Series<'_>],
    unchanged: UnchangedClusters,
    state: &RolloutState,
    inputs: &Inputs,
) -> StageFindings {
    let run = active.run;
    let mut updated: BTreeMap<&MemberName, UpdatedCluster> = BTreeMap::new();
    for series in all_series {
        let Some(member) = series.judged_member() else { continue };
        let finding = match finding_of(active, series, inputs.now) {
            // One pod has few requests at first. Until then, the whole workload shows whether the cluster passes.
            Finding::Pending if series.scope == PodScope::Canary => Finding::Passing,
            finding => finding,
        };
        let pause = pause_result_of(active, series, inputs.now);
        let cluster = updated.entry(member).or_insert(UpdatedCluster { finding, pause, may_retry: false });
        cluster.finding = cluster.finding.max(finding);
        cluster.pause = cluster.pause.max(pause);
        cluster.may_retry |=
            finding == Finding::Failing && !series.is_unreachable() && may_retry(active, member, state);
    }
    StageFindings {
        updated: updated.into_values().collect(),
        rolled_back: rolled_back_members(active, state, inputs).count(),
        meets_pooled_minimum: meets_pooled_minimum(all_series),
        unchanged,
        may_be_fix: run.may_be_fix(),
    }
}

/// Returns the stage's members that wait for their retry.
pub(super) fn rolled_back_members<'s>(
    active: &'s AnalysisRun<'_>,
    state: &'s RolloutState,
    inputs: &'s Inputs,
) -> impl Iterator<Item = &'s MemberName> {
    let rolled_back = state.members.iter().filter(|(name, record)| {
        matches!(active.run.attempt_of(record), Attempt::RolledBack { .. })
            && inputs.stage_of(active.run, name, Some(record)) == active.stage
    });
    rolled_back.map(|(name, _)| name)
}

/// Returns whether a member that fails may roll back alone, and get the revision again (rule 93).
fn may_retry(active: &AnalysisRun<'_>, name: &MemberName, state: &RolloutState) -> bool {
    let run = active.run;
    // In a pipeline, v3 may have entered dev after v2 had passed it. It then replaces v2 there before any retry.
    let is_replaced = state.run_in_stage(&run.stage_at(active.stage).name).is_some_and(|later| later.id > run.id);
    if is_replaced || !run.can_retry_members() {
        return false;
    }
    let Some(record) = state.members.get(name) else { return false };
    // If the step has outgrown the member's pod canary, a retry would expose more pods than have failed.
    run.can_undo(record) && !record.attempt.has_failed_once() && !run.promotes(name, record)
}

/// Returns the finding of a series, given the waivers, the `failureLimit` and the time that missing requests get.
pub(super) fn finding_of(active: &AnalysisRun<'_>, series: &Series<'_>, now: Timestamp) -> Finding {
    let Some(latest) = series.latest else { return Finding::Pending };
    if latest.history.has_failed {
        return Finding::Failing;
    }
    let is_canary = series.scope == PodScope::Canary;
    let at = if series.is_late() { latest.at } else { now };
    // A retry can begin long after the end of the step's pause, so a delayed member has its own (rule 93).
    let is_in_own_pause =
        series.attempt.is_delayed() && at < series.since + active.run.own_pause(active.stage, series.attempt);
    let is_expired = active.is_expired(at) && !is_in_own_pause;
    let finding = match latest.history.finding {
        Finding::Failing => return Finding::Suspect,
        // A user who accepts a loss of traffic has not accepted a loss of data.
        finding if series.is_waived && !series.data_end.is_some_and(DataEnd::is_too_old) => {
            return finding.min(Finding::Pending);
        }
        // A canary needs enough requests for a verdict by the end of its pause (rule 90).
        _ if is_canary && latest.verdict == Verdict::NoData && is_expired => Finding::LostTraffic,
        finding => finding,
    };
    let may_get_requests = is_canary && !is_expired && latest.at < series.since + CANARY_TRAFFIC_WAIT;
    // Missing requests get `maxPause` to return. A slowdown has already had its time to improve.
    if finding.lacks_requests() && (may_get_requests || now < active.grace_ends_at()) {
        Finding::Silent
    } else {
        finding
    }
}

/// Returns whether the end of the pause must wait for a series.
pub(super) fn pause_result_of(active: &AnalysisRun<'_>, series: &Series<'_>, now: Timestamp) -> PauseResult {
    if series.verdict() == Some(Verdict::Pass) && (active.is_outside_pause || series.is_complete(active, now)) {
        return PauseResult::Passed;
    }
    let finding = finding_of(active, series, now);
    if finding > Finding::Suspect || series.verdict() == Some(Verdict::Fail) || series.metric.rule.runs_once() {
        return PauseResult::Open;
    }
    let may_be_left = if series.attempt.is_delayed() {
        // It has a pause of its own, which the stage waits for.
        finding < Finding::Suspect
    } else {
        series.judged_member().is_some() && has_passed_before(active, series, finding, now)
    };
    if may_be_left { PauseResult::PassedBefore } else { PauseResult::Open }
}

fn has_passed_before(active: &AnalysisRun<'_>, series: &Series<'_>, finding: Finding, now: Timestamp) -> bool {
    let is_duration = series.metric.rule.max_slowdown().is_some();
    // The stage has succeeded, so its members have passed or did not need to.
    if active.is_outside_pause {
        return !(is_duration && finding == Finding::Suspect);
    }
    let Some(latest) = series.latest else { return false };
    // Only recent requests can be statistically undecided.
    let has_counted = latest.has_counted() && finding != Finding::Pending;
    let is_behind = series.data_end.is_some() && active.ends_at.is_none_or(|ends_at| latest.at < ends_at);
    if !has_counted || is_behind || series.is_too_old(latest, now) {
        return false;
    }
    if latest.history.passed_pause == Some(active.id.started_at) {
        return true;
    }
    // No later pause would catch a fault that began after the member's pass, so the last one waits until it is decided.
    if active.run.is_last_pause() {
        return false;
    }
    if is_duration {
        // A spike on a cluster that was fast after its update.
        return finding <= Finding::Undecided && latest.history.has_met_baseline;
    }
    // A pod canary may have passed with a handful of requests.
    latest.history.passed_pause.is_some() && series.scope == PodScope::Updated
}

/// Returns whether each workload meets its minimum on all updated members together.
fn meets_pooled_minimum(all_series: &[&Series<'_>]) -> bool {
    let mut pools = BTreeMap::new();
    for series in all_series.iter().filter(|series| series.judged_member().is_some()) {
        let (Rule::SuccessRate { minimum, .. }, Some(latest)) = (&series.metric.rule, series.latest) else { continue };
        let (_, requests) = pools.entry(series.key.across_members()).or_insert((minimum, Requests::default()));
        *requests = requests.plus(latest.history.rate.measured());
    }
    pools.values().all(|(minimum, requests)| !requests.exceeds(1.0 - minimum.ratio()))
}
