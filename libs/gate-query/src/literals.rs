//! Separates a query into its form and its literals, so that the queries of all rollouts and rounds have only a few forms.
//!
//! A form has an index in place of each matcher's value, range and offset. The parser would also compile every regular
//! expression that it reads, which for 100 members takes far longer than the rest of a round.

use std::sync::LazyLock;

use regex::Regex;
use rollout_core::MEMBER_MARK;

use crate::syntax::{MatcherValue, replace_matcher_values};

/// The index of the regular expression that matches the members.
pub(crate) const MEMBERS: &str = "0";
/// Makes an index a duration that the parser prints as it has read it.
const DURATION_UNIT: &str = "y";

/// Matches a range or an offset, whose duration is the second group.
static DURATION: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"(\[|offset )([0-9][0-9.]*e[+-][0-9]+|[0-9][0-9a-z.]*)").ok());

/// The literals of one query, by index.
pub(crate) struct Literals(Vec<Option<String>>);

impl Literals {
    /// Returns the form of a query, and its literals. `None` if a regular expression selects the member, which cannot be batched.
    pub fn extract(query: &str) -> Option<(String, Self)> {
        let mut literals = Self(vec![None]);
        let form = replace_matcher_values(query, |value| match value {
            MatcherValue::Regex(regex) if regex.contains(MEMBER_MARK) => Err(()),
            MatcherValue::Text(text) if text.contains(MEMBER_MARK) => Ok(text.to_owned()),
            MatcherValue::Regex(quoted) | MatcherValue::Text(quoted) => Ok(format!("\"{}\"", literals.add(quoted))),
        });
        let form =
            replace_durations(&form.ok()?, |duration| Some(format!("{}{DURATION_UNIT}", literals.add(duration))))?;
        Some((form, literals))
    }

    /// Returns a rewritten form with the literals, and with the regular expression `members`.
    ///
    /// Returns `None` unless the form has every index once. The printer may have turned other text into an index, such as
    /// `offset +1y`.
    pub fn restore(mut self, form: &str, members: &str) -> Option<String> {
        let form = replace_durations(form, |index| self.take(index.strip_suffix(DURATION_UNIT)?))?;
        let query = replace_matcher_values(&form, |value| match value {
            MatcherValue::Regex(index) if index.trim_matches('"') == MEMBERS => Ok(format!("\"{members}\"")),
            // The printer turns a quoted metric name into a matcher.
            MatcherValue::Text(name) if name.contains(char::is_alphabetic) => Ok(name.to_owned()),
            MatcherValue::Regex(index) | MatcherValue::Text(index) => self.take(index.trim_matches('"')).ok_or(()),
        });
        query.ok().filter(|_| self.0.iter().all(Option::is_none))
    }

    fn add(&mut self, literal: &str) -> usize {
        self.0.push(Some(literal.to_owned()));
        self.0.len() - 1
    }

    fn take(&mut self, index: &str) -> Option<String> {
        self.0.get_mut(index.parse::<usize>().ok()?)?.take()
    }
}

fn replace_durations(query: &str, mut replace: impl FnMut(&str) -> Option<String>) -> Option<String> {
    let mut replaced = String::with_capacity(query.len());
    let mut copied = 0;
    for duration in DURATION.as_ref()?.captures_iter(query).filter_map(|found| found.get(2)) {
        replaced.extend([query.get(copied..duration.start())?, &replace(duration.as_str())?]);
        copied = duration.end();
    }
    Some(replaced + query.get(copied..)?)
}
