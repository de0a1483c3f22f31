//! The WAL record format: a fixed-size header, the entries, and zero padding to a multiple of eight bytes.

use bytes::Bytes;
use store_node::{CodecError, Entry, HardState, Position, Reader, Writer, entry_bytes, read_entry, write_entry};

use crate::disk::format::{self, NewerFormat};

/// Starts every record. Together with the random WAL ID, it keeps client data from being mistaken for a record.
const MAGIC: [u8; 4] = format::WAL_RECORD.bytes;
pub(super) const HEADER_BYTES: usize = 104;
/// Record alignment, which makes scanning for records cheap.
pub(super) const ALIGNMENT: usize = 8;
/// Offset of the first header byte that the checksum covers.
const CHECKSUM_START: usize = 8;
/// Flag: a snapshot from the leader replaced the whole log, so all earlier records are obsolete.
const RESET: u64 = 1;

/// A record header.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Header {
    /// Random ID generated when the WAL was created.
    pub(super) wal_id: u64,
    /// The segment number.
    pub(super) segment: u64,
    /// Sequence number, consecutive across segments and restarts.
    pub(super) sequence: u64,
    /// Sequence number of the last fsynced record when this one was written.
    pub(super) fsynced_sequence: u64,
    pub(super) hard_state: HardState,
    /// The last log position after this record.
    pub(super) last: Position,
    /// Entries below this index are compacted. 0 if unknown.
    pub(super) first_retained: u64,
    /// True if all earlier records are obsolete.
    pub(super) reset: bool,
}

/// A parsed record whose entries are still in the segment's buffer.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct RecordView {
    pub(super) header: Header,
    /// Number of entries.
    count: usize,
    /// Size of the encoded entries in bytes.
    length: usize,
}

/// Returns the size of a record whose entries take `length` bytes.
pub(super) fn record_bytes(length: usize) -> usize {
    (HEADER_BYTES + length).next_multiple_of(ALIGNMENT)
}

/// Appends a record to `buffer`, whose length is a multiple of [`ALIGNMENT`].
pub(super) fn push(buffer: &mut Vec<u8>, header: &Header, entries: &[Entry]) {
    let start = buffer.len();
    let Header { wal_id, segment, sequence, fsynced_sequence, hard_state, last, first_retained, reset } = header;
    let HardState { term, vote, commit, .. } = hard_state;
    let mut writer = Writer::from(std::mem::take(buffer));
    writer.raw(&MAGIC);
    // Placeholder for the checksum.
    writer.u32(0);
    // A segment is far smaller than 4 GiB, and the WAL rejects records that do not fit in one.
    writer.count(entries.iter().map(entry_bytes).sum());
    writer.count(entries.len());
    let flags = if *reset { RESET } else { 0 };
    for field in [
        wal_id,
        segment,
        sequence,
        fsynced_sequence,
        term,
        vote,
        commit,
        &last.index,
        &last.term,
        first_retained,
        &flags,
    ] {
        writer.u64(*field);
    }
    for entry in entries {
        write_entry(&mut writer, entry);
    }
    *buffer = writer.finish();
    let checksum = crc32fast::hash(buffer.get(start + CHECKSUM_START..).unwrap_or_default());
    if let Some(checksum_field) = buffer.get_mut(start + MAGIC.len()..start + CHECKSUM_START) {
        checksum_field.copy_from_slice(&checksum.to_le_bytes());
    }
    buffer.resize(buffer.len().next_multiple_of(ALIGNMENT), 0);
}

