//! Commands to the node's thread.

use std::path::PathBuf;

use store_node::{
    MembershipChange, MembershipOutcome, PeerMessage, Progress, ProposalOutcome, SnapshotMessage, SnapshotMeta, Table,
    Txn,
};
use tokio::sync::oneshot;

use crate::handle::ReadError;

/// Commands that may wait. Callers hold a permit each, peers' messages are dropped when it is full.
pub(crate) const INBOX: usize = 16 * 1024;

/// One command to the node's thread.
#[derive(Debug)]
pub(crate) enum Command {
    Message(PeerMessage),
    Txn { txn: Txn, answer: oneshot::Sender<ProposalOutcome> },
    ChangeMembership { change: MembershipChange, answer: oneshot::Sender<MembershipOutcome> },
    Progress { answer: oneshot::Sender<Vec<Progress>> },
    Read { answer: oneshot::Sender<Result<(), ReadError>> },
    Persisted(u64),
    Unreachable(u64),
    SnapshotReceived { message: Box<SnapshotMessage>, table: Box<Table>, file: PathBuf, answer: oneshot::Sender<()> },
    SnapshotSent { peer: u64, delivered: bool },
    SnapshotTaken(SnapshotMeta),
    SnapshotFailed,
    Stand(bool),
    Close,
}
