//! Dry-run requests for a single object: applying over the live object, updating it, and creating it from scratch.

use crds::{Intent, ObjectRef, short_sha256};
use field_ownership::{Baseline, FieldSet};
use serde_json::Value;

use crate::apply::desired::{DesiredObject, normalize};
use crate::apply::errors::Error;
use crate::apply::ownership::takeover;
use crate::apply::{Applier, SyncContext};
use crate::cluster;
use crate::cluster::discovery::Kind;
use crate::cluster::objects::{self, ApplyOptions, WriteMode};
use crate::cluster::response_cache::{self, Key};

impl Applier {
    /// Dry-runs an apply over the live object. Forces conflicts only if the real apply would.
    pub(in crate::apply) async fn dry_run_apply(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
    ) -> Result<Value, cluster::Error> {
        self.dry_run_once(ctx, &target.object, kind, &dry_run_body(ctx, target), ctx.forces_conflicts(target)).await
    }

    /// Dry-runs an apply, unless an observation has just done so successfully, on the same version of the live object.
    async fn dry_run_once(
        &self,
        ctx: &SyncContext<'_>,
        object: &ObjectRef,
        kind: &Kind,
        body: &Value,
        force: bool,
    ) -> Result<Value, cluster::Error> {
        let version = ctx.live_objects.value(object).map(|mut live| live["metadata"]["resourceVersion"].take());
        let key = Key::DryRun(short_sha256(&format!("{force} {version:?} {body}")));
        if let Some(predicted) = response_cache::recall(&key) {
            return Ok(predicted);
        }
        let options = ApplyOptions { force, mode: WriteMode::DryRun };
        let predicted = objects::apply(&self.client, object, kind, body, &ctx.manager, options).await?;
        if ctx.assignment.spec.intent == Intent::Observe {
            response_cache::remember(key, &predicted);
        }
        Ok(predicted)
    }

    /// Like [`Self::dry_run_apply`], but always forces conflicts and always asks the API server.
    pub(in crate::apply) async fn dry_run_forced_apply(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
    ) -> Result<Value, cluster::Error> {
        let body = dry_run_body(ctx, target);
        let options = ApplyOptions { force: true, mode: WriteMode::DryRun };
        objects::apply(&self.client, &target.object, kind, &body, &ctx.manager, options).await
    }

    /// Returns what the API server would store for an update from `live` to the content, labels and annotations of `next`.
    /// Only it knows which removed fields come back, as defaults or from an admission webhook.
    ///
    /// If it rejects the update, nothing is assumed to come back, which may cost a needless pod canary.
    pub(super) async fn dry_run_update(
        &self,
        ctx: &SyncContext<'_>,
        object: &ObjectRef,
        kind: &Kind,
        live: &Value,
        mut next: Value,
    ) -> Result<Value, Error> {
        let mut metadata = live["metadata"].clone();
        for name in ["labels", "annotations"] {
            metadata[name] = next["metadata"][name].take();
        }
        next["metadata"] = metadata;
        match objects::patch_object(&self.client, object, kind, live, &next, &ctx.manager, WriteMode::DryRun).await {
            Ok(stored) => Ok(stored.unwrap_or(next)),
            // The revision may repair the webhook.
            Err(error) if is_refusal(&error) || error.webhook_failure().is_some() => Ok(next),
            Err(source) => Err(Error::Object { object: object.to_string(), source }),
        }
    }

    /// Returns the object that the manifest alone would create, including defaults, or `None` if the API server rejects
    /// a second copy. For a Pod, returns the live object.
    pub(in crate::apply) async fn dry_run_create(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
    ) -> Result<Option<Value>, Error> {
        // Each Pod gets a volume with a generated name, and no Pod field could be removed anyway.
        if target.object.kind == "Pod" {
            return Ok(ctx.live_objects.value(&target.object));
        }
        self.dry_run_copy(ctx, &target.object, kind, target.manifest.unpack()).await
    }

    /// Returns the object that all of its managed fields would create from scratch.
    ///
    /// Runs only if an unowned field would be removed. The result distinguishes defaults from fields that an admission
    /// policy added to this specific object.
    pub(super) async fn dry_run_recreate(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
        live: &Value,
        predicted_new: &Value,
    ) -> Result<Option<Value>, Error> {
        let managed_fields = FieldSet::managed_in(live);
        let mut unowned =
            FieldSet::stale_fields(live, Baseline { predicted_new, recreated: Some(live) }, &managed_fields);
        unowned.remove(&["metadata"]);
        if unowned.is_empty() {
            return Ok(None);
        }
        let manifest = normalize::normalize_manifest(&objects::manifest(&target.object, &managed_fields.project(live)));
        self.dry_run_copy(ctx, &target.object, kind, manifest).await
    }

