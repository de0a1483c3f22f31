//! Server-side apply and `managedFields`, for the few kinds and fields of the model.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::text;

/// The path of a field, as its keys in `fieldsV1`, each after a newline. That of a list element ends with the key `.`.
pub type Path = String;

/// The fields that no manager can own.
const UNOWNED: [&str; 10] = [
    "\nf:apiVersion",
    "\nf:kind",
    "\nf:status",
    "\nf:metadata\nf:name",
    "\nf:metadata\nf:namespace",
    "\nf:metadata\nf:uid",
    "\nf:metadata\nf:resourceVersion",
    "\nf:metadata\nf:generation",
    "\nf:metadata\nf:creationTimestamp",
    "\nf:metadata\nf:managedFields",
];

/// A client's write.
#[derive(Clone, Copy)]
pub struct Writer<'a> {
    pub manager: &'a str,
    pub time: &'a Value,
}

/// One entry of `managedFields`.
pub struct Entry {
    /// The entry without its fields.
    pub header: Value,
    pub paths: BTreeSet<Path>,
}

impl Entry {
    fn new(writer: Writer<'_>, operation: &str, object: &Value) -> Self {
        let header = json!({
            "manager": writer.manager, "operation": operation, "time": writer.time,
            "apiVersion": object["apiVersion"], "fieldsType": "FieldsV1",
        });
        Self { header, paths: BTreeSet::new() }
    }

    fn is_of(&self, writer: Writer<'_>, operation: &str) -> bool {
        self.header["manager"] == writer.manager && self.header["operation"] == operation
    }
}

/// Applies `body` to `live`. Without `force`, fails with the managers and fields that the apply would take.
pub fn apply(live: &Value, body: &Value, writer: Writer<'_>, force: bool) -> Result<Value, Vec<(String, Path)>> {
    let mut entries = read_entries(live);
    let existing = entries.extract_if(.., |entry| entry.is_of(writer, "Apply")).next();
    let before = flatten(live);
    let applied = flatten(body);
    let mut conflicts = Vec::new();
    let mut is_changed = false;
    for (path, _) in applied.iter().filter(|(path, value)| before.get(*path) != Some(*value)) {
        is_changed = true;
        for entry in &mut entries {
            if entry.paths.remove(path) {
                conflicts.push((text(&entry.header["manager"]).to_owned(), path.clone()));
            }
        }
    }
    if !force && !conflicts.is_empty() {
        return Err(conflicts);
    }
    let mut merged = live.clone();
    merge(&mut merged, body, "");
    for path in existing.iter().flat_map(|entry| &entry.paths).filter(|path| !applied.contains_key(*path)) {
        if !entries.iter().any(|entry| entry.paths.contains(path)) {
            is_changed = true;
            remove(&mut merged, &path.split('\n').skip(1).collect::<Vec<_>>());
        }
    }
    let own = existing.filter(|_| !is_changed).unwrap_or_else(|| Entry::new(writer, "Apply", body));
    entries.push(Entry { paths: applied.into_keys().collect(), ..own });
    write_entries(&mut merged, entries);
    Ok(merged)
}

/// Gives the writer the fields in which `next` differs from `live`. The entries are those of `next` if it has any.
pub fn update(live: &Value, next: &mut Value, writer: Writer<'_>) {
    let has_entries = next["metadata"]["managedFields"].get(0).is_some();
    let mut entries = read_entries(if has_entries { next } else { live });
    let before = flatten(live);
    let after = flatten(next);
    let changed = after.iter().filter(|(path, value)| before.get(*path) != Some(*value));
    let mut changed: BTreeSet<Path> = changed.map(|(path, _)| path.clone()).collect();
    for entry in &mut entries {
        entry.paths.retain(|path| !changed.contains(path) && (after.contains_key(path) || !before.contains_key(path)));
    }
    if !changed.is_empty() {
        changed.extend(entries.extract_if(.., |entry| entry.is_of(writer, "Update")).flat_map(|entry| entry.paths));
        entries.push(Entry { paths: changed, ..Entry::new(writer, "Update", next) });
    }
    write_entries(next, entries);
}

/// Formats a path as the API server does in a conflict: `.spec.containers[name="app"].image`.
pub fn describe(path: &str) -> String {
    let describe_key = |key: &str| match key.split_once(':') {
        Some(("f", name)) => format!(".{name}"),
        Some((_, fields)) => {
            let fields: Map<String, Value> = serde_json::from_str(fields).unwrap();
            format!("[{}]", fields.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(","))
        }
        None => String::new(),
    };
    path.split('\n').map(describe_key).collect()
}

