use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use store_node::{Batch, DiskState, Entry, HardState, Membership, Position, SnapshotMeta};
use tokio_util::sync::CancellationToken;

use super::record::RecordView;
use super::{Corruption, Error, Wal, WalContents, segments};
use crate::disk::space::WalSpace;

const SEGMENT: u64 = 64 * 1024;

struct Fixture {
    dir: tempfile::TempDir,
    space: Arc<WalSpace>,
    closed: CancellationToken,
}

fn hard_state(commit: u64) -> HardState {
    HardState { term: 3, vote: 2, commit, ..HardState::default() }
}

fn entries(term: u64, indexes: RangeInclusive<u64>, bytes: usize) -> Vec<Entry> {
    indexes.map(|index| Entry { term, index, data: vec![7; bytes].into(), ..Entry::default() }).collect()
}

fn batch(entries: Vec<Entry>, commit: u64) -> Batch {
    Batch { entries, hard_state: hard_state(commit), must_sync: true, ..Batch::default() }
}

fn positions(recovered: &WalContents) -> Vec<(u64, u64)> {
    recovered.entries.iter().map(|entry| (entry.term, entry.index)).collect()
}

fn at(term: u64, indexes: RangeInclusive<u64>) -> Vec<(u64, u64)> {
    indexes.map(|index| (term, index)).collect()
}

