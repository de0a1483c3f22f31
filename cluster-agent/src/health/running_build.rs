//! Reads from a pod's status which build each container runs. No I/O.

use k8s_openapi::api::core::v1::Pod;
use serde::Serialize;

use super::evidence::container_statuses;

/// The build that one container of a pod has started.
#[derive(Debug, Serialize)]
pub(super) struct RunningBuild {
    pub(super) container: String,
    /// The image in the pod's spec.
    pub(super) image: String,
    pub(super) digest: String,
    pub(super) is_local: bool,
    /// Whether the digest may be that of one platform's image, and not that of the tag.
    pub(super) may_be_of_platform: bool,
    /// Whether the kubelet has asked the registry for the tag, instead of using an image that the node had.
    pub(super) pulls_always: bool,
}

impl RunningBuild {
    /// Lists the containers and init containers of a pod that have started.
    pub(super) fn list(pod: &Pod) -> Vec<Self> {
        let specs = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten().chain(&spec.containers));
        let mut builds = Vec::new();
        for status in container_statuses(pod) {
            let Some(spec) = specs.clone().find(|spec| spec.name == status.name) else { continue };
            let image = spec.image.clone().unwrap_or_default();
            let Some((repository, digest)) = parse_image_id(&status.image_id) else { continue };
            // containerd reports any name under which the node has the image, and invents one for an imported image.
            let is_local = repository.is_none_or(|repository| short_name(repository) != short_name(&image));
            builds.push(Self {
                container: status.name.clone(),
                digest: digest.to_owned(),
                image,
                is_local,
                // CRI-O reports whichever of the two digests sorts first.
                may_be_of_platform: status.container_id.as_ref().is_some_and(|id| id.starts_with("cri-o://")),
                pulls_always: spec.image_pull_policy.as_deref() == Some("Always"),
            });
        }
        builds
    }

    /// Returns true if the container has the name and tag of `image`, from any registry.
    pub(super) fn has_tag_of(&self, image: &str) -> bool {
        last_segment(&self.image) == last_segment(image)
    }
}

/// Splits an `imageID` into its repository, if any, and its digest.
///
/// containerd and CRI-O report `REPOSITORY@sha256:HEX`. For an image without a repository digest, containerd reports
/// `sha256:HEX` and CRI-O `HEX`, which is the digest of the image's configuration. Docker adds a scheme to both forms.
fn parse_image_id(id: &str) -> Option<(Option<&str>, &str)> {
    let id = id.split_once("://").map_or(id, |(_, id)| id);
    let (repository, digest) = id.split_once('@').map_or((None, id), |(name, digest)| (Some(name), digest));
    let (algorithm, hex) = digest.split_once(':').unwrap_or(("", digest));
    let is_valid = matches!((algorithm, hex.len()), ("sha256", 64) | ("sha512", 128))
        || (digest.len() == 64 && algorithm.is_empty() && repository.is_none());
    if !is_valid || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    Some((repository, if repository.is_some() { digest } else { hex }))
}

/// Returns the last segment of an image's repository, which a mirror keeps.
fn short_name(image: &str) -> &str {
    last_segment(image).split(':').next().unwrap_or_default()
}

fn last_segment(image: &str) -> &str {
    without_digest(image).rsplit('/').next().unwrap_or_default()
}

pub(super) fn without_digest(image: &str) -> &str {
    image.split('@').next().unwrap_or_default()
}
