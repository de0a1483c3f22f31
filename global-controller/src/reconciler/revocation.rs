//! Stores revocations on the leader, and moves enrollments to restored members. See [`crate::cache::enrollment`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use crds::MemberCluster;
use kube::Api;
use kube::api::ObjectMeta;
use store::{Store, TermFence, TxnOutcome};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::HubEpochStore;
use super::hub_marker::{advance_marker, read_marker};
use crate::cache::bus::Notification;
use crate::cache::enrollment::{MemberOnHub, current_record};
use crate::cache::{Caches, mirror};
use crate::common::records::{EnrollmentRecord, HubMarker, decode, put, unchanged};
use crate::common::{HUB_REQUEST_TIMEOUT, clock, keys};

/// Retry delay for a record that could not be updated. Replicas reject the affected certificates in the meantime.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Keeps the enrollment records in the store up to date with the members on the hub.
pub(crate) struct Revoker {
    pub caches: Arc<Caches>,
    pub store: Store,
    pub hub: HubEpochStore,
    pub term_fence: TermFence,
}

impl Revoker {
    /// Runs while this replica is the leader.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.follow_members()).await;
    }

    async fn follow_members(&self) {
        let mut changes = self.caches.bus.subscribe(Notification::affects_members);
        mirror::catch_up(&self.caches.mirror, &self.store).await;
        let mut pending = self.all_members();
        loop {
            for name in std::mem::take(&mut pending) {
                let is_done = self.sync_member(&name).await.unwrap_or_else(|error| {
                    tracing::warn!(
                        member = name,
                        error = format!("{error:#}"),
                        "failed to update an enrollment; retrying"
                    );
                    false
                });
                pending.extend((!is_done).then_some(name));
            }
            let dirty = changes.next(Duration::ZERO, (!pending.is_empty()).then(|| Instant::now() + RETRY_DELAY)).await;
            pending.extend(if dirty.everything { self.all_members() } else { dirty.members });
        }
    }

    fn all_members(&self) -> BTreeSet<String> {
        let mut names: BTreeSet<_> = self.caches.hub.read().members().map(|(name, _)| name.clone()).collect();
        names.extend(self.caches.mirror.read().enrolled_members().cloned());
        names
    }

    /// Updates the record of one member. Returns false if the update must be retried.
    async fn sync_member(&self, name: &str) -> Result<bool> {
        {
            let hub = self.caches.hub.read();
            let mirror = self.caches.mirror.read();
            let stored = mirror.enrollment(name);
            let member = MemberOnHub::cached(&hub, &mirror, name);
            if current_record(stored, member, clock::now()).as_ref() == stored && !stored.is_some_and(needs_marker) {
                return Ok(true);
            }
        }
        // Another replica may have enrolled a member that this replica's cache does not show yet. Reading the record and
        // then the hub proves that the cached object is at least as new as the record.
        let key = keys::enrollment(name);
        let entry = self.store.get(&key).await?;
        let stored = entry.as_ref().and_then(|entry| decode::<EnrollmentRecord>(&key, &entry.value));
        let members: Api<MemberCluster> = Api::all(self.hub.client.clone());
        let live = timeout(HUB_REQUEST_TIMEOUT, members.get_metadata_opt(name))
            .await
            .context("request to the hub timed out")??;
        let is_before_enrollment = match stored.as_ref().and_then(|stored| stored.hub_marker.as_ref()) {
            Some(written) => {
                let found = read_marker(&self.hub).await?;
                found.uid == written.uid && found.count < written.count
            }
            None => false,
        };
        let record = {
            let hub = self.caches.hub.read();
            let mut member = MemberOnHub::cached(&hub, &self.caches.mirror.read(), name);
            member.is_hub_restored |= is_before_enrollment;
            let version = |metadata: &ObjectMeta| (metadata.uid.clone(), metadata.generation);
            if member.object.map(|cached| version(&cached.metadata)) != live.map(|live| version(&live.metadata)) {
                return Ok(false);
            }
            current_record(stored.as_ref(), member, clock::now())
        };
        let Some(mut record) = record else { return Ok(true) };
        if stored.as_ref().is_none_or(|stored| stored.member_uid != record.member_uid) {
            // The object has been restored, so the old marker must not excuse a later recreation. Advancing the marker
            // now could hide the restore from the decision loop.
            record.hub_marker = Some(HubMarker::default());
        } else if needs_marker(&record) {
            record.hub_marker = Some(advance_marker(&self.hub).await?);
        }
        if Some(&record) == stored.as_ref() {
            return Ok(true);
        }
        let precondition = unchanged(key.clone(), entry.map(|entry| entry.revision));
        let outcome = self.store.txn(Some(self.term_fence), vec![precondition], vec![put(key, &record)?]).await?;
        let TxnOutcome::Committed { .. } = outcome else { return Ok(false) };
        if let Some(cause) = record.revoked
            && stored.is_none_or(|stored| stored.revoked.is_none())
        {
            tracing::warn!(member = name, ?cause, "revoked the certificates of a member");
        }
        Ok(true)
    }
}

/// Returns true for a new enrollment. A record that was rebuilt from the annotation has no key.
fn needs_marker(record: &EnrollmentRecord) -> bool {
    record.hub_marker.is_none() && !record.key.is_empty()
}

#[cfg(test)]
#[path = "revocation_test.rs"]
mod tests;
