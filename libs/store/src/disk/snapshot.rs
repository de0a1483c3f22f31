//! The snapshot file format: a header, blocks of keys and an end marker, each with its own checksum.
//!
//! The same bytes are stored on disk and sent to followers. A backup additionally contains its origin and the sealed
//! journal files, which followers fetch separately.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use store_node::{
    CodecError, KeyValue, MAX_KEY_BYTES, MAX_TXN_BYTES, Membership, Position, Reader, SnapshotMeta, Table, Writer,
};

use super::format::{self, NewerFormat};
use super::{files, journal_file_path};

const MAGIC: [u8; 8] = format::SNAPSHOT.bytes;
/// Target block size: small enough to checksum and send in one piece.
const BLOCK_BYTES: usize = 256 * 1024;
/// A block can exceed [`BLOCK_BYTES`] by one key with a maximum-size value.
const MAX_BLOCK_BYTES: usize = BLOCK_BYTES + MAX_TXN_BYTES + MAX_KEY_BYTES + 64;
const HEADER: u8 = 0;
const KEYS: u8 = 1;
const END: u8 = 2;
/// Block kind for a backup's origin. Only present in backups.
const ORIGIN: u8 = 3;
/// Block kind for a chunk of a sealed journal file. Only present in backups.
const JOURNAL: u8 = 4;
/// Maximum length of a cluster or replica name.
const MAX_NAME_BYTES: usize = 4 * 1024;
/// Number of snapshots to retain: the newest, and one fallback in case it is unreadable.
const RETAINED_SNAPSHOTS: usize = 2;

/// The reason why a snapshot cannot be written or read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// The file cannot be read or written.
    #[error("failed to access the snapshot")]
    Io(#[from] io::Error),
    /// The file is corrupt or is not a snapshot.
    #[error("snapshot is corrupt: {detail}")]
    Corrupt { detail: String },
    /// A newer version wrote the file.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// A block cannot be decoded.
    #[error("failed to decode a snapshot block")]
    Codec(#[from] CodecError),
}

/// The store, replica and time of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) cluster: String,
    pub(crate) replica: String,
    pub(crate) taken_seconds: u64,
}

/// The data that a backup contains in addition to the state.
#[derive(Clone, Copy)]
pub(crate) struct BackupExtras<'a> {
    pub(crate) origin: &'a Origin,
    /// The paths of the sealed journal files, by name.
    pub(crate) journal: &'a BTreeMap<String, PathBuf>,
}

/// The contents of a snapshot file.
pub(crate) struct Contents {
    pub(crate) table: Table,
    /// `None` unless the snapshot is a backup.
    pub(crate) origin: Option<Origin>,
    /// Names of the included journal files.
    pub(crate) journal: BTreeSet<String>,
}

/// What a reader does with the keys that it has verified.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    Load,
    /// The table in the [`Contents`] has only its header.
    Discard,
}

/// The keys that a reader has seen.
#[derive(Default)]
struct KeyCursor {
    count: u64,
    last: String,
}

fn corrupt(detail: impl Into<String>) -> Error {
    Error::Corrupt { detail: detail.into() }
}

/// A snapshot file on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotFile {
    pub(crate) path: PathBuf,
    pub(crate) position: Position,
}

/// Returns the path of a snapshot file. File names sort by index.
pub(crate) fn path_of(dir: &Path, position: Position) -> PathBuf {
    dir.join(format!("{:020}-{:020}.snapshot", position.index, position.term))
}

/// Lists all snapshot files, newest first.
pub(crate) fn list(dir: &Path) -> io::Result<Vec<SnapshotFile>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if let Some(position) = position_of(&path) {
            found.push(SnapshotFile { path, position });
        }
    }
    found.sort_by_key(|file| std::cmp::Reverse(file.position.index));
    Ok(found)
}

fn position_of(path: &Path) -> Option<Position> {
    let name = path.file_name()?.to_str()?.strip_suffix(".snapshot")?;
    let (index, term) = name.split_once('-')?;
    Some(Position { term: term.parse().ok()?, index: index.parse().ok()? })
}

/// Removes all but the newest snapshots.
pub(crate) fn prune(dir: &Path) -> io::Result<()> {
    for file in list(dir)?.iter().skip(RETAINED_SNAPSHOTS) {
        fs::remove_file(&file.path)?;
    }
    Ok(())
}

