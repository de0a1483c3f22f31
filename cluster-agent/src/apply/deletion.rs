//! The one place that deletes a payload's object, for pruning, rollbacks, replacements and hooks. It refuses a deletion
//! that could lose data, whatever the plan says (rule 20).

use std::collections::BTreeSet;

use crds::ObjectRef;
use crds::deletion::{Retention, allows_data_loss, may_own_data};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use kube::api::{DynamicObject, ListParams, PropagationPolicy};
use serde::Deserialize as _;
use serde_json::Value;

use super::Applier;
use super::errors::Error;
use super::snapshot::uid;
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{self, limits, objects};

/// The maximum number of owners to read for one deletion. Each costs a request.
const MAX_OWNERS: usize = 200;
/// The usual spec fields in which a custom resource requests volumes from its operator.
const STORAGE_FIELDS: [&str; 5] = ["volume", "storage", "persistence", "volumeClaimTemplate", "volumeClaimTemplates"];

/// The direct or indirect owners of a volume claim that remain to be followed.
#[derive(serde::Serialize)]
struct ClaimOwners {
    namespace: String,
    claim: String,
    created_at: Option<Time>,
    owners: Vec<OwnerReference>,
}

impl Applier {
    /// Deletes an object, or returns why it must stay.
    pub(super) async fn delete_unless_retained(
        &self,
        assignment: &Assignment,
        object: &ObjectRef,
        kind: &Kind,
        live: &Value,
    ) -> Result<Option<Retention>, Error> {
        self.delete_with(assignment, object, kind, live, PropagationPolicy::Background).await
    }

    /// Like [`Self::delete_unless_retained`], with a propagation policy.
    pub(super) async fn delete_with(
        &self,
        assignment: &Assignment,
        object: &ObjectRef,
        kind: &Kind,
        live: &Value,
        propagation: PropagationPolicy,
    ) -> Result<Option<Retention>, Error> {
        let retention = self.find_retention(object, live).await?;
        if let Some(reason) = &retention {
            tracing::info!(rollout = assignment.spec.rollout.name, %object, %reason, "retaining object");
        } else {
            self.check_fence(assignment).await?;
            self.with_lease(objects::delete_with(&self.client, object, kind, &uid(live), propagation)).await?;
        }
        Ok(retention)
    }

    /// Returns why an object must not be deleted, if there is a reason.
    pub(super) async fn find_retention(&self, object: &ObjectRef, live: &Value) -> Result<Option<Retention>, Error> {
        let retention = Retention::of(object, live);
        if retention.is_some() || allows_data_loss(live) {
            return Ok(retention);
        }
        Ok(Box::pin(limits::hold_responses(self.find_data(object, live))).await?.map(Retention::Data))
    }

    /// Describes a volume claim that the deletion would cascade to. If the agent is in doubt, describes why, but only
    /// for a kind that may own data.
    async fn find_data(&self, object: &ObjectRef, live: &Value) -> Result<Option<String>, cluster::Error> {
        let mut claims = match self.list_claims(&object.namespace).await {
            Err(error) if error.is_forbidden() => {
                return Ok(may_own_data(object).then(|| "the agent may not list volume claims".to_owned()));
            }
            claims => claims?,
        };
        let mut doubt = describe_untracked_data(object, live, &claims);
        // Each owner is followed once, for its newest claim.
        claims.sort_by(|one, other| other.created_at.cmp(&one.created_at));
        let exists_since = Time::deserialize(&live["metadata"]["creationTimestamp"]).ok();
        let mut seen = BTreeSet::new();
        for ClaimOwners { namespace, claim, created_at, mut owners } in claims {
            while let Some(owner) = owners.pop() {
                if is_ephemeral_volume(&claim, &owner) || !seen.insert(owner.uid.clone()) {
                    continue;
                }
                if owner.uid == uid(live) {
                    return Ok(Some(format!("it owns PersistentVolumeClaim {namespace}/{claim}")));
                }
                let next = if seen.len() > MAX_OWNERS { None } else { self.read_owners(&namespace, &owner).await? };
                match next {
                    Some(next) => owners.extend(next),
                    // The object cannot have created an older claim.
                    None if created_at < exists_since => {}
                    None => doubt = Some(format!("the agent cannot read the {} that owns claim {claim}", owner.kind)),
                }
            }
        }
        if may_own_data(object) { Ok(doubt) } else { Ok(None) }
    }

