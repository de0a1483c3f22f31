//! Whether missing answers are more than chance, the service's own variation and the other clusters explain (rule 82,
//! [ADR 30](../../../../docs/adr/0030-missing-answers.md)).

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::baseline::{BaselinePeriod, median};
use super::queries::conventions::MEAN_SECONDS;
use crate::common::TimeDelta;

/// The share of the expected answers that must be missing. Ordinary traffic often dips by less.
const SHORT_SHARE: f64 = 1.0 / 3.0;
/// The share of the recent answers that must be missing for a shortfall to begin.
const FALL_SHARE: f64 = 0.25;
/// The standard deviations of a shortfall that chance does not explain, although it is tested for hours.
const CERTAIN_DEVIATIONS: f64 = 4.0;
/// The same for a test that is made only a few times.
const LIKELY_DEVIATIONS: f64 = 3.0;
/// The standard deviations of one count in [`BaselinePeriod::usual_fall`], the lowest tenth of the ratios of two: 1.28 √2.
const DEVIATIONS_PER_FALL: f64 = 1.81;
/// The usual answers per second up to which no shortfall fails a cluster. A few clients can be all of such traffic.
pub(crate) const MIN_RATE: f64 = 1.0;
/// The seconds of usual traffic that must be missing. A replaced pod hides up to one scrape interval of its requests.
pub(crate) const MISSING_SECONDS: f64 = 90.0;
/// The trend of the other clusters above which it is only noise, which would hide a hang.
const STEADY_TREND: f64 = 0.96;
/// The requests that other clusters gain for each one that is missing, if they have been moved.
const MOVED_PER_MISSING: RangeInclusive<f64> = 0.5..=3.0;
/// The part of a silent canary's share that its workload must lack. It is below a half, because probes may still be answered.
const LOST_CANARY_SHARE: f64 = 0.46;
/// The time in which a silent canary is judged by the likelier explanation. Later, a drift of the traffic would decide.
const CANARY_SECONDS: RangeInclusive<f64> = 240.0..=360.0;

/// The answers that some pods should give in a period.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Expected {
    pub answers: f64,
    seconds: f64,
    /// The standard deviation of the answers.
    deviation: f64,
}

impl Expected {
    /// Returns what is expected in `seconds` at the usual `rate`.
    pub fn new(rate: f64, seconds: f64, baseline: &BaselinePeriod) -> Self {
        let answers = rate * seconds;
        let chance = |requests: f64| 1.0 / requests.max(1.0);
        // Chance also causes a part of the usual fall, which is an estimate from few windows.
        let by_chance = 3.0 * chance(rate * TimeDelta::from_secs(MEAN_SECONDS).as_secs_f64());
        let own_variance = ((baseline.usual_fall / DEVIATIONS_PER_FALL).powi(2) - by_chance).max(0.0);
        let variance = chance(answers) + chance(baseline.requests.total) + own_variance;
        Self { answers, seconds, deviation: answers * variance.sqrt() }
    }

    /// Returns what is expected if all traffic has changed by a factor.
    pub fn with_trend(self, trend: f64) -> Self {
        Self { answers: self.answers * trend, ..self }
    }

    /// Returns whether too many answers are missing.
    pub fn is_short(self, answers: f64) -> bool {
        self.answers - answers > SHORT_SHARE * self.answers
    }

    /// Returns whether the answers are clearly fewer, and chance does not explain that.
    pub fn has_fallen(self, answers: f64) -> bool {
        self.answers - answers > (FALL_SHARE * self.answers).max(CERTAIN_DEVIATIONS * self.deviation)
    }

    /// Returns whether the `answers` of a whole workload lack the `share` of its silent canary.
    ///
    /// If clients only keep their connections to the old pods, those serve everything. If the canary swallows its requests, no pod does.
    pub fn lacks_share(self, answers: f64, share: f64) -> bool {
        let missing = self.answers - answers;
        let loss = share * self.answers;
        let is_detectable = CANARY_SECONDS.contains(&self.seconds) && loss > LIKELY_DEVIATIONS * self.deviation;
        missing > LOST_CANARY_SHARE * loss && (is_detectable || missing > CERTAIN_DEVIATIONS * self.deviation)
    }
}

/// Why a cluster may lack answers although its revision is good.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OtherCause {
    /// Other clusters have gained the requests, as after a drain.
    Moved,
    /// Other clusters lack them too.
    Shared,
    /// The new pods may count them under another name.
    Renamed,
}

/// The traffic of the other clusters.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct FleetTraffic {
    /// The factor by which the traffic of the unchanged clusters has fallen, or 1.
    pub trend: f64,
    /// The requests per second that the sample has gained, or 0 if chance explains them.
    gained_rate: f64,
    /// The number of other clusters for each one in the sample.
    scale: f64,
    /// Whether the series have vanished on a cluster that had them with the revision.
    pub has_gap: bool,
}

impl Default for FleetTraffic {
    fn default() -> Self {
        Self { trend: 1.0, gained_rate: 0.0, scale: 1.0, has_gap: false }
    }
}

/// The answers per second of another cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerRates {
    pub latest: f64,
    pub usual: f64,
    /// Those of its baseline.
    pub baseline: f64,
}

impl FleetTraffic {
    /// Sums up those of the `others` that are measured. The updated ones may hang too, so they show no trend.
    pub fn of_peers(unchanged: &[PeerRates], updated: &[PeerRates], others: usize, has_gap: bool) -> Self {
        let sample = [unchanged, updated].concat();
        let count = |number: usize| f64::from(u32::try_from(number).unwrap_or(u32::MAX));
        let sum = |rate: fn(&PeerRates) -> f64| sample.iter().map(rate).sum::<f64>();
        let trend = median(unchanged.iter().map(|peer| peer.latest / peer.usual.max(peer.baseline)).collect());
        // The baselines can be an hour old, and would take every morning for a drain.
        let earlier = sum(|peer| peer.usual);
        let gain = sum(|peer| peer.latest) - earlier;
        let deviation = (earlier / TimeDelta::from_secs(MEAN_SECONDS).as_secs_f64()).sqrt();
        Self {
            trend: trend.filter(|trend| *trend < STEADY_TREND).unwrap_or(1.0),
            gained_rate: if gain > LIKELY_DEVIATIONS * deviation { gain } else { 0.0 },
            scale: count(others) / count(sample.len().max(1)),
            has_gap,
        }
    }

    /// Returns whether the sample, or all other clusters, have gained about the requests that one is missing. A morning brings more.
    pub fn has_gained(self, expected: Expected, answers: f64) -> bool {
        let gained = self.gained_rate * expected.seconds / (expected.answers - answers);
        MOVED_PER_MISSING.contains(&gained) || MOVED_PER_MISSING.contains(&(gained * self.scale))
    }
}
