//! Single objects of any kind: reading, applying and deleting them. Does I/O; the body of an apply is pure.

use std::collections::BTreeSet;

use crds::{ObjectRef, ROLLOUT_LABEL, is_dns_label, is_dns_part};
use kube::api::{
    DeleteParams, DynamicObject, Patch, PatchParams, Preconditions, PropagationPolicy, ValidationDirective,
};
use kube::{Api, Client};
use serde_json::{Value, json};

use super::kinds::Kind;
use crate::cluster::{self, Error, call};

/// The way in which an object is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct How {
    /// True if fields of others are taken over.
    pub force: bool,
    /// True if the apply is only tried.
    pub dry_run: bool,
}

/// The API for objects of one kind, in the namespace of this one.
fn api(client: &Client, object: &ObjectRef, kind: &Kind) -> Api<DynamicObject> {
    cluster::api(client, &kind.resource, &object.namespace)
}

fn value(object: &DynamicObject) -> Value {
    // It came as JSON, and it goes as JSON.
    serde_json::to_value(object).unwrap_or_default()
}

/// Reads an object from a quorum; none when it does not exist.
pub async fn read(client: &Client, object: &ObjectRef, kind: &Kind) -> Result<Option<Value>, Error> {
    let found = call("read an object", api(client, object, kind).get_opt(&object.name)).await?;
    Ok(found.as_ref().map(value))
}

/// Applies a [`body`] for this field manager; returns the object as it is then, or would be.
pub async fn apply(
    client: &Client,
    (object, kind): (&ObjectRef, &Kind),
    body: &Value,
    manager: &str,
    How { force, dry_run }: How,
) -> Result<Value, Error> {
    // As kubectl does: a field that the kind doesn't have is a mistake, and not left out.
    let field_validation = Some(ValidationDirective::Strict);
    let parameters = PatchParams { force, dry_run, field_validation, ..PatchParams::apply(manager) };
    let api = api(client, object, kind);
    let applied = cluster::change("apply an object", api.patch(&object.name, &parameters, &Patch::Apply(body))).await?;
    Ok(value(&applied))
}

/// Patches an object from `live`, as it was read, to `next`; returns the object as it is then, or would be. None: there
/// is nothing to change. It fails if the object was replaced since it was read or, except in a dry run, changed.
///
/// It is a JSON patch and no server-side apply, because a list may have a key twice: Kubernetes stores that, but an
/// apply refuses it.
pub async fn change(
    client: &Client,
    (object, kind): (&ObjectRef, &Kind),
    (live, next): (&Value, &Value),
    manager: &str,
    dry_run: bool,
) -> Result<Option<Value>, Error> {
    let operations = changes(live, next);
    if operations.is_empty() {
        return Ok(None);
    }
    let exactly = |field: &str| {
        let path = format!("/metadata/{field}");
        json!({"op": "test", "path": path, "value": live.pointer(&path)})
    };
    // A dry run asks about the change alone: it is no matter what else has changed meanwhile.
    let fields: &[&str] = if dry_run { &["uid"] } else { &["uid", "resourceVersion"] };
    let patch: Vec<Value> = fields.iter().map(|field| exactly(field)).chain(operations).collect();
    // It can't fail: all elements are valid operations, made here.
    let patch = Patch::<Value>::Json(serde_json::from_value(Value::Array(patch)).unwrap_or_default());
    let parameters = PatchParams { dry_run, field_manager: Some(manager.to_owned()), ..PatchParams::default() };
    let api = api(client, object, kind);
    let patched = api.patch(&object.name, &parameters, &patch);
    let changed = cluster::change("change an object", patched).await.map_err(overtaken)?;
    Ok(Some(value(&changed)))
}

/// A JSON patch that was made for what was read, and doesn't fit what is there: somebody was faster. The API server calls
/// the patch invalid then, and doesn't say which part of it.
fn overtaken(error: Error) -> Error {
    match error {
        Error::Answer { what, code: 422, message, causes } if message.starts_with(UNFIT_PATCH) => {
            Error::Answer { what, code: 409, message: "the object has changed since it was read".to_owned(), causes }
        }
        error => error,
    }
}

/// The API server's words for a JSON patch of which an operation fails, be it a test.
const UNFIT_PATCH: &str = "the server rejected our request due to an error in our request";

/// The operations of a JSON patch that make `next` of `live`. They compare the fields of the object and those of its
/// metadata; a field that differs is replaced as a whole.
fn changes(live: &Value, next: &Value) -> Vec<Value> {
    let mut operations = Vec::new();
    for place in ["", "/metadata"] {
        let [live, next] = [live, next].map(|value| value.pointer(place).and_then(Value::as_object));
        let names = live.into_iter().chain(next).flat_map(|fields| fields.keys()).collect::<BTreeSet<_>>();
        for name in names.into_iter().filter(|name| !place.is_empty() || *name != "metadata") {
            let pointer = format!("{place}/{}", name.replace('~', "~0").replace('/', "~1"));
            match (live.and_then(|fields| fields.get(name)), next.and_then(|fields| fields.get(name))) {
                (is, to) if is == to => {}
                (_, Some(to)) => operations.push(json!({"op": "add", "path": pointer, "value": to})),
                (_, None) => operations.push(json!({"op": "remove", "path": pointer})),
            }
        }
    }
    operations
}

