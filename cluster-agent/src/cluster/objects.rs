//! Reads, applies, patches and deletes single objects of any kind.

use std::collections::BTreeSet;

use crds::{ObjectRef, ROLLOUT_LABEL, is_dns_label, is_dns_part};
use kube::api::{
    DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions, PropagationPolicy, ValidationDirective,
};
use kube::{Api, Client};
use serde_json::{Value, json};

use super::discovery::Kind;
use super::response_cache::{self, Key};
pub use super::write_mode::WriteMode;
use crate::cluster::{self, Error, call, watch_scopes};

/// The maximum length of an object reference. A group and a name have up to 253 bytes each, a version and a kind 63.
const MAX_REFERENCE_BYTES: usize = 1_024;

/// Options for a server-side apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyOptions {
    /// True to force conflicts with other field managers.
    pub force: bool,
    /// Whether the result is stored.
    pub mode: WriteMode,
}

/// Returns the API for this kind in the object's namespace.
fn api(client: &Client, object: &ObjectRef, kind: &Kind) -> Api<DynamicObject> {
    cluster::api(client, &kind.resource, &object.namespace)
}

fn to_json(mut object: DynamicObject) -> Value {
    // The content can be large, so it is moved. Serializing cannot fail: the object was parsed from JSON.
    let mut value = std::mem::replace(&mut object.data, json!({}));
    if let (Some(fields), Ok(Value::Object(header))) = (value.as_object_mut(), serde_json::to_value(object)) {
        fields.extend(header);
    }
    value
}

/// Reads an object. Returns `None` if it does not exist, and for a Secret, which is never read.
///
/// This is a quorum read, unless a pass that cannot write finds the object in the [`response_cache`].
pub async fn read(client: &Client, object: &ObjectRef, kind: &Kind) -> Result<Option<Value>, Error> {
    if object.is_secret() {
        return Ok(None);
    }
    let mut found = recall(object, kind);
    if found.is_none() {
        response_cache::forget(&cache_key(object));
        let response = call("read an object", api(client, object, kind).get_opt(&object.name)).await;
        let response = response.inspect_err(|_| watch_scopes::mark_unwatched())?;
        found = response.map(to_json).inspect(|live| remember(object, live));
    }
    let version = found.as_ref().and_then(|live| live["metadata"]["resourceVersion"].as_str());
    watch_scopes::record_read(&kind.resource, &object.namespace, &object.name, version);
    Ok(found)
}

fn cache_key(object: &ObjectRef) -> Key {
    Key::Object(format!("{} {object}", object.group()))
}

/// Returns the object as the previous pass has read or written it, if that is the version that the watch has last shown.
fn recall(object: &ObjectRef, kind: &Kind) -> Option<Value> {
    let live: Value = response_cache::recall(&cache_key(object))?;
    let version = live["metadata"]["resourceVersion"].as_str()?;
    let is_current = live["apiVersion"] == object.api_version
        && watch_scopes::is_last_shown(&kind.resource, &object.namespace, &object.name, version);
    is_current.then_some(live)
}

/// Keeps an object for the next pass, unless it has a status or may get one. A watch can be silent, so it never vouches for
/// health. Every custom resource has a generation.
fn remember(object: &ObjectRef, live: &Value) {
    if is_blank(&live["status"]) && live["metadata"]["generation"].is_null() {
        response_cache::remember(cache_key(object), live);
    }
}

/// Returns true if a value has nothing but empty objects, like the status of a Service without a load balancer.
fn is_blank(value: &Value) -> bool {
    value.as_object().map_or_else(|| value.is_null(), |fields| fields.values().all(is_blank))
}

/// Sends a write or its dry run, and returns the resulting object.
async fn write(
    object: &ObjectRef,
    mode: WriteMode,
    request: impl Future<Output = Result<DynamicObject, Error>>,
) -> Result<Value, Error> {
    if mode.is_dry_run() {
        return request.await.map(to_json);
    }
    response_cache::forget(&cache_key(object));
    request.await.map(to_json).inspect(|written| remember(object, written))
}

