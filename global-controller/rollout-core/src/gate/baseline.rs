//! What a workload did in one cluster before its update, and the test that compares a revision's duration with that (rule 82,
//! [ADR 20](../../../../docs/adr/0020-baseline.md)).

use crds::{QueryResult, Revision};
use serde::{Deserialize, Serialize};

use crate::common::{TimeDelta, Timestamp};
use crate::gate::queries::mismatch::Mismatch;
use crate::gate::usual_shares::UsualShares;
use crate::gate::{Instrumentation, Requests, Search, SearchQuery};

/// The longest period that a baseline covers. On the recorded traffic, longer ones were no better.
pub(crate) const BASELINE_SECONDS: i64 = 600;
/// The time after which a daily cycle can explain a difference from the baseline.
pub(crate) const COMPARABLE_FOR: TimeDelta = TimeDelta::from_hours(1);

/// The least rise of the mean duration that counts, in seconds. Users do not notice a rise from 2 to 4 ms.
const MIN_SLOWDOWN_SECONDS: f64 = 0.005;
/// The slowdown that other clusters do not excuse. Few daily cycles or spikes reach it, and fewer stay there.
const SEVERE_SLOWDOWN: f64 = 3.0;
/// A slow workload is still warming up if its duration falls below this share of the earlier one.
const WARM_UP_SHARE: f64 = 0.8;
/// How long a slow workload must stay just within its limit to have recovered. Otherwise one lucky window would pass it.
const RECOVERY_PERIOD: TimeDelta = TimeDelta::from_secs(90);
/// How much later than scheduled a measurement may be taken. If the first slow one is a moment late and the eleventh is not, ten
/// intervals of 30s are just under five minutes, and the rollback would wait for another interval.
const MEASUREMENT_LAG: TimeDelta = TimeDelta::from_secs(5);

/// What the preflight found out about one metric and workload in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Baseline {
    pub(crate) discovery: Discovery,
    /// `None` without requests, or if the cluster has run an untrusted revision too recently.
    pub(crate) period: Option<BaselinePeriod>,
    /// The revision that served the traffic. `None` for what the cluster ran before the rollout.
    pub(crate) revision: Option<Revision>,
    /// Set if the pods that the latest preflight has measured are failing, with the evidence as a phrase that follows the metric (rule 91).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fault: Option<String>,
    /// Whether the queries of the latest preflight have failed, so that the lack of a `fault` shows nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unread: bool,
    /// Whether the latest preflight found no series that shows how late the cluster's data is.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_lag_unknown: bool,
    /// What the latest preflight found instead, if the default gate has no series.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mismatch: Option<Box<Mismatch>>,
}

/// The search for a workload's instrumentation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Discovery {
    pub found: Option<Instrumentation>,
    /// Whether the queries have counted requests. The search then ends.
    pub is_confirmed: bool,
    /// The names that the next search tries.
    #[serde(skip_serializing_if = "crate::common::is_default")]
    pub search: Search,
}

impl Discovery {
    /// Applies the results of the search, and returns the instrumentation that they show. Without results, nothing changes.
    pub fn advance<'r>(
        &mut self,
        results: impl Iterator<Item = (SearchQuery, &'r QueryResult)>,
    ) -> Option<Instrumentation> {
        let mut results = results.peekable();
        results.peek()?;
        let found = self.search.read(results);
        self.search = found.map_or_else(|next| next, Search::for_instrumentation);
        found.ok()
    }
}

/// What a metric measured just before the update: the requests of a success rate, or the `value` of a custom query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BaselinePeriod {
    /// The end of the period.
    pub at: Timestamp,
    /// The length of the period.
    pub seconds: i64,
    /// All requests, and the server errors among them.
    pub requests: Requests,
    /// The requests per second without any error, or 0 if the queries do not distinguish client errors.
    pub successful_rate: f64,
    /// The client errors per second.
    pub client_error_rate: f64,
    /// The shares of requests that are neither a plain success nor an error, if the queries distinguish them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shares: Option<UsualShares>,
    /// The share by which the requests fall within minutes, in the worst tenth of the last hour.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub usual_fall: f64,
    /// The median of the two-minute means of the duration in seconds, if enough requests were timed.
    pub duration: Option<f64>,
    /// The result of a custom query. It is shown beside the verdicts, and does not affect them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<f64>,
}

impl BaselinePeriod {
    /// Returns the requests per second. A workload that is only minutes old has had them all at the end of the period.
    pub fn request_rate(&self) -> f64 {
        (self.requests.total / TimeDelta::from_secs(self.seconds.max(1)).as_secs_f64()).max(self.successful_rate)
    }

    /// Returns whether the traffic may have changed by itself before an update `at` a time.
    pub fn has_outdated_traffic(&self, at: Timestamp) -> bool {
        at > self.at + TimeDelta::from_secs(BASELINE_SECONDS)
    }

    /// Returns the `shares`. Without them, the requests that got no answer are among the client errors.
    pub fn usual_shares(&self) -> UsualShares {
        let client_errors = self.client_error_rate / self.request_rate().max(f64::EPSILON);
        let unanswered = client_errors.clamp(UsualShares::UNKNOWN.unanswered, 1.0);
        self.shares.unwrap_or(UsualShares { unanswered, ..UsualShares::UNKNOWN })
    }
}

