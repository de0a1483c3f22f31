//! Handles lists with duplicate keys, some of which Kubernetes accepts but server-side apply rejects. No I/O.
//!
//! Duplicates are merged if that preserves the meaning, and reported to the user otherwise.

use serde_json::{Map, Value, json};

use super::has_builtin_pods;

/// Pod spec lists in which the API server allows duplicates, with their `x-kubernetes-list-map-keys`. It rejects
/// duplicates in all other keyed lists.
const POD_LISTS: [(&str, &[&str]); 2] = [("hostAliases", &["ip"]), ("imagePullSecrets", &["name"])];
/// The list key of container ports.
const PORT_KEY: [&str; 2] = ["containerPort", "protocol"];

/// Merges duplicates in a pod spec where that preserves the meaning.
pub(crate) fn merge_pod_duplicates(pod: &mut Map<String, Value>) {
    for (list, key) in POD_LISTS {
        merge_duplicates(pod.get_mut(list), key);
    }
    for name in ["containers", "initContainers"] {
        for container in pod.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten() {
            merge_duplicates(container.get_mut("ports"), &PORT_KEY);
            dedupe_env(container.get_mut("env"));
        }
    }
}

/// Merges elements that have the same key. Conflicting elements are left unchanged.
pub(crate) fn merge_duplicates(list: Option<&mut Value>, key: &[&str]) {
    let Some(elements) = list.and_then(Value::as_array_mut) else { return };
    let mut merged: Vec<Value> = Vec::new();
    for element in elements.drain(..) {
        let mut with_same_key = merged.iter_mut().filter(|existing| key_of(existing, key) == key_of(&element, key));
        match with_same_key.find_map(|existing| merge_elements(existing, &element).map(|combined| (existing, combined)))
        {
            Some((existing, combined)) => *existing = combined,
            None => merged.push(element),
        }
    }
    *elements = merged;
}

fn key_of(element: &Value, key: &[&str]) -> Vec<Value> {
    let default = |name: &str| if name == "protocol" { json!("TCP") } else { Value::Null };
    key.iter().map(|name| element.get(name).cloned().unwrap_or_else(|| default(name))).collect()
}

/// Merges two elements. Returns `None` if they conflict.
fn merge_elements(item: &Value, other: &Value) -> Option<Value> {
    let (Some(fields), Some(other_fields)) = (item.as_object(), other.as_object()) else {
        return (item == other).then(|| item.clone());
    };
    let mut combined = fields.clone();
    for (name, value) in other_fields {
        match combined.get_mut(name) {
            None => drop(combined.insert(name.clone(), value.clone())),
            Some(Value::Array(existing)) => {
                let new = value.as_array()?.iter().filter(|item| !existing.contains(item)).cloned().collect::<Vec<_>>();
                existing.extend(new);
            }
            Some(existing) if existing == value => {}
            Some(_) => return None,
        }
    }
    Some(Value::Object(combined))
}

/// Keeps only the last of several environment variables with the same name, which is the effective one. An earlier
/// definition is kept if a later variable references it.
fn dedupe_env(env: Option<&mut Value>) {
    let Some(variables) = env.and_then(Value::as_array_mut) else { return };
    let original_variables = variables.clone();
    let mut index = 0;
    variables.retain(|_| {
        index += 1;
        next_definition(&original_variables, index - 1).is_none()
            || find_referrer(&original_variables, index - 1).is_some()
    });
}

/// Returns the index of the next variable with the same name.
fn next_definition(variables: &[Value], index: usize) -> Option<usize> {
    (index + 1..variables.len()).find(|next| variables[*next]["name"] == variables[index]["name"])
}

/// Returns the first variable that references this definition, as opposed to a later one with the same name.
fn find_referrer(variables: &[Value], index: usize) -> Option<&Value> {
    let name = variables[index]["name"].as_str()?;
    let end = next_definition(variables, index).unwrap_or(variables.len() - 1);
    variables[index + 1..=end]
        .iter()
        .find(|item| item["value"].as_str().is_some_and(|text| references_variable(text, name)))
}

/// Returns true if `text` references the variable as `$(NAME)`. `$$` is an escaped `$`.
fn references_variable(text: &str, name: &str) -> bool {
    let mut rest = text;
    while let Some((_, after)) = rest.split_once('$') {
        rest = match after.strip_prefix('(').and_then(|inner| inner.split_once(')')) {
            Some((inner, _)) if inner == name => return true,
            Some((_, after)) => after,
            None => after.strip_prefix('$').unwrap_or(after),
        };
    }
    false
}

/// Returns a message that describes a remaining duplicate in the manifest and how to fix it.
pub(crate) fn describe_duplicate(manifest: &Value) -> Option<String> {
    if has_builtin_pods(manifest) { find_in_value(manifest) } else { None }
}

fn find_in_value(value: &Value) -> Option<String> {
    match value {
        Value::Object(fields) => {
            let lists = ["containers", "initContainers"].into_iter().filter_map(|name| fields.get(name)?.as_array());
            lists.flatten().find_map(find_in_container).or_else(|| fields.values().find_map(find_in_value))
        }
        Value::Array(elements) => elements.iter().find_map(find_in_value),
        _ => None,
    }
}

