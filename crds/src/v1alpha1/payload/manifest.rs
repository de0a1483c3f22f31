//! Manifest payloads, as written in a rollout, stored on the hub and assigned to a member.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::artifact::Artifact;
use super::hook::{self, Hook};
use super::substitution::{Substitution, SubstitutionError, variables_schema};
use crate::common::copy_on_write::CopyOnWrite;
use crate::{AssignedFields, HealthCheckExpr, ObjectRef, Override, short_sha256};

/// A Kubernetes object, in the form that `kubectl apply` accepts.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Manifest(pub Value);

impl Manifest {
    /// Replaces the variables in this object. To limit the growth of several objects together, use [`Substitution`].
    pub fn substitute(&mut self, variables: &BTreeMap<String, String>) -> Result<(), SubstitutionError> {
        Substitution::new(variables, Substitution::MANIFESTS_LIMIT).apply(&mut self.0)
    }

    /// Returns a reference to this object. Fields that are missing or are not strings become empty.
    pub fn object(&self) -> ObjectRef {
        let string_at = |pointer: &str| self.0.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        ObjectRef {
            api_version: string_at("/apiVersion"),
            kind: string_at("/kind"),
            namespace: string_at("/metadata/namespace"),
            name: string_at("/metadata/name"),
        }
    }

    /// Returns true if the object is a Helm or Argo CD hook without an install or upgrade event, such as a delete,
    /// rollback or test hook. Such an object is never sent to a member (rule 3).
    pub fn is_excluded_hook(&self) -> bool {
        hook::is_excluded(&self.0)
    }

    /// Returns the object's settings if it is an install or upgrade hook (rule 64).
    pub fn hook(&self) -> Option<Hook> {
        Hook::parse(&self.0)
    }
}

/// Accepts any object, because only the member's API server knows its schema. It is not an embedded resource, in which
/// the API server would reject a variable as a label value.
impl JsonSchema for Manifest {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Manifest".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        let string =
            |description: &str, max: usize| json!({"description": description, "type": "string", "maxLength": max});
        let strings = |description: &str| {
            // Kubernetes limits the annotations of an object to 256 KiB.
            let value = json!({"type": "string", "maxLength": 256 * 1024});
            json!({"description": description, "type": "object", "maxProperties": 4096, "additionalProperties": value})
        };
        // The API server drops the declared fields if they are null, as they often are in generated manifests.
        schemars::json_schema!({
            "type": "object",
            "required": ["apiVersion", "kind"],
            "properties": {
                "apiVersion": string("The API group and version of the object.", 317),
                "kind": string("The kind of the object.", 63),
                "metadata": {
                    "description": "The metadata of the object.",
                    "type": "object",
                    "properties": {
                        "name": string("The name of the object.", 253),
                        "namespace": string("The namespace of the object. Omit it for cluster-scoped kinds.", 63),
                        "labels": strings("The labels of the object."),
                        "annotations": strings("The annotations of the object."),
                        "creationTimestamp": string("Must be omitted or null.", 64),
                    },
                    "x-kubernetes-preserve-unknown-fields": true,
                },
            },
            "x-kubernetes-preserve-unknown-fields": true,
        })
    }
}

/// The hub's summary of a manifest payload: references to the objects and a hash of their content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifests {
    /// The objects that the members of any variant receive, in spec order.
    pub objects: CopyOnWrite<Vec<ObjectRef>>,
    /// The indexes of the `objects` that each variant lacks, by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub omitted: BTreeMap<String, BTreeSet<usize>>,
    /// The workloads in [`crate::WORKLOADS_ANNOTATION`], by the name of the variant. Empty unless all objects that deploy
    /// workloads have the annotation.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub declared_workloads: BTreeMap<String, Vec<crate::MeasuredWorkload>>,
    /// The [images](Manifest::images) of the `objects`, as written and with each override. Set by the hub's validation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub images: CopyOnWrite<BTreeSet<String>>,
    /// The [bare image tags](Manifest::image_tags) of the `objects`, which can name the revision. Set by the hub's validation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub image_tags: BTreeSet<String>,
    /// The [namespaces that Flux deploys to](Manifest::target_namespaces). Set by the hub's validation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub target_namespaces: BTreeSet<String>,
    /// Whether an object is an install or upgrade hook, so that a second update would run it again. Set by the hub's validation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_hooks: bool,
    /// The hash of the canonical JSON of all manifests, including excluded hooks, or [`Artifact::hash`].
    pub hash: String,
    /// The artifact that the manifests were read from. `None` for inline manifests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact: Option<CopyOnWrite<Artifact>>,
}