/// Applies a [`body`] as this field manager and returns the resulting object. A Secret is only created if it is
/// absent, and the result has only its name.
pub async fn apply(
    client: &Client,
    object: &ObjectRef,
    kind: &Kind,
    body: &Value,
    manager: &str,
    ApplyOptions { force, mode }: ApplyOptions,
) -> Result<Value, Error> {
    if object.is_secret() {
        return create(client, object, kind, body, manager, mode).await;
    }
    // Like kubectl, treat unknown fields as errors instead of dropping them.
    let field_validation = Some(ValidationDirective::Strict);
    let parameters = PatchParams { force, dry_run: mode.is_dry_run(), field_validation, ..PatchParams::apply(manager) };
    let api = api(client, object, kind);
    let patch = Patch::Apply(body);
    write(object, mode, cluster::call_mutation("apply an object", api.patch(&object.name, &parameters, &patch))).await
}

/// Creates an object from a [`body`] and returns the result. Unlike [`apply`], fails if the object exists,
/// unless it is a Secret.
pub async fn create(
    client: &Client,
    object: &ObjectRef,
    kind: &Kind,
    body: &Value,
    manager: &str,
    mode: WriteMode,
) -> Result<Value, Error> {
    if object.is_secret() {
        return super::secrets::create(client, body, manager, mode).await.map(|_| manifest(object, &json!({})));
    }
    let parameters = PostParams { dry_run: mode.is_dry_run(), field_manager: Some(manager.to_owned()) };
    post(client, object, kind, body, &parameters, ValidationDirective::Warn).await
}

/// Like [`create`] for an object that is not a Secret, but unknown fields are errors.
pub async fn create_strict(
    client: &Client,
    object: &ObjectRef,
    kind: &Kind,
    body: &Value,
    manager: &str,
    mode: WriteMode,
) -> Result<Value, Error> {
    let parameters = PostParams { dry_run: mode.is_dry_run(), field_manager: Some(manager.to_owned()) };
    post(client, object, kind, body, &parameters, ValidationDirective::Strict).await
}

async fn post(
    client: &Client,
    object: &ObjectRef,
    kind: &Kind,
    body: &Value,
    parameters: &PostParams,
    validation: ValidationDirective,
) -> Result<Value, Error> {
    let request = kube::core::Request::new(api(client, object, kind).resource_url());
    let created = async {
        let mut request =
            request.create(parameters, body.to_string().into_bytes()).map_err(kube::Error::BuildRequest)?;
        // `PostParams` has no field for this parameter.
        let uri = format!("{}&fieldValidation={}", request.uri(), validation.as_str()).parse::<axum::http::Uri>();
        *request.uri_mut() = uri.map_err(|error| kube::Error::HttpError(error.into()))?;
        client.request::<DynamicObject>(request).await
    };
    Ok(to_json(cluster::call_mutation("create an object", created).await?))
}

/// Patches an object from `live` to `next` and returns the result, or `None` if they are equal.
///
/// Fails if the object was replaced since it was read or, except in a dry run, modified.
///
/// Uses a JSON patch because a list can have duplicate keys, which Kubernetes stores but server-side apply rejects.
pub async fn patch_object(
    client: &Client,
    object: &ObjectRef,
    kind: &Kind,
    live: &Value,
    next: &Value,
    manager: &str,
    mode: WriteMode,
) -> Result<Option<Value>, Error> {
    let operations = patch_operations(live, next);
    if operations.is_empty() {
        return Ok(None);
    }
    let test_operation = |field: &str| {
        let path = format!("/metadata/{field}");
        json!({"op": "test", "path": path, "value": live.pointer(&path)})
    };
    // A dry run only validates the change, so concurrent modifications are irrelevant.
    let fields: &[&str] = if mode.is_dry_run() { &["uid"] } else { &["uid", "resourceVersion"] };
    let patch: Vec<Value> = fields.iter().map(|field| test_operation(field)).chain(operations).collect();
    // Cannot fail: all operations were built here and are valid.
    let patch = Patch::<Value>::Json(serde_json::from_value(Value::Array(patch)).unwrap_or_default());
    let parameters =
        PatchParams { dry_run: mode.is_dry_run(), field_manager: Some(manager.to_owned()), ..PatchParams::default() };
    let api = api(client, object, kind);
    let patched = api.patch(&object.name, &parameters, &patch);
    write(object, mode, cluster::call_mutation("patch an object", patched)).await.map(Some).map_err(map_patch_conflict)
}