/// Removes partially written files left by an earlier process.
pub(crate) fn remove_temporary(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "tmp") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Writes the table durably as a snapshot file.
pub(crate) fn save(dir: &Path, table: &Table) -> Result<SnapshotFile, Error> {
    let position = table.meta().position;
    let path = path_of(dir, position);
    let temporary = path.with_extension("tmp");
    if let Err(error) = write_file(&temporary, table) {
        // A partial file would keep the last free space, which the WAL needs.
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }
    files::publish(&temporary, &path)?;
    Ok(SnapshotFile { path, position })
}

fn write_file(path: &Path, table: &Table) -> Result<(), Error> {
    let mut output = BufWriter::new(File::create(path)?);
    write(&mut output, table, None)?;
    Ok(output.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?)
}

/// Reads a snapshot file and verifies every block.
pub(crate) fn load(path: &Path) -> Result<Table, Error> {
    Ok(read(&mut BufReader::new(File::open(path)?))?.table)
}

/// Verifies a snapshot file as [`load`] does, but holds only one block in memory. Returns its metadata.
pub(crate) fn verify(path: &Path) -> Result<SnapshotMeta, Error> {
    Ok(read_with(&mut BufReader::new(File::open(path)?), Keys::Discard, |_, _| Ok(()))?.table.meta())
}

/// Writes the table as a snapshot, or as a backup if `extras` is set.
pub(crate) fn write(output: &mut impl Write, table: &Table, extras: Option<BackupExtras<'_>>) -> Result<(), Error> {
    output.write_all(&MAGIC)?;
    write_block(output, encode_header(table))?;
    let mut block = new_block();
    for (key, value) in table.iter() {
        block.bytes(key.as_bytes());
        block.u64(value.revision);
        block.bytes(&value.value);
        if block.len() >= BLOCK_BYTES {
            write_block(output, std::mem::replace(&mut block, new_block()))?;
        }
    }
    write_block(output, block)?;
    if let Some(BackupExtras { origin: Origin { cluster, replica, taken_seconds }, journal }) = extras {
        let mut block = Writer::with_capacity(256);
        block.u8(ORIGIN);
        block.bytes(cluster.as_bytes());
        block.bytes(replica.as_bytes());
        block.u64(*taken_seconds);
        write_block(output, block)?;
        for (name, path) in journal {
            write_journal(output, name, path)?;
        }
    }
    let mut end = Writer::with_capacity(16);
    end.u8(END);
    end.u64(table.len() as u64);
    write_block(output, end)
}

/// Writes a journal file in chunks. A file that this replica lacks is skipped and counted in the backup's summary.
fn write_journal(output: &mut impl Write, name: &str, path: &Path) -> Result<(), Error> {
    let Some(mut file) = files::if_exists(File::open(path))? else { return Ok(()) };
    loop {
        let mut chunk = Vec::with_capacity(BLOCK_BYTES);
        if Read::by_ref(&mut file).take(BLOCK_BYTES as u64).read_to_end(&mut chunk)? == 0 {
            return Ok(());
        }
        let mut block = Writer::with_capacity(chunk.len() + 64);
        block.u8(JOURNAL);
        block.bytes(name.as_bytes());
        block.bytes(&chunk);
        write_block(output, block)?;
    }
}

fn new_block() -> Writer {
    let mut block = Writer::with_capacity(BLOCK_BYTES + 4096);
    block.u8(KEYS);
    block
}

fn encode_header(table: &Table) -> Writer {
    let mut header = Writer::with_capacity(256);
    let SnapshotMeta { position, membership } = table.meta();
    header.u8(HEADER);
    header.u64(position.term);
    header.u64(position.index);
    header.u64(table.revision());
    header.u64(table.epoch());
    membership.encode(&mut header);
    header
}

fn write_block(output: &mut impl Write, block: Writer) -> Result<(), Error> {
    let bytes = block.finish();
    let mut head = Writer::with_capacity(8);
    head.count(bytes.len());
    head.u32(crc32fast::hash(&bytes));
    output.write_all(&head.finish())?;
    output.write_all(&bytes)?;
    Ok(())
}

/// Reads a snapshot and verifies every block.
pub(crate) fn read(input: &mut impl Read) -> Result<Contents, Error> {
    read_with(input, Keys::Load, |_, _| Ok(()))
}

