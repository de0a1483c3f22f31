//! One raw object from a list or watch of the hub's API server.
//!
//! Each object is parsed separately, so an unreadable one affects no others. kube's `DeserializeGuard` is not
//! sufficient: it parses the whole object before reading the metadata and fails on deeply nested objects.
//!
//! No part of an object is parsed before its size is checked, both as text and as a tree.

use std::fmt;
use std::sync::Arc;

use crds::FINALIZER;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource;
use kube::api::ObjectMeta;
use rollout_core::{
    FIELDS_LIMIT, FieldLimit, JsonSize, MANIFESTS_LIMIT, OVERRIDES_LIMIT, Problem, ProblemScope, STAGES_LIMIT,
};
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer as _, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_path_to_error::Segment;

use super::annotations::Annotations;

/// Maximum number of path segments in a problem, enough for `spec.overrides[0].jsonPatch[0].value`. Deeper paths are
/// unbounded.
const MAX_SEGMENTS: usize = 6;
/// Maximum length of a problem's field and message, in characters. Keys and values can be as large as the object.
const MAX_CHARS: usize = 200;

/// Maximum size of a spec: manifests at their limit, plus the other fields and the API server's escapes for `<`, `>`
/// and `&`.
const SPEC_LIMIT: FieldLimit<'static> =
    FieldLimit { field: "spec", size: JsonSize::kibibytes(512, 10 * 1024), fix: "make the spec smaller" };
/// Maximum size of a status. The controller's own statuses list at most 50 clusters and stay far below it.
const MAX_STATUS_SIZE: JsonSize = JsonSize::kibibytes(256, 2 * 1024);
/// Maximum size of the labels, and of the finalizers. Enough for 80 labels of the maximum length, or 500 typical ones.
const MAX_METADATA_SIZE: JsonSize = JsonSize::kibibytes(32, 160);
/// Maximum size of a whole object that is [`ObjectSize::Small`]. A typical rollout with its status has a fifth of it.
const MAX_SMALL_SIZE: JsonSize = JsonSize::kibibytes(256, 1024);
/// Maximum size of a whole object that is [`ObjectSize::Large`]: the largest spec with its status and annotations.
const MAX_LARGE_SIZE: JsonSize = JsonSize::kibibytes(1024, 12 * 1024);

/// How much work a write to an object is for the API server, which parses the whole object for every write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectSize {
    #[default]
    Small,
    Large,
    /// Larger than any valid spec explains. A write can take many seconds and gigabytes of the API server's memory.
    Oversized,
}

/// What the controller needs to know about a list of finalizers, which a user can make as large as the object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Finalizers {
    pub count: usize,
    /// The index of the controller's finalizer.
    pub own_index: Option<usize>,
}

/// An object whose metadata is parsed and whose body is still raw JSON.
pub(crate) struct RawObject {
    /// The metadata needed to identify, patch and delete the object. Oversized labels and finalizers are left out.
    pub metadata: ObjectMeta,
    /// The problem with the labels, if they were left out.
    pub labels_problem: Option<Problem>,
    pub finalizers: Finalizers,
    pub size: ObjectSize,
    pub provenance: rollout_core::Provenance,
    spec: Arc<str>,
    /// The status, unless it is missing or oversized.
    status: Option<Box<str>>,
}

/// The top-level parts of an object. Each can be extracted regardless of the others, because serde skips raw values
/// without parsing them.
#[derive(Deserialize)]
struct Parts<'a> {
    #[serde(borrow)]
    metadata: &'a RawValue,
    #[serde(borrow, default)]
    spec: Option<&'a RawValue>,
    #[serde(borrow, default)]
    status: Option<&'a RawValue>,
}

/// The metadata that the API server writes or validates. `managedFields` is skipped because users can nest it
/// arbitrarily deep.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata<'a> {
    name: String,
    uid: String,
    resource_version: String,
    generation: Option<i64>,
    creation_timestamp: Option<Time>,
    deletion_timestamp: Option<Time>,
    #[serde(borrow)]
    finalizers: Option<&'a RawValue>,
    #[serde(borrow)]
    labels: Option<&'a RawValue>,
    annotations: Option<Annotations>,
}

/// The fields of a rollout's spec that can be large.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct LargeFields<'a> {
    #[serde(borrow)]
    manifests: Option<&'a RawValue>,
    #[serde(borrow)]
    overrides: Option<&'a RawValue>,
    #[serde(borrow)]
    workload: Option<&'a RawValue>,
    #[serde(borrow, default)]
    rollout_strategy: LargeStrategyFields<'a>,
}

#[derive(Default, Deserialize)]
struct LargeStrategyFields<'a> {
    #[serde(borrow)]
    stages: Option<&'a RawValue>,
}

impl RawObject {
    /// Parses the metadata. This only fails if the sender is not a Kubernetes API server.
    pub fn from_json(json: &str) -> Result<Self, serde_json::Error> {
        let parts: Parts<'_> = serde_json::from_str(json)?;
        let metadata: Metadata<'_> = serde_json::from_str(parts.metadata.get())?;
        let finalizers = metadata.finalizers.map(Finalizers::from_json).transpose()?.unwrap_or_default();
        let labels_limit = FieldLimit { field: "metadata.labels", size: MAX_METADATA_SIZE, fix: "remove labels" };
        let labels_problem = metadata.labels.and_then(|labels| labels_limit.check(JsonSize::of(labels.get())));
        let metadata = ObjectMeta {
            annotations: metadata.annotations.map(|annotations| annotations.kept).filter(|kept| !kept.is_empty()),
            name: Some(metadata.name),
            uid: Some(metadata.uid),
            resource_version: Some(metadata.resource_version),
            generation: metadata.generation,
            creation_timestamp: metadata.creation_timestamp,
            deletion_timestamp: metadata.deletion_timestamp,
            finalizers: within(metadata.finalizers, MAX_METADATA_SIZE).map(serde_json::from_str).transpose()?,
            labels: within(metadata.labels, MAX_METADATA_SIZE).map(serde_json::from_str).transpose()?,
            ..ObjectMeta::default()
        };
        let size = match JsonSize::of(json) {
            size if size.exceeds(MAX_LARGE_SIZE) => ObjectSize::Oversized,
            size if size.exceeds(MAX_SMALL_SIZE) => ObjectSize::Large,
            _ => ObjectSize::Small,
        };
        let spec = parts.spec.map_or("null", RawValue::get).into();
        let status = within(parts.status, MAX_STATUS_SIZE).map(Box::from);
        let provenance = super::provenance::read(&metadata);
        Ok(Self { metadata, labels_problem, finalizers, size, provenance, spec, status })
    }

