//! Validates `spec.substitute`, and rejects variables wherever the hub relies on the text as written (rule 66).

use std::collections::BTreeMap;

use crds::{ClusterScopeRolloutSpec, MAX_VARIABLES, MAX_VARIABLES_BYTES, Manifest, has_variable, is_variable_name};
use serde_json::Value;

use super::Problems;
use crate::model::variables::parse_template;
use crate::model::{FieldLimit, JsonSize};

const FIELD: &str = "spec.substitute";
/// The fields that admission and claims depend on.
const IDENTITY_FIELDS: [&str; 5] =
    ["/apiVersion", "/kind", "/metadata/name", "/metadata/generateName", "/metadata/namespace"];
/// The prefixes of the annotations that decide whether and when an object is applied.
const HOOK_ANNOTATION_PREFIXES: [&str; 3] = ["argocd.argoproj.io/sync-wave", "helm.sh/hook", "argocd.argoproj.io/hook"];
const NO_VARIABLE: &str = "must not contain a variable of spec.substitute; write the same text for all clusters";

/// Checks the declarations, and the variables in `spec.workload`. Its identity cannot contain `$`.
pub(super) fn check_substitute(spec: &ClusterScopeRolloutSpec, problems: &mut Problems) {
    let variables = &spec.substitute;
    problems.check_count(FIELD, variables.len(), 0..=MAX_VARIABLES, "must have at most 32 entries");
    let size = JsonSize { bytes: MAX_VARIABLES_BYTES, parsed: usize::MAX };
    let limit = FieldLimit { field: FIELD, size, fix: "move constant text into the payload" };
    problems.check_size(limit, JsonSize::of_value(variables));
    for (name, template) in variables {
        let message = "must be 1 to 63 letters, digits and underscores, and must not start with a digit";
        problems.require(is_variable_name(name), &format!("{FIELD} (key)"), name, message);
        let field = format!("{FIELD}.{name}");
        let message = "must use only the placeholders {{cluster}}, {{labels.KEY}} and {{annotations.KEY}}";
        problems.require(parse_template(template).is_some(), &field, template, message);
    }
    for (index, entry) in spec.workload.iter().flat_map(|workload| &workload.set).enumerate() {
        let field = format!("spec.workload.set[{index}]");
        problems.require(!has_variable(&entry.path, variables), &format!("{field}.path"), &entry.path, NO_VARIABLE);
        if let Some(key) = find_in_keys(&entry.value, variables) {
            problems.add(&format!("{field}.value (map key)"), key, NO_VARIABLE);
        }
    }
}

/// Checks the variables in one object, either as written or after a patch.
pub(super) fn check_manifest_variables(
    field: &str,
    manifest: &Manifest,
    variables: &BTreeMap<String, String>,
    problems: &mut Problems,
) {
    if variables.is_empty() {
        return;
    }
    let mut check = |path: &str, text: Option<&str>| {
        if let Some(text) = text.filter(|text| has_variable(text, variables)) {
            problems.add(&format!("{field}{path}"), text, NO_VARIABLE);
        }
    };
    let annotations = manifest.0.pointer("/metadata/annotations").and_then(Value::as_object);
    for (key, value) in annotations.into_iter().flatten() {
        if HOOK_ANNOTATION_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            check(&format!(".metadata.annotations[{key:?}]"), value.as_str());
        }
    }
    if !manifest.is_excluded_hook() {
        for pointer in IDENTITY_FIELDS {
            check(&pointer.replace('/', "."), manifest.0.pointer(pointer).and_then(Value::as_str));
        }
        check(" (map key)", find_in_keys(&manifest.0, variables));
    }
}

/// Returns the first map key, at any depth, that contains a variable.
fn find_in_keys<'a>(value: &'a Value, variables: &BTreeMap<String, String>) -> Option<&'a str> {
    match value {
        Value::Array(items) => items.iter().find_map(|item| find_in_keys(item, variables)),
        Value::Object(fields) => fields.iter().find_map(|(key, value)| {
            if has_variable(key, variables) { Some(key.as_str()) } else { find_in_keys(value, variables) }
        }),
        _ => None,
    }
}
