//! The images and workloads that the clusters of a rollout run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::WorkloadSummary;

/// The response of `/api/v1/images?search=TEXT`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ImageSearch {
    /// Every rollout that was searched, by name.
    pub rollouts: BTreeMap<String, ImageMatches>,
    /// Whether the user may view only some rollouts.
    pub restricted: bool,
}

/// The images of one rollout that match a search.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ImageMatches {
    /// The images, those on the most clusters first.
    pub images: Vec<ImageUsage>,
    /// The reason that the rollout may have other matching images.
    pub unknown: Option<String>,
}

/// Where an image of a rollout runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImageUsage {
    /// The image reference.
    pub image: String,
    /// Whether the payload in the spec has the image.
    pub in_spec: bool,
    /// The clusters whose last report has the image.
    pub running: ClusterNames,
    /// The other clusters that may run it, for example in old pods, a hook or a custom resource.
    pub possible: ClusterNames,
}

/// A workload on the clusters where it has the same images, version and health.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WorkloadTotals {
    /// The workload, with the pods of all these clusters.
    #[serde(flatten)]
    pub workload: WorkloadSummary,
    /// The version of the manifests or fields, which distinguishes revisions with the same images. Unset if it is unknown, or
    /// if the rollout sets only images.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The clusters.
    pub clusters: ClusterNames,
}

/// A number of clusters, and the first of their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClusterNames {
    /// The number of clusters.
    pub count: usize,
    /// At most three names.
    pub names: Vec<String>,
}

impl ClusterNames {
    /// As many names as fit in a table cell.
    const MAX_NAMES: usize = 3;

    /// Counts a cluster.
    pub fn add(&mut self, name: &str) {
        self.count += 1;
        if self.names.len() < Self::MAX_NAMES {
            self.names.push(name.to_owned());
        }
    }
}
