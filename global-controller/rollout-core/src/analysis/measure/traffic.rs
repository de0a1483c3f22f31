//! Notices requests that are missing, or that get client errors instead of an answer (rule 82).

use crds::Verdict;

use super::hang::{Hang, find_hang, read_whole_workload};
use super::measurement::Measurement;
use super::reading::{ErrorReading, Shortfall, Silence, TrafficReading};
use super::requests::count_judged;
use crate::analysis::probe::names::{QueryName, Span};
use crate::analysis::series::state::PodScope;
use crate::common::TimeDelta;
use crate::gate::baseline::COMPARABLE_FOR;
use crate::gate::finding::Finding;
use crate::gate::shortfall::OtherCause;
use crate::gate::traffic::{COLLAPSE_PERIOD, Responses, SIGNIFICANT_REQUESTS, Strictness, TrafficFinding, TrafficTest};
use crate::gate::usual_shares::count_unusual;
use crate::gate::{Requests, SeriesHistory};

/// The time after an update at which a window no longer has the requests that the old pods served while they drained.
const SERVED_AFTER: TimeDelta = TimeDelta::from_mins(3);

/// Returns a finding if a whole window has no request, although some are expected. A request that hangs is never counted.
pub(super) fn find_silence(
    measurement: &Measurement<'_>,
    history: &mut SeriesHistory,
    window: Requests,
    errors: ErrorReading,
) -> Option<Silence> {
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
    let period = at - since + full_window;
    let expected = rate * period.as_secs_f64();
    if !context.expects_requests || expected < SIGNIFICANT_REQUESTS {
        return None;
    }
    let finding = match errors {
        _ if at < since + COLLAPSE_PERIOD => Finding::Silent,
        ErrorReading::NoSeries => Finding::NoData,
        _ => Finding::LostTraffic,
    };
    Some(Silence { finding, expected, seconds: period.as_secs() })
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
        let has_dropped = history.traffic.has_dropped();
        return Some(TrafficReading { finding: Finding::Pending, has_dropped, shortfall: Err(reason.to_owned()) });
    }
    // A shorter window may have only one scrape, and is then empty too. If that counted toward a collapse, one more
    // missing scrape at the end of the first full window would complete it.
    let has_full_window = measurement.has_full_window();
    if !has_full_window && successful.first_number().is_none() && window.total <= 0.0 {
        return None;
    }
    // While too few pods are available, nothing is expected of them.
    if context.is_updating() && !context.may_fail_by_silence {
        history.traffic = TrafficTest::default();
        return None;
    }
    history.traffic.has_gap |= has_full_window && successful.first_number().is_none();
    let (responses, redirects) = count_responses(measurement, window, successful.first_number().unwrap_or(0.0));
    // If the baseline is from noon and the update at night, a drop did not come with the update.
    history.traffic.has_served |= context.is_baseline_stale;
    let new_seconds = responses.seconds.min(f64::from(metric.schedule.interval_seconds));
    let strictness = find_strictness(measurement);
    history.traffic.observe(responses, new_seconds, baseline, context.pods, strictness);
    history.traffic.latest_rate = has_full_window.then(|| responses.answered_by_all() / responses.seconds);
    // A few long-lived connections may be all that a quiet service has. Client errors still count.
    if context.is_quiet && context.scope == PodScope::Canary && responses.client_errors <= responses.successful {
        history.traffic.finding = TrafficFinding::Usual;
        return None;
    }
    if history.traffic.finding == TrafficFinding::Usual {
        history.traffic.has_served |= age >= SERVED_AFTER && !context.is_updating();
        return None;
    }
    let has_new_client_errors = baseline.has_fewer_client_errors_than(responses.client_errors, window.total);
    let hang = if strictness >= Strictness::Updated {
        find_hang(measurement, baseline, responses, history)
    } else {
        Hang::Unproven
    };
    let finding = judge_traffic(measurement, responses, has_new_client_errors, hang, &mut history.traffic)?;
    let shortfall = Shortfall {
        responses,
        usual_rate: history.traffic.usual_rate * context.pods.share(),
        has_new_client_errors,
        is_redirected: 2.0 * redirects > responses.client_errors,
        other_cause: history.traffic.other_cause,
        whole: read_whole_workload(measurement),
    };
    Some(TrafficReading { finding, has_dropped: history.traffic.has_dropped(), shortfall: Ok(shortfall) })
}

/// Returns the responses in the `window`, and how many of their client errors are redirects.
fn count_responses(measurement: &Measurement<'_>, window: Requests, successful: f64) -> (Responses, f64) {
    let redirects = measurement.results.count(QueryName::Direct).map_or(0.0, |direct| successful - direct);
    let redirects = count_unusual(redirects, window.total, measurement.usual_shares().redirects);
    let successful = successful - redirects;
    let all_pods =
        count_judged(measurement, Span::AllPods).ok().filter(|_| measurement.context.scope != PodScope::Canary);
    let responses = Responses {
        seconds: measurement.window().max(TimeDelta::from_secs(1)).as_secs_f64(),
        total: window.total,
        successful,
        client_errors: (window.total - window.failed - successful).max(0.0),
        draining: all_pods.map_or(0.0, |all| (all.total - window.total).max(0.0)),
    };
    (responses, redirects)
}

fn find_strictness(Measurement { context, age, .. }: &Measurement<'_>) -> Strictness {
    if context.has_passed || context.is_baseline_stale {
        Strictness::Lenient
    } else if context.is_unchanged() {
        Strictness::Unchanged
    } else if context.is_updating() {
        Strictness::Updating
    } else if *age > COMPARABLE_FOR || context.is_in_window() || context.scope == PodScope::Canary {
        // The clients of a StatefulSet's pod may have moved to the others when it restarted.
        Strictness::Updated
    } else {
        Strictness::Recent
    }
}

/// Returns the finding of a test whose latest `responses` lack answers, unless a user has accepted that.
fn judge_traffic(
    measurement: &Measurement<'_>,
    responses: Responses,
    has_new_client_errors: bool,
    hang: Hang,
    traffic: &mut TrafficTest,
) -> Option<Finding> {
    let context = measurement.context;
    // A dip beside a scanner also counts as a drop, but most users are still served.
    let is_dip = has_new_client_errors && responses.successful > traffic.usual_rate * responses.seconds / 2.0;
    // A revision can rename its own metrics, but not those of the old pods. Unless other clusters have got their users, removing
    // the canary is the cheapest way to find out whether it has hung them.
    let has_hung_old_pods = context.scope == PodScope::Mixed
        && (traffic.has_collapsed(responses) || has_new_client_errors)
        && measurement.has_full_window()
        && !traffic.has_gap
        && traffic.other_cause != Some(OtherCause::Moved);
    Some(match traffic.finding {
        TrafficFinding::Refused => Finding::Failing,
        _ if !context.may_hold => return None,
        TrafficFinding::Dropped if !is_dip && (hang == Hang::Proven || has_hung_old_pods) => {
            traffic.finding = TrafficFinding::Lost;
            Finding::Failing
        }
        TrafficFinding::Dropped if hang == Hang::Likely => Finding::Silent,
        TrafficFinding::Dropped if context.is_unchanged() && traffic.has_gap => Finding::NoData,
        TrafficFinding::Dropped => Finding::LostTraffic,
        _ if has_new_client_errors => Finding::Suspect,
        _ => Finding::Pending,
    })
}
