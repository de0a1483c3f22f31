//! Single fields of an object that exists, as a payload: what a person writes into a rollout, and what a member is told.

use std::collections::BTreeMap;
use std::fmt;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::payload::images_schema;
use crate::{Content, IfMissing, ObjectRef, WorkloadKind, WorkloadPayload};

/// The API group and version of the workloads of Kubernetes itself.
const APPS: &str = "apps/v1";
/// The placeholder for a member's name, in the name of an object on the hub.
pub const CLUSTER: &str = "{{cluster}}";
/// The path of the image of a container, in all kinds that have a pod template as Kubernetes' own have it.
const IMAGE: (&str, &str) = ("spec.template.spec.containers[name=", "].image");

/// The object that exists in each member, and the fields of it that are the change. The agent changes these and nothing
/// else, and a rollback restores them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(has(self.apiVersion) && self.apiVersion != 'apps/v1') || self.kind in ['Deployment', 'StatefulSet', 'DaemonSet']").message("kind must be Deployment, StatefulSet or DaemonSet; one of another API group needs its apiVersion, too").reason(Reason::FieldValueInvalid).field_path(".kind"))]
#[x_kube(validation = Rule::new("(has(self.apiVersion) && self.apiVersion != 'apps/v1') || has(self.__namespace__)").message("namespace must be given").reason(Reason::FieldValueRequired))]
#[x_kube(validation = Rule::new("(has(self.apiVersion) ? self.apiVersion.split('/')[0] : 'apps') == (has(oldSelf.apiVersion) ? oldSelf.apiVersion.split('/')[0] : 'apps')").message("the API group is immutable: delete the rollout and create one for the other object").reason(Reason::FieldValueInvalid).field_path(".apiVersion"))]
#[x_kube(validation = Rule::new("(has(self.location) && self.location == 'Hub') == self.name.contains('{{cluster}}')").message("name must have {{cluster}} with location: Hub, where each member has an object of its own, and only there").reason(Reason::FieldValueInvalid).field_path(".name"))]
#[x_kube(validation = Rule::new("(has(self.location) ? self.location : 'Member') == (has(oldSelf.location) ? oldSelf.location : 'Member')").message("location is immutable: delete the rollout and create one for the other objects").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("has(self.images) || has(self.set)").message("give images, set or both").reason(Reason::FieldValueRequired).field_path(".images"))]
#[x_kube(validation = Rule::new("has(self.__namespace__) == has(oldSelf.__namespace__)").message("namespace is immutable: delete the rollout and create one for the other object").reason(Reason::FieldValueInvalid))]
#[x_kube(validation = Rule::new("(has(self.apiVersion) && self.apiVersion != 'apps/v1') || has(self.set) == has(oldSelf.set)").message("set can't be added to images or taken away again: delete the rollout and create one with both").reason(Reason::FieldValueInvalid).field_path(".set"))]
pub struct Workload {
    /// API group and version of the object, for example argoproj.io/v1alpha1. The group is immutable. Default apps/v1.
    #[serde(default = "apps", skip_serializing_if = "is_apps")]
    #[schemars(length(min = 1, max = 317), regex(pattern = "^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?v[a-z0-9]+$"))]
    pub api_version: String,
    /// Kind of the object: Deployment, StatefulSet or DaemonSet, or one of another API group that the agents may write
    /// (manifests in the values of their chart), such as Application, OCIRepository, HelmRelease, Rollout or CloneSet.
    /// No Secret. Immutable.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[A-Za-z][A-Za-z0-9]*$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("kind is immutable: delete the rollout and create one for the other workload").reason(Reason::FieldValueInvalid))]
    #[x_kube(validation = Rule::new("self != 'Secret'").message("a Secret can't be rolled out: whoever may read rollouts could read it").reason(Reason::FieldValueForbidden))]
    pub kind: String,
    /// Namespace of the object in each member; none for kinds that are in no namespace. Immutable.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("namespace is immutable: delete the rollout and create one for the other workload").reason(Reason::FieldValueInvalid))]
    pub namespace: String,
    /// Name of the object in each member. With location Hub the name has `{{cluster}}` for the member's name, as in
    /// `checkout-{{cluster}}`. Immutable.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^([a-z0-9]|\{\{cluster\}\})(([-a-z0-9.]|\{\{cluster\}\})*([a-z0-9]|\{\{cluster\}\}))?$")
    )]
    #[x_kube(validation = Rule::new("self == oldSelf").message("name is immutable: delete the rollout and create one for the other workload").reason(Reason::FieldValueInvalid))]
    pub name: String,
    /// The place of the objects. Member: each member has one. Hub: they are on the hub, one for each member, such as the
    /// Applications of one Argo CD that looks after all clusters. The hub's own agent changes them; the members need none.
    /// Immutable. Default Member.
    #[serde(default, skip_serializing_if = "Location::is_member")]
    pub location: Location,
    /// The new images by container name, for example `app: "registry/checkout@sha256:…"`. Containers and init
    /// containers that are not named keep their image. If `set` is used too, or the kind is not of apps/v1, the image of an
    /// init container must be given in `set`. 1 to 32 entries; an image has 1 to 512 characters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "images_schema")]
    #[x_kube(validation = Rule::new("self.all(name, name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(name) <= 63)").message("each key must be the name of a container: a DNS label of at most 63 characters").reason(Reason::FieldValueInvalid))]
    pub images: BTreeMap<String, String>,
    /// The fields to set, and their values. For example, for an Application of Argo CD: `path: spec.source.targetRevision,
    /// value: v1.4.2`. 1 to 16 entries, none within another one; at most 4 KiB as JSON.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16), extend("x-kubernetes-list-type" = "atomic"))]
    pub set: Vec<FieldValue>,
    /// The way to treat a member that doesn't have the object, or not all of these containers and list elements, when it is
    /// first asked what it runs. Hold: the run holds and names the member. Skip: the member is left out of the rollout, of
    /// its percentages too, and nothing is touched there; when the object appears it joins the steps that have not begun,
    /// or gets the accepted revision after them. It is no part of the payload: a change of it starts no run. Default
    /// Hold.
    #[serde(default, skip_serializing_if = "IfMissing::is_hold")]
    pub if_missing: IfMissing,
}

