//! The payload of a rollout, and the revision hash that identifies it.

pub(crate) mod artifact;
pub(crate) mod bundle;
pub(crate) mod fields;
pub(crate) mod health_check;
pub(crate) mod hook;
pub(crate) mod image_list;
pub(crate) mod images;
pub(crate) mod inline;
pub(crate) mod manifest;
pub(crate) mod overrides;
mod portability;
pub(crate) mod secret;
pub(crate) mod substitution;
pub(crate) mod variant;
pub(crate) mod version;
pub(crate) mod workloads;

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::fields::is_apps_v1;
use self::images::push_images;
use crate::{
    FieldValue, FieldsPayload, HealthCheckExpr, IfMissing, Manifest, Manifests, ObjectRef, Override, RevisionInfo,
    Variant, Workload, WorkloadKind, WorkloadPayload, short_sha256,
};

/// The payload of a rollout: the content that it delivers, and its per-cluster overrides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Payload {
    /// The content for members that no override applies to.
    #[serde(flatten)]
    pub content: Content,
    /// The per-cluster overrides. If several match the same member and container or object, the last one wins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<Override>,
    /// Custom health checks that replace the agents' built-in checks for some kinds. Not used with image payloads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub health_check_exprs: Vec<HealthCheckExpr>,
    /// The variables, and the templates of their per-member values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub substitute: BTreeMap<String, String>,
    /// The variants of the manifests. The first one that matches a member applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub variants: Vec<Variant>,
    /// The version, commit and source. They do not change the revision.
    #[serde(default, skip_serializing_if = "RevisionInfo::is_empty")]
    pub info: RevisionInfo,
}

/// The content of a payload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Content {
    /// New images for one workload.
    Images(WorkloadPayload),
    /// Complete object manifests.
    Manifests(Manifests),
    /// Individual fields of an existing object.
    Fields(FieldsPayload),
}

impl Payload {
    /// Returns the workload and its images if this is an image payload.
    pub fn workload(&self) -> Option<&WorkloadPayload> {
        match &self.content {
            Content::Images(workload) => Some(workload),
            Content::Manifests(_) | Content::Fields(_) => None,
        }
    }

    /// Returns the manifests if this is a manifest payload.
    pub fn manifests(&self) -> Option<&Manifests> {
        match &self.content {
            Content::Images(_) | Content::Fields(_) => None,
            Content::Manifests(manifests) => Some(manifests),
        }
    }

    /// Returns the artifact that the manifests were read from, if any.
    pub fn artifact(&self) -> Option<&artifact::Artifact> {
        self.manifests()?.artifact.as_deref()
    }

    /// Returns true if the objects are on the hub, one per member.
    pub fn is_on_hub(&self) -> bool {
        self.fields().is_some_and(|fields| !fields.location.is_member())
    }

    /// Returns the fields if this is a field payload.
    pub fn fields(&self) -> Option<&FieldsPayload> {
        match &self.content {
            Content::Images(_) | Content::Manifests(_) => None,
            Content::Fields(fields) => Some(fields),
        }
    }

    /// Returns the objects of a manifests or fields payload. Empty for an images payload.
    pub fn objects(&self) -> &[ObjectRef] {
        match &self.content {
            Content::Images(_) => &[],
            Content::Manifests(manifests) => &manifests.objects,
            Content::Fields(fields) => std::slice::from_ref(&fields.object),
        }
    }

    /// Returns a copy with this `ifMissing`, which does not change the revision.
    #[must_use]
    pub fn with_if_missing(&self, if_missing: IfMissing) -> Self {
        let mut payload = self.clone();
        match &mut payload.content {
            Content::Images(workload) => workload.if_missing = if_missing,
            Content::Manifests(_) => {}
            Content::Fields(fields) => fields.if_missing = if_missing,
        }
        payload
    }

    /// Returns the policy for members that do not have the workload. Missing manifest objects are always created.
    pub fn if_missing(&self) -> IfMissing {
        match &self.content {
            Content::Images(workload) => workload.if_missing,
            Content::Manifests(_) => IfMissing::default(),
            Content::Fields(fields) => fields.if_missing,
        }
    }

    /// Returns a member's images by container, with overrides applied. The map is empty for manifest and field
    /// payloads.
    pub fn images_for(&self, member: &str, labels: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut images = self.workload().map_or_else(BTreeMap::new, |workload| workload.images.clone());
        for entry in self.overrides.iter().filter(|entry| entry.applies_to(member, labels)) {
            images.extend(entry.images.clone());
        }
        images
    }

    /// Returns a member's fields, with overrides applied. The list is empty unless this is a field payload.
    pub fn fields_for(&self, member: &str, labels: &BTreeMap<String, String>) -> Vec<FieldValue> {
        let Some(fields) = self.fields() else { return Vec::new() };
        let overrides = self.overrides.iter().filter(|entry| entry.applies_to(member, labels));
        overrides.fold(fields.set.clone(), |set, entry| fields.with_images(set, &entry.images))
    }

