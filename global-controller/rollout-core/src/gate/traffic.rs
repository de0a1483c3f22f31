//! The test that compares a revision's answers with the usual ones (rule 82, [ADR 30](../../../../docs/adr/0030-missing-answers.md)).

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::baseline::BaselinePeriod;
use super::shortfall::{Expected, OtherCause};
use crate::common::TimeDelta;

/// The share of the usual successful requests below which traffic has collapsed.
const COLLAPSED_SHARE: f64 = 0.2;
/// Replaces [`COLLAPSED_SHARE`] if client errors have been the majority since the update. Probes on an unknown path keep succeeding.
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
/// The same for the recent traffic, which distinguishes a sudden shortfall from a steep evening.
const RECENT_SECONDS: f64 = 120.0;

impl BaselinePeriod {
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
    /// Includes the redirects beyond the usual share.
    pub client_errors: f64,
    /// The requests to pods of another revision that still drain. No other field includes them.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub draining: f64,
}

impl Responses {
    /// Returns the requests that got no client error. A pod that answers every request with 500 has not lost its traffic, and
    /// the success rate judges it.
    fn answered(self) -> f64 {
        self.total - self.client_errors
    }

    /// Returns the answers of all pods of the workload.
    pub fn answered_by_all(self) -> f64 {
        self.answered() + self.draining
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
    /// So many are missing, and nothing else explains that, that the requests must hang.
    Lost,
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
    /// The usual successful requests per second of the whole workload. 0 until the first measurement.
    pub usual_rate: f64,
    /// The answers per second in the last minutes before any collapse.
    recent_rate: f64,
    /// The usual client errors per second. They follow a scanner, so that a later dip in the traffic is not blamed on it.
    usual_client_error_rate: f64,
    /// Whether the series has been absent since the collapse began, so that scrapes may be missing instead of requests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_gap: bool,
    /// The requests since the collapse began.
    collapsed: Responses,
    /// What other clusters have shown since the collapse began. They soon take their new traffic for the usual one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_cause: Option<OtherCause>,
    /// The answers per second in the latest window, if that was a full one. A shorter one may lack the scrapes of some pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest_rate: Option<f64>,
}

/// Which losses of traffic count on a member, besides a collapse that comes with the update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Strictness {
    /// None. Over hours, some dip in the traffic coincides with a scanner.
    Lenient,
    /// A partial loss of successful requests. An unchanged member may be watched until its users go home.
    Unchanged,
    /// That, and a collapse after good minutes, as in a deadlock.
    Updated,
    /// That, and any shortfall that chance does not explain.
    Recent,
    /// The same while the pods are replaced. A decline that comes with them must not become the usual traffic.
    Updating,
}

impl TrafficTest {
    /// Returns for how long answers have been missing.
    pub fn missing_for(&self) -> TimeDelta {
        TimeDelta::from_duration(Duration::try_from_secs_f64(self.collapsed.seconds).unwrap_or_default())
    }

    /// Returns the seconds of usual traffic that are missing. The latest `window` has yet to be counted by half.
    pub fn missing_seconds(&self, window: Responses) -> f64 {
        let missing = |responses: Responses| responses.seconds - responses.answered_by_all() / self.usual_rate;
        missing(self.collapsed) + missing(window) / 2.0
    }

    /// Returns whether the answers have been missing for minutes.
    pub fn has_dropped(&self) -> bool {
        matches!(self.finding, TrafficFinding::Dropped | TrafficFinding::Lost)
    }

    /// Returns whether all pods together have lost nearly all of their answers in a `window`.
    pub fn has_collapsed(&self, window: Responses) -> bool {
        window.answered_by_all() < COLLAPSED_SHARE * self.usual_rate * window.seconds
    }

    /// Returns whether a part of the answers is missing. A shortfall begins suddenly, and one lucky window does not end it.
    fn is_short(
        &self,
        window: Responses,
        baseline: &BaselinePeriod,
        pods: ObservedPods,
        strictness: Strictness,
    ) -> bool {
        // Load balancing gives a canary any share, and it may have renamed its metrics, so nothing is expected of it.
        let share = match pods {
            ObservedPods::Same => 1.0,
            ObservedPods::WithCanary(share) => 1.0 - share,
            ObservedPods::Canary(_) => return false,
        };
        let answers = window.answered_by_all();
        let expect = |rate: f64| Expected::new(rate * share, window.seconds, baseline);
        let has_begun = self.collapsed.seconds > 0.0 && strictness >= Strictness::Updated;
        let begins = strictness >= Strictness::Recent && expect(self.recent_rate).has_fallen(answers);
        (has_begun || begins) && expect(self.usual_rate).is_short(answers)
    }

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
            self.recent_rate = baseline.successful_rate;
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
        let is_short = self.is_short(window, baseline, pods, strictness);
        let has_collapsed = answered < least_share * expected || has_lost_some || is_short;
        if !has_collapsed || (self.has_served && !is_refusing && strictness < Strictness::Updated) {
            // Client errors that replace the answers little by little must not become the usual ones.
            let share = if are_replacing || strictness == Strictness::Updating {
                0.0
            } else {
                (new_seconds / FOLLOW_SECONDS).min(0.5)
            };
            self.usual_rate += (answered / pod_share / window.seconds - self.usual_rate) * share;
            let quickly = (share * FOLLOW_SECONDS / RECENT_SECONDS).min(1.0);
            self.recent_rate += (window.answered_by_all() / pod_share / window.seconds - self.recent_rate) * quickly;
            let client_error_rate = window.client_errors / pod_share / window.seconds;
            self.usual_client_error_rate += (client_error_rate - self.usual_client_error_rate) * share;
            self.collapsed = Responses::default();
            self.has_gap = false;
            self.other_cause = None;
            self.finding = TrafficFinding::Usual;
            return;
        }
        self.collapsed.seconds += new_seconds;
        self.collapsed.total += window.total * new_seconds / window.seconds;
        self.collapsed.client_errors += window.client_errors * new_seconds / window.seconds;
        self.collapsed.draining += window.draining * new_seconds / window.seconds;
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
