//! What is known about one workload: its templates on each cluster, and where they were seen.

use std::collections::{BTreeMap, BTreeSet};

use crds::MeasuredWorkload;

use crate::signals::Signal;
use crate::timeline::Timeline;

/// The name of the one cluster of the series that lack the cluster label.
const UNLABELED: &str = "(unlabeled)";

/// A workload whose templates can be told apart.
pub(crate) struct Workload {
    pub id: MeasuredWorkload,
    /// The regular expression by which the gate selects its pods.
    pub pod_pattern: String,
    /// The signals that have shown its pods or its templates.
    pub signals: BTreeSet<Signal>,
    /// By the value of the cluster label.
    pub timelines: BTreeMap<String, Timeline>,
    /// The images of each template, if kube-state-metrics shows them.
    pub images: BTreeMap<String, BTreeSet<String>>,
}

/// Returns the name of a cluster in messages, given the value of its label.
pub(crate) fn cluster_name(value: &str) -> &str {
    if value.is_empty() { UNLABELED } else { value }
}

/// The reverse of [`cluster_name`].
pub(crate) fn cluster_value(name: &str) -> &str {
    if name == UNLABELED { "" } else { name }
}
