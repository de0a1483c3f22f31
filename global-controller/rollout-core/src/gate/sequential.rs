//! A sequential test of whether one group's requests fail more often than another's by more than an allowed margin. The
//! test may be checked after every measurement and stopped as soon as it rejects.
//!
//! Null hypothesis: the failure rate of the updated members is at most `max_drop` above that of the control group. The
//! test is a mixture of sequential probability ratios. For each alternative (c, u) on a grid, with u above c +
//! `max_drop`, a block of n and m requests with x and y failures multiplies the alternative's value by
//!
//! ```text
//! (c/c°)^x ((1-c)/(1-c°))^(n-x) (u/u°)^y ((1-u)/(1-u°))^(m-y),   u° = c° + max_drop
//! ```
//!
//! where c° is the allowed point nearest to the alternative, that is, the minimizer of n KL(c|c°) + m KL(u|u°). Under
//! the null hypothesis the expectation of this factor is at most 1 (Turner, Ly and Grünwald, "Generic E-variables for
//! exact sequential k-sample tests that allow for optional stopping", 2024; Turner and Grünwald, "Exact anytime-valid
//! confidence intervals for contingency tables and beyond", 2023). The same holds for the product over blocks and the
//! mean over the grid. By Ville's inequality, the mean reaches 1/0.05 in at most 5% of runs, no matter when or how
//! often it is checked.
//!
//! Failure rates may vary between blocks and between the members of a group. Only the difference between the group
//! means within a block matters, so an outage that affects both groups equally has no effect.
//!
//! The mean over the grid is called the e-value. An allowed point is a pair of failure rates that satisfies the null
//! hypothesis.

use serde::{Deserialize, Serialize};

/// The maximum false positive rate when the drop is exactly the allowed margin.
const FALSE_POSITIVE_RATE: f64 = 0.05;
/// The control group failure rates at which the test has the most power. Below the first rate, a drop is detected as
/// fast as at the first rate.
const BASELINES: [f64; 6] = [0.0003, 0.001, 0.003, 0.01, 0.03, 0.1];
/// The amounts by which a drop exceeds the margin at which the test has the most power. Smaller amounts take longer to
/// detect.
const EXCESSES: [f64; 7] = [0.0005, 0.0015, 0.005, 0.015, 0.05, 0.15, 0.5];
/// The maximum number of iterations in the search for c°. This is enough for bisection alone to reach full precision,
/// and Newton's method needs fewer.
const MAX_ITERATIONS: usize = 64;
/// The relative error of c°, which has only a second-order effect on the expectation.
const TOLERANCE: f64 = 1e-10;

/// The total and failed requests of a group. Extrapolated counts can be fractional.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Requests {
    /// The total number of requests.
    pub total: f64,
    /// The number of failed requests, at most `total`.
    pub failed: f64,
}

/// The state of the test: the logarithm of each alternative's value, indexed by baseline and then by excess.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DropTest {
    logarithms: Vec<f64>,
}

impl DropTest {
    /// The e-value at which the null hypothesis is rejected, which shows that the drop exceeds the margin.
    pub const REJECTION_THRESHOLD: f64 = 1.0 / FALSE_POSITIVE_RATE;

    /// Adds a block of new requests. The test stays valid if each member's counts are scaled by a factor k ≤ 1, because
    /// E[z^k] ≤ E[z]^k.
    pub fn observe(&mut self, max_drop: f64, control: Requests, updated: Requests) {
        self.logarithms.resize(BASELINES.len() * EXCESSES.len(), 0.0);
        // With an empty group, the nearest allowed point is the alternative itself, so the block has no effect.
        if control.total <= 0.0 || updated.total <= 0.0 {
            return;
        }
        let alternatives = BASELINES.iter().flat_map(|low| EXCESSES.iter().map(move |excess| (*low, excess)));
        for (logarithm, (low, excess)) in self.logarithms.iter_mut().zip(alternatives) {
            let high = low + max_drop + excess;
            if high < 1.0 {
                let allowed = nearest_allowed(low, high, max_drop, control.total, updated.total);
                *logarithm += log_likelihood_ratio(control, low, allowed)
                    + log_likelihood_ratio(updated, high, allowed + max_drop);
            }
        }
    }

    /// Returns the e-value, which is the mean over all alternatives. It is 1 before the first block.
    pub fn value(&self) -> f64 {
        let Some(max) = self.logarithms.iter().copied().reduce(f64::max) else { return 1.0 };
        let sum: f64 = self.logarithms.iter().map(|one| (one - max).exp()).sum();
        // Cap the exponent so that the result stays finite.
        (max + (sum / to_f64(self.logarithms.len())).ln()).min(700.0).exp()
    }

    /// Returns whether the test shows that the drop exceeds the margin.
    pub fn shows_drop(&self) -> bool {
        self.value() >= Self::REJECTION_THRESHOLD
    }
}

/// Returns the log-likelihood ratio.
fn log_likelihood_ratio(requests: Requests, alternative: f64, allowed: f64) -> f64 {
    let succeeded = requests.total - requests.failed;
    requests.failed * (alternative / allowed).ln() + succeeded * ((1.0 - alternative) / (1.0 - allowed)).ln()
}