/// The place of the objects of a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Location {
    /// Each member has the object.
    #[default]
    Member,
    /// The hub has an object for each member.
    Hub,
}

impl Location {
    /// True for objects in the members.
    #[allow(clippy::trivially_copy_pass_by_ref)] // As serde hands it over.
    pub fn is_member(&self) -> bool {
        *self == Self::Member
    }
}

fn apps() -> String {
    APPS.to_owned()
}

fn is_apps(api_version: &str) -> bool {
    api_version == APPS
}

/// A field of an object, and its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FieldValue {
    /// The path of the field: names with dots between them; `[name=app]` for the element of a list whose field `name` is
    /// app, and `["example.com/team"]` for a name with dots or slashes. For example
    /// `spec.template.spec.containers[name=app].image`. Not apiVersion, kind or status, and of metadata single labels and
    /// annotations only. At most 512 characters.
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = Rule::new(r#"self.matches('^[A-Za-z$_][A-Za-z0-9$_-]*([.][A-Za-z$_][A-Za-z0-9$_-]*|\\[[A-Za-z][A-Za-z0-9]*=[^]=\"]+\\]|\\[\"[^]\"]+\"\\])*$')"#).message("path must be as in spec.template.spec.containers[name=app].image, or metadata.annotations[\"example.com/team\"]").reason(Reason::FieldValueInvalid))]
    #[x_kube(validation = Rule::new(r"!self.matches('^(apiVersion|kind|status|metadata)([.]|\\[|$)') || self.matches('^metadata[.](labels|annotations)[.\\[][^.\\[]')").message("path must not be of apiVersion, kind or status, and of metadata only a single label or annotation").reason(Reason::FieldValueForbidden))]
    pub path: String,
    /// The value: anything but null. A map or a list replaces the whole of what is there.
    #[schemars(schema_with = "value_schema")]
    pub value: Value,
}

fn value_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"x-kubernetes-preserve-unknown-fields": true})
}

