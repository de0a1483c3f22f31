//! A circuit breaker: a server that keeps failing is left alone, and asked now and then whether it is back.

use std::time::Duration;

use tokio::time::Instant;

/// Failures in a row after which the server is left alone. Fewer would be one broken connection and its retries.
const FAILURES_TO_OPEN: u32 = 5;
/// The time for which a failing server is left alone at first; doubled each time that it still fails.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause: a gate holds while it lasts, so it is no longer than the default interval of measurements.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The circuit breaker of a server, which tells if the server may be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Breaker {
    state: BreakerState,
    /// A probe that told nothing for so long is forgotten, and another one may go.
    probe_deadline: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BreakerState {
    /// All questions may pass.
    Closed { failures: u32 },
    /// No question may pass until then; the next pause would be this long.
    Open { until: Instant, pause: Duration },
    /// One question was let through as a probe; no other may pass until then.
    Probing { until: Instant, pause: Duration },
}

impl Breaker {
    /// A closed breaker. No attempt lasts longer than `probe_deadline`.
    pub(super) fn new(probe_deadline: Duration) -> Self {
        Self { state: BreakerState::Closed { failures: 0 }, probe_deadline }
    }

    /// True if a question may pass now. After a pause the first one is the probe.
    pub(super) fn pass(&mut self, now: Instant) -> bool {
        match self.state {
            BreakerState::Closed { .. } => true,
            BreakerState::Open { until, .. } | BreakerState::Probing { until, .. } if now < until => false,
            BreakerState::Open { pause, .. } | BreakerState::Probing { pause, .. } => {
                self.state = BreakerState::Probing { until: now + self.probe_deadline, pause };
                true
            }
        }
    }

    /// Notes that the server answered.
    pub(super) fn succeeded(&mut self) {
        self.state = BreakerState::Closed { failures: 0 };
    }

    /// Notes that the server failed.
    pub(super) fn failed(&mut self, now: Instant) {
        self.state = match self.state {
            BreakerState::Closed { failures } if failures + 1 < FAILURES_TO_OPEN => {
                BreakerState::Closed { failures: failures + 1 }
            }
            BreakerState::Closed { .. } => BreakerState::Open { until: now + FIRST_PAUSE, pause: FIRST_PAUSE },
            BreakerState::Probing { pause, .. } => {
                let pause = (pause * 2).min(LONGEST_PAUSE);
                BreakerState::Open { until: now + pause, pause }
            }
            // One that had passed before it opened: no news.
            open @ BreakerState::Open { .. } => open,
        };
    }

    /// True if the breaker lets every question pass.
    pub(super) fn is_closed(&self) -> bool {
        matches!(self.state, BreakerState::Closed { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROBE: Duration = Duration::from_secs(10);

    fn opened(now: Instant) -> Breaker {
        let mut breaker = Breaker::new(PROBE);
        for _ in 0..FAILURES_TO_OPEN {
            assert!(breaker.pass(now));
            breaker.failed(now);
        }
        breaker
    }

    #[test]
    fn it_opens_only_after_failures_in_a_row() {
        let now = Instant::now();
        let mut breaker = Breaker::new(PROBE);
        for _ in 0..3 {
            for _ in 1..FAILURES_TO_OPEN {
                breaker.failed(now);
            }
            breaker.succeeded();
        }
        assert!(breaker.is_closed());
        assert!(!opened(now).is_closed());
        assert!(!opened(now).pass(now + FIRST_PAUSE / 2));
    }

    #[test]
    fn after_the_pause_one_probe_goes_and_its_success_lets_all_pass() {
        let now = Instant::now();
        let mut breaker = opened(now);
        let later = now + FIRST_PAUSE;
        assert!(breaker.pass(later));
        assert!(!breaker.pass(later), "a second probe");
        breaker.succeeded();
        assert!(breaker.pass(later) && breaker.pass(later));
    }

    #[test]
    fn each_failed_probe_doubles_the_pause_up_to_a_limit() {
        let mut now = Instant::now();
        let mut breaker = opened(now);
        for seconds in [2, 4, 8, 16, 30, 30] {
            let pause = Duration::from_secs(seconds);
            assert!(!breaker.pass(now + pause - Duration::from_millis(1)), "before {pause:?}");
            now += pause;
            assert!(breaker.pass(now), "after {pause:?}");
            breaker.failed(now);
            // Others that were under way bring no news.
            breaker.failed(now + Duration::from_secs(1));
        }
    }

    #[test]
    fn a_probe_that_was_given_up_does_not_block_for_ever() {
        let now = Instant::now();
        let mut breaker = opened(now);
        let later = now + FIRST_PAUSE;
        assert!(breaker.pass(later));
        assert!(!breaker.pass(later + PROBE / 2));
        assert!(breaker.pass(later + PROBE));
    }
}
