//! Takes the baselines in a member's preflight, and finds them again for its measurements (rule 82).

use std::ops::Range;

use crds::{MetricConvention, QueryResult, Revision};

use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::baseline::{BASELINE_SECONDS, BaselinePeriod, COMPARABLE_FOR, Discovery};
use crate::gate::measure::parse_request_counts;
use crate::gate::{Baseline, Condition, Instrumentation, Sample, SampleKey};
use crate::model::{ClusterContent, Inputs, RolloutState, Run, UpdateStatus};

/// The metric name in the keys of preflight samples. It is not a DNS label, so no metric has it.
pub(crate) const PREFLIGHT_SERIES: &str = "_preflight";
/// The lengths that a baseline can have, in seconds. With few of them, members can share batched queries.
const PERIODS: [i64; 6] = [BASELINE_SECONDS, 480, 240, 120, 60, 30];
/// The end of the period whose traffic counts if it is above the average, as that of a workload that is only minutes old.
pub(super) const RECENT_SECONDS: i64 = 60;
/// The age at which a baseline no longer says anything about a workload.
const MAX_AGE: TimeDelta = TimeDelta::from_days(1);
/// The fewest requests that make a baseline.
pub(crate) const MIN_REQUESTS: f64 = 10.0;
/// The share of the timed requests that must have succeeded. Errors are often fast, so their fix would look slow.
const MIN_SUCCESSFUL_SHARE: f64 = 0.75;
/// Below this many requests per second, the time between two scrapes has too few to show that traffic has fallen.
const MIN_CURRENT_RATE: f64 = 1.0;

pub(crate) fn preflight_key(member: &MemberName) -> SampleKey {
    SampleKey::new(PREFLIGHT_SERIES, Some(member))
}

/// Returns the preflight that has the baselines for a member's update by `run`.
pub(crate) fn find_preflight<'a>(run: &Run, member: &MemberName, inputs: &'a Inputs) -> Option<&'a Sample> {
    inputs.samples.get(&preflight_key(member)).filter(|sample| sample.gate.run.is_at_or_after(run.id))
}

/// Returns the baseline of a series on an updated member. `series` is the `metric` of its key.
pub(crate) fn find_baseline<'a>(
    run: &Run,
    member: &MemberName,
    series: &str,
    state: &RolloutState,
    inputs: &'a Inputs,
) -> Option<&'a Baseline> {
    let baseline = find_preflight(run, member, inputs)?.baselines.get(series)?;
    // If a cluster runs v2, the preflight of v3 measures v2 there. That must not become the baseline of v2 itself.
    let assigned_at =
        state.members.get(member).map_or(Timestamp::MAX, |record| record.assigned_at.unwrap_or(Timestamp::EPOCH));
    baseline.period.is_none_or(|period| period.at <= assigned_at).then_some(baseline)
}

/// The state of a member that its next update is compared with.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TrustedState {
    /// The revision, or `None` for what the member ran before the rollout.
    revision: Option<Revision>,
    /// The longest period until now in which the member ran only that state. `None` if it is too short.
    pub seconds: Option<i64>,
}

impl TrustedState {
    /// Returns the state that a rollback of the member's next update would restore.
    pub fn of(member: &MemberName, state: &RolloutState, now: Timestamp) -> Self {
        let Some(record) = state.members.get(member) else {
            return Self { revision: None, seconds: Some(BASELINE_SECONDS) };
        };
        // If v3 supersedes v2 on a cluster, a rollback restores v1. What the cluster serves now says nothing about v1.
        let is_rejected = record.content.revision().is_some_and(|revision| state.standing(revision).is_rejected());
        if record.updated() != UpdateStatus::No || is_rejected {
            let revision = record.previous().and_then(|previous| previous.revision.clone());
            return Self { revision, seconds: None };
        }
        let settled_seconds = match record.content {
            ClusterContent::At { since, .. } | ClusterContent::Restored { since } => (now - since).as_secs(),
            ClusterContent::Changing { .. } => 0,
            ClusterContent::Untouched => BASELINE_SECONDS,
        };
        Self {
            revision: record.content.revision().cloned(),
            seconds: PERIODS.into_iter().find(|one| *one <= settled_seconds),
        }
    }
}

/// The queries of a preflight that take the baseline of one series.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct BaselineProbe {
    /// The `metric` of the series' key.
    pub series: String,
    /// The indices of the metric's queries. For built-in ones, `successful`, `current_rate`, `timed`, `duration` and the
    /// recent `successful` follow.
    pub queries: Range<usize>,
    /// The indices of the discovery queries. Empty if the instrumentation is known.
    pub discovery: Range<usize>,
    /// The instrumentation of the queries, if they are built in.
    pub instrumentation: Option<Instrumentation>,
    /// The only convention that may be discovered.
    pub convention: Option<MetricConvention>,
    /// The range of the queries in seconds, unless it includes an untrusted revision.
    pub seconds: Option<i64>,
    pub kind: ProbeKind,
    /// What earlier preflights found, as far as it still applies.
    pub stored: Baseline,
}

/// How the results of a probe are read.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ProbeKind {
    /// As the requests of a success rate.
    Requests { min_requests: u32 },
    /// As the value that this condition checks.
    Value(Condition),
}

