//! Conditions that the answer to a query must meet: comparisons with numbers, joined by `&&`.

use std::fmt;

use super::as_text::as_text;

/// A condition over the series of an answer, for example `value < 0.25` or `max <= 3 && count >= 2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The condition as it was written; equal texts are equal conditions.
    text: String,
    comparisons: Vec<Comparison>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Comparison {
    subject: Subject,
    operator: Operator,
    /// The number as it was written: valid and finite.
    number: String,
}

/// The value that is compared with a number.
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
    More,
    AtLeast,
    Equal,
    Unequal,
}

/// The operators, longer ones first: `<=` begins as `<` does.
const OPERATORS: [(&str, Operator); 6] = [
    ("<=", Operator::AtMost),
    (">=", Operator::AtLeast),
    ("==", Operator::Equal),
    ("!=", Operator::Unequal),
    ("<", Operator::Less),
    (">", Operator::More),
];

/// The error for a text that is no condition.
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
    /// The condition that every count meets, zero included.
    pub(super) fn of_any_count() -> Self {
        let comparison = Comparison { subject: Subject::Value, operator: Operator::AtLeast, number: "0".to_owned() };
        Self { text: "value >= 0".to_owned(), comparisons: vec![comparison] }
    }

    /// True if only an answer without series would meet the condition, and that is never evidence.
    pub(crate) fn needs_silence(&self) -> bool {
        let mut counts = self.comparisons.iter().filter(|comparison| comparison.subject == Subject::Count);
        // One series is too many already, and more don't meet it either.
        counts.any(|one| match (one.operator, one.number.parse::<f64>()) {
            (Operator::Less, Ok(most)) => most <= 1.0,
            (Operator::AtMost | Operator::Equal, Ok(most)) => most < 1.0,
            _ => false,
        })
    }
}

impl Comparison {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let found = OPERATORS.iter().filter_map(|(sign, operator)| Some((text.find(sign)?, sign, operator)));
        // The first sign in the text; of two that begin there the longer one, which comes first.
        let (at, sign, operator) = found.min_by_key(|(at, ..)| *at)?;
        let (subject, number) = (text.get(..at)?.trim(), text.get(at + sign.len()..)?.trim());
        let (_, subject) = SUBJECTS.iter().find(|(name, _)| *name == subject)?;
        number.parse::<f64>().ok().filter(|number| number.is_finite())?;
        Some(Self { subject: *subject, operator: *operator, number: number.to_owned() })
    }

    #[allow(clippy::float_cmp)] // Whoever writes == means it: counts are exact.
    fn holds(&self, values: &[f64]) -> bool {
        // Checked when it was parsed.
        let number = self.number.parse().unwrap_or(f64::NAN);
        let value = self.subject.of(values);
        match self.operator {
            Operator::Less => value < number,
            Operator::AtMost => value <= number,
            Operator::More => value > number,
            Operator::AtLeast => value >= number,
            Operator::Equal => value == number,
            Operator::Unequal => value != number,
        }
    }
}

impl Subject {
    /// The value of this subject among finite numbers, of which there is at least one.
    fn of(self, values: &[f64]) -> f64 {
        #[allow(clippy::cast_precision_loss)] // Series that fit into an answer are far fewer than 2^52.
        let count = values.len() as f64;
        match self {
            Self::Value => values.first().copied().unwrap_or(f64::NAN),
            Self::Min => values.iter().copied().fold(f64::INFINITY, f64::min),
            Self::Max => values.iter().copied().fold(f64::NEG_INFINITY, f64::max),
            Self::Sum => values.iter().sum(),
            Self::Avg => values.iter().sum::<f64>() / count,
            Self::Count => count,
        }
    }
}

impl Condition {
    /// The condition as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The number among these values that the condition speaks of first.
    pub(super) fn value(&self, values: &[f64]) -> f64 {
        self.comparisons.first().map_or(f64::NAN, |comparison| comparison.subject.of(values))
    }

    /// The least and the greatest number that meet the condition, as far as it says them of what it speaks of first.
    pub(super) fn bounds(&self) -> (Option<f64>, Option<f64>) {
        let (mut least, mut most) = (None, None);
        let subject = self.comparisons.first().map(|comparison| comparison.subject);
        for comparison in self.comparisons.iter().filter(|comparison| Some(comparison.subject) == subject) {
            let number = comparison.number.parse().ok();
            match comparison.operator {
                Operator::Less | Operator::AtMost => most = number,
                Operator::More | Operator::AtLeast => least = number,
                Operator::Equal => (least, most) = (number, number),
                Operator::Unequal => {}
            }
        }
        (least, most)
    }

    /// True if the condition speaks of the only series.
    pub(super) fn wants_one_series(&self) -> bool {
        self.comparisons.iter().any(|comparison| comparison.subject == Subject::Value)
    }

    /// True if these values, finite and at least one, meet the condition.
    pub(super) fn holds(&self, values: &[f64]) -> bool {
        self.comparisons.iter().all(|comparison| comparison.holds(values))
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
    fn a_condition_is_met_or_not() {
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
            assert_eq!(text.parse::<Condition>().unwrap().holds(values), met, "{text} of {values:?}");
        }
    }

    #[test]
    fn what_is_no_condition_is_refused() {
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
