//! Notices requests that are missing, or that get client errors instead of an answer (rule 82).

use crds::Verdict;

use super::measurement::Measurement;
use super::reading::{ErrorReading, Shortfall, TrafficReading};
use crate::analysis::probe::names::{QueryName, Span};
use crate::analysis::series::state::PodScope;
use crate::common::TimeDelta;
use crate::gate::baseline::{COLLAPSE_PERIOD, Responses, SIGNIFICANT_REQUESTS, Strictness, TrafficFinding};
use crate::gate::finding::Finding;
use crate::gate::{Requests, SeriesHistory};

/// The time after an update at which a window no longer has the requests that the old pods served while they drained.
const SERVED_AFTER: TimeDelta = TimeDelta::from_mins(3);

/// Returns a finding if a whole window has no request, although some are expected. A request that hangs is never counted.
pub(super) fn find_silence(
    measurement: &Measurement<'_>,
    history: &mut SeriesHistory,
    window: Requests,
    errors: ErrorReading,
) -> Option<Finding> {
    let Measurement { metric, context, at, .. } = *measurement;
    if window.total > 0.0 || !measurement.has_full_window() || errors.verdict() != Verdict::NoData {
        history.silent_since = None;
        return None;
    }
    let full_window = metric.schedule.rate_window();
    let since = *history.silent_since.get_or_insert(at);
    let recent_rate = history.rate.last_usual_total().map(|total| total / full_window.as_secs_f64());
    // If the baseline is from noon and the update at night, the silence did not come with the update.
    let baseline = context.baseline.filter(|_| !context.is_baseline_stale);
    let rate = recent_rate.or(baseline.map(|baseline| baseline.request_rate() * context.pods.share()))?;
    let expected = rate * (at - since + full_window).as_secs_f64();
    if !context.expects_requests || expected < SIGNIFICANT_REQUESTS {
        return None;
    }
    Some(match errors {
        _ if at < since + COLLAPSE_PERIOD => Finding::Silent,
        ErrorReading::NoSeries => Finding::NoData,
        _ => Finding::LostTraffic,
    })
}

/// Compares the successful requests with the usual ones. Returns `None` unless they are missing or unknown.
pub(super) fn read_traffic(
    measurement: &Measurement<'_>,
    history: &mut SeriesHistory,
    window: Requests,
) -> Option<TrafficReading> {
    let Measurement { metric, context, results, age, .. } = *measurement;
    let baseline = context.baseline.as_ref()?;
    let successful = results.get(QueryName::Successful(Span::Window))?;
    if let Err(reason) = successful.values() {
        let has_dropped = history.traffic.finding == TrafficFinding::Dropped;
        return Some(TrafficReading { finding: Finding::Pending, has_dropped, shortfall: Err(reason.to_owned()) });
    }
    // A shorter window may have only one scrape, and is then empty too. If that counted toward a collapse, one more
    // missing scrape at the end of the first full window would complete it.
    let has_full_window = measurement.has_full_window();
    if !has_full_window && successful.first_number().is_none() && window.total <= 0.0 {
        return None;
    }
    history.traffic.has_gap |= has_full_window && successful.first_number().is_none();
    let successful = successful.first_number().unwrap_or(0.0);
    let seconds = measurement.window().max(TimeDelta::from_secs(1)).as_secs_f64();
    let client_errors = (window.total - window.failed - successful).max(0.0);
    let responses = Responses { seconds, total: window.total, successful, client_errors };
    // If the baseline is from noon and the update at night, a drop did not come with the update.
    history.traffic.has_served |= context.is_baseline_stale;
    let new_seconds = seconds.min(f64::from(metric.schedule.interval_seconds));
    let strictness = if context.has_passed || context.is_baseline_stale {
        Strictness::Lenient
    } else if context.is_unchanged() {
        Strictness::Unchanged
    } else {
        Strictness::Updated
    };
    history.traffic.observe(responses, new_seconds, baseline, context.pods, strictness);
    // A few long-lived connections may be all that a quiet service has. Client errors still count.
    if context.is_quiet && context.scope == PodScope::Canary && client_errors <= successful {
        history.traffic.finding = TrafficFinding::Usual;
        return None;
    }
    history.traffic.has_served |= history.traffic.finding == TrafficFinding::Usual && age >= SERVED_AFTER;
    let has_new_client_errors = baseline.has_fewer_client_errors_than(client_errors, window.total);
    // A dip beside a scanner also counts as a drop, but most users are still served.
    let is_dip = has_new_client_errors && successful > history.traffic.usual_rate * seconds / 2.0;
    let is_beside_canary = context.scope == PodScope::Mixed && !is_dip;
    let finding = match history.traffic.finding {
        TrafficFinding::Refused => Finding::Failing,
        TrafficFinding::Usual => return None,
        TrafficFinding::Doubtful | TrafficFinding::Dropped if !context.may_hold => return None,
        // A revision can rename its own metrics, but not those of the old pods. Either their requests hang, or the users
        // were moved away, and removing the canary is the cheapest way to find out.
        TrafficFinding::Dropped if is_beside_canary && has_full_window && !history.traffic.has_gap => Finding::Failing,
        TrafficFinding::Dropped if context.is_unchanged() && history.traffic.has_gap => Finding::NoData,
        TrafficFinding::Dropped => Finding::LostTraffic,
        TrafficFinding::Doubtful if has_new_client_errors => Finding::Suspect,
        TrafficFinding::Doubtful => Finding::Pending,
    };
    let usual_rate = history.traffic.usual_rate * context.pods.share();
    let has_dropped = history.traffic.finding == TrafficFinding::Dropped;
    Some(TrafficReading {
        finding,
        has_dropped,
        shortfall: Ok(Shortfall { responses, usual_rate, has_new_client_errors }),
    })
}
