//! The backend-independent handle to the store.

use axum::Router;
use store_node::{Op, Precondition, TermFence, TxnOutcome, VersionedValue};
use tokio::sync::watch;

use crate::api::{Leadership, Page, ReadError, UnwritableReplica, Watch, WriteError};
use crate::config::etcd::EtcdConfig;
use crate::config::{Config, OpenError, Tuning};
use crate::embedded::EmbeddedStore;
#[cfg(feature = "etcd")]
use crate::etcd::Etcd;
use crate::journal::{JournalPage, JournalPartition};

#[derive(Clone)]
enum Backend {
    Embedded(EmbeddedStore),
    #[cfg(feature = "etcd")]
    Etcd(Etcd),
}

/// A handle to the store. Clones share one replica or one etcd connection, which stops when the last clone is dropped.
#[derive(Clone)]
pub struct Store {
    backend: Backend,
}

impl Store {
    /// Opens an embedded replica. Returns after local recovery, without waiting for peers.
    ///
    /// The returned router has the `/raft/` routes and must be served over mutual TLS for the replicas to reach each
    /// other.
    pub async fn open(config: Config) -> Result<(Self, Router), OpenError> {
        Self::open_with(config, Tuning::default()).await
    }

    /// Like [`Store::open`], with custom tuning.
    pub async fn open_with(config: Config, tuning: Tuning) -> Result<(Self, Router), OpenError> {
        let (embedded, router) = EmbeddedStore::open(config, tuning).await?;
        Ok((Self { backend: Backend::Embedded(embedded) }, router))
    }

    /// Opens the etcd backend without waiting for etcd to be reachable. Fails on permanent errors such as a wrong
    /// password. Requires the `etcd` feature.
    #[cfg(feature = "etcd")]
    pub async fn open_etcd(config: EtcdConfig) -> Result<Self, OpenError> {
        Ok(Self { backend: Backend::Etcd(Etcd::open(config).await?) })
    }

    /// Always fails, because the `etcd` feature is disabled.
    #[cfg(not(feature = "etcd"))]
    #[expect(clippy::unused_async, reason = "the signature must not depend on features")]
    pub async fn open_etcd(_config: EtcdConfig) -> Result<Self, OpenError> {
        Err(OpenError::NoEtcd)
    }

    /// Returns the embedded replica for backend-specific operations, or `None` on etcd.
    pub fn embedded(&self) -> Option<&EmbeddedStore> {
        match &self.backend {
            Backend::Embedded(embedded) => Some(embedded),
            #[cfg(feature = "etcd")]
            Backend::Etcd(_) => None,
        }
    }

    /// Returns the maximum number of preconditions plus operations in one transaction.
    pub fn max_operations(&self) -> usize {
        if self.embedded().is_some() { store_node::MAX_OPERATIONS } else { crate::api::MAX_OPERATIONS }
    }

    /// Returns the value of a key. The read is linearizable: it reflects every write acknowledged before the call.
    pub async fn get(&self, key: &str) -> Result<Option<VersionedValue>, ReadError> {
        match &self.backend {
            Backend::Embedded(embedded) => embedded.get(key).await,
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.get(key).await,
        }
    }

    /// Returns up to `limit` keys under `prefix` that sort after `after`, at most 10,000. Each page is linearizable,
    /// but multiple pages are not a consistent snapshot.
    pub async fn range(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, ReadError> {
        match &self.backend {
            Backend::Embedded(embedded) => embedded.range(prefix, after, limit).await,
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.range(prefix, after, limit).await,
        }
    }

    /// Returns the newest records of a partition before the `(time, name)` cursor `before`, at most 10,000. The read is
    /// linearizable.
    pub async fn journal(
        &self,
        partition: JournalPartition<'_>,
        before: Option<(u64, &str)>,
        limit: usize,
    ) -> Result<JournalPage, ReadError> {
        match &self.backend {
            Backend::Embedded(embedded) => embedded.journal(partition, before, limit).await,
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.journal(partition, before, limit).await,
        }
    }

    /// Applies `then` as one revision if all of `when` holds and the leader-term fence, if given, is the current
    /// leader's. A transaction can have at most [`Self::max_operations`] preconditions and operations in total.
    pub async fn txn(
        &self,
        fence: Option<TermFence>,
        when: Vec<Precondition>,
        then: Vec<Op>,
    ) -> Result<TxnOutcome, WriteError> {
        match &self.backend {
            Backend::Embedded(embedded) => embedded.txn(fence, when, then).await,
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.txn(fence, when, then).await,
        }
    }

    /// Watches changes under `prefix` after revision `from`, in order.
    pub fn watch(&self, prefix: &str, from: u64) -> Watch {
        match &self.backend {
            Backend::Embedded(embedded) => embedded.watch(prefix, from),
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.watch(prefix, from),
        }
    }

    /// Subscribes to leadership changes.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        match &self.backend {
            Backend::Embedded(embedded) => embedded.leadership(),
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.leadership(),
        }
    }

    /// Returns the reason why this replica cannot write, if any. Does no I/O.
    ///
    /// Such a replica leads only while no other can. It then serves reads and rejects writes.
    pub fn write_error(&self) -> Option<String> {
        match &self.backend {
            Backend::Embedded(embedded) => embedded.shared().write_error(),
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.write_error(),
        }
    }

    /// Returns the replicas that cannot write, ordered by name. Omits peers that do not respond within 2s.
    pub async fn unwritable_replicas(&self) -> Vec<UnwritableReplica> {
        match &self.backend {
            Backend::Embedded(embedded) => embedded.unwritable_replicas().await,
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd
                .write_error()
                .map(|reason| UnwritableReplica { id: "etcd".to_owned(), reason })
                .into_iter()
                .collect(),
        }
    }

    /// Shuts down gracefully: transfers leadership and finishes queued work.
    pub async fn close(self) {
        match self.backend {
            Backend::Embedded(embedded) => embedded.close().await,
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.close().await,
        }
    }

    /// Stops immediately, without transferring leadership or persisting queued writes. Simulates a crash.
    pub async fn abort(self) {
        match self.backend {
            Backend::Embedded(embedded) => embedded.abort().await,
            #[cfg(feature = "etcd")]
            Backend::Etcd(etcd) => etcd.abort().await,
        }
    }
}
