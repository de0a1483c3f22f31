//! Transactions: types, limits and log entry encoding.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::{self, Reader, Writer};

/// Maximum preconditions plus operations per transaction. The limit bounds how long one entry holds the table lock.
pub const MAX_OPERATIONS: usize = 1024;
/// Maximum size of an encoded transaction in bytes. An entry must fit in one message and one WAL batch.
pub const MAX_TXN_BYTES: usize = 1024 * 1024;
/// Maximum key length in bytes. Ample for object names joined by slashes.
pub const MAX_KEY_BYTES: usize = 1024;

const ENCODING_VERSION: u8 = 1;

/// The leader-term fence: a fencing token that holds the term in which a leader made a decision. A transaction has no
/// effect if its fence differs from the term of its log entry, so a deposed leader cannot write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, PartialOrd, Ord, Hash)]
pub struct TermFence(pub u64);

/// A condition that must hold for a transaction to take effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Precondition {
    /// The key does not exist.
    Absent { key: String },
    /// The key exists and was last modified at this revision.
    AtRevision { key: String, revision: u64 },
}

impl Precondition {
    /// Returns the key that the precondition checks.
    pub fn key(&self) -> &str {
        match self {
            Self::Absent { key } | Self::AtRevision { key, .. } => key,
        }
    }
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Op {
    /// Creates or overwrites the key.
    Put { key: String, value: Bytes },
    /// Deletes the key, if it exists.
    Delete { key: String },
}

impl Op {
    fn key(&self) -> &str {
        match self {
            Self::Put { key, .. } | Self::Delete { key } => key,
        }
    }
}

/// The result of evaluating a committed transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOutcome {
    /// All preconditions held and all operations were applied.
    Committed {
        /// Revision of the changes, or the store's current revision if nothing changed.
        revision: u64,
    },
    /// A precondition failed. Nothing was applied.
    Conflict {
        /// Each key named in a precondition, with its modification revision (`None` if absent).
        current: Vec<(String, Option<u64>)>,
    },
    /// The leader-term fence differs from the entry's term. Nothing was applied.
    Fenced,
}

/// A value with the revision of its last change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionedValue {
    /// The value.
    pub value: Bytes,
    /// Revision of the key's last change.
    pub revision: u64,
}

/// A key with its value and the revision of its last change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Bytes,
    /// Revision of the key's last change.
    pub revision: u64,
}

/// A change to one key within a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The key.
    pub key: String,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<Bytes>,
}

/// All changes of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The revision.
    pub revision: u64,
    /// The revision's changes, in the order of the transaction.
    pub changes: Vec<KeyChange>,
}

/// The reason why a transaction is invalid and was not proposed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// There are more than [`MAX_OPERATIONS`] preconditions and operations.
    #[error("{found} conditions and operations, at most {MAX_OPERATIONS} are allowed")]
    TooManyOperations { found: usize },
    /// The transaction exceeds [`MAX_TXN_BYTES`].
    #[error("size is {found} bytes, at most {MAX_TXN_BYTES} are allowed")]
    TooLarge { found: usize },
    /// A key is empty or longer than [`MAX_KEY_BYTES`].
    #[error("key length is {found} bytes, must be 1 to {MAX_KEY_BYTES}")]
    KeyLength { found: usize },
    /// Two operations modify the same key.
    #[error("key '{key}' is modified twice")]
    DuplicateKey { key: String },
    /// The bytes are not a transaction of a supported version.
    #[error("failed to decode a transaction")]
    Codec(#[from] codec::Error),
}

/// A validated transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Txn {
    fence: Option<TermFence>,
    when: Vec<Precondition>,
    then: Vec<Op>,
}

impl Txn {
    /// Creates a transaction and validates it against the limits.
    pub fn new(fence: Option<TermFence>, when: Vec<Precondition>, then: Vec<Op>) -> Result<Self, Error> {
        let txn = Self { fence, when, then };
        txn.validate()?;
        Ok(txn)
    }

    /// Returns the term in which the proposer believes it is the leader.
    pub fn fence(&self) -> Option<TermFence> {
        self.fence
    }

    /// Returns the preconditions.
    pub fn when(&self) -> &[Precondition] {
        &self.when
    }

    /// Returns the operations.
    pub fn then(&self) -> &[Op] {
        &self.then
    }