/// Extracts the journal files of a backup into a directory.
pub(crate) fn extract_journal(backup: &Path, dir: &Path) -> Result<(), Error> {
    let mut created = BTreeSet::new();
    let mut input = BufReader::new(File::open(backup)?);
    read_with(&mut input, Keys::Discard, |name, chunk| {
        let path = journal_file_path(dir, name);
        // Overwrite anything left by an interrupted attempt.
        let is_new = created.insert(path.clone());
        let mut options = fs::OpenOptions::new();
        let mut file = options.create(true).write(true).truncate(is_new).append(!is_new).open(&path)?;
        file.write_all(chunk)
    })?;
    for path in created {
        File::open(path)?.sync_all()?;
    }
    Ok(File::open(dir)?.sync_all()?)
}

/// Reads a snapshot, verifies every block, and passes the journal file chunks to a callback in order.
fn read_with(
    input: &mut impl Read,
    keys: Keys,
    mut on_journal_chunk: impl FnMut(&str, &[u8]) -> io::Result<()>,
) -> Result<Contents, Error> {
    let mut magic = [0; MAGIC.len()];
    input.read_exact(&mut magic)?;
    format::SNAPSHOT.check_not_newer(&magic)?;
    if magic != MAGIC {
        return Err(corrupt("invalid magic number"));
    }
    let mut table = read_header(read_block(input)?)?;
    let mut cursor = KeyCursor::default();
    let mut origin = None;
    let mut journal = BTreeSet::new();
    loop {
        let mut block = Reader::new(read_block(input)?);
        match block.u8("block kind")? {
            KEYS => read_keys(block, &mut cursor, (keys == Keys::Load).then_some(&mut table))?,
            ORIGIN => origin = Some(read_origin(block)?),
            JOURNAL => {
                let name = block.string("file", MAX_NAME_BYTES)?;
                if !name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-') {
                    return Err(corrupt("invalid journal file name"));
                }
                on_journal_chunk(&name, &block.bytes("chunk", BLOCK_BYTES)?)?;
                block.finish()?;
                journal.insert(name);
            }
            END => {
                let count = block.u64("key count")?;
                block.finish()?;
                let found = cursor.count;
                if count != found {
                    return Err(corrupt(format!("found {found} keys, expected {count}")));
                }
                return Ok(Contents { table, origin, journal });
            }
            kind => return Err(corrupt(format!("unknown block kind {kind}"))),
        }
    }
}

fn read_block(input: &mut impl Read) -> Result<Bytes, Error> {
    let mut head = [0; 8];
    input.read_exact(&mut head)?;
    let mut head = Reader::new(Bytes::copy_from_slice(&head));
    let length = head.count("block length", MAX_BLOCK_BYTES)?;
    let checksum = head.u32("block checksum")?;
    let mut bytes = vec![0; length];
    input.read_exact(&mut bytes)?;
    if crc32fast::hash(&bytes) == checksum { Ok(bytes.into()) } else { Err(corrupt("block checksum mismatch")) }
}

fn read_header(block: Bytes) -> Result<Table, Error> {
    let mut header = Reader::new(block);
    if header.u8("block kind")? != HEADER {
        return Err(corrupt("first block is not a header"));
    }
    let position = Position { term: header.u64("term")?, index: header.u64("index")? };
    let revision = header.u64("revision")?;
    let epoch = header.u64("epoch")?;
    let membership = Membership::decode(&mut header)?;
    header.finish()?;
    Ok(Table::with_header(SnapshotMeta { position, membership }, revision, epoch))
}

fn read_origin(mut block: Reader) -> Result<Origin, Error> {
    let cluster = block.string("cluster", MAX_NAME_BYTES)?;
    let replica = block.string("replica", MAX_NAME_BYTES)?;
    let taken_seconds = block.u64("time")?;
    block.finish()?;
    Ok(Origin { cluster, replica, taken_seconds })
}

