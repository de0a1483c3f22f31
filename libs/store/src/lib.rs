//! A small, replicated, linearizable key-value store for the controller's own state.
//!
//! [`Store`] is the handle to either of two backends: embedded Raft replicas or an external etcd. This crate adds the
//! I/O around the pure replica in `store-node`: the node thread, the WAL and snapshots, peer connections and watches.
//!
//! - `embedded` and `etcd` are the backends, and `api` has the types that they share.
//! - `disk` and `journal` are the files in a replica's data directory.
//! - [`admin`], [`backup`] and [`restore`] are the operations behind `global-controller store`.
//!
//! `docs/development/store.md` describes the read path, the write path and the lifecycle.
//!
//! A replica has a name (`id`) and a numeric Raft ID (`raft_id`, or `number` in serialized types). In this crate,
//! "membership" is the set of replicas and is unrelated to member clusters, `cluster` is the name of the store, and
//! "fence" is the leader-term fence ([`TermFence`]).
//!
//! Tests named `rule_NN_…` verify the numbered rules in `docs/development/rules.md`.

pub mod admin;
mod api;
pub mod backup;
mod config;
mod disk;
mod embedded;
#[cfg(feature = "etcd")]
mod etcd;
mod fatal;
mod journal;
mod protocol;
mod random_id;
pub mod restore;
mod store;

pub use api::{Leadership, MAX_OPERATIONS, Page, ReadError, UnwritableReplica, Watch, WatchEvent, WriteError};
pub use config::etcd::{EtcdConfig, EtcdTls, EtcdUser};
pub use config::{Bootstrap, Config, OpenError, ReplicaConfig, Tuning};
pub use disk::format::NewerFormat;
pub use disk::identity::Error as IdentityError;
pub use disk::recover::Error as RecoverError;
pub use disk::snapshot::Error as SnapshotError;
pub use disk::wal::{Corruption, Error as WalError};
pub use embedded::EmbeddedStore;
pub use journal::{
    ExceededLimit, JournalLimits, JournalPage, JournalPartition, JournalRecord, Retention, TruncationMarker,
};
pub use protocol::{MembershipRequest, ReplicaProgress, ReplicaStatus};
pub use store::Store;
pub use store_node::{
    KeyChange, KeyValue, MAX_KEY_BYTES, MAX_TXN_BYTES, Op, Precondition, Role, SnapshotPolicy, TermFence, TxnOutcome,
    VersionedValue,
};