impl Fixture {
    fn new() -> Self {
        let closed = CancellationToken::new();
        Self { dir: tempfile::tempdir().unwrap(), space: WalSpace::new(SEGMENT / 4, closed.clone()), closed }
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    fn open(&self) -> Result<(Wal, WalContents), Error> {
        Wal::open(self.path(), SEGMENT, Arc::clone(&self.space))
    }

    fn recovered(&self) -> WalContents {
        self.open().unwrap().1
    }

    fn corruption(&self) -> Corruption {
        match self.open().map(|_| ()) {
            Err(Error::Corrupt(corruption)) => *corruption,
            other => panic!("expected corruption, got {other:?}"),
        }
    }

    fn files(&self) -> Vec<u64> {
        segments::list(self.path()).unwrap().into_iter().map(|(number, _)| number).collect()
    }

    fn file(&self, number: u64) -> std::path::PathBuf {
        self.path().join(format!("{number:020}.wal"))
    }
}

/// Returns the start and end offset of each consecutive record in a segment.
fn records(bytes: &[u8]) -> Vec<(usize, usize)> {
    let mut offsets = Vec::new();
    let mut start = 0;
    while let Some(found) = RecordView::parse(&bytes[start..]) {
        offsets.push((start, start + found.size()));
        start += found.size();
    }
    offsets
}

#[test]
fn entries_survive_segment_rotation_and_restarts() {
    let fixture = Fixture::new();
    for start in 0..5_u64 {
        let (mut wal, recovered) = fixture.open().unwrap();
        assert_eq!(positions(&recovered), at(3, 1..=start * 100));
        for n in 0..10 {
            let first = start * 100 + n * 10 + 1;
            wal.write(&[batch(entries(3, first..=first + 9, 300), first)]).unwrap();
        }
    }
    assert_eq!(fixture.recovered().hard_state, Some(hard_state(491)));
    assert!(fixture.files().len() > 2, "{:?}", fixture.files());
}

#[test]
fn entries_overwrite_their_indexes_and_snapshot_replaces_all() {
    let fixture = Fixture::new();
    let (mut wal, _) = fixture.open().unwrap();
    wal.write(&[batch(entries(1, 1..=9, 20), 3), batch(entries(2, 5..=6, 20), 3)]).unwrap();
    drop(wal);
    assert_eq!(positions(&fixture.recovered()), [at(1, 1..=4), at(2, 5..=6)].concat());
    let (mut wal, _) = fixture.open().unwrap();
    let meta = SnapshotMeta { position: Position { term: 3, index: 50 }, membership: Membership::default() };
    wal.write(&[Batch { snapshot: Some(meta), ..batch(vec![], 50) }, batch(entries(3, 51..=52, 20), 50)]).unwrap();
    wal.write(&[Batch { first_retained: Some(52), ..batch(vec![], 52) }]).unwrap();
    drop(wal);
    assert_eq!(positions(&fixture.recovered()), at(3, 52..=52));
}

#[test]
fn oversized_batch_is_split_and_oversized_entry_is_rejected() {
    let fixture = Fixture::new();
    let (mut wal, _) = fixture.open().unwrap();
    wal.write(&[batch(entries(3, 1..=40, 30_000), 40)]).unwrap();
    let rejected = wal.write(&[batch(entries(3, 41..=41, 70_000), 40)]);
    assert!(matches!(rejected, Err(Error::TooLong { .. })), "{rejected:?}");
    drop(wal);
    let recovered = fixture.recovered();
    assert_eq!((positions(&recovered), recovered.hard_state), (at(3, 1..=40), Some(hard_state(40))));
}

/// Writes ten fsynced batches and one unsynced batch. Returns the segment's bytes and the record offsets.
fn write_ten_synced_and_one_unsynced(fixture: &Fixture) -> (Vec<u8>, Vec<(usize, usize)>) {
    let (mut wal, _) = fixture.open().unwrap();
    for index in 1..=10 {
        wal.write(&[batch(entries(3, index..=index, 40), index - 1)]).unwrap();
    }
    wal.write(&[Batch { must_sync: false, ..batch(entries(3, 11..=11, 40), 10) }]).unwrap();
    drop(wal);
    let bytes = std::fs::read(fixture.file(1)).unwrap();
    let offsets = records(&bytes);
    assert_eq!(offsets.len(), 11);
    (bytes, offsets)
}

#[test]
fn torn_last_write_loses_nothing_fsynced() {
    let fixture = Fixture::new();
    let (bytes, offsets) = write_ten_synced_and_one_unsynced(&fixture);
    let (start, end) = offsets[10];
    for cut in start..end {
        let mut torn = bytes.clone();
        torn[cut..].fill(0);
        std::fs::write(fixture.file(1), &torn).unwrap();
        let (mut wal, recovered) = fixture.open().unwrap();
        // The last bytes are only alignment padding.
        let whole = torn[start..end] == bytes[start..end];
        assert_eq!(positions(&recovered), at(3, 1..=if whole { 11 } else { 10 }), "truncated at {cut}");
        let next = recovered.entries.len() as u64 + 1;
        wal.write(&[batch(entries(3, next..=12, 40), 10)]).unwrap();
        drop(wal);
        assert_eq!(positions(&fixture.recovered()), at(3, 1..=12), "truncated at {cut}");
    }
}

#[test]
fn bit_flip_in_fsynced_record_is_detected_and_located() {
    let fixture = Fixture::new();
    let (bytes, offsets) = write_ten_synced_and_one_unsynced(&fixture);
    for (position, (start, end)) in offsets[..10].iter().enumerate() {
        let used = super::record::HEADER_BYTES + 21 + 40;
        assert!(start + used <= *end);
        for at in (*start..start + used).step_by(if position == 4 { 1 } else { 7 }) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x10;
            std::fs::write(fixture.file(1), &flipped).unwrap();
            let found = fixture.corruption();
            let unreadable_sequence = position as u64 + 1;
            assert_eq!(
                (found.path, found.offset, found.unreadable_sequence),
                (fixture.file(1), *start as u64, unreadable_sequence),
                "byte {at}"
            );
            assert_eq!((found.fsynced_sequence, found.hard_state), (10, hard_state(10)), "byte {at}");
            assert_eq!(found.last, Position { term: 3, index: 11 });
        }
    }
}

