//! Appends WAL records with group commit: one write and one fsync for all pending batches.

use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use store_node::{Batch, Entry, HardState, Position, entry_bytes};

use super::record::{self, Header};
use super::recovery::{Scan, ScannedSegment};
use super::segments::{self, Preallocator, Segment, io_error};
use super::{Error, WalContents};
use crate::disk::space::WalSpace;

/// A batch with more bytes of entries is split into several records. A single entry can exceed this size.
const PART_BYTES: usize = 1024 * 1024;
/// Bytes to buffer before writing. Together with [`PART_BYTES`], bounds the buffer size.
const BUFFER_BYTES: usize = 1024 * 1024;

/// A segment that is no longer written to.
struct FullSegment {
    number: u64,
    path: PathBuf,
    highest_index: u64,
}

/// The single writer of the WAL.
pub(crate) struct Wal {
    space: Arc<WalSpace>,
    preallocator: Preallocator,
    segment_bytes: u64,
    id: u64,
    full_segments: VecDeque<FullSegment>,
    current_segment: Segment,
    next_segment: Option<Segment>,
    /// Offset of the next record, after the buffered ones.
    offset: u64,
    /// Highest entry index in the current segment.
    highest_index: u64,
    buffer: Vec<u8>,
    /// True if anything was written since the last fsync.
    dirty: bool,
    /// Sequence number of the last record created.
    written_sequence: u64,
    /// Sequence number of the last fsynced record.
    fsynced_sequence: u64,
    /// Sequence number of the last record that required an fsync.
    acknowledged_sequence: u64,
    /// The highest sequence number that a record on disk reports as fsynced.
    confirmed_on_disk: u64,
    hard_state: HardState,
    last: Position,
    first_retained: u64,
    obsolete_below: u64,
    _lock: File,
}

impl Wal {
    /// Opens the WAL and reads all of it, so that corruption is detected now and not when a peer needs the entries.
    pub(crate) fn open(dir: &Path, segment_bytes: u64, space: Arc<WalSpace>) -> Result<(Self, WalContents), Error> {
        let lock = segments::lock(dir)?;
        let mut scan = Scan::read(dir)?;
        let preallocator = Preallocator::start(dir, segment_bytes, Arc::clone(&space))?;
        let mut files = std::mem::take(&mut scan.files);
        let mut later = files.split_off((scan.last_file + 1).min(files.len())).into_iter();
        let (current, offset, highest_index) = if let Some(last) = files.pop() {
            (reopen_and_truncate(&last)?, last.end as u64, last.highest_index)
        } else {
            preallocator.prepare(1);
            (preallocator.wait(&space)?, 0, 0)
        };
        let next = later.next().map(|file| reopen_and_truncate(&file)).transpose()?;
        if next.is_none() {
            preallocator.prepare(current.number + 1);
        }
        let full = files.into_iter().map(|ScannedSegment { number, path, highest_index, .. }| FullSegment {
            number,
            path,
            highest_index,
        });
        // The previous process may have exited between its write and its fsync.
        current.file.sync_data().map_err(io_error(&current.path))?;
        let wal_id = scan.wal_id();
        let hard_state = scan.hard_state();
        let last = scan.last();
        let (written_sequence, confirmed_on_disk) =
            scan.newest_record.map_or((0, 0), |newest| (newest.sequence, newest.fsynced_sequence));
        let mut wal = Self {
            space,
            preallocator,
            segment_bytes,
            id: wal_id,
            full_segments: full.collect(),
            current_segment: current,
            next_segment: next,
            offset,
            highest_index,
            buffer: Vec::new(),
            dirty: false,
            written_sequence,
            fsynced_sequence: written_sequence,
            acknowledged_sequence: written_sequence,
            confirmed_on_disk,
            hard_state: hard_state.clone().unwrap_or_default(),
            last,
            first_retained: scan.first_retained,
            obsolete_below: scan.obsolete_below,
            _lock: lock,
        };
        wal.update_available_space();
        Ok((wal, WalContents { hard_state, entries: scan.entries }))
    }

    /// Writes the batches in order and fsyncs if any of them requires it, with as few fsyncs as possible.
    ///
    /// After an error the replica must exit, because the state on disk is unknown.
    pub(crate) fn write(&mut self, batches: &[Batch]) -> Result<(), Error> {
        for batch in batches {
            self.append_batch(batch)?;
        }
        self.write_buffer()?;
        if batches.iter().any(|batch| batch.must_sync) {
            self.sync()?;
            self.acknowledged_sequence = self.written_sequence;
            self.release_obsolete_segments();
        }
        self.update_available_space();
        Ok(())
    }

    /// Writes an empty record that reports the last fsync, unless one already does. This makes corruption of the last
    /// fsynced records detectable. Call it when the WAL is idle and before closing.
    pub(crate) fn write_sync_marker(&mut self) -> Result<(), Error> {
        let bytes = record::record_bytes(0) as u64;
        if self.confirmed_on_disk >= self.acknowledged_sequence || self.offset + bytes > self.current_segment.bytes {
            return Ok(());
        }
        let header = self.header(self.hard_state.clone());
        self.buffer_record(header, &[], 0)?;
        self.write_buffer()?;
        self.sync()
    }

    pub(crate) fn space(&self) -> Arc<WalSpace> {
        Arc::clone(&self.space)
    }

