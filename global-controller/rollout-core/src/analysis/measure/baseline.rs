//! Reads the baseline of one series from the results of a preflight, and whether its member is already failing (rules 82 and 91).

use crds::Percentage;

use super::reading::MIN_REQUESTS;
use super::requests::count_requests;
use super::values::checked_value;
use crate::analysis::probe::names::{QueryName, Results, Span};
use crate::analysis::probe::preflight_check::{BaselineProbe, DataAge, ProbeKind, RECENT_SECONDS, RateProbe};
use crate::common::{TimeDelta, Timestamp};
use crate::gate::baseline::{BaselinePeriod, COMPARABLE_FOR, DurationMeasurement};
use crate::gate::shortfall::MIN_RATE;
use crate::gate::success_rate::OUTAGE_FAILURE_RATE;
use crate::gate::traffic::{SCANNED_PER_ERROR, SIGNIFICANT_REQUESTS};
use crate::gate::usual_shares::UsualShares;
use crate::gate::{Baseline, Instrumentation, Metric, Requests, wilson};

/// The share of the timed requests that must have succeeded. Errors are often fast, so their fix would look slow.
const MIN_SUCCESSFUL_SHARE: f64 = 0.75;
/// Below this many requests per second, the time between two scrapes has too few to show that traffic has fallen. A
/// cluster that was drained just before its update gets this rate, which must not let it fail.
const MIN_CURRENT_RATE: f64 = MIN_RATE;
/// The share of the average traffic above which the rate between two scrapes is only noise.
const FALLEN_SHARE: f64 = 0.7;

/// The share of a period's requests in its last minutes from which its traffic has only just begun.
pub(super) const NEW_SHARE: f64 = 0.9;

/// What a preflight shows about one series.
pub(crate) struct BaselineReading {
    /// The baseline, without the text of its fault.
    pub baseline: Baseline,
    pub fault: Option<Fault>,
    /// Whether the preflight must be repeated with other queries.
    pub needs_repeat: bool,
}

/// How a member is failing without the revision (rule 91).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    /// Too many `requests` of the last `seconds` have failed.
    Errors {
        requests: Requests,
        minimum: Percentage,
        seconds: i64,
    },
    /// The expected requests have been missing for this long.
    NoRequests {
        seconds: i64,
    },
    ClientErrors {
        refused: f64,
        total: f64,
    },
    /// The mean duration is severely above the usual one. Both are in seconds.
    Slow {
        duration: f64,
        usual: f64,
    },
}

impl BaselineReading {
    fn of(baseline: Baseline) -> Self {
        Self { baseline, fault: None, needs_repeat: false }
    }

    /// Returns the reading after queries that have failed.
    pub fn unread(probe: &BaselineProbe) -> Self {
        Self::of(Baseline { is_unread: matches!(probe.kind, ProbeKind::Requests(_)), ..probe.stored.clone() })
    }
}

/// Reads the results of a probe, whose queries were evaluated `at` a time.
pub(super) fn read_baseline(
    probe: &BaselineProbe,
    metric: &Metric,
    results: Results<'_>,
    at: Timestamp,
) -> BaselineReading {
    let mut reading = BaselineReading::of(probe.stored.clone());
    let empty = probe.seconds.map(|seconds| BaselinePeriod { at, seconds, ..BaselinePeriod::default() });
    let period = match &probe.kind {
        ProbeKind::Requests(rate) => {
            if results.find_error(&[QueryName::Good(Span::Window), QueryName::Total(Span::Window)]).is_some() {
                return BaselineReading::unread(probe);
            }
            reading.baseline.is_lag_unknown = rate.data_age != DataAge::Recent;
            if let Some(queried) = rate.instrumentation {
                reading.needs_repeat = read_discovery(&mut reading.baseline, queried, metric, results);
            }
            let Some(empty) = empty.filter(|_| !reading.needs_repeat) else { return reading };
            RateResults { probe: rate, results }.read_period(empty, &mut reading)
        }
        ProbeKind::Value(condition) => {
            let result = results.get(QueryName::BaselineValue).or(results.get(QueryName::Value));
            if result.is_some_and(|result| result.values().is_err()) {
                return BaselineReading::unread(probe);
            }
            let value = result.and_then(|result| checked_value(condition, result));
            empty.filter(|_| value.is_some()).map(|empty| BaselinePeriod { value, ..empty })
        }
    };
    if empty.is_some_and(|empty| !keeps_stored(probe, &reading, &empty)) {
        reading.baseline.period = period;
    }
    reading
}

