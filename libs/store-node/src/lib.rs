//! One store replica as a deterministic state machine without I/O: inputs in, outputs out.
//!
//! [`Node`] wraps the `raft` crate's `RawNode`. It owns no thread, socket, clock, file or source of randomness, so a
//! whole cluster can run on one thread from one seed. All I/O is an output: messages to send now, batches to persist,
//! and responses to requests. Messages that depend on a batch stay inside the node until the caller reports
//! [`Input::Persisted`], so they cannot be sent too early.
//!
//! A [`Membership`] is the set of replicas that form the store. It is unrelated to member clusters. A replica is
//! identified by its Raft ID, a positive integer that is never reused.

mod codec;
mod config;
mod election_timeout;
mod entry;
mod interface;
mod log;
mod membership;
mod message;
mod node;
mod replay;
mod table;
mod txn;

pub use codec::{Error as CodecError, Reader, Writer};
#[doc(hidden)]
pub use config::InjectedBug;
pub use config::{Config, SnapshotPolicy};
pub use entry::{entry_bytes, is_membership_change, read_entry, write_entry};
pub use interface::ProposalOutcome;
pub use interface::{DiskState, Input, Outputs, ReplicaView, SnapshotRequest};
pub use log::Batch;
pub use membership::change::{MembershipChange, MembershipOutcome, MembershipRejection};
pub use membership::{
    MAX_NAME_BYTES, MAX_REMOVED_REPLICAS, MAX_REPLICAS, MAX_URL_BYTES, Membership, ReplicaInfo, Role,
};
pub use message::{Error as MessageError, MAX_MESSAGE_BYTES, PeerMessage, SnapshotMessage, encode as encode_message};
pub use node::membership::Progress;
pub use node::repair::Repair;
pub use node::{Error, Node};
pub use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType};
pub use replay::replay;
pub use table::{Command, CommandOutcome, Position, SharedTable, SnapshotMeta, StateMachine, Table};
pub use txn::{
    Changes, Error as TxnError, KeyChange, KeyValue, MAX_KEY_BYTES, MAX_OPERATIONS, MAX_TXN_BYTES, Op, Precondition,
    TermFence, Txn, TxnOutcome, VersionedValue,
};

/// Identifies a proposal or read within one process. Chosen by the caller and never sent to another replica.
pub type RequestId = u64;
