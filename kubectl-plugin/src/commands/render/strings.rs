//! Finds booleans and numbers where Kubernetes requires a string, as after an unquoted `yes`, `0644` or `1.10`.

use crds::Manifest;
use serde_json::Value;

/// The maps and lists of built-in kinds in which no entry can be a boolean or a number.
const STRING_COLLECTIONS: [&str; 9] =
    ["annotations", "args", "binaryData", "command", "data", "labels", "matchLabels", "nodeSelector", "selector"];

/// Returns the paths of such fields, for example `data.debug`. The schemas of custom resources are unknown.
pub(super) fn list_unquoted(manifest: &Manifest) -> Vec<String> {
    let object = manifest.object();
    let mut paths = Vec::new();
    for (key, field) in manifest.0.as_object().into_iter().flatten() {
        if key == "metadata" || !object.group().contains('.') {
            visit(field, key, key, &mut paths);
        }
    }
    paths
}

/// Checks the entries of `value`, which is the field `name` or an item of that field.
fn visit(value: &Value, name: &str, path: &str, paths: &mut Vec<String>) {
    let fields = value.as_object().into_iter().flatten();
    let fields = fields.map(|(key, field)| (key.as_str(), format!("{path}.{key}"), field));
    let items = value.as_array().into_iter().flatten().enumerate();
    let items = items.map(|(index, item)| (name, format!("{path}[{index}]"), item));
    for (key, path, entry) in fields.chain(items) {
        let needs_string = STRING_COLLECTIONS.contains(&name) || (name == "env" && key == "value");
        if needs_string && (entry.is_boolean() || entry.is_number()) {
            paths.push(path);
        } else {
            visit(entry, key, &path, paths);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> Vec<String> {
        let mut paths = list_unquoted(&Manifest(oci_artifact::yaml::from_str(text).unwrap()));
        paths.sort();
        paths
    }

    #[test]
    fn strings_of_built_in_kinds_need_quotes() {
        let config_map = "apiVersion: v1\nkind: ConfigMap\nimmutable: true\ndata: {a: yes, b: 0644, c: 1.10, d: 'yes'}";
        assert_eq!(list(config_map), ["data.a", "data.b", "data.c"]);
        let pod = "apiVersion: v1\nkind: Pod\nspec: {priority: 1, containers: [{args: [a, 1], env: [{value: 2}]}]}";
        assert_eq!(list(pod), ["spec.containers[0].args[1]", "spec.containers[0].env[0].value"]);
        let custom = "apiVersion: example.com/v1\nkind: A\nmetadata: {labels: {a: 1}}\ndata: {a: 1}";
        assert_eq!(list(custom), ["metadata.labels.a"]);
    }
}