    /// Lists the claims in a namespace, or in all of them for an empty name.
    async fn list_claims(&self, namespace: &str) -> Result<Vec<ClaimOwners>, cluster::Error> {
        let resource = cluster::claims::claim_resource();
        let summarize = |DynamicObject { metadata, .. }| {
            let owners = metadata.owner_references.unwrap_or_default();
            Some(ClaimOwners {
                namespace: metadata.namespace?,
                claim: metadata.name?,
                created_at: metadata.creation_timestamp,
                owners,
            })
        };
        let api = cluster::api(&self.client, &resource, namespace);
        list_mapped("list volume claims", &api, ListParams::default(), OnOversized::Fail, summarize).await
    }

    /// Returns the owners of an owner, or `None` if the agent cannot read it.
    async fn read_owners(
        &self,
        namespace: &str,
        owner: &OwnerReference,
    ) -> Result<Option<Vec<OwnerReference>>, cluster::Error> {
        let OwnerReference { api_version, kind, name, .. } = owner.clone();
        let mut object = ObjectRef { api_version, kind, namespace: namespace.to_owned(), name };
        if objects::validate_reference(&object).is_err() || object.is_secret() {
            return Ok(None);
        }
        let Some(kind) = self.kinds.find(&self.client, &object).await? else { return Ok(None) };
        if !kind.is_namespaced {
            object.namespace.clear();
        }
        let live = match limits::hold_responses(objects::read(&self.client, &object, &kind)).await {
            // A neighbor's broken conversion webhook must not block every deletion.
            Err(error) if error.is_forbidden() || error.webhook_failure().is_some() => return Ok(None),
            live => live?,
        };
        let owners = live.and_then(|live| ObjectMeta::deserialize(&live["metadata"]).ok()?.owner_references);
        Ok(Some(owners.unwrap_or_default()))
    }
}

/// Describes how an operator could delete data to which no owner reference leads.
fn describe_untracked_data(object: &ObjectRef, live: &Value, claims: &[ClaimOwners]) -> Option<String> {
    // The API server adds the finalizer `orphan` last, when a replacement keeps the pods.
    if let Some(finalizer) = live["metadata"]["finalizers"][0].as_str().filter(|name| *name != "orphan") {
        return Some(format!("its finalizer {finalizer} may delete data"));
    }
    if object.kind == "StatefulSet" {
        return None;
    }
    let field = STORAGE_FIELDS.iter().find(|field| live["spec"].get(field).is_some())?;
    let claim = &claims.iter().find(|claim| claim.owners.is_empty())?.claim;
    Some(format!("it has spec.{field}, and its operator may delete claims without an owner, such as {claim}"))
}

/// Returns true for the claim of a generic ephemeral volume, which Kubernetes names `POD-VOLUME`.
fn is_ephemeral_volume(claim: &str, owner: &OwnerReference) -> bool {
    owner.api_version == "v1" && owner.kind == "Pod" && claim.starts_with(&format!("{}-", owner.name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::objects::object_ref;

    #[test]
    fn rule_20_finalizers_and_claims_without_an_owner_raise_doubt() {
        let unowned = [ClaimOwners { namespace: "a".into(), claim: "data".into(), created_at: None, owners: vec![] }];
        for (kind, live, claims, is_doubted) in [
            ("Topic", json!({"metadata": {"finalizers": ["example.com/topic"]}}), &[][..], true),
            ("Database", json!({"spec": {"volume": {}}}), &unowned, true),
            ("Database", json!({"spec": {"volume": {}}}), &[], false),
            ("Mapping", json!({"spec": {"host": "a"}}), &unowned, false),
            ("StatefulSet", json!({"spec": {"volumeClaimTemplates": []}}), &unowned, false),
        ] {
            let object = object_ref("example.com/v1", kind, "a", "orders");
            assert_eq!(describe_untracked_data(&object, &live, claims).is_some(), is_doubted, "{kind} {live}");
        }
    }

    #[test]
    fn rule_20_claim_of_a_pod_is_data_unless_it_is_an_ephemeral_volume() {
        let pod =
            OwnerReference { api_version: "v1".into(), kind: "Pod".into(), name: "db-0".into(), ..Default::default() };
        assert!(is_ephemeral_volume("db-0-scratch", &pod));
        assert!(!is_ephemeral_volume("data-db-0", &pod));
    }
}
