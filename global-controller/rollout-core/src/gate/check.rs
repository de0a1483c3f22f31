//! The settings of a check, with placeholders.
//!
//! Unlike a query, a check can contain scripts and JSON. `$NAME` and Go template actions are therefore left as they are.

use std::sync::Arc;

use crds::CheckSpec;
use serde::{Deserialize, Serialize};

use super::queries::parts::PlaceholderValues;
use super::queries::template::UnresolvedPlaceholder;
use crate::gate::{Template, TemplateError};

/// The ways to write a literal `{{`: as in a Go template, and the same inside JSON text.
const ESCAPES: [&str; 2] = [r#""{{""#, r#"\"{{\""#];
/// The placeholders for the start and the end of `{{window}}`, in Unix seconds.
const WINDOW_BOUNDS: [&str; 2] = ["windowStart", "windowEnd"];

/// The settings of a check whose placeholders are valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "CheckSpec", into = "CheckSpec")]
pub struct CheckTemplate {
    /// Each member's measurement request has a clone of the template.
    spec: Arc<CheckSpec>,
    /// The placeholders of all fields.
    placeholders: Arc<Template>,
}

impl TryFrom<CheckSpec> for CheckTemplate {
    type Error = TemplateError;

    fn try_from(mut spec: CheckSpec) -> Result<Self, TemplateError> {
        let mut placeholders = String::new();
        for text in spec.templated_fields() {
            replace_placeholders(text, |name| {
                if !WINDOW_BOUNDS.contains(&name) {
                    placeholders.extend(["{{", name, "}}"]);
                }
                String::new()
            });
        }
        Ok(Self { spec: Arc::new(spec), placeholders: Arc::new(placeholders.parse()?) })
    }
}

impl From<CheckTemplate> for CheckSpec {
    fn from(template: CheckTemplate) -> Self {
        Arc::unwrap_or_clone(template.spec)
    }
}

impl CheckTemplate {
    /// Returns the settings before substitution.
    pub fn spec(&self) -> &CheckSpec {
        &self.spec
    }

    pub(crate) fn placeholders(&self) -> &Template {
        &self.placeholders
    }

    /// Substitutes the placeholders for a measurement at `at_seconds` since the Unix epoch.
    pub(crate) fn render(
        &self,
        mut values: PlaceholderValues,
        at_seconds: i64,
    ) -> Result<CheckSpec, UnresolvedPlaceholder> {
        // Values are inserted into JSON, URLs and scripts without escaping. Only an object name can have other characters
        // than a label value.
        for text in [&mut values.namespace, &mut values.workload] {
            if !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte)) {
                text.clear();
            }
        }
        let values = &Arc::new(values);
        self.placeholders.render(values)?;
        let value_of = |name: &str| match WINDOW_BOUNDS.iter().position(|bound| *bound == name) {
            Some(0) => (at_seconds - values.window_seconds.max(1)).to_string(),
            Some(_) => at_seconds.to_string(),
            None => Template::builtin(&["{{", name, "}}"].concat()).render(values).unwrap_or_default().text.to_string(),
        };
        let mut spec = CheckSpec::clone(&self.spec);
        for text in spec.templated_fields() {
            *text = replace_placeholders(text, value_of);
        }
        Ok(spec)
    }
}

/// Replaces the placeholders in a field of a check for a syntax check. The value is valid as a name, a port and a number.
pub fn with_example_values(text: &str) -> String {
    replace_placeholders(text, |_| "1".to_owned())
}

/// Replaces each `{{name}}` with `value_of(name)`.
fn replace_placeholders(text: &str, mut value_of: impl FnMut(&str) -> String) -> String {
    let is_name = |name: &str| {
        name.starts_with(|char: char| char.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._/".contains(&byte))
            && !["else", "end"].contains(&name)
    };
    let mut replaced = String::new();
    let mut rest = text;
    while let Some((before, from_braces)) = rest.find("{{").map(|at| rest.split_at(at)) {
        let (value, after) = match from_braces[2..].split_once("}}").map(|(name, after)| (name.trim(), after)) {
            Some((name, after)) if is_name(name) => (value_of(name), after),
            Some((name, after)) if ESCAPES.contains(&name) => ("{{".to_owned(), after),
            _ => ("{".to_owned(), &from_braces[1..]),
        };
        replaced.extend([before, &value]);
        rest = after;
    }
    replaced + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_are_placeholders() {
        for (text, expected) in [
            ("{{ cluster }}-{{labels.example.com/a}}", "CLUSTER-LABELS.EXAMPLE.COM/A"),
            ("sum:errors{{{cluster}}}", "sum:errors{CLUSTER}"),
            ("$HOME {{range .items}}{{.name}}{{end}} {{", "$HOME {{range .items}}{{.name}}{{end}} {{"),
            (r#"{{"{{"}}host}} {{ \"{{\" }}host}}"#, "{{host}} {{host}}"),
        ] {
            assert_eq!(replace_placeholders(text, str::to_uppercase), expected);
        }
    }
}
