//! Establishes the store's epoch, which exceeds every epoch that the hub, a backup or a member has seen.
//!
//! The epoch is also stored on the hub, so that a rebuilt store starts above the lost one and its assignments are not
//! treated as stale (rule 41). It is raised when the store was restored, and when a store rewind is detected, either
//! from the hub or from two members that hold assignments unknown to the store. A new epoch starts a recovery:
//! assignments of earlier epochs must first be collected from the members.
//!
//! Epochs are Unix seconds. A reported epoch is only trusted up to one day ahead, so that a peer cannot exhaust the
//! range.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use rollout_core::Timestamp;
use serde_json::json;
use store::{Op, Store, TermFence, TxnOutcome};
use tokio::time::timeout;

use crate::cache::Caches;
use crate::common::metrics::Metrics;
use crate::common::records::{RecoveryCause, RecoveryRecord, RewindEvidence, decode, put, unchanged};
use crate::common::{HUB_REQUEST_TIMEOUT, clock, keys};

/// The name of the `ConfigMap`. The chart's Role lists it.
pub(super) const CONFIG_MAP: &str = "rollout-epoch";
/// The key of the epoch in the `ConfigMap`.
const EPOCH_KEY: &str = "epoch";
/// Retry interval. No decision is possible without an epoch, and the hub may be down for a while.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of seconds that an epoch may be ahead of the clock. A store created with a larger clock error needs
/// manual repair.
const MAX_AHEAD_SECONDS: i64 = 86_400;

/// The `ConfigMap` on the hub that stores the highest epoch so far, and the hub marker.
#[derive(Clone)]
pub(crate) struct HubEpochStore {
    /// The client for the hub's API server.
    pub client: Client,
    /// The namespace of the `ConfigMap`.
    pub namespace: String,
}