    /// Returns the zero-based indexes of the overrides that apply to a member.
    pub fn overrides_for(&self, member: &str, labels: &BTreeMap<String, String>) -> Vec<i32> {
        (0..)
            .zip(&self.overrides)
            .filter(|(_, entry)| entry.applies_to(member, labels))
            .map(|(index, _)| index)
            .collect()
    }

    /// Returns whether all members get the same content, so that the evidence of one counts for the others.
    pub fn is_uniform(&self) -> bool {
        self.variants.is_empty() && self.overrides.is_empty() && self.substitute.is_empty()
    }

    /// Returns the minimum [`crate::AGENT_API_LEVEL`] that an agent needs to apply the payload.
    pub fn api_level(&self) -> i32 {
        if self.is_empty() { crate::HANDOVER_API_LEVEL } else { crate::FIRST_API_LEVEL }
    }

    /// Returns true for `manifests: []`, which deletes the rollout's objects.
    pub fn is_empty(&self) -> bool {
        self.manifests().is_some_and(Manifests::is_empty)
    }
}

/// Creates a payload without overrides.
impl From<Content> for Payload {
    fn from(content: Content) -> Self {
        Self {
            content,
            overrides: Vec::new(),
            health_check_exprs: Vec::new(),
            substitute: BTreeMap::new(),
            variants: Vec::new(),
            info: RevisionInfo::default(),
        }
    }
}

/// Creates a payload without overrides.
impl From<WorkloadPayload> for Payload {
    fn from(workload: WorkloadPayload) -> Self {
        Content::Images(workload).into()
    }
}

/// The identifier of an immutable payload: the first 32 hexadecimal digits of the SHA-256 of its canonical JSON. It has
/// 128 bits because approvals refer to a revision, so it must be infeasible to craft two payloads with the same one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Revision(#[schemars(length(max = 64))] pub crate::CopyOnWrite<String>);

impl Revision {
    /// Returns the first seven characters, which identify the revision in messages and tables: "ccaf0e5".
    pub fn short(&self) -> &str {
        self.as_str().get(..7).unwrap_or(self.as_str())
    }

    /// Computes the revision of a payload.
    pub fn of(payload: &Payload) -> Self {
        let Payload { content, overrides, health_check_exprs, substitute, variants, info: _ } = payload;
        let mut text = match content {
            // `if_missing` is excluded because it has no effect on members that have the workload.
            Content::Images(WorkloadPayload { kind, namespace, name, images, if_missing: _ }) => {
                let mut text = format!("{kind}\n{namespace}\n{name}\n");
                push_images(&mut text, images);
                text
            }
            // The hash covers the digest of an artifact.
            Content::Manifests(Manifests {
                objects: _,
                omitted: _,
                declared_workloads: _,
                images: _,
                image_tags: _,
                target_namespaces: _,
                has_hooks: _,
                hash,
                artifact: _,
            }) => {
                format!("manifests\n{hash}\n")
            }
            // `location` is excluded because the placeholder in the name already distinguishes objects on the hub.
            // Serializing plain data cannot fail.
            Content::Fields(FieldsPayload { object, location: _, set, if_missing: _ }) => {
                format!("fields\n{}\n", serde_json::to_string(&(object, set)).unwrap_or_default())
            }
        };
        if !overrides.is_empty() {
            // Serializing plain data cannot fail.
            text.push_str(&serde_json::to_string(overrides).unwrap_or_default());
        }
        if !health_check_exprs.is_empty() {
            text.push_str(&serde_json::to_string(health_check_exprs).unwrap_or_default());
        }
        if !substitute.is_empty() {
            text.push_str(&serde_json::to_string(substitute).unwrap_or_default());
        }
        if !variants.is_empty() {
            text.push_str(&serde_json::to_string(variants).unwrap_or_default());
        }
        Self(short_sha256(&text).into())
    }

    /// Names the revision for users, such as "v2 (ccaf0e5)", "v2+ccaf0e5", or "ccaf0e5" if `version` is empty.
    pub fn with_version(&self, version: &str) -> String {
        match version {
            "" => self.short().to_owned(),
            _ if self.strip_from(version) != version => version.to_owned(),
            _ => format!("{version} ({})", self.short()),
        }
    }

    /// Distinguishes a version that another revision also has, as in "v2+ccaf0e5". The result has at most 64 characters.
    pub fn append_to(&self, version: &str) -> String {
        format!("{}+{}", crate::truncate_middle(version, 56), self.short())
    }

    /// Returns a version without what [`Self::append_to`] has added.
    pub fn strip_from<'a>(&self, version: &'a str) -> &'a str {
        version.strip_suffix(self.short()).and_then(|rest| rest.strip_suffix('+')).unwrap_or(version)
    }

    /// Returns the revision as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A payload together with its manifests, as stored by the hub and restored by `undo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FullPayload {
    /// The payload, including overrides but without the manifests.
    #[serde(flatten)]
    pub payload: Payload,
    /// The inline manifests. Empty for other payloads, or if they are no longer available.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<Manifest>,
}

