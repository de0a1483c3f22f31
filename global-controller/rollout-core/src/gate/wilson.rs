//! Confidence intervals for a measured success rate.

/// The standard normal quantile for a two-sided 95% interval.
const Z: f64 = 1.959_963_984_540_054;

/// Returns the 95% Wilson score interval (Wilson, 1927) for `good` successes out of `total`. Both bounds are between 0 and
/// 1.
///
/// Unlike the normal approximation, it does not collapse to a point for rates near 1 or small samples. For example, 50
/// successes out of 50 are consistent with a true rate of 92.9%.
pub(crate) fn interval(good: f64, total: f64) -> (f64, f64) {
    let rate = good / total;
    let z2 = Z * Z;
    let scale = 1.0 + z2 / total;
    let center = (rate + z2 / (2.0 * total)) / scale;
    let half = Z * (rate * (1.0 - rate) / total + z2 / (4.0 * total * total)).sqrt() / scale;
    ((center - half).max(0.0), (center + half).min(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Method 3 in table I of Newcombe, "Two-sided confidence intervals for the single proportion", 1998.
    #[test]
    fn interval_matches_published_values() {
        let cases = [
            (81.0, 263.0, 0.2553, 0.3662),
            (15.0, 148.0, 0.0624, 0.1605),
            (0.0, 20.0, 0.0, 0.1611),
            (1.0, 29.0, 0.0061, 0.1718),
        ];
        for (good, total, low, high) in cases {
            let (found_low, found_high) = interval(good, total);
            assert!((found_low - low).abs() < 5.1e-5, "{good} of {total}: {found_low} is not {low}");
            assert!((found_high - high).abs() < 5.1e-5, "{good} of {total}: {found_high} is not {high}");
        }
    }
}
