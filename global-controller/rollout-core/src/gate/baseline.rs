//! What a workload did in one cluster before its update, and the tests that compare a revision with that (rule 82,
//! [ADR 20](../../../../docs/adr/0020-baseline.md)).

use std::ops::RangeInclusive;

use crds::{QueryResult, Revision};
use serde::{Deserialize, Serialize};

use crate::common::{TimeDelta, Timestamp};
use crate::gate::queries::mismatch::Mismatch;
use crate::gate::{Instrumentation, Requests, Search, SearchQuery};

/// The longest period that a baseline covers. On the recorded traffic, longer ones were no better.
pub(crate) const BASELINE_SECONDS: i64 = 600;
/// The time after which a daily cycle can explain a difference from the baseline.
pub(crate) const COMPARABLE_FOR: TimeDelta = TimeDelta::from_hours(1);

/// The share of the usual successful requests below which traffic has collapsed.
const COLLAPSED_SHARE: f64 = 0.2;
/// That share if client errors have been the majority since the update. Probes on an unknown path keep succeeding.
const REFUSED_SHARE: f64 = 0.5;
/// The rise in the share of client errors from which they may have taken the place of successful requests.
const CLIENT_ERROR_RISE: f64 = 0.25;
/// The missing answers per new client error at which those errors have replaced them. Above the range, users have also left.
const REPLACED_PER_ERROR: RangeInclusive<f64> = 0.75..=2.0;
/// The same ratio up to which the client errors are those of a scanner. Between the two, the traffic may also have shifted.
pub(crate) const SCANNED_PER_ERROR: f64 = 1.0 / 3.0;
/// The number of expected requests whose absence is no coincidence. Chance leaves fewer than 4 of 20 once in 300,000 times.
pub(crate) const SIGNIFICANT_REQUESTS: f64 = 20.0;
/// How long a collapse must last. Until Prometheus has scraped a new pod twice, its requests are invisible.
pub(crate) const COLLAPSE_PERIOD: TimeDelta = TimeDelta::from_mins(2);
/// The time constant with which the usual traffic follows a change, so that a night is not a collapse.
const FOLLOW_SECONDS: f64 = 600.0;
/// The least rise of the mean duration that counts, in seconds. Users do not notice a rise from 2 to 4 ms.
const MIN_SLOWDOWN_SECONDS: f64 = 0.005;
/// The slowdown that other clusters do not excuse. Few daily cycles or spikes reach it, and fewer stay there.
const SEVERE_SLOWDOWN: f64 = 3.0;
/// A slow workload is still warming up if its duration falls below this share of the earlier one.
const WARM_UP_SHARE: f64 = 0.8;
/// How long a slow workload must stay just within its limit to have recovered. Otherwise one lucky window would pass it.
const RECOVERY_PERIOD: TimeDelta = TimeDelta::from_secs(90);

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

    /// Returns whether a far larger share of `total` requests got client errors than in this period.
    pub fn has_fewer_client_errors_than(&self, client_errors: f64, total: f64) -> bool {
        let usual_share = self.client_error_rate / self.request_rate().max(f64::EPSILON);
        client_errors > (usual_share + CLIENT_ERROR_RISE) * total
    }
}

/// The requests in the latest window of a series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Responses {
    pub seconds: f64,
    pub total: f64,
    pub successful: f64,
    pub client_errors: f64,
}

impl Responses {
    /// Returns the requests that got no client error. A pod that answers every request with 500 has not lost its traffic, and
    /// the success rate judges it.
    fn answered(self) -> f64 {
        self.total - self.client_errors
    }

    /// Returns the client errors beyond the `usual` ones, and how many of the `expected` answers are missing for each of them.
    ///
    /// Of 100 usual requests, a revision that refuses 40 leaves 60, so one is missing for each. A scanner that adds 67 has the same
    /// share, but leaves all 100. If the users were moved away, far more are missing than the scanner has added.
    fn compare_client_errors(self, expected: f64, usual: f64) -> (f64, f64) {
        let added = self.client_errors - usual;
        (added, (expected - self.answered()) / added.max(f64::EPSILON))
    }
}

/// The pods whose requests a [`TrafficTest`] observes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum ObservedPods {
    /// Those that the baseline has measured.
    #[default]
    Same,
    /// A canary that is this share of them, above 0 and at most 1.
    Canary(f64),
    /// All of them, of which this share is a canary.
    WithCanary(f64),
}

impl ObservedPods {
    /// Returns the share of the baseline's requests that the pods should get.
    pub fn share(self) -> f64 {
        if let Self::Canary(share) = self { share } else { 1.0 }
    }
}

/// How the successful requests compare with the usual ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TrafficFinding {
    #[default]
    Usual,
    /// Successful requests are missing, but not yet for long.
    Doubtful,
    /// Successful requests have been missing since the update. Something else may have moved the users away.
    Dropped,
    /// Users still arrive, but get client errors.
    Refused,
}

/// Detects that a revision serves no users, although it causes no server errors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct TrafficTest {
    pub finding: TrafficFinding,
    /// Whether the revision has had the usual traffic for three minutes. Once the member has passed, a later drop is not blamed on it.
    pub has_served: bool,
    /// The usual successful requests per second. 0 until the first measurement.
    pub usual_rate: f64,
    /// The usual client errors per second. They follow a scanner, so that a later dip in the traffic is not blamed on it.
    usual_client_error_rate: f64,
    /// Whether the series has been absent since the collapse began, so that scrapes may be missing instead of requests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_gap: bool,
    /// The requests since the collapse began.
    collapsed: Responses,
}

