//! Checks CRD backward compatibility: an object stored under a released CRD must stay valid under the current one and
//! lose no fields. See docs/reference/versioning.md for the allowed changes.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

/// Bounds that a later release may only raise or remove.
const UPPER_BOUNDS: [&str; 4] = ["maximum", "maxLength", "maxItems", "maxProperties"];
/// Bounds that a later release may only lower or remove.
const LOWER_BOUNDS: [&str; 4] = ["minimum", "minLength", "minItems", "minProperties"];
/// Schema keywords that a later release may remove but not change.
const FIXED_KEYWORDS: [&str; 5] = ["type", "pattern", "format", "x-kubernetes-int-or-string", "x-kubernetes-list-type"];
/// The differences from the CRDs of format 1 that lose no protection. `compare` is pruned, and the default gate measures
/// the success rate in its place. The rules accept every object that their predecessors did.
const ACCEPTED_SINCE_FORMAT_1: [&str; 5] = [
    ".compare: field was removed",
    "!has(self.duration) || has(self.good)",
    "!has(self.maxSlowdown) || !has(self.good) || has(self.duration)",
    "metric.name in ['success-rate', 'mean-duration']",
    "has(self.templates) || has(self.successRate) || has(self.metrics) || has(self.alerts)",
];
/// The validation rules that are newer than a release, and reject no object that it could store. The first two accept
/// `manifests: []` in addition, and the third needs a status field that no release has written.
const COMPATIBLE_RULES: [&str; 3] = [
    "!has(oldSelf.manifests) || size(oldSelf.manifests) == 0 || has(self.artifact) || has(self.manifests)",
    "!has(oldSelf.artifact) || has(self.artifact) || has(self.manifests)",
    "!has(self.spec.workload) || !has(oldSelf.status) || !has(oldSelf.status.deployedScopes)",
];
/// The parts of patterns and rules that accept durations in days. They do not affect a value without `d`.
const DAY_CLAUSES: [&str; 6] = [
    "|^1d$",
    "|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$",
    "self == '1d' || ",
    "self.charAt(2) == 'd' ? self <= '30d' : self.charAt(1) == 'd' || ",
    "self.minReadySeconds == '1d' ? 86400 : ",
    "self.progressDeadlineSeconds == '1d' ? 86400 : ",
];

/// Returns whether a keyword or a rule is unchanged, or only accepts days in addition.
fn is_equivalent(old: &Value, new: &Value) -> bool {
    let remove_days = |text: &str| DAY_CLAUSES.iter().fold(text.to_owned(), |text, clause| text.replace(clause, ""));
    old == new || new.as_str().is_some_and(|text| *old == remove_days(text))
}

/// Returns the directories with the CRDs of a release or of a stored format.
fn list_earlier_crds() -> Vec<PathBuf> {
    let list =
        |dir| Path::new(env!("CARGO_MANIFEST_DIR")).join(dir).read_dir().unwrap().map(|entry| entry.unwrap().path());
    let of_formats = list("../e2e/fixtures").map(|fixture| fixture.join("crds")).filter(|dir| dir.exists());
    list("released").chain(of_formats).collect()
}

/// Returns the schemas of a CRD's served versions, by version.
fn schemas(crd: &Value) -> BTreeMap<String, Value> {
    let versions = crd["spec"]["versions"].as_array().unwrap();
    let name_and_schema = |version: &Value| {
        let name = version["name"].as_str().unwrap().to_owned();
        (name, version["schema"]["openAPIV3Schema"].clone())
    };
    versions.iter().filter(|version| version["served"] == true).map(name_and_schema).collect()
}

/// Collects every change through which `new` could reject, alter or prune data that `old` allowed.
fn find_breaking_changes(path: &str, old: &Value, new: &Value, breaking_changes: &mut Vec<String>) {
    let mut report = |message: String| breaking_changes.push(format!("{path}: {message}"));
    for bound in UPPER_BOUNDS.iter().filter(|bound| !new[**bound].is_null()) {
        if old[bound].is_null() || new[bound].as_f64() < old[bound].as_f64() {
            report(format!("{bound} changed from {} to {}", old[bound], new[bound]));
        }
    }
    for bound in LOWER_BOUNDS.iter().filter(|bound| !new[**bound].is_null()) {
        if old[bound].is_null() || new[bound].as_f64() > old[bound].as_f64() {
            report(format!("{bound} changed from {} to {}", old[bound], new[bound]));
        }
    }
    for fixed in
        FIXED_KEYWORDS.iter().filter(|fixed| !new[**fixed].is_null() && !is_equivalent(&old[**fixed], &new[**fixed]))
    {
        report(format!("{fixed} changed from {} to {}", old[fixed], new[fixed]));
    }
    if new["default"] != old["default"] {
        report(format!("default changed from {} to {}", old["default"], new["default"]));
    }
    if old["x-kubernetes-preserve-unknown-fields"] == true && new["x-kubernetes-preserve-unknown-fields"] != true {
        report("unknown fields are no longer preserved".to_owned());
    }
    let list = |node: &Value, name: &str| node[name].as_array().cloned().unwrap_or_default();
    let required = list(old, "required");
    for name in list(new, "required").into_iter().filter(|name| !required.contains(name)) {
        report(format!("{name} is now required"));
    }
    let allowed = list(new, "enum");
    if !allowed.is_empty() && (old["enum"].is_null() || list(old, "enum").iter().any(|value| !allowed.contains(value)))
    {
        report(format!("enum changed from {} to {}", old["enum"], new["enum"]));
    }
    let rule = |validation: &Value| validation["rule"].clone();
    let mut rules: Vec<Value> = list(old, "x-kubernetes-validations").iter().map(rule).collect();
    rules.extend(COMPATIBLE_RULES.map(Value::from));
    for current in list(new, "x-kubernetes-validations").iter().map(rule) {
        if !rules.iter().any(|earlier| is_equivalent(earlier, &current)) {
            report(format!("new validation rule may reject stored objects: {current}"));
        }
    }
    for (name, child) in old["properties"].as_object().into_iter().flatten() {
        match &new["properties"][name] {
            Value::Null => {
                breaking_changes.push(format!("{path}.{name}: field was removed, so its stored data would be pruned"));
            }
            new_schema => find_breaking_changes(&format!("{path}.{name}"), child, new_schema, breaking_changes),
        }
    }
    for (part, suffix) in [("items", "[]"), ("additionalProperties", "{}")] {
        if old[part].is_object() {
            find_breaking_changes(&format!("{path}{suffix}"), &old[part], &new[part], breaking_changes);
        }
    }
}

