//! Payloads that set individual fields of an existing object, as written in a rollout and as assigned to a member.

use std::collections::BTreeMap;
use std::fmt;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::images::images_schema;
use crate::{IfMissing, ObjectRef};

/// The API version of the built-in Kubernetes workloads.
const APPS_V1: &str = "apps/v1";
/// The placeholder for the member name in the name of an object on the hub.
pub const CLUSTER_PLACEHOLDER: &str = "{{cluster}}";

/// An existing object in each cluster, and the fields to change in it. The agent changes only these fields, and a
/// rollback restores them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(has(self.apiVersion) && self.apiVersion != 'apps/v1') || self.kind in ['Deployment', 'StatefulSet', 'DaemonSet']").message("kind must be Deployment, StatefulSet or DaemonSet unless apiVersion is set to another API group, such as batch/v1 for a CronJob").reason(Reason::FieldValueInvalid).field_path(".kind"))]
#[x_kube(validation = Rule::new("(has(self.apiVersion) && self.apiVersion != 'apps/v1') || has(self.__namespace__)").message("namespace is required for apps/v1 workloads").reason(Reason::FieldValueRequired))]
#[x_kube(validation = Rule::new("(has(self.apiVersion) ? self.apiVersion.split('/')[0] : 'apps') == (has(oldSelf.apiVersion) ? oldSelf.apiVersion.split('/')[0] : 'apps')").message("the API group is immutable; delete the rollout and create a new one to target a different object").reason(Reason::FieldValueInvalid).field_path(".apiVersion"))]
#[x_kube(validation = Rule::new("(has(self.location) && self.location == 'Hub') == self.name.contains('{{cluster}}')").message("name must contain {{cluster}} if and only if location is Hub, where each cluster has its own object").reason(Reason::FieldValueInvalid).field_path(".name"))]
#[x_kube(validation = Rule::new("(has(self.location) ? self.location : 'Member') == (has(oldSelf.location) ? oldSelf.location : 'Member')").message("location is immutable; delete the rollout and create a new one to target different objects").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("has(self.images) || has(self.set)").message("at least one of images or set is required").reason(Reason::FieldValueRequired).field_path(".images"))]
#[x_kube(validation = Rule::new("has(self.__namespace__) == has(oldSelf.__namespace__)").message("namespace is immutable; delete the rollout and create a new one to target a different object").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("(has(self.apiVersion) && self.apiVersion != 'apps/v1') || has(self.set) == has(oldSelf.set)").message("set cannot be added to or removed from an apps/v1 workload; delete the rollout and create a new one").reason(Reason::FieldValueInvalid).field_path(".set"))]
pub struct Workload {
    /// The API group and version of the object, for example argoproj.io/v1alpha1. The group is immutable. Defaults to
    /// apps/v1.
    #[serde(default = "default_api_version", skip_serializing_if = "is_apps_v1")]
    #[schemars(length(min = 1, max = 317), regex(pattern = "^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?v[a-z0-9]+$"))]
    pub api_version: String,
    /// The kind of the object: Deployment, StatefulSet, DaemonSet, CronJob, or another kind that the agents are
    /// permitted to write (see manifests in the agent chart's values), such as Application, OCIRepository, HelmRelease,
    /// Rollout or CloneSet. Must not be Secret. Immutable.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[A-Za-z][A-Za-z0-9]*$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("kind is immutable; delete the rollout and create a new one to target a different workload").reason(Reason::FieldValueInvalid))]
    #[x_kube(validation = Rule::new("self != 'Secret'").message("Secrets cannot be rolled out, because anyone who can read rollouts could read their data").reason(Reason::FieldValueForbidden))]
    pub kind: String,
    /// The namespace of the object in each cluster. Omit it for cluster-scoped kinds. Immutable.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("namespace is immutable; delete the rollout and create a new one to target a different workload").reason(Reason::FieldValueInvalid))]
    pub namespace: String,
    /// The name of the object in each cluster. If location is Hub, the name must contain `{{cluster}}`, which is
    /// replaced with the cluster name, as in `checkout-{{cluster}}`. Immutable.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^([a-z0-9]|\{\{cluster\}\})(([-a-z0-9.]|\{\{cluster\}\})*([a-z0-9]|\{\{cluster\}\}))?$")
    )]
    #[x_kube(validation = Rule::new("self == oldSelf").message("name is immutable; delete the rollout and create a new one to target a different workload").reason(Reason::FieldValueInvalid))]
    pub name: String,
    /// Where the objects are located. Member: each member cluster has the object. Hub: the hub has one object per
    /// member cluster, such as the Applications of a central Argo CD. The hub's own agent changes those objects, so the
    /// member clusters need no agent. Immutable. Defaults to Member.
    #[serde(default, skip_serializing_if = "Location::is_member")]
    pub location: Location,
    /// The new images by container name, for example `app: "registry/checkout@sha256:…"`. Containers and init
    /// containers that are not listed keep their images. The object must be a CronJob or have a pod template at
    /// spec.template, as an Argo Rollout or a CloneSet does. 1 to 32 entries, with 1 to 512 characters per image.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "images_schema")]
    #[x_kube(validation = Rule::new("self.all(name, name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(name) <= 63)").message("each key must be a container name (a DNS label of at most 63 characters)").reason(Reason::FieldValueInvalid))]
    pub images: BTreeMap<String, String>,
    /// The fields to set and their values. For example, for an Argo CD Application: `path: spec.source.targetRevision,
    /// value: v1.4.2`. No path may be nested within another. 1 to 16 entries, at most 4 KiB as JSON.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16), extend("x-kubernetes-list-type" = "atomic"))]
    pub set: Vec<FieldValue>,
    /// What to do if a cluster does not have the object, or lacks one of the referenced containers or list elements,
    /// when it is first observed. Hold: the run is put on hold and the status names the cluster. Skip: the cluster is
    /// left unchanged and excluded from the rollout and its percentages. If the object appears later, the cluster joins
    /// the steps that have not started, or receives the accepted revision afterward. This field is not part of the
    /// payload, so changing it does not start a run. Defaults to Hold.
    #[serde(default, skip_serializing_if = "IfMissing::is_hold")]
    pub if_missing: IfMissing,
}

