//! The format of a sealed (immutable) journal file: records in key order, compressed in blocks, followed by an index of
//! the partitions.
//!
//! ```text
//! MAGIC │ block │ block │ … │ index │ footer: index offset, record digest, checksum
//! ```
//!
//! Each block has its own checksum. The digest covers the records and not the file's bytes, so that replicas of
//! different releases agree even if they compress differently.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::Path;

use bytes::Bytes;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use sha2::{Digest as _, Sha256};
use store_node::{CodecError, KeyValue, MAX_KEY_BYTES, MAX_TXN_BYTES, Reader, Writer};

use super::RecordKey;
use crate::disk::format::{self, NewerFormat};
use crate::disk::{files, journal_file_path};

const MAGIC: [u8; 8] = format::JOURNAL_FILE.bytes;
/// Target block size. Reading one record decompresses its whole block.
const BLOCK_BYTES: usize = 64 * 1024;
/// A block can exceed [`BLOCK_BYTES`] by one record with a maximum-size value.
const MAX_BLOCK_BYTES: usize = BLOCK_BYTES + MAX_TXN_BYTES + MAX_KEY_BYTES + 64;
/// Maximum index size per file: about 100 bytes each for half a million partitions.
const MAX_INDEX_BYTES: usize = 64 * 1024 * 1024;
/// Footer size: the index offset, the digest, and a checksum of both.
const FOOTER_BYTES: usize = 8 + 32 + 4;

/// The reason why a sealed file cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("failed to access a journal file")]
    Io(#[from] io::Error),
    #[error("journal file is corrupt: {detail}")]
    Corrupt { detail: &'static str },
    #[error("journal file is corrupt")]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Newer(#[from] NewerFormat),
}

const fn corrupt(detail: &'static str) -> Error {
    Error::Corrupt { detail }
}

/// Locates the records of one partition within one block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionBlock {
    /// The partition's key prefix.
    pub(crate) partition: String,
    /// Offset of the block.
    pub(crate) offset: u64,
    /// Time of the oldest record.
    pub(crate) first_millis: u64,
    /// Time of the newest record.
    pub(crate) last_millis: u64,
}

/// The index and footer of a sealed file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileIndex {
    /// Digest of the records.
    pub(crate) digest: String,
    /// File size in bytes.
    pub(crate) bytes: u64,
    pub(crate) partitions: Vec<PartitionBlock>,
}

/// Computes the digest of the records in order.
pub(crate) fn digest(records: &[KeyValue]) -> String {
    let mut sum = Sha256::new();
    for record in records {
        sum.update(encode_record(record));
    }
    hex::encode(sum.finalize())
}

fn encode_record(record: &KeyValue) -> Vec<u8> {
    let KeyValue { key, value, revision } = record;
    let mut writer = Writer::with_capacity(key.len() + value.len() + 16);
    writer.bytes(key.as_bytes());
    writer.u64(*revision);
    writer.bytes(value);
    writer.finish()
}

/// Durably writes records, which must be in key order, as a sealed file.
pub(crate) fn save(dir: &Path, name: &str, records: &[KeyValue]) -> Result<FileIndex, Error> {
    let path = journal_file_path(dir, name);
    let temporary = path.with_extension(format!("{}.tmp", crate::random_id::random_id()));
    let written = write(&temporary, records).and_then(|index| Ok(files::publish(&temporary, &path).map(|()| index)?));
    if written.is_err() {
        // The original error is returned, and the next start removes any leftover.
        let _ = std::fs::remove_file(&temporary);
    }
    written
}

