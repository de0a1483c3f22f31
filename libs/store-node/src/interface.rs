//! A node's inputs (external events) and outputs (work for the caller to perform).

use raft::eraftpb::Message;

use crate::RequestId;
use crate::log::Batch;
use crate::membership::Membership;
use crate::membership::change::{MembershipChange, MembershipOutcome};
use crate::message::{PeerMessage, SnapshotMessage};
use crate::table::{SnapshotMeta, Table};
use crate::txn::{Changes, TermFence, Txn, TxnOutcome};

/// An external event, passed to [`crate::Node::step`].
#[derive(Debug)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Input {
    /// The caller's clock advanced by one tick.
    Tick,
    /// A validated peer message arrived.
    Message(PeerMessage),
    /// A client proposes a transaction.
    Propose { id: RequestId, txn: Txn },
    /// A client requests a membership change.
    ChangeMembership { id: RequestId, change: MembershipChange },
    /// A client requests a linearizable read.
    Read { id: RequestId },
    /// All batches up to this number are durable.
    Persisted { number: u64 },
    /// Messages to this peer were lost or cannot be delivered.
    Unreachable { peer: u64 },
    /// A snapshot from the leader was received in full and is ready to be persisted.
    Snapshot { message: Box<SnapshotMessage>, table: Box<Table> },
    /// Sending a snapshot to a follower succeeded or failed.
    SnapshotSent { peer: u64, delivered: bool },
    /// A snapshot of the local state is durable.
    SnapshotTaken(SnapshotMeta),
    /// Writing a snapshot of the local state failed.
    SnapshotFailed,
    /// Starts an election without waiting for the timeout. Used when this replica is the only voter.
    StartElection,
    /// Transfers leadership because this replica is shutting down.
    TransferLeadership,
    /// Sets whether this replica is eligible to lead. An ineligible replica transfers leadership and does not start
    /// elections, but still votes and acknowledges entries.
    SetEligible(bool),
    /// Sets whether this replica can write.
    SetDiskState(DiskState),
}

/// Whether a replica can write its WAL.
///
/// A replica that cannot write transfers leadership to one that can. It leads only while there is none, so that reads
/// continue. The caller must reject its proposals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskState {
    /// The replica can write.
    #[default]
    Writable,
    /// The WAL cannot grow. Its remaining space is for another leader's entries.
    Full,
    /// The replica cannot store another leader's entries either. The caller must drop them.
    Stalled,
}

/// A request to send a snapshot file to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotRequest {
    /// The follower's Raft ID.
    pub to: u64,
    /// The leader's term.
    pub term: u64,
    /// The snapshot must cover at least this index.
    pub index: u64,
}

/// This replica's view of the leader and term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaView {
    /// Raft ID of the leader, if known.
    pub leader: Option<u64>,
    /// The current term.
    pub term: u64,
    /// The leader-term fence for writes. Set if this replica is the leader and has applied everything committed before
    /// its term.
    pub fence: Option<TermFence>,
    /// True on a follower that cannot store the leader's entries, so that its state falls behind.
    pub stalled: bool,
}

/// The work that a step produces. It can be performed concurrently and in any order, except that batches must be
/// written in order.
#[derive(Debug, Default)]
pub struct Outputs {
    /// Messages to send now, in order per peer. The state that they acknowledge is already durable.
    pub messages: Vec<Message>,
    /// Batches to write to the WAL. Acknowledged with [`Input::Persisted`].
    pub batches: Vec<Batch>,
    /// Responses to [`Input::Propose`].
    pub proposals: Vec<(RequestId, ProposalOutcome)>,
    /// Responses to [`Input::ChangeMembership`].
    pub membership_responses: Vec<(RequestId, MembershipOutcome)>,
    /// The new membership, if an entry or a snapshot changed it.
    pub membership: Option<Membership>,
    /// Reads that can be served from the current or any later state.
    pub reads: Vec<RequestId>,
    /// Reads that timed out.
    pub expired_reads: Vec<RequestId>,
    /// State changes, by revision.
    pub changes: Vec<Changes>,
    /// The new revision, if a snapshot replaced the whole state. Handle this before `changes`.
    pub restored_revision: Option<u64>,
    /// The new view, if the leader, the term or the leader-term fence changed.
    pub view: Option<ReplicaView>,
    /// Snapshots to send. Acknowledged with [`Input::SnapshotSent`].
    pub snapshots: Vec<SnapshotRequest>,
    /// True if a local snapshot should be written. Acknowledged with [`Input::SnapshotTaken`] or
    /// [`Input::SnapshotFailed`].
    pub snapshot_due: bool,
    /// True if this replica finished recovering lost log entries in this step, so it votes again.
    pub repaired: bool,
}

/// The result of proposing a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProposalOutcome {
    /// The transaction was committed and evaluated.
    Applied(TxnOutcome),
    /// The transaction was not appended because this replica is not the leader.
    NotLeader,
    /// The transaction was not appended because too many entries are uncommitted.
    Overloaded,
    /// Another leader's entry overwrote the transaction. It never takes effect.
    Replaced,
    /// The transaction was appended by a leader that was then deposed. It may or may not take effect.
    Unknown,
}