fn find_in_container(container: &Value) -> Option<String> {
    let name = container["name"].as_str()?;
    let list = |field: &str| container[field].as_array().map_or(&[][..], Vec::as_slice);
    let ports = list("ports");
    let variables = list("env");
    for (index, port) in ports.iter().enumerate() {
        let Some(other) = ports[index + 1..].iter().find(|other| key_of(other, &PORT_KEY) == key_of(port, &PORT_KEY))
        else {
            continue;
        };
        let names = match (port["name"].as_str(), other["name"].as_str()) {
            (Some(item), Some(other)) if item != other => format!(", as '{item}' and '{other}'"),
            _ => String::new(),
        };
        let number = &port["containerPort"];
        return Some(format!(
            "container '{name}' declares port {number} twice{names}, which server-side apply rejects; remove one and use the other's name in Services and probes"
        ));
    }
    (0..variables.len()).find_map(|index| {
        next_definition(variables, index)?;
        let duplicate = variables[index]["name"].as_str()?;
        let referrer = find_referrer(variables, index)?["name"].as_str()?;
        Some(format!(
            "container '{name}' defines env var {duplicate} twice, and {referrer} references the first definition; rename the first definition"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(container: &Value) -> Value {
        let mut pod = json!({"containers": [container]});
        pod.as_object_mut().map(merge_pod_duplicates);
        pod["containers"][0].clone()
    }

    #[test]
    fn port_with_two_names_is_reported() {
        let ports =
            json!([{"name": "http", "containerPort": 80}, {"name": "metrics", "containerPort": 80, "protocol": "TCP"}]);
        let container = json!({"name": "app", "ports": ports});
        assert_eq!(merged(&container), container);
        let actual = describe_duplicate(&json!({"spec": {"template": {"spec": {"containers": [container]}}}}))
            .unwrap_or_default();
        assert!(actual.starts_with("container 'app' declares port 80 twice, as 'http' and 'metrics'"), "{actual}");
    }

    #[test]
    fn merged_port_keeps_its_name() {
        let ports = json!([{"name": "http", "containerPort": 80}, {"containerPort": 80, "protocol": "TCP"}, {"containerPort": 80, "protocol": "UDP"}]);
        let container = merged(&json!({"name": "app", "ports": ports}));
        let expected =
            json!([{"name": "http", "containerPort": 80, "protocol": "TCP"}, {"containerPort": 80, "protocol": "UDP"}]);
        assert_eq!(container["ports"], expected);
        assert_eq!(describe_duplicate(&json!({"containers": [container]})), None);
    }

    #[test]
    fn host_aliases_with_same_ip_are_merged() {
        // Server-side apply: `.spec.template.spec.hostAliases: duplicate entries for key [ip="10.1.2.3"]`.
        let alias = |ip: &str, names: &[&str]| json!({"ip": ip, "hostnames": names});
        let mut pod = json!({
            "hostAliases": [alias("10.1.2.3", &["a"]), alias("10.1.2.4", &["c"]), alias("10.1.2.3", &["b", "a"])],
            "imagePullSecrets": [{"name": "x"}, {"name": "x"}, {"name": "y"}],
        });
        pod.as_object_mut().map(merge_pod_duplicates);
        let expected = json!({
            "hostAliases": [alias("10.1.2.3", &["a", "b"]), alias("10.1.2.4", &["c"])],
            "imagePullSecrets": [{"name": "x"}, {"name": "y"}],
        });
        assert_eq!(pod, expected);
    }

    #[test]
    fn last_env_var_wins_unless_earlier_is_referenced() {
        let env = |all: &[(&str, &str)]| {
            all.iter().map(|(name, value)| json!({"name": name, "value": value})).collect::<Vec<_>>()
        };
        let container_with_merged_env = |all: &[(&str, &str)]| merged(&json!({"name": "app", "env": env(all)}));
        for (all, expected_env) in [
            (&[("A", "0"), ("B", "1"), ("A", "2")][..], &[("B", "1"), ("A", "2")][..]),
            // Neither an escaped reference nor a reference to the last definition needs the first.
            (&[("A", "0"), ("B", "$$(A)"), ("A", "2"), ("C", "$(A)")], &[("B", "$$(A)"), ("A", "2"), ("C", "$(A)")]),
        ] {
            let container = container_with_merged_env(all);
            assert_eq!(container["env"], Value::from(env(expected_env)));
            assert_eq!(describe_duplicate(&json!({"containers": [container]})), None);
        }
        for (all, referrer) in
            [(&[("A", "1"), ("B", "x$(A)"), ("A", "2")][..], "B"), (&[("A", "1"), ("A", "$(A)2")], "A")]
        {
            let container = container_with_merged_env(all);
            assert_eq!(container["env"], Value::from(env(all)));
            let actual = describe_duplicate(&json!({"containers": [container]})).unwrap_or_default();
            assert!(
                actual.contains(&format!("env var A twice, and {referrer} references the first definition")),
                "{actual}"
            );
        }
    }
}
