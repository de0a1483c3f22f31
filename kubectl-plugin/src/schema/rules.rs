//! Evaluates the CEL rules of a CRD.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::Result;
use cel::Context;
use cel::extractors::This;
use cel::parser::PrattParser;
use regex::Regex;
use serde_json::Value;

/// The functions of CEL, and those that Kubernetes adds and that the CRDs use.
pub(super) struct Evaluator(Context<'static, 'static>);

impl Evaluator {
    pub fn new() -> Result<Self> {
        let mut context = Context::default();
        context.add_function("charAt", char_at)?;
        context.add_function("isSorted", is_sorted)?;
        context.add_function("matches", is_match)?;
        Ok(Self(context))
    }

    /// Returns the message of each rule that the value violates. A rule that cannot be evaluated is left to the hub.
    pub fn list_violations<'a>(&self, value: &Value, schema: &'a Value) -> impl Iterator<Item = &'a str> {
        list_rules(schema).filter(|(rule, _)| self.evaluate(rule, value) == Some(false)).map(|(_, message)| message)
    }

    pub fn evaluate(&self, rule: &str, value: &Value) -> Option<bool> {
        let expression = PrattParser::new().parse(rule).ok()?;
        let mut scope = self.0.new_inner_scope();
        scope.add_variable_from_value("self", to_cel_value(value));
        Some(scope.resolve(&expression).ok()? == cel::Value::Bool(true))
    }
}

/// Returns the expression and the message of each rule that applies to a new object.
pub(super) fn list_rules(schema: &Value) -> impl Iterator<Item = (&str, &str)> {
    schema["x-kubernetes-validations"].as_array().into_iter().flatten().filter_map(|entry| {
        let rule = entry["rule"].as_str().filter(|rule| !rule.contains("oldSelf"))?;
        Some((rule, entry["message"].as_str().unwrap_or(rule)))
    })
}

fn char_at(This(text): This<Arc<String>>, index: i64) -> String {
    usize::try_from(index).ok().and_then(|index| text.chars().nth(index)).map(String::from).unwrap_or_default()
}

fn is_sorted(This(list): This<cel::Value>) -> bool {
    matches!(list, cel::Value::List(items) if items.is_sorted())
}

#[allow(clippy::needless_pass_by_value)] // The library passes owned arguments.
fn is_match(This(text): This<Arc<String>>, pattern: Arc<String>) -> Result<bool, cel::ExecutionError> {
    let regex = Regex::new(&pattern).map_err(|error| cel::ExecutionError::function_error("matches", error))?;
    Ok(regex.is_match(&text))
}

/// Converts JSON as Kubernetes does: integers are signed, and the reserved word `namespace` is escaped.
fn to_cel_value(json: &Value) -> cel::Value {
    match json {
        Value::Null => cel::Value::Null,
        Value::Bool(flag) => cel::Value::Bool(*flag),
        Value::Number(number) => {
            number.as_i64().map_or_else(|| cel::Value::Float(number.as_f64().unwrap_or_default()), cel::Value::Int)
        }
        Value::String(text) => text.as_str().into(),
        Value::Array(items) => items.iter().map(to_cel_value).collect::<Vec<_>>().into(),
        Value::Object(fields) => {
            let mut map: HashMap<&str, _> =
                fields.iter().map(|(key, field)| (key.as_str(), to_cel_value(field))).collect();
            map.extend(fields.get("namespace").map(|field| ("__namespace__", to_cel_value(field))));
            map.into()
        }
    }
}
