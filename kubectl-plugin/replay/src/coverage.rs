//! Finds how long the samples of a cluster allow a verdict. The gate would take a gap in the history for silent pods.

use std::collections::{BTreeMap, BTreeSet};

use crds::Seconds;
use futures::future::try_join_all;
use prometheus_query::QueryFailure;
use rollout_core::{TimeDelta, Timestamp, quote_label};

use crate::measurer::PodNames;
use crate::scan::SHORT_STEP;
use crate::server::{Server, Times};
use crate::signals::{Scope, Signal};

/// The time before an update that its baseline reads.
pub(crate) const BASELINE: TimeDelta = TimeDelta::from_mins(10);
/// The longest time between two samples that is never a gap.
const SHORTEST_GAP: TimeDelta = TimeDelta::from_secs(90);
/// The longest time between two samples of a pod at which the gate's window of two minutes has a rate.
const LONGEST_INTERVAL: TimeDelta = TimeDelta::from_secs(100);

/// The time after which a cluster cannot be judged, and the cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    pub at: Timestamp,
    pub cause: String,
}

/// The steps in which one cluster has samples.
#[derive(Default)]
pub(crate) struct Coverage {
    /// Those that show the workload's pods.
    pods: BTreeSet<Timestamp>,
    /// Those of its request counter.
    requests: BTreeSet<Timestamp>,
}

/// The period in which a cluster must have samples.
#[derive(Clone, Copy)]
pub(crate) struct Needed {
    /// The start of the baseline, or of the workload if that is younger.
    pub start: Timestamp,
    pub end: Timestamp,
    /// The usual time between two samples of a pod.
    pub interval: TimeDelta,
}

/// The queries about the samples of one workload.
#[derive(Clone, Copy)]
pub(crate) struct SampleQueries<'a> {
    pub server: &'a Server<'a>,
    pub scope: Scope<'a>,
    pub pods: &'a PodNames,
    /// The series that count its requests, if they are known.
    pub counter: Option<Signal>,
}

impl SampleQueries<'_> {
    /// Returns the coverage of each cluster from `start` until `end`.
    pub async fn read_coverage(
        &self,
        signals: &BTreeSet<Signal>,
        start: Timestamp,
        end: Timestamp,
    ) -> Result<BTreeMap<String, Coverage>, QueryFailure> {
        let label = &self.scope.labels.cluster;
        let all: BTreeSet<Signal> = signals.iter().copied().chain(self.counter).collect();
        let times = Times::aligned(start, end, SHORT_STEP);
        let read = async |signal: &Signal| {
            let samples = format!("count_over_time({}[{}s])", signal.select(self.scope), SHORT_STEP.as_secs());
            self.server
                .query_all(&self.pods.apply(&format!("count by ({}) ({samples})", quote_label(label))), times)
                .await
        };
        let mut clusters: BTreeMap<String, Coverage> = BTreeMap::new();
        for (signal, all_series) in all.iter().zip(try_join_all(all.iter().map(read)).await?) {
            for (mut labels, points) in all_series {
                let coverage = clusters.entry(labels.remove(label).unwrap_or_default()).or_default();
                let steps = || points.iter().map(|(at, _)| Timestamp::from_secs_f64(*at));
                coverage.pods.extend(steps());
                if self.counter == Some(*signal) {
                    coverage.requests.extend(steps());
                }
            }
        }
        Ok(clusters)
    }

    /// Returns whether a cluster has any sample of its request counter after `start` and until `end`.
    pub async fn has_requests(&self, cluster: &str, start: Timestamp, end: Timestamp) -> Result<bool, QueryFailure> {
        let Some(counter) = self.counter.filter(|_| start < end) else { return Ok(false) };
        let samples = format!("count_over_time({}[{}s])", counter.select(self.scope), (end - start).as_secs().max(1));
        self.has_series(&format!("count by ({}) ({samples})", quote_label(&self.scope.labels.cluster)), cluster, end)
            .await
    }

    /// Returns whether the pods of a cluster are as young as its data `at` a time. Otherwise, as at the end of the retention, their
    /// first samples already have most of the requests that they count.
    pub async fn has_all_requests(&self, cluster: &str, at: Timestamp) -> Result<bool, QueryFailure> {
        let Some(counter) = self.counter else { return Ok(false) };
        let label = &self.scope.labels.cluster;
        let sum = |function: &str| {
            format!(
                "sum by ({}) ({function}({}[{}s]))",
                quote_label(label),
                counter.select(self.scope),
                BASELINE.as_secs()
            )
        };
        let query = self.pods.apply(&format!("2 * {} < {}", sum("min_over_time"), sum("max_over_time")));
        self.has_series(&query, cluster, at).await
    }

    async fn has_series(&self, query: &str, cluster: &str, at: Timestamp) -> Result<bool, QueryFailure> {
        let series = self.server.query(query, Times::once(at)).await?;
        Ok(series
            .iter()
            .any(|(labels, _)| labels.get(&self.scope.labels.cluster).map_or("", String::as_str) == cluster))
    }
}

