//! Compares the result of a custom query with its condition (rule 27).

use crds::{QueryResult, Verdict};

use super::measurement::Measurement;
use super::reading::{BadValue, ComparedValues, Reading, Unusable, ValuesReading};
use crate::analysis::probe::names::QueryName;
use crate::analysis::series::state::PodScope;
use crate::gate::Condition;

pub(super) fn read_values(measurement: &Measurement<'_>, condition: &Condition) -> Reading {
    let Measurement { results, context, .. } = measurement;
    let Some(result) = results.get(QueryName::Value) else { return Reading::Unusable(Unusable::NoResult) };
    Reading::Values(ValuesReading {
        compared: compare_values(result, condition),
        lacks_numerator: results.is_empty(QueryName::Value) && results.number(QueryName::Denominator).is_some(),
        may_lack_data: context.is_quiet && context.scope == PodScope::Canary,
        baseline: context.baseline.and_then(|baseline| baseline.value),
    })
}

fn compare_values(result: &QueryResult, condition: &Condition) -> Result<ComparedValues, BadValue> {
    let values = result.values().map_err(|reason| BadValue::Failed(reason.to_owned()))?;
    // NaN is an idle series, which is evidence neither for nor against the revision.
    let (idle, numbers): (Vec<f64>, Vec<f64>) = values.iter().partition(|value| value.is_nan());
    let mut finite: Vec<f64> = numbers.iter().copied().filter(|value| value.is_finite()).collect();
    if condition.requires_one_series() && numbers.len() > 1 {
        return Err(BadValue::SeveralSeries(numbers.len()));
    }
    let verdict = if !finite.is_empty() && condition.is_violated(values, &finite) {
        finite.sort_by_cached_key(|value| !condition.is_exceeded_by(*value));
        Verdict::Fail
    } else {
        check_values(if numbers.is_empty() { values } else { &numbers })?;
        // Otherwise the outcome depends on whether `count` includes the idle series.
        if condition.is_met(values) && condition.is_met(&finite) { Verdict::Pass } else { Verdict::NoData }
    };
    let infinite = numbers.len() - finite.len();
    Ok(ComparedValues { verdict, condition: condition.clone(), finite, infinite, idle: idle.len() })
}

/// Returns the only value of a result.
pub(super) fn single_value(result: &QueryResult) -> Result<f64, BadValue> {
    match result.values().map_err(|reason| BadValue::Failed(reason.to_owned()))? {
        [] => Err(BadValue::NoSeries),
        [value] => check_values(&[*value]).map(|()| *value),
        values => Err(BadValue::SeveralSeries(values.len())),
    }
}

/// Checks that the values can serve as evidence.
fn check_values(values: &[f64]) -> Result<(), BadValue> {
    if values.is_empty() {
        return Err(BadValue::NoSeries);
    }
    if values.iter().any(|value| value.is_infinite()) {
        return Err(BadValue::Infinite);
    }
    if values.iter().any(|value| value.is_nan()) {
        return Err(BadValue::NotANumber);
    }
    Ok(())
}

/// Returns the value that a condition checks in a result, if it is finite.
pub(crate) fn checked_value(condition: &Condition, result: &QueryResult) -> Option<f64> {
    let values = result.values().ok().filter(|values| !values.is_empty())?;
    Some(condition.value(values)).filter(|value| value.is_finite())
}
