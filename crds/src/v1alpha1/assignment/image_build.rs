//! The builds behind image tags, as agents and the hub exchange them (rule 30).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::CopyOnWrite;

/// A list of builds. Most members have equal lists, which share their memory.
pub type ImageBuilds = CopyOnWrite<Vec<ImageBuild>>;

/// The build that one container of a workload runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImageBuild {
    /// The workload, as KIND NAMESPACE/NAME. A custom resource has no kind.
    #[schemars(length(max = ImageBuild::MAX_LIST_BYTES))]
    pub workload: String,
    /// The name of the container or init container.
    #[schemars(length(max = ImageBuild::MAX_LIST_BYTES))]
    pub container: String,
    /// The image in the pod template.
    #[schemars(length(max = ImageBuild::MAX_LIST_BYTES))]
    pub image: String,
    /// The digest in the imageID of the pods.
    #[schemars(length(max = ImageBuild::MAX_LIST_BYTES))]
    pub digest: String,
    /// Whether the update has introduced the build. It has if the container ran another one before, unless the update
    /// changes only other images.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub changed: bool,
    /// Whether another cluster may report another digest for the same build.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ambiguous: bool,
}

impl ImageBuild {
    /// The maximum size of a list, as JSON. The hub keeps several lists per cluster, and about 16 builds fit.
    pub const MAX_LIST_BYTES: usize = 3 * 1024;
    /// A length that no list within that size reaches.
    pub const MAX_LIST_ITEMS: usize = 64;

    /// Returns the first builds that fit in a list.
    pub fn collect(builds: impl IntoIterator<Item = Self>) -> ImageBuilds {
        let mut builds = Vec::from_iter(builds);
        builds.truncate(super::count_fitting(&builds, Self::MAX_LIST_BYTES));
        builds.into()
    }

    /// Returns true if a list is within its limit.
    pub fn fit(builds: &[Self]) -> bool {
        super::count_fitting(builds, Self::MAX_LIST_BYTES) == builds.len()
    }
}
