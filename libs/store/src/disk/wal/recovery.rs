//! Scans the whole WAL at startup and distinguishes a torn tail from corruption.

use std::fs;
use std::path::{Path, PathBuf};

use store_node::{Entry, HardState, Position};

use super::record::{self, Header, RecordView};
use super::segments::{self, io_error};
use super::{Corruption, Error};

/// The scan result for one segment.
#[derive(Debug)]
pub(super) struct ScannedSegment {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    /// Highest entry index in the segment, or 0 if it has no entries.
    pub(super) highest_index: u64,
    /// Offset after the last accepted record.
    pub(super) end: usize,
    /// True if records of this segment start after `end`. They are remains of a torn write and must never become valid.
    pub(super) has_torn_records: bool,
    /// True if a record appears to start exactly at `end`.
    record_starts_at_end: bool,
    /// Offset of the first readable record after `end`.
    first_readable_offset: Option<usize>,
}

/// The result of scanning all segments in order.
#[derive(Debug, Default)]
pub(super) struct Scan {
    pub(super) files: Vec<ScannedSegment>,
    /// Index in `files` of the segment in which the WAL ends.
    pub(super) last_file: usize,
    /// The newest accepted record.
    pub(super) newest_record: Option<Header>,
    pub(super) entries: Vec<Entry>,
    pub(super) first_retained: u64,
    /// Segments below this number are obsolete, because a snapshot from the leader replaced them.
    pub(super) obsolete_below: u64,
    wal_id: Option<u64>,
    later_records: LaterRecords,
}

/// Summarizes the readable records after an unreadable one: the highest sequence number that they report as fsynced,
/// their own lowest sequence number, and the newest header.
#[derive(Debug, Default)]
struct LaterRecords {
    fsynced_sequence: u64,
    lowest_sequence: Option<u64>,
    newest: Option<Header>,
}

impl Scan {
    pub(super) fn read(dir: &Path) -> Result<Self, Error> {
        let mut scan = Self::default();
        for (number, path) in segments::list(dir)? {
            let bytes = fs::read(&path).map_err(io_error(&path))?;
            scan.read_file(number, path, &bytes)?;
        }
        match scan.find_corruption() {
            Some(corruption) => Err(Error::Corrupt(Box::new(corruption))),
            None => Ok(scan),
        }
    }

    fn read_file(&mut self, number: u64, path: PathBuf, bytes: &[u8]) -> Result<(), Error> {
        let mut file = ScannedSegment {
            number,
            path,
            highest_index: 0,
            end: 0,
            has_torn_records: false,
            record_starts_at_end: false,
            first_readable_offset: None,
        };
        while let Some(rest) = bytes.get(file.end..)
            && let Some(view) = RecordView::parse(rest).filter(|view| self.is_next_record(&view.header, number))
        {
            file.end += view.size();
            let entries = view.entries(rest)?;
            file.highest_index = file.highest_index.max(entries.last().map_or(0, |entry| entry.index));
            self.accept_record(view.header, entries);
        }
        record::check_not_newer(bytes, file.end, self.wal_id, number)
            .map_err(|source| Error::Newer { path: file.path.clone(), source })?;
        let rest = bytes.get(file.end..).unwrap_or_default();
        file.record_starts_at_end = record::has_record_prefix(rest, number);
        for candidate in record::candidate_offsets(bytes, file.end) {
            let bytes = bytes.get(candidate..).unwrap_or_default();
            file.has_torn_records |= record::has_record_prefix(bytes, number);
            if let Some(view) = RecordView::parse(bytes) {
                let readable_offset = self.track_later_record(view.header, number).then_some(candidate);
                file.first_readable_offset = file.first_readable_offset.or(readable_offset);
            }
        }
        if file.end > 0 {
            self.last_file = self.files.len();
        }
        self.files.push(file);
        Ok(())
    }

    fn is_next_record(&self, header: &Header, segment: u64) -> bool {
        let is_first_record = self.files.is_empty() && self.newest_record.is_none();
        let expected_sequence = self.newest_record.as_ref().map(|newest| newest.sequence + 1);
        header.segment == segment
            && self.wal_id.is_none_or(|wal_id| wal_id == header.wal_id)
            && (is_first_record || expected_sequence == Some(header.sequence))
    }

    fn accept_record(&mut self, header: Header, mut entries: Vec<Entry>) {
        self.wal_id = Some(header.wal_id);
        if header.reset {
            self.entries.clear();
            self.obsolete_below = header.segment;
            // The new log can start below the previous compaction index.
            self.first_retained = 0;
        }
        if header.first_retained > self.first_retained {
            self.first_retained = header.first_retained;
            self.entries.retain(|entry| entry.index >= header.first_retained);
        }
        if let Some(first) = entries.first() {
            while self.entries.pop_if(|existing| existing.index >= first.index).is_some() {}
        }
        self.entries.append(&mut entries);
        self.newest_record = Some(header);
    }

    /// Tracks a record found after an unreadable one. Returns true if it belongs to this segment and WAL and is newer
    /// than the accepted records.
    fn track_later_record(&mut self, header: Header, segment: u64) -> bool {
        let last_accepted = self.newest_record.as_ref().map_or(0, |newest| newest.sequence);
        let belongs_to_wal = header.segment == segment && *self.wal_id.get_or_insert(header.wal_id) == header.wal_id;
        if !belongs_to_wal || header.sequence <= last_accepted {
            return false;
        }
        let later = &mut self.later_records;
        later.fsynced_sequence = later.fsynced_sequence.max(header.fsynced_sequence);
        later.lowest_sequence =
            Some(later.lowest_sequence.map_or(header.sequence, |lowest_sequence| lowest_sequence.min(header.sequence)));
        if later.newest.as_ref().is_none_or(|newest| newest.sequence < header.sequence) {
            later.newest = Some(header);
        }
        true
    }

    /// Detects corruption: an unreadable record that a later record reports as fsynced.
    fn find_corruption(&self) -> Option<Corruption> {
        let newest = self.later_records.newest.clone()?;
        let before_lowest =
            self.later_records.lowest_sequence.map_or(0, |lowest_sequence| lowest_sequence.saturating_sub(1));
        let unreadable_sequence = self.newest_record.as_ref().map_or(before_lowest, |newest| newest.sequence + 1);
        if self.later_records.fsynced_sequence < unreadable_sequence {
            return None;
        }
        let file = self.files.get(self.last_file)?;
        let next = self.files.get(self.last_file + 1);
        let corrupt_next_file = next.filter(|next| {
            !file.record_starts_at_end && file.first_readable_offset.is_none() && next.first_readable_offset != Some(0)
        });
        let (path, offset) = corrupt_next_file.map_or((&file.path, file.end), |next| (&next.path, 0));
        Some(Corruption {
            path: path.clone(),
            offset: offset as u64,
            unreadable_sequence,
            fsynced_sequence: self.later_records.fsynced_sequence,
            hard_state: newest.hard_state,
            last: newest.last,
        })
    }

    /// Returns the WAL ID, or a new one if the WAL is empty.
    pub(super) fn wal_id(&self) -> u64 {
        self.wal_id.unwrap_or_else(crate::random_id::random_id)
    }

    pub(super) fn hard_state(&self) -> Option<HardState> {
        self.newest_record.as_ref().map(|newest| newest.hard_state.clone())
    }

    pub(super) fn last(&self) -> Position {
        self.newest_record.as_ref().map_or_else(Position::default, |newest| newest.last)
    }
}
