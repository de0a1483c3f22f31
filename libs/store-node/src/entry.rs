//! Wire and disk encoding of a log entry: position, kind, and either a transaction or a membership change.

use raft::eraftpb::{Entry, EntryType};

use crate::codec::{Error, Reader, Writer};
use crate::membership::change::{MAX_CHANGE_BYTES, MembershipChange};
use crate::txn::MAX_TXN_BYTES;

const TRANSACTION: u8 = 0;
const CHANGE: u8 = 1;
/// Size of the term, index, kind and payload length.
const FIXED_BYTES: usize = 8 + 8 + 1 + 4;

/// Returns true if the entry's kind marks a membership change.
pub fn is_membership_change(entry: &Entry) -> bool {
    entry.get_entry_type() != EntryType::EntryNormal
}

/// Returns the size of an entry as encoded by [`write_entry`].
pub fn entry_bytes(entry: &Entry) -> usize {
    FIXED_BYTES + entry.data.len() + entry.context.len()
}

/// Writes an entry.
pub fn write_entry(writer: &mut Writer, entry: &Entry) {
    writer.u64(entry.term);
    writer.u64(entry.index);
    if is_membership_change(entry) {
        writer.u8(CHANGE);
        writer.bytes(&entry.context);
    } else {
        writer.u8(TRANSACTION);
        writer.bytes(&entry.data);
    }
}

/// Reads an entry written by [`write_entry`].
pub fn read_entry(reader: &mut Reader) -> Result<Entry, Error> {
    let term = reader.u64("entry term")?;
    let index = reader.u64("entry index")?;
    let mut entry = Entry { term, index, ..Entry::default() };
    match reader.u8("entry kind")? {
        TRANSACTION => entry.data = reader.bytes("entry data", MAX_TXN_BYTES)?,
        CHANGE => {
            entry.set_entry_type(EntryType::EntryConfChange);
            entry.context = reader.bytes("entry context", MAX_CHANGE_BYTES)?;
        }
        found => return Err(Error::Unknown { field: "entry kind", found: found.into() }),
    }
    Ok(entry)
}

/// Returns true if this version can apply the entry: a transaction without context, or a membership change without
/// data.
pub(crate) fn is_well_formed(entry: &Entry) -> bool {
    match MembershipChange::from_entry(entry) {
        Ok(None) => entry.context.is_empty(),
        Ok(Some(_)) => true,
        Err(_) => false,
    }
}
