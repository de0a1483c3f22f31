//! Reads the origin of a rollout's payload from its metadata (rule 78).

use crds::{AUTHOR_ANNOTATION, AUTHOR_GENERATION_ANNOTATION, Author, author_generation, truncate_middle};
use kube::api::ObjectMeta;
use rollout_core::{MAX_AUTHOR_CHARS, Provenance};

/// Returns the provenance of an object.
pub(super) fn read(metadata: &ObjectMeta) -> Provenance {
    let annotation = |key: &str| metadata.annotations.as_ref()?.get(key);
    let shorten = |text: &String| truncate_middle(text, MAX_AUTHOR_CHARS);
    // Admission verifies the author only for the generation that the annotation names.
    let current =
        author_generation(metadata.uid.as_deref().unwrap_or_default(), metadata.generation.unwrap_or_default());
    let is_verified = annotation(AUTHOR_GENERATION_ANNOTATION) == Some(&current);
    let user = annotation(AUTHOR_ANNOTATION).filter(|_| is_verified);
    Provenance {
        author: user.map(shorten).map(Author::User).unwrap_or_default(),
        change_cause: annotation("kubernetes.io/change-cause").map(shorten),
    }
}