fn write(path: &Path, records: &[KeyValue]) -> Result<FileIndex, Error> {
    let mut output = BlockWriter { file: BufWriter::new(File::create(path)?), offset: 0 };
    output.write(&MAGIC)?;
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    let mut partitions = Vec::new();
    let mut sum = Sha256::new();
    let mut in_block: Vec<PartitionBlock> = Vec::new();
    for record in records {
        let bytes = encode_record(record);
        sum.update(&bytes);
        block.extend_from_slice(&bytes);
        index_record(&mut in_block, &record.key, output.offset);
        if block.len() >= BLOCK_BYTES {
            output.compress_block(&std::mem::take(&mut block))?;
            partitions.append(&mut in_block);
        }
    }
    if !block.is_empty() {
        output.compress_block(&block)?;
        partitions.append(&mut in_block);
    }
    let index_offset = output.offset;
    let digest = sum.finalize();
    output.write_block(&encode_index(&partitions))?;
    let mut footer = Writer::with_capacity(FOOTER_BYTES);
    footer.u64(index_offset);
    footer.raw(&digest);
    let footer = footer.finish();
    output.write(&footer)?;
    output.write(&crc32fast::hash(&footer).to_le_bytes())?;
    let bytes = output.offset;
    output.file.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
    Ok(FileIndex { digest: hex::encode(digest), bytes, partitions })
}

/// Adds a record to the index of the current block. Records of a partition are adjacent.
fn index_record(entries: &mut Vec<PartitionBlock>, key: &str, offset: u64) {
    let Some(location) = RecordKey::parse(key) else { return };
    let partition = location.partition().prefix();
    let at = location.at_millis;
    match entries.last_mut().filter(|last| last.partition == partition) {
        Some(last) => {
            last.first_millis = last.first_millis.min(at);
            last.last_millis = last.last_millis.max(at);
        }
        None => entries.push(PartitionBlock { partition, offset, first_millis: at, last_millis: at }),
    }
}

struct BlockWriter {
    file: BufWriter<File>,
    offset: u64,
}

impl BlockWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.offset += bytes.len() as u64;
        self.file.write_all(bytes)
    }

    fn write_block(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut head = Writer::with_capacity(8);
        head.count(bytes.len());
        head.u32(crc32fast::hash(bytes));
        self.write(&head.finish())?;
        self.write(bytes)
    }

    fn compress_block(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut compressed = DeflateEncoder::new(Vec::new(), Compression::default());
        compressed.write_all(bytes)?;
        self.write_block(&compressed.finish()?)
    }
}

fn encode_index(partitions: &[PartitionBlock]) -> Vec<u8> {
    let mut writer = Writer::default();
    for PartitionBlock { partition, offset, first_millis: first, last_millis: last } in partitions {
        writer.bytes(partition.as_bytes());
        writer.u64(*offset);
        writer.u64(*first);
        writer.u64(*last);
    }
    writer.finish()
}

/// Reads a file's index without reading its records.
pub(crate) fn read_index(path: &Path) -> Result<FileIndex, Error> {
    let mut file = File::open(path)?;
    let bytes = file.metadata()?.len();
    let footer_offset = bytes.checked_sub(FOOTER_BYTES as u64).ok_or(corrupt("file is too short"))?;
    file.seek(SeekFrom::Start(footer_offset))?;
    let mut footer = [0; FOOTER_BYTES];
    file.read_exact(&mut footer)?;
    let (head, sum) = footer.split_at(FOOTER_BYTES - 4);
    if crc32fast::hash(head).to_le_bytes() != *sum {
        return Err(corrupt("footer checksum mismatch"));
    }
    let mut reader = Reader::new(Bytes::copy_from_slice(head));
    file.seek(SeekFrom::Start(reader.u64("index offset")?))?;
    let mut reader = Reader::new(read_block(&mut file, MAX_INDEX_BYTES)?);
    let mut partitions = Vec::new();
    while reader.remaining() > 0 {
        partitions.push(PartitionBlock {
            partition: reader.string("partition", MAX_KEY_BYTES)?,
            offset: reader.u64("offset")?,
            first_millis: reader.u64("first")?,
            last_millis: reader.u64("last")?,
        });
    }
    Ok(FileIndex { digest: hex::encode(&head[8..]), bytes, partitions })
}

