//! The two Secrets on the hub that hold the CAs.
//!
//! A new CA locks every member out. The controller therefore creates one only on its first start, or when an operator
//! asks for it with [`REPLACE_ANNOTATION`]. A replica that finds a Secret missing or damaged writes back the CAs that it
//! has in memory. A replica that has none waits.
//!
//! Every write is conditional on the version that was read, so replicas that race agree on the first write.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use crds::{CONTROLLER_MANAGER, JOIN_CONFIG_MAP, MemberCluster, RecordedEvent};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{ListParams, ObjectMeta, PostParams};
use kube::{Api, Client, Resource as _, ResourceExt as _};
use mtls::Role;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::ca_rotation::CaSet;
use crate::cache::enrollment::ENROLLMENT_ANNOTATION;
use crate::common::HUB_REQUEST_TIMEOUT;
use crate::common::event_queue::EventQueue;
use crate::common::metrics::{Metrics, SecretLabels};
use crate::config::Lifetimes;

/// Names of the CA Secrets. The chart's Role lists them.
pub(super) const REPLICA_CA_SECRET: &str = "rollout-replica-ca";
pub(super) const MEMBER_CA_SECRET: &str = "rollout-member-ca";
/// The Secret annotation that requests a new CA, with the value "true". The write that stores the new CA also removes
/// the annotation, so one request creates one CA.
pub(super) const REPLACE_ANNOTATION: &str = "rollout.example.com/replace-ca";
/// Maximum attempts to update a Secret that other replicas also write.
pub(super) const MAX_ATTEMPTS: usize = 5;
/// Number of members per list page, which bounds the size of a response.
const PAGE_SIZE: u32 = 500;

/// The channels through which the state of the CA Secrets is reported.
#[derive(Clone)]
pub(crate) struct CaReporter {
    pub metrics: Arc<Metrics>,
    pub events: EventQueue,
    /// Notified when this replica needs an operator to restore or replace a CA.
    pub ca_lost: Arc<Notify>,
}

impl CaReporter {
    /// Creates a reporter with a new metrics registry.
    pub fn new(events: EventQueue) -> Self {
        Self { metrics: Arc::new(Metrics::new()), events, ca_lost: Arc::default() }
    }
}

/// Reads and writes the CA Secrets.
pub(crate) struct CaSecrets {
    pub client: Client,
    pub namespace: String,
    /// The data directory of the embedded store, or `None` with etcd.
    pub data_dir: Option<PathBuf>,
    pub reporter: CaReporter,
}

/// The reason why a Secret does not provide its CAs.
#[derive(Debug, thiserror::Error)]
enum Defect {
    #[error("is missing")]
    Missing,
    #[error("is empty")]
    Empty,
    #[error("is corrupt ({0})")]
    Corrupt(mtls::CaError),
    #[error("has only expired CAs")]
    Expired,
    #[error("lacks a CA that is in use")]
    Incomplete,
}

/// The reason for writing a Secret.
enum CaChange {
    Created,
    Rotated,
    Replaced,
    Restored(Defect),
}

