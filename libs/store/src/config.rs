//! Store configuration, its validation, and the errors from opening a store.

pub(crate) mod etcd;

use std::path::PathBuf;
use std::time::Duration;

use store_node::{MAX_REPLICAS, SnapshotPolicy};

use crate::disk::identity::Identity;
use crate::disk::{identity, recover, wal};
use crate::journal::JournalLimits;

/// Allowed sizes of a new store. More than five replicas add latency for little benefit.
const ALLOWED_REPLICAS: [usize; 3] = [1, 3, 5];

/// One replica of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaConfig {
    /// The replica's name, also the common name of its certificate. Not to be confused with `raft_id`.
    pub id: String,
    /// The replica's Raft ID. Must be positive, and is never reused for another replica.
    pub raft_id: u64,
    /// URL of the replica's listener: `https://host:port`.
    pub url: String,
}

/// How a replica with an empty data directory becomes part of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bootstrap {
    /// Bootstrap a new store with the configured replicas.
    Form,
    /// Wait until an administrator adds the replica to an existing store.
    Join,
    /// Bootstrap a store if all configured replicas are empty. Otherwise wait for [`crate::EmbeddedStore::resize`] to
    /// add the replica and assign its Raft ID.
    ///
    /// Intended for replicas with fixed names. A removed replica moves its data directory aside on close, so that it
    /// can rejoin.
    FormOrJoin,
}

/// The configuration of one replica of the store.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the store. A data directory that belongs to another store is rejected.
    pub cluster: String,
    /// This replica's name. Must be listed in `replicas`.
    pub id: String,
    /// This replica's data directory. Must not be shared.
    pub data_dir: PathBuf,
    /// All replicas, including this one. A new store needs one, three or five. After bootstrap the replicated
    /// membership is authoritative, and this list only supplies addresses.
    pub replicas: Vec<ReplicaConfig>,
    /// How an empty replica becomes part of a store. A replica restored from a backup always bootstraps a new store.
    pub bootstrap: Bootstrap,
    /// HTTP client that presents this replica's certificate. Optional only for a single-replica store.
    pub http_client: Option<reqwest::Client>,
    /// Raft tick interval. An election starts after 10 to 20 ticks without a leader, and heartbeats are sent every two
    /// ticks. See [`Config::TICK`].
    pub tick: Duration,
    /// Journal retention limits.
    pub journal: JournalLimits,
}

impl Config {
    /// The default tick, which gives the election timeout of etcd: 1 to 2 s. A process can stall for 800 ms without
    /// triggering an election.
    pub const TICK: Duration = Duration::from_millis(100);
}

/// Sizes and intervals that tests reduce.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// Snapshot thresholds.
    pub snapshots: SnapshotPolicy,
    /// Number of revisions that a watcher can lag before it must resync.
    pub history_revisions: usize,
    /// Maximum bytes of keys and values in the watch history.
    pub history_bytes: usize,
    /// Bytes of journal records at which the leader seals them into a file.
    pub journal_file_bytes: usize,
    /// Interval between journal maintenance passes.
    pub journal_interval: Duration,
    /// Size of a WAL segment. Must fit the largest transaction, which is 1 MiB.
    pub wal_segment_bytes: u64,
}

impl Default for Tuning {
    /// At 1,000 writes per second a watcher can lag by 20 seconds, within 64 MiB.
    fn default() -> Self {
        Self {
            snapshots: SnapshotPolicy::default(),
            history_revisions: 20_000,
            history_bytes: 64 * 1024 * 1024,
            // Bounds the memory per retention class. Compression reduces it to about a tenth.
            journal_file_bytes: 8 * 1024 * 1024,
            journal_interval: Duration::from_secs(5),
            wal_segment_bytes: wal::SEGMENT_BYTES,
        }
    }
}

