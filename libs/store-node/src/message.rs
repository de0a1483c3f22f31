//! Wire encoding of Raft messages between replicas.
//!
//! A custom, bounded codec keeps remote input away from raft's protobuf parser. A message is accepted only if it has a
//! peer-to-peer kind, a term, and a shape that `raft` handles without panicking. The sender is taken from the client
//! certificate.

use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};

use crate::codec::{self, Reader, Writer};
use crate::entry::{entry_bytes, is_well_formed, read_entry, write_entry};
use crate::log::to_raft_snapshot;
use crate::membership::Membership;
use crate::table::{Position, SnapshotMeta};

/// Maximum size of an encoded message in bytes: a full append or one maximum-size entry, plus the fixed fields of the
/// entries.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;

const ENCODING_VERSION: u8 = 1;
/// A read context is 24 bytes and a leadership transfer context is 16.
const MAX_CONTEXT_BYTES: usize = 64;
/// Enough for 1 MiB of entries that have only their fixed fields.
const MAX_ENTRIES: usize = 64 * 1024;

/// The reason why a peer message was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// The bytes are not a message of a supported version.
    #[error("failed to decode a message")]
    Codec(#[from] codec::Error),
    /// The message has no term, which is only valid for local messages.
    #[error("message has no term")]
    NoTerm,
    /// The message kind is never sent between replicas.
    #[error("messages of kind {kind:?} are not accepted from a peer")]
    Kind { kind: MessageType },
    /// The entries are invalid for the message kind, or are not consecutive.
    #[error("message of kind {kind:?} has invalid entries")]
    Entries { kind: MessageType },
}

/// A validated message from an authenticated replica.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerMessage(pub(crate) Message);

/// A validated snapshot header. The snapshot contents are transferred separately.
#[derive(Clone, Debug, PartialEq)]
pub struct SnapshotMessage(pub(crate) Message, SnapshotMeta);

const KINDS_BY_TAG: [(u8, MessageType); 11] = [
    (1, MessageType::MsgAppend),
    (2, MessageType::MsgAppendResponse),
    (3, MessageType::MsgRequestVote),
    (4, MessageType::MsgRequestVoteResponse),
    (5, MessageType::MsgHeartbeat),
    (6, MessageType::MsgHeartbeatResponse),
    (7, MessageType::MsgTimeoutNow),
    (8, MessageType::MsgReadIndex),
    (9, MessageType::MsgReadIndexResp),
    (10, MessageType::MsgRequestPreVote),
    (11, MessageType::MsgRequestPreVoteResponse),
];

/// Encodes a message. Sender and recipient are omitted because the connection identifies them.
pub fn encode(message: &Message) -> Result<Vec<u8>, Error> {
    let kind = message.get_msg_type();
    let Some((tag, _)) = KINDS_BY_TAG.iter().find(|(_, known)| *known == kind) else {
        return Err(Error::Kind { kind });
    };
    let entries: usize = message.get_entries().iter().map(entry_bytes).sum();
    let mut writer = Writer::with_capacity(96 + entries);
    writer.u8(ENCODING_VERSION);
    writer.u8(*tag);
    writer.flag(message.reject);
    for field in [message.term, message.log_term, message.index, message.commit, message.commit_term] {
        writer.u64(field);
    }
    writer.u64(message.reject_hint);
    writer.u64(message.request_snapshot);
    writer.bytes(&message.context);
    writer.count(message.get_entries().len());
    for entry in message.get_entries() {
        write_entry(&mut writer, entry);
    }
    Ok(writer.finish())
}

