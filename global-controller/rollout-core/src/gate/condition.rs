//! Conditions on query results: numeric comparisons joined by `&&`.

use std::fmt;

use super::serde_text::as_text;

/// A condition on the series in a query result, such as `value < 0.25` or `max <= 3 && count >= 2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The source text. Conditions with equal text are equal.
    text: String,
    comparisons: Vec<Comparison>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Comparison {
    subject: Subject,
    operator: Operator,
    /// The source text of the number, which is valid and finite.
    number: String,
}

/// The left-hand side of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// The value of the only series.
    Value,
    Min,
    Max,
    Sum,
    Avg,
    Count,
}

const SUBJECTS: [(&str, Subject); 6] = [
    ("value", Subject::Value),
    ("min", Subject::Min),
    ("max", Subject::Max),
    ("sum", Subject::Sum),
    ("avg", Subject::Avg),
    ("count", Subject::Count),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Less,
    AtMost,
    Greater,
    AtLeast,
    Equal,
    NotEqual,
}

/// The operators, longest first, because `<` is a prefix of `<=`.
const OPERATORS: [(&str, Operator); 6] = [
    ("<=", Operator::AtMost),
    (">=", Operator::AtLeast),
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<", Operator::Less),
    (">", Operator::Greater),
];

/// The error returned when a string is not a valid [`Condition`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "\"{0}\" must be value, min, max, sum, avg or count, then <, <=, >, >=, == or !=, then a number, as in \"value < 0.25\"; join several with &&"
)]
pub struct ParseConditionError(String);

impl std::str::FromStr for Condition {
    type Err = ParseConditionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let comparison =
            |part: &str| Comparison::parse(part).ok_or_else(|| ParseConditionError(part.trim().to_owned()));
        let comparisons = text.split("&&").map(comparison).collect::<Result<_, _>>()?;
        Ok(Self { text: text.to_owned(), comparisons })
    }
}

impl Condition {
    /// Returns whether only an empty result could meet the condition. An empty result never counts as evidence.
    pub(crate) fn requires_empty_result(&self) -> bool {
        let mut counts = self.comparisons.iter().filter(|comparison| comparison.subject == Subject::Count);
        // If one series already exceeds the bound, any larger number does too.
        counts.any(|comparison| match (comparison.operator, comparison.number.parse::<f64>()) {
            (Operator::Less, Ok(upper)) => upper <= 1.0,
            (Operator::AtMost | Operator::Equal, Ok(upper)) => upper < 1.0,
            _ => false,
        })
    }
}

impl Comparison {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let found = OPERATORS.iter().filter_map(|(sign, operator)| Some((text.find(sign)?, sign, operator)));
        // Take the first operator in the text. On a tie, the longer one wins because it is listed first.
        let (at, sign, operator) = found.min_by_key(|(at, ..)| *at)?;
        let subject = text.get(..at)?.trim();
        let number = text.get(at + sign.len()..)?.trim();
        let (_, subject) = SUBJECTS.iter().find(|(name, _)| *name == subject)?;
        number.parse::<f64>().ok().filter(|number| number.is_finite())?;
        Some(Self { subject: *subject, operator: *operator, number: number.to_owned() })
    }

    #[allow(clippy::float_cmp)] // `==` is meant literally, and counts are exact.
    fn is_met(&self, values: &[f64]) -> bool {
        // Validated during parsing.
        let number = self.number.parse().unwrap_or(f64::NAN);
        let value = self.subject.aggregate(values);
        match self.operator {
            Operator::Less => value < number,
            Operator::AtMost => value <= number,
            Operator::Greater => value > number,
            Operator::AtLeast => value >= number,
            Operator::Equal => value == number,
            Operator::NotEqual => value != number,
        }
    }
}

impl Subject {
    /// Computes this aggregate over a list with at least one number. NaN is left out of all but `count`.
    #[allow(clippy::cast_precision_loss)] // A result has far fewer than 2^52 series.
    fn aggregate(self, values: &[f64]) -> f64 {
        let numbers = || values.iter().copied().filter(|value| !value.is_nan());
        match self {
            Self::Value => numbers().next().unwrap_or(f64::NAN),
            Self::Min => numbers().fold(f64::INFINITY, f64::min),
            Self::Max => numbers().fold(f64::NEG_INFINITY, f64::max),
            Self::Sum => numbers().sum(),
            Self::Avg => numbers().sum::<f64>() / numbers().count() as f64,
            Self::Count => values.len() as f64,
        }
    }
}