/// Applies the search for the instrumentation. Returns whether the preflight must be repeated with other queries.
fn read_discovery(baseline: &mut Baseline, queried: Instrumentation, metric: &Metric, results: Results<'_>) -> bool {
    let has_requests = count_requests(results, Span::Window).is_ok_and(|requests| requests.total > 0.0);
    let searched = baseline.discovery.search;
    let found = baseline.discovery.advance(results.discovery());
    // A wrong answer must not repeat the preflight forever.
    let convention = metric.built_in.and_then(|built_in| built_in.convention);
    let found = found.filter(|found| convention.is_none_or(|allowed| found.convention() == allowed));
    let has_changed = found.is_some_and(|found| found != queried);
    baseline.discovery.found = found.or(baseline.discovery.found);
    baseline.discovery.is_confirmed = has_requests && !has_changed;
    if has_changed {
        // Two conventions do not time the same thing.
        baseline.period = None;
        return true;
    }
    // The known instrumentation counts no requests here, so the repeat searches for another one.
    let has_more_names = found.is_none() && baseline.discovery.search > searched;
    !has_requests && (results.discovery().next().is_none() || has_more_names)
}

/// Returns whether the stored period is a better baseline than `new`.
fn keeps_stored(probe: &BaselineProbe, reading: &BaselineReading, new: &BaselinePeriod) -> bool {
    let Some(stored) = reading.baseline.period else { return false };
    let is_comparable = new.at <= stored.at + COMPARABLE_FOR;
    match &probe.kind {
        // The time since a failed update may include the outage that made it fail.
        ProbeKind::Requests(rate) if rate.is_retry => is_comparable || reading.fault.is_some(),
        // Shortly after a rollback, the baseline from before the rejected revision covers more time.
        ProbeKind::Requests(_) | ProbeKind::Value(_) => is_comparable && stored.seconds > new.seconds,
    }
}

/// The results for one success rate.
struct RateResults<'a> {
    probe: &'a RateProbe,
    results: Results<'a>,
}