    /// Reconstructs managed fields from the last-applied annotation, for an object whose managed fields were cleared.
    pub(super) async fn restore_managed_fields(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
        live: &Value,
    ) -> Result<Option<Value>, Error> {
        let Some(last_applied) = takeover::last_applied_if_unmanaged(live) else { return Ok(None) };
        let created =
            self.dry_run_copy(ctx, &target.object, kind, normalize::normalize_manifest(&last_applied)).await?;
        Ok(created.map(|created| takeover::with_kubectl_owner(live, &created)))
    }

    /// Dry-runs the creation of a manifest under a different name and returns the result.
    async fn dry_run_copy(
        &self,
        ctx: &SyncContext<'_>,
        object: &ObjectRef,
        kind: &Kind,
        manifest: Value,
    ) -> Result<Option<Value>, Error> {
        let mut body = objects::body(manifest, &ctx.assignment.spec.rollout.name, None);
        let (name, changed_field) =
            rename_copy(&mut body, &object.kind, &format!("dry-run-{}", short_sha256(&object.name)));
        let copy = ObjectRef { name: name.clone(), ..object.clone() };
        body["metadata"]["name"] = name.into();
        if object.kind == "Service" {
            clear_allocated_addresses(&mut body, &ctx.live_objects.value(object).unwrap_or_default()["spec"]);
        }
        match self.dry_run_once(ctx, &copy, kind, &body, true).await {
            Ok(mut predicted_new) => {
                if let Some((field, original)) = changed_field
                    && let Some(value) = predicted_new.pointer_mut(field)
                {
                    *value = original;
                }
                Ok(Some(predicted_new))
            }
            Err(error) if is_refusal(&error) => Ok(None),
            Err(source) => Err(Error::Object { object: object.to_string(), source }),
        }
    }
}

/// Returns true if the API server refused a request for its content, as opposed to being unavailable.
fn is_refusal(error: &cluster::Error) -> bool {
    error.rejection().or_else(|| error.schema_mismatch()).is_some() || error.is_conflict()
}

/// Builds the body for a dry-run apply over the live object.
fn dry_run_body(ctx: &SyncContext<'_>, target: &DesiredObject) -> Value {
    let live = ctx.live_objects.value(&target.object);
    let mut body = objects::body(target.manifest.unpack(), &ctx.assignment.spec.rollout.name, live.as_ref());
    // Concurrent changes are irrelevant to a dry run.
    if let Some(metadata) = body.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("resourceVersion");
    }
    // Until ownership is released, the rollout may own the replica count, and omitting it would remove it.
    if let Some(replicas) = live.and_then(|live| target.preserved_replicas(&live, &ctx.manager).cloned()) {
        target.replicas.set(&mut body, &replicas);
    }
    body
}

/// Returns a valid name for a second object of this kind.
///
/// For kinds whose name must match a spec field, also changes that field and returns its pointer and original value.
fn rename_copy(body: &mut Value, kind: &str, name: &str) -> (String, Option<(&'static str, Value)>) {
    let string_at =
        |body: &Value, field: &str| body.pointer(field).and_then(Value::as_str).unwrap_or_default().to_owned();
    let (field, full_name) = match kind {
        "CustomResourceDefinition" => ("/spec/names/plural", format!("{name}.{}", string_at(body, "/spec/group"))),
        "APIService" => ("/spec/group", format!("{}.{name}", string_at(body, "/spec/version"))),
        _ => return (name.to_owned(), None),
    };
    let original = body.pointer_mut(field).map(|value| std::mem::replace(value, name.into()));
    (full_name, original.map(|original| (field, original)))
}

/// Removes the IPs and node ports that the live Service holds, with the spec `live`. Any others must be available.
fn clear_allocated_addresses(service: &mut Value, live: &Value) {
    let Some(spec) = service.get_mut("spec").and_then(Value::as_object_mut) else { return };
    if spec.get("clusterIP").is_none_or(|address| address != "None" && *address == live["clusterIP"]) {
        spec.remove("clusterIP");
        spec.remove("clusterIPs");
    }
    spec.remove("healthCheckNodePort");
    for port in spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten() {
        if live["ports"].as_array().into_iter().flatten().any(|held| held["nodePort"] == port["nodePort"]) {
            port.as_object_mut().map(|port| port.remove("nodePort"));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn renamed_copy_has_valid_name() {
        let crd = json!({"spec": {"group": "example.com", "names": {"plural": "valves", "kind": "Valve"}}});
        let served = json!({"spec": {"group": "metrics.k8s.io", "version": "v1"}});
        for (kind, body, name, field) in [
            ("CustomResourceDefinition", crd, "copy-1.example.com", "/spec/names/plural"),
            ("APIService", served, "v1.copy-1", "/spec/group"),
        ] {
            let mut changed = body.clone();
            let (full_name, original) = rename_copy(&mut changed, kind, "copy-1");
            assert_eq!((full_name.as_str(), changed.pointer(field)), (name, Some(&json!("copy-1"))));
            assert_eq!(original, body.pointer(field).map(|original| (field, original.clone())));
        }
        assert_eq!(rename_copy(&mut json!({}), "ConfigMap", "copy-1"), ("copy-1".to_owned(), None));
    }
}
