//! A human-readable diff of two JSON values.

use std::collections::BTreeSet;

use serde_json::Value;

/// The maximum number of differences listed.
const MAX_DIFFERENCES: usize = 20;

/// Lists up to 20 differences between two values, one per line, such as `header.run.step: 1, replayed 2`.
pub fn differences(recorded: &Value, replayed: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    compare("", recorded, replayed, &mut lines);
    let more = lines.len().saturating_sub(MAX_DIFFERENCES);
    lines.truncate(MAX_DIFFERENCES);
    lines.extend((more > 0).then(|| format!("and {more} more")));
    lines
}

fn compare(path: &str, recorded: &Value, replayed: &Value, lines: &mut Vec<String>) {
    let child_path = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    match (recorded, replayed) {
        (left, right) if left == right => {}
        (Value::Object(left), Value::Object(right)) => {
            let names: BTreeSet<&String> = left.keys().chain(right.keys()).collect();
            for name in names {
                let field_of = |map: &serde_json::Map<String, Value>| map.get(name).cloned().unwrap_or_default();
                compare(&child_path(name), &field_of(left), &field_of(right), lines);
            }
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            for (index, (left, right)) in left.iter().zip(right).enumerate() {
                compare(&format!("{path}[{index}]"), left, right, lines);
            }
        }
        (left, right) => lines.push(format!("{path}: {left}, replayed {right}")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences_are_listed_by_path() {
        let left = json!({"run": {"step": 1, "phase": "Updating"}, "quarantine": ["a"], "same": [1, 2]});
        let right = json!({"run": {"step": 2, "phase": "Updating"}, "quarantine": ["b"], "same": [1, 2], "new": true});
        assert_eq!(
            differences(&left, &right),
            ["new: null, replayed true", "quarantine[0]: \"a\", replayed \"b\"", "run.step: 1, replayed 2"]
        );
    }

    #[test]
    fn long_diff_is_truncated() {
        let list = |value: i32| Value::from(vec![value; 1000]);
        let lines = differences(&list(1), &list(2));
        assert_eq!((lines.len(), lines[20].as_str()), (21, "and 980 more"));
    }
}
