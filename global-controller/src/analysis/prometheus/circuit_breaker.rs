//! A circuit breaker that stops querying a failing server and probes it periodically.

use std::time::Duration;

use tokio::time::Instant;

/// Consecutive failures that open the circuit. Fewer could come from one broken connection and its retries.
const FAILURES_TO_OPEN: u32 = 5;
/// Initial time that the circuit stays open. It doubles after each failed probe.
const INITIAL_BACKOFF: Duration = Duration::from_secs(2);
/// Maximum time that the circuit stays open. Gates hold meanwhile, so it does not exceed the default measurement
/// interval.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// The circuit breaker of one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CircuitBreaker {
    state: BreakerState,
    /// A probe without a result after this long is abandoned, and another one is allowed.
    probe_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BreakerState {
    /// All queries are allowed.
    Closed { failures: u32 },
    /// No query is allowed before `until`. `backoff` is the length of this open period.
    Open { until: Instant, backoff: Duration },
    /// One query was allowed as a probe. No other is allowed before `until`.
    Probing { until: Instant, backoff: Duration },
}

impl CircuitBreaker {
    /// Creates a closed breaker. No attempt may take longer than `probe_timeout`.
    pub(super) fn new(probe_timeout: Duration) -> Self {
        Self { state: BreakerState::Closed { failures: 0 }, probe_timeout }
    }

    /// Returns true if a query is allowed now. The first query after an open period is the probe.
    pub(super) fn try_acquire(&mut self, now: Instant) -> bool {
        match self.state {
            BreakerState::Closed { .. } => true,
            BreakerState::Open { until, .. } | BreakerState::Probing { until, .. } if now < until => false,
            BreakerState::Open { backoff, .. } | BreakerState::Probing { backoff, .. } => {
                self.state = BreakerState::Probing { until: now + self.probe_timeout, backoff };
                true
            }
        }
    }

    /// Records a successful attempt.
    pub(super) fn record_success(&mut self) {
        self.state = BreakerState::Closed { failures: 0 };
    }

    /// Records a failed attempt.
    pub(super) fn record_failure(&mut self, now: Instant) {
        self.state = match self.state {
            BreakerState::Closed { failures } if failures + 1 < FAILURES_TO_OPEN => {
                BreakerState::Closed { failures: failures + 1 }
            }
            BreakerState::Closed { .. } => {
                BreakerState::Open { until: now + INITIAL_BACKOFF, backoff: INITIAL_BACKOFF }
            }
            BreakerState::Probing { backoff, .. } => {
                let backoff = (backoff * 2).min(MAX_BACKOFF);
                BreakerState::Open { until: now + backoff, backoff }
            }
            // This query started before the circuit opened, so it adds no information.
            open @ BreakerState::Open { .. } => open,
        };
    }

    /// Returns true if all queries are allowed.
    pub(super) fn is_closed(&self) -> bool {
        matches!(self.state, BreakerState::Closed { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

    fn open_breaker(now: Instant) -> CircuitBreaker {
        let mut breaker = CircuitBreaker::new(PROBE_TIMEOUT);
        for _ in 0..FAILURES_TO_OPEN {
            assert!(breaker.try_acquire(now));
            breaker.record_failure(now);
        }
        breaker
    }

    #[test]
    fn opens_only_after_consecutive_failures() {
        let now = Instant::now();
        let mut breaker = CircuitBreaker::new(PROBE_TIMEOUT);
        for _ in 0..3 {
            for _ in 1..FAILURES_TO_OPEN {
                breaker.record_failure(now);
            }
            breaker.record_success();
        }
        assert!(breaker.is_closed());
        assert!(!open_breaker(now).is_closed());
        assert!(!open_breaker(now).try_acquire(now + INITIAL_BACKOFF / 2));
    }

    #[test]
    fn successful_probe_closes_circuit() {
        let now = Instant::now();
        let mut breaker = open_breaker(now);
        let later = now + INITIAL_BACKOFF;
        assert!(breaker.try_acquire(later));
        assert!(!breaker.try_acquire(later), "only one probe is allowed");
        breaker.record_success();
        assert!(breaker.try_acquire(later) && breaker.try_acquire(later));
    }

    #[test]
    fn failed_probes_double_backoff_up_to_limit() {
        let mut now = Instant::now();
        let mut breaker = open_breaker(now);
        for seconds in [2, 4, 8, 16, 30, 30] {
            let backoff = Duration::from_secs(seconds);
            assert!(!breaker.try_acquire(now + backoff - Duration::from_millis(1)), "before {backoff:?}");
            now += backoff;
            assert!(breaker.try_acquire(now), "after {backoff:?}");
            breaker.record_failure(now);
            // Failures of queries that were already in flight are ignored.
            breaker.record_failure(now + Duration::from_secs(1));
        }
    }

    #[test]
    fn abandoned_probe_does_not_block_forever() {
        let now = Instant::now();
        let mut breaker = open_breaker(now);
        let later = now + INITIAL_BACKOFF;
        assert!(breaker.try_acquire(later));
        assert!(!breaker.try_acquire(later + PROBE_TIMEOUT / 2));
        assert!(breaker.try_acquire(later + PROBE_TIMEOUT));
    }
}