/// Where the objects of a rollout are located.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Location {
    /// Each member cluster has the object.
    #[default]
    Member,
    /// The hub has one object per member cluster.
    Hub,
}

impl Location {
    /// Returns true if the objects are in the members.
    #[allow(clippy::trivially_copy_pass_by_ref)] // Signature required by serde.
    pub fn is_member(&self) -> bool {
        *self == Self::Member
    }
}

fn default_api_version() -> String {
    APPS_V1.to_owned()
}

pub(super) fn is_apps_v1(api_version: &str) -> bool {
    api_version == APPS_V1
}

/// A field of an object and the value to set it to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FieldValue {
    /// The path to the field, as dot-separated names, for example `spec.template.spec.containers[name=app].image`. Use
    /// `[name=app]` to select the list element whose `name` field is app, and `["example.com/team"]` for a name that
    /// contains dots or slashes. The path must not refer to apiVersion, kind or status. Within metadata, only
    /// individual labels and annotations are allowed. At most 512 characters.
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = Rule::new(r#"self.matches('^[A-Za-z$_][A-Za-z0-9$_-]*([.][A-Za-z$_][A-Za-z0-9$_-]*|\\[[A-Za-z][A-Za-z0-9]*=[^]=\"]+\\]|\\[\"[^]\"]+\"\\])*$')"#).message("path must be a field path such as spec.template.spec.containers[name=app].image or metadata.annotations[\"example.com/team\"]").reason(Reason::FieldValueInvalid))]
    #[x_kube(validation = Rule::new(r"!self.matches('^(apiVersion|kind|status|metadata)([.]|\\[|$)') || self.matches('^metadata[.](labels|annotations)[.\\[][^.\\[]')").message("path must not refer to apiVersion, kind or status, or to metadata other than a single label or annotation").reason(Reason::FieldValueForbidden))]
    pub path: String,
    /// The value, which can be any JSON value except null. A map or list replaces the existing value entirely.
    #[schemars(schema_with = "value_schema")]
    pub value: Value,
}

