//! Syncs `MemberCluster` objects and their kubeconfig Secrets with an inventory.
//!
//! The owner of a member is written once, when the member is created. A member that is removed from the inventory is
//! cordoned under a separate field manager, so that a user's own cordon survives when the member returns. Workloads are
//! never deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use crds::{KUBECONFIG_KEY, KUBECONFIG_LABEL, MemberCluster, REMOTE_AGENT_NAMESPACE};
use futures::{StreamExt as _, stream};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ObjectReference, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::core::ApiResource;
use kube::{Api, Client, Resource as _};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::events::{Reason, Reporter, Warning, bound_message};
use super::plan::{
    Action, CONFLICT_CONDITION, Claim, ExistingMember, LISTED_CONDITION, MemberPlan, conflict_message, plan_sync,
};
use super::{ConnectionMethod, INVENTORY_LABEL, Listing, ORIGIN_ANNOTATION, Owner, secret_name};
use crate::cluster::{Error, call};
use crate::common::clock::now;
use crate::common::logging::with_causes;

/// The field managers for a member's spec and labels, and for the cordon of a removed member.
const MANAGER: &str = "cluster-inventory";
const CORDON_MANAGER: &str = "cluster-inventory-cordon";
/// The number of members that are synced at once, so that a write that times out does not delay the other members.
const CONCURRENT_MEMBERS: usize = 8;
/// The interval at which an unchanged Secret is written again. The importer cannot read or watch its Secrets, so this
/// is how it restores one that was deleted or edited.
const SECRET_REFRESH_INTERVAL: Duration = Duration::from_mins(5);