/// Converts a failed JSON patch to a conflict.
///
/// If the object was modified after it was read, the API server reports the patch as invalid without naming the failed
/// operation.
fn map_patch_conflict(error: Error) -> Error {
    match error {
        Error::Status { operation: failed_operation, code: 422, message, causes }
            if message.starts_with(PATCH_FAILED_MESSAGE) =>
        {
            Error::Status {
                operation: failed_operation,
                code: 409,
                message: "the object was modified after it was read".to_owned(),
                causes,
            }
        }
        error => error,
    }
}

/// The API server's message when any JSON patch operation fails, including `test`.
const PATCH_FAILED_MESSAGE: &str = "the server rejected our request due to an error in our request";

/// Returns the JSON patch operations that turn `live` into `next`. Top-level and metadata fields that differ are
/// replaced entirely.
fn patch_operations(live: &Value, next: &Value) -> Vec<Value> {
    let mut operations = Vec::new();
    for prefix in ["", "/metadata"] {
        let [live, next] = [live, next].map(|value| value.pointer(prefix).and_then(Value::as_object));
        let names = live.into_iter().chain(next).flat_map(|fields| fields.keys()).collect::<BTreeSet<_>>();
        for name in names.into_iter().filter(|name| !prefix.is_empty() || *name != "metadata") {
            let pointer = format!("{prefix}/{}", name.replace('~', "~0").replace('/', "~1"));
            match (live.and_then(|fields| fields.get(name)), next.and_then(|fields| fields.get(name))) {
                (old, new) if old == new => {}
                (_, Some(new)) => operations.push(json!({"op": "add", "path": pointer, "value": new})),
                (_, None) => operations.push(json!({"op": "remove", "path": pointer})),
            }
        }
    }
    operations
}

/// Deletes the object with this UID, with background propagation. Succeeds if it is already gone.
pub async fn delete(client: &Client, object: &ObjectRef, kind: &Kind, uid: &str) -> Result<(), Error> {
    delete_with(client, object, kind, uid, PropagationPolicy::Background).await
}

/// Like [`delete`], with another propagation policy.
pub async fn delete_with(
    client: &Client,
    object: &ObjectRef,
    kind: &Kind,
    uid: &str,
    propagation: PropagationPolicy,
) -> Result<(), Error> {
    response_cache::forget(&cache_key(object));
    let uid_precondition = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    let parameters = DeleteParams { propagation_policy: Some(propagation), ..DeleteParams::default() }
        .preconditions(uid_precondition);
    match cluster::call_mutation("delete an object", api(client, object, kind).delete(&object.name, &parameters)).await
    {
        // The object is gone or has been replaced by one with the same name.
        Err(error) if error.is_not_found() || error.is_conflict() => Ok(()),
        deleted => deleted.map(drop),
    }
}

/// Validates the parts of an object reference that go into the request URL.
pub fn validate_reference(object: &ObjectRef) -> Result<(), String> {
    let ObjectRef { api_version, kind, namespace, name } = object;
    let is_version = |part: &str| part.split('.').all(is_dns_part);
    let is_name = !name.is_empty() && name != "." && name != ".." && !name.contains(['/', '%', '?', '#']);

    if api_version.len() + kind.len() + name.len() > MAX_REFERENCE_BYTES {
        return Err(format!("an object's apiVersion, kind and name are longer than {MAX_REFERENCE_BYTES} bytes"));
    }
    if !api_version.split('/').all(is_version) || api_version.split('/').count() > 2 {
        return Err(format!("{object}: invalid apiVersion '{api_version}'"));
    }
    if kind.is_empty() {
        return Err(format!("'{name}' ({api_version}) has no kind"));
    }
    if !namespace.is_empty() && !is_dns_label(namespace) {
        return Err(format!("{object}: invalid namespace '{namespace}'"));
    }
    if name.is_empty() {
        return Err(format!("{kind} ({api_version}) has no metadata.name"));
    }
    if !is_name {
        return Err(format!("{object}: invalid name '{name}'"));
    }
    Ok(())
}