impl CaSecrets {
    /// Returns the CAs of a role, after rotating, restoring or replacing them as needed. `in_memory` holds the CAs that
    /// this replica uses, and is empty at startup.
    pub(super) async fn sync(&self, role: Role, in_memory: &CaSet, lifetimes: &Lifetimes) -> Result<CaSet> {
        let name = if role == Role::Replica { REPLICA_CA_SECRET } else { MEMBER_CA_SECRET };
        let metrics = &self.reporter.metrics;
        let labels = SecretLabels { secret: name };
        let unusable = metrics.ca_secret_unusable.get_or_create(&labels).clone();
        // Prometheus sees the first increase only if the series starts at 0.
        metrics.ca_secret_restores.get_or_create(&labels).inc_by(0);
        for _ in 0..MAX_ATTEMPTS {
            let secret = self.read(name).await?;
            let now = SystemTime::now();
            let (mut cas, change) = match parse_secret(secret.as_ref(), now) {
                _ if secret.as_ref().is_some_and(requests_replacement) => (CaSet::default(), CaChange::Replaced),
                Ok(mut cas) => {
                    let was_incomplete = cas.overlaps(in_memory) && cas.add_lost(in_memory, now, lifetimes);
                    (cas, if was_incomplete { CaChange::Restored(Defect::Incomplete) } else { CaChange::Rotated })
                }
                Err(defect) if in_memory.is_usable(now) => (in_memory.clone(), CaChange::Restored(defect)),
                Err(Defect::Missing) => match self.find_earlier_installation().await? {
                    None => (CaSet::default(), CaChange::Created),
                    // The evidence may come from a replica that completed the first start in the meantime.
                    Some(_) if self.read(name).await?.is_some() => continue,
                    Some(evidence) => return Err(self.report_loss(name, &format!("is missing, but {evidence}"))),
                },
                Err(defect) => return Err(self.report_loss(name, &defect.to_string())),
            };
            let is_restore = matches!(change, CaChange::Restored(_));
            unusable.set(is_restore.into());
            if !cas.rotate(role, now, lifetimes)? && !is_restore {
                if !in_memory.is_empty() && !cas.overlaps(in_memory) {
                    tracing::warn!(secret = name, "the Secret has a different CA; switching to that CA");
                }
                return Ok(cas);
            }
            match timeout(HUB_REQUEST_TIMEOUT, self.write(name, secret, &cas))
                .await
                .with_context(|| self.failure(name))?
            {
                Ok(written) => {
                    unusable.set(0);
                    self.report_change(name, &written, &change);
                    return Ok(cas);
                }
                // Another replica wrote first, so use its CAs.
                Err(kube::Error::Api(status)) if status.code == 409 => {}
                Err(error) => return Err(error).with_context(|| self.failure(name)),
            }
        }
        bail!("too many conflicts while updating Secret '{}/{name}'", self.namespace)
    }

    fn api(&self) -> Api<Secret> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    fn failure(&self, name: &str) -> String {
        format!("failed to sync Secret '{}/{name}'", self.namespace)
    }

    async fn read(&self, name: &str) -> Result<Option<Secret>> {
        let response = timeout(HUB_REQUEST_TIMEOUT, self.api().get_opt(name)).await;
        response.with_context(|| self.failure(name))?.with_context(|| self.failure(name))
    }

    async fn write(&self, name: &str, existing: Option<Secret>, cas: &CaSet) -> kube::Result<Secret> {
        let parameters = PostParams { field_manager: Some(CONTROLLER_MANAGER.to_owned()), ..PostParams::default() };
        let data = Some(cas.to_secret_data());
        let Some(mut secret) = existing else {
            let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
            return self.api().create(&parameters, &Secret { metadata, data, ..Secret::default() }).await;
        };
        secret.annotations_mut().remove(REPLACE_ANNOTATION);
        self.api().replace(name, &parameters, &Secret { data, ..secret }).await
    }

