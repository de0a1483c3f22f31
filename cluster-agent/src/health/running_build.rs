//! Reads from a pod's status which build each container runs. No I/O.

use k8s_openapi::api::core::v1::Pod;
use serde::Serialize;

use super::evidence::container_statuses;
use crate::cluster::pods;

/// The build that one container of a pod has started.
#[derive(Debug, Serialize)]
pub(super) struct RunningBuild {
    pub(super) container: String,
    /// The image in the pod's spec.
    pub(super) image: String,
    pub(super) digest: String,
    pub(super) is_local: bool,
}

impl RunningBuild {
    /// Lists the containers and init containers of a pod that have started.
    pub(super) fn list(pod: &Pod) -> Vec<Self> {
        let mut images = pods::images(pod);
        let mut builds = Vec::new();
        for status in container_statuses(pod) {
            let Some(image) = images.remove(&status.name) else { continue };
            let Some((repository, digest)) = parse_image_id(&status.image_id) else { continue };
            // containerd reports any name under which the node has the image, and invents one for an imported image.
            let is_local = repository.is_none_or(|repository| short_name(repository) != short_name(&image));
            builds.push(Self { container: status.name.clone(), digest: digest.to_owned(), image, is_local });
        }
        builds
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
    let name = without_digest(image).rsplit('/').next().unwrap_or_default();
    name.split(':').next().unwrap_or_default()
}

pub(super) fn without_digest(image: &str) -> &str {
    image.split('@').next().unwrap_or_default()
}