#[test]
fn crds_are_compatible_with_released_versions() {
    let current: BTreeMap<String, Value> = crds::custom_resource_definitions()
        .into_iter()
        .map(|(file, crd)| (file.to_owned(), serde_json::to_value(crd).unwrap()))
        .collect();
    let (mut breaking_changes, mut compared_schemas) = (Vec::new(), 0);
    for release in list_earlier_crds() {
        let mut changes = Vec::new();
        for file in std::fs::read_dir(&release).unwrap().map(|entry| entry.unwrap().path()) {
            let name = file.file_name().unwrap().to_str().unwrap();
            if name == "objects.yaml" {
                continue;
            }
            let old: Value = crds::yaml::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
            let new = current.get(name).unwrap_or_else(|| panic!("{name} was removed"));
            assert_eq!((&old["spec"]["names"], &old["spec"]["scope"]), (&new["spec"]["names"], &new["spec"]["scope"]));
            let served = schemas(new);
            for (version, schema) in schemas(&old) {
                let new_schema = served.get(&version).unwrap_or_else(|| panic!("{name} no longer serves {version}"));
                find_breaking_changes(&format!("{name} {version}"), &schema, new_schema, &mut changes);
                compared_schemas += 1;
            }
        }
        if release.ends_with("format-1/crds") {
            changes.retain(|change| !ACCEPTED_SINCE_FORMAT_1.iter().any(|accepted| change.contains(accepted)));
        }
        breaking_changes.extend(changes);
    }
    assert!(compared_schemas >= 4, "only {compared_schemas} schemas compared");
    assert!(
        breaking_changes.is_empty(),
        "breaking CRD changes (see docs/reference/versioning.md):\n{}",
        breaking_changes.join("\n")
    );
}

#[test]
fn breaking_changes_are_detected_and_additions_are_allowed() {
    let old = json!({"type": "object", "required": ["a"], "properties": {
        "a": {"type": "string", "maxLength": 10, "enum": ["x", "y"]}, "b": {"type": "integer", "minimum": 1, "default": 3},
        "c": {"type": "array", "items": {"type": "string"}}}});
    let check = |change: fn(&mut Value)| {
        let (mut new, mut breaking_changes) = (old.clone(), Vec::new());
        change(&mut new);
        find_breaking_changes("it", &old, &new, &mut breaking_changes);
        breaking_changes
    };
    assert_eq!(check(|_| {}), [""; 0]);
    let relax = |new: &mut Value| {
        new["properties"]["d"] = json!({"type": "string"});
        new["properties"]["a"]["maxLength"] = json!(20);
        new["properties"]["a"]["enum"] = json!(["x", "y", "z"]);
        new["properties"]["b"]["minimum"] = json!(0);
        new["required"] = json!([]);
    };
    assert_eq!(check(relax), [""; 0]);
    let broken: [fn(&mut Value); 9] = [
        |new| new["required"] = json!(["a", "b"]),
        |new| drop(new["properties"].as_object_mut().unwrap().remove("c")),
        |new| new["properties"]["a"]["maxLength"] = json!(9),
        |new| new["properties"]["a"]["enum"] = json!(["x"]),
        |new| new["properties"]["a"]["pattern"] = json!("^x"),
        |new| new["properties"]["b"]["default"] = json!(4),
        |new| new["properties"]["b"]["type"] = json!("string"),
        |new| new["properties"]["c"]["maxItems"] = json!(5),
        |new| new["properties"]["c"]["items"]["x-kubernetes-validations"] = json!([{"rule": "self != ''"}]),
    ];
    for (number, change) in broken.into_iter().enumerate() {
        assert_eq!(check(change).len(), 1, "change {number}");
    }
}
