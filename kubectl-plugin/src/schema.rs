//! Checks an object against its CRD as the hub's API server would, so that no command writes a file that the hub refuses.
//!
//! The limits come from the CRD. Rules that compare with the stored object are left to the hub, and so are unknown
//! fields, which a newer hub may know.

mod rules;

use anyhow::{Context as _, Result, ensure};
use regex::Regex;
use serde_json::{Value, json};

/// The number of problems in an error. One mistake in `--steps` repeats in every stage.
const MAX_LISTED_PROBLEMS: usize = 8;

/// Fails if the hub would refuse to create the object, which must have one of the hub's kinds.
pub(crate) fn check_object(object: &Value) -> Result<()> {
    let schema = &find_schema(object)?;
    let mut object = object.clone();
    apply_defaults(&mut object, schema);
    let mut problems = Vec::new();
    visit(&object, schema, "", &mut |value, schema, path| {
        problems.extend(find_violation(value, schema).map(|message| describe(path, &message)));
    });
    // The rules rely on the types and the limits.
    if problems.is_empty() {
        let evaluator = rules::Evaluator::new()?;
        visit(&object, schema, "", &mut |value, schema, path| {
            problems.extend(evaluator.list_violations(value, schema).map(|message| describe(path, message)));
        });
    }
    problems.truncate(MAX_LISTED_PROBLEMS);
    let subject = crds::Manifest(object).object();
    ensure!(problems.is_empty(), "the hub would refuse {subject}:\n  {}", problems.join("\n  "));
    Ok(())
}

/// Returns the paths of the fields in an object that its CRD lacks, such as `spec.analysis.sucessRate`.
pub(crate) fn list_unknown_fields(object: &Value) -> Result<Vec<String>> {
    let schema = find_schema(object)?;
    let keys = object.as_object().into_iter().flat_map(serde_json::Map::keys);
    let is_known = |key: &&String| ["apiVersion", "kind", "metadata", "spec", "status"].contains(&key.as_str());
    let mut unknown: Vec<_> = keys.filter(|key| !is_known(key)).cloned().collect();
    visit(&object["spec"], field_schema(&schema, "spec"), "spec", &mut |value, schema, path| {
        if schema["properties"].is_object() && schema["x-kubernetes-preserve-unknown-fields"] != true {
            let keys = value.as_object().into_iter().flat_map(serde_json::Map::keys);
            unknown.extend(keys.filter(|key| field_schema(schema, key).is_null()).map(|key| format!("{path}.{key}")));
        }
    });
    Ok(unknown)
}

fn find_schema(object: &Value) -> Result<Value> {
    let crd = crds::hub_crds().into_iter().find(|crd| object["kind"] == crd.spec.names.kind).context("unknown kind")?;
    Ok(json!(crd)["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take())
}

fn describe(path: &str, message: &str) -> String {
    path.strip_prefix('.').map_or_else(|| message.to_owned(), |path| format!("{path}: {message}"))
}

/// Returns the schema of a field, which is null if the field is unknown.
fn field_schema<'a>(schema: &'a Value, key: &str) -> &'a Value {
    schema["properties"].get(key).unwrap_or(&schema["additionalProperties"])
}

/// Removes the fields that are null, as `kubectl apply` does, and adds those that have a default.
fn apply_defaults(value: &mut Value, schema: &Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            for (key, property) in schema["properties"].as_object().into_iter().flatten() {
                if let Some(default) = property.get("default") {
                    fields.entry(key).or_insert_with(|| default.clone());
                }
            }
            for (key, field) in fields {
                apply_defaults(field, field_schema(schema, key));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| apply_defaults(item, &schema["items"])),
        _ => {}
    }
}

/// Calls `check` with each value that has a schema, that schema, and a path such as `.spec.targetClusters[0]`.
fn visit(value: &Value, schema: &Value, path: &str, check: &mut impl FnMut(&Value, &Value, &str)) {
    if !schema.is_object() {
        return;
    }
    check(value, schema, path);
    for (key, field) in value.as_object().into_iter().flatten() {
        visit(field, field_schema(schema, key), &format!("{path}.{key}"), check);
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        visit(item, &schema["items"], &format!("{path}[{index}]"), check);
    }
}

/// Returns the first `OpenAPI` constraint that a value violates. The message never quotes the value.
fn find_violation(value: &Value, schema: &Value) -> Option<String> {
    if let Some(expected) = find_other_type(value, schema) {
        let is_scalar = value.is_boolean() || value.is_number();
        let advice = if expected == "string" && is_scalar { "; put the value in quotes" } else { "" };
        return Some(format!("must be of type {expected}{advice}"));
    }
    if let Some(allowed) = schema["enum"].as_array().filter(|allowed| !allowed.contains(value)) {
        return Some(format!(
            "must be one of {}",
            allowed.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
        ));
    }
    match value {
        Value::Object(fields) => {
            let mut required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let missing = required.find(|key| !fields.contains_key(*key)).map(|key| format!("{key} is required"));
            missing.or_else(|| check_size(fields.len(), schema, "Properties", "entries"))
        }
        Value::Array(items) => check_size(items.len(), schema, "Items", "items"),
        Value::String(text) => check_size(text.chars().count(), schema, "Length", "characters").or_else(|| {
            let pattern = schema["pattern"].as_str()?;
            (!Regex::new(pattern).ok()?.is_match(text)).then(|| format!("must match {pattern}"))
        }),
        Value::Number(number) => {
            let number = number.as_f64()?;
            let minimum = schema["minimum"].as_f64().filter(|minimum| number < *minimum);
            let maximum = schema["maximum"].as_f64().filter(|maximum| number > *maximum);
            let too_small = minimum.map(|minimum| format!("must be at least {minimum}"));
            too_small.or(maximum.map(|maximum| format!("must be at most {maximum}")))
        }
        Value::Bool(_) | Value::Null => None,
    }
}

