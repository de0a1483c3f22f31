//! Which runs a report counts, and in which rows.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use crds::{ClusterSelector, RunRecord};

/// What the rows of a report stand for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum GroupBy {
    #[default]
    Rollout,
    Namespace,
    /// The values of the label with this key.
    Label(String),
}

impl FromStr for GroupBy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "rollout" => Ok(Self::Rollout),
            "namespace" => Ok(Self::Namespace),
            key if crds::is_label_key(key) => Ok(Self::Label(key.to_owned())),
            _ => Err(format!("cannot group by \"{text}\": use rollout, namespace or a label key such as team")),
        }
    }
}

impl fmt::Display for GroupBy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Rollout => "rollout",
            Self::Namespace => "namespace",
            Self::Label(key) => key,
        })
    }
}

/// The filters and the grouping of a report. An empty filter selects everything.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    pub by: GroupBy,
    pub rollouts: BTreeSet<String>,
    pub namespaces: BTreeSet<String>,
    pub selector: Option<ClusterSelector>,
}

impl Selection {
    /// Returns whether the runs of rollouts with this name may be selected.
    pub(super) fn includes_name(&self, rollout: &str) -> bool {
        self.rollouts.is_empty() || self.rollouts.contains(rollout)
    }

    /// Returns the names of a run's rows, or none if its namespaces or labels are not selected. The empty name stands for a
    /// missing namespace or label.
    pub(super) fn find_groups(&self, record: &RunRecord) -> Vec<String> {
        let is_selected = |name: &&String| self.namespaces.is_empty() || self.namespaces.contains(*name);
        let namespaces: Vec<String> = record.scopes.namespaces.iter().filter(is_selected).cloned().collect();
        if namespaces.is_empty() && !self.namespaces.is_empty() {
            return Vec::new();
        }
        if self.selector.as_ref().is_some_and(|selector| !selector.matches(&record.labels)) {
            return Vec::new();
        }
        match &self.by {
            GroupBy::Rollout => vec![record.rollout.clone()],
            GroupBy::Namespace if namespaces.is_empty() => vec![String::new()],
            GroupBy::Namespace => namespaces,
            GroupBy::Label(key) => vec![record.labels.get(key).cloned().unwrap_or_default()],
        }
    }
}