impl Condition {
    /// Returns the source text of the condition.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the left-hand side of the first comparison, computed over `values`.
    pub(crate) fn value(&self, values: &[f64]) -> f64 {
        let has_number = values.iter().any(|value| !value.is_nan());
        if !has_number {
            return f64::NAN;
        }
        let first = self.comparisons.first();
        first.map_or(f64::NAN, |comparison| comparison.subject.aggregate(values))
    }

    /// Returns the lower and upper bounds that the condition sets on the left-hand side of its first comparison.
    pub(crate) fn bounds(&self) -> (Option<f64>, Option<f64>) {
        let mut lower = None;
        let mut upper = None;
        let subject = self.comparisons.first().map(|comparison| comparison.subject);
        for comparison in self.comparisons.iter().filter(|comparison| Some(comparison.subject) == subject) {
            let number = comparison.number.parse().ok();
            match comparison.operator {
                Operator::Less | Operator::AtMost => upper = number,
                Operator::Greater | Operator::AtLeast => lower = number,
                Operator::Equal => (lower, upper) = (number, number),
                Operator::NotEqual => {}
            }
        }
        (lower, upper)
    }

    /// Returns whether the condition uses `value`, which requires exactly one series.
    pub(crate) fn requires_one_series(&self) -> bool {
        self.comparisons.iter().any(|comparison| comparison.subject == Subject::Value)
    }

    /// Returns whether this value, taken alone, fails a comparison of `min`, `max` or `avg`.
    pub(crate) fn is_exceeded_by(&self, value: f64) -> bool {
        let is_per_series = |subject| matches!(subject, Subject::Min | Subject::Max | Subject::Avg);
        self.comparisons.iter().any(|comparison| is_per_series(comparison.subject) && !comparison.is_met(&[value]))
    }

    /// Returns whether one comparison fails both for all `values` and for the `finite` ones among them.
    pub(crate) fn is_violated(&self, values: &[f64], finite: &[f64]) -> bool {
        self.comparisons.iter().any(|comparison| !comparison.is_met(values) && !comparison.is_met(finite))
    }

    /// Returns whether a list with at least one number meets the condition.
    pub(crate) fn is_met(&self, values: &[f64]) -> bool {
        self.comparisons.iter().all(|comparison| comparison.is_met(values))
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

as_text!(Condition);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_are_evaluated() {
        let cases: [(&str, &[f64], bool); 14] = [
            ("value < 0.25", &[0.2], true),
            ("value < 0.25", &[0.25], false),
            ("value<=0.25", &[0.25], true),
            ("value > -1e-3", &[0.0], true),
            ("value >= 3", &[2.999], false),
            ("value == 0", &[-0.0], true),
            ("value != 0", &[0.0], false),
            ("max <= 3 && count >= 2", &[1.0, 3.0], true),
            ("max <= 3 && count >= 2", &[1.0], false),
            ("max <= 3 && count >= 2", &[1.0, 4.0], false),
            ("min > 0", &[1.0, 0.0], false),
            ("sum == 6", &[1.0, 2.0, 3.0], true),
            ("avg == 2", &[1.0, 2.0, 3.0], true),
            ("count == 1", &[7.0], true),
        ];
        for (text, values, met) in cases {
            assert_eq!(text.parse::<Condition>().unwrap().is_met(values), met, "{text} of {values:?}");
        }
    }

    #[test]
    fn invalid_conditions_are_rejected() {
        for text in [
            "",
            "value",
            "value <",
            "< 3",
            "value < x",
            "value < 1 &&",
            "value =< 1",
            "value < NaN",
            "value < inf",
            "p99 < 1",
            "value < 1 || value > 2",
            "value < 1 < 2",
        ] {
            let error = text.parse::<Condition>().unwrap_err().to_string();
            assert!(error.contains("as in \"value < 0.25\""), "{text}: {error}");
        }
    }
}