    fn validate(&self) -> Result<(), Error> {
        let found = self.when.len() + self.then.len();
        if found > MAX_OPERATIONS {
            return Err(Error::TooManyOperations { found });
        }
        for key in self.when.iter().map(Precondition::key).chain(self.then.iter().map(Op::key)) {
            if key.is_empty() || key.len() > MAX_KEY_BYTES {
                return Err(Error::KeyLength { found: key.len() });
            }
        }
        let mut seen = BTreeSet::new();
        if let Some(duplicate) = self.then.iter().map(Op::key).find(|key| !seen.insert(*key)) {
            return Err(Error::DuplicateKey { key: duplicate.to_owned() });
        }
        let found = self.encoded_bytes();
        if found > MAX_TXN_BYTES { Err(Error::TooLarge { found }) } else { Ok(()) }
    }

    fn encoded_bytes(&self) -> usize {
        // The header is the version, fence and two counts. Each item is a tag, a length and at most one more number or
        // length.
        const HEAD: usize = 1 + 1 + 8 + 4 + 4;
        const ITEM: usize = 1 + 4 + 8;
        let when: usize = self.when.iter().map(|when| ITEM + when.key().len()).sum();
        let then: usize = self.then.iter().map(|op| ITEM + op.key().len() + value_bytes(op)).sum();
        HEAD + when + then
    }

    /// Encodes the transaction as log entry data.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(self.encoded_bytes());
        writer.u8(ENCODING_VERSION);
        writer.flag(self.fence.is_some());
        writer.u64(self.fence.map_or(0, |fence| fence.0));
        writer.count(self.when.len());
        for when in &self.when {
            encode_precondition(&mut writer, when);
        }
        writer.count(self.then.len());
        for op in &self.then {
            encode_op(&mut writer, op);
        }
        writer.finish()
    }

    /// Decodes the output of [`Txn::encode`] and revalidates it, because it may come from another replica.
    pub fn decode(bytes: Bytes) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        reader.version("transaction version", ENCODING_VERSION)?;
        let fenced = reader.flag("fence flag")?;
        let term = reader.u64("fence")?;
        let count = reader.count("conditions", MAX_OPERATIONS)?;
        let when = (0..count).map(|_| decode_precondition(&mut reader)).collect::<Result<Vec<_>, _>>()?;
        let count = reader.count("operations", MAX_OPERATIONS)?;
        let then = (0..count).map(|_| decode_op(&mut reader)).collect::<Result<Vec<_>, _>>()?;
        reader.finish()?;
        Self::new(fenced.then_some(TermFence(term)), when, then)
    }
}

fn value_bytes(op: &Op) -> usize {
    match op {
        Op::Put { value, .. } => value.len(),
        Op::Delete { .. } => 0,
    }
}

fn encode_precondition(writer: &mut Writer, when: &Precondition) {
    match when {
        Precondition::Absent { key } => {
            writer.u8(0);
            writer.bytes(key.as_bytes());
        }
        Precondition::AtRevision { key, revision } => {
            writer.u8(1);
            writer.bytes(key.as_bytes());
            writer.u64(*revision);
        }
    }
}

fn decode_precondition(reader: &mut Reader) -> Result<Precondition, codec::Error> {
    match reader.u8("condition")? {
        0 => Ok(Precondition::Absent { key: reader.string("key", MAX_KEY_BYTES)? }),
        1 => Ok(Precondition::AtRevision {
            key: reader.string("key", MAX_KEY_BYTES)?,
            revision: reader.u64("revision")?,
        }),
        found => Err(codec::Error::Unknown { field: "condition", found: found.into() }),
    }
}

fn encode_op(writer: &mut Writer, op: &Op) {
    match op {
        Op::Put { key, value } => {
            writer.u8(0);
            writer.bytes(key.as_bytes());
            writer.bytes(value);
        }
        Op::Delete { key } => {
            writer.u8(1);
            writer.bytes(key.as_bytes());
        }
    }
}

fn decode_op(reader: &mut Reader) -> Result<Op, codec::Error> {
    match reader.u8("operation")? {
        0 => Ok(Op::Put { key: reader.string("key", MAX_KEY_BYTES)?, value: reader.bytes("value", MAX_TXN_BYTES)? }),
        1 => Ok(Op::Delete { key: reader.string("key", MAX_KEY_BYTES)? }),
        found => Err(codec::Error::Unknown { field: "operation", found: found.into() }),
    }
}

#[cfg(test)]
#[path = "txn_test.rs"]
mod tests;