    /// Returns evidence that a controller has run with CAs before. Each kind of evidence appears only after both CAs
    /// exist, so an interrupted first start leaves none.
    async fn find_earlier_installation(&self) -> Result<Option<String>> {
        if let Some(dir) = &self.data_dir
            && std::fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some())
        {
            return Ok(Some(format!("the store has data in {}", dir.display())));
        }
        let config_maps: Api<ConfigMap> = Api::namespaced(self.client.clone(), &self.namespace);
        let failure = "failed to check the hub for an earlier installation";
        let join_config = timeout(HUB_REQUEST_TIMEOUT, config_maps.get_opt(JOIN_CONFIG_MAP)).await.context(failure)?;
        if join_config.context(failure)?.is_some() {
            return Ok(Some(format!("ConfigMap '{JOIN_CONFIG_MAP}' shows that a CA existed")));
        }
        // Members are cluster-scoped, so they outlive the namespace and its volumes.
        let members: Api<MemberCluster> = Api::all(self.client.clone());
        let mut parameters = ListParams::default().limit(PAGE_SIZE);
        loop {
            let page = match timeout(HUB_REQUEST_TIMEOUT, members.list_metadata(&parameters)).await.context(failure)? {
                // The CRD is not installed yet.
                Err(kube::Error::Api(status)) if status.code == 404 => return Ok(None),
                page => page.context(failure)?,
            };
            if let Some(member) = page.items.iter().find(|member| was_managed(&member.metadata)) {
                return Ok(Some(format!("MemberCluster '{}' belongs to an earlier installation", member.name_any())));
            }
            let Some(token) = page.metadata.continue_.filter(|token| !token.is_empty()) else { return Ok(None) };
            parameters = parameters.continue_token(&token);
        }
    }

    /// Raises the alert for a CA that this replica cannot restore, and returns the error to log.
    fn report_loss(&self, name: &'static str, problem: &str) -> anyhow::Error {
        self.reporter.metrics.ca_secret_unusable.get_or_create(&SecretLabels { secret: name }).set(1);
        self.reporter.ca_lost.notify_one();
        let namespace = &self.namespace;
        anyhow::anyhow!(
            "CA Secret '{namespace}/{name}' {problem}. No new CA is created, because every member would be locked out. \
             Restore the Secret from a backup. Without a backup, request a new CA with the Secret annotation \
             {REPLACE_ANNOTATION}=true and enroll every cluster again. For the commands, see \"Recovering a lost CA\" in \
             docs/operations/certificates.md"
        )
    }

    fn report_change(&self, name: &'static str, secret: &Secret, change: &CaChange) {
        let (reason, message) = match change {
            CaChange::Created => return tracing::info!(secret = name, "created the first CA"),
            CaChange::Rotated => return tracing::info!(secret = name, "rotated CA"),
            CaChange::Replaced => (
                "CAReplaced",
                format!("Created a new CA as requested by {REPLACE_ANNOTATION}. Enroll every cluster again."),
            ),
            CaChange::Restored(defect) => {
                self.reporter.metrics.ca_secret_restores.get_or_create(&SecretLabels { secret: name }).inc();
                let message = format!(
                    "Restored the CA from memory because the Secret {defect}. Check the hub's audit log for the cause. \
                     To replace a CA, see docs/operations/certificates.md."
                );
                ("CARestored", message)
            }
        };
        tracing::warn!(secret = name, reason, "{message}");
        let event = RecordedEvent {
            kind: "Warning".to_owned(),
            reason: reason.to_owned(),
            message,
            ..RecordedEvent::default()
        };
        self.reporter.events.push_event(secret.object_ref(&()), event);
    }
}

fn parse_secret(secret: Option<&Secret>, now: SystemTime) -> Result<CaSet, Defect> {
    let data = secret.ok_or(Defect::Missing)?.data.as_ref().ok_or(Defect::Empty)?;
    match CaSet::from_secret_data(data).map_err(Defect::Corrupt)? {
        cas if cas.is_empty() => Err(Defect::Empty),
        // A wrong clock must not cause the CAs to be discarded.
        cas if !cas.is_usable(now) => Err(Defect::Expired),
        cas => Ok(cas),
    }
}

fn requests_replacement(secret: &Secret) -> bool {
    secret.annotations().get(REPLACE_ANNOTATION).is_some_and(|value| value == "true")
}

/// Returns true if a controller has written to the member. Objects from a backup have no managed fields, but keep the
/// annotation.
fn was_managed(member: &ObjectMeta) -> bool {
    member.annotations.as_ref().is_some_and(|annotations| annotations.contains_key(ENROLLMENT_ANNOTATION))
        || member.managed_fields.iter().flatten().any(|entry| entry.manager.as_deref() == Some(CONTROLLER_MANAGER))
}