#[test]
fn corruption_at_segment_boundary_is_detected() {
    let fixture = Fixture::new();
    let (mut wal, _) = fixture.open().unwrap();
    for index in 1..=100 {
        wal.write(&[batch(entries(3, index..=index, 1000), index - 1)]).unwrap();
    }
    drop(wal);
    let first = std::fs::read(fixture.file(1)).unwrap();
    let (last, _) = *records(&first).last().unwrap();
    let second = std::fs::read(fixture.file(2)).unwrap();
    for (number, bytes, position) in [(1, &first, last + 50), (1, &first, last), (1, &first, 0), (2, &second, 200)] {
        let mut flipped = bytes.clone();
        flipped[position] ^= 1;
        std::fs::write(fixture.file(number), &flipped).unwrap();
        let found = fixture.corruption();
        let offset = if position >= last { last } else { 0 };
        assert_eq!(
            (found.path, found.offset),
            (fixture.file(number), offset as u64),
            "byte {position} of file {number}"
        );
        assert_eq!((found.fsynced_sequence, found.last.index), (99, 100));
        std::fs::write(fixture.file(number), bytes).unwrap();
    }
}

#[test]
fn last_fsynced_batch_is_protected_only_after_sync_marker() {
    for with_marker in [false, true] {
        let fixture = Fixture::new();
        let (mut wal, _) = fixture.open().unwrap();
        for index in 1..=3 {
            wal.write(&[batch(entries(3, index..=index, 40), index - 1)]).unwrap();
        }
        if with_marker {
            wal.write_sync_marker().unwrap();
            wal.write_sync_marker().unwrap();
        }
        drop(wal);
        let mut bytes = std::fs::read(fixture.file(1)).unwrap();
        let offsets = records(&bytes);
        assert_eq!(offsets.len(), if with_marker { 4 } else { 3 }, "one sync marker is enough");
        bytes[offsets[2].0 + 110] ^= 1;
        std::fs::write(fixture.file(1), &bytes).unwrap();
        if with_marker {
            assert_eq!(fixture.corruption().unreadable_sequence, 3);
        } else {
            assert_eq!(positions(&fixture.recovered()), at(3, 1..=2), "indistinguishable from a torn write");
        }
    }
}

#[test]
fn remains_of_torn_write_are_not_resurrected() {
    let fixture = Fixture::new();
    let (mut wal, _) = fixture.open().unwrap();
    wal.write(&[batch(entries(3, 1..=1, 40), 0)]).unwrap();
    // One write of two records, where the first is torn.
    wal.write(&[batch(entries(3, 2..=2, 40), 0), batch(entries(3, 3..=3, 40), 0)]).unwrap();
    drop(wal);
    let mut bytes = std::fs::read(fixture.file(1)).unwrap();
    let (second, _) = records(&bytes)[1];
    bytes[second + 120] ^= 1;
    std::fs::write(fixture.file(1), &bytes).unwrap();
    let (mut wal, recovered) = fixture.open().unwrap();
    assert_eq!(positions(&recovered), at(3, 1..=1));
    wal.write(&[batch(entries(4, 2..=2, 40), 0)]).unwrap();
    drop(wal);
    assert_eq!(
        positions(&fixture.recovered()),
        vec![(3, 1), (4, 2)],
        "the stale third record has the next sequence number"
    );
}

#[test]
fn stale_records_in_recycled_segments_are_ignored() {
    let fixture = Fixture::new();
    let (mut wal, _) = fixture.open().unwrap();
    for index in 1..=1009 {
        let first_retained = (index % 50 == 0).then(|| index - 20);
        wal.write(&[Batch { first_retained, ..batch(entries(3, index..=index, 1000), index - 1) }]).unwrap();
    }
    drop(wal);
    let file_count = std::fs::read_dir(fixture.path()).unwrap().count();
    assert!(file_count <= 7, "{file_count} of 17 files remain");
    assert_eq!(positions(&fixture.recovered()), at(3, 980..=1009));
    // The preallocated next segment contains only stale records.
    let starts_with_current_record = |number: &u64| {
        let bytes = std::fs::read(fixture.file(*number)).unwrap();
        RecordView::parse(&bytes).is_some_and(|found| found.header.segment == *number)
    };
    let last = fixture.files().into_iter().rfind(starts_with_current_record).unwrap();
    let bytes = std::fs::read(fixture.file(last)).unwrap();
    let offsets: Vec<_> = records(&bytes);
    let is_current = |start: usize| RecordView::parse(&bytes[start..]).unwrap().header.segment == last;
    let newest = offsets.iter().rev().find(|(start, _)| is_current(*start)).unwrap();
    let mut torn = bytes.clone();
    torn[newest.0 + 200] ^= 1;
    std::fs::write(fixture.file(last), &torn).unwrap();
    assert_eq!(
        positions(&fixture.recovered()),
        at(3, 980..=1008),
        "stale records after a torn one do not prove an fsync"
    );
}

