//! Variants: several renders of one revision, each for some of the clusters.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ClusterSelector, Manifest, ObjectRef, Payload};

/// The annotation that lists the variants of a manifest, separated by commas. A manifest without it is in all variants.
pub const VARIANTS_ANNOTATION: &str = "rollout.example.com/variants";

/// One render of the manifests, and the clusters that receive it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Variant {
    /// The name that manifests list in their rollout.example.com/variants annotation. A DNS label.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Selects the clusters of the variant by label. By default, the variant has all clusters that match no earlier one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_selector: Option<ClusterSelector>,
}

impl Variant {
    /// The maximum number of variants in a payload.
    pub const LIMIT: usize = 16;
}

impl Manifest {
    /// Returns the names of the variants that have this object, or `None` if all of them do.
    pub fn variants(&self) -> Option<BTreeSet<&str>> {
        let names = self.0.pointer("/metadata/annotations")?.get(VARIANTS_ANNOTATION)?.as_str()?;
        Some(names.split(',').map(str::trim).collect())
    }

    /// Returns whether a variant has this object.
    pub fn is_in_variant(&self, variant: &str) -> bool {
        self.variants().is_none_or(|names| names.contains(variant))
    }

    /// Returns the object as the members of a variant receive it, without [`VARIANTS_ANNOTATION`]. Returns `None` if the variant
    /// does not have it.
    pub fn into_variant(mut self, variant: &str) -> Option<Self> {
        if self.variants().is_none() {
            return Some(self);
        }
        if !self.is_in_variant(variant) {
            return None;
        }
        let metadata = self.0.get_mut("metadata")?.as_object_mut()?;
        let annotations = metadata.get_mut("annotations")?.as_object_mut()?;
        annotations.remove(VARIANTS_ANNOTATION);
        if annotations.is_empty() {
            metadata.remove("annotations");
        }
        Some(self)
    }
}

impl Payload {
    /// Returns the name of the first variant that matches a member. The name is empty if the payload has no variants, and
    /// `None` means that none of them matches.
    pub fn variant_for(&self, member: &str, labels: &BTreeMap<String, String>) -> Option<&str> {
        if self.variants.is_empty() {
            return Some("");
        }
        let matches =
            |variant: &&Variant| variant.cluster_selector.as_ref().is_none_or(|one| one.selects(member, labels));
        self.variants.iter().find(matches).map(|variant| variant.name.as_str())
    }

    /// Returns the [objects](Self::objects) of a variant, or those of all variants if the name is empty.
    pub fn objects_in<'a>(&'a self, variant: &str) -> impl Iterator<Item = &'a ObjectRef> + Clone + use<'a> {
        let omitted = self.manifests().and_then(|manifests| manifests.omitted.get(variant));
        let objects = self.objects().iter().enumerate();
        objects.filter(move |(index, _)| omitted.is_none_or(|all| !all.contains(index))).map(|(_, object)| object)
    }
}
