//! Decides whether missing answers show that requests hang (rule 82).

use super::measurement::Measurement;
use super::reading::WholeWorkload;
use super::requests::count_judged;
use crate::analysis::probe::names::Span;
use crate::analysis::series::state::PodScope;
use crate::common::TimeDelta;
use crate::gate::SeriesHistory;
use crate::gate::baseline::{BASELINE_SECONDS, BaselinePeriod};
use crate::gate::queries::discovery::count_busy_conventions;
use crate::gate::shortfall::{Expected, MIN_RATE, MISSING_SECONDS, OtherCause};
use crate::gate::traffic::{ObservedPods, Responses, TrafficTest};

/// The age up to which a baseline shows what a member should serve, unless its traffic has been followed since.
const CURRENT_FOR: TimeDelta = TimeDelta::from_mins(25);

/// Whether the requests that lack an answer hang.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hang {
    /// The evidence is too weak, or points to another cause.
    Unproven,
    /// They do, unless the answers return within a minute or two.
    Likely,
    Proven,
}

/// Judges a series whose latest `window` lacks answers.
pub(super) fn find_hang(
    measurement: &Measurement<'_>,
    baseline: &BaselinePeriod,
    window: Responses,
    history: &mut SeriesHistory,
) -> Hang {
    let context = measurement.context;
    let hang = match (context.scope, context.pods) {
        (PodScope::Canary, ObservedPods::Canary(share)) => {
            judge_canary(measurement, baseline, share, &mut history.traffic)
        }
        // The pod of a StatefulSet may have handed its role to another.
        (PodScope::Canary, _) => Hang::Unproven,
        (PodScope::Updated | PodScope::Mixed, _) => judge_workload(measurement, baseline, window, &mut history.traffic),
    };
    if context.is_updating() {
        // The search shows in the next measurement whether the new pods have other metric names.
        history.discovery.is_confirmed = false;
        if count_busy_conventions(measurement.results.discovery()) > 1 {
            history.traffic.other_cause = Some(OtherCause::Renamed);
        }
    }
    let traffic = history.traffic;
    // A pod that hangs still exports its counters, so series that vanish later point to the monitoring.
    let is_unscraped = traffic.has_gap && (traffic.has_served || context.fleet.has_gap);
    let may_fail = context.may_fail_by_silence && context.expects_requests && baseline.successful_rate > MIN_RATE;
    if may_fail && traffic.other_cause.is_none() && !is_unscraped { hang } else { Hang::Unproven }
}

/// Compares all pods with the cluster's own past.
fn judge_workload(
    measurement: &Measurement<'_>,
    baseline: &BaselinePeriod,
    window: Responses,
    traffic: &mut TrafficTest,
) -> Hang {
    let fleet = measurement.context.fleet;
    let expected = Expected::new(traffic.usual_rate, window.seconds, baseline);
    let answers = window.answered_by_all();
    if fleet.has_gained(expected, answers) {
        traffic.other_cause = Some(OtherCause::Moved);
    } else if fleet.trend < 1.0 && !expected.with_trend(fleet.trend).is_short(answers) {
        traffic.other_cause = Some(OtherCause::Shared);
    }
    if !expected.is_short(answers) || !expected.has_fallen(answers) || traffic.usual_rate <= MIN_RATE {
        return Hang::Unproven;
    }
    // A canary with other metric names also lowers the count of its workload.
    if measurement.context.scope == PodScope::Mixed && !traffic.has_collapsed(window) {
        return Hang::Unproven;
    }
    // A drain may have begun before the update. Or the old pods hang, and the revision is their fix.
    let earlier = measurement.context.rate_before_update.map(|rate| Expected::new(rate, window.seconds, baseline));
    if !traffic.has_served && earlier.is_some_and(|earlier| !earlier.is_short(answers)) {
        return Hang::Unproven;
    }
    // After a long update, the time of day explains a part of the loss.
    if !traffic.has_served && measurement.at > baseline.at + CURRENT_FOR && !traffic.has_collapsed(window) {
        return Hang::Unproven;
    }
    let has_lasted = measurement.has_two_scrapes() && traffic.missing_seconds(window) >= MISSING_SECONDS;
    if traffic.has_dropped() && has_lasted { Hang::Proven } else { Hang::Likely }
}

/// Asks whether the old pods serve what a canary lacks, which has this `share` of the pods.
fn judge_canary(
    measurement: &Measurement<'_>,
    baseline: &BaselinePeriod,
    share: f64,
    traffic: &mut TrafficTest,
) -> Hang {
    let Some(WholeWorkload { rate, usual_rate }) = read_whole_workload(measurement) else { return Hang::Unproven };
    let fleet = measurement.context.fleet;
    let seconds = TimeDelta::from_secs(measurement.context.all_pods_seconds).as_secs_f64();
    let expected = Expected::new(usual_rate, seconds, baseline);
    // During a long hold, the traffic drifts by more than the share of one pod.
    if measurement.context.all_pods_seconds >= BASELINE_SECONDS || !expected.lacks_share(rate * seconds, share) {
        return Hang::Unproven;
    }
    // A drain also takes requests from the old pods, beyond the canary's share.
    if rate < (1.0 - 2.0 * share) * usual_rate && fleet.has_gained(expected, rate * seconds) {
        traffic.other_cause = Some(OtherCause::Moved);
    } else if !expected.with_trend(fleet.trend).lacks_share(rate * seconds, share) {
        traffic.other_cause = Some(OtherCause::Shared);
    }
    if traffic.has_dropped() && measurement.has_two_scrapes() { Hang::Proven } else { Hang::Unproven }
}

/// Returns the requests to all pods since a canary fell silent, if they were measured.
pub(super) fn read_whole_workload(measurement: &Measurement<'_>) -> Option<WholeWorkload> {
    let context = measurement.context;
    let baseline = context.baseline.filter(|_| matches!(context.pods, ObservedPods::Canary(_)))?;
    let requests = count_judged(measurement, Span::AllPods).ok()?;
    let seconds = TimeDelta::from_secs(context.all_pods_seconds.max(1)).as_secs_f64();
    Some(WholeWorkload {
        rate: requests.total / seconds,
        usual_rate: baseline.successful_rate + baseline.client_error_rate,
    })
}
