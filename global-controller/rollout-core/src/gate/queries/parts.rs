//! The parts of a parsed template, and how values replace its placeholders.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::labels::{SourceLabels, quote_label};
use crate::common::MemberName;

/// Replaces the member's name or label in [`MemberPattern::marked`](crate::MemberPattern::marked), so that queries that differ only by member have
/// equal text. Users cannot write it in a template, because unknown placeholders are rejected.
pub const MEMBER_MARK: &str = "{{member}}";

/// What replaces a placeholder that selects a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberForm {
    /// The member's name or label value.
    Value,
    /// [`MEMBER_MARK`], which is the same for all members.
    Mark,
}

/// The values to substitute for placeholders. An empty value is a missing one.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlaceholderValues {
    pub cluster: MemberName,
    pub namespace: String,
    pub workload: String,
    pub pods: String,
    pub revision: String,
    /// The labels of the member that the templates or the source read.
    pub labels: BTreeMap<String, String>,
    pub source: SourceLabels,
    pub window_seconds: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Text(String),
    Cluster,
    Namespace,
    Workload,
    Pods,
    Revision,
    Label(String),
    Window,
    /// A setting of the source. Only built-in templates have these.
    Source(SourceField),
}

/// A field of [`SourceLabels`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SourceField {
    ClusterLabel,
    ClusterValue,
    NamespaceLabel,
    PodLabel,
}

impl Part {
    pub fn selects_member(&self) -> bool {
        matches!(self, Self::Cluster | Self::Label(_) | Self::Source(SourceField::ClusterValue))
    }

    /// Returns the value of the placeholder, or `None` for literal text and the window.
    pub fn value_in<'v>(&self, values: &'v PlaceholderValues) -> Option<&'v str> {
        match self {
            Self::Cluster => Some(&values.cluster),
            Self::Namespace => Some(&values.namespace),
            Self::Workload => Some(&values.workload),
            Self::Pods => Some(&values.pods),
            Self::Revision => Some(&values.revision),
            Self::Label(key) => values.labels.get(key).map(String::as_str),
            Self::Source(SourceField::ClusterValue) => values.source.cluster_value(&values.cluster, &values.labels),
            Self::Source(SourceField::ClusterLabel) => Some(&values.source.cluster),
            Self::Source(SourceField::NamespaceLabel) => Some(&values.source.namespace),
            Self::Source(SourceField::PodLabel) => Some(&values.source.pod),
            Self::Text(_) | Self::Window => None,
        }
    }
}

/// The text and the placeholders of a template, in order.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Parts {
    all: Vec<Part>,
    /// Each placeholder once. A built-in query repeats a handful of them dozens of times.
    placeholders: Vec<Part>,
    text_bytes: usize,
}

impl Parts {
    pub fn new(all: Vec<Part>) -> Self {
        let mut placeholders = Vec::new();
        let mut labels = BTreeSet::new();
        let mut text_bytes = 0;
        for part in &all {
            match part {
                Part::Text(text) => text_bytes += text.len(),
                Part::Label(key) => placeholders.extend(labels.insert(key).then(|| part.clone())),
                _ if placeholders.contains(part) => {}
                _ => placeholders.push(part.clone()),
            }
        }
        Self { all, placeholders, text_bytes }
    }

    pub fn all(&self) -> &[Part] {
        &self.all
    }

    pub fn placeholders(&self) -> &[Part] {
        &self.placeholders
    }

    /// Returns the length of the template without its placeholders.
    pub fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// Returns the placeholder that identifies the member, if there is exactly one.
    pub fn member_placeholder(&self) -> Option<&Part> {
        let mut found = self.placeholders.iter().filter(|part| part.selects_member());
        found.next().filter(|_| found.next().is_none())
    }

    pub fn substitute(&self, values: &PlaceholderValues, member: MemberForm) -> String {
        let mut query = String::with_capacity(2 * self.text_bytes);
        for part in &self.all {
            match part {
                Part::Text(text) => query.push_str(text),
                Part::Window => {
                    let _ = write!(query, "{}s", values.window_seconds.max(1));
                }
                part if member == MemberForm::Mark && part.selects_member() => query.push_str(MEMBER_MARK),
                Part::Source(SourceField::ClusterLabel | SourceField::NamespaceLabel | SourceField::PodLabel) => {
                    query.push_str(&quote_label(part.value_in(values).unwrap_or_default()));
                }
                // Only an example has no labels.
                part => push_escaped(&mut query, part.value_in(values).unwrap_or("label")),
            }
        }
        query
    }
}

/// Escapes a value for a PromQL string literal, so that it cannot terminate the literal.
fn push_escaped(query: &mut String, value: &str) {
    let mut rest = value;
    while let Some(at) = rest.bytes().position(|byte| matches!(byte, b'\\' | b'"' | b'\'' | b'\n' | b'`')) {
        let (plain, special) = rest.split_at(at);
        let (special, after) = special.split_at(1);
        query.extend(match special {
            "\n" => [plain, "\\", "n"],
            // A backtick cannot be escaped inside a raw string.
            "`" => [plain, "\\", "x60"],
            _ => [plain, "\\", special],
        });
        rest = after;
    }
    query.push_str(rest);
}
