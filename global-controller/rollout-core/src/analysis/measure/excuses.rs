//! Everything that keeps a success rate or a duration beyond its limit from failing.
//!
//! [`Excuse`] lists the other causes that one measurement can point to. The remaining cases are these:
//!
//! | Kind | Case | Code |
//! |---|---|---|
//! | No evidence | Chance or the unspent error budget explains the errors, or there are too few requests | `RateTest` |
//! | | The query fails, the instrumentation has changed, or only the errors are scraped yet | `errors.rs` |
//! | | The duration has no baseline or no timed requests, rose by under 5 ms, or an hour after the update | `duration.rs`, `series/list.rs` |
//! | | Requests go unanswered or are redirected about as often as before the update | `UsualShares` |
//! | | Client errors come on top of the usual traffic, or the traffic declines gradually | `TrafficTest` |
//! | | A pod canary is too quiet for anything but a gross fault | `pod_canary.rs` |
//! | | A promotion, a retry or an edit has replaced the pods or the gate, which discards the evidence | `continue_history` in `series.rs` |
//! | | The hub has repeated a failed pair of custom queries, and they passed | `is_failed_rate` in `requests.rs` |
//! | Not this revision | The pods drain, and belong to another revision | `probe/revision_pods.rs` |
//! | | The pods beside a canary were as slow or as idle just before it | `pod_canary.rs` |
//! | | The traffic beside a canary has only dipped, or its series have a gap | `traffic.rs` |
//! | | Answers are missing, but the traffic is thin or varies as much, or other clusters have gained or lost as many | `hang.rs` |
//! | | A fleet-wide rate also measures a later revision | `Series::is_ambiguous` |
//! | | The member is unreachable, and may be going down | `assess/unreachable.rs` |
//! | Not measured | The member is unhealthy, scaled to zero, or silent and cordoned, or the workload is idle beside a busy one | `assess/sort.rs` |
//! | | No user has asked for the metric, and the workload has too few requests, also before its update | `assess/sort.rs` |
//! | Only reported | A later stage has passed a pause | `Run::has_later_evidence` |
//! | | A rollback window has nothing to return to | `assess/window.rs` |
//! | | The store is not trusted after a loss | `decide/judge.rs` |
//! | A user's choice | `initialDelay`, `failureLimit`, `maxPause`, `maxSlowdown`, `resume`, or `retry` after missing answers | `AnalysisSchedule`, `Waivers` |
//! | | `defaultGate: false`, `timerOnly` or `rollback.mode: Manual` | `series/run.rs`, `decide/judge.rs` |
//!
//! What a failure then does is up to `assess/table.rs`. `assess/findings.rs` says which undecided clusters a step leaves behind.

use super::measurement::Measurement;
use crate::analysis::probe::names::QueryName;
use crate::analysis::probe::request::SeriesContext;
use crate::analysis::series::state::PodScope;
use crate::common::TimeDelta;
use crate::gate::baseline::{DurationMeasurement, Slowness};
use crate::gate::traffic::ObservedPods;
use crate::gate::{Requests, SeriesHistory, wilson};

/// How many times the error rate of the old pods, or of the baseline, a series may have from the same cause. Pods are
/// scraped at different times, so one of them can show more of an outage that has just begun.
const SHARED_ERROR_FACTOR: f64 = 2.0;
/// The share of the updated clusters that can have a spike in their duration at the same time by chance.
const ROUTINE_SLOW_SHARE: f64 = 0.2;
/// The most errors per second that the probes of a pod may get before it is ready. The gate cannot recognize all probes.
const PROBES_PER_SECOND: f64 = 0.55;

/// Why a measurement that is beyond its limit does not fail.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Excuse {
    /// The old pods beside a canary have these errors too. The series of the whole workload still fails (rule 90).
    OldPodsFailToo(Requests),
    /// The pods had these errors before their canary started. Old pods that fail must not stop their own fix (rule 90).
    FailedBeforeCanary(Requests),
    /// The member has passed and nothing waits for it, and the errors may be a short burst (rule 83).
    Burst,
    /// The member is still being updated, and the errors may be those of pods that start or stop (rule 23).
    StillUpdating,
    /// The duration is within its limit, but was above it a moment ago.
    Recovering,
    /// The member has been slow since its update, and may still be warming up for this long.
    WarmUp(TimeDelta),
    /// The member was fast after its update, and may have a spike for this much longer.
    Spike(TimeDelta),
    /// The same, below three times the baseline and on few clusters. A large fleet always has such spikes, so they pass a pause.
    RoutineSpike,
    /// The old pods beside a canary are slower too. The series of the whole workload still fails.
    OldPodsAreSlowToo,
    /// The baseline was over an hour old at the update, and no unchanged cluster shows what the time of day does.
    OldBaseline,
    /// Clusters without the revision are slower too. Like the next three, this excuses three times the baseline only in a
    /// rollback window.
    UnchangedAreSlowToo,
    /// The slowdown began after the member had passed, and no cluster without the revision is left to compare with.
    BeganAfterPass,
    /// Fewer than half of the updated clusters are slow.
    MostAreNotSlow,
    /// The member was fast after its update, and is the only one that is slow now.
    NoOtherIsSlow,
}