/// Builds a server-side apply body from the manifest, the rollout label and, if the object exists, `uid` and
/// `resourceVersion` preconditions.
pub fn body(manifest: Value, rollout: &str, live: Option<&Value>) -> Value {
    let mut body = manifest;
    let Some(metadata) = body.get_mut("metadata").and_then(Value::as_object_mut) else { return body };
    if let Some(labels) = metadata.entry("labels").or_insert_with(|| json!({})).as_object_mut() {
        labels.insert(ROLLOUT_LABEL.to_owned(), rollout.into());
    }
    for field in ["uid", "resourceVersion"] {
        match live.and_then(|live| live.pointer(&format!("/metadata/{field}"))) {
            Some(live_value) => metadata.insert(field.to_owned(), live_value.clone()),
            None => metadata.remove(field),
        };
    }
    body
}

/// Builds a manifest from an object reference and a projection of its fields.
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

/// Returns true if a live object is being deleted. It exists only until its finalizers are removed and must not be
/// relied on.
pub fn is_terminating(live: &Value) -> bool {
    live.pointer("/metadata/deletionTimestamp").is_some_and(|since| !since.is_null())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::objects::{config_map, config_map_ref, object_ref, owned_config_map};

    #[test]
    fn rule_14_body_has_manifest_label_and_preconditions() {
        let mut written = config_map("a", json!({"x": "1"}));
        written["metadata"]["resourceVersion"] = "7".into();
        let mut live = owned_config_map("a", "u1", json!({}));
        live["metadata"]["resourceVersion"] = "42".into();
        let mut expected = config_map("a", json!({"x": "1"}));
        expected["metadata"]["labels"] = json!({ROLLOUT_LABEL: "checkout"});
        assert_eq!(body(written.clone(), "checkout", None), expected);
        expected["metadata"]["uid"] = "u1".into();
        expected["metadata"]["resourceVersion"] = "42".into();
        assert_eq!(body(written.clone(), "checkout", Some(&live)), expected);
    }

    #[test]
    fn rule_14_failed_patch_test_is_a_conflict() {
        let outdated = map_patch_conflict(cluster::api_error(
            422,
            "the server rejected our request due to an error in our request",
        ));
        assert!(outdated.is_conflict() && outdated.rejection().is_none());
        let invalid = map_patch_conflict(cluster::api_error(
            422,
            "Deployment.apps \"web\" is invalid: spec.selector: field is immutable",
        ));
        assert!(!invalid.is_conflict() && invalid.invalid_object().is_some());
    }

    #[test]
    fn manifest_is_built_from_reference_and_fields() {
        let fields = json!({"metadata": {"labels": {"a": "b"}}, "data": {"x": "1"}});
        let mut expected = config_map("a", json!({"x": "1"}));
        expected["metadata"]["labels"] = json!({"a": "b"});
        assert_eq!(manifest(&config_map_ref("a"), &fields), expected);
        assert_eq!(
            manifest(&config_map_ref("a"), &json!({})),
            json!({"apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "a", "namespace": "shop"}})
        );
    }

    #[test]
    fn path_traversal_in_names_is_rejected() {
        for good in [
            object_ref("v1", "ConfigMap", "shop", "kube-root-ca.crt"),
            object_ref("rbac.authorization.k8s.io/v1", "ClusterRole", "", "system:aggregate"),
        ] {
            assert_eq!(validate_reference(&good), Ok(()));
        }
        for bad in [
            object_ref("", "ConfigMap", "shop", "a"),
            object_ref("apps/v1/../x", "Deployment", "shop", "a"),
            object_ref("v1", "", "shop", "a"),
            object_ref("v1", "ConfigMap", "../x", "a"),
            object_ref("v1", "ConfigMap", "shop", ""),
            object_ref("v1", "ConfigMap", "shop", "a/b"),
            object_ref("v1", "ConfigMap", "shop", ".."),
        ] {
            assert!(validate_reference(&bad).is_err(), "{bad:?}");
        }
    }
}
