//! The store's epoch: above every epoch that this hub, a backup or a member has ever known.
//!
//! Kept on the hub too, so that a rebuilt store starts above the lost one and its assignments are not taken for old
//! ones (rule 41). It is raised when the store was restored, and when it is shown to have gone back: by the hub, or by
//! two members that know of assignments which it never gave. With a new epoch begins a recovery: what was told under an
//! earlier one has to be learnt from the members first.
//!
//! Epochs are seconds since 1970. What others tell is believed up to a day from now: nobody can use them up.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use federated_store::{Op, Store, TermFence, TxnOutcome};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use rollout_core::Millis;
use serde_json::json;
use tokio::time::timeout;

use crate::metrics::Metrics;
use crate::pictures::Pictures;
use crate::records::{Cause, Proof, RecoveryRecord, put, read, unchanged};
use crate::{clock, keys};

/// Name of the `ConfigMap`, which the chart's role allows.
const CONFIG_MAP: &str = "rollout-epoch";
/// The one entry of the `ConfigMap`.
const ENTRY: &str = "epoch";
const DEADLINE: Duration = Duration::from_secs(5);
/// The pause before trying again: nothing can be decided without an epoch, and the hub may be away for a while.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The seconds that an epoch may be ahead of the clock: a clock that was wrong by more than that when a store was new
/// is repaired by hand.
const AHEAD_SECONDS: i64 = 86_400;

/// The place where the hub keeps the highest epoch that it has known.
#[derive(Clone)]
pub(crate) struct EpochKeeper {
    /// The hub.
    pub client: Client,
    /// Namespace of the `ConfigMap`.
    pub namespace: String,
}

/// The epoch; tries until there is one.
pub(super) async fn ensure(
    pictures: &Pictures,
    store: &Store,
    metrics: &Metrics,
    keeper: &EpochKeeper,
    fence: TermFence,
) -> i64 {
    loop {
        match establish(pictures, store, metrics, keeper, fence).await {
            Ok(epoch) => return epoch,
            Err(error) => {
                tracing::warn!(error = format!("{error:#}"), "the store has no epoch yet; nothing is decided");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

async fn establish(
    pictures: &Pictures,
    store: &Store,
    metrics: &Metrics,
    keeper: &EpochKeeper,
    fence: TermFence,
) -> Result<i64> {
    let found = store.get(keys::EPOCH).await.context("failed to read the epoch")?;
    let stored: Option<i64> = found
        .as_ref()
        .map(|found| serde_json::from_slice(&found.value))
        .transpose()
        .context("the stored epoch is no number")?;
    let proof = store.get(keys::WENT_BACK).await.context("failed to read whether the store went back")?;
    let told = stored.and_then(|stored| pictures.told_epoch(stored));
    // A restored store's own epoch is above the one that the backup holds: then this one is raised, once.
    let least = i64::try_from(store.embedded().map_or(1, federated_store::EmbeddedStore::epoch))
        .context("the store's epoch is no number of seconds")?;
    let cause = match stored {
        None => Cause::Rebuilt,
        Some(stored) if stored < least => Cause::Restored,
        Some(_) if proof.is_some() || told.is_some() => Cause::WentBack,
        Some(stored) => return Ok(stored),
    };
    let unchanged = unchanged(keys::EPOCH.to_owned(), found.map(|found| found.revision));
    let proven = proof.as_ref().and_then(|found| read::<Proof>(keys::WENT_BACK, &found.value));
    let epoch = reserve(keeper, [stored, told, proven.map(|proof| proof.fence.epoch)], least).await?;
    let at = clock::now_millis();
    let recovery = RecoveryRecord { epoch, cause, at, open: true };
    let mut then = vec![put(keys::EPOCH.to_owned(), &epoch)?, put(keys::RECOVERY.to_owned(), &recovery)?];
    then.extend(proof.map(|_| Op::Delete { key: keys::WENT_BACK.to_owned() }));
    match store.txn(Some(fence), vec![unchanged], then).await? {
        TxnOutcome::Committed { revision } => {
            tracing::warn!(epoch, ?cause, "the store has a new epoch: members are asked for what they have");
            metrics.recoveries.inc();
            pictures.await_mirror(revision).await;
            Ok(epoch)
        }
        other => bail!("another replica was quicker: {other:?}"),
    }
}

/// An epoch above all known ones, kept on the hub before it is used: a crash in between wastes a number, and the other
/// order could use one twice.
async fn reserve(keeper: &EpochKeeper, others: [Option<i64>; 3], least: i64) -> Result<i64> {
    let maps: Api<ConfigMap> = Api::namespaced(keeper.client.clone(), &keeper.namespace);
    let known = timeout(DEADLINE, maps.get_opt(CONFIG_MAP)).await.context("the hub did not answer")??;
    let known = known.and_then(|map| map.data).and_then(|data| data.get(ENTRY)?.parse::<i64>().ok());
    let epoch = next(clock::now_millis(), others.into_iter().chain([known]).flatten()).max(least);
    let data = json!({ENTRY: epoch.to_string()});
    let patch = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": CONFIG_MAP}, "data": data});
    let parameters = PatchParams::apply(crds::CONTROLLER_MANAGER).force();
    let patch = Patch::Apply(&patch);
    let write = maps.patch(CONFIG_MAP, &parameters, &patch);
    timeout(DEADLINE, write).await.context("the hub did not answer")?.context("failed to keep the epoch on the hub")?;
    Ok(epoch)
}

/// True if there can be such an epoch by now.
pub(crate) fn is_credible(epoch: i64, now: Millis) -> bool {
    epoch < now.div_euclid(1000) + AHEAD_SECONDS
}

/// The next epoch: above the time and all known epochs. An epoch that can't be was made up, and is not counted, as
/// there may be none above it.
fn next(now: Millis, known: impl Iterator<Item = i64>) -> i64 {
    let mut next = now.div_euclid(1000);
    for epoch in known {
        if is_credible(epoch, now) {
            next = next.max(epoch + 1);
        } else {
            tracing::error!(
                epoch,
                "an epoch that can't be is not believed; members that have seen it take no assignments"
            );
        }
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn semantics_41_an_epoch_is_above_every_known_one_even_when_the_clock_runs_back() {
        assert_eq!(next(1_000_000, [].into_iter()), 1_000);
        assert_eq!(next(1_000_999, [10].into_iter()), 1_000);
        assert_eq!(next(1_000_000, [5_000, 10].into_iter()), 5_001);
    }

    #[test]
    fn semantics_41_an_epoch_is_at_most_a_day_ahead_whoever_tells_of_a_later_one() {
        let latest = 1_000 + AHEAD_SECONDS;
        assert_eq!(next(1_000_000, [latest - 1].into_iter()), latest);
        assert_eq!(next(1_000_000, [latest, i64::MAX].into_iter()), 1_000);
        assert_eq!(next(1_000_000, [i64::MAX, 5_000].into_iter()), 5_001);
    }
}

#[cfg(test)]
#[path = "epoch_test.rs"]
mod epoch_test;