/// Returns why the errors in a `window` are not counted. `budget` is the share of requests that may fail.
pub(crate) fn excuse_errors(
    window: Requests,
    old_pods: Option<Requests>,
    budget: f64,
    context: &SeriesContext,
    history: &SeriesHistory,
) -> Option<Excuse> {
    if !window.exceeds(budget) {
        return None;
    }
    let (_, highest_success_rate) = wilson::interval(window.total - window.failed, window.total);
    let least_error_rate = 1.0 - highest_success_rate;
    if let Some(old) = old_pods.filter(|old| old.exceeds(budget))
        && least_error_rate <= SHARED_ERROR_FACTOR * (1.0 - old.success_rate())
    {
        return Some(Excuse::OldPodsFailToo(old));
    }
    // Once the earlier errors have stopped, they explain no new ones.
    let before = find_earlier_errors(context, budget).filter(|_| !history.has_met_baseline)?;
    let earlier_rate = 1.0 - before.success_rate();
    // If 60% failed before, a total outage must still count as worse.
    let limit = (SHARED_ERROR_FACTOR * earlier_rate).min(earlier_rate.midpoint(1.0));
    (least_error_rate <= limit).then_some(Excuse::FailedBeforeCanary(before))
}

/// Returns the requests of a series' pods before their canary, if they clearly missed the minimum.
fn find_earlier_errors(context: &SeriesContext, budget: f64) -> Option<Requests> {
    // The canary of a Deployment has no past of its own.
    if (context.scope == PodScope::Updated && !context.is_updating()) || matches!(context.pods, ObservedPods::Canary(_))
    {
        return None;
    }
    let baseline = context.baseline.map(|baseline| baseline.requests);
    let before = context.before_update.or(baseline).filter(|before| before.exceeds(budget))?;
    baseline.into_iter().chain([before]).any(|one| one.clearly_exceeds(budget)).then_some(before)
}

/// Returns why a failed test of the success rate does not count. `recent` is the later part of the `window`.
pub(crate) fn excuse_failed_test(
    window: Requests,
    recent: Requests,
    measurement: &Measurement<'_>,
    history: &mut SeriesHistory,
) -> Option<Excuse> {
    let Measurement { context, results, at, .. } = *measurement;
    let is_outage = history.rate.is_outage(window, recent);
    if context.is_updating() {
        let exceeds_probes = results.number(QueryName::WorstPod).is_some_and(|rate| rate > PROBES_PER_SECOND);
        return (!is_outage || !exceeds_probes).then_some(Excuse::StillUpdating);
    }
    (context.has_passed && history.bursts.excuses(at) && !is_outage).then_some(Excuse::Burst)
}

/// Returns why a member that is slow does not fail (rule 82).
pub(crate) fn excuse_slowness(
    measured: &DurationMeasurement,
    slowness: Slowness,
    context: &SeriesContext,
    was_fast: bool,
) -> Option<Excuse> {
    let has_comparison = measured.control_slowdown.is_some();
    let is_rare = f64::from(context.slow_members) <= ROUTINE_SLOW_SHARE * f64::from(context.timed_members);
    // If one of 50 clusters was fast after its update and is briefly twice as slow, it passes. In a large fleet, some cluster
    // is always slow.
    if was_fast && is_rare && !slowness.is_persistent && !measured.is_severe() && !context.is_unchanged() {
        return Some(Excuse::RoutineSpike);
    }
    if !measured.is_slow() {
        return Some(Excuse::Recovering);
    }
    if measured.is_shared() && context.scope == PodScope::Canary {
        return Some(Excuse::OldPodsAreSlowToo);
    }
    // If the baseline is from the night and the update comes at noon, the load may explain the slowdown. Only unchanged
    // clusters that are still fast rule that out.
    if context.is_baseline_stale && (!has_comparison || measured.is_shared()) {
        return Some(Excuse::OldBaseline);
    }
    // If prod stays five times slower during a run, it fails whatever the other clusters do. No excuse below applies.
    if slowness.stays_severe(measured) && !context.is_in_window() {
        return None;
    }
    if measured.is_shared() {
        return Some(Excuse::UnchangedAreSlowToo);
    }
    if slowness.is_late && !has_comparison {
        return Some(Excuse::BeganAfterPass);
    }
    if let Some(remaining) = slowness.tolerated_for(measured) {
        return Some(if was_fast { Excuse::Spike(remaining) } else { Excuse::WarmUp(remaining) });
    }
    if 2 * context.slow_members < context.timed_members {
        return Some(Excuse::MostAreNotSlow);
    }
    (was_fast && context.slow_members == 1 && !context.is_in_window()).then_some(Excuse::NoOtherIsSlow)
}