impl PeerMessage {
    /// Decodes and validates a message that `from` sent to `to`.
    pub fn decode(bytes: Bytes, from: u64, to: u64) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        reader.version("message version", ENCODING_VERSION)?;
        let mut message = Message::default();
        message.set_msg_type(kind(reader.u8("kind")?)?);
        message.from = from;
        message.to = to;
        message.reject = reader.flag("reject")?;
        message.term = reader.u64("term")?;
        message.log_term = reader.u64("log term")?;
        message.index = reader.u64("index")?;
        message.commit = reader.u64("commit")?;
        message.commit_term = reader.u64("commit term")?;
        message.reject_hint = reader.u64("reject hint")?;
        message.request_snapshot = reader.u64("requested snapshot")?;
        message.context = reader.bytes("context", MAX_CONTEXT_BYTES)?;
        let count = reader.count("entries", MAX_ENTRIES)?;
        let entries = (0..count).map(|_| read_entry(&mut reader)).collect::<Result<Vec<_>, _>>()?;
        message.set_entries(entries.into());
        reader.finish()?;
        validate(&message)?;
        Ok(Self(message))
    }

    /// Validates a message from another node in the same process. Used by simulations.
    pub fn from_raft(message: Message) -> Result<Self, Error> {
        validate(&message)?;
        Ok(Self(message))
    }

    /// Returns true if the message appends entries, which need WAL space.
    pub fn has_entries(&self) -> bool {
        has_entries(&self.0)
    }
}

pub(crate) fn has_entries(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend && !message.get_entries().is_empty()
}

impl SnapshotMessage {
    /// Encodes a snapshot header.
    pub fn encode(term: u64, meta: &SnapshotMeta) -> Vec<u8> {
        let mut writer = Writer::with_capacity(128);
        writer.u8(ENCODING_VERSION);
        writer.u64(term);
        writer.u64(meta.position.term);
        writer.u64(meta.position.index);
        meta.membership.encode(&mut writer);
        writer.finish()
    }

    /// Decodes and validates a snapshot header that `from` sent to `to`.
    pub fn decode(bytes: Bytes, from: u64, to: u64) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        reader.version("message version", ENCODING_VERSION)?;
        let term = reader.u64("term")?;
        let position = Position { term: reader.u64("snapshot term")?, index: reader.u64("snapshot index")? };
        let membership = Membership::decode(&mut reader)?;
        reader.finish()?;
        Self::new(from, to, term, SnapshotMeta { position, membership })
    }

    /// Creates a snapshot header sent by `from`, the leader of `term`.
    pub fn new(from: u64, to: u64, term: u64, meta: SnapshotMeta) -> Result<Self, Error> {
        if term == 0 || meta.position.index == 0 || meta.position.term == 0 || meta.position.term > term {
            return Err(Error::NoTerm);
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgSnapshot);
        message.from = from;
        message.to = to;
        message.term = term;
        message.set_snapshot(to_raft_snapshot(&meta));
        Ok(Self(message, meta))
    }

    /// Returns the last entry and the membership that the snapshot covers.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.1
    }
}

fn kind(tag: u8) -> Result<MessageType, codec::Error> {
    let known = KINDS_BY_TAG.iter().find(|(known, _)| *known == tag);
    known.map(|(_, kind)| *kind).ok_or(codec::Error::Unknown { field: "kind", found: tag.into() })
}

fn validate(message: &Message) -> Result<(), Error> {
    let kind = message.get_msg_type();
    if !KINDS_BY_TAG.iter().any(|(_, known)| *known == kind) {
        return Err(Error::Kind { kind });
    }
    if message.term == 0 {
        return Err(Error::NoTerm);
    }
    let is_valid = match kind {
        MessageType::MsgAppend => has_consecutive_entries(message),
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp => has_single_read_context(message.get_entries()),
        _ => message.get_entries().is_empty(),
    };
    if is_valid { Ok(()) } else { Err(Error::Entries { kind }) }
}

fn has_consecutive_entries(message: &Message) -> bool {
    let mut index = message.index;
    let mut term = message.log_term;
    message.get_entries().iter().all(|entry| {
        let is_valid = entry.index.checked_sub(1) == Some(index)
            && entry.term > 0
            && entry.term >= term
            && entry.term <= message.term
            && is_well_formed(entry);
        index = entry.index;
        term = entry.term;
        is_valid
    })
}

fn has_single_read_context(entries: &[Entry]) -> bool {
    matches!(entries, [only] if !only.data.is_empty() && only.data.len() <= MAX_CONTEXT_BYTES)
}

#[cfg(test)]
#[path = "message_test.rs"]
mod tests;