/// Returns the type that the schema requires, if the value has another.
fn find_other_type<'a>(value: &Value, schema: &'a Value) -> Option<&'a str> {
    if schema["x-kubernetes-int-or-string"] == true {
        return (!value.is_i64() && !value.is_string()).then_some("integer or string");
    }
    let expected = schema["type"].as_str()?;
    let is_expected = match expected {
        "array" => value.is_array(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64(),
        "number" => value.is_number(),
        "object" => value.is_object(),
        _ => value.is_string(),
    };
    (!is_expected).then_some(expected)
}

/// Checks a pair of keywords such as `minItems` and `maxItems`, whose `suffix` is `Items`.
fn check_size(size: usize, schema: &Value, suffix: &str, unit: &str) -> Option<String> {
    let limit = |prefix: &str| usize::try_from(schema[format!("{prefix}{suffix}")].as_u64()?).ok();
    if let Some(minimum) = limit("min").filter(|minimum| size < *minimum) {
        return Some(format!("has {size} {unit}, minimum {minimum}"));
    }
    limit("max").filter(|maximum| size > *maximum).map(|maximum| format!("has {size} {unit}, maximum {maximum}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(changes: &Value) -> Result<()> {
        let mut spec = json!({"targetClusters": ["a"], "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}});
        spec.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        check_object(&json!({"kind": "ClusterScopeRollout", "metadata": {"name": "web"}, "spec": spec}))
    }

    #[test]
    fn limits_and_rules_of_the_crd_apply() {
        let canary = |canary: Value| json!({"rolloutStrategy": {"canary": canary}});
        let steps = |count: usize| canary(json!({"steps": vec![json!({"setWeight": 10}); count]}));
        let soak = |soak: &str| canary(json!({"steps": [{"setWeight": 10}], "soak": soak}));
        let stages = |names: Vec<String>| {
            let stages: Vec<_> = names.iter().map(|name| json!({"name": name, "targetClusters": ["a"]})).collect();
            json!({"rolloutStrategy": {"stages": stages}})
        };
        let names = |count: usize| (0..count).map(|number| format!("n{number}")).collect::<Vec<_>>();
        for changes in [steps(32), soak("720h"), soak("7d"), soak("29d23h"), soak("30d"), stages(names(16))] {
            check(&changes).unwrap();
        }
        let labeled = json!({"apiVersion": "v1", "kind": "A", "metadata": {"labels": {"a": true}}});
        for (changes, field) in [
            (steps(33), "spec.rolloutStrategy.canary.steps:"),
            (canary(json!({"steps": [{"setWeight": 50}, {"setWeight": 10}]})), "spec.rolloutStrategy.canary.steps:"),
            (canary(json!({"steps": [{"setWeight": 101}]})), "steps[0].setWeight:"),
            (soak("721h"), "spec.rolloutStrategy.canary.soak:"),
            (soak("31d"), "spec.rolloutStrategy.canary.soak:"),
            (soak("30d1s"), "spec.rolloutStrategy.canary.soak:"),
            (soak("876000h"), "spec.rolloutStrategy.canary.soak:"),
            (stages(names(17)), "spec.rolloutStrategy.stages:"),
            (stages(vec!["a".into(); 2]), "spec.rolloutStrategy.stages:"),
            (stages(vec!["unmatched".into()]), "spec.rolloutStrategy.stages[0]:"),
            (json!({"targetClusters": names(513)}), "spec.targetClusters:"),
            (json!({"targetClusters": ["a", "a"]}), "spec.targetClusters:"),
            (json!({"strategyRef": {"name": "a"}}), "spec:"),
            (json!({"manifests": [labeled]}), "spec.manifests[0].metadata.labels.a:"),
        ] {
            let error = check(&changes).expect_err(field).to_string();
            assert!(error.contains(field), "{error}");
        }
    }

    /// The hub accepts every example, so a refusal or a rule that cannot be evaluated is a fault of this module.
    #[test]
    fn examples_are_accepted_and_all_their_rules_are_evaluated() {
        let crds = crds::hub_crds().map(|crd| json!(crd));
        let evaluator = rules::Evaluator::new().unwrap();
        let entries = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples")).unwrap();
        let files = entries.map(|entry| entry.unwrap().path()).filter(|path| path.extension() == Some("yaml".as_ref()));
        for path in files {
            for mut object in oci_artifact::yaml::documents(&crate::input::read_file(&path).unwrap()).unwrap() {
                let Some(crd) = crds.iter().find(|crd| crd["spec"]["names"]["kind"] == object["kind"]) else {
                    continue;
                };
                check_object(&object).with_context(|| path.display().to_string()).unwrap();
                let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
                apply_defaults(&mut object, schema);
                visit(&object, schema, "", &mut |value, schema, field| {
                    for (rule, _) in rules::list_rules(schema) {
                        assert_eq!(evaluator.evaluate(rule, value), Some(true), "{} {field}: {rule}", path.display());
                    }
                });
            }
        }
    }
}