    /// Returns whether the object is being deleted with `--cascade=orphan`.
    pub fn is_orphaned(&self) -> bool {
        let mut finalizers = self.metadata.finalizers.iter().flatten();
        self.metadata.deletion_timestamp.is_some() && finalizers.any(|name| name == "orphan")
    }

    /// Returns the metadata without labels, annotations and finalizers.
    pub fn identity(&self) -> ObjectMeta {
        ObjectMeta { labels: None, annotations: None, finalizers: None, ..self.metadata.clone() }
    }

    /// Parses the object, keeping only the metadata in [`Self::metadata`]. The error names the unreadable or oversized
    /// field.
    pub fn parse<T: DeserializeOwned + Resource>(&self) -> Result<T, Problem> {
        parse_object(&self.metadata, &self.spec, self.status.as_deref())
    }

    /// Returns only the status, or `None` if it is missing, oversized or unreadable.
    pub fn status<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(self.status.as_ref()?).ok()
    }

    /// Returns the spec as raw JSON.
    pub fn spec(&self) -> &Arc<str> {
        &self.spec
    }
}

impl Finalizers {
    /// Scans a JSON list without keeping its elements.
    fn from_json(json: &RawValue) -> Result<Self, serde_json::Error> {
        serde_json::Deserializer::from_str(json.get()).deserialize_seq(Self::default())
    }
}

impl<'de> Visitor<'de> for Finalizers {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list of finalizers")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut names: A) -> Result<Self, A::Error> {
        while let Some(name) = names.next_element::<String>()? {
            self.own_index = self.own_index.or((name == FINALIZER).then_some(self.count));
            self.count += 1;
        }
        Ok(self)
    }
}

/// Returns the text of a value that is present and within `limit`.
fn within(json: Option<&RawValue>, limit: JsonSize) -> Option<&str> {
    json.map(RawValue::get).filter(|json| !JsonSize::of(json).exceeds(limit))
}

/// Returns the problem with a spec that is too large to parse. The problem names the field that is to blame.
pub(crate) fn check_spec_size(spec: &str) -> Option<Problem> {
    let size = JsonSize::of(spec);
    let problem = SPEC_LIMIT.check(size)?;
    let LargeFields { manifests, overrides, workload, rollout_strategy } =
        serde_json::from_str(spec).unwrap_or_default();
    let fields = [
        (manifests, MANIFESTS_LIMIT),
        (overrides, OVERRIDES_LIMIT),
        (workload, FIELDS_LIMIT),
        (rollout_strategy.stages, STAGES_LIMIT),
    ];
    // The text includes escapes and other fields, so only blame a field that makes up most of the spec.
    let blamed = fields.into_iter().find_map(|(json, limit)| {
        let part = JsonSize::of(json?.get());
        let is_most = part.exceeds(JsonSize { bytes: size.bytes / 2, parsed: size.parsed / 2 });
        if is_most { limit.check(part) } else { None }
    });
    Some(blamed.unwrap_or(problem))
}

/// Parses an object from its parts, unless the spec is too large.
pub(super) fn parse_object<T: DeserializeOwned + Resource>(
    metadata: &ObjectMeta,
    spec: &str,
    status: Option<&str>,
) -> Result<T, Problem> {
    if let Some(problem) = check_spec_size(spec) {
        return Err(problem);
    }
    let json = format!(r#"{{"metadata":{{}},"spec":{spec},"status":{}}}"#, status.unwrap_or("null"));
    let mut json = serde_json::Deserializer::from_str(&json);
    let mut object: T = serde_path_to_error::deserialize(&mut json).map_err(|error| parse_problem(&error))?;
    object.meta_mut().clone_from(metadata);
    Ok(object)
}

fn parse_problem(error: &serde_path_to_error::Error<serde_json::Error>) -> Problem {
    let mut field = String::new();
    for segment in error.path().iter().take(MAX_SEGMENTS) {
        if !field.is_empty() && !matches!(segment, Segment::Seq { .. }) {
            field.push('.');
        }
        field.push_str(&segment.to_string());
    }
    let reason = error.inner().to_string();
    // A position in the JSON is useless to a user who wrote YAML.
    let reason = reason.rsplit_once(" at line ").map_or(reason.as_str(), |(reason, _)| reason);
    let (value, message) = if reason == "recursion limit exceeded" {
        ("too deeply nested".to_owned(), "must be nested at most 64 levels deep".to_owned())
    } else {
        (String::new(), format!("cannot be parsed by this controller version: {}", truncate(reason)))
    };
    Problem { field: truncate(&field), value, message, scope: ProblemScope::Field }
}

fn truncate(text: &str) -> String {
    text.chars().take(MAX_CHARS).collect()
}

#[cfg(test)]
#[path = "raw_object_test.rs"]
mod tests;