/// Returns the key of an element, if the list with this name is merged by keys.
fn element_key(list: &str, element: &Value) -> Option<String> {
    match list {
        "containers" | "env" => Some(format!("k:{{\"name\":{}}}", element["name"])),
        "ports" => Some(format!("k:{{\"port\":{},\"protocol\":{}}}", element["port"], element["protocol"])),
        _ => None,
    }
}

fn is_granular_map(name: &str, value: &Value) -> bool {
    value.is_object() && name != "selector"
}

fn is_keyed_list(name: &str, value: &Value) -> bool {
    value.get(0).is_some_and(|first| element_key(name, first).is_some())
}

/// Returns the fields of an object that a manager can own, with their values.
pub fn flatten(object: &Value) -> BTreeMap<Path, &Value> {
    let mut fields = BTreeMap::new();
    collect_fields(object, "", &mut fields);
    fields
}

fn collect_fields<'a>(map: &'a Value, prefix: &str, fields: &mut BTreeMap<Path, &'a Value>) {
    for (name, value) in map.as_object().into_iter().flatten() {
        let path = [prefix, "\nf:", name].concat();
        if value.is_null() || (prefix.len() <= "\nf:metadata".len() && UNOWNED.contains(&path.as_str())) {
            continue;
        }
        if is_granular_map(name, value) {
            collect_fields(value, &path, fields);
        } else if is_keyed_list(name, value) {
            for element in value.as_array().unwrap() {
                let path = format!("{path}\n{}", element_key(name, element).unwrap());
                collect_fields(element, &path, fields);
                fields.insert(path + "\n.", &Value::Null);
            }
        } else {
            fields.insert(path, value);
        }
    }
}

fn merge(live: &mut Value, body: &Value, name: &str) {
    if is_granular_map(name, body) && live.is_object() {
        for (name, value) in body.as_object().unwrap() {
            merge(&mut live[name], value, name);
        }
    } else if let Some(elements) = live.as_array_mut().filter(|_| is_keyed_list(name, body)) {
        for element in body.as_array().unwrap() {
            match elements.iter_mut().find(|other| element_key(name, other) == element_key(name, element)) {
                Some(existing) => merge(existing, element, ""),
                None => elements.push(element.clone()),
            }
        }
    } else {
        *live = body.clone();
    }
}

/// Removes a field or list element, and the maps that this leaves empty.
fn remove(parent: &mut Value, keys: &[&str]) {
    let name = &keys[0]["f:".len()..];
    let Some(child) = parent.get_mut(name) else { return };
    match (child, &keys[1..]) {
        (child, []) => *child = json!({}),
        (Value::Array(elements), [key, "."]) => elements.retain(|one| element_key(name, one).as_deref() != Some(*key)),
        (Value::Array(elements), [key, rest @ ..]) => {
            if let Some(element) = elements.iter_mut().find(|one| element_key(name, one).as_deref() == Some(*key)) {
                remove(element, rest);
            }
        }
        (child, rest) => remove(child, rest),
    }
    if parent[name] == json!({}) || parent[name] == json!([]) {
        parent.as_object_mut().unwrap().remove(name);
    }
}

pub fn read_entries(object: &Value) -> Vec<Entry> {
    let mut entries = Vec::new();
    for entry in object["metadata"]["managedFields"].as_array().into_iter().flatten() {
        let header = entry.as_object().unwrap().iter().filter(|(name, _)| *name != "fieldsV1");
        let header = header.map(|(name, value)| (name.clone(), value.clone())).collect();
        let mut paths = BTreeSet::new();
        collect_paths(&entry["fieldsV1"], "", &mut paths);
        entries.push(Entry { header, paths });
    }
    entries
}

fn collect_paths(fields: &Value, prefix: &str, paths: &mut BTreeSet<Path>) {
    for (key, children) in fields.as_object().into_iter().flatten() {
        let path = [prefix, "\n", key].concat();
        if children.as_object().is_some_and(Map::is_empty) {
            paths.insert(if key.starts_with("k:") { path + "\n." } else { path });
        } else {
            collect_paths(children, &path, paths);
        }
    }
}

fn write_entries(object: &mut Value, mut entries: Vec<Entry>) {
    entries.retain(|entry| !entry.paths.is_empty());
    entries.sort_by_cached_key(|entry| ["operation", "time", "manager"].map(|name| entry.header[name].to_string()));
    let to_json = |Entry { mut header, paths }| {
        let fields = &mut header["fieldsV1"];
        for path in paths {
            *path.split('\n').skip(1).fold(&mut *fields, |parent, key| &mut parent[key]) = json!({});
        }
        header
    };
    object["metadata"]["managedFields"] = entries.into_iter().map(to_json).collect();
}