impl Sample {
    /// Returns whether this is a preflight that needs no immediate repeat. One that does is stored without its hash, so
    /// that it matches no queries.
    pub(super) fn is_complete_preflight(&self) -> bool {
        !self.preflight_hash.is_empty()
    }
}

impl Baseline {
    /// Returns what remains valid for a member whose update is compared with `trusted`.
    pub(super) fn carry_over(&self, trusted: &TrustedState, now: Timestamp) -> Self {
        let is_valid = |period: &BaselinePeriod| self.revision == trusted.revision && now < period.at + MAX_AGE;
        Self { discovery: self.discovery, period: self.period.filter(is_valid), revision: trusted.revision.clone() }
    }

    /// Returns the empty baseline of a member whose update is compared with `trusted`.
    pub(super) fn unknown(trusted: &TrustedState) -> Self {
        Self { revision: trusted.revision.clone(), ..Self::default() }
    }
}

impl BaselineProbe {
    /// Returns whether the `total` query found no series.
    pub fn has_no_series(&self, results: &[QueryResult]) -> bool {
        results.get(self.queries.start + 1).is_some_and(|total| total.values().is_ok_and(<[f64]>::is_empty))
    }

    /// Returns the baseline, and whether the preflight must be repeated with other queries.
    pub fn read(&self, results: &[QueryResult], at: Timestamp) -> (Baseline, bool) {
        let mut baseline = self.stored.clone();
        let own = results.get(self.queries.clone()).unwrap_or_default();
        // The first two are `good` and `total`, or the only query of a value. The others are optional.
        if own.iter().take(2).any(|result| result.values().is_err()) {
            return (baseline, false);
        }
        let requests = parse_request_counts(own).ok().filter(|requests| requests.total > 0.0);
        if self.instrumentation.is_some() {
            let found = Instrumentation::discover(results.get(self.discovery.clone()).unwrap_or_default().iter());
            // A wrong answer must not repeat the preflight forever.
            let found = found.filter(|found| self.convention.is_none_or(|allowed| found.convention() == allowed));
            let has_changed = found.is_some() && found != self.instrumentation;
            baseline.discovery = Discovery {
                found: found.or(baseline.discovery.found),
                is_confirmed: requests.is_some() && !has_changed,
            };
            if has_changed {
                // Two conventions do not time the same thing.
                return (Baseline { period: None, ..baseline }, true);
            }
            // The known instrumentation counts no requests here, so the repeat searches for another one.
            if self.discovery.is_empty() && requests.is_none() {
                return (baseline, true);
            }
        }
        // Shortly after a rollback, the baseline from before the rejected revision covers more time.
        let is_better = |seconds: &i64| {
            baseline.period.is_none_or(|stored| stored.seconds <= *seconds || at > stored.at + COMPARABLE_FOR)
        };
        if let Some(seconds) = self.seconds.filter(is_better) {
            let period = BaselinePeriod { at, seconds, ..BaselinePeriod::default() };
            baseline.period = match &self.kind {
                ProbeKind::Requests { min_requests } => requests
                    .filter(|requests| requests.total >= MIN_REQUESTS)
                    .map(|requests| read_traffic(BaselinePeriod { requests, ..period }, own, *min_requests)),
                ProbeKind::Value(condition) => {
                    read_value(condition, own).map(|value| BaselinePeriod { value: Some(value), ..period })
                }
            };
        }
        (baseline, false)
    }
}

/// Returns the value that a condition checks in the first result, if it is finite.
pub(super) fn read_value(condition: &Condition, results: &[QueryResult]) -> Option<f64> {
    let values = results.first()?.values().ok().filter(|values| !values.is_empty())?;
    Some(condition.value(values)).filter(|value| value.is_finite())
}

/// Adds what only the built-in queries measure.
fn read_traffic(period: BaselinePeriod, results: &[QueryResult], min_requests: u32) -> BaselinePeriod {
    let [_, _, successful, current_rate, timed, duration, recent] = results else { return period };
    let seconds = TimeDelta::from_secs(period.seconds).as_secs_f64();
    let successful = successful.first_number().unwrap_or(0.0);
    let timed = timed.first_number().unwrap_or(0.0);
    let recent_seconds = TimeDelta::from_secs(RECENT_SECONDS.min(period.seconds)).as_secs_f64();
    let seconds = match recent.first_number() {
        // The time in which the requests of the period would have arrived at the recent rate.
        Some(recent) if recent >= f64::from(min_requests).max(MIN_REQUESTS) => {
            seconds.min(recent_seconds * (successful / recent).max(1.0))
        }
        _ => seconds,
    };
    let client_errors = (period.requests.total - period.requests.failed - successful).max(0.0);
    // Traffic that has fallen just before the update did not fall because of it.
    let current_rate = current_rate.first_number().unwrap_or(0.0).max(MIN_CURRENT_RATE);
    let is_timed = timed >= f64::from(min_requests) && successful >= MIN_SUCCESSFUL_SHARE * timed;
    BaselinePeriod {
        successful_rate: if successful >= MIN_REQUESTS { current_rate.min(successful / seconds) } else { 0.0 },
        client_error_rate: client_errors / seconds,
        duration: duration.first_number().filter(|duration| is_timed && *duration > 0.0),
        ..period
    }
}
