//! Formats the differences between two versions of an object, field by field.
//!
//! The text has no context lines, so members that differ only in unchanged fields get the same text.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crds::config_changes::{ConfigChanges, ConfigEffect};
use crds::deletion::{Retention, allows_data_loss, allows_replacement, keeps_pods, may_own_data};
use crds::{ObjectChange, ObjectDiff, ObjectRef};
use serde_json::Value;
use similar::{ChangeTag, TextDiff};

/// The size at which the text of one object is cut off.
const MAX_BYTES: usize = 64 * 1024;
/// The time after which the comparison of two multi-line strings settles for a longer result.
const TEXT_TIMEOUT: Duration = Duration::from_millis(200);

/// Compares two versions of an object in a payload, which is `None` on the side that lacks it. Returns `None` if members
/// would see no change. `configs` has the changes to the payload's `ConfigMap`s.
pub fn compare_manifests(
    object: &ObjectRef,
    old: Option<&Value>,
    new: Option<&Value>,
    configs: &ConfigChanges,
) -> Option<ObjectDiff> {
    let Some(new) = new else {
        let text = describe_retention(object, old?).into();
        return Some(ObjectDiff { object: object.to_string(), change: ObjectChange::Removed, text, warning: None });
    };
    // An existing Secret is never updated (rule 65).
    if old.is_some() && object.is_secret() {
        return None;
    }
    let change = if old.is_some() { ObjectChange::Changed } else { ObjectChange::Added };
    let old = old.unwrap_or(&Value::Null);
    let mut fields = FieldDiff::default();
    fields.compare("", old, new);
    let diff = fields.into_object_diff(object.to_string(), change);
    let diff = diff.map(|diff| ObjectDiff { text: (describe_update(old, new) + &diff.text).into(), ..diff });
    if old["spec"]["template"] != new["spec"]["template"] {
        return diff;
    }
    let (effect, warning) = match configs.effect_on(old, new) {
        Some(ConfigEffect::Restart(name)) => (format!("restarted, because ConfigMap {name} changes"), None),
        Some(ConfigEffect::Untested(message)) => {
            (format!("held, because {message}"), Some(format!("the run would hold, because {message}")))
        }
        None => return diff,
    };
    let (change, fields) = diff.as_ref().map_or((ObjectChange::Reconfigured, ""), |diff| (diff.change, &diff.text));
    Some(ObjectDiff { object: object.to_string(), change, text: format!("  {effect}\n{fields}").into(), warning })
}

/// Says whether an update may delete something.
fn describe_update(old: &Value, new: &Value) -> String {
    match Retention::of_scaling(old, new) {
        Some(reason) => format!("  held, because {reason}\n"),
        None if allows_replacement(new) && !old.is_null() => {
            let stops_pods = new["kind"] == "StatefulSet" && !keeps_pods(old, new);
            let effect = if stops_pods { "; all its pods then stop at once" } else { "" };
            format!("  deleted and recreated if one of these fields is immutable{effect}\n")
        }
        None => String::new(),
    }
}

/// Says whether the agents will retain an object that leaves the payload. Only they can see what it owns.
fn describe_retention(object: &ObjectRef, manifest: &Value) -> String {
    match Retention::of(object, manifest).or_else(|| Retention::of_dependents(object, manifest)) {
        Some(reason) => format!("  retained, because {reason}\n"),
        None if may_own_data(object) && !allows_data_loss(manifest) => {
            "  retained wherever it may own a volume claim\n".to_owned()
        }
        None => String::new(),
    }
}

/// Lines that start with two spaces and a field path, `- ` and an old value, or `+ ` and a new value.
#[derive(Default)]
pub struct FieldDiff(String);