fn value_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"x-kubernetes-preserve-unknown-fields": true})
}

/// Formats the field as "spec.source.targetRevision=v1.4.2".
impl fmt::Display for FieldValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Value::String(text) => write!(f, "{}={text}", self.path),
            value => write!(f, "{}={value}", self.path),
        }
    }
}

/// One segment of a field path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathSegment {
    /// Selects the field with this name.
    Field(String),
    /// Selects the list element whose key field has this value, as (key field name, value).
    Element(String, Value),
}

impl FieldValue {
    /// Parses the path into segments. Returns `None` if the path is malformed.
    pub fn segments(&self) -> Option<Vec<PathSegment>> {
        let mut segments = Vec::new();
        let mut rest = self.path.as_str();
        while !rest.is_empty() {
            if !segments.is_empty()
                && let Some(bracket) = rest.strip_prefix('[')
            {
                let (segment, after) = if let Some(quoted) = bracket.strip_prefix('"') {
                    let (name, after) = quoted.split_once("\"]")?;
                    (PathSegment::Field(name.to_owned()), after)
                } else {
                    let (element, after) = bracket.split_once(']')?;
                    let (key, value) = element.split_once('=')?;
                    (PathSegment::Element(key.to_owned(), parse_key_value(value)), after)
                };
                segments.push(segment);
                rest = after;
                continue;
            }
            let name = if segments.is_empty() { rest } else { rest.strip_prefix('.')? };
            let end = name.find(['.', '[']).unwrap_or(name.len());
            segments.push(PathSegment::Field(name[..end].to_owned()));
            rest = &name[end..];
        }
        let is_valid = |segment: &PathSegment| match segment {
            PathSegment::Field(name) => !name.is_empty() && !name.contains([']', '"', '=']),
            PathSegment::Element(key, value) => !key.is_empty() && value != "",
        };
        (!segments.is_empty() && segments.iter().all(is_valid)).then_some(segments)
    }

    /// Returns the container name if the field is a container image of `object`.
    ///
    /// The hub cannot know which containers are init containers, so the path stands for both lists.
    pub fn container(&self, object: &ObjectRef) -> Option<&str> {
        let in_pod_spec = self.path.strip_prefix(object.pod_spec_path())?;
        let name = in_pod_spec.strip_prefix(".containers[name=")?.strip_suffix("].image")?;
        (self.value.is_string() && !name.contains(']')).then_some(name)
    }

    pub(super) fn from_image(object: &ObjectRef, container: &str, image: &str) -> Self {
        Self { path: format!("{}.containers[name={container}].image", object.pod_spec_path()), value: image.into() }
    }
}

/// Parses the value of a list key. Numeric values, such as ports, become numbers.
fn parse_key_value(text: &str) -> Value {
    text.parse::<i64>().map_or_else(|_| text.into(), Value::from)
}

/// A payload that sets individual fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FieldsPayload {
    /// The existing object, either in each member or on the hub with one object per member.
    pub object: ObjectRef,
    /// Where the objects are located.
    #[serde(default, skip_serializing_if = "Location::is_member")]
    pub location: Location,
    /// The fields and their values, sorted by path.
    pub set: Vec<FieldValue>,
    /// What to do if a member does not have the object.
    #[serde(default, skip_serializing_if = "IfMissing::is_hold")]
    pub if_missing: IfMissing,
}

impl Workload {
    /// Returns a reference to the object.
    pub fn object(&self) -> ObjectRef {
        ObjectRef {
            api_version: self.api_version.clone(),
            kind: self.kind.clone(),
            namespace: self.namespace.clone(),
            name: self.name.clone(),
        }
    }
}

impl FieldsPayload {
    /// Returns `set` with the given images added or replaced.
    pub(crate) fn with_images(&self, mut set: Vec<FieldValue>, images: &BTreeMap<String, String>) -> Vec<FieldValue> {
        for image in images.iter().map(|(container, image)| FieldValue::from_image(&self.object, container, image)) {
            match set.iter_mut().find(|field| field.path == image.path) {
                Some(field) => *field = image,
                None => set.push(image),
            }
        }
        set
    }

