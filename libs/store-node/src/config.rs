//! Node configuration, and the rationale for each limit passed to `raft`.

use raft::ReadOnlyOption;

/// Minimum election timeout in ticks. Also the interval of the leader's quorum check.
const ELECTION_TICKS: usize = 10;
/// Maximum election timeout in ticks. Timeouts are spread over one to two election periods to make split votes rare.
const MAX_ELECTION_TICKS: usize = 20;
/// Heartbeat interval in ticks. Five heartbeats fit in an election period, so four can be lost or late without an
/// election.
const HEARTBEAT_TICKS: usize = 2;
/// Maximum bytes of entries per append message. At least one entry is always sent, and no entry is larger than this.
const MAX_APPEND_BYTES: u64 = 1024 * 1024;
/// Maximum in-flight appends per follower. With one message per group commit and sub-millisecond round trips, this
/// never throttles a healthy follower, and it bounds the memory that a dead follower costs.
const MAX_INFLIGHT_MESSAGES: usize = 128;
/// Maximum bytes of uncommitted entries. Further proposals are rejected, not queued.
const MAX_UNCOMMITTED_BYTES: u64 = 32 * 1024 * 1024;
/// Maximum bytes of entries applied per `Ready`, so that a long replay does not starve ticks and messages.
const MAX_APPLIED_BYTES_PER_READY: u64 = 4 * 1024 * 1024;

/// Snapshot thresholds. A snapshot is due as soon as either one is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// Entries applied since the last snapshot.
    pub entries: u64,
    /// Bytes of entries applied since the last snapshot.
    pub bytes: u64,
}

impl Default for SnapshotPolicy {
    /// 20,000 entries replay in well under a second, and the in-memory log holds at most three times 16 MiB,
    /// unless a follower is catching up.
    fn default() -> Self {
        Self { entries: 20_000, bytes: 16 * 1024 * 1024 }
    }
}

/// A deliberately injected bug, used only to prove that the simulation detects it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InjectedBug {
    /// Correct behavior, as in production.
    #[default]
    None,
    /// Reads are served from local state without a read index.
    SkipReadIndex,
    /// The leader confirms reads with `raft`'s lease instead of a quorum.
    LeaseBasedReads,
    /// Read contexts repeat after a restart, and a retried round reuses its context.
    ReusedReadContext,
}

/// The configuration of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// Raft ID of this replica. Must not be zero.
    pub raft_id: u64,
    /// Unique ID of this process start. Part of every read context.
    pub boot_id: u64,
    /// Seed for election timeouts. The same on all replicas of a store.
    pub seed: u64,
    /// Snapshot thresholds.
    pub snapshots: SnapshotPolicy,
    /// Always [`InjectedBug::None`] outside simulations.
    #[doc(hidden)]
    pub injected_bug: InjectedBug,
}

impl Config {
    pub(crate) fn to_raft(&self, applied: u64) -> raft::Config {
        raft::Config {
            id: self.raft_id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied,
            max_size_per_msg: MAX_APPEND_BYTES,
            max_inflight_msgs: MAX_INFLIGHT_MESSAGES,
            // A leader that loses its quorum steps down within two election periods.
            check_quorum: true,
            // Pre-vote keeps a partitioned replica from disrupting the others with a higher term.
            pre_vote: true,
            min_election_tick: ELECTION_TICKS,
            max_election_tick: MAX_ELECTION_TICKS,
            // Lease-based reads returned stale data in 148 of 200 tested network partitions, so every read is confirmed
            // by a quorum.
            read_only_option: match self.injected_bug {
                InjectedBug::LeaseBasedReads => ReadOnlyOption::LeaseBased,
                _ => ReadOnlyOption::Safe,
            },
            // Followers serve reads and watches, so they must learn of a commit immediately, not with the next entry.
            skip_bcast_commit: false,
            // The node already proposes a batch of inputs as one message, and raft's own batching has no size limit.
            batch_append: false,
            priority: 0,
            max_uncommitted_size: MAX_UNCOMMITTED_BYTES,
            max_committed_size_per_ready: MAX_APPLIED_BYTES_PER_READY,
        }
    }

    /// Returns the election timeout for `term`, in ticks.
    pub(crate) fn election_timeout(&self, term: u64) -> usize {
        crate::election_timeout::timeout_ticks(self.seed, self.raft_id, term, ELECTION_TICKS, MAX_ELECTION_TICKS)
    }

    /// Returns the longest election timeout that raft accepts, in ticks.
    pub(crate) fn max_election_timeout() -> usize {
        MAX_ELECTION_TICKS - 1
    }
}