impl Manifests {
    /// The maximum number of objects in `spec.manifests`.
    pub const MAX_INLINE_OBJECTS: usize = 100;
    /// The maximum size of `spec.manifests` as compact JSON, in bytes.
    pub const MAX_INLINE_BYTES: usize = 192 * 1024;
    /// The maximum memory that `spec.manifests` takes when parsed, in bytes.
    pub const MAX_INLINE_PARSED_BYTES: usize = 8 * 1024 * 1024;

    /// Summarizes an artifact. `objects` is empty until the artifact has been read.
    pub fn of_artifact(artifact: &Artifact) -> Self {
        Self {
            objects: Vec::new().into(),
            omitted: BTreeMap::new(),
            declared_workloads: BTreeMap::new(),
            images: CopyOnWrite::default(),
            image_tags: BTreeSet::new(),
            target_namespaces: BTreeSet::new(),
            has_hooks: false,
            hash: artifact.hash(),
            artifact: Some(artifact.clone().into()),
        }
    }

    /// Returns true for `manifests: []`. Manifests that were lost, or have yet to be pulled, have no objects either, but have
    /// another hash.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.hash == Self::of(&[]).hash
    }

    /// Summarizes the given manifests.
    pub fn of(manifests: &[Manifest]) -> Self {
        // Serializing plain data cannot fail. Map keys are sorted.
        let text = serde_json::to_string(manifests).unwrap_or_default();
        let delivered = manifests.iter().filter(|manifest| !manifest.is_excluded_hook());
        Self {
            objects: delivered.map(Manifest::object).collect(),
            omitted: BTreeMap::new(),
            declared_workloads: BTreeMap::new(),
            images: CopyOnWrite::default(),
            image_tags: BTreeSet::new(),
            target_namespaces: BTreeSet::new(),
            has_hooks: false,
            hash: short_sha256(&text),
            artifact: None,
        }
    }
}

/// Formats the summary as "Deployment shop/checkout", "5 objects" or "5 objects from URL@sha256:0123456789ab".
impl fmt::Display for Manifests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.objects.as_slice() {
            [object] => object.fmt(f),
            objects => write!(f, "{} objects", objects.len()),
        }?;
        self.artifact.as_ref().map_or(Ok(()), |artifact| write!(f, " from {}@{:.19}", artifact.url, artifact.digest))
    }
}

