//! Field paths in the notation of managed fields (`fieldsV1`). No I/O.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

/// The maximum memory of one parsed list key or item, in bytes. Managed fields are untrusted input.
const MAX_STEP_BYTES: usize = 2 * 1024 * 1024;

/// One segment of a field path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathStep {
    /// A field name, which can contain dots and slashes: `f:app.kubernetes.io/name`.
    Field(String),
    /// The list element with these JSON-encoded key values: `k:{"name":"app"}`.
    Key(BTreeMap<String, String>),
    /// The list element with this JSON-encoded value: `v:"example.com/hold"`.
    Item(String),
}

impl PathStep {
    /// Parses a step. Index steps (`i:`) are unsupported, because the API server identifies list elements by key or
    /// value, or treats the list as atomic.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, text) = text.split_once(':')?;
        let json = || {
            let fits = crds::parsed_size(text.as_bytes()) <= MAX_STEP_BYTES;
            if fits { serde_json::from_str::<Value>(text).ok() } else { None }
        };
        Some(match kind {
            "f" => Self::Field(text.to_owned()),
            "k" => {
                let keys = json()?;
                Self::Key(keys.as_object()?.iter().map(|(name, value)| (name.clone(), value.to_string())).collect())
            }
            "v" => Self::Item(json()?.to_string()),
            _ => return None,
        })
    }

    /// Formats the step in the notation that [`Self::parse`] accepts.
    pub fn encode(&self) -> String {
        match self {
            Self::Field(name) => format!("f:{name}"),
            Self::Key(keys) => {
                let pair = |(name, value): (&String, &String)| format!("{}:{value}", Value::from(name.as_str()));
                format!("k:{{{}}}", keys.iter().map(pair).collect::<Vec<_>>().join(","))
            }
            Self::Item(value) => format!("v:{value}"),
        }
    }

    /// Returns true if the step selects this list element.
    pub fn selects(&self, element: &Value) -> bool {
        let has_key =
            |(name, text): (&String, &String)| element.get(name).is_some_and(|value| equals_json(value, text));
        match self {
            Self::Field(_) => false,
            Self::Key(keys) => keys.iter().all(has_key),
            Self::Item(text) => equals_json(element, text),
        }
    }

    /// Returns the child of `value` that this step selects.
    pub fn find<'a>(&self, value: &'a Value) -> Option<&'a Value> {
        match self {
            Self::Field(name) => value.get(name),
            Self::Key(_) | Self::Item(_) => value.as_array()?.iter().find(|element| self.selects(element)),
        }
    }

    /// Returns true if the step selects a list element.
    pub fn is_list_element(&self) -> bool {
        !matches!(self, Self::Field(_))
    }
}

/// The path to a field. Displays in the format of API server errors:
/// `.spec.template.spec.containers[name="app"].image`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FieldPath(pub Vec<PathStep>);

impl FieldPath {
    /// Returns the path of a child.
    #[must_use]
    pub fn join(&self, step: &PathStep) -> Self {
        Self(self.0.iter().chain([step]).cloned().collect())
    }

    /// Returns true if this is the path with these field names, or a path below it.
    pub fn starts_with(&self, names: &[&str]) -> bool {
        let mut steps = self.0.iter();
        names.iter().all(|name| matches!(steps.next(), Some(PathStep::Field(field)) if field == name))
    }

    /// Returns the value at this path.
    pub fn find<'a>(&self, object: &'a Value) -> Option<&'a Value> {
        self.0.iter().try_fold(object, |value, step| step.find(value))
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|step| match step {
            PathStep::Field(name) => write!(f, ".{name}"),
            PathStep::Key(keys) => {
                let pairs: Vec<String> = keys.iter().map(|(name, value)| format!("{name}={value}")).collect();
                write!(f, "[{}]", pairs.join(","))
            }
            PathStep::Item(value) => write!(f, "[={value}]"),
        })
    }
}

/// Returns true if `value` serializes to the JSON in `text`.
pub fn equals_json(value: &Value, text: &str) -> bool {
    let serialized = value.to_string();
    serialized == text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn steps_round_trip_in_api_server_format() {
        for (text, display) in [
            ("f:replicas", ".replicas"),
            ("f:app.kubernetes.io/name", ".app.kubernetes.io/name"),
            ("f:a:b", ".a:b"),
            (r#"k:{"containerPort":80,"protocol":"TCP"}"#, r#"[containerPort=80,protocol="TCP"]"#),
            (r#"v:"example.com/hold""#, r#"[="example.com/hold"]"#),
            ("v:7", "[=7]"),
        ] {
            let step = PathStep::parse(text).unwrap();
            assert_eq!(step.encode(), text);
            assert_eq!(FieldPath(vec![step]).to_string(), display);
        }
        // JSON formatting is irrelevant.
        assert_eq!(PathStep::parse(r#"k:{ "b": "\u003c", "a": true }"#), PathStep::parse(r#"k:{"a":true,"b":"<"}"#));
        for text in ["", ".", "i:3", "k:7", "k:{", "v:", "x:y"] {
            assert_eq!(PathStep::parse(text), None, "{text}");
        }
    }

    #[test]
    fn list_element_matches_by_all_keys_or_value() {
        let step = PathStep::parse(r#"k:{"containerPort":80,"protocol":"TCP"}"#).unwrap();
        for (element, expected) in [
            (json!({"containerPort": 80, "protocol": "TCP", "name": "http"}), true),
            (json!({"containerPort": "80", "protocol": "TCP"}), false),
            (json!({"containerPort": 80, "protocol": "UDP"}), false),
            (json!({"containerPort": 80}), false),
            (json!("containerPort"), false),
        ] {
            assert_eq!(step.selects(&element), expected, "{element}");
        }
        let step = PathStep::parse(r#"v:"a""#).unwrap();
        assert!(step.selects(&json!("a")) && !step.selects(&json!("b")) && !step.selects(&json!({"a": "a"})));
    }
}
