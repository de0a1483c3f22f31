//! Lists that have a key twice. Kubernetes takes some of these, but server-side apply refuses them: what means the same
//! with each key once is written so, and of the rest people are told. No I/O.

use serde_json::{Map, Value, json};

use super::tidy::has_pods;

/// Lists of a pod that the API server takes with a key twice, and their keys as its schema has them
/// (`x-kubernetes-list-map-keys`). In all other lists with keys it refuses that itself.
const OF_PODS: [(&str, &[&str]); 2] = [("hostAliases", &["ip"]), ("imagePullSecrets", &["name"])];
/// The key of a container's ports.
const PORT: [&str; 2] = ["containerPort", "protocol"];

/// Puts what a pod has twice into one, where that means the same.
pub(super) fn unite_pod(pod: &mut Map<String, Value>) {
    for (list, key) in OF_PODS {
        unite(pod.get_mut(list), key);
    }
    for name in ["containers", "initContainers"] {
        for container in pod.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten() {
            unite(container.get_mut("ports"), &PORT);
            keep_last(container.get_mut("env"));
        }
    }
}

/// Puts elements with the same key into one. Those that contradict each other stay as they are.
pub(super) fn unite(list: Option<&mut Value>, key: &[&str]) {
    let Some(elements) = list.and_then(Value::as_array_mut) else { return };
    let mut united: Vec<Value> = Vec::new();
    for element in elements.drain(..) {
        let mut same = united.iter_mut().filter(|known| key_of(known, key) == key_of(&element, key));
        match same.find_map(|known| both(known, &element).map(|both| (known, both))) {
            Some((known, both)) => *known = both,
            None => united.push(element),
        }
    }
    *elements = united;
}

fn key_of(element: &Value, key: &[&str]) -> Vec<Value> {
    let default = |name: &str| if name == "protocol" { json!("TCP") } else { Value::Null };
    key.iter().map(|name| element.get(name).cloned().unwrap_or_else(|| default(name))).collect()
}

/// The element that says what both say; none if they contradict each other.
fn both(one: &Value, other: &Value) -> Option<Value> {
    let (Some(fields), Some(more)) = (one.as_object(), other.as_object()) else {
        return (one == other).then(|| one.clone());
    };
    let mut both = fields.clone();
    for (name, value) in more {
        match both.get_mut(name) {
            None => drop(both.insert(name.clone(), value.clone())),
            Some(Value::Array(known)) => {
                let new = value.as_array()?.iter().filter(|one| !known.contains(one)).cloned().collect::<Vec<_>>();
                known.extend(new);
            }
            Some(known) if known == value => {}
            Some(_) => return None,
        }
    }
    Some(Value::Object(both))
}

/// Keeps the last of several variables with the same name, which is the one that counts; others only where a variable
/// that follows has its value from them.
fn keep_last(env: Option<&mut Value>) {
    let Some(variables) = env.and_then(Value::as_array_mut) else { return };
    let all = variables.clone();
    let mut at = 0;
    variables.retain(|_| {
        at += 1;
        next_of(&all, at - 1).is_none() || user_of(&all, at - 1).is_some()
    });
}

/// The place of the next variable with the same name.
fn next_of(variables: &[Value], at: usize) -> Option<usize> {
    (at + 1..variables.len()).find(|next| variables[*next]["name"] == variables[at]["name"])
}

/// The variable that has its value from this one, and not from a later one with the same name.
fn user_of(variables: &[Value], at: usize) -> Option<&Value> {
    let name = variables[at]["name"].as_str()?;
    let end = next_of(variables, at).unwrap_or(variables.len() - 1);
    variables[at + 1..=end].iter().find(|one| one["value"].as_str().is_some_and(|text| refers(text, name)))
}

