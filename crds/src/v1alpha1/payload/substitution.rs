//! Replaces `${NAME}` in the strings of a payload with a member's values (rule 66).

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::Value;

/// The maximum number of variables in a rollout.
pub const MAX_VARIABLES: usize = 32;
/// The maximum size of the variables as JSON, both as declared and with one member's values. Every assignment has a
/// copy, and a store transaction of 1 MiB holds at least 30 assignments.
pub const MAX_VARIABLES_BYTES: usize = 4 * 1024;

/// The error returned when the values add more bytes than allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "spec.substitute adds more than {limit} bytes to the payload; shorten the value of ${{{variable}}} or use it less often"
)]
pub struct SubstitutionError {
    variable: String,
    limit: usize,
}

/// Substitutes variables in one pass, so that a value is never expanded itself. All calls share one limit on growth.
#[derive(Debug)]
pub struct Substitution<'a> {
    variables: &'a BTreeMap<String, String>,
    limit: usize,
    added: usize,
}

impl<'a> Substitution<'a> {
    /// The bytes that values may add to the manifests of a payload. Without a limit, 8 MiB of references to a value
    /// of 4 KiB would take 8 GiB.
    pub const MANIFESTS_LIMIT: usize = 1024 * 1024;

    /// Creates a substitution that adds at most `limit` bytes of JSON.
    pub fn new(variables: &'a BTreeMap<String, String>, limit: usize) -> Self {
        Self { variables, limit, added: 0 }
    }

    /// Substitutes in all strings except map keys. After an error, `value` is partly substituted.
    pub fn apply(&mut self, value: &mut Value) -> Result<(), SubstitutionError> {
        match value {
            _ if self.variables.is_empty() => Ok(()),
            Value::String(text) => self.apply_to_string(text),
            Value::Array(items) => items.iter_mut().try_for_each(|item| self.apply(item)),
            Value::Object(fields) => fields.values_mut().try_for_each(|field| self.apply(field)),
            _ => Ok(()),
        }
    }

    /// Substitutes in one string.
    pub fn apply_to_string(&mut self, text: &mut String) -> Result<(), SubstitutionError> {
        let mut result = String::new();
        let mut copied = 0;
        for (range, name, value) in references(text, self.variables) {
            let escaped_bytes = Value::from(value.as_str()).to_string().len() - 2;
            self.added += escaped_bytes.saturating_sub(range.len());
            if self.added > self.limit {
                return Err(SubstitutionError { variable: name.clone(), limit: self.limit });
            }
            result.push_str(&text[copied..range.start]);
            result.push_str(value);
            copied = range.end;
        }
        if copied > 0 {
            text.replace_range(..copied, &result);
        }
        Ok(())
    }
}

/// Returns true if `text` refers to one of the `variables`.
pub fn has_variable(text: &str, variables: &BTreeMap<String, String>) -> bool {
    references(text, variables).next().is_some()
}

/// Returns true if `name` has 1 to 63 letters, digits and underscores, and does not start with a digit.
pub fn is_variable_name(name: &str) -> bool {
    name.len() <= 63 && name.bytes().all(is_name_byte) && name.starts_with(|first: char| !first.is_ascii_digit())
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// Returns the position, name and value of each reference to a declared variable. Takes linear time.
fn references<'a>(
    text: &'a str,
    variables: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = (Range<usize>, &'a String, &'a String)> {
    text.match_indices('$').filter_map(move |(start, _)| {
        let rest = text[start..].strip_prefix("${")?;
        let (name, after) = rest.split_at(rest.bytes().position(|byte| !is_name_byte(byte))?);
        if !after.starts_with('}') {
            return None;
        }
        let (name, value) = variables.get_key_value(name)?;
        Some((start..start + name.len() + "${}".len(), name, value))
    })
}

pub(crate) fn variables_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "object",
        "maxProperties": MAX_VARIABLES,
        "additionalProperties": {"type": "string", "maxLength": MAX_VARIABLES_BYTES},
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn variables() -> BTreeMap<String, String> {
        [("A", "é\"\n"), ("B", "${A}"), ("C", "A"), ("EMPTY", "")]
            .map(|(name, value)| (name.into(), value.into()))
            .into()
    }

    #[test]
    fn rule_66_only_declared_variables_in_strings_are_replaced_once() {
        let untouched = "$A ${a} ${AB} ${A:-x} ${ A } ${é} {{cluster}} $(A) ${} ${A";
        let mut value = json!({"${A}": ["ü${A}${EMPTY}/${B}!", "${${C}}", untouched, 7]});
        Substitution::new(&variables(), 100).apply(&mut value).unwrap();
        assert_eq!(value, json!({"${A}": ["üé\"\n/${A}!", "${A}", untouched, 7]}));
    }

    #[test]
    fn rule_66_growth_is_counted_as_json_across_calls() {
        let variables = variables();
        let mut substitution = Substitution::new(&variables, 4);
        let results = [(); 3].map(|()| substitution.apply(&mut json!("${A}")).is_ok());
        assert_eq!(results, [true, true, false]);
    }
}