/// The manifests or fields that are assigned to one cluster. The agent fetches the objects from the hub, and stores them
/// in its namespace.
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AssignedManifests {
    /// The identifier of the content: a hash (32 hexadecimal digits) of the rollout's manifests and this cluster's
    /// variant, overrides and variables. For Rollback, the name of the snapshot in previous, which the agent stores.
    #[schemars(length(max = 64))]
    pub hash: String,
    /// The name of this cluster's variant. Unset if the rollout has no variants.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub variant: String,
    /// The zero-based indexes of the rollout's overrides that apply to this cluster. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub overrides: Vec<i32>,
    /// This cluster's values of the rollout's variables, by name. The agent replaces `${NAME}` in the strings of the
    /// objects. At most 32.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "variables_schema")]
    pub variables: BTreeMap<String, String>,
    /// Whether to take ownership of fields that another field manager owns. If false, a conflict prevents the apply,
    /// and the outcome is Rejected with the field and manager in the message. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_conflicts: bool,
    /// Whether install and upgrade hooks are skipped, because the cluster returns to content that it has already run.
    /// Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_hooks: bool,
    /// Whether a Rollback stops a hook that is still running, because a user has aborted the run. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop_hooks: bool,
    /// Whether the agent may delete the dropped objects that a rollback could not recreate, such as a Service with its
    /// address. The hub sets this in waves, after the revision has succeeded. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delete_deferred: bool,
    /// The time at which a user last retried this assignment, in Unix milliseconds. A failed hook runs again when the
    /// value changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried_at: Option<i64>,
    /// Custom health checks that replace the agent's built-in checks for some kinds. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub health_check_exprs: Vec<HealthCheckExpr>,
    /// The rollout's successRate.workloads. The agent follows the restarts of those in the namespaces that Argo CD or
    /// Flux deploys to. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub workloads: Vec<crate::MeasuredWorkload>,
    /// The objects that have moved to other rollouts, as KIND.GROUP/NAMESPACE/NAME. The agent hands them over unchanged, and
    /// neither applies, restores nor prunes them. They are not part of the hash. At most 2000.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = AssignedManifests::MAX_HANDED_OVER), inner(length(max = AssignedManifests::MAX_OBJECT_KEY_BYTES)))]
    pub hand_over: Vec<String>,
    /// Whether the payload has no objects, so that the agent deletes those of earlier revisions. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
    /// Individual fields to set on an existing object, instead of applying objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<AssignedFields>,
}

impl AssignedManifests {
    /// The maximum length of `hand_over`: the objects of two of the largest payloads.
    pub const MAX_HANDED_OVER: usize = 2_000;
    /// The maximum length of an entry of `hand_over`: a kind, a group, a namespace and a name, with their separators.
    pub const MAX_OBJECT_KEY_BYTES: usize = 700;

    /// Returns whether an object has moved to another rollout.
    pub fn hands_over(&self, object: &ObjectRef) -> bool {
        !self.hand_over.is_empty() && self.hand_over.contains(&object.key())
    }

    /// Adds a member's values to an assignment of manifests, and to its hash.
    #[must_use]
    pub fn with_variables(self, variables: BTreeMap<String, String>) -> Self {
        if variables.is_empty() {
            return self;
        }
        let hash = short_sha256(&format!("{}\n{}", self.hash, serde_json::to_string(&variables).unwrap_or_default()));
        Self { hash, variables, ..self }
    }

    /// Adds a member's variant to an assignment of manifests, and to its hash. An empty name changes nothing.
    #[must_use]
    pub fn with_variant(self, variant: &str) -> Self {
        if variant.is_empty() {
            return self;
        }
        Self { hash: short_sha256(&format!("{}\n{variant}", self.hash)), variant: variant.to_owned(), ..self }
    }

    /// Creates an assignment of individual fields.
    pub fn from_fields(fields: AssignedFields) -> Self {
        // Serializing plain data cannot fail.
        let hash = short_sha256(&format!("fields\n{}", serde_json::to_string(&fields).unwrap_or_default()));
        Self { hash, fields: Some(fields), ..Self::default() }
    }

    /// Creates the assignment of `manifests` for a member with the given override indexes. The objects themselves are
    /// not included.
    pub fn of(manifests: &Manifests, overrides: &[Override], override_indexes: Vec<i32>) -> Self {
        let selected = override_indexes.iter().filter_map(|index| overrides.get(usize::try_from(*index).ok()?));
        let selected: Vec<&Override> = selected.collect();
        let text =
            if selected.is_empty() { String::new() } else { serde_json::to_string(&selected).unwrap_or_default() };
        let hash = short_sha256(&format!("{}\n{text}", manifests.hash));
        Self { hash, overrides: override_indexes, empty: manifests.is_empty(), ..Self::default() }
    }
}
