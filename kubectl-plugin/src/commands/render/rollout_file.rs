//! Replaces fields in the text of a rollout, which preserves comments, formatting and other documents.

use std::ops::Range;

use anyhow::{Context as _, Result, bail, ensure};
use crds::yaml::format_block;
use oci_artifact::yaml;
use serde_json::{Value, json};

/// Each of these fields of the spec replaces the other.
const PAYLOAD_FIELDS: [&str; 2] = ["manifests", "artifact"];
const UNSUPPORTED_LAYOUT: &str =
    "the rollout must be in YAML block style, with at most one payload field and no aliases that refer to the payload";

/// A YAML file, and one rollout in it.
pub(super) struct RolloutFile {
    pub text: String,
    pub rollout: Value,
    /// The line numbers of the rollout.
    document: Range<usize>,
}

impl RolloutFile {
    /// Finds the named rollout, or the only one.
    pub fn parse(text: &str, name: Option<&str>) -> Result<Self> {
        let text = if text.ends_with('\n') { text.to_owned() } else { format!("{text}\n") };
        let (document, rollout) = find_rollout(&text.split_inclusive('\n').collect::<Vec<_>>(), name)?;
        let spec = rollout["spec"].as_object().context("the rollout has no spec")?;
        ensure!(!spec.contains_key("workload"), "a rollout with spec.workload cannot switch to manifests");
        ensure!(rollout["metadata"]["name"].is_string(), "the rollout has no name");
        let annotations = &rollout["metadata"]["annotations"];
        ensure!(annotations.is_null() || annotations.is_object(), "metadata.annotations must be a map");
        Ok(Self { text, rollout, document })
    }

    /// Returns the name of the rollout.
    pub fn name(&self) -> &str {
        self.rollout["metadata"]["name"].as_str().unwrap_or_default()
    }

    /// Sets or removes an annotation. Its URLs lose their credentials, as in the clone URL of a CI job.
    pub fn annotate(&mut self, key: &str, value: Option<&str>) -> Result<()> {
        self.set(&["metadata", "annotations"], key, json!(value.map(crds::credentials::redact)))
    }

    /// Sets a field of the spec or of the annotations. Null removes it.
    pub fn set(&mut self, parents: &[&str], field: &str, value: Value) -> Result<()> {
        if parents.iter().fold(&self.rollout, |value, key| &value[key])[field] == value {
            return Ok(());
        }
        let mut expected = self.rollout.clone();
        let parent = parents.iter().fold(&mut expected, |value, key| &mut value[key]);
        parent[field] = value;
        if let Some(fields) = parent.as_object_mut() {
            fields.retain(|key, value| if key == field { !value.is_null() } else { !is_replaced_by(key, field) });
        }
        let edited = self.replace_lines(&[parents, &[field]].concat(), &expected);
        // The edit only looks at indentation, so let the parser confirm that it changes nothing else.
        let edited = Self::parse(&edited, Some(self.name())).ok();
        *self = edited.filter(|edited| edited.rollout == expected).context(UNSUPPORTED_LAYOUT)?;
        Ok(())
    }

    /// Returns the text with the value that `rollout` has at `path`. A parent in flow style is rewritten as a whole.
    fn replace_lines(&self, path: &[&str], rollout: &Value) -> String {
        let lines: Vec<&str> = self.text.split_inclusive('\n').collect();
        let mut range = self.document.clone();
        let mut indent = 0;
        let mut value = rollout;
        let mut block = String::new();
        for (depth, field) in path.iter().enumerate() {
            value = &value[field];
            let mut keys = PAYLOAD_FIELDS.iter().filter(|key| is_replaced_by(key, field)).chain([field]);
            range = keys.find_map(|key| find_field(&lines, range.clone(), indent, key)).unwrap_or(range.end..range.end);
            match nested_indentation(&lines[range.clone()]) {
                Some(nested) if depth + 1 < path.len() => indent = nested,
                _ if value.is_null() => break,
                _ => {
                    block = format_block(&json!({*field: value}), indent);
                    break;
                }
            }
        }
        let newline = if self.text.ends_with("\r\n") { "\r\n" } else { "\n" };
        [lines[..range.start].concat(), block.replace('\n', newline), lines[range.end..].concat()].concat()
    }
}

fn is_replaced_by(key: &str, field: &str) -> bool {
    PAYLOAD_FIELDS.contains(&key) && PAYLOAD_FIELDS.contains(&field)
}

