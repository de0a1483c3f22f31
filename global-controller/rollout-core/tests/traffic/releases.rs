//! Simulated releases, judged by the success rate test and by a threshold on one-minute rates.

use crds::{Percentage, Verdict};
use rollout_core::{RateLimits, RateTest, Requests};

use super::Random;

const TICK_SECONDS: u32 = 15;
/// The default interval and window, in ticks.
const INTERVAL: usize = 2;
const WINDOW: usize = 8;
/// How long after its pause an undecided release is followed.
const MAX_DELAY_SECONDS: u32 = 3600;

/// The traffic of a release during one pause.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    pub clusters: u32,
    /// The requests per second to each cluster.
    pub per_second: u32,
    /// The fraction of requests that fail from `fails_from` on. Before that, 0.1% fail.
    pub failure_rate: f64,
    pub fails_from: u32,
    pub pause_seconds: u32,
    /// The number of requests that fail together.
    pub burst: u32,
    /// Whether counts are extrapolated from scrapes every 30s, as `increase` does, instead of being exact.
    pub is_scraped: bool,
}

/// The verdicts on one simulated release.
#[derive(Clone, Copy, Debug)]
pub struct Outcome {
    /// The verdict of the success rate test. `Inconclusive` if it was undecided an hour after the pause.
    pub verdict: Verdict,
    /// The time of that verdict.
    pub seconds: u32,
    /// The largest number of minutes of the pause that any cluster spent below the minimum.
    pub bad_minutes: usize,
}

impl Release {
    pub const fn new(failure_rate: f64, per_second: u32, clusters: u32) -> Self {
        Self { clusters, per_second, failure_rate, fails_from: 0, pause_seconds: 300, burst: 1, is_scraped: false }
    }

    pub fn simulate(self, random: &mut Random) -> Outcome {
        let limits = RateLimits { minimum: Percentage::DEFAULT_MINIMUM, min_requests: 100, series: self.clusters };
        let mut clusters = vec![(RateTest::default(), Vec::new()); self.clusters as usize];
        let mut decided = None;
        let mut now = 0;
        while now < self.pause_seconds + if decided.is_some() { 0 } else { MAX_DELAY_SECONDS } {
            let mut verdicts = Vec::new();
            for (test, ticks) in &mut clusters {
                ticks.extend((0..INTERVAL).map(|_| self.draw_failures(now, random)));
                let window = self.count(&ticks[ticks.len().saturating_sub(WINDOW)..]);
                verdicts.push(test.observe(window, 0.25, limits).0);
            }
            now += 2 * TICK_SECONDS;
            // A measurement without two scrapes does not count, so the pause takes one more.
            let is_over = now >= self.pause_seconds + if self.is_scraped { 2 * TICK_SECONDS } else { 0 };
            if verdicts.contains(&Verdict::Fail) {
                decided.get_or_insert((Verdict::Fail, now));
            } else if is_over && verdicts.iter().all(|verdict| *verdict == Verdict::Pass) {
                decided.get_or_insert((Verdict::Pass, now));
            }
        }
        let bad_minutes = clusters.iter().map(|(_, ticks)| {
            let minutes = ticks.chunks(4).take(self.pause_seconds as usize / 60).map(|minute| self.count(minute));
            minutes.filter(|minute| minute.failed > 0.005 * minute.total).count()
        });
        let (verdict, seconds) = decided.unwrap_or((Verdict::Inconclusive, now));
        Outcome { verdict, seconds, bad_minutes: bad_minutes.max().unwrap_or(0) }
    }

    fn draw_failures(self, now: u32, random: &mut Random) -> f64 {
        let rate = if now >= self.fails_from { self.failure_rate } else { 0.001 };
        let bursts = random.requests(self.per_second * TICK_SECONDS, rate / f64::from(self.burst));
        (bursts.failed * f64::from(self.burst)).min(bursts.total)
    }

    #[allow(clippy::cast_precision_loss)] // At most eight ticks.
    fn count(self, ticks: &[f64]) -> Requests {
        let seen = if self.is_scraped { &ticks[1..ticks.len() - 1] } else { ticks };
        if seen.is_empty() {
            return Requests::default();
        }
        let length = ticks.len() as f64;
        Requests {
            total: f64::from(self.per_second * TICK_SECONDS) * length,
            failed: seen.iter().sum::<f64>() * length / seen.len() as f64,
        }
    }
}
