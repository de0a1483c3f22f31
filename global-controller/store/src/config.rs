//! The configuration of a store, its checks, and the errors of opening one.

use std::path::PathBuf;
use std::time::Duration;

use store_node::{MAX_MEMBERS, SnapshotPolicy};

use crate::disk::identity;
use crate::disk::{recover, wal};
use crate::journal::JournalLimits;
use crate::lifecycle::Stage;

/// Replicas with which a store is formed: more than five cost latency and add little.
const ALLOWED_REPLICAS: [usize; 3] = [1, 3, 5];

/// One replica of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaConfig {
    /// The replica's name, also the common name of its certificate.
    pub id: String,
    /// The replica's Raft id, above zero, never used again for another replica.
    pub number: u64,
    /// Address of its listener: `https://host:port`.
    pub url: String,
}

/// The way of a replica with a new folder into a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bootstrap {
    /// The replica forms a new store with the configured ones.
    Form,
    /// The replica waits until an administrator adds it to a store that exists.
    Join,
    /// The replica forms a store if all configured ones are empty, and else waits for [`crate::Embedded::resize`], which
    /// gives it a number. For replicas whose names are fixed: one that was removed sets its folder aside when it is
    /// closed, so that it can come back.
    FormOrJoin,
}

/// The configuration of one replica of the store.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the store; folders of other names are refused.
    pub cluster: String,
    /// This replica's id, one of `replicas`.
    pub id: String,
    /// The folder for this replica alone.
    pub data_dir: PathBuf,
    /// All replicas, this one included: one, three or five that form a new store. Later the store's own membership
    /// holds, and this is where its members are looked for.
    pub replicas: Vec<ReplicaConfig>,
    /// The way of a new folder into a store. One that was restored from a backup always begins a new store.
    pub bootstrap: Bootstrap,
    /// Presents this replica's certificate; only a store of one replica needs none.
    pub client: Option<reqwest::Client>,
    /// Length of a tick. An election starts after 10 to 20 ticks without a leader, heartbeats go every second one.
    /// See [`Config::TICK`].
    pub tick: Duration,
    /// The bounds of the journal.
    pub journal: JournalLimits,
}

impl Config {
    /// A tick of 18 ms: another leader within 180 to 360 ms, and a process may be kept from running for 144 ms
    /// before anyone doubts it. Disks were seen to stall for 122 ms, but ticks don't wait for them.
    pub const TICK: Duration = Duration::from_millis(18);
}

/// Sizes that tests make smaller.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// Bounds after which a snapshot of the state is written.
    pub snapshots: SnapshotPolicy,
    /// Revisions that watchers may lag behind before they have to read again.
    pub history_revisions: usize,
    /// Bytes of keys and values in those revisions.
    pub history_bytes: usize,
    /// Bytes of records of the journal after which the leader seals them into a file.
    pub journal_file_bytes: usize,
    /// Pause between two looks at the journal.
    pub journal_pause: Duration,
    /// Size of a file of the log. Each transaction must fit into one, and may have 1 MiB.
    pub log_file_bytes: u64,
}

impl Default for Tuning {
    /// At 1,000 writes a second a watcher may fall 20 seconds behind, within 64 MiB; what it holds is most of the
    /// memory of a busy store.
    fn default() -> Self {
        Self {
            snapshots: SnapshotPolicy::default(),
            history_revisions: 20_000,
            history_bytes: 64 * 1024 * 1024,
            // At most so much of each lifetime is in memory; packed it is a tenth.
            journal_file_bytes: 8 * 1024 * 1024,
            journal_pause: Duration::from_secs(5),
            log_file_bytes: wal::SEGMENT_BYTES,
        }
    }
}

