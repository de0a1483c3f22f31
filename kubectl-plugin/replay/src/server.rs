//! Sends queries gently: a few at a time, again after an outage, and in parts if the server refuses a range.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_query::{QueryFailure, QueryOutput, QueryRange, QueryRequest, RangeSeries};
use rollout_core::{TimeDelta, Timestamp};
use tokio::sync::Semaphore;

use crate::options::Source;

/// The waits before a query is sent again.
const BACKOFF: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];
/// The same if the server limits the rate of queries. Such limits often last a minute.
const RATE_LIMIT_BACKOFF: [Duration; 4] =
    [Duration::from_secs(1), Duration::from_secs(5), Duration::from_secs(20), Duration::from_secs(40)];
/// The most evaluation times in one query. Prometheus allows 11,000.
const MAX_STEPS: i64 = 2000;

/// The evaluation times of a query: `first`, and every `step` after it until `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Times {
    pub first: Timestamp,
    pub last: Timestamp,
    pub step: TimeDelta,
}

impl Times {
    /// Returns the multiples of `step` from `start` until `end`. The query frontends of Thanos and Mimir move other times to those.
    pub fn aligned(start: Timestamp, end: Timestamp, step: TimeDelta) -> Self {
        Self { first: round_up(start, step), last: round_down(end, step), step }
    }

    /// Returns one time, for an instant query.
    pub fn once(at: Timestamp) -> Self {
        Self { first: at, last: at, step: TimeDelta::from_secs(1) }
    }

    pub fn contains(self, at: Timestamp) -> bool {
        (self.first..=self.last).contains(&at) && (at - self.first).as_millis() % self.step.as_millis() == 0
    }

    fn count(self) -> i64 {
        (self.last - self.first).as_millis().div_euclid(self.step.as_millis()) + 1
    }
}

pub(crate) fn round_down(at: Timestamp, step: TimeDelta) -> Timestamp {
    Timestamp::from_millis(at.as_millis() - at.as_millis().rem_euclid(step.as_millis()))
}

pub(crate) fn round_up(at: Timestamp, step: TimeDelta) -> Timestamp {
    round_down(at + step - TimeDelta::from_millis(1), step)
}

/// Returns whether a query for less data might succeed. Servers have no common way to say so.
pub(crate) fn may_be_too_big(failure: &QueryFailure) -> bool {
    match failure {
        QueryFailure::BadQuery(_) | QueryFailure::TooLarge { .. } | QueryFailure::Timeout => true,
        QueryFailure::Http { status, .. } => matches!(status, 400 | 408 | 413 | 422 | 500..),
        _ => false,
    }
}

/// The server of a replay.
pub(crate) struct Server<'a> {
    source: &'a dyn Source,
    permits: Semaphore,
    sent: AtomicU64,
}

impl<'a> Server<'a> {
    pub fn new(source: &'a dyn Source, concurrency: usize) -> Self {
        Self { source, permits: Semaphore::new(concurrency.max(1)), sent: AtomicU64::new(0) }
    }

    /// Returns the number of queries so far.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Evaluates a query in one request, and repeats that after an outage.
    pub async fn query(&self, query: &str, times: Times) -> Result<Vec<RangeSeries>, QueryFailure> {
        let range = (times.first < times.last)
            .then(|| QueryRange { start_millis: times.first.as_millis(), step_seconds: times.step.as_secs() });
        let request = QueryRequest { query, at_millis: times.last.as_millis(), range };
        let at = (times.last - Timestamp::EPOCH).as_secs_f64();
        // The permit is kept during a wait, so that an overloaded server gets fewer queries. The semaphore is never closed.
        let _permit = self.permits.acquire().await;
        let mut attempts = 0;
        loop {
            self.sent.fetch_add(1, Ordering::Relaxed);
            let failure = match self.source.query(request).await {
                QueryOutput::Range(series) => return Ok(series),
                QueryOutput::Vector(series) => {
                    return Ok(series.into_iter().map(|(labels, value)| (labels, vec![(at, value)])).collect());
                }
                QueryOutput::Scalar(value) => return Ok(vec![([].into(), vec![(at, value)])]),
                QueryOutput::Failed(failure) => failure,
            };
            let waits: &[Duration] = match &failure {
                QueryFailure::Http { status: 429, .. } => &RATE_LIMIT_BACKOFF,
                // The same range would cost the server as much again.
                QueryFailure::Timeout if range.is_some() => &[],
                failure if failure.is_outage() => &BACKOFF,
                _ => &[],
            };
            let Some(wait) = waits.get(attempts) else { return Err(failure) };
            tokio::time::sleep(*wait).await;
            attempts += 1;
        }
    }

    /// Evaluates a query in parts of at most `longest`, and passes them to `read` in order. A part that the server refuses is halved.
    pub async fn query_in_parts(
        &self,
        query: &str,
        times: Times,
        longest: TimeDelta,
        mut read: impl FnMut(Times, Vec<RangeSeries>),
    ) -> Result<(), QueryFailure> {
        let mut steps = (longest.as_millis() / times.step.as_millis()).clamp(1, MAX_STEPS);
        let mut first = times.first;
        while first <= times.last {
            let part = Times { first, last: times.last.min(first + times.step * (steps - 1)), ..times };
            match self.query(query, part).await {
                Ok(series) => {
                    read(part, series);
                    first = part.last + times.step;
                }
                Err(failure) if part.count() > 1 && may_be_too_big(&failure) => steps = part.count() / 2,
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    /// Like [`Self::query_in_parts`], for a small result. A series occurs once for each part.
    pub async fn query_all(&self, query: &str, times: Times) -> Result<Vec<RangeSeries>, QueryFailure> {
        let mut all = Vec::new();
        self.query_in_parts(query, times, times.step * MAX_STEPS, |_, series| all.extend(series)).await?;
        Ok(all)
    }
}
