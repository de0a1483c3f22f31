//! The inputs of a node, which say what happened outside, and its outputs, which say what has to happen there.

use raft::eraftpb::Message;

use crate::RequestId;
use crate::log::Batch;
use crate::membership::Membership;
use crate::membership::change::{MembershipChange, MembershipOutcome};
use crate::message::{PeerMessage, SnapshotMessage};
use crate::proposals::ProposalOutcome;
use crate::table::{SnapshotMeta, Table};
use crate::txn::{Changes, TermFence, Txn};

/// An event outside of the node, given to [`crate::Node::step`].
#[derive(Debug)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Input {
    /// One tick of the shell's clock passed.
    Tick,
    /// A checked message arrived.
    Message(PeerMessage),
    /// A caller wants a transaction.
    Propose { id: RequestId, txn: Txn },
    /// A caller wants to change the membership.
    ChangeMembership { id: RequestId, change: MembershipChange },
    /// A caller wants to read.
    Read { id: RequestId },
    /// All batches up to this number are on disk.
    Persisted { number: u64 },
    /// Messages to this peer were lost or can't be delivered.
    Unreachable { peer: u64 },
    /// A leader's snapshot was received in full, and its contents lie ready to be made durable.
    Snapshot { message: Box<SnapshotMessage>, table: Box<Table> },
    /// A snapshot was delivered to a follower, or couldn't be.
    SnapshotSent { peer: u64, delivered: bool },
    /// A snapshot of our own state is durable.
    SnapshotTaken(SnapshotMeta),
    /// A snapshot of our own state couldn't be written.
    SnapshotFailed,
    /// Start an election without waiting for a timeout: this replica is the only one, so nobody else can be leading.
    Campaign,
    /// This replica is about to stop: hand leadership over.
    HandOver,
    /// Permission to lead. A replica without it hands leadership over and doesn't campaign; it votes and acknowledges
    /// as ever.
    Stand(bool),
}

/// A request to send a follower a snapshot, as a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotOrder {
    /// The follower's Raft id.
    pub to: u64,
    /// The leader's term.
    pub term: u64,
    /// The follower needs a snapshot that covers this entry; a newer one may be sent.
    pub index: u64,
}

/// The leader and its term, seen from this replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaView {
    /// Raft id of the leader, if one is known.
    pub leader: Option<u64>,
    /// The current term.
    pub term: u64,
    /// This replica's fence: it leads, and has applied everything committed before its term.
    pub fence: Option<TermFence>,
}

/// Work that a step leaves to the outside. All of it may be done at once and in any order, except that batches are
/// written in order.
#[derive(Debug, Default)]
pub struct Outputs {
    /// Messages to send now, in order per peer. Their promises are on disk already.
    pub messages: Vec<Message>,
    /// Batches for the log; answered by [`Input::Persisted`].
    pub batches: Vec<Batch>,
    /// Answers to [`Input::Propose`].
    pub proposals: Vec<(RequestId, ProposalOutcome)>,
    /// Answers to [`Input::ChangeMembership`].
    pub membership_answers: Vec<(RequestId, MembershipOutcome)>,
    /// Set when the membership changed, by an entry or by a leader's snapshot.
    pub membership: Option<Membership>,
    /// Reads that may be served from the state as it is now or later.
    pub reads: Vec<RequestId>,
    /// Reads that are given up.
    pub lost_reads: Vec<RequestId>,
    /// Changes of the state, by revision.
    pub changes: Vec<Changes>,
    /// Set when the whole state was replaced by a snapshot: the revision it is at. Comes before `changes`.
    pub replaced: Option<u64>,
    /// Set when the view of who leads changed.
    pub view: Option<ReplicaView>,
    /// Snapshots to send; answered by [`Input::SnapshotSent`].
    pub snapshots: Vec<SnapshotOrder>,
    /// Set when a snapshot of the state is to be written; answered by [`Input::SnapshotTaken`] or
    /// [`Input::SnapshotFailed`].
    pub snapshot_due: bool,
    /// Set when a repair ended with this step: the replica votes again.
    pub repaired: bool,
}