impl RateResults<'_> {
    /// Fills in an `empty` period if it has enough requests, and adds the member's current state to `reading`.
    fn read_period(&self, empty: BaselinePeriod, reading: &mut BaselineReading) -> Option<BaselinePeriod> {
        let requests =
            count_requests(self.results, Span::Window).ok().filter(|requests| requests.total >= MIN_REQUESTS);
        let period = requests.map(|requests| BaselinePeriod {
            requests: self.without_past_errors(requests),
            ..self.read_traffic(BaselinePeriod { requests, ..empty })
        });
        let current = [QueryName::Good(Span::Current), QueryName::Total(Span::Current)];
        reading.baseline.is_unread = self.results.find_error(&current).is_some();
        let stored = reading.baseline.period;
        reading.fault = self.find_errors(period, stored).or_else(|| self.find_slowness(period, stored));
        period.map(|period| self.without_slow_incident(period))
    }

    /// Adds the duration, and what only the built-in queries measure.
    fn read_traffic(&self, period: BaselinePeriod) -> BaselinePeriod {
        let results = self.results;
        let Some(median) = results.get(QueryName::BaselineDuration) else { return period };
        let min_requests = f64::from(self.probe.limits.min_requests);
        let duration = self.select_duration(period.requests, median.first_number()).filter(|duration| *duration > 0.0);
        if self.probe.instrumentation.is_none() {
            let is_timed = period.requests.total - period.requests.failed >= min_requests;
            return BaselinePeriod { duration: duration.filter(|_| is_timed), ..period };
        }
        let seconds = TimeDelta::from_secs(period.seconds).as_secs_f64();
        let successful = results.number(QueryName::Successful(Span::Window)).unwrap_or(0.0);
        let timed = results.number(QueryName::Timed).unwrap_or(0.0);
        let recent_seconds = TimeDelta::from_secs(RECENT_SECONDS.min(period.seconds)).as_secs_f64();
        // A rise by chance would make the usual rate too high, and the share of a canary would seem to be missing.
        let has_risen = |recent: f64| recent - successful * recent_seconds / seconds > 2.5 * recent.sqrt();
        let seconds = match results.number(QueryName::Successful(Span::Recent)) {
            // The time in which the requests of the period would have arrived at the recent rate.
            Some(recent) if recent >= min_requests.max(MIN_REQUESTS) && has_risen(recent) => {
                seconds.min(recent_seconds * (successful / recent).max(1.0))
            }
            _ => seconds,
        };
        let good = period.requests.total - period.requests.failed;
        let answered = results.count(QueryName::Answered(Span::Window));
        let client_errors = (answered.unwrap_or(good) - successful).max(0.0);
        // Two timeouts in a baseline of 100 requests may be a usual share of 5%.
        let total = period.requests.total;
        let share = |requests: f64| wilson::interval(requests.clamp(0.0, total), total).1;
        let shares = answered.zip(results.count(QueryName::Direct)).map(|(answered, direct)| UsualShares {
            unanswered: share(good - answered),
            redirects: share(successful - direct),
        });
        // Traffic that has fallen just before the update did not fall because of it.
        let current_rate = results.number(QueryName::CurrentRate).unwrap_or(0.0).max(MIN_CURRENT_RATE);
        let average_rate = successful / seconds;
        // If all requests are recent, they may have begun at any time within those seconds.
        let is_new =
            results.number(QueryName::Successful(Span::Recent)).is_some_and(|recent| recent >= NEW_SHARE * successful);
        let has_changed = current_rate < FALLEN_SHARE * average_rate
            || (is_new && FALLEN_SHARE * current_rate > average_rate.max(MIN_CURRENT_RATE));
        let usual_rate = if has_changed { current_rate } else { average_rate };
        let is_timed = timed >= min_requests && successful >= MIN_SUCCESSFUL_SHARE * timed;
        BaselinePeriod {
            successful_rate: if successful >= MIN_REQUESTS { usual_rate } else { 0.0 },
            client_error_rate: client_errors / seconds,
            shares,
            usual_fall: results.number(QueryName::UsualFall).map_or(0.0, |factor| (1.0 - factor).max(0.0)),
            duration: duration.filter(|_| is_timed),
            ..period
        }
    }

    fn budget(&self) -> f64 {
        1.0 - self.probe.limits.minimum.ratio()
    }

    fn current_duration(&self) -> Option<f64> {
        self.results.number(QueryName::Duration(Span::Current))
    }

    /// Returns the current duration, if it is severely above `earlier`.
    fn find_severe_duration(&self, earlier: f64) -> Option<f64> {
        let limit = DurationMeasurement::severe_limit(earlier, self.probe.max_slowdown?);
        self.current_duration().filter(|duration| *duration > limit)
    }

    /// Returns the usual duration, if `median` is severely above it and therefore that of an incident.
    fn find_duration_before_incident(&self, median: Option<f64>) -> Option<f64> {
        let usual = self.results.number(QueryName::UsualDuration)?;
        (median? > DurationMeasurement::severe_limit(usual, self.probe.max_slowdown?)).then_some(usual)
    }

    /// Returns the duration of a period with these `requests`, given its `median`.
    fn select_duration(&self, requests: Requests, median: Option<f64>) -> Option<f64> {
        // An incident that has ended must not hide a slow revision.
        if let Some(usual) = self.find_duration_before_incident(median)
            && self.find_severe_duration(usual).is_none()
        {
            return Some(usual.max(self.current_duration().unwrap_or(usual)));
        }
        // In a burst of errors, the requests that still succeed are often the fast ones.
        if !requests.exceeds(OUTAGE_FAILURE_RATE) {
            // A workload that is only a minute old may have no mean at a whole minute.
            return median.or_else(|| self.current_duration());
        }
        let current = count_requests(self.results, Span::Current).ok()?;
        self.current_duration().filter(|_| current.total >= MIN_REQUESTS && !current.exceeds(OUTAGE_FAILURE_RATE))
    }

    /// Returns a fault if a member is severely slower than before its failed update, or has been severely slower than
    /// usual for much of its `period`. A slow revision would go unnoticed there.
    fn find_slowness(&self, period: Option<BaselinePeriod>, stored: Option<BaselinePeriod>) -> Option<Fault> {
        let before_failure = stored.and_then(|stored| stored.duration).filter(|_| self.probe.has_failed);
        let usual = before_failure.or_else(|| self.find_duration_before_incident(period?.duration))?;
        let duration = self.find_severe_duration(usual)?;
        Some(Fault::Slow { duration, usual })
    }

    /// Gives the period of an unchanged cluster its usual duration, if a slow incident is under way.
    ///
    /// Suppose prod is five times slower at the first update, recovers, and is then slowed down as much by the release. With the
    /// incident as its baseline, that would pass.
    fn without_slow_incident(&self, period: BaselinePeriod) -> BaselinePeriod {
        let usual = self.find_duration_before_incident(period.duration).filter(|_| self.probe.is_unchanged);
        BaselinePeriod { duration: usual.or(period.duration), ..period }
    }

    /// Returns the `requests` of a period without errors that have clearly ended. Those belong to pods that are gone, as after a
    /// manual rollback, or to an incident that is over.
    fn without_past_errors(&self, requests: Requests) -> Requests {
        let Ok(current) = count_requests(self.results, Span::Current) else { return requests };
        if current.total < MIN_REQUESTS || current.exceeds(self.budget()) || !requests.exceeds(self.budget()) {
            return requests;
        }
        let (least_success_rate, _) = wilson::interval(current.total - current.failed, current.total);
        let has_ended = 1.0 - least_success_rate < (1.0 - requests.success_rate()) / 2.0;
        if has_ended { current.times(requests.total / current.total) } else { requests }
    }

    /// Returns a fault in the requests. `period` was just measured, and `stored` is from an earlier preflight.
    fn find_errors(&self, period: Option<BaselinePeriod>, stored: Option<BaselinePeriod>) -> Option<Fault> {
        let minimum = self.probe.limits.minimum;
        let current = count_requests(self.results, Span::Current).unwrap_or_default();
        let is_failing_now = if self.probe.is_retry {
            current.exceeds(self.budget())
        } else if self.probe.is_drained {
            current.total >= MIN_REQUESTS && current.clearly_exceeds(self.budget())
        } else {
            // The errors in the baseline may be those of a revision that was just rolled back, so only these requests count.
            current.total >= MIN_REQUESTS && current.exceeds(self.budget())
        };
        if is_failing_now {
            return Some(Fault::Errors { requests: current, minimum, seconds: self.probe.current_seconds });
        }
        if !self.probe.is_retry {
            let period = period.filter(|period| self.probe.is_drained && period.requests.exceeds(self.budget()))?;
            return Some(Fault::Errors { requests: period.requests, minimum, seconds: period.seconds });
        }
        // If a shared login fails, the users get client errors, and a retry would fail for the same reason.
        let successful =
            self.results.get(QueryName::Successful(Span::Current))?.values().ok()?.first().copied().unwrap_or(0.0);
        let client_errors = current.total - current.failed - successful;
        let missing =
            stored?.successful_rate * TimeDelta::from_secs(self.probe.current_seconds).as_secs_f64() - successful;
        if current.total <= 0.0 && missing >= SIGNIFICANT_REQUESTS {
            return Some(Fault::NoRequests { seconds: self.probe.current_seconds });
        }
        let is_refusing = client_errors >= MIN_REQUESTS
            && stored?.has_fewer_client_errors_than(client_errors, current.total)
            && missing > SCANNED_PER_ERROR * client_errors;
        is_refusing.then_some(Fault::ClientErrors { refused: client_errors, total: current.total })
    }
}