/// Returns the line numbers and the content of the rollout's document.
fn find_rollout(lines: &[&str], name: Option<&str>) -> Result<(Range<usize>, Value)> {
    let mut start = 0;
    let mut found = Vec::new();
    for document in lines.chunk_by(|_, next| !next.starts_with("---")) {
        let object: Value = yaml::from_str(&document.concat())
            .with_context(|| format!("invalid YAML in the document that starts at line {}", start + 1))?;
        if object["kind"] == "ClusterScopeRollout" && name.is_none_or(|name| object["metadata"]["name"] == name) {
            found.push((start..start + document.len(), object));
        }
        start += document.len();
    }
    match (<[_; 1]>::try_from(found), name) {
        (Ok([rollout]), _) => Ok(rollout),
        (Err(found), Some(name)) => bail!("expected one ClusterScopeRollout named {name}, found {}", found.len()),
        (Err(found), None) => {
            bail!("expected one ClusterScopeRollout, or its name as an argument; found {}", found.len())
        }
    }
}

/// Returns the indentation of the entries in the lines of a field, unless its value is in flow style.
fn nested_indentation(lines: &[&str]) -> Option<usize> {
    let is_flow = lines.iter().take(1).any(|line| line.split('#').next().unwrap_or_default().contains('{'));
    let first = lines.iter().skip(1).find(|line| is_content(line))?;
    (!is_flow && !first.trim_start().starts_with('{')).then(|| indentation(first))
}

/// Returns the line numbers of a field and its value, without the blank lines and comments before the next field.
fn find_field(lines: &[&str], mut within: Range<usize>, indent: usize, field: &str) -> Option<Range<usize>> {
    let keys = ["", "'", "\""].map(|quote| format!("{:indent$}{quote}{field}{quote}:", ""));
    let start = within.find(|number| keys.iter().any(|key| lines[*number].starts_with(key)))?;
    let mut last = start;
    for number in within.filter(|number| !lines[*number].trim().is_empty()) {
        let line = lines[number];
        // A list may have the same indentation as its key, and so may a closing bracket.
        if indentation(line) > indent || line.trim_start().starts_with(['-', ']', '}']) {
            last = number;
        } else if is_content(line) {
            break;
        }
    }
    Some(start..last + 1)
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

fn is_content(line: &str) -> bool {
    line.trim_start().starts_with(|first| first != '#')
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "kind: ClusterScopeRollout\nmetadata: {name: web}\nspec:";

    fn update(text: &str) -> Result<String> {
        let mut file = RolloutFile::parse(text, Some("web"))?;
        file.set(&["spec"], "artifact", json!({"url": "new"}))?;
        Ok(file.text)
    }

    #[test]
    fn only_the_payload_changes() {
        let other = HEAD.replace("web", "other") + "\n  manifests: []\n";
        let before = format!("# Header\n---\n{other}--- # Web\n{HEAD} # Spec\n    paused: yes\n    # Generated\n");
        let after = "\n    # Reviewed\n    enforce: false\n---\nkind: ConfigMap\n---\n";
        for payload in [
            "    manifests:\n    - a: 1\n# Old\n    - script: |\n        ---\n\n        # Text\n",
            "    manifests: [\n      {a: 1},\n    ]\n",
            "    artifact: {url: old}\n",
        ] {
            for newline in ["\n", "\r\n"] {
                let file = |payload: &str| format!("{before}{payload}{after}").replace('\n', newline);
                assert_eq!(update(&file(payload)).unwrap(), file("    artifact:\n      url: new\n"));
            }
        }
    }

    #[test]
    fn missing_payload_is_appended() {
        let text = format!("{HEAD}\n  paused: true");
        assert_eq!(update(&text).unwrap(), format!("{text}\n  artifact:\n    url: new\n"));
    }

    #[test]
    fn annotations_are_added_replaced_and_removed() {
        for (before, after) in [
            (" {name: web}", "\n  annotations:\n    a: new\n  name: web"),
            ("\n  name: web # Name", "\n  name: web # Name\n  annotations:\n    a: new"),
            ("\n  annotations: {b: old, c: d}\n  name: web", "\n  annotations:\n    a: new\n    c: d\n  name: web"),
            (
                "\n  annotations:\n   'a': |\n     old\n   # Mine\n   c: d\n   b: old\n  name: web",
                "\n  annotations:\n   a: new\n   # Mine\n   c: d\n  name: web",
            ),
        ] {
            let text = |metadata| format!("kind: ClusterScopeRollout\nmetadata:{metadata}\nspec: {{}}\n");
            let mut file = RolloutFile::parse(&text(before), None).unwrap();
            file.annotate("a", Some("new")).unwrap();
            file.annotate("b", None).unwrap();
            assert_eq!(file.text, text(after));
        }
    }

    #[test]
    fn unsafe_edits_are_refused() {
        for spec in ["\n  workload: {}", "\n  manifests: &a []\n  b: *a", "\n  manifests: []\n  artifact: {}"] {
            assert!(update(&format!("{HEAD}{spec}\n")).is_err(), "{spec}");
        }
        assert!(update("kind: ConfigMap").is_err());
    }
}
