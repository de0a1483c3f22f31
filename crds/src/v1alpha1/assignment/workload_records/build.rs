//! The builds that pods ran before an update. A tag alone does not identify one, because it can be pushed again.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ImageBuild, Revision};

/// What one container of a workload ran before its update.
#[allow(clippy::struct_excessive_bools)] // The flags are independent facts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerBuild {
    /// The workload, as KIND NAMESPACE/NAME. A custom resource has no kind.
    #[schemars(length(max = 400))]
    pub workload: String,
    /// The name of the container or init container.
    #[schemars(length(max = 63))]
    pub container: String,
    /// The image in the pod template, without its digest.
    #[schemars(length(max = ContainerBuild::MAX_IMAGE_BYTES))]
    pub image: String,
    /// The image in the pods, if an admission policy has rewritten it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = ContainerBuild::MAX_IMAGE_BYTES))]
    pub pod_image: Option<String>,
    /// The digests in the imageID of the pods, the most common one first. At most 4.
    #[schemars(length(max = ContainerBuild::MAX_DIGESTS), inner(length(max = 135)))]
    pub digests: Vec<String>,
    /// Whether the digests are IDs of the container runtime, by which the image cannot be pulled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub local: bool,
    /// The hash of the pod template.
    #[schemars(length(max = 32))]
    pub template: String,
    /// Whether the workload has had another pod template since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replaced: bool,
    /// Whether the tag has moved, so that a rollback adds the first digest to the image.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pinned: bool,
    /// The revision that this rollback restored, if any. The digest stays when that revision is applied again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
}

impl ContainerBuild {
    /// The maximum number of digests: one for each architecture of a mixed cluster.
    pub const MAX_DIGESTS: usize = 4;
    /// The maximum length of an image.
    pub const MAX_IMAGE_BYTES: usize = 512;

    /// Returns the image with the digest of the recorded build, if a rollback has pinned it.
    pub fn pinned_image(&self) -> Option<String> {
        let digest = self.digests.first().filter(|_| self.pinned)?;
        Some(format!("{}@{digest}", self.image))
    }

    /// Returns the build that most pods ran.
    pub fn main_build(&self) -> Option<ImageBuild> {
        Some(ImageBuild {
            workload: self.workload.clone(),
            container: self.container.clone(),
            image: self.image.clone(),
            digest: self.digests.first()?.clone(),
            ..ImageBuild::default()
        })
    }

    /// Returns true if `other` is a build of the same container.
    pub fn is_of_container(&self, other: &ImageBuild) -> bool {
        self.container == other.container && self.workload == other.workload
    }

    /// Returns true if `image` is the recorded one, with or without its pin.
    pub fn is_for_image(&self, image: &str) -> bool {
        self.image == image || self.pinned_image().is_some_and(|pinned| pinned == image)
    }
}