impl FullPayload {
    /// Returns true if no manifests of the payload are missing.
    pub fn is_complete(&self) -> bool {
        let is_inline = self.payload.manifests().is_some() && self.payload.artifact().is_none();
        !is_inline || self.payload.is_empty() || !self.manifests.is_empty()
    }
}

impl Workload {
    /// Returns the payload content: images for a built-in workload, or individual fields otherwise.
    pub fn content(&self) -> Content {
        let Self { namespace, name, location, images, set, if_missing, .. } = self.clone();
        let is_plain = is_apps_v1(&self.api_version) && set.is_empty() && location.is_member();
        if is_plain && let Some(kind) = WorkloadKind::from_name(&self.kind) {
            return Content::Images(WorkloadPayload { kind, namespace, name, images, if_missing });
        }
        let object = self.object();
        let mut set: Vec<FieldValue> = images
            .iter()
            .map(|(container, image)| FieldValue::from_image(&object, container, image))
            .chain(set)
            .collect();
        set.sort_by(|one, other| one.path.cmp(&other.path));
        Content::Fields(FieldsPayload { object, location, set, if_missing })
    }
}

/// What happens when the payload changes during a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OnNewRevision {
    /// A new run replaces the current one.
    #[default]
    Supersede,
    /// The current run finishes first.
    Queue,
    /// The new run follows the current ones through the stages, each of which runs one revision at a time.
    Pipeline,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterSelector;

    fn workload(image: &str) -> WorkloadPayload {
        WorkloadPayload {
            kind: WorkloadKind::Deployment,
            namespace: "shop".to_owned(),
            name: "checkout".to_owned(),
            images: BTreeMap::from([("app".to_owned(), image.to_owned())]),
            if_missing: IfMissing::Hold,
        }
    }

    fn payload(image: &str) -> Payload {
        workload(image).into()
    }

    /// Returns an override that sets the image for members with the given `region` label.
    fn region_override(region: &str, image: &str) -> Override {
        let match_labels = BTreeMap::from([("region".to_owned(), region.to_owned())]);
        let cluster_selector = ClusterSelector { match_labels, match_expressions: Vec::new() };
        let images = BTreeMap::from([("app".to_owned(), image.to_owned())]);
        Override { cluster_selector, images, target: None, json_patch: Vec::new() }
    }

    #[test]
    fn rule_02_revision_is_hash_of_payload() {
        assert_eq!(Revision::of(&payload("shop:v2")), Revision::of(&payload("shop:v2")));
        assert_ne!(Revision::of(&payload("shop:v2")), Revision::of(&payload("shop:v3")));
        let stateful = WorkloadPayload { kind: WorkloadKind::StatefulSet, ..workload("shop:v2") };
        assert_ne!(Revision::of(&payload("shop:v2")), Revision::of(&stateful.into()));
        assert_eq!(Revision::of(&payload("shop:v2")).as_str().len(), 32);
    }

    #[test]
    fn rule_01_if_missing_does_not_change_revision() {
        let skipping = WorkloadPayload { if_missing: IfMissing::Skip, ..workload("shop:v2") };
        assert_eq!(Revision::of(&skipping.into()), Revision::of(&payload("shop:v2")));
    }

    #[test]
    fn rule_02_overrides_and_their_order_change_revision() {
        let with = |overrides: &[Override]| Payload { overrides: overrides.to_vec(), ..payload("shop:v2") };
        let (east, west) = (region_override("east", "east/shop:v2"), region_override("west", "west/shop:v2"));
        let revision = |overrides: &[Override]| Revision::of(&with(overrides));
        assert_ne!(revision(&[]), revision(std::slice::from_ref(&east)));
        assert_ne!(revision(&[east.clone(), west.clone()]), revision(&[west, east]));
    }

    #[test]
    fn rule_02_last_matching_override_wins() {
        let mut by_name = region_override("east", "special/shop:v2");
        by_name.cluster_selector.match_labels = BTreeMap::from([(crate::MEMBER_LABEL.to_owned(), "m2".to_owned())]);
        let payload =
            Payload { overrides: vec![region_override("east", "east/shop:v2"), by_name], ..payload("shop:v2") };
        let labels = |region: &str| BTreeMap::from([("region".to_owned(), region.to_owned())]);
        let image = |member: &str, region: &str| payload.images_for(member, &labels(region))["app"].clone();
        assert_eq!(image("m1", "west"), "shop:v2");
        assert_eq!(image("m1", "east"), "east/shop:v2");
        assert_eq!(image("m2", "east"), "special/shop:v2");
        assert_eq!(image("m2", "west"), "special/shop:v2");
    }

    #[test]
    fn revision_hash_is_stable_across_releases() {
        assert_eq!(Revision::of(&payload("shop:v2")).as_str(), "2821cde69523ab29d4b59de088be65f8");
    }
}