    fn append_batch(&mut self, batch: &Batch) -> Result<(), Error> {
        if let Some(meta) = &batch.snapshot {
            self.last = meta.position;
        }
        let mut reset = batch.snapshot.is_some();
        let mut rest = batch.entries.as_slice();
        loop {
            let (count, bytes) = count_fitting_entries(rest, PART_BYTES.min(self.quarter_segment()));
            let (part, later) = rest.split_at(count);
            let mut hard_state = batch.hard_state.clone();
            if !later.is_empty() {
                // The commit index may refer to entries in a later part, which a power failure could lose.
                hard_state.commit = self.hard_state.commit;
            }
            if let Some(last) = part.last() {
                self.last = Position { term: last.term, index: last.index };
            }
            let first_retained = batch.first_retained.unwrap_or(0);
            let header = Header { first_retained, reset, ..self.header(hard_state) };
            self.buffer_record(header, part, bytes)?;
            self.first_retained = self.first_retained.max(first_retained);
            self.highest_index = self.highest_index.max(part.last().map_or(0, |last| last.index));
            if reset {
                self.obsolete_below = self.current_segment.number;
                self.first_retained = first_retained;
            }
            reset = false;
            rest = later;
            if rest.is_empty() {
                return Ok(());
            }
        }
    }

    /// Returns a quarter of the segment size. Limiting parts to this wastes little space at the end of a segment.
    fn quarter_segment(&self) -> usize {
        usize::try_from(self.segment_bytes / 4).unwrap_or(PART_BYTES)
    }

    fn header(&self, hard_state: HardState) -> Header {
        Header {
            wal_id: self.id,
            fsynced_sequence: self.fsynced_sequence,
            hard_state,
            last: self.last,
            ..Header::default()
        }
    }

    /// Buffers a record, rotating to the next segment if it does not fit.
    fn buffer_record(&mut self, mut header: Header, entries: &[Entry], length: usize) -> Result<(), Error> {
        let bytes = record::record_bytes(length);
        if bytes as u64 > self.segment_bytes {
            return Err(Error::TooLong { bytes });
        }
        while self.offset + bytes as u64 > self.current_segment.bytes {
            self.rotate()?;
        }
        self.written_sequence += 1;
        header.segment = self.current_segment.number;
        header.sequence = self.written_sequence;
        header.fsynced_sequence = self.fsynced_sequence;
        record::push(&mut self.buffer, &header, entries);
        self.offset += bytes as u64;
        self.hard_state = header.hard_state;
        if self.buffer.len() >= BUFFER_BYTES { self.write_buffer() } else { Ok(()) }
    }

    fn write_buffer(&mut self) -> Result<(), Error> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let start = self.offset - self.buffer.len() as u64;
        self.current_segment.file.write_all_at(&self.buffer, start).map_err(io_error(&self.current_segment.path))?;
        self.buffer.clear();
        self.buffer.shrink_to(2 * BUFFER_BYTES);
        self.confirmed_on_disk = self.fsynced_sequence;
        self.dirty = true;
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Error> {
        if self.dirty {
            self.current_segment.file.sync_data().map_err(io_error(&self.current_segment.path))?;
            self.dirty = false;
        }
        self.fsynced_sequence = self.written_sequence;
        Ok(())
    }

    /// Rotates to the next segment. Fsyncs the current one first, so that a torn write never spans two segments.
    fn rotate(&mut self) -> Result<(), Error> {
        self.write_buffer()?;
        self.sync()?;
        let next = match self.next_segment.take() {
            Some(next) => next,
            None => self.preallocator.wait(&self.space)?,
        };
        self.preallocator.prepare(next.number + 1);
        let Segment { number, path, .. } = std::mem::replace(&mut self.current_segment, next);
        self.full_segments.push_back(FullSegment {
            number,
            path,
            highest_index: std::mem::take(&mut self.highest_index),
        });
        self.offset = 0;
        Ok(())
    }

    /// Releases the oldest segments that are fully obsolete. The records that make them obsolete are already durable.
    fn release_obsolete_segments(&mut self) {
        while let Some(oldest) = self
            .full_segments
            .pop_front_if(|file| file.number < self.obsolete_below || file.highest_index < self.first_retained)
        {
            self.preallocator.free(oldest.path);
        }
    }

    fn update_available_space(&mut self) {
        self.next_segment = self.next_segment.take().or_else(|| self.preallocator.poll());
        let next = self.next_segment.as_ref().map_or(0, |next| next.bytes);
        self.space.set_available(self.current_segment.bytes - self.offset + next);
    }
}

/// Reopens a segment for appending after its last accepted record, and zeroes the remains of a torn write.
fn reopen_and_truncate(file: &ScannedSegment) -> Result<Segment, Error> {
    let segment = segments::reopen(file.number, &file.path)?;
    if file.has_torn_records {
        tracing::warn!(path = %file.path.display(), offset = file.end, "truncating a torn write that was never acknowledged");
        let zeroed = segments::zero_fill(&segment.file, file.end as u64, segment.bytes, &AtomicBool::new(false));
        zeroed.map_err(io_error(&file.path))?;
    }
    Ok(segment)
}

/// Returns the number and total size of the entries that fit in one record of up to `bound` bytes.
fn count_fitting_entries(entries: &[Entry], bound: usize) -> (usize, usize) {
    let mut bytes = 0;
    for (count, entry) in entries.iter().enumerate() {
        let more = entry_bytes(entry);
        if count > 0 && bytes + more > bound {
            return (count, bytes);
        }
        bytes += more;
    }
    (entries.len(), bytes)
}