/// The reason why a store cannot be opened.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum OpenError {
    /// The configuration is invalid.
    #[error("invalid store configuration: {problem}")]
    Config { problem: String },
    /// The data directory cannot be prepared.
    #[error("failed to prepare data directory '{path}'")]
    DataDir { path: PathBuf, source: std::io::Error },
    /// The data directory belongs to another replica or store.
    #[error("data directory '{path}' cannot be used by this replica")]
    Identity { path: PathBuf, source: identity::Error },
    /// Recovery failed. The replica does not start or vote.
    #[error("failed to recover the replica from data directory '{path}'")]
    Recover { path: PathBuf, source: recover::Error },
    /// The replica cannot start from its restored backup.
    #[error("failed to start from the backup in data directory '{path}'")]
    Restore { path: PathBuf, source: crate::restore::Error },
    /// The journal cannot be opened.
    #[error("failed to open the journal in data directory '{path}'")]
    Journal { path: PathBuf, source: Box<dyn std::error::Error + Send + Sync> },
    /// The Raft node rejected the recovered state.
    #[error("failed to start the replica")]
    Node(#[from] store_node::Error),
    /// The binary was built without the etcd backend.
    #[error("this build has no etcd backend; rebuild without --no-default-features")]
    NoEtcd,
    /// The etcd client cannot connect with this configuration.
    #[error("failed to connect to etcd")]
    Etcd(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A thread cannot be started.
    #[error("failed to start a thread")]
    Thread(#[source] std::io::Error),
}

/// A validated configuration.
#[derive(Clone, Debug)]
pub(crate) struct ValidatedConfig {
    pub(crate) inner: Config,
    pub(crate) own_replica: ReplicaConfig,
}

impl ValidatedConfig {
    pub(crate) fn new(config: Config) -> Result<Self, OpenError> {
        let mut problems = Vec::new();
        if config.replicas.len() > MAX_REPLICAS {
            problems.push(format!("{} replicas, at most {MAX_REPLICAS} are allowed", config.replicas.len()));
        }
        if config.cluster.is_empty() {
            problems.push("cluster name is empty".to_owned());
        }
        if config.tick.is_zero() {
            problems.push("tick must not be zero".to_owned());
        }
        if config.replicas.len() > 1 && config.http_client.is_none() {
            problems.push("a store with multiple replicas requires a TLS client".to_owned());
        }
        problems.extend(replica_problems(&config.replicas));
        let own = config.replicas.iter().find(|replica| replica.id == config.id).cloned();
        if own.is_none() {
            problems.push(format!("'{}' is not in the list of replicas", config.id));
        }
        match own {
            Some(own) if problems.is_empty() => Ok(Self { inner: config, own_replica: own }),
            _ => Err(OpenError::Config { problem: problems.join("; ") }),
        }
    }

    /// Checks that the number of replicas is valid for the stage.
    pub(crate) fn check_stage(&self, stage: Stage) -> Result<(), OpenError> {
        let count = self.inner.replicas.len();
        let problem = match stage {
            Stage::Joining if count < 2 => {
                "a joining replica needs at least one other replica in its configuration".to_owned()
            }
            Stage::Bootstrapping if !ALLOWED_REPLICAS.contains(&count) => {
                format!("{count} replicas configured, but a new store needs 1, 3 or 5")
            }
            _ => return Ok(()),
        };
        Err(OpenError::Config { problem })
    }

    /// Returns true if replicas have fixed names, as the pods of a `StatefulSet` do. A replica can then rejoin under
    /// the name of a removed one.
    pub(crate) fn has_fixed_names(&self) -> bool {
        self.inner.bootstrap == Bootstrap::FormOrJoin
    }

    /// Returns the names of all configured replicas.
    pub(crate) fn replica_names(&self) -> Vec<String> {
        self.inner.replicas.iter().map(|replica| replica.id.clone()).collect()
    }

    /// Returns all configured replicas except this one.
    pub(crate) fn other_replicas(&self) -> impl Iterator<Item = &ReplicaConfig> {
        self.inner.replicas.iter().filter(|replica| replica.raft_id != self.own_replica.raft_id)
    }

    /// Returns the configured replica with this name.
    pub(crate) fn by_name(&self, id: &str) -> Option<&ReplicaConfig> {
        self.inner.replicas.iter().find(|replica| replica.id == id)
    }
}

fn replica_problems(replicas: &[ReplicaConfig]) -> Vec<String> {
    let mut problems = Vec::new();
    for (index, replica) in replicas.iter().enumerate() {
        let ReplicaConfig { id, raft_id, url } = replica;
        if id.is_empty() || *raft_id == 0 {
            problems.push(format!("replica '{id}' needs a name and a positive number"));
        }
        if replicas.len() > 1 && !url.starts_with("https://") {
            problems.push(format!("URL '{url}' of replica '{id}' must use https"));
        }
        let earlier = &replicas[..index];
        if earlier.iter().any(|other| other.id == *id || other.raft_id == *raft_id) {
            problems.push(format!("replica '{id}' has a duplicate name or number"));
        }
    }
    problems
}

/// A replica's lifecycle stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The replica polls the configured peers until they can all bootstrap a new store.
    Bootstrapping,
    /// The replica polls the replicas of an existing store until one of them lists it.
    Joining,
    /// The replica belongs to a store and can start on its own.
    Established,
}

impl Stage {
    /// Determines the stage. A replica restored from a backup bootstraps a new store, even if it is configured to join.
    pub(crate) fn of(config: &Config, identity: &Identity) -> Self {
        match (&identity.formation, &identity.restored) {
            (Some(_), _) => Self::Established,
            (None, None) if config.bootstrap == Bootstrap::Join => Self::Joining,
            (None, _) => Self::Bootstrapping,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::identity::{Identity, RestoreMarker};

    fn joining(count: u64) -> ValidatedConfig {
        let replica = |raft_id| ReplicaConfig {
            id: format!("controller-{raft_id}"),
            raft_id,
            url: format!("https://127.0.0.1:{raft_id}"),
        };
        let config = Config {
            cluster: "test".to_owned(),
            id: "controller-1".to_owned(),
            data_dir: PathBuf::new(),
            replicas: (1..=count).map(replica).collect(),
            bootstrap: Bootstrap::Join,
            http_client: None,
            tick: Config::TICK,
            journal: JournalLimits::default(),
        };
        ValidatedConfig { inner: config, own_replica: replica(1) }
    }

    #[test]
    fn restored_replica_bootstraps_even_if_configured_to_join() {
        let empty = Identity::new("test", "controller-1", 1, 7);
        let mut restored = empty.clone();
        restored.restored = Some(RestoreMarker { checksum: "sum".to_owned(), epoch: 5 });
        let stage = |identity| Stage::of(&joining(4).inner, identity);
        assert_eq!((stage(&empty), stage(&restored)), (Stage::Joining, Stage::Bootstrapping));
        let is_valid = |count, identity| joining(count).check_stage(stage(identity)).is_ok();
        assert_eq!([1, 2, 3, 4].map(|count| is_valid(count, &empty)), [false, true, true, true]);
        assert_eq!([1, 2, 3, 4].map(|count| is_valid(count, &restored)), [true, false, true, false]);
    }
}
