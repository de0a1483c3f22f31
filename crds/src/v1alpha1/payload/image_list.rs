//! Lists the container images of any payload.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{Content, Manifest, Payload, Substitution};

/// The maximum length of an image, as in `workload.images`. A longer value is not an image.
const MAX_IMAGE_BYTES: usize = 512;
/// The maximum length of a tag, as in the OCI distribution specification.
const MAX_TAG_BYTES: usize = 128;

impl Payload {
    /// Returns the images that any member receives, including those of all variants and overrides. A variable is replaced
    /// with its entry in `substitute`, which may have placeholders.
    ///
    /// The images of manifests are known only after the hub has validated the payload.
    pub fn images(&self) -> BTreeSet<String> {
        let mut images: BTreeSet<String> = self.overrides.iter().flat_map(|one| one.images.values()).cloned().collect();
        match &self.content {
            Content::Images(workload) => images.extend(workload.images.values().cloned()),
            Content::Manifests(manifests) => images.extend(manifests.images.iter().cloned()),
            Content::Fields(fields) => {
                for field in &fields.set {
                    collect_images(field.path.rsplit('.').next().unwrap_or_default(), &field.value, &mut images);
                }
            }
        }
        images.into_iter().map(|image| self.expand_image(image)).collect()
    }

    /// Returns the tags in the Helm values of a `HelmRelease` that have no repository, so that [`Self::images`] omits them.
    pub fn image_tags(&self) -> BTreeSet<String> {
        let mut tags = self.manifests().map(|manifests| manifests.image_tags.clone()).unwrap_or_default();
        let fields = self.fields().into_iter().flat_map(|fields| &fields.set);
        for field in fields.filter(|field| field.path.starts_with("spec.values")) {
            collect_tags(field.path.rsplit('.').next().unwrap_or_default(), &field.value, &mut tags);
        }
        tags
    }

    /// Replaces the variables in an image with their entries in `substitute`, unless the result is too long.
    pub fn expand_image(&self, mut image: String) -> String {
        // An error leaves the image unchanged.
        let _ = Substitution::new(&self.substitute, MAX_IMAGE_BYTES).apply_to_string(&mut image);
        image
    }
}

impl Manifest {
    /// Returns the values of all `image` and `imageName` fields at any depth, which covers pod templates and custom
    /// resources. Helm values of the form `image: {registry, repository, tag, digest}` are joined.
    pub fn images(&self) -> BTreeSet<String> {
        let mut images = BTreeSet::new();
        collect_images("", &self.0, &mut images);
        images
    }

    /// Returns the values named `tag` or `imageTag` of a `HelmRelease`, where the chart chooses the repository.
    pub fn image_tags(&self) -> BTreeSet<String> {
        let mut tags = BTreeSet::new();
        if self.object().is_helm_release() {
            collect_tags("", &self.0["spec"]["values"], &mut tags);
        }
        tags
    }
}

/// Compares the digests if both images have one, and otherwise the names and tags.
pub fn is_same_image(one: &str, other: &str) -> bool {
    match (one.split_once('@'), other.split_once('@')) {
        (Some((_, digest)), Some((_, other_digest))) => digest == other_digest,
        _ => one.split('@').next() == other.split('@').next(),
    }
}

fn collect_tags(key: &str, value: &Value, tags: &mut BTreeSet<String>) {
    if matches!(key, "tag" | "imageTag")
        && let Some(tag) = value.as_str().map(str::to_owned).or_else(|| value.as_number().map(ToString::to_string))
        && (1..=MAX_TAG_BYTES).contains(&tag.len())
    {
        tags.insert(tag);
    }
    if key == "image" && join_helm_image(value).is_some() {
        return;
    }
    for (key, field) in value.as_object().into_iter().flatten() {
        collect_tags(key, field, tags);
    }
}

fn collect_images(key: &str, value: &Value, images: &mut BTreeSet<String>) {
    if matches!(key, "image" | "imageName")
        && let Some(image) = value.as_str().map(str::to_owned).or_else(|| join_helm_image(value))
        && (1..=MAX_IMAGE_BYTES).contains(&image.len())
        && image.bytes().all(|byte| byte.is_ascii_graphic())
    {
        images.insert(image);
    }
    for (key, field) in value.as_object().into_iter().flatten() {
        collect_images(key, field, images);
    }
    for item in value.as_array().into_iter().flatten() {
        collect_images("", item, images);
    }
}

/// Returns `None` if the chart chooses the repository or the version.
fn join_helm_image(values: &Value) -> Option<String> {
    let part = |key: &str| values[key].as_str().filter(|text| !text.is_empty());
    part("tag").or(part("digest"))?;
    let registry = part("registry").map(|registry| format!("{registry}/")).unwrap_or_default();
    let tag = part("tag").map(|tag| format!(":{tag}")).unwrap_or_default();
    let digest = part("digest").map(|digest| format!("@{digest}")).unwrap_or_default();
    Some(format!("{registry}{}{tag}{digest}", part("repository")?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn images_are_found_in_pod_templates_custom_resources_and_helm_values() {
        let pod = json!({"spec": {"initContainers": [{"image": "init:1"}], "containers": [{"image": "app:2"}]}});
        let manifest = Manifest(json!({"spec": {
            "jobTemplate": {"spec": {"template": pod}},
            "imageName": "postgres:17",
            "values": {"image": {"registry": "quay.io", "repository": "web", "tag": "3", "digest": ""}},
            "properties": {"image": {"type": "string"}},
            "help": {"image": "The image to run"},
        }}));
        assert_eq!(Vec::from_iter(manifest.images()), ["app:2", "init:1", "postgres:17", "quay.io/web:3"]);
    }

    #[test]
    fn images_of_fields_include_overrides_and_variables() {
        let payload: Payload = serde_json::from_value(json!({
            "object": {"apiVersion": "example.com/v1", "kind": "App", "namespace": "shop", "name": "web"},
            "set": [{"path": "spec.image", "value": "web:${TAG}"}, {"path": "spec.mode", "value": "fast"}],
            "overrides": [{"clusterSelector": {}, "images": {"app": "east/web:v2"}}],
            "substitute": {"TAG": "v2"},
        }))
        .unwrap();
        assert_eq!(Vec::from_iter(payload.images()), ["east/web:v2", "web:v2"]);
    }
}