    /// Splits the fields into `images` and `set`, as they are written in a rollout's spec.
    pub fn to_spec_fields(&self) -> (BTreeMap<String, String>, Vec<FieldValue>) {
        let (images, set): (Vec<_>, Vec<_>) =
            self.set.iter().cloned().partition(|field| field.container(&self.object).is_some());
        let image =
            |field: &FieldValue| Some((field.container(&self.object)?.to_owned(), field.value.as_str()?.to_owned()));
        (images.iter().filter_map(image).collect(), set)
    }
}

/// Formats the fields as "spec.source.targetRevision=v1.4.2, spec.source.path=shop".
impl fmt::Display for FieldsPayload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.set.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
    }
}

/// The fields to set on one object in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AssignedFields {
    /// The target object, which must exist.
    pub object: ObjectRef,
    /// The fields and their values. Ignored if the intent is Rollback. At most 48.
    #[schemars(length(max = 48))]
    pub set: Vec<FieldValue>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Content, Payload, Revision};

    fn segments(path: &str) -> Option<String> {
        let text = |segment: &PathSegment| match segment {
            PathSegment::Field(name) => name.clone(),
            PathSegment::Element(key, value) => format!("{key}:{value}"),
        };
        let field = FieldValue { path: path.to_owned(), value: Value::Null };
        Some(field.segments()?.iter().map(text).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn path_parses_fields_list_elements_and_quoted_names() {
        for (path, expected) in [
            ("spec.source.targetRevision", "spec source targetRevision"),
            ("spec.template.spec.containers[name=app].image", "spec template spec containers name:\"app\" image"),
            ("spec.ports[port=80].targetPort", "spec ports port:80 targetPort"),
            (r#"metadata.annotations["example.com/team"]"#, "metadata annotations example.com/team"),
        ] {
            assert_eq!(segments(path).as_deref(), Some(expected), "{path}");
        }
        for path in ["", ".spec", "spec.", "spec..a", "[name=a]", "spec[", "spec[a]", "spec[=a]", "spec[a=]", "spec]"] {
            assert_eq!(segments(path), None, "{path}");
        }
    }

    fn workload(text: &str) -> Workload {
        crate::yaml::from_str(text).unwrap()
    }

    #[test]
    fn rule_02_images_of_other_kinds_round_trip_as_fields() {
        let kruise = "apiVersion: apps.kruise.io/v1alpha1, kind: CloneSet, namespace: shop, name: checkout";
        let both =
            workload(&format!("{{{kruise}, images: {{app: 'shop:v2'}}, set: [{{path: spec.replicas, value: 3}}]}}"));
        let payload = Payload::from(both.content());
        let fields = payload.fields().unwrap();
        assert_eq!(fields.to_string(), "spec.replicas=3, spec.template.spec.containers[name=app].image=shop:v2");
        assert_eq!(fields.to_spec_fields(), (both.images.clone(), both.set.clone()));
        // The revision does not depend on whether an image is in `images` or `set`.
        let set_only = workload(&format!(
            "{{{kruise}, set: [{{path: 'spec.template.spec.containers[name=app].image', value: 'shop:v2'}}, {{path: spec.replicas, value: 3}}]}}"
        ));
        let revision = |workload: &Workload| Revision::of(&Payload::from(workload.content()));
        assert_eq!(revision(&both), revision(&set_only));
        let built_in = workload("{kind: Deployment, namespace: shop, name: checkout, images: {app: 'shop:v2'}}");
        assert!(matches!(built_in.content(), Content::Images(_)));
        let json = serde_json::to_value(Payload::from(both.content())).unwrap();
        assert_eq!(serde_json::from_value::<Payload>(json).unwrap(), Payload::from(both.content()));
    }

    #[test]
    fn field_value_formats_strings_without_quotes() {
        let field = |value: Value| FieldValue { path: "spec.a".to_owned(), value }.to_string();
        assert_eq!((field(json!("x")), field(json!([1]))), ("spec.a=x".to_owned(), "spec.a=[1]".to_owned()));
    }
}