/// True if Kubernetes puts the value of this variable into a text: `$(NAME)`, while `$$` is a plain `$`.
fn refers(text: &str, name: &str) -> bool {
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

/// The message about what a manifest still has twice, for people: what it is, and what to do.
pub(super) fn message(manifest: &Value) -> Option<String> {
    if has_pods(manifest) { within(manifest) } else { None }
}

fn within(value: &Value) -> Option<String> {
    match value {
        Value::Object(fields) => {
            let lists = ["containers", "initContainers"].into_iter().filter_map(|name| fields.get(name)?.as_array());
            lists.flatten().find_map(in_container).or_else(|| fields.values().find_map(within))
        }
        Value::Array(elements) => elements.iter().find_map(within),
        _ => None,
    }
}

fn in_container(container: &Value) -> Option<String> {
    let name = container["name"].as_str()?;
    let list = |field: &str| container[field].as_array().map_or(&[][..], Vec::as_slice);
    let (ports, variables) = (list("ports"), list("env"));
    for (at, port) in ports.iter().enumerate() {
        let Some(other) = ports[at + 1..].iter().find(|other| key_of(other, &PORT) == key_of(port, &PORT)) else {
            continue;
        };
        let names = match (port["name"].as_str(), other["name"].as_str()) {
            (Some(one), Some(other)) if one != other => format!(", as '{one}' and '{other}'"),
            _ => String::new(),
        };
        let number = &port["containerPort"];
        return Some(format!(
            "container '{name}' has port {number} twice{names}, and server-side apply takes it once: leave one out, and \
             name the other one in Services and probes"
        ));
    }
    (0..variables.len()).find_map(|at| {
        next_of(variables, at)?;
        let (twice, user) = (variables[at]["name"].as_str()?, user_of(variables, at)?["name"].as_str()?);
        Some(format!(
            "container '{name}' has the variable {twice} twice, and {user} takes its value from the first one: give that \
             one another name"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn united(container: &Value) -> Value {
        let mut pod = json!({"containers": [container]});
        pod.as_object_mut().map(unite_pod);
        pod["containers"][0].clone()
    }

    #[test]
    fn a_port_with_two_names_is_not_dropped_but_told() {
        let ports =
            json!([{"name": "http", "containerPort": 80}, {"name": "metrics", "containerPort": 80, "protocol": "TCP"}]);
        let container = json!({"name": "app", "ports": ports});
        assert_eq!(united(&container), container);
        let said = message(&json!({"spec": {"template": {"spec": {"containers": [container]}}}})).unwrap_or_default();
        assert!(said.starts_with("container 'app' has port 80 twice, as 'http' and 'metrics'"), "{said}");
    }

    #[test]
    fn a_port_that_is_there_twice_keeps_its_name() {
        let ports = json!([{"name": "http", "containerPort": 80}, {"containerPort": 80, "protocol": "TCP"}, {"containerPort": 80, "protocol": "UDP"}]);
        let container = united(&json!({"name": "app", "ports": ports}));
        let expected =
            json!([{"name": "http", "containerPort": 80, "protocol": "TCP"}, {"containerPort": 80, "protocol": "UDP"}]);
        assert_eq!(container["ports"], expected);
        assert_eq!(message(&json!({"containers": [container]})), None);
    }

    #[test]
    fn host_names_of_one_address_are_put_together() {
        // Server-side apply: `.spec.template.spec.hostAliases: duplicate entries for key [ip="10.1.2.3"]`.
        let alias = |ip: &str, names: &[&str]| json!({"ip": ip, "hostnames": names});
        let mut pod = json!({
            "hostAliases": [alias("10.1.2.3", &["a"]), alias("10.1.2.4", &["c"]), alias("10.1.2.3", &["b", "a"])],
            "imagePullSecrets": [{"name": "x"}, {"name": "x"}, {"name": "y"}],
        });
        pod.as_object_mut().map(unite_pod);
        let expected = json!({
            "hostAliases": [alias("10.1.2.3", &["a", "b"]), alias("10.1.2.4", &["c"])],
            "imagePullSecrets": [{"name": "x"}, {"name": "y"}],
        });
        assert_eq!(pod, expected);
    }

    #[test]
    fn of_two_variables_the_last_counts_unless_another_one_needs_the_first() {
        let env = |all: &[(&str, &str)]| {
            all.iter().map(|(name, value)| json!({"name": name, "value": value})).collect::<Vec<_>>()
        };
        let of = |all: &[(&str, &str)]| united(&json!({"name": "app", "env": env(all)}));
        for (all, kept) in [
            (&[("A", "0"), ("B", "1"), ("A", "2")][..], &[("B", "1"), ("A", "2")][..]),
            // An escaped reference, and one to the last one, need nothing of the first.
            (&[("A", "0"), ("B", "$$(A)"), ("A", "2"), ("C", "$(A)")], &[("B", "$$(A)"), ("A", "2"), ("C", "$(A)")]),
        ] {
            let container = of(all);
            assert_eq!(container["env"], Value::from(env(kept)));
            assert_eq!(message(&json!({"containers": [container]})), None);
        }
        for (all, user) in [(&[("A", "1"), ("B", "x$(A)"), ("A", "2")][..], "B"), (&[("A", "1"), ("A", "$(A)2")], "A")]
        {
            let container = of(all);
            assert_eq!(container["env"], Value::from(env(all)));
            let said = message(&json!({"containers": [container]})).unwrap_or_default();
            assert!(said.contains(&format!("variable A twice, and {user} takes its value from the first")), "{said}");
        }
    }
}
