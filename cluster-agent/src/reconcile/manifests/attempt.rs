//! Single dry runs: of an apply over what is there, and of one that would make the object anew. Does I/O.

use crds::{ObjectRef, short_sha256};
use serde_json::{Value, json};

use super::super::{Error, Reconciler};
use super::fields::{Anew, FieldSet};
use super::kinds::Kind;
use super::objects::{self, How};
use super::wanted::WantedObject;
use super::{Look, handover, tidy};
use crate::cluster;

impl Reconciler {
    /// Tries one object over what is there.
    pub(super) async fn attempt(
        &self,
        look: &Look<'_>,
        (target, kind): (&WantedObject, &Kind),
        force: bool,
    ) -> Result<Value, cluster::Error> {
        let live = look.lives.value(&target.object);
        let mut body = objects::body(&target.manifest, &look.assignment.spec.rollout.name, live);
        // It is no matter how often it changes meanwhile.
        if let Some(metadata) = body.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.remove("resourceVersion");
        }
        // Until it is handed over the rollout may own the number, and would take it away.
        if let Some(number) = live.and_then(|live| target.kept_replicas(live, &look.manager)) {
            target.replicas.put(&mut body, number);
        }
        let how = How { force, dry_run: true };
        objects::apply(&self.client, (&target.object, kind), &body, &look.manager, how).await
    }

    /// The object as its manifest alone would make it, defaults included; none where the API server doesn't make a
    /// second one of it. A pod is taken as it is.
    pub(super) async fn fresh(
        &self,
        look: &Look<'_>,
        (target, kind): (&WantedObject, &Kind),
    ) -> Result<Option<Value>, Error> {
        // Each pod gets a volume with a name of its own, and none of its fields could go.
        if target.object.kind == "Pod" {
            return Ok(look.lives.value(&target.object).cloned());
        }
        self.made(look, (&target.object, kind), &target.manifest).await
    }

    /// The object as all that anybody has written in it would make it anew. Only asked for where something would go that
    /// nobody has written: this tells defaults from what a policy has added to this very object.
    pub(super) async fn remade(
        &self,
        look: &Look<'_>,
        (target, kind): (&WantedObject, &Kind),
        (live, fresh): (&Value, &Value),
    ) -> Result<Option<Value>, Error> {
        let written = FieldSet::written(live);
        let mut unwritten = FieldSet::left_over(live, Anew { fresh, remade: Some(live) }, &written);
        unwritten.remove(&["metadata"]);
        if unwritten.is_empty() {
            return Ok(None);
        }
        let manifest = tidy::tidied(&objects::manifest(&target.object, &written.project(live)));
        self.made(look, (&target.object, kind), &manifest).await
    }

    /// The object with an owner for what `kubectl apply` has noted in it, if its managed fields were removed.
    pub(super) async fn owned(
        &self,
        look: &Look<'_>,
        (target, kind): (&WantedObject, &Kind),
        live: &Value,
    ) -> Result<Option<Value>, Error> {
        let Some(noted) = handover::noted(live) else { return Ok(None) };
        let made = self.made(look, (&target.object, kind), &tidy::tidied(&noted)).await?;
        Ok(made.map(|made| handover::with_owner(live, &made)))
    }

    /// The object that a manifest makes where there is none, under another name.
    async fn made(
        &self,
        look: &Look<'_>,
        (object, kind): (&ObjectRef, &Kind),
        manifest: &Value,
    ) -> Result<Option<Value>, Error> {
        let mut body = objects::body(manifest, &look.assignment.spec.rollout.name, None);
        let (name, renamed) = renamed(&mut body, &object.kind, &format!("trial-{}", short_sha256(&object.name)));
        let trial = ObjectRef { name: name.clone(), ..object.clone() };
        body["metadata"]["name"] = name.into();
        if object.kind == "Service" {
            without_addresses(&mut body);
        }
        let how = How { force: true, dry_run: true };
        match objects::apply(&self.client, (&trial, kind), &body, &look.manager, how).await {
            Ok(mut fresh) => {
                if let Some((field, was)) = renamed
                    && let Some(is) = fresh.pointer_mut(field)
                {
                    *is = was;
                }
                Ok(Some(fresh))
            }
            Err(error) if error.refusal().or_else(|| error.untyped()).is_some() || error.is_conflict() => Ok(None),
            Err(source) => Err(Error::Object { object: object.to_string(), source }),
        }
    }
}

/// The name that another object of this kind may have. That of a few kinds has to agree with a field, which is changed:
/// where it is, and what it was.
fn renamed(body: &mut Value, kind: &str, name: &str) -> (String, Option<(&'static str, Value)>) {
    let text = |body: &Value, field: &str| body.pointer(field).and_then(Value::as_str).unwrap_or_default().to_owned();
    let (field, full) = match kind {
        "CustomResourceDefinition" => ("/spec/names/plural", format!("{name}.{}", text(body, "/spec/group"))),
        "APIService" => ("/spec/group", format!("{}.{name}", text(body, "/spec/version"))),
        _ => return (name.to_owned(), None),
    };
    let was = body.pointer_mut(field).map(|value| std::mem::replace(value, name.into()));
    (full, was.map(|was| (field, was)))
}

/// Addresses and ports that one Service alone can have.
fn without_addresses(service: &mut Value) {
    let Some(spec) = service.get_mut("spec").and_then(Value::as_object_mut) else { return };
    if spec.get("clusterIP") != Some(&json!("None")) {
        spec.remove("clusterIP");
        spec.remove("clusterIPs");
    }
    spec.remove("healthCheckNodePort");
    for port in spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten() {
        port.as_object_mut().map(|port| port.remove("nodePort"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_object_of_a_kind_has_a_name_that_the_api_server_takes() {
        let definition = json!({"spec": {"group": "example.com", "names": {"plural": "valves", "kind": "Valve"}}});
        let served = json!({"spec": {"group": "metrics.k8s.io", "version": "v1"}});
        for (kind, body, name, field) in [
            ("CustomResourceDefinition", definition, "trial-1.example.com", "/spec/names/plural"),
            ("APIService", served, "v1.trial-1", "/spec/group"),
        ] {
            let mut changed = body.clone();
            let (full, was) = renamed(&mut changed, kind, "trial-1");
            assert_eq!((full.as_str(), changed.pointer(field)), (name, Some(&json!("trial-1"))));
            assert_eq!(was, body.pointer(field).map(|was| (field, was.clone())));
        }
        assert_eq!(renamed(&mut json!({}), "ConfigMap", "trial-1"), ("trial-1".to_owned(), None));
    }
}
