//! Prints the API reference as Markdown, generated from the CRD schemas. Run by `scripts/reference`.

use std::collections::HashMap;
use std::error::Error;

use crds::{
    ClusterScopeRollout, MemberCluster, RolloutAction, RolloutAnalysisTemplate, RolloutAssignment, RolloutPolicy,
    RolloutStrategy,
};
use serde_json::Value;

/// One example per kind, in the order of [`crds::custom_resource_definitions`].
const EXAMPLES: &str = include_str!("examples.yaml");

/// The schema keywords to list as constraints, with their labels.
const CONSTRAINTS: [(&str, &str); 10] = [
    ("enum", "One of"),
    ("minimum", "Minimum"),
    ("maximum", "Maximum"),
    ("minLength", "Min length"),
    ("maxLength", "Max length"),
    ("minItems", "Min items"),
    ("maxItems", "Max items"),
    ("minProperties", "Min entries"),
    ("maxProperties", "Max entries"),
    ("pattern", "Pattern"),
];

fn main() -> Result<(), Box<dyn Error>> {
    let examples: Vec<&str> = EXAMPLES.split("---\n").collect();
    let [rollout, member, action, template, policy, strategy, assignment] = examples[..] else {
        return Err("expected one example per kind".into());
    };
    crds::yaml::from_str::<ClusterScopeRollout>(rollout)?;
    crds::yaml::from_str::<MemberCluster>(member)?;
    crds::yaml::from_str::<RolloutAction>(action)?;
    crds::yaml::from_str::<RolloutAnalysisTemplate>(template)?;
    crds::yaml::from_str::<RolloutPolicy>(policy)?;
    crds::yaml::from_str::<RolloutStrategy>(strategy)?;
    crds::yaml::from_str::<RolloutAssignment>(assignment)?;

    println!(
        "# API reference\n\n`kubectl explain` shows the same descriptions, for example `kubectl explain csro.spec`.\n"
    );
    let definitions = crds::custom_resource_definitions().map(|(_, crd)| crd.spec);
    for kind in definitions.iter().map(|crd| &crd.names.kind) {
        println!("- [{kind}](#{})", kind.to_lowercase());
    }
    let mut sections = HashMap::new();
    for (crd, example) in definitions.iter().zip(examples) {
        let kind = &crd.names.kind;
        let schema = &serde_json::to_value(crd)?["versions"][0]["schema"]["openAPIV3Schema"];
        println!("\n## {kind}\n\n```yaml\n{example}```\n\n{}", description(schema));
        for field in ["spec", "status"] {
            print_object(&format!("{kind}.{field}"), &schema["properties"][field], &mut sections);
        }
    }
    Ok(())
}

/// Prints a table of an object's fields, followed by a section for each nested object.
///
/// Objects with the same fields share a section. `sections` maps those fields to the section's path.
fn print_object(path: &str, schema: &Value, sections: &mut HashMap<String, String>) {
    let Some(fields) = schema["properties"].as_object() else { return };
    println!("\n### {path}\n\n| Field | Type | Default | Constraints | Description |\n|---|---|---|---|---|");
    let mut new_sections = Vec::new();
    for (name, field) in fields {
        let is_required = schema["required"].as_array().is_some_and(|names| names.iter().any(|other| other == name));
        let default = match field.get("default") {
            Some(value) => format_inline_code(value),
            None if is_required => "Required".to_owned(),
            None => String::new(),
        };
        let mut type_name = type_name(field);
        let nested = innermost_schema(field);
        if let Some(properties) = nested.get("properties") {
            let section = sections.entry(format!("{properties}{}", nested["required"])).or_insert_with(|| {
                new_sections.push((name, nested));
                format!("{path}.{name}")
            });
            type_name = format!("[{type_name}](#{})", section.replace('.', "").to_lowercase());
        }
        let cells = [format!("`{name}`"), type_name, default, constraints(field).join("<br>"), description(field)];
        println!("| {} |", cells.map(|cell| cell.replace('|', "\\|")).join(" | "));
    }
    for (name, nested) in new_sections {
        print_object(&format!("{path}.{name}"), nested, sections);
    }
}

/// Returns the schema of the items of a list or the values of a map.
fn element(schema: &Value) -> Option<&Value> {
    schema.get("items").or_else(|| schema.get("additionalProperties")).filter(|element| element.is_object())
}

/// Returns the schema inside any number of nested lists and maps.
fn innermost_schema(schema: &Value) -> &Value {
    element(schema).map_or(schema, innermost_schema)
}

fn type_name(schema: &Value) -> String {
    match (schema["type"].as_str(), element(schema)) {
        (Some("array"), Some(item)) => format!("list of {}", type_name(item)),
        (_, Some(value)) => format!("map of {}", type_name(value)),
        (Some("string"), _) if schema["format"] == "date-time" => "timestamp".to_owned(),
        (Some(name), _) => name.to_owned(),
        (None, _) if schema["x-kubernetes-int-or-string"] == true => "integer or string".to_owned(),
        (None, _) => "any".to_owned(),
    }
}

/// Returns the bounds and the messages of the CEL validation rules, including those of list items and map values.
fn constraints(schema: &Value) -> Vec<String> {
    let bounds = CONSTRAINTS.iter().filter_map(|(keyword, label)| {
        let value = schema.get(keyword)?;
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        let values: Vec<String> = values.iter().filter(|value| !value.is_null()).map(format_inline_code).collect();
        Some(format!("{label}: {}", values.join(", ")))
    });
    let rules = schema["x-kubernetes-validations"].as_array().into_iter().flatten();
    let rules = rules.filter_map(|rule| Some(format!("Rule: {}", escape_html(rule["message"].as_str()?))));
    let element_constraints = element(schema).map(constraints).unwrap_or_default();
    bounds
        .chain(rules)
        .chain(element_constraints.iter().map(|constraint| format!("Each element: {constraint}")))
        .collect()
}

/// Formats a value as inline code. Schemas store bounds as floats, but all of them are whole numbers.
fn format_inline_code(value: &Value) -> String {
    match value.as_str() {
        Some(text) if !text.is_empty() => format!("`{text}`"),
        _ => format!("`{}`", value.to_string().trim_end_matches(".0")),
    }
}

fn description(schema: &Value) -> String {
    escape_html(schema["description"].as_str().unwrap_or_default()).replace("\n\n", "<br>").replace('\n', " ")
}

/// Escapes HTML tags outside inline code.
fn escape_html(text: &str) -> String {
    let parts = text.split('`').enumerate();
    let parts = parts.map(|(index, part)| if index % 2 == 0 { part.replace('<', "&lt;") } else { part.to_owned() });
    parts.collect::<Vec<_>>().join("`")
}
