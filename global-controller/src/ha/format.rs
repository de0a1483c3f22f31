//! Keeps a replica from changing a store that a newer release has written.
//!
//! Such a replica does not exit. During a rolling upgrade, the embedded store needs its vote for the quorum. After a
//! downgrade, `store restore` needs a running pod.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crds::RECORD_FORMAT;
use store::{Op, Store, TermFence, TxnOutcome};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::cache::bus::Notification;
use crate::cache::{Caches, SharedMirror, mirror};
use crate::common::keys;
use crate::common::records::migrations::OBSOLETE_PREFIXES;
use crate::common::records::{format, put, unchanged};

/// Retry interval after a failure to read or write the format.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Number of keys deleted per transaction. Stays below the store's limit of 100 operations.
const DELETE_BATCH_SIZE: usize = 90;

/// Returns once the store has the format of this release, which a leader requires before it starts its tasks.
pub(crate) async fn raise_format(store: &Store, term_fence: TermFence) {
    while let Err(error) = try_raise_format(store, term_fence).await {
        tracing::warn!(error = format!("{error:#}"), "failed to set the store's format; decisions are blocked");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    for prefix in OBSOLETE_PREFIXES {
        if let Err(error) = delete_prefix(store, term_fence, prefix).await {
            tracing::warn!(prefix, error = format!("{error:#}"), "failed to delete obsolete records");
        }
    }
}

async fn delete_prefix(store: &Store, term_fence: TermFence, prefix: &str) -> Result<()> {
    loop {
        let page = store.range(prefix, None, DELETE_BATCH_SIZE).await?;
        if page.items.is_empty() {
            return Ok(());
        }
        let operations = page.items.into_iter().map(|item| Op::Delete { key: item.key }).collect();
        let outcome = store.txn(Some(term_fence), Vec::new(), operations).await?;
        ensure!(matches!(outcome, TxnOutcome::Committed { .. }), "transaction not committed: {outcome:?}");
    }
}

async fn try_raise_format(store: &Store, term_fence: TermFence) -> Result<()> {
    let entry = store.get(keys::FORMAT).await?;
    let stored = format::read(entry.as_ref()).with_context(|| format!("record '{}' is unreadable", keys::FORMAT))?;
    stored.map_or(Ok(()), format::check)?;
    if stored == Some(RECORD_FORMAT) {
        return Ok(());
    }
    let condition = unchanged(keys::FORMAT.to_owned(), entry.map(|entry| entry.revision));
    let operation = put(keys::FORMAT.to_owned(), &RECORD_FORMAT)?;
    let outcome = store.txn(Some(term_fence), vec![condition], vec![operation]).await?;
    ensure!(matches!(outcome, TxnOutcome::Committed { .. }), "transaction not committed: {outcome:?}");
    Ok(())
}

/// Returns whether this release can read the store, once that is known.
pub(crate) async fn is_supported(mirror: &SharedMirror, store: &Store) -> bool {
    mirror::catch_up(mirror, store).await;
    mirror.read().check_format().is_ok()
}

/// Waits until the store has a newer format. Then cancels `work`, closes the agents' streams and gives up leadership.
pub(crate) async fn stand_down_at_newer_format(
    caches: &Caches,
    store: &Store,
    partitioned: &watch::Sender<bool>,
    work: &CancellationToken,
) {
    let mut changes = caches.bus.subscribe(|change| *change == Notification::Everything);
    let newer = loop {
        if let Err(newer) = caches.mirror.read().check_format() {
            break newer;
        }
        changes.next(Duration::ZERO, None).await;
    };
    tracing::error!(error = %newer, "the store has a newer format; this replica changes nothing and serves no agents");
    work.cancel();
    partitioned.send_replace(true);
    match store.embedded() {
        Some(replica) => replica.set_leader_eligible(false).await,
        None => store.clone().close().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::environment::with_timeout;
    use crate::testing::replica::TestReplica;

    #[tokio::test(flavor = "multi_thread")]
    async fn leader_raises_an_older_format_once() {
        let replica = TestReplica::open().await;
        raise_format(&replica.store, replica.fence).await;
        assert_eq!(replica.stored_value(keys::FORMAT).await, Some(RECORD_FORMAT.into()));
        let revision = replica.revision().await;
        raise_format(&replica.store, replica.fence).await;
        assert_eq!(replica.revision().await, revision);
        replica.close().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn leader_deletes_the_alerts_of_earlier_formats() {
        let replica = TestReplica::open().await;
        for number in 0..=DELETE_BATCH_SIZE {
            replica.put(&format!("alerts/{number:x}"), &"alert").await;
        }
        raise_format(&replica.store, replica.fence).await;
        assert!(replica.store.range("alerts/", None, 1).await.unwrap().items.is_empty());
        replica.close().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn running_replica_stands_down_at_a_newer_format_and_keeps_it() {
        let replica = TestReplica::open().await;
        let work = CancellationToken::new();
        let standing_down = stand_down_at_newer_format(&replica.caches, &replica.store, &replica.partitioned, &work);
        let newer = RECORD_FORMAT + 1;
        with_timeout(async { tokio::join!(standing_down, replica.put(keys::FORMAT, &newer)) }).await;
        assert!(work.is_cancelled() && *replica.partitioned.borrow());
        let error = try_raise_format(&replica.store, replica.fence).await.unwrap_err();
        assert_eq!(error.downcast_ref(), Some(&format::NewerFormat(newer)));
        assert_eq!(replica.stored_value(keys::FORMAT).await, Some(newer.into()));
        replica.close().await;
    }
}