/// The reason why a store can't be opened.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum OpenError {
    /// The configuration contradicts itself.
    #[error("unfit store configuration: {problem}")]
    Config { problem: String },
    /// The folder can't be used.
    #[error("failed to prepare the folder '{path}'")]
    Folder { path: PathBuf, source: std::io::Error },
    /// The folder belongs to someone else.
    #[error("the folder '{path}' can't be used by this replica")]
    Identity { path: PathBuf, source: identity::Error },
    /// The folder's contents can't be trusted; this replica doesn't start and doesn't vote.
    #[error("the replica can't be recovered from the folder '{path}'")]
    Recover { path: PathBuf, source: recover::Error },
    /// The replica was restored from a backup, but can't begin from it.
    #[error("the replica can't begin from the backup in the folder '{path}'")]
    Restore { path: PathBuf, source: crate::restore::Error },
    /// The journal can't be used.
    #[error("the journal in the folder '{path}' can't be opened")]
    Journal { path: PathBuf, source: Box<dyn std::error::Error + Send + Sync> },
    /// The node refused what was recovered.
    #[error("the replica can't start")]
    Node(#[from] store_node::Error),
    /// The program was built without the second backend.
    #[error("this build has no etcd backend: build it without --no-default-features")]
    NoEtcd,
    /// The etcd can't be used as configured.
    #[error("the etcd can't be used")]
    Etcd(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A thread can't be started.
    #[error("failed to start a thread")]
    Thread(#[source] std::io::Error),
}

/// A checked configuration.
#[derive(Clone, Debug)]
pub(crate) struct CheckedConfig {
    pub(crate) config: Config,
    pub(crate) own: ReplicaConfig,
}

impl CheckedConfig {
    pub(crate) fn new(config: Config) -> Result<Self, OpenError> {
        let mut problems = Vec::new();
        if config.replicas.len() > MAX_MEMBERS {
            problems.push(format!("{} replicas, at most {MAX_MEMBERS} are allowed", config.replicas.len()));
        }
        if config.cluster.is_empty() {
            problems.push("the cluster has no name".to_owned());
        }
        if config.tick.is_zero() {
            problems.push("the tick is zero".to_owned());
        }
        if config.replicas.len() > 1 && config.client.is_none() {
            problems.push("several replicas need a client".to_owned());
        }
        problems.extend(replica_problems(&config.replicas));
        let own = config.replicas.iter().find(|replica| replica.id == config.id).cloned();
        if own.is_none() {
            problems.push(format!("'{}' is not among the replicas", config.id));
        }
        match own {
            Some(own) if problems.is_empty() => Ok(Self { config, own }),
            _ => Err(OpenError::Config { problem: problems.join("; ") }),
        }
    }

    /// Checks that there are as many replicas as the stage needs.
    pub(crate) fn check_stage(&self, stage: Stage) -> Result<(), OpenError> {
        let count = self.config.replicas.len();
        let problem = match stage {
            Stage::Joining if count < 2 => "a replica that joins needs another one to ask".to_owned(),
            Stage::Forming if !ALLOWED_REPLICAS.contains(&count) => {
                format!("{count} replicas, a store is formed of 1, 3 or 5")
            }
            _ => return Ok(()),
        };
        Err(OpenError::Config { problem })
    }

    /// True if a replica may come back under the name of one that was removed.
    pub(crate) fn has_fixed_names(&self) -> bool {
        self.config.bootstrap == Bootstrap::FormOrJoin
    }

    /// Ids of all replicas.
    pub(crate) fn ids(&self) -> Vec<String> {
        self.config.replicas.iter().map(|replica| replica.id.clone()).collect()
    }

    /// All replicas but this one.
    pub(crate) fn others(&self) -> impl Iterator<Item = &ReplicaConfig> {
        self.config.replicas.iter().filter(|replica| replica.number != self.own.number)
    }

    /// The replica of a name.
    pub(crate) fn by_id(&self, id: &str) -> Option<&ReplicaConfig> {
        self.config.replicas.iter().find(|replica| replica.id == id)
    }
}

fn replica_problems(replicas: &[ReplicaConfig]) -> Vec<String> {
    let mut problems = Vec::new();
    for (place, replica) in replicas.iter().enumerate() {
        let ReplicaConfig { id, number, url } = replica;
        if id.is_empty() || *number == 0 {
            problems.push(format!("replica '{id}' needs a name and a number above zero"));
        }
        if replicas.len() > 1 && !url.starts_with("https://") {
            problems.push(format!("the url '{url}' of replica '{id}' is not https"));
        }
        let earlier = &replicas[..place];
        if earlier.iter().any(|other| other.id == *id || other.number == *number) {
            problems.push(format!("the name or number of replica '{id}' is used twice"));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::identity::{BackupMark, Identity};

    fn joining(count: u64) -> CheckedConfig {
        let replica = |number| ReplicaConfig {
            id: format!("controller-{number}"),
            number,
            url: format!("https://127.0.0.1:{number}"),
        };
        let config = Config {
            cluster: "test".to_owned(),
            id: "controller-1".to_owned(),
            data_dir: PathBuf::new(),
            replicas: (1..=count).map(replica).collect(),
            bootstrap: Bootstrap::Join,
            client: None,
            tick: Config::TICK,
            journal: JournalLimits::default(),
        };
        CheckedConfig { config, own: replica(1) }
    }

    #[test]
    fn a_replica_that_was_restored_forms_a_store_even_when_configured_to_join() {
        let empty = Identity::new("test", "controller-1", 1, 7);
        let mut restored = empty.clone();
        restored.restored = Some(BackupMark { checksum: "sum".to_owned(), epoch: 5 });
        let stage = |identity| Stage::of(&joining(4).config, identity);
        assert_eq!((stage(&empty), stage(&restored)), (Stage::Joining, Stage::Forming));
        let fits = |count, identity| joining(count).check_stage(stage(identity)).is_ok();
        assert_eq!([1, 2, 3, 4].map(|count| fits(count, &empty)), [false, true, true, true]);
        assert_eq!([1, 2, 3, 4].map(|count| fits(count, &restored)), [true, false, true, false]);
    }
}
