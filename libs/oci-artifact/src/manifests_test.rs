use crds::{ManifestBundle, parsed_size};
use serde_json::json;

use super::*;

fn parse(text: &str) -> Result<Vec<Value>, Error> {
    parse_manifests(text).map(|manifest| Ok(manifest?.0)).collect()
}

fn parse_field(yaml: &str) -> Result<Value, Error> {
    Ok(parse(&format!("apiVersion: v1\nkind: A\nx: {yaml}\n"))?[0]["x"].take())
}

/// The cluster test `yaml_is_read_as_kubectl_reads_it` compares many more cases with kubectl.
#[test]
fn scalars_follow_yaml_1_1() {
    let parsed = parse_field("[0644, '0644', on, 'on', 1e+06, =, {80: a}, {a: 1, a: 2}, {<<: {a: 1}, b: 2}]").unwrap();
    assert_eq!(parsed, json!([420, "0644", true, "on", 1_000_000, "=", {"80": "a"}, {"a": 2}, {"a": 1, "b": 2}]));
}

#[test]
fn list_may_exceed_the_memory_limit_of_an_object() {
    let item = json!({"apiVersion": "v1", "kind": "A", "x": vec![json!({"a": 0}); 1_000]});
    let list = json!({"apiVersion": "v1", "kind": "List", "items": vec![item; 40]}).to_string();
    assert!(parsed_size(list.as_bytes()) > ManifestBundle::MAX_PARSED_OBJECT_BYTES);
    assert_eq!(parse(&list).unwrap().len(), 40);
}

#[test]
fn bombs_are_refused() {
    let levels: Vec<_> = (0..40).map(|level| format!("&a{} [*a{level}, *a{level}]", level + 1)).collect();
    for yaml in [
        format!("[&a0 x, {}]", levels.join(", ")),
        format!("\n{}a", "- ".repeat(10_000)),
        format!("[{}]", "{a: {a: {a: 0}}},".repeat(14_000)),
        "{'$serde_json::private::RawValue': '[]'}".to_owned(),
    ] {
        assert!(parse_field(&yaml).unwrap_err().is_too_large(), "{yaml:.40}");
    }
    assert!(parse_field("&a [*a]").is_err());
    assert!(parse(&format!("{}0{}", r#"{"a":"#.repeat(10_000), "}".repeat(10_000))).is_err());
}

#[test]
fn errors_name_the_line_and_quote_nothing() {
    for yaml in ["*hunter2", "hunter2: hunter2", "!!binary hunter2", "{{ hunter2 }}", "{<<: hunter2}", "@hunter2"] {
        let message = parse_field(yaml).unwrap_err().to_string();
        assert!(message.starts_with("line 3: ") && !message.contains("hunter2") && !message.contains('@'), "{message}");
    }
    let error = parse("{\"apiVersion\": \"v1\",\n\"kind\": \"A\"}\n\n{\"apiVersion\": \"v1\"}").unwrap_err();
    assert_eq!(error.to_string(), "line 4: the document is not a Kubernetes object: kind is not set");
    assert!(parse("{apiVersion: v1, kind: List, items: [1]}").is_err());
}