/// Which losses of traffic count on a member, besides a collapse that comes with the update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// None. Over hours, some dip in the traffic coincides with a scanner.
    Lenient,
    /// A partial loss of successful requests. An unchanged member may be watched until its users go home.
    Unchanged,
    /// That, and a collapse after good minutes, as in a deadlock.
    Updated,
}

impl TrafficTest {
    /// Adds the latest `window`, whose last `new_seconds` no earlier one has covered.
    pub fn observe(
        &mut self,
        window: Responses,
        new_seconds: f64,
        baseline: &BaselinePeriod,
        pods: ObservedPods,
        strictness: Strictness,
    ) {
        let is_strict = strictness != Strictness::Lenient;
        let pod_share = pods.share();
        if self.usual_rate <= 0.0 {
            self.usual_rate = baseline.successful_rate;
            self.usual_client_error_rate = baseline.client_error_rate;
        }
        let expected = self.usual_rate * pod_share * window.seconds;
        // A scanner's 404s are also the majority on a drained cluster, but they have not taken the place of the users.
        let is_refusing_most = window.client_errors > window.total / 2.0
            && window.client_errors > 1.5 * baseline.client_error_rate * pod_share * window.seconds
            && window.client_errors > COLLAPSED_SHARE / 2.0 * expected;
        let usual_client_errors = self.usual_client_error_rate * pod_share * window.seconds;
        let (added, missing_per_error) = window.compare_client_errors(expected, usual_client_errors);
        let are_replacing = is_strict && added > 0.0 && REPLACED_PER_ERROR.contains(&missing_per_error);
        let has_lost_some =
            is_strict && added > CLIENT_ERROR_RISE * window.total && missing_per_error > SCANNED_PER_ERROR;
        let is_refusing = is_refusing_most || (has_lost_some && are_replacing);
        let least_share = if is_refusing_most && !self.has_served { REFUSED_SHARE } else { COLLAPSED_SHARE };
        let answered = window.answered();
        let has_collapsed = answered < least_share * expected || has_lost_some;
        if !has_collapsed || (self.has_served && !is_refusing && strictness != Strictness::Updated) {
            // Client errors that replace the answers little by little must not become the usual ones.
            let share = if are_replacing { 0.0 } else { (new_seconds / FOLLOW_SECONDS).min(0.5) };
            self.usual_rate += (answered / pod_share / window.seconds - self.usual_rate) * share;
            let client_error_rate = window.client_errors / pod_share / window.seconds;
            self.usual_client_error_rate += (client_error_rate - self.usual_client_error_rate) * share;
            self.collapsed = Responses::default();
            self.has_gap = false;
            self.finding = TrafficFinding::Usual;
            return;
        }
        self.collapsed.seconds += new_seconds;
        self.collapsed.total += window.total * new_seconds / window.seconds;
        self.collapsed.client_errors += window.client_errors * new_seconds / window.seconds;
        let has_lasted = self.collapsed.seconds >= COLLAPSE_PERIOD.as_secs_f64();
        // Missing scrapes hide successful requests and client errors alike, so they cannot explain this.
        // A canary that has changed a shared key may be the only pod that still serves.
        let spared = if let ObservedPods::WithCanary(share) = pods { 2.0 * share * window.total } else { 0.0 };
        let is_total = window.successful < spared + window.client_errors / 1000.0;
        // At night, a scanner may be the only client.
        let usual_answers = self.usual_rate * pod_share * self.collapsed.seconds;
        let misses_users = usual_answers >= SIGNIFICANT_REQUESTS;
        // Chance leaves a count three standard deviations short once in 700 times.
        let is_beyond_chance = usual_answers - self.collapsed.answered() > 3.0 * usual_answers.sqrt();
        let is_significant = misses_users && is_beyond_chance && self.collapsed.client_errors >= SIGNIFICANT_REQUESTS;
        self.finding = if is_refusing && is_significant && (has_lasted || is_total) {
            TrafficFinding::Refused
        } else if !is_refusing && has_lasted && misses_users && is_beyond_chance {
            TrafficFinding::Dropped
        } else {
            TrafficFinding::Doubtful
        };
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
}

impl Slowness {
    /// Returns the state after a measurement, or `None` if the workload is not slow or has recovered.
    pub fn after(before: Option<Self>, measured: &DurationMeasurement) -> Option<Self> {
        let DurationMeasurement { at, duration, baseline, max_slowdown, patience, .. } = *measured;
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
        next.is_persistent = at >= next.since + patience;
        Some(next)
    }

    /// Returns whether the slowdown has been severe, without a clear improvement, for longer than the measurement's patience.
    pub fn stays_severe(&self, measured: &DurationMeasurement) -> bool {
        self.is_persistent && self.severe.is_some_and(|(first, _)| measured.at >= first + measured.patience)
    }

    /// Returns the time at which the slowdown is persistent, and the clusters without the revision have not shared it for as long.
    pub fn tolerated_until(&self, patience: TimeDelta) -> Timestamp {
        self.since.max(self.shared_at) + patience
    }
}

/// Returns the middle value, or the higher of the two in the middle.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}