/// Returns the epoch, retrying until it is established.
pub(crate) async fn ensure_epoch(
    caches: &Caches,
    store: &Store,
    metrics: &Metrics,
    epoch_store: &HubEpochStore,
    term_fence: TermFence,
) -> i64 {
    loop {
        match establish_epoch(caches, store, metrics, epoch_store, term_fence).await {
            Ok(epoch) => return epoch,
            Err(error) => {
                tracing::warn!(
                    error = format!("{error:#}"),
                    "failed to establish the store epoch; decisions are blocked"
                );
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

async fn establish_epoch(
    caches: &Caches,
    store: &Store,
    metrics: &Metrics,
    epoch_store: &HubEpochStore,
    term_fence: TermFence,
) -> Result<i64> {
    let entry = store.get(keys::EPOCH).await.context("failed to read the epoch")?;
    // A new epoch replaces each of these records if it is unreadable.
    let stored: Option<i64> = entry.as_ref().and_then(|entry| decode(keys::EPOCH, &entry.value));
    let recovery = store.get(keys::RECOVERY).await.context("failed to read the recovery record")?;
    let is_recovery_unreadable =
        recovery.is_some_and(|entry| decode::<RecoveryRecord>(keys::RECOVERY, &entry.value).is_none());
    let rewind_marker = store.get(keys::REWIND).await.context("failed to read the store rewind marker")?;
    let reported_epoch = stored.and_then(|stored| caches.epoch_reported_by_members(stored));
    // After a restore from backup, the embedded store's own epoch exceeds the one stored under the epoch key, which is
    // then raised once.
    let min_epoch = i64::try_from(store.embedded().map_or(1, store::EmbeddedStore::epoch))
        .context("the store's epoch is out of range")?;
    let cause = match stored {
        None => RecoveryCause::Rebuilt,
        Some(stored) if stored < min_epoch => RecoveryCause::Restored,
        Some(_) if rewind_marker.is_some() || reported_epoch.is_some() || is_recovery_unreadable => {
            RecoveryCause::Rewound
        }
        Some(stored) => return Ok(stored),
    };
    let epoch_unchanged = unchanged(keys::EPOCH.to_owned(), entry.map(|entry| entry.revision));
    let evidence = rewind_marker.as_ref().and_then(|entry| decode::<RewindEvidence>(keys::REWIND, &entry.value));
    let on_hub = get_config_map(epoch_store).await?.data.and_then(|data| data.get(EPOCH_KEY)?.parse::<i64>().ok());
    let epoch = reserve_epoch(
        epoch_store,
        [stored, on_hub, reported_epoch, evidence.map(|rewind_marker| rewind_marker.fence.epoch)],
        min_epoch,
    )
    .await?;
    let at = clock::now();
    let recovery = RecoveryRecord { epoch, cause, at, open: true };
    let mut operations = vec![put(keys::EPOCH.to_owned(), &epoch)?, put(keys::RECOVERY.to_owned(), &recovery)?];
    operations.extend(rewind_marker.map(|_| Op::Delete { key: keys::REWIND.to_owned() }));
    match store.txn(Some(term_fence), vec![epoch_unchanged], operations).await? {
        TxnOutcome::Committed { revision } => {
            if stored.is_none() && on_hub.is_none() {
                tracing::info!(epoch, "initialized a new store");
            } else {
                tracing::warn!(epoch, ?cause, "new store epoch; requesting assignments from members");
            }
            metrics.recoveries.inc();
            caches.mirror.wait_for(revision).await;
            Ok(epoch)
        }
        other => bail!("another replica wrote the epoch first: {other:?}"),
    }
}

/// Returns the `ConfigMap`, or an empty one if it does not exist.
pub(super) async fn get_config_map(hub: &HubEpochStore) -> Result<ConfigMap> {
    let api = config_maps(hub);
    let found =
        timeout(HUB_REQUEST_TIMEOUT, api.get_opt(CONFIG_MAP)).await.context("request to the hub timed out")??;
    Ok(found.unwrap_or_default())
}

pub(super) fn config_maps(hub: &HubEpochStore) -> Api<ConfigMap> {
    Api::namespaced(hub.client.clone(), &hub.namespace)
}

/// Reserves an epoch above all known ones. It is written to the hub before use: a crash in between only wastes a
/// number, whereas the reverse order could reuse one.
async fn reserve_epoch(epoch_store: &HubEpochStore, known_epochs: [Option<i64>; 4], min_epoch: i64) -> Result<i64> {
    let epoch = next_epoch(clock::now(), known_epochs.into_iter().flatten()).max(min_epoch);
    let data = json!({EPOCH_KEY: epoch.to_string()});
    let patch = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": CONFIG_MAP}, "data": data});
    let parameters = PatchParams::apply(crds::CONTROLLER_MANAGER).force();
    let patch = Patch::Apply(&patch);
    let api = config_maps(epoch_store);
    let write = api.patch(CONFIG_MAP, &parameters, &patch);
    timeout(HUB_REQUEST_TIMEOUT, write)
        .await
        .context("request to the hub timed out")?
        .context("failed to write the epoch to the hub")?;
    Ok(epoch)
}

/// Returns true if the epoch is not implausibly far in the future.
pub(crate) fn is_plausible_epoch(epoch: i64, now: Timestamp) -> bool {
    epoch < now.as_secs() + MAX_AHEAD_SECONDS
}

/// Returns the next epoch, which is at least the current time and above all known epochs. Implausible epochs are
/// ignored, because there may be no value above them.
fn next_epoch(now: Timestamp, known_epochs: impl Iterator<Item = i64>) -> i64 {
    let mut next = now.as_secs();
    for epoch in known_epochs {
        if is_plausible_epoch(epoch, now) {
            next = next.max(epoch + 1);
        } else {
            tracing::error!(epoch, "ignoring implausible epoch; members that have seen it will reject assignments");
        }
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_41_epoch_exceeds_known_epochs_when_clock_steps_back() {
        assert_eq!(next_epoch(Timestamp::from_secs(1_000), [].into_iter()), 1_000);
        assert_eq!(next_epoch(Timestamp::from_millis(1_000_999), [10].into_iter()), 1_000);
        assert_eq!(next_epoch(Timestamp::from_secs(1_000), [5_000, 10].into_iter()), 5_001);
    }

    #[test]
    fn rule_41_epoch_is_at_most_one_day_ahead() {
        let latest = 1_000 + MAX_AHEAD_SECONDS;
        assert_eq!(next_epoch(Timestamp::from_secs(1_000), [latest - 1].into_iter()), latest);
        assert_eq!(next_epoch(Timestamp::from_secs(1_000), [latest, i64::MAX].into_iter()), 1_000);
        assert_eq!(next_epoch(Timestamp::from_secs(1_000), [i64::MAX, 5_000].into_iter()), 5_001);
    }
}

#[cfg(test)]
#[path = "epoch_test.rs"]
mod epoch_test;