/// How long a workload has been slower than its baseline allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Slowness {
    /// The time of the first slow measurement, or of the last one that was clearly faster than those before.
    since: Timestamp,
    /// The mean duration at that time, in seconds.
    duration: f64,
    /// The time of the last slow measurement.
    slow_at: Timestamp,
    /// The last time at which the clusters without the revision were slower too, or the epoch.
    shared_at: Timestamp,
    /// The first and the last measurement of a severe slowdown, while that lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    severe: Option<(Timestamp, Timestamp)>,
    /// Whether the slowdown has outlasted any warm-up.
    pub is_persistent: bool,
    /// Whether the slowdown began after the member had passed, and therefore did not come with the update.
    pub is_late: bool,
}

/// One measurement of the mean request duration.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct DurationMeasurement {
    pub at: Timestamp,
    /// The mean duration in seconds.
    pub duration: f64,
    /// The mean duration before the update, in seconds.
    pub baseline: f64,
    /// The allowed ratio of the two, above 1.
    pub max_slowdown: f64,
    /// The median of that ratio on clusters without the revision.
    pub control_slowdown: Option<f64>,
    /// Whether the member has passed (rule 83).
    pub has_passed: bool,
    /// Whether the member has been within the limit since its update, so that it is not warming up.
    pub was_fast: bool,
    /// For how long the member may be slow.
    pub patience: TimeDelta,
}

impl DurationMeasurement {
    /// Returns the longest mean duration that passes, in seconds.
    pub fn limit(baseline: f64, max_slowdown: f64) -> f64 {
        (baseline * max_slowdown).max(baseline + MIN_SLOWDOWN_SECONDS)
    }

    /// Returns the mean duration above which a slowdown is severe, in seconds.
    pub fn severe_limit(baseline: f64, max_slowdown: f64) -> f64 {
        Self::limit(baseline, max_slowdown.max(SEVERE_SLOWDOWN))
    }

    /// Returns whether the duration is above its limit.
    pub fn is_slow(&self) -> bool {
        self.duration > Self::limit(self.baseline, self.max_slowdown)
    }

    /// Returns whether the duration is also above three times its baseline.
    pub fn is_severe(&self) -> bool {
        self.duration > Self::severe_limit(self.baseline, self.max_slowdown)
    }

    /// Returns whether the clusters without the revision have clearly slowed down too, by enough to explain this measurement.
    pub fn is_shared(&self) -> bool {
        self.control_slowdown.is_some_and(|control| {
            control >= self.max_slowdown.sqrt() && self.duration <= self.baseline * control * self.max_slowdown
        })
    }

    /// Returns for how much longer a slowdown is tolerated that was first measured at a time, or `None` if it no longer is.
    fn remaining_patience(&self, since: Timestamp) -> Option<TimeDelta> {
        Some(since + self.patience - self.at).filter(|remaining| *remaining >= MEASUREMENT_LAG)
    }
}

impl Slowness {
    /// Returns the state after a measurement, or `None` if the workload is not slow or has recovered.
    pub fn after(before: Option<Self>, measured: &DurationMeasurement) -> Option<Self> {
        let DurationMeasurement { at, duration, baseline, max_slowdown, .. } = *measured;
        if !measured.is_slow() {
            let is_near_limit = duration > DurationMeasurement::limit(baseline, max_slowdown.sqrt());
            return before.filter(|before| is_near_limit && at < before.slow_at + RECOVERY_PERIOD);
        }
        let mut next = match before {
            Some(before) if duration >= WARM_UP_SHARE * before.duration => before,
            // A spike on top of a lasting slowdown must not restart the time when it ends.
            Some(before) if measured.was_fast && measured.is_severe() => before,
            Some(before) => Self { since: at, duration, ..before },
            None => Self { since: at, duration, is_late: measured.has_passed, ..Self::default() },
        };
        if measured.is_shared() {
            next.shared_at = at;
        }
        next.severe = if measured.is_severe() {
            Some((next.severe.map_or(at, |(first, _)| first), at))
        } else {
            next.severe.filter(|(_, last)| at < *last + RECOVERY_PERIOD)
        };
        next.slow_at = at;
        next.is_persistent = measured.remaining_patience(next.since).is_none();
        Some(next)
    }

    /// Returns whether the slowdown has been severe, without a clear improvement, for longer than the measurement's patience.
    pub fn stays_severe(&self, measured: &DurationMeasurement) -> bool {
        self.is_persistent && self.severe.is_some_and(|(first, _)| measured.remaining_patience(first).is_none())
    }

    /// Returns the time left until the slowdown is persistent, and the clusters without the revision have not shared it for as long.
    pub fn tolerated_for(&self, measured: &DurationMeasurement) -> Option<TimeDelta> {
        measured.remaining_patience(self.since.max(self.shared_at))
    }
}

/// Returns the middle value, or the higher of the two in the middle.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slow_at(millis: i64) -> DurationMeasurement {
        DurationMeasurement {
            at: Timestamp::from_millis(millis),
            duration: 0.2,
            baseline: 0.02,
            max_slowdown: 1.5,
            control_slowdown: None,
            has_passed: false,
            was_fast: false,
            patience: TimeDelta::from_mins(5),
        }
    }

    #[test]
    fn rule_82_late_first_measurement_does_not_extend_a_warm_up_by_an_interval() {
        let first = Slowness::after(None, &slow_at(30_200));
        for (millis, has_ended) in [(300_000, false), (330_000, true)] {
            let measured = slow_at(millis);
            let slowness = Slowness::after(first, &measured).unwrap();
            assert_eq!(slowness.is_persistent, has_ended, "{millis}");
            assert_eq!(slowness.stays_severe(&measured), has_ended, "{millis}");
            assert_eq!(slowness.tolerated_for(&measured).is_none(), has_ended, "{millis}");
        }
    }
}