impl RecordView {
    /// Parses the record at the start of `bytes`, if it is complete and its checksum is valid.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (head, rest) = bytes.split_at_checked(HEADER_BYTES)?;
        if !head.starts_with(&MAGIC) {
            return None;
        }
        let checksum = u32_at(head, 4)?;
        let length = u32_at(head, 8)? as usize;
        let count = u32_at(head, 12)? as usize;
        let entries = rest.get(..length)?;
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(head.get(CHECKSUM_START..)?);
        hasher.update(entries);
        if hasher.finalize() != checksum {
            return None;
        }
        let field = |offset: usize| u64_at(head, 16 + 8 * offset);
        let hard_state = HardState { term: field(4)?, vote: field(5)?, commit: field(6)?, ..HardState::default() };
        let header = Header {
            wal_id: field(0)?,
            segment: field(1)?,
            sequence: field(2)?,
            fsynced_sequence: field(3)?,
            hard_state,
            last: Position { index: field(7)?, term: field(8)? },
            first_retained: field(9)?,
            reset: field(10)? & RESET != 0,
        };
        Some(Self { header, count, length })
    }

    /// Returns the record's size, including padding.
    pub(super) fn size(&self) -> usize {
        record_bytes(self.length)
    }

    /// Decodes the entries. `bytes` must be the slice that the record was parsed from.
    pub(super) fn entries(&self, bytes: &[u8]) -> Result<Vec<Entry>, CodecError> {
        // Copy the bytes, because a slice would keep the whole segment in memory.
        let payload = bytes.get(HEADER_BYTES..HEADER_BYTES + self.length).unwrap_or_default();
        let mut reader = Reader::new(Bytes::copy_from_slice(payload));
        let entries = (0..self.count).map(|_| read_entry(&mut reader)).collect::<Result<Vec<_>, _>>()?;
        reader.finish()?;
        Ok(entries)
    }
}

/// Returns true if `bytes` appears to start with a record of this segment, even an unreadable one.
pub(super) fn has_record_prefix(bytes: &[u8], segment: u64) -> bool {
    bytes.starts_with(&MAGIC) && u64_at(bytes, 24) == Some(segment)
}

/// Fails if a record of a newer format starts at `offset` of a segment.
///
/// In a recycled segment, old client data follows the last record and may look like any magic. So a newer format must
/// start a new segment, or keep the positions of the WAL ID and the segment number.
pub(super) fn check_not_newer(
    bytes: &[u8],
    offset: usize,
    wal_id: Option<u64>,
    segment: u64,
) -> Result<(), NewerFormat> {
    let rest = bytes.get(offset..).unwrap_or_default();
    let is_record = offset == 0 || (u64_at(rest, 16) == wal_id && u64_at(rest, 24) == Some(segment));
    if is_record { format::WAL_RECORD.check_not_newer(rest) } else { Ok(()) }
}

/// Returns the offsets, from `from` on, at which a record could start. Skips zero-filled pages.
pub(super) fn candidate_offsets(bytes: &[u8], from: usize) -> impl Iterator<Item = usize> + '_ {
    const PAGE: usize = 4096;
    const ZEROS: [u8; PAGE] = [0; PAGE];
    let first = from / PAGE;
    let pages = bytes.chunks(PAGE).enumerate().skip(first).filter(|(_, page)| *page != &ZEROS[..page.len()]);
    let words = pages.flat_map(|(number, page)| {
        page.chunks_exact(ALIGNMENT).enumerate().map(move |(word, bytes)| (number * PAGE + word * ALIGNMENT, bytes))
    });
    words.filter(move |(offset, word)| *offset >= from && word.starts_with(&MAGIC)).map(|(offset, _)| offset)
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    bytes.get(offset..offset + 4)?.try_into().ok().map(u32::from_le_bytes)
}

fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes.get(offset..offset + 8)?.try_into().ok().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_round_trips_and_bit_flips_are_detected() {
        let hard_state = HardState { term: 3, vote: 2, commit: 77, ..HardState::default() };
        let last = Position { term: 3, index: 9 };
        let header = Header {
            wal_id: 5,
            segment: 4,
            sequence: 8,
            fsynced_sequence: 7,
            hard_state,
            last,
            first_retained: 2,
            reset: true,
        };
        let entry = Entry { term: 3, index: 9, data: vec![1; 13].into(), ..Entry::default() };
        let mut bytes = Vec::new();
        push(&mut bytes, &header, std::slice::from_ref(&entry));
        let found = RecordView::parse(&bytes).unwrap();
        assert_eq!((&found.header, found.size()), (&header, bytes.len()));
        assert_eq!(found.entries(&bytes).unwrap(), vec![entry.clone()]);
        let used = HEADER_BYTES + entry_bytes(&entry);
        for offset in 0..used {
            let mut flipped = bytes.clone();
            flipped[offset] ^= 1;
            assert_eq!(RecordView::parse(&flipped), None, "byte {offset}");
        }
        assert!((0..used).all(|length| RecordView::parse(&bytes[..length]).is_none()));
    }
}