/// The field and its value as text: "spec.source.targetRevision=v1.4.2".
impl fmt::Display for FieldValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Value::String(text) => write!(f, "{}={text}", self.path),
            value => write!(f, "{}={value}", self.path),
        }
    }
}

/// One step of a path into an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathStep {
    /// The step to the field of this name.
    Field(String),
    /// The step to the element of a list whose field of this name has this value.
    Element(String, Value),
}

impl FieldValue {
    /// The steps of the path; none where it can't be read.
    pub fn steps(&self) -> Option<Vec<PathStep>> {
        let mut steps = Vec::new();
        let mut rest = self.path.as_str();
        while !rest.is_empty() {
            if let Some(bracket) = rest.strip_prefix('[').filter(|_| !steps.is_empty()) {
                let (step, after) = if let Some(quoted) = bracket.strip_prefix('"') {
                    let (name, after) = quoted.split_once("\"]")?;
                    (PathStep::Field(name.to_owned()), after)
                } else {
                    let (element, after) = bracket.split_once(']')?;
                    let (key, value) = element.split_once('=')?;
                    (PathStep::Element(key.to_owned(), key_value(value)), after)
                };
                steps.push(step);
                rest = after;
                continue;
            }
            let name = if steps.is_empty() { rest } else { rest.strip_prefix('.')? };
            let end = name.find(['.', '[']).unwrap_or(name.len());
            steps.push(PathStep::Field(name[..end].to_owned()));
            rest = &name[end..];
        }
        let is_named = |step: &PathStep| match step {
            PathStep::Field(name) => !name.is_empty() && !name.contains([']', '"', '=']),
            PathStep::Element(key, value) => !key.is_empty() && value != "",
        };
        (!steps.is_empty() && steps.iter().all(is_named)).then_some(steps)
    }

    /// The container whose image the field is, if it is one.
    fn container(&self) -> Option<&str> {
        let name = self.path.strip_prefix(IMAGE.0)?.strip_suffix(IMAGE.1)?;
        (self.value.is_string() && !name.contains(']')).then_some(name)
    }

    fn image((container, image): (&String, &String)) -> Self {
        let (before, after) = IMAGE;
        Self { path: format!("{before}{container}{after}"), value: image.clone().into() }
    }
}

/// The value of a key in a path: ports are numbers.
fn key_value(text: &str) -> Value {
    text.parse::<i64>().map_or_else(|_| text.into(), Value::from)
}

/// The record of a payload of single fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FieldsPayload {
    /// The object, which exists in each member; or on the hub, for each member.
    pub object: ObjectRef,
    /// The place of the objects.
    #[serde(default, skip_serializing_if = "Location::is_member")]
    pub location: Location,
    /// The fields and their values, by path.
    pub set: Vec<FieldValue>,
    /// The way to treat a member without the object.
    #[serde(default, skip_serializing_if = "IfMissing::is_hold")]
    pub if_missing: IfMissing,
}

impl Workload {
    /// The reference to the object.
    pub fn object(&self) -> ObjectRef {
        ObjectRef {
            api_version: self.api_version.clone(),
            kind: self.kind.clone(),
            namespace: self.namespace.clone(),
            name: self.name.clone(),
        }
    }

    /// The payload: images of a workload of Kubernetes itself, or single fields.
    pub fn content(&self) -> Content {
        let Self { namespace, name, location, images, set, if_missing, .. } = self.clone();
        let is_plain = is_apps(&self.api_version) && set.is_empty() && location.is_member();
        let kind = WorkloadKind::named(&self.kind).filter(|_| is_plain);
        if let Some(kind) = kind {
            return Content::Images(WorkloadPayload { kind, namespace, name, images, if_missing });
        }
        let mut set: Vec<FieldValue> = images.iter().map(FieldValue::image).chain(set).collect();
        set.sort_by(|one, other| one.path.cmp(&other.path));
        Content::Fields(FieldsPayload { object: self.object(), location, set, if_missing })
    }
}