/// Deletes exactly the object of this uid, and what it owns in the background. One that is gone is fine.
pub async fn delete(client: &Client, object: &ObjectRef, kind: &Kind, uid: &str) -> Result<(), Error> {
    let only_this = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    let parameters =
        DeleteParams { propagation_policy: Some(PropagationPolicy::Background), ..DeleteParams::default() }
            .preconditions(only_this);
    match cluster::change("delete an object", api(client, object, kind).delete(&object.name, &parameters)).await {
        // It is gone, or another one has its name.
        Err(error) if error.is_missing() || error.is_conflict() => Ok(()),
        deleted => deleted.map(drop),
    }
}

/// Checks the names of an object, because they become parts of the request's URL. Returns the message for people about
/// what is wrong; none when all are valid.
pub fn malformed(object: &ObjectRef) -> Option<String> {
    let ObjectRef { api_version, kind, namespace, name } = object;
    let is_version = |part: &str| part.split('.').all(is_dns_part);
    let is_name = !name.is_empty() && name != "." && name != ".." && !name.contains(['/', '%']);
    match () {
        () if !api_version.split('/').all(is_version) || api_version.split('/').count() > 2 => {
            Some(format!("{object}: '{api_version}' is no apiVersion"))
        }
        () if kind.is_empty() => Some(format!("'{name}' of {api_version} needs a kind")),
        () if !namespace.is_empty() && !is_dns_label(namespace) => {
            Some(format!("{object}: '{namespace}' is no name of a namespace"))
        }
        () if name.is_empty() => Some(format!("{kind} of {api_version} needs metadata.name")),
        () if !is_name => Some(format!("{object}: '{name}' is no name")),
        () => None,
    }
}

/// The body of a server-side apply: what a person wrote, the label by which the agent finds what is the rollout's, and
/// exactly the object that was read, if there is one.
pub fn body(manifest: &Value, rollout: &str, live: Option<&Value>) -> Value {
    let mut body = manifest.clone();
    let Some(metadata) = body.get_mut("metadata").and_then(Value::as_object_mut) else { return body };
    if let Some(labels) = metadata.entry("labels").or_insert_with(|| json!({})).as_object_mut() {
        labels.insert(ROLLOUT_LABEL.to_owned(), rollout.into());
    }
    for field in ["uid", "resourceVersion"] {
        match live.and_then(|live| live.pointer(&format!("/metadata/{field}"))) {
            Some(there) => metadata.insert(field.to_owned(), there.clone()),
            None => metadata.remove(field),
        };
    }
    body
}

/// The manifest that gives an object these fields.
pub fn manifest(object: &ObjectRef, fields: &Value) -> Value {
    let mut manifest = fields.clone();
    let mut metadata = fields.get("metadata").cloned().unwrap_or_else(|| json!({}));
    metadata["name"] = object.name.clone().into();
    if !object.namespace.is_empty() {
        metadata["namespace"] = object.namespace.clone().into();
    }
    manifest["apiVersion"] = object.api_version.clone().into();
    manifest["kind"] = object.kind.clone().into();
    manifest["metadata"] = metadata;
    manifest
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{config, config_ref, ours, reference};
    use super::*;

    #[test]
    fn semantics_14_a_body_is_what_was_written_on_exactly_the_object_that_was_read() {
        let mut written = config("a", json!({"x": "1"}));
        written["metadata"]["resourceVersion"] = "7".into();
        let mut live = ours("a", "u1", json!({}));
        live["metadata"]["resourceVersion"] = "42".into();
        let mut expected = config("a", json!({"x": "1"}));
        expected["metadata"]["labels"] = json!({ROLLOUT_LABEL: "checkout"});
        assert_eq!(body(&written, "checkout", None), expected);
        expected["metadata"]["uid"] = "u1".into();
        expected["metadata"]["resourceVersion"] = "42".into();
        assert_eq!(body(&written, "checkout", Some(&live)), expected);
    }

    #[test]
    fn semantics_14_a_patch_that_no_longer_fits_means_that_somebody_was_faster() {
        let outdated =
            overtaken(cluster::api_error(422, "the server rejected our request due to an error in our request"));
        assert!(outdated.is_conflict() && outdated.refusal().is_none());
        let invalid =
            overtaken(cluster::api_error(422, "Deployment.apps \"web\" is invalid: spec.selector: field is immutable"));
        assert!(!invalid.is_conflict() && invalid.unfit().is_some());
    }

    #[test]
    fn fields_and_a_name_make_a_manifest() {
        let fields = json!({"metadata": {"labels": {"a": "b"}}, "data": {"x": "1"}});
        let mut expected = config("a", json!({"x": "1"}));
        expected["metadata"]["labels"] = json!({"a": "b"});
        assert_eq!(manifest(&config_ref("a"), &fields), expected);
        assert_eq!(
            manifest(&config_ref("a"), &json!({})),
            json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "a", "namespace": "shop"}})
        );
    }

    #[test]
    fn a_name_that_would_lead_elsewhere_is_none() {
        for good in [
            reference("v1", "ConfigMap", "shop", "kube-root-ca.crt"),
            reference("rbac.authorization.k8s.io/v1", "ClusterRole", "", "system:aggregate"),
        ] {
            assert_eq!(malformed(&good), None);
        }
        for bad in [
            reference("", "ConfigMap", "shop", "a"),
            reference("apps/v1/../x", "Deployment", "shop", "a"),
            reference("v1", "", "shop", "a"),
            reference("v1", "ConfigMap", "../x", "a"),
            reference("v1", "ConfigMap", "shop", ""),
            reference("v1", "ConfigMap", "shop", "a/b"),
            reference("v1", "ConfigMap", "shop", ".."),
        ] {
            assert!(malformed(&bad).is_some(), "{bad:?}");
        }
    }
}
