//! Resolves the templates of `spec.substitute` for a member (rule 66).

use std::collections::BTreeMap;

use crds::{MAX_VARIABLES_BYTES, MEMBER_LABEL, Payload};

use crate::common::{Diagnosis, MemberName};
use crate::model::{JsonSize, MemberInfo};

/// A part of a variable's template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part<'a> {
    Text(&'a str),
    Cluster,
    Label(&'a str),
    Annotation(&'a str),
}

/// Parses a template. Returns `None` if a placeholder is unknown or not closed.
pub(crate) fn parse_template(template: &str) -> Option<Vec<Part<'_>>> {
    // Unlike that of a label, the prefix of an annotation's key may have capitals.
    let is_key = |key: &str| crds::is_label_key(&key.to_ascii_lowercase());
    let mut pieces = template.split("{{");
    let mut parts = vec![Part::Text(pieces.next()?)];
    for piece in pieces {
        let (name, text) = piece.split_once("}}")?;
        let placeholder = match name.trim().split_once('.') {
            None if name.trim() == "cluster" => Part::Cluster,
            // The controller may not have written this label yet.
            Some(("labels", MEMBER_LABEL)) => Part::Cluster,
            Some(("labels", key)) if is_key(key) => Part::Label(key),
            Some(("annotations", key)) if is_key(key) => Part::Annotation(key),
            _ => return None,
        };
        parts.extend([placeholder, Part::Text(text)]);
    }
    Some(parts)
}

/// Returns the parts of all templates of a payload.
pub(crate) fn template_parts(payload: &Payload) -> impl Iterator<Item = Part<'_>> {
    payload.substitute.values().filter_map(|template| parse_template(template)).flatten()
}

/// Returns a member's values by variable name. The error describes the problem and the next step.
pub(crate) fn resolve_variables(
    payload: &Payload,
    member: &MemberName,
    info: Option<&MemberInfo>,
) -> Result<BTreeMap<String, String>, Diagnosis> {
    let too_large = || {
        Diagnosis::new(format!("the values of spec.substitute exceed {MAX_VARIABLES_BYTES} bytes as JSON"))
            .with_remedy("Shorten them", None)
    };
    let mut values = BTreeMap::new();
    let mut bytes = 0;
    for (name, template) in &payload.substitute {
        let mut value = String::new();
        for part in parse_template(template).unwrap_or_default() {
            let text = part
                .resolve(member, info)
                .map_err(|problem| problem.with_context(&format!("variable {name} has no value")))?;
            bytes += text.len();
            if bytes > MAX_VARIABLES_BYTES {
                return Err(too_large());
            }
            value.push_str(text);
        }
        values.insert(name.clone(), value);
    }
    if bytes > 0 && JsonSize::of_value(&values).bytes > MAX_VARIABLES_BYTES { Err(too_large()) } else { Ok(values) }
}

impl<'a> Part<'a> {
    fn resolve(self, member: &'a MemberName, info: Option<&'a MemberInfo>) -> Result<&'a str, Diagnosis> {
        let find = |values: Option<&'a BTreeMap<String, String>>, key: &str| {
            values?.get(key).map(String::as_str).filter(|value| !value.is_empty())
        };
        let missing = |text: String, verb: &str, key: &str| {
            let command =
                crds::command!("kubectl {verb} --overwrite membercluster {member} {key}=VALUE", verb, member, key);
            Diagnosis::new(text).with_remedy("Correct spec.substitute, or run", Some(command))
        };
        match self {
            Self::Text(text) => Ok(text),
            Self::Cluster => Ok(member),
            Self::Label(key) => find(info.map(|info| &info.labels), key)
                .ok_or_else(|| missing(format!("label {key} is missing or empty"), "label", key)),
            Self::Annotation(key) => find(info.map(|info| &info.annotations), key)
                .ok_or_else(|| missing(format!("annotation {key} is missing, empty or too large"), "annotate", key)),
        }
    }
}
