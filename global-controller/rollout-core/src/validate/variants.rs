//! Validates `spec.variants`, and the variants that objects name (rule 80).

use std::collections::BTreeSet;

use crds::{ClusterScopeRolloutSpec, Manifest, VARIANTS_ANNOTATION, Variant};

use super::{Problems, check_selector};

pub(super) fn check_variants(spec: &ClusterScopeRolloutSpec, problems: &mut Problems) {
    let field = "spec.variants";
    let count = spec.variants.len();
    problems.check_count(field, count, 0..=Variant::LIMIT, "must have at most 16 entries");
    let has_objects = spec.artifact.is_some() || !spec.manifests.is_empty();
    problems.require(count == 0 || has_objects, field, "", "requires spec.manifests or spec.artifact");
    let mut names = BTreeSet::new();
    for (index, Variant { name, cluster_selector }) in spec.variants.iter().enumerate() {
        problems.check_dns_label(&format!("{field}[{index}].name"), name);
        problems.require(names.insert(name), &format!("{field}[{index}].name"), name, "must be unique");
        let field = format!("{field}[{index}].clusterSelector");
        match cluster_selector {
            Some(selector) => check_selector(&field, selector, problems),
            None => {
                problems.require(index + 1 == count, &field, "", "must be set, or no cluster gets the later variants");
            }
        }
    }
}

/// Returns the names of the variants that have an object. A payload without variants has one with an empty name.
pub(super) fn variants_of<'a>(
    field: &str,
    manifest: &Manifest,
    variants: &'a [Variant],
    problems: &mut Problems,
) -> Vec<&'a str> {
    for name in manifest.variants().into_iter().flatten() {
        let field = format!("{field}.metadata.annotations[{VARIANTS_ANNOTATION}]");
        problems.require(variants.iter().any(|one| one.name == name), &field, name, "must be a name in spec.variants");
    }
    variant_names(variants).into_iter().filter(|name| manifest.is_in_variant(name)).collect()
}

pub(super) fn variant_names(variants: &[Variant]) -> Vec<&str> {
    if variants.is_empty() {
        return vec![""];
    }
    variants.iter().take(Variant::LIMIT).map(|variant| variant.name.as_str()).collect()
}
