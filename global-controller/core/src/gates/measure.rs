//! The way from an answer of Prometheus to a verdict.

use crds::{Confidence, Percentage, Verdict};

use super::{Condition, Metric, Rule, wilson};

/// The most by which extrapolation makes a part larger than the whole.
const MOST_EXTRAPOLATED: f64 = 1.1;

/// Longest text of what was found, in characters.
const MAX_FOUND_CHARS: usize = 200;

/// The result of a success rate whose query for all requests finds no series.
pub(super) const NO_REQUESTS_FOUND: &str = "total: no series";

/// The answer of Prometheus to one query.
#[derive(Clone, Debug, PartialEq)]
pub enum QueryAnswer {
    /// Values of the series, none at all included.
    Values(Vec<f64>),
    /// No answer that can be used, and the reason, for people.
    Failed(String),
}

/// The result of one measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Measurement {
    /// The result in a word.
    pub verdict: Verdict,
    /// The result in a text for people.
    pub found: String,
}

impl Measurement {
    /// Bounds the text: answers of strangers are repeated in it.
    pub fn new(verdict: Verdict, found: &str) -> Self {
        Self { verdict, found: crds::shortened(found, MAX_FOUND_CHARS) }
    }

    /// A measurement for which nothing was asked, or no answer could be used.
    pub fn inconclusive(why: &str) -> Self {
        Self::new(Verdict::Inconclusive, why)
    }
}

impl Metric {
    /// The measurement that the answers to the metric's queries make: one for values, those to good and total for a
    /// success rate.
    pub fn measure(&self, answers: &[QueryAnswer]) -> Measurement {
        match (&self.rule, answers) {
            (Rule::SuccessRate { minimum, min_requests, confidence, .. }, [good, total]) => {
                success_rate(good, total, *minimum, *min_requests, *confidence)
            }
            (Rule::Values { condition, .. }, [answer]) => values(answer, condition),
            _ => Measurement::inconclusive("the number of answers is not that of the queries"),
        }
    }
}

fn success_rate(
    good: &QueryAnswer,
    total: &QueryAnswer,
    minimum: Percentage,
    min_requests: u32,
    confidence: Option<Confidence>,
) -> Measurement {
    let total = match only(total, "total") {
        Ok(total) => total,
        Err(measured) => return measured,
    };
    if total < f64::from(min_requests) {
        let found = format!("{} requests, fewer than minRequests ({min_requests})", total.max(0.0).floor());
        return Measurement::new(Verdict::NoData, &found);
    }
    let good = match only(good, "good").and_then(|good| part_of(good, total)) {
        Ok(good) => good,
        Err(measured) => return measured,
    };
    let least = minimum.share();
    let (low, high) = confidence.map_or((good / total, good / total), |one| wilson::interval(good, total, one));
    let verdict = match (low >= least, high < least) {
        (true, _) => Verdict::Pass,
        (_, true) => Verdict::Fail,
        _ => Verdict::Inconclusive,
    };
    let between = confidence.map_or_else(String::new, |_| format!(" (between {} and {})", share(low), share(high)));
    let success = share_beside(good / total, least);
    let found = format!("{success}{between} of {} requests succeed, minimum {minimum}", total.round());
    Measurement::new(verdict, &found)
}

/// The number of good requests among all. Prometheus extrapolates both counts, so the smaller one may come out a little
/// larger; much more of them, or less than none, is no count of the same requests.
pub(super) fn part_of(good: f64, total: f64) -> Result<f64, Measurement> {
    if (0.0..=total * MOST_EXTRAPOLATED + 1.0).contains(&good) {
        return Ok(good.min(total));
    }
    let (good, total) = (number(good), number(total));
    let why = format!("good counts {good} requests of {total}: both queries must count the same requests");
    Err(Measurement::inconclusive(&why))
}

fn values(answer: &QueryAnswer, condition: &Condition) -> Measurement {
    let values = match answer {
        QueryAnswer::Failed(why) => return Measurement::inconclusive(why),
        QueryAnswer::Values(values) => values,
    };
    if let Err(measured) = check(values, condition.wants_one_series()) {
        return measured;
    }
    let verdict = if condition.holds(values) { Verdict::Pass } else { Verdict::Fail };
    let shown: Vec<String> = values.iter().take(3).map(|value| number(*value)).collect();
    let more =
        if values.len() > shown.len() { format!(" and {} more", values.len() - shown.len()) } else { String::new() };
    let found = format!("{}{more}, must be {}", shown.join(", "), condition.as_str());
    Measurement::new(verdict, &found)
}

/// The only value of an answer.
pub(super) fn only(answer: &QueryAnswer, what: &str) -> Result<f64, Measurement> {
    match answer {
        QueryAnswer::Failed(why) => Err(Measurement::inconclusive(&format!("{what}: {why}"))),
        QueryAnswer::Values(values) => {
            check(values, true)
                .map_err(|measured| Measurement { found: format!("{what}: {}", measured.found), ..measured })?;
            Ok(values.first().copied().unwrap_or(f64::NAN))
        }
    }
}

/// Checks that these values can be evidence at all. What is no number comes of dividing by nothing: there was nothing
/// to measure.
fn check(values: &[f64], wants_one: bool) -> Result<(), Measurement> {
    if values.is_empty() {
        return Err(Measurement::new(Verdict::NoData, "no series"));
    }
    if wants_one && values.len() > 1 {
        return Err(Measurement::inconclusive(&format!(
            "{} series where one is meant: aggregate the query",
            values.len()
        )));
    }
    if values.iter().any(|value| value.is_infinite()) {
        return Err(Measurement::inconclusive("an infinite value"));
    }
    if values.iter().any(|value| value.is_nan()) {
        return Err(Measurement::new(Verdict::NoData, "not a number (NaN)"));
    }
    Ok(())
}

/// A share in percent with two decimals, cut off rather than rounded: one just below a minimum is not shown as the
/// minimum.
pub(super) fn share(share: f64) -> String {
    percent(share, 2)
}

/// A share in percent that is seen to be above a minimum if it is. Minimums have up to four decimals.
fn share_beside(share: f64, minimum: f64) -> String {
    let cut = (share * 1e4).floor() / 1e4;
    percent(share, if share >= minimum && cut < minimum { 4 } else { 2 })
}

fn percent(share: f64, decimals: i32) -> String {
    let steps = 10_f64.powi(decimals);
    // 0.9707 times 10,000 may come out a little less than 9707.
    format!("{}%", trimmed(&format!("{:.4}", (share * 100.0 * steps + 1e-6).floor() / steps)))
}

fn number(value: f64) -> String {
    if value != 0.0 && !(1e-3..1e15).contains(&value.abs()) {
        return format!("{value:e}");
    }
    trimmed(&format!("{value:.4}"))
}

fn trimmed(decimal: &str) -> String {
    decimal.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
#[path = "measure_test.rs"]
mod tests;