impl Needed {
    /// Returns the longest time between two samples that is no gap.
    pub fn longest_silence(self) -> TimeDelta {
        SHORTEST_GAP.max(self.interval * 5 / 2)
    }
}

impl Coverage {
    /// Returns the time of the last sample of the requests, or the start of the period, if they end before it does.
    pub fn find_end_of_requests(&self, needed: Needed) -> Option<Timestamp> {
        let last = self.requests.range(..=needed.end).next_back().map_or(needed.start, |last| needed.start.max(*last));
        (needed.end - last > needed.longest_silence()).then_some(last)
    }

    /// Returns the first gap in the samples of a cluster, as a phrase that follows its name.
    pub fn find_limit(&self, needed: Needed) -> Option<Limit> {
        let Needed { start, end, interval } = needed;
        if interval > LONGEST_INTERVAL {
            let cause = format!(
                "has a sample only every {}, which is too rare for the gate, as in downsampled data",
                Seconds(interval.as_secs())
            );
            return Some(Limit { at: start, cause });
        }
        if start >= end {
            return None;
        }
        if self.pods.range(start..=end).next().is_none() {
            return Some(Limit {
                at: start,
                cause: "has no raw samples, as in a gap or in downsampled data".to_owned(),
            });
        }
        let longest = needed.longest_silence();
        let of_pods = find_gap(self.pods.range(start..=end).chain([&end]), start, longest);
        // If only the requests end, the pods may hang, which the gate judges.
        let of_requests = find_gap(self.requests.range(start..=end), start, longest);
        let (before, after) = of_pods.into_iter().chain(of_requests).min()?;
        let length = if after == end { String::new() } else { format!(" of {}", Seconds((after - before).as_secs())) };
        Some(Limit { at: before, cause: format!("has a gap{length} in its samples, from {}", before.to_time().0) })
    }
}

/// Returns the first two of `start` and the `steps` that are too far apart.
fn find_gap<'t>(
    steps: impl Iterator<Item = &'t Timestamp>,
    start: Timestamp,
    longest: TimeDelta,
) -> Option<(Timestamp, Timestamp)> {
    let mut pairs = steps.scan(start, |before, at| Some((std::mem::replace(before, *at), *at)));
    pairs.find(|(before, at)| *at - *before > longest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::tests::minute;

    /// Returns the minute of the limit in an hour, if the pods and the requests lack samples in these minutes.
    fn limit(pods: [i64; 2], requests: [i64; 2], interval_seconds: i64) -> Option<i64> {
        let steps = |[from, until]: [i64; 2]| {
            let all = (0..=3600 / interval_seconds).map(|step| Timestamp::from_secs(step * interval_seconds));
            all.filter(|at| *at <= minute(from) || *at >= minute(until)).collect()
        };
        let needed = Needed { start: minute(0), end: minute(60), interval: TimeDelta::from_secs(interval_seconds) };
        Coverage { pods: steps(pods), requests: steps(requests) }
            .find_limit(needed)
            .map(|limit| limit.at.as_secs() / 60)
    }

    #[test]
    fn rule_100_gap_limits_a_cluster_but_a_missed_scrape_and_a_hang_do_not() {
        assert_eq!(limit([20, 21], [20, 21], 30), None);
        assert_eq!(limit([20, 22], [20, 22], 60), None);
        assert_eq!(limit([20, 22], [20, 22], 30), Some(20));
        assert_eq!(limit([0, 0], [20, 25], 30), Some(20), "only the requests have a gap");
        assert_eq!(limit([0, 0], [20, 99], 30), None, "the pods stay, and count no requests");
        assert_eq!(limit([20, 99], [20, 99], 30), Some(20), "all samples end");
        assert_eq!(limit([-1, 5], [-1, 5], 30), Some(0), "the baseline begins in a gap");
        assert_eq!(limit([0, 0], [0, 0], 300), Some(0), "downsampled");
    }
}