/// Reads the records of the block at `offset`.
pub(crate) fn read_block_records(path: &Path, offset: u64) -> Result<Vec<KeyValue>, Error> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(offset))?;
    decompress_block(&read_block(&mut file, MAX_BLOCK_BYTES)?)
}

/// Reads a whole file, verifies it against its footer, and returns its index.
pub(crate) fn verify(path: &Path) -> Result<FileIndex, Error> {
    let mut file = File::open(path)?;
    let mut magic = [0; MAGIC.len()];
    file.read_exact(&mut magic)?;
    format::JOURNAL_FILE.check_not_newer(&magic)?;
    if magic != MAGIC {
        return Err(corrupt("invalid magic number"));
    }
    let index = read_index(path)?;
    let mut sum = Sha256::new();
    let mut offsets: Vec<u64> = index.partitions.iter().map(|partition| partition.offset).collect();
    offsets.dedup();
    for offset in offsets {
        for record in read_block_records(path, offset)? {
            sum.update(encode_record(&record));
        }
    }
    if hex::encode(sum.finalize()) == index.digest { Ok(index) } else { Err(corrupt("record digest mismatch")) }
}

fn read_block(file: &mut File, bound: usize) -> Result<Bytes, Error> {
    let mut head = [0; 8];
    file.read_exact(&mut head)?;
    let mut head = Reader::new(Bytes::copy_from_slice(&head));
    let length = head.count("block length", bound)?;
    let sum = head.u32("block checksum")?;
    let mut bytes = vec![0; length];
    file.read_exact(&mut bytes)?;
    if crc32fast::hash(&bytes) == sum { Ok(bytes.into()) } else { Err(corrupt("block checksum mismatch")) }
}

fn decompress_block(compressed: &[u8]) -> Result<Vec<KeyValue>, Error> {
    let mut bytes = Vec::new();
    let bound = MAX_BLOCK_BYTES as u64;
    DeflateDecoder::new(compressed).take(bound).read_to_end(&mut bytes)?;
    let mut reader = Reader::new(bytes.into());
    let mut records = Vec::new();
    while reader.remaining() > 0 {
        let key = reader.string("key", MAX_KEY_BYTES)?;
        let revision = reader.u64("revision")?;
        records.push(KeyValue { key, revision, value: reader.bytes("value", MAX_TXN_BYTES)? });
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{JournalPartition, Retention};

    fn sample_records(count: u64) -> Vec<KeyValue> {
        let record = |n: u64| {
            let name = format!("run/{:05}", n / 10);
            let key = JournalPartition { retention: Retention::Lasting, name: &name }.key(1000 + n, "x");
            KeyValue { key, value: format!("value {n} ").repeat(30).into(), revision: n }
        };
        (0..count).map(record).collect()
    }

    #[test]
    fn partitions_round_trip_and_corruption_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let all = sample_records(1000);
        let saved = save(dir.path(), "a", &all).unwrap();
        let path = journal_file_path(dir.path(), "a");
        assert_eq!(read_index(&path).unwrap(), saved);
        assert_eq!(verify(&path).unwrap().digest, digest(&all));
        let mut found: Vec<KeyValue> = Vec::new();
        for location in saved.partitions.iter().filter(|location| location.partition == "journal/lasting/run/00055/") {
            let block_records = read_block_records(&path, location.offset).unwrap();
            found.extend(block_records.into_iter().filter(|record| record.key.starts_with(&location.partition)));
        }
        assert_eq!(found, all[550..560]);

        let small = save(dir.path(), "b", &sample_records(3)).unwrap();
        let path = journal_file_path(dir.path(), "b");
        let bytes = std::fs::read(&path).unwrap();
        assert_eq!(bytes.len() as u64, small.bytes);
        for location in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[location] ^= 4;
            std::fs::write(&path, &flipped).unwrap();
            assert!(verify(&path).is_err(), "byte {location}");
            std::fs::write(&path, &bytes[..location]).unwrap();
            assert!(verify(&path).is_err(), "truncated at {location}");
        }
    }
}