#[test]
fn missing_segment_and_concurrent_open_are_rejected() {
    let fixture = Fixture::new();
    let (mut wal, _) = fixture.open().unwrap();
    assert!(matches!(fixture.open(), Err(Error::InUse { .. })));
    for index in 1..=200 {
        wal.write(&[batch(entries(3, index..=index, 1000), index - 1)]).unwrap();
    }
    drop(wal);
    std::fs::remove_file(fixture.file(2)).unwrap();
    assert!(matches!(fixture.open(), Err(Error::MissingSegment { number: 2, .. })));
}

#[test]
fn full_disk_rejects_proposals_and_blocks_writes_until_space_is_freed() {
    let fixture = Fixture::new();
    let (mut wal, _) = fixture.open().unwrap();
    wal.write(&[batch(entries(3, 1..=1, 40), 0)]).unwrap();
    // Simulates a full disk: the third segment cannot be created.
    let obstacle = fixture.path().join(format!("{:020}.tmp", 3));
    std::fs::create_dir(&obstacle).unwrap();
    let mut index = 1;
    while fixture.space.allocation_error().is_none() {
        index += 1;
        wal.write(&[batch(entries(3, index..=index, 1000), index - 1)]).unwrap();
        assert!(index < 10_000, "allocation never failed");
    }
    assert_eq!(
        fixture.space.disk_state(),
        DiskState::Full,
        "most of the second segment remains for the hard state and the leader's entries"
    );
    while fixture.space.disk_state() != DiskState::Stalled {
        index += 1;
        wal.write(&[batch(entries(3, index..=index, 1000), index - 1)]).unwrap();
    }
    let last = index;
    let writing = std::thread::spawn(move || {
        // This exceeds the remaining space, so it blocks.
        wal.write(&[batch(entries(3, last + 1..=last + 40, 1000), last)]).unwrap();
        wal
    });
    std::fs::remove_dir(&obstacle).unwrap();
    let wal = writing.join().unwrap();
    assert_eq!(fixture.space.allocation_error(), None);
    drop(wal);
    assert_eq!(positions(&fixture.recovered()), at(3, 1..=last + 40));
}

#[test]
fn closing_the_store_ends_the_wait_for_space() {
    let fixture = Fixture::new();
    let (mut wal, _) = fixture.open().unwrap();
    std::fs::create_dir(fixture.path().join(format!("{:020}.tmp", 3))).unwrap();
    fixture.closed.cancel();
    let rejected = (1..1000).find_map(|index| wal.write(&[batch(entries(3, index..=index, 1000), 0)]).err());
    assert!(matches!(rejected, Some(Error::Closed)), "{rejected:?}");
}

#[test]
fn stale_data_that_looks_like_a_newer_magic_is_ignored() {
    let fixture = Fixture::new();
    fixture.open().unwrap().0.write(&[batch(entries(3, 1..=1, 40), 0)]).unwrap();
    let mut bytes = std::fs::read(fixture.file(1)).unwrap();
    let (_, end) = records(&bytes)[0];
    bytes[end..end + 400].copy_from_slice(&b"FWR2".repeat(100));
    std::fs::write(fixture.file(1), &bytes).unwrap();
    assert_eq!(positions(&fixture.recovered()), at(3, 1..=1));
}
