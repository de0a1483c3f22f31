//! Notices requests that are missing, or that get client errors instead of an answer (rule 82).

use crds::{QueryResult, Verdict};

use crate::analysis::describe::describe_traffic;
use crate::analysis::request::{MeasurementRequest, QueryRole};
use crate::analysis::series::PodScope;
use crate::common::TimeDelta;
use crate::gate::baseline::{COLLAPSE_PERIOD, Responses, SIGNIFICANT_REQUESTS, Strictness, TrafficFinding};
use crate::gate::finding::Finding;
use crate::gate::{Measurement, Metric, Requests, SeriesHistory};

/// The time after an update at which a window no longer has the requests that the old pods served while they drained.
const SERVED_SECONDS: i64 = 180;

impl MeasurementRequest {
    /// Returns a finding if a whole window has no request, although some are expected. A request that hangs is never counted.
    pub(super) fn measure_silence(
        &self,
        metric: &Metric,
        history: &mut SeriesHistory,
        window: Requests,
        measured: &Measurement,
    ) -> Option<Finding> {
        if window.total > 0.0 || !self.has_full_window(metric) || measured.verdict != Verdict::NoData {
            history.silent_since = None;
            return None;
        }
        let full_window = metric.schedule.rate_window();
        let since = *history.silent_since.get_or_insert(self.at);
        let recent_rate = history.rate.last_usual_total().map(|total| total / full_window.as_secs_f64());
        // If the baseline is from noon and the update at night, the silence did not come with the update.
        let baseline = self.context.baseline.filter(|_| !self.context.is_baseline_stale);
        let rate = recent_rate.or(baseline.map(|baseline| baseline.request_rate() * self.context.pods.share()))?;
        let expected = rate * (self.at - since + full_window).as_secs_f64();
        if !self.context.expects_requests || expected < SIGNIFICANT_REQUESTS {
            return None;
        }
        Some(match measured.total_is_empty {
            _ if self.at < since + COLLAPSE_PERIOD => Finding::Silent,
            true => Finding::NoData,
            false => Finding::LostTraffic,
        })
    }

    /// Compares the successful requests with the usual ones. If they are missing, returns a measurement and worsens the finding.
    pub(super) fn measure_traffic(
        &self,
        metric: &Metric,
        history: &mut SeriesHistory,
        window: Requests,
        results: &[QueryResult],
    ) -> Option<Measurement> {
        let baseline = self.context.baseline.as_ref()?;
        let successful = self.results_of(QueryRole::Successful, results).next()?;
        if let Err(reason) = successful.values() {
            history.finding = history.finding.max(Finding::Pending);
            return Some(Measurement::inconclusive(reason));
        }
        // A shorter window may have only one scrape, and is then empty too. If that counted toward a collapse, one more
        // missing scrape at the end of the first full window would complete it.
        let has_full_window = self.has_full_window(metric);
        if !has_full_window && successful.first_number().is_none() && window.total <= 0.0 {
            return None;
        }
        history.traffic.has_gap |= has_full_window && successful.first_number().is_none();
        let successful = successful.first_number().unwrap_or(0.0);
        let seconds = self.measured_window(metric).max(TimeDelta::from_secs(1)).as_secs_f64();
        let client_errors = (window.total - window.failed - successful).max(0.0);
        let responses = Responses { seconds, total: window.total, successful, client_errors };
        // If the baseline is from noon and the update at night, a drop did not come with the update.
        history.traffic.has_served |= self.context.is_baseline_stale;
        let new_seconds = seconds.min(f64::from(metric.schedule.interval_seconds));
        let strictness = if self.context.has_passed || self.context.is_baseline_stale {
            Strictness::Lenient
        } else if self.context.is_unchanged {
            Strictness::Unchanged
        } else {
            Strictness::Updated
        };
        history.traffic.observe(responses, new_seconds, baseline, self.context.pods, strictness);
        // A few long-lived connections may be all that a quiet service has. Client errors still count.
        if self.context.is_quiet && self.context.scope == PodScope::Canary && client_errors <= successful {
            history.traffic.finding = TrafficFinding::Usual;
            return None;
        }
        history.traffic.has_served |=
            history.traffic.finding == TrafficFinding::Usual && self.window_seconds >= SERVED_SECONDS;
        let has_new_client_errors = baseline.has_fewer_client_errors_than(client_errors, window.total);
        // A dip beside a scanner also counts as a drop, but most users are still served.
        let is_dip = has_new_client_errors && successful > history.traffic.usual_rate * seconds / 2.0;
        let is_beside_canary = self.context.scope == PodScope::Mixed && !is_dip;
        let finding = match history.traffic.finding {
            TrafficFinding::Refused => Finding::Failing,
            TrafficFinding::Usual => return None,
            TrafficFinding::Doubtful | TrafficFinding::Dropped if !self.context.may_hold => return None,
            // A revision can rename its own metrics, but not those of the old pods. Either their requests hang, or the users
            // were moved away, and removing the canary is the cheapest way to find out.
            TrafficFinding::Dropped if is_beside_canary && has_full_window && !history.traffic.has_gap => {
                Finding::Failing
            }
            TrafficFinding::Dropped if self.context.is_unchanged && history.traffic.has_gap => Finding::NoData,
            TrafficFinding::Dropped => Finding::LostTraffic,
            TrafficFinding::Doubtful if has_new_client_errors => Finding::Suspect,
            TrafficFinding::Doubtful => Finding::Pending,
        };
        history.finding = history.finding.max(finding);
        let verdict = if finding == Finding::Failing { Verdict::Fail } else { Verdict::Inconclusive };
        let usual_rate = history.traffic.usual_rate * self.context.pods.share();
        Some(Measurement::new(verdict, &describe_traffic(responses, usual_rate, has_new_client_errors)))
    }
}