/// The reason why a member was not synced.
#[derive(Debug, thiserror::Error)]
enum SyncError {
    #[error(transparent)]
    Request(#[from] Error),
    #[error("the member was replaced or handed over during the sync")]
    OwnerChanged,
    #[error("the name of the kubeconfig Secret is in use")]
    SecretInUse(#[source] Error),
}

/// Syncs the members of one inventory to the hub.
pub struct InventorySyncer {
    inventory: String,
    hub_member: Option<String>,
    members: Api<DynamicObject>,
    secrets: Api<Secret>,
    /// The hash of the last kubeconfig written for each member UID, and the time of the write.
    written_kubeconfigs: Mutex<BTreeMap<String, ([u8; 32], Instant)>>,
    reporter: Reporter,
}

impl InventorySyncer {
    /// Creates a syncer for the named inventory. The syncer never creates the member `hub_member`.
    pub fn new(hub_kube_client: &Client, inventory: &str, hub_member: Option<String>) -> Self {
        Self {
            inventory: inventory.to_owned(),
            hub_member,
            members: Api::all_with(hub_kube_client.clone(), &ApiResource::erase::<MemberCluster>(&())),
            secrets: Api::namespaced(hub_kube_client.clone(), REMOTE_AGENT_NAMESPACE),
            written_kubeconfigs: Mutex::default(),
            reporter: Reporter::new(hub_kube_client, inventory),
        }
    }

    /// Syncs the listing to the hub and reports all problems. A failure for one member does not block the others.
    /// Returns false if a request failed, in which case the caller should sync again soon.
    pub async fn sync(&mut self, listing: &Listing) -> bool {
        let members = match self.list_members().await {
            Ok(members) => members,
            Err(error) => {
                tracing::warn!(inventory = self.inventory, error = with_causes(&error), "failed to sync inventory");
                return false;
            }
        };
        self.written_kubeconfigs.lock().retain(|_, (_, at)| at.elapsed() < SECRET_REFRESH_INTERVAL);
        let plan = plan_sync(&self.inventory, self.hub_member.as_deref(), &members, listing);
        let syncs: Vec<_> = plan.members.iter().map(|(name, plan)| self.sync_member(name, plan)).collect();
        let outcomes: Vec<MemberSyncOutcome> = stream::iter(syncs).buffer_unordered(CONCURRENT_MEMBERS).collect().await;
        let is_complete = outcomes.iter().all(|outcome| !outcome.needs_retry);
        let warnings: Vec<_> = outcomes.into_iter().flat_map(|outcome| outcome.warnings).chain(plan.warnings).collect();
        self.reporter.report(&warnings).await;
        is_complete
    }

    /// Returns all members on the hub.
    pub(crate) async fn list_members(&self) -> Result<Vec<ExistingMember>, Error> {
        let list = call("list MemberClusters", self.members.list(&ListParams::default())).await?;
        Ok(list.items.iter().map(ExistingMember::from_object).collect())
    }

    /// Records that the object of one of this inventory's members has moved.
    pub(crate) async fn change_origin(&self, member: &ExistingMember, origin: &str) -> Result<(), Error> {
        let patch = Patch::Merge(json!({"metadata": {"uid": member.uid, "annotations": {ORIGIN_ANNOTATION: origin}}}));
        let parameters = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        call("update a member's origin", self.members.patch(&member.name, &parameters, &patch)).await.map(drop)
    }

    async fn sync_member(&self, name: &str, plan: &MemberPlan<'_>) -> MemberSyncOutcome {
        let mut outcome = MemberSyncOutcome::default();
        let created;
        let (member, result) = match plan.action {
            Action::Create(claim) => match self.create_member(claim).await {
                Ok(member) => {
                    created = member;
                    (&created, self.import_member(&created, claim).await)
                }
                // Another inventory was faster. The next sync reports the conflict.
                Err(error) if error.is_conflict() => return MemberSyncOutcome { needs_retry: true, ..outcome },
                Err(error) => {
                    outcome.fail(name, claim.entry.source.clone(), &error);
                    return outcome;
                }
            },
            Action::Import(member, claim) => (member, self.import_member(member, claim).await),
            Action::Cordon(member, origin) => (member, self.cordon_member(member, origin).await),
            Action::Keep(member) => (member, Ok(())),
        };
        match result {
            Ok(()) => {}
            Err(SyncError::OwnerChanged) => return MemberSyncOutcome { needs_retry: true, ..outcome },
            Err(SyncError::SecretInUse(error)) => {
                let message = secret_conflict_message(name, &error);
                outcome.warnings.push(Warning::new(Reason::NameConflict, Some(member.reference()), &message));
            }
            Err(SyncError::Request(error)) => outcome.fail(name, Some(member.reference()), &error),
        }
        for rival in &plan.rivals {
            let message = conflict_message(member, &self.owner(rival.origin));
            let regarding = rival.entry.source.clone().unwrap_or_else(|| member.reference());
            outcome.warnings.push(Warning::new(Reason::NameConflict, Some(regarding), &message));
        }
        let conflict = outcome.warnings.iter().find(|warning| warning.reason == Reason::NameConflict);
        if let Err(error) = self.set_conflict_condition(member, conflict.map(|warning| &warning.message)).await {
            outcome.fail(name, Some(member.reference()), &error);
        }
        outcome
    }

    fn owner(&self, origin: &str) -> Owner {
        Owner { inventory: self.inventory.clone(), origin: origin.to_owned() }
    }

    /// Claims a name by creating a member that has only its owner. The API server lets exactly one claim succeed.
    async fn create_member(&self, claim: Claim<'_>) -> Result<ExistingMember, Error> {
        let mut object = DynamicObject::new(&claim.cluster.name, &ApiResource::erase::<MemberCluster>(&()));
        object.metadata.labels = Some([(INVENTORY_LABEL.to_owned(), self.inventory.clone())].into());
        object.metadata.annotations = Some([(ORIGIN_ANNOTATION.to_owned(), claim.origin.to_owned())].into());
        object.data = json!({"spec": {}});
        let created = call("create a MemberCluster", self.members.create(&post_parameters(), &object)).await?;
        tracing::info!(member = claim.cluster.name, origin = claim.origin, "created a member from the inventory");
        Ok(ExistingMember::from_object(&created))
    }

    /// Writes the Secret and then the member, so that the member never refers to a Secret that is not its own.
    async fn import_member(&self, member: &ExistingMember, claim: Claim<'_>) -> Result<(), SyncError> {
        let Claim { origin, cluster, .. } = claim;
        let connection = member.desired_connection(&cluster.connection);
        let message = format!("Imported from {origin}");
        // The message names the origin, so a handover always causes a write.
        let is_current = member.conditions.get(LISTED_CONDITION) == Some(&(true, bound_message(&message)))
            && member.connection == connection
            && !member.managers.contains(CORDON_MANAGER)
            && cluster.labels.iter().all(|(key, value)| member.labels.get(key) == Some(value));
        let kubeconfig = match &cluster.connection {
            ConnectionMethod::Kubeconfig(text) if !(is_current && self.was_written(member, text)) => Some(text),
            _ => None,
        };
        if is_current && kubeconfig.is_none() {
            return Ok(());
        }
        self.confirm_owner(member).await?;
        if let Some(kubeconfig) = kubeconfig {
            self.write_secret(member, kubeconfig).await?;
        }
        if is_current {
            return Ok(());
        }
        if member.connection != connection {
            // Unlike an apply, a merge patch also removes the fields that a previous owner set.
            let kubeconfig = connection
                .kubeconfig
                .map(|source| json!({"secretRef": {"name": source.secret_ref.name, "key": source.secret_ref.key}}));
            let patch = Patch::Merge(json!({"metadata": {"uid": member.uid}, "spec": {"connection": {
                "type": connection.connection_type, "kubeconfig": kubeconfig, "endpoint": connection.endpoint,
            }}}));
            let parameters = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
            call("update a member's connection", self.members.patch(&member.name, &parameters, &patch)).await?;
        }
        let mut body = apply_body(member);
        body["metadata"]["labels"] = json!(cluster.labels);
        self.apply(member, body, MANAGER).await?;
        if member.managers.contains(CORDON_MANAGER) {
            // Release only this manager's cordon. A cordon by another field manager remains.
            self.apply(member, apply_body(member), CORDON_MANAGER).await?;
        }
        Ok(self.apply_condition(member, Some(condition(LISTED_CONDITION, "True", "Found", &message)), MANAGER).await?)
    }

    async fn cordon_member(&self, member: &ExistingMember, origin: &str) -> Result<(), SyncError> {
        if matches!(member.conditions.get(LISTED_CONDITION), Some((false, _))) {
            return Ok(());
        }
        self.confirm_owner(member).await?;
        let mut body = apply_body(member);
        body["spec"] = json!({"cordoned": true});
        self.apply(member, body, CORDON_MANAGER).await?;
        tracing::warn!(member = member.name, origin, "cordoned a member that was removed from the inventory");
        let message = format!(
            "{origin} no longer exists or has another name. The cluster is cordoned and its workloads are unchanged. To remove it, run: {}",
            crds::command!("kubectl delete membercluster {name}", name = member.name)
        );
        Ok(self
            .apply_condition(member, Some(condition(LISTED_CONDITION, "False", "Removed", &message)), MANAGER)
            .await?)
    }

    /// Checks that a member still has the owner that it had at the start of the sync, which can be many seconds ago.
    async fn confirm_owner(&self, member: &ExistingMember) -> Result<(), SyncError> {
        let current = call("read a MemberCluster", self.members.get_opt(&member.name)).await?;
        let current = current.as_ref().map(ExistingMember::from_object);
        let is_same = current.is_some_and(|current| current.uid == member.uid && current.owner == member.owner);
        if is_same { Ok(()) } else { Err(SyncError::OwnerChanged) }
    }

    /// Sets the `NameConflict` condition, or removes it if `message` is `None`. The condition of another inventory is
    /// left in place, so that two inventories do not overwrite each other forever.
    async fn set_conflict_condition(&self, member: &ExistingMember, message: Option<&String>) -> Result<(), Error> {
        let manager = format!("{MANAGER}-conflict-{}", self.inventory);
        let current = member.conditions.get(CONFLICT_CONDITION).map(|(_, message)| message);
        if current == message || (current.is_some() && !member.managers.contains(&manager)) {
            return Ok(());
        }
        let condition = message.map(|message| condition(CONFLICT_CONDITION, "True", CONFLICT_CONDITION, message));
        self.apply_condition(member, condition, &manager).await
    }

    async fn apply(&self, member: &ExistingMember, body: Value, manager: &str) -> Result<(), Error> {
        let parameters = PatchParams::apply(manager).force();
        let patch = Patch::Apply(body);
        call("apply a MemberCluster", self.members.patch(&member.name, &parameters, &patch)).await.map(drop)
    }

    /// Sets the only condition of a field manager, or removes it.
    async fn apply_condition(
        &self,
        member: &ExistingMember,
        condition: Option<Value>,
        manager: &str,
    ) -> Result<(), Error> {
        let mut body = apply_body(member);
        if let Some(condition) = condition {
            body["status"] = json!({"conditions": [condition]});
        }
        let parameters = PatchParams::apply(manager).force();
        let patch = Patch::Apply(body);
        let request = self.members.patch_status(&member.name, &parameters, &patch);
        call("update a member's condition", request).await.map(drop)
    }

    fn was_written(&self, member: &ExistingMember, kubeconfig: &str) -> bool {
        let hash: [u8; 32] = Sha256::digest(kubeconfig).into();
        self.written_kubeconfigs.lock().get(&member.uid).is_some_and(|(written, _)| *written == hash)
    }

    /// Replaces or creates a member's kubeconfig Secret.
    ///
    /// The importer has no permission to read or patch Secrets here. The chart's admission policy rejects the
    /// replacement of a Secret that lacks [`INVENTORY_LABEL`].
    async fn write_secret(&self, member: &ExistingMember, kubeconfig: &str) -> Result<(), SyncError> {
        self.written_kubeconfigs.lock().remove(&member.uid);
        let name = secret_name(&member.name);
        let parameters = post_parameters();
        let secret = build_secret(&self.inventory, member, kubeconfig);
        match call("update a kubeconfig Secret", self.secrets.replace(&name, &parameters, &secret)).await {
            // The creation distinguishes a Secret that belongs to something else from a rejection of all writes.
            Err(rejected) if rejected.rejection().is_some() => {
                match call("create a kubeconfig Secret", self.secrets.create(&parameters, &secret)).await {
                    Err(error) if error.is_conflict() && !rejected.is_not_found() => {
                        return Err(SyncError::SecretInUse(rejected));
                    }
                    created => drop(created?),
                }
            }
            replaced => drop(replaced?),
        }
        let written = (Sha256::digest(kubeconfig).into(), Instant::now());
        self.written_kubeconfigs.lock().insert(member.uid.clone(), written);
        Ok(())
    }
}

/// The result of syncing one member.
#[derive(Default)]
struct MemberSyncOutcome {
    warnings: Vec<Warning>,
    needs_retry: bool,
}

impl MemberSyncOutcome {
    fn fail(&mut self, member: &str, regarding: Option<ObjectReference>, error: &Error) {
        let message = format!("Member {member} is not in sync with its inventory: {}", with_causes(error));
        self.warnings.push(Warning::new(Reason::SyncFailed, regarding, &message));
        self.needs_retry = true;
    }
}

fn secret_conflict_message(member: &str, error: &Error) -> String {
    let name = secret_name(member);
    format!(
        "Secret {REMOTE_AGENT_NAMESPACE}/{name} already exists and cannot be replaced ({error}). If no other member uses the Secret, delete it: {}",
        crds::command!("kubectl -n {REMOTE_AGENT_NAMESPACE} delete secret {name}", REMOTE_AGENT_NAMESPACE, name)
    )
}

/// Builds a member's kubeconfig Secret, which is garbage collected with the `MemberCluster`.
fn build_secret(inventory: &str, member: &ExistingMember, kubeconfig: &str) -> Secret {
    let owner = OwnerReference {
        api_version: MemberCluster::api_version(&()).into_owned(),
        kind: MemberCluster::kind(&()).into_owned(),
        name: member.name.clone(),
        uid: member.uid.clone(),
        ..OwnerReference::default()
    };
    let labels = [(KUBECONFIG_LABEL, "true"), (INVENTORY_LABEL, inventory)];
    Secret {
        metadata: ObjectMeta {
            name: Some(secret_name(&member.name)),
            labels: Some(labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
            owner_references: Some(vec![owner]),
            ..ObjectMeta::default()
        },
        data: Some([(KUBECONFIG_KEY.to_owned(), ByteString(kubeconfig.as_bytes().to_vec()))].into()),
        ..Secret::default()
    }
}

fn post_parameters() -> PostParams {
    PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() }
}

fn condition(kind: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({
        "type": kind, "status": status, "reason": reason,
        "message": bound_message(message), "lastTransitionTime": now(),
    })
}

/// Returns an apply body that sets no fields. The UID prevents the apply from recreating a deleted member.
fn apply_body(member: &ExistingMember) -> Value {
    let mut body = empty_apply_body(&member.name);
    body["metadata"]["uid"] = json!(member.uid);
    body
}

/// Returns a server-side apply body that identifies a `MemberCluster` and sets no fields.
pub(crate) fn empty_apply_body(name: &str) -> Value {
    json!({
        "apiVersion": MemberCluster::api_version(&()),
        "kind": MemberCluster::kind(&()),
        "metadata": {"name": name},
    })
}
