//! Builds `spec.variants`, and merges the renders of all variants into one list (rule 80).

use anyhow::{Result, anyhow, ensure};
use crds::{Manifest, ObjectRef, VARIANTS_ANNOTATION, Variant, parse_selector};

use super::arguments::{RenderSource, VariantSource};

/// Validates the variants of a source, and returns them as in the spec.
pub(super) fn build_variants(source: &RenderSource) -> Result<Vec<Variant>> {
    ensure!(source.variants.len() <= Variant::LIMIT, "a rollout can have at most {} variants", Variant::LIMIT);
    let mut variants: Vec<Variant> = Vec::new();
    for VariantSource { name, selector, paths } in &source.variants {
        let is_unique = variants.iter().all(|earlier| earlier.name != *name);
        ensure!(is_unique && crds::is_dns_label(name), "variant name \"{name}\" must be a unique DNS label");
        let is_reachable = variants.iter().all(|earlier| earlier.cluster_selector.is_some());
        ensure!(is_reachable, "no cluster would get variant {name}; only the last variant may have no selector");
        ensure!(source.chart.is_some() || paths.len() <= 1, "variant {name} can have several paths only with --chart");
        let selector = (!selector.is_empty()).then(|| parse_selector(selector)).transpose();
        let cluster_selector = selector.map_err(|error| anyhow!("invalid selector of variant {name}: {error}"))?;
        variants.push(Variant { name: name.clone(), cluster_selector });
    }
    Ok(variants)
}

/// Returns what to render for one variant.
pub(super) fn source_of(variant: &VariantSource, shared: &RenderSource) -> RenderSource {
    let mut source = shared.clone();
    match variant.paths.first() {
        None => {}
        Some(_) if source.chart.is_some() => source.values.extend_from_slice(&variant.paths),
        Some(path) if source.path.is_some() => source.path = Some(path.clone()),
        Some(overlay) => source.kustomize = Some(overlay.clone()),
    }
    source
}

/// A distinct manifest, and the variants that have it.
struct Entry<'a> {
    object: ObjectRef,
    manifest: Manifest,
    variants: Vec<&'a str>,
}

/// Lists each distinct manifest once, and annotates it unless all variants have it.
///
/// The manifests of one object are adjacent. Each variant keeps its order, unless that contradicts an earlier variant.
pub(super) fn merge(renders: Vec<(&str, Vec<Manifest>)>) -> Result<Vec<Manifest>> {
    let count = renders.len();
    let mut entries: Vec<Entry> = Vec::new();
    for (name, manifests) in renders {
        // The position after the objects of this variant so far.
        let mut end = 0;
        for manifest in manifests.into_iter().filter_map(|manifest| manifest.into_variant(name)) {
            let object = manifest.object();
            if let Some(index) = entries.iter().position(|entry| entry.object == object && entry.manifest == manifest) {
                entries[index].variants.push(name);
                end = end.max(index + 1);
                continue;
            }
            let namesake = entries.iter().rposition(|entry| entry.object.is_same(&object));
            let index = namesake.map_or(end, |index| end.max(index + 1));
            entries.insert(index, Entry { object, manifest, variants: vec![name] });
            end = index + 1;
        }
    }
    let mut merged = Vec::new();
    for Entry { object, mut manifest, mut variants } in entries {
        variants.dedup();
        if variants.len() < count {
            let annotations = &mut manifest.0["metadata"]["annotations"];
            ensure!(annotations.is_null() || annotations.is_object(), "{object}: metadata.annotations must be a map");
            annotations[VARIANTS_ANNOTATION] = variants.join(",").into();
        }
        merged.push(manifest);
    }
    Ok(merged)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a `ConfigMap` for each word, whose first letter is the name.
    fn render(words: &str) -> Vec<Manifest> {
        let object = |word: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": word[..1]}, "data": word});
        words.split(' ').map(object).map(Manifest).collect()
    }

    #[test]
    fn rule_80_each_variant_gets_its_own_render_from_the_merged_list() {
        let renders = vec![("x", render("a b1 d e")), ("y", render("f a b2 c e")), ("z", render("a b1 c e g"))];
        let merged = merge(renders.clone()).unwrap();
        let annotations: Vec<_> =
            merged.iter().map(|one| one.variants().map(Vec::from_iter).unwrap_or_default().concat()).collect();
        assert_eq!(annotations, ["y", "", "xz", "y", "yz", "x", "", "z"]);
        let bundle = oci_artifact::unpack(&oci_artifact::pack(&merged).unwrap()).unwrap();
        for (name, expected) in renders {
            let received: Vec<_> = bundle.manifests().filter_map(|one| one.unwrap().into_variant(name)).collect();
            assert_eq!(received, expected);
        }
        assert_eq!(super::super::validate::remove_duplicates(merged.clone()).unwrap(), merged);
    }

    #[test]
    fn rule_80_invalid_variants_are_refused() {
        let build = |variants: &str| build_variants(&crds::yaml::from_str(&format!("variants: [{variants}]")).unwrap());
        assert_eq!(build("{name: a, selector: env=prod}, {name: b}").unwrap()[1].cluster_selector, None);
        for variants in [
            "{name: a}, {name: b, selector: env}",
            "{name: a, selector: env}, {name: a}",
            "{name: a, selector: '='}",
            "{name: a, paths: [b, c]}",
        ] {
            assert!(build(variants).is_err(), "{variants}");
        }
    }
}
