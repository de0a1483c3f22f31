//! Replaces the payload in the text of a rollout, which preserves comments, formatting and other documents.

use std::ops::Range;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

use super::yaml;

const PAYLOAD_FIELDS: [&str; 2] = ["manifests", "artifact"];
const UNSUPPORTED_LAYOUT: &str =
    "spec must be in YAML block style, with at most one payload field and no aliases that refer to the payload";

/// A YAML file, split around the payload of one rollout.
pub(super) struct RolloutFile {
    before: String,
    after: String,
    /// The indentation of the fields of `spec`.
    indent: usize,
    without_payload: Value,
}

impl RolloutFile {
    /// Finds the payload of the named rollout, or the end of its spec if it has none.
    pub fn parse(text: &str, name: &str) -> Result<Self> {
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let (document, mut rollout) = find_rollout(&lines, name)?;
        let spec = rollout["spec"].as_object_mut().context("the rollout has no spec")?;
        ensure!(!spec.contains_key("workload"), "a rollout with spec.workload cannot switch to manifests");
        spec.retain(|field, _| !PAYLOAD_FIELDS.contains(&field.as_str()));
        let (payload, indent) = find_payload(&lines, document).context(UNSUPPORTED_LAYOUT)?;
        let (mut before, after) = (lines[..payload.start].concat(), lines[payload.end..].concat());
        before.extend((!before.ends_with('\n')).then_some('\n'));
        let file = Self { before, after, indent, without_payload: rollout.clone() };

        // The search above only looks at indentation, so let the parser confirm that an edit changes nothing else.
        rollout["spec"]["manifests"] = json!([]);
        let edited = file.with_payload(&json!({"manifests": []}));
        let edited = find_rollout(&edited.split_inclusive('\n').collect::<Vec<_>>(), name);
        ensure!(edited.is_ok_and(|(_, edited)| edited == rollout), UNSUPPORTED_LAYOUT);
        Ok(file)
    }

    /// Returns the rollout without `manifests` and `artifact`.
    pub fn without_payload(&self) -> &Value {
        &self.without_payload
    }

    /// Returns the text of the file with the fields of `payload` in the spec.
    pub fn with_payload(&self, payload: &Value) -> String {
        let newline = if self.before.ends_with("\r\n") { "\r\n" } else { "\n" };
        format!("{}{}{}", self.before, yaml::format_block(payload, self.indent).replace('\n', newline), self.after)
    }
}

/// Returns the line numbers and the content of the rollout's document.
fn find_rollout(lines: &[&str], name: &str) -> Result<(Range<usize>, Value)> {
    let (mut start, mut found) = (0, Vec::new());
    for document in lines.chunk_by(|_, next| !next.starts_with("---")) {
        let object: Value = crds::yaml::from_str(&document.concat())
            .with_context(|| format!("invalid YAML in the document that starts at line {}", start + 1))?;
        if object["kind"] == "ClusterScopeRollout" && object["metadata"]["name"] == name {
            found.push((start..start + document.len(), object));
        }
        start += document.len();
    }
    match <[_; 1]>::try_from(found) {
        Ok([rollout]) => Ok(rollout),
        Err(found) => bail!("expected one ClusterScopeRollout named {name}, found {}", found.len()),
    }
}

/// Returns the line numbers and the indentation of the payload field.
fn find_payload(lines: &[&str], document: Range<usize>) -> Option<(Range<usize>, usize)> {
    let spec = find_field(lines, document, 0, "spec")?;
    let indent = indentation(lines[spec.clone()].iter().skip(1).find(|line| is_content(line))?);
    let payload = PAYLOAD_FIELDS.iter().find_map(|field| find_field(lines, spec.clone(), indent, field));
    Some((payload.unwrap_or(spec.end..spec.end), indent))
}

/// Returns the line numbers of a field and its value, without the blank lines and comments before the next field.
fn find_field(lines: &[&str], mut within: Range<usize>, indent: usize, field: &str) -> Option<Range<usize>> {
    let key = format!("{:indent$}{field}:", "");
    let start = within.find(|number| lines[*number].starts_with(&key))?;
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
        Ok(RolloutFile::parse(text, "web")?.with_payload(&json!({"artifact": {"url": "new"}})))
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
    fn unsafe_edits_are_refused() {
        for spec in [" {paused: true}", "\n  workload: {}", "\n  manifests: &a []\n  b: *a", "\n  'artifact': {}"] {
            assert!(update(&format!("{HEAD}{spec}\n")).is_err(), "{spec}");
        }
        assert!(update("kind: ConfigMap").is_err());
    }
}
