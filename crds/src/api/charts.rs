//! The measurements of a run in the form that the charts of the dashboard and of a replay read.

use serde::Serialize;
use serde_json::{Value, json};

use super::runs::{MeasurementRound, MetricRound};

/// What one round says about a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Finding {
    BelowLimit,
    AtRisk,
    NoData,
    Undecided,
    Passing,
}

/// Returns the rounds with a `finding` for each metric.
pub fn judge_rounds(rounds: &[MeasurementRound]) -> Value {
    let mut judged = json!(rounds);
    for (index, round) in rounds.iter().enumerate() {
        for (name, metric) in &round.metrics {
            judged[index]["metrics"][name]["finding"] = json!(judge(metric));
        }
    }
    judged
}

fn judge(metric: &MetricRound) -> Finding {
    let of_worst_member = metric.worst.first().and_then(|member| metric.members.get(member)).copied();
    let worst = of_worst_member.or(metric.spread.map(|[lowest, ..]| lowest));
    let is_below_limit = worst.zip(metric.at_least).is_some_and(|(value, minimum)| value < minimum);
    if metric.at_risk > 0 {
        return if is_below_limit { Finding::BelowLimit } else { Finding::AtRisk };
    }
    if metric.spread.is_none() && metric.checks.is_empty() {
        return Finding::NoData;
    }
    if metric.passed <= metric.unknown || (metric.unknown > 0 && is_below_limit) {
        return Finding::Undecided;
    }
    Finding::Passing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_passes_only_if_most_series_do() {
        for (lowest, [passed, unknown, at_risk], expected) in [
            (Some(1.0), [2, 1, 0], Finding::Passing),
            (Some(1.0), [1, 1, 0], Finding::Undecided),
            (Some(0.9), [2, 1, 0], Finding::Undecided),
            (Some(0.9), [2, 0, 1], Finding::BelowLimit),
            (Some(1.0), [2, 0, 1], Finding::AtRisk),
            (None, [0, 1, 0], Finding::NoData),
        ] {
            let spread = lowest.map(|lowest| [lowest, 1.0, 1.0]);
            let metric = MetricRound { at_least: Some(0.99), spread, passed, unknown, at_risk, ..Default::default() };
            assert_eq!(judge(&metric), expected, "{metric:?}");
        }
    }
}
