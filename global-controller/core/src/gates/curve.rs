//! Measurements as numbers, for curves. Verdicts don't rest on them.

use std::collections::BTreeMap;

use crds::{MetricRound, Round, Verdict};

use super::{Ask, QueryAnswer, Rule, Sample, SampleKey};

/// Members whose values a round keeps of a metric.
const MAX_MEMBERS: usize = 100;

/// A measurement and what came of it.
pub struct AnsweredAsk<'a> {
    /// The measurement.
    pub ask: &'a Ask,
    /// The answers to its queries; none where nothing was asked.
    pub answers: &'a [QueryAnswer],
    /// The samples that it made.
    pub samples: &'a [(SampleKey, Sample)],
}

/// All measurements of one time as the past keeps them; none if nothing was measured.
pub fn round_of(taken: &[AnsweredAsk<'_>]) -> Option<Round> {
    let first = taken.first()?;
    let step = i64::try_from(first.ask.gate.step).map_or(i64::MAX, |step| step.saturating_add(1));
    let mut values: BTreeMap<&str, Vec<(String, f64, Verdict)>> = BTreeMap::new();
    let mut round = Round { at: first.ask.at, step, metrics: BTreeMap::new() };
    for one in taken {
        // The trial before the first change only counts requests.
        let Some((key, sample)) = one.samples.first().filter(|_| !one.ask.is_trial()) else { continue };
        let measured = round.metrics.entry(key.metric.clone()).or_insert_with(|| limits(&one.ask.metric.rule));
        let count = match sample.verdict {
            Verdict::Pass => &mut measured.passed,
            Verdict::Fail => &mut measured.failed,
            Verdict::Inconclusive | Verdict::NoData => &mut measured.unknown,
        };
        *count += 1;
        let Some((value, control)) = value(one, sample) else { continue };
        measured.control = control;
        if let (Some(control), Rule::Drop { max_drop, .. }) = (control, &one.ask.metric.rule) {
            measured.at_least = Some(control - max_drop.share());
        }
        let member = key.member.clone().unwrap_or_default();
        values.entry(&one.ask.metric.name).or_default().push((member, value, sample.verdict));
    }
    for (metric, mut values) in values {
        let Some(measured) = round.metrics.get_mut(metric) else { continue };
        values.sort_by(|(_, one, _), (_, other, _)| one.total_cmp(other));
        let at = |place: usize| values.get(place).map_or(0.0, |(_, value, _)| *value);
        measured.spread = Some([at(0), at(values.len() / 2), at(values.len() - 1)]);
        if measured.at_least.is_none() && measured.at_most.is_some() {
            values.reverse();
        }
        // Those that failed first, then those next to the limit: sorting keeps the order of equals.
        values.sort_by_key(|(_, _, verdict)| *verdict != Verdict::Fail);
        let named = values.into_iter().filter(|(member, ..)| !member.is_empty()).take(MAX_MEMBERS);
        measured.members = named.map(|(member, value, _)| (member, value)).collect();
    }
    (!round.metrics.is_empty()).then_some(round)
}

/// A metric without values, but with what they must be.
fn limits(rule: &Rule) -> MetricRound {
    match rule {
        Rule::SuccessRate { minimum, .. } => {
            MetricRound { is_share: true, at_least: Some(minimum.share()), ..MetricRound::default() }
        }
        // The limit moves with the control group.
        Rule::Drop { .. } => MetricRound { is_share: true, ..MetricRound::default() },
        Rule::Values { condition, .. } => {
            let (at_least, at_most) = condition.bounds();
            MetricRound { at_least, at_most, ..MetricRound::default() }
        }
    }
}

/// The value of a measurement, and that of the control group; none where there is no number.
fn value(taken: &AnsweredAsk<'_>, sample: &Sample) -> Option<(f64, Option<f64>)> {
    let one = |answer: &QueryAnswer| match answer {
        QueryAnswer::Values(values) => values.first().copied(),
        QueryAnswer::Failed(_) => None,
    };
    let (value, control) = match (&taken.ask.metric.rule, taken.answers) {
        (Rule::SuccessRate { .. }, [good, total]) => {
            let share = one(good)? / one(total)?;
            // Of no requests there is no share, and `min` would make it 1.
            (if share.is_finite() { share.min(1.0) } else { share }, None)
        }
        (Rule::Drop { .. }, _) => {
            let (updated, control) = sample.comparison.as_ref()?.shares()?;
            (updated, Some(control))
        }
        (Rule::Values { condition, .. }, [QueryAnswer::Values(values)]) if !values.is_empty() => {
            (condition.value(values), None)
        }
        _ => return None,
    };
    value.is_finite().then_some((value, control))
}

#[cfg(test)]
mod tests {
    use crds::Revision;

    use super::super::{GateId, Measurement, Metric, Template, Whom};
    use super::*;

    fn ask(member: Option<&str>, rule: Rule) -> Ask {
        let metric = Metric { name: "errors".to_owned(), rule };
        let key = SampleKey { metric: metric.name.clone(), member: member.map(str::to_owned), background: false };
        Ask {
            key,
            gate: GateId { run: 1, step: 1, began_at: 0 },
            also: None,
            revision: Revision("7a".to_owned()),
            asked: Whom::Source(String::new()),
            queries: Vec::new(),
            at: 9000,
            window_seconds: 9,
            metric,
            compared: Vec::new(),
            interval: 5000,
        }
    }

    #[test]
    fn a_round_has_spread_limits_and_the_members_that_failed_first() {
        let rule = Rule::Values { query: Template::known("q"), condition: "value < 0.25".parse().unwrap() };
        let asks: Vec<Ask> = (0..150).map(|n| ask(Some(&format!("m{n:03}")), rule.clone())).collect();
        let answers: Vec<[QueryAnswer; 1]> =
            (0..150).map(|n| [QueryAnswer::Values(vec![f64::from(n) / 500.0])]).collect();
        let samples: Vec<_> = asks
            .iter()
            .zip(&answers)
            .map(|(ask, answers)| ask.measured(&super::super::Samples::default(), &ask.metric.measure(answers)))
            .collect();
        let taken = asks.iter().zip(&answers).zip(&samples);
        let taken: Vec<_> = taken.map(|((ask, answers), samples)| AnsweredAsk { ask, answers, samples }).collect();
        let round = round_of(&taken).unwrap();
        assert_eq!((round.at, round.step), (9000, 2));
        let errors = &round.metrics["errors"];
        assert_eq!((errors.passed, errors.failed, errors.unknown), (125, 25, 0));
        assert_eq!((errors.at_least, errors.at_most, errors.is_share), (None, Some(0.25), false));
        assert_eq!(errors.spread, Some([0.0, 0.15, 0.298]));
        assert_eq!(errors.members.len(), 100);
        assert!(errors.members.contains_key("m149") && errors.members.contains_key("m050"));
        assert!(!errors.members.contains_key("m049"), "neither failed nor next to the limit");
    }

    #[test]
    fn silence_is_a_gap_and_not_a_zero() {
        let rule = Rule::Values { query: Template::known("q"), condition: "value >= 1".parse().unwrap() };
        let ask = ask(None, rule);
        let samples = ask.measured(&super::super::Samples::default(), &Measurement::inconclusive("no answer"));
        let answers = [QueryAnswer::Failed("no answer".to_owned())];
        let round = round_of(&[AnsweredAsk { ask: &ask, answers: &answers, samples: &samples }]).unwrap();
        let errors = &round.metrics["errors"];
        assert_eq!((errors.unknown, errors.spread, errors.at_least), (1, None, Some(1.0)));
    }
}