/// Returns c°, the control group's failure rate at the allowed point nearest to an alternative.
///
/// This is the zero of the derivative of n KL(low|c°) + m KL(high|c° + `max_drop`). The function is convex, so there is
/// exactly one zero, between `low` and `high - max_drop`. The derivative's denominators are multiplied out.
fn nearest_allowed(low: f64, high: f64, max_drop: f64, n: f64, m: f64) -> f64 {
    let total = n + m;
    let n = n / total;
    let m = m / total;
    let slope = |c: f64| {
        let u = c + max_drop;
        let control = c * (1.0 - c);
        let updated = u * (1.0 - u);
        let value = n * (c - low) * updated + m * (u - high) * control;
        let derivative = n * (updated + (c - low) * (1.0 - 2.0 * u)) + m * (control + (u - high) * (1.0 - 2.0 * c));
        (value, derivative)
    };
    let mut left = low;
    let mut right = high - max_drop;
    let mut c = n * left + m * right;
    for _ in 0..MAX_ITERATIONS {
        let (value, derivative) = slope(c);
        let side = if value < 0.0 { &mut left } else { &mut right };
        *side = c;
        let newton = c - value / derivative;
        let next = if newton > left && newton < right { newton } else { f64::midpoint(left, right) };
        if (next - c).abs() <= TOLERANCE * c {
            return next;
        }
        c = next;
    }
    c
}

#[allow(clippy::cast_precision_loss)] // The number of alternatives is small.
fn to_f64(count: usize) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(total: f64, failed: f64) -> Requests {
        Requests { total, failed }
    }

    /// Returns the probability that exactly `failed` of `total` requests fail.
    fn binomial(total: u32, failed: u32, share: f64) -> f64 {
        let ways: f64 = (0..failed).map(|one| f64::from(total - one) / f64::from(one + 1)).product();
        ways * share.powf(f64::from(failed)) * (1.0 - share).powf(f64::from(total - failed))
    }

    /// Returns the exact expectation of the e-value after one block, summed over all outcomes.
    fn expectation(max_drop: f64, n: u32, m: u32, control: f64, updated: f64, scale: f64) -> f64 {
        let outcomes = (0..=n).flat_map(|x| (0..=m).map(move |y| (x, y)));
        let valued = |(x, y): (u32, u32)| {
            let mut test = DropTest::default();
            let [n_seen, m_seen, x_seen, y_seen] = [n, m, x, y].map(|count| f64::from(count) * scale);
            test.observe(max_drop, requests(n_seen, x_seen), requests(m_seen, y_seen));
            binomial(n, x, control) * binomial(m, y, updated) * test.value()
        };
        outcomes.map(valued).sum()
    }

    #[test]
    fn expectation_is_at_most_one_under_null_hypothesis() {
        for max_drop in [0.0, 0.003, 0.2] {
            for (n, m) in [(1, 1), (12, 3), (4, 15), (20, 20)] {
                for control in [0.0, 0.001, 0.03, 0.2, 0.5, 0.8] {
                    for drop in [-0.5, -0.01, 0.0, 0.5, 1.0].map(|part| part * max_drop) {
                        let updated = f64::clamp(control + drop, 0.0, 1.0);
                        for scale in [1.0, 0.7] {
                            let mean = expectation(max_drop, n, m, control, updated, scale);
                            assert!(mean <= 1.0 + 1e-9, "{mean} for {max_drop} {n} {m} {control} {updated} {scale}");
                        }
                    }
                }
            }
        }
        assert!(
            expectation(0.003, 20, 20, 0.0, 0.3, 1.0) > 2.0,
            "the expectation must rise when the drop exceeds the margin"
        );
    }

    #[test]
    fn blocks_multiply_and_empty_group_has_no_effect() {
        let mut test = DropTest::default();
        assert!((test.value() - 1.0).abs() < 1e-12);
        test.observe(0.003, requests(0.0, 0.0), requests(1000.0, 500.0));
        test.observe(0.003, requests(1000.0, 0.0), requests(0.0, 0.0));
        assert!((test.value() - 1.0).abs() < 1e-12, "{}", test.value());
        let values: Vec<f64> = (0..3)
            .map(|_| {
                test.observe(0.003, requests(1000.0, 1.0), requests(1000.0, 10.0));
                test.value()
            })
            .collect();
        assert!(values[0] < DropTest::REJECTION_THRESHOLD && values[0] > 1.0, "{values:?}");
        assert!(values[2] > DropTest::REJECTION_THRESHOLD && test.shows_drop(), "{values:?}");
    }

    #[test]
    fn extreme_counts_give_finite_value() {
        for (control, updated) in [
            (requests(1e9, 0.0), requests(1e9, 1e9)),
            (requests(1e9, 1e9), requests(1e9, 0.0)),
            (requests(0.4, 0.4), requests(1e7, 3.5)),
        ] {
            for max_drop in [0.0, 0.003, 0.9, 1.0] {
                let mut test = DropTest::default();
                test.observe(max_drop, control, updated);
                assert!(test.value().is_finite() && test.value() >= 0.0, "{control:?} {updated:?} {max_drop}");
            }
        }
    }
}