fn read_keys(mut block: Reader, cursor: &mut KeyCursor, mut table: Option<&mut Table>) -> Result<(), Error> {
    while block.remaining() > 0 {
        let key = block.string("key", MAX_KEY_BYTES)?;
        let revision = block.u64("revision")?;
        let value = block.bytes("value", MAX_TXN_BYTES)?;
        // A block that was written in place of another has a valid checksum, and may have as many keys.
        if cursor.count > 0 && key <= cursor.last {
            return Err(corrupt("keys are not in ascending order"));
        }
        cursor.count += 1;
        cursor.last.clone_from(&key);
        if let Some(table) = &mut table {
            // Copy the value, because a slice would keep the whole block in memory.
            table.load(KeyValue { key, value: Bytes::copy_from_slice(&value), revision });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use store_node::ReplicaInfo;

    use super::*;

    fn table(keys: u64) -> Table {
        let position = Position { term: 3, index: 90 };
        let info = |raft_id: u64| ReplicaInfo {
            name: format!("controller-{raft_id}"),
            url: format!("https://controller-{raft_id}:9443"),
            incarnation: 1000 + raft_id,
        };
        let mut membership = Membership::from_voters((1..=3).map(|raft_id| (raft_id, info(raft_id))).collect());
        membership.removed.insert(4, "controller-4".to_owned());
        let meta = SnapshotMeta { position, membership };
        let mut table = Table::with_header(meta, 77, 2);
        for n in 0..keys {
            let value = Bytes::from(vec![7; 300]);
            table.load(KeyValue { key: format!("key-{n:06}"), value, revision: n });
        }
        table
    }

    #[test]
    fn snapshot_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        for keys in [0, 1, 5000] {
            let table = table(keys);
            let file = save(dir.path(), &table).unwrap();
            let loaded = load(&file.path).unwrap();
            assert!(loaded.iter().eq(table.iter()));
            assert_eq!((loaded.meta(), loaded.revision(), loaded.epoch()), (table.meta(), 77, 2));
        }
    }

    #[test]
    fn bit_flips_and_truncation_are_detected() {
        let mut bytes = Vec::new();
        let (cluster, replica) = ("a".to_owned(), "b".to_owned());
        let origin = Origin { cluster, replica, taken_seconds: 1 };
        write(&mut bytes, &table(20), Some(BackupExtras { origin: &origin, journal: &BTreeMap::new() })).unwrap();
        for offset in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[offset] ^= 4;
            for keys in [Keys::Load, Keys::Discard] {
                assert!(read_with(&mut flipped.as_slice(), keys, |_, _| Ok(())).is_err(), "byte {offset}");
                assert!(read_with(&mut &bytes[..offset], keys, |_, _| Ok(())).is_err(), "truncated at {offset}");
            }
        }
    }

    #[test]
    fn verification_keeps_no_keys_and_detects_misplaced_blocks() {
        let dir = tempfile::tempdir().unwrap();
        let table = table(5000);
        let path = save(dir.path(), &table).unwrap().path;
        assert_eq!(verify(&path).unwrap(), table.meta());
        let bytes = fs::read(&path).unwrap();
        assert!(read_with(&mut bytes.as_slice(), Keys::Discard, |_, _| Ok(())).unwrap().table.is_empty());

        let mut rest = &bytes[MAGIC.len()..];
        let [first, second, third] = [(); 3].map(|()| {
            read_block(&mut rest).unwrap();
            bytes.len() - rest.len()
        });
        let repeated = [&bytes[..second], &bytes[first..second], &bytes[third..]].concat();
        let missing = [&bytes[..second], &bytes[third..]].concat();
        for damaged in [repeated, missing] {
            fs::write(&path, damaged).unwrap();
            assert!(matches!(verify(&path), Err(Error::Corrupt { .. })));
        }
    }

    #[test]
    fn failed_snapshot_leaves_no_partial_file() {
        let dir = tempfile::tempdir().unwrap();
        let table = table(1);
        let temporary = path_of(dir.path(), table.meta().position).with_extension("tmp");
        std::os::unix::fs::symlink("/dev/full", temporary).unwrap();
        assert!(matches!(save(dir.path(), &table), Err(Error::Io(_))));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn prune_keeps_the_two_newest_snapshots() {
        let dir = tempfile::tempdir().unwrap();
        for index in 1..=5 {
            let meta = SnapshotMeta { position: Position { term: 1, index }, membership: Membership::default() };
            save(dir.path(), &Table::with_header(meta, 0, 1)).unwrap();
        }
        prune(dir.path()).unwrap();
        let retained: Vec<_> = list(dir.path()).unwrap().iter().map(|file| file.position.index).collect();
        assert_eq!(retained, vec![5, 4]);
    }
}