impl FieldDiff {
    /// Adds the differences at and below `path`. Null stands for a missing value.
    pub fn compare(&mut self, path: &str, before: &Value, after: &Value) {
        if before == after || self.0.len() > MAX_BYTES {
            return;
        }
        if let Some((before, after)) = children(before).zip(children(after)) {
            let [old, new] = [&before, &after]
                .map(|children| children.iter().map(|(key, value)| (key, *value)).collect::<BTreeMap<_, _>>());
            for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
                let [before, after] = [&old, &new].map(|side| side.get(key).copied().unwrap_or(&Value::Null));
                self.compare(format!("{path}{key:.320}").trim_start_matches('.'), before, after);
            }
            // The order of init containers and of environment variables matters.
            let [before, after] = [&before, &after].map(|side| {
                let kept = side.iter().map(|(key, _)| key).filter(|key| old.contains_key(key) && new.contains_key(key));
                kept.map(String::as_str).collect::<String>()
            });
            return self.compare_text(&format!("{path} (order)"), &before, &after);
        }
        let to_yaml = |value: &Value| {
            if value.is_null() { String::new() } else { crds::yaml::to_readable_string(value).unwrap_or_default() }
        };
        self.compare_text(path, &to_yaml(before), &to_yaml(after));
    }

    /// Adds the lines in which two values differ.
    pub fn compare_text(&mut self, path: &str, before: &str, after: &str) {
        if before == after {
            return;
        }
        if !path.is_empty() {
            self.push("  ", path);
        }
        for change in TextDiff::configure().timeout(TEXT_TIMEOUT).diff_lines(before, after).iter_all_changes() {
            match change.tag() {
                ChangeTag::Delete => self.push("-   ", change.value()),
                ChangeTag::Insert => self.push("+   ", change.value()),
                ChangeTag::Equal => {}
            }
        }
    }

    fn push(&mut self, prefix: &str, line: &str) {
        if self.0.len() <= MAX_BYTES {
            self.0.extend([prefix, line.trim_end_matches('\n'), "\n"]);
        }
    }

    /// Returns the differences as those of `object`, or `None` for an object that exists on both sides and has none.
    pub fn into_object_diff(self, object: String, change: ObjectChange) -> Option<ObjectDiff> {
        let text = self.finish();
        (change != ObjectChange::Changed || !text.is_empty()).then(|| ObjectDiff {
            object,
            change,
            text: text.into(),
            warning: None,
        })
    }

    /// Returns the text, which is empty if nothing differs.
    fn finish(mut self) -> String {
        if self.0.len() > MAX_BYTES {
            self.0.truncate(self.0.floor_char_boundary(MAX_BYTES));
            self.0.push_str("\n  (truncated after 64 KiB)\n");
        }
        self.0
    }
}

/// Returns the entries of a map, or of a list whose elements have unique names, each with its path segment.
fn children(value: &Value) -> Option<Vec<(String, &Value)>> {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            let segment = |key: &str| if key.contains('.') { format!("[{key:?}]") } else { format!(".{key}") };
            Some(fields.iter().map(|(key, value)| (segment(key), value)).collect())
        }
        Value::Array(items) if !items.is_empty() => {
            let named: Vec<_> =
                items.iter().filter_map(|item| Some((format!("[name={}]", item["name"].as_str()?), item))).collect();
            (named.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len() == items.len()).then_some(named)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_fields_and_lines_are_listed() {
        let before =
            r#"{env: [{name: a, value: "1"}, {name: b}], args: [x, z], data: {a.conf: "l\nm\n"}, same: 1, gone: {}}"#;
        let after = r#"{env: [{name: b}, {name: a, value: 1}], args: [x, w, z], data: {a.conf: "l\nk\n"}, same: 1}"#;
        let mut diff = FieldDiff::default();
        diff.compare("", &crds::yaml::from_str(before).unwrap(), &crds::yaml::from_str(after).unwrap());
        let expected = [
            "  args\n+   - w\n",
            "  data[\"a.conf\"]\n-     m\n+     k\n",
            "  env[name=a].value\n-   '1'\n+   1\n",
            "  env (order)\n-   [name=a][name=b]\n+   [name=b][name=a]\n",
            "  gone\n-   {}\n",
        ];
        assert_eq!(diff.finish(), expected.concat());
    }
}