impl FieldsPayload {
    /// The fields with these images instead of their own.
    pub(crate) fn with_images(mut set: Vec<FieldValue>, images: &BTreeMap<String, String>) -> Vec<FieldValue> {
        for image in images.iter().map(FieldValue::image) {
            match set.iter_mut().find(|field| field.path == image.path) {
                Some(field) => *field = image,
                None => set.push(image),
            }
        }
        set
    }

    /// The images and the other fields, as a person writes them into a rollout.
    pub fn written(&self) -> (BTreeMap<String, String>, Vec<FieldValue>) {
        let (images, set): (Vec<_>, Vec<_>) = self.set.iter().cloned().partition(|field| field.container().is_some());
        let image = |field: &FieldValue| Some((field.container()?.to_owned(), field.value.as_str()?.to_owned()));
        (images.iter().filter_map(image).collect(), set)
    }
}

/// The fields as text: "spec.source.targetRevision=v1.4.2, spec.source.path=shop".
impl fmt::Display for FieldsPayload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.set.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
    }
}

/// The fields of one object that a member sets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AssignedFields {
    /// The object, which has to exist.
    pub object: ObjectRef,
    /// The fields and their values. An assignment with the intent Return ignores them.
    #[schemars(length(max = 48))]
    pub set: Vec<FieldValue>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Payload, Revision};

    fn steps(path: &str) -> Option<String> {
        let text = |step: &PathStep| match step {
            PathStep::Field(name) => name.clone(),
            PathStep::Element(key, value) => format!("{key}:{value}"),
        };
        let field = FieldValue { path: path.to_owned(), value: Value::Null };
        Some(field.steps()?.iter().map(text).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_path_leads_through_fields_elements_and_names_with_dots() {
        for (path, expected) in [
            ("spec.source.targetRevision", "spec source targetRevision"),
            ("spec.template.spec.containers[name=app].image", "spec template spec containers name:\"app\" image"),
            ("spec.ports[port=80].targetPort", "spec ports port:80 targetPort"),
            (r#"metadata.annotations["example.com/team"]"#, "metadata annotations example.com/team"),
        ] {
            assert_eq!(steps(path).as_deref(), Some(expected), "{path}");
        }
        for path in ["", ".spec", "spec.", "spec..a", "[name=a]", "spec[", "spec[a]", "spec[=a]", "spec[a=]", "spec]"] {
            assert_eq!(steps(path), None, "{path}");
        }
    }

    fn workload(text: &str) -> Workload {
        crate::yaml::from_str(text).unwrap()
    }

    #[test]
    fn semantics_02_images_of_other_kinds_are_fields_and_come_back_as_images() {
        let kruise = "apiVersion: apps.kruise.io/v1alpha1, kind: CloneSet, namespace: shop, name: checkout";
        let both =
            workload(&format!("{{{kruise}, images: {{app: 'shop:v2'}}, set: [{{path: spec.replicas, value: 3}}]}}"));
        let payload = Payload::from(both.content());
        let fields = payload.fields().unwrap();
        assert_eq!(fields.to_string(), "spec.replicas=3, spec.template.spec.containers[name=app].image=shop:v2");
        assert_eq!(fields.written(), (both.images.clone(), both.set.clone()));
        // However they are written.
        let alone = workload(&format!(
            "{{{kruise}, set: [{{path: 'spec.template.spec.containers[name=app].image', value: 'shop:v2'}}, {{path: spec.replicas, value: 3}}]}}"
        ));
        let revision = |workload: &Workload| Revision::of(&Payload::from(workload.content()));
        assert_eq!(revision(&both), revision(&alone));
        let own = workload("{kind: Deployment, namespace: shop, name: checkout, images: {app: 'shop:v2'}}");
        assert!(matches!(own.content(), Content::Images(_)));
        let json = serde_json::to_value(Payload::from(both.content())).unwrap();
        assert_eq!(serde_json::from_value::<Payload>(json).unwrap(), Payload::from(both.content()));
    }

    #[test]
    fn a_value_is_told_as_it_is() {
        let field = |value: Value| FieldValue { path: "spec.a".to_owned(), value }.to_string();
        assert_eq!((field(json!("x")), field(json!([1]))), ("spec.a=x".to_owned(), "spec.a=[1]".to_owned()));
    }
}
