//! A sealed file: records in the order of their keys, compressed in blocks, and where each book's records are.
//!
//! ```text
//! MAGIC │ block │ block │ … │ places │ end: offset of the places, digest of the records, checksum
//! ```
//!
//! Each block has its own checksum. The digest is that of the records and not of the bytes, so that replicas of two
//! releases, which may compress differently, still agree.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use sha2::{Digest as _, Sha256};
use store_node::{CodecError, KeyValue, MAX_KEY_BYTES, MAX_TXN_BYTES, Reader, Writer};

use super::RecordKey;
use crate::disk::files;

const MAGIC: [u8; 8] = *b"FSTJRNL1";
/// Records are collected into blocks of about this many bytes: to read one of them, a whole block is unpacked.
const BLOCK_BYTES: usize = 64 * 1024;
/// A block may pass [`BLOCK_BYTES`] by one record with the largest value.
const MAX_BLOCK_BYTES: usize = BLOCK_BYTES + MAX_TXN_BYTES + MAX_KEY_BYTES + 64;
/// The places of one file: a hundred bytes each for half a million books.
const MAX_PLACES_BYTES: usize = 64 * 1024 * 1024;
/// Offset of the places, digest, and the checksum of both.
const END_BYTES: usize = 8 + 32 + 4;

/// The reason why a sealed file can't be written or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("failed to access a file of the journal")]
    Io(#[from] io::Error),
    #[error("a file of the journal is damaged: {what}")]
    Damaged { what: &'static str },
    #[error("a file of the journal is damaged")]
    Codec(#[from] CodecError),
}

const fn damaged(what: &'static str) -> Error {
    Error::Damaged { what }
}

/// The records of one book in one block of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BookBlock {
    /// Lifetime and name of the book, as in keys.
    pub(super) book: String,
    /// Offset of the block.
    pub(super) offset: u64,
    /// Time of the oldest of the records.
    pub(super) first: u64,
    /// Time of the newest.
    pub(super) last: u64,
}

/// The contents of a file, as it says itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileIndex {
    /// Digest of the records.
    pub(crate) digest: String,
    /// Length of the file.
    pub(crate) bytes: u64,
    pub(super) books: Vec<BookBlock>,
}

/// The path of a file by its name.
pub(crate) fn path_of(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!("{name}.journal"))
}

/// The digest of records in their order.
pub(super) fn digest(records: &[KeyValue]) -> String {
    let mut sum = Sha256::new();
    for record in records {
        sum.update(encoded(record));
    }
    hex(&sum.finalize())
}

fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write as _;
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a String cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn encoded(record: &KeyValue) -> Vec<u8> {
    let KeyValue { key, value, revision } = record;
    let mut writer = Writer::with_capacity(key.len() + value.len() + 16);
    writer.bytes(key.as_bytes());
    writer.u64(*revision);
    writer.bytes(value);
    writer.finish()
}

/// Writes records, which are in the order of their keys, durably under the final name.
pub(super) fn save(folder: &Path, name: &str, records: &[KeyValue]) -> Result<FileIndex, Error> {
    let path = path_of(folder, name);
    let temporary = path.with_extension(format!("{}.tmp", crate::unique::number()));
    let written = write(&temporary, records).and_then(|index| Ok(files::publish(&temporary, &path).map(|()| index)?));
    if written.is_err() {
        // What failed is reported already; the next start removes what stays.
        let _ = std::fs::remove_file(&temporary);
    }
    written
}

fn write(path: &Path, records: &[KeyValue]) -> Result<FileIndex, Error> {
    let mut output = Output { file: BufWriter::new(File::create(path)?), offset: 0 };
    output.write(&MAGIC)?;
    let (mut block, mut books, mut sum) = (Vec::with_capacity(BLOCK_BYTES), Vec::new(), Sha256::new());
    let mut in_block: Vec<BookBlock> = Vec::new();
    for record in records {
        let bytes = encoded(record);
        sum.update(&bytes);
        block.extend_from_slice(&bytes);
        note(&mut in_block, &record.key, output.offset);
        if block.len() >= BLOCK_BYTES {
            output.pack(&std::mem::take(&mut block))?;
            books.append(&mut in_block);
        }
    }
    if !block.is_empty() {
        output.pack(&block)?;
        books.append(&mut in_block);
    }
    let (places_at, digest) = (output.offset, sum.finalize());
    output.block(&encode_places(&books))?;
    let mut end = Writer::with_capacity(END_BYTES);
    end.u64(places_at);
    end.raw(&digest);
    let end = end.finish();
    output.write(&end)?;
    output.write(&crc32fast::hash(&end).to_le_bytes())?;
    let bytes = output.offset;
    output.file.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
    Ok(FileIndex { digest: hex(&digest), bytes, books })
}

/// Notes a record in the places of the block that is being filled. Records of one book follow each other.
fn note(places: &mut Vec<BookBlock>, key: &str, offset: u64) {
    let Some(place) = RecordKey::of(key) else { return };
    let (book, at) = (place.book().prefix(), place.at_millis);
    match places.last_mut().filter(|last| last.book == book) {
        Some(last) => (last.first, last.last) = (last.first.min(at), last.last.max(at)),
        None => places.push(BookBlock { book, offset, first: at, last: at }),
    }
}

struct Output {
    file: BufWriter<File>,
    offset: u64,
}

impl Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.offset += bytes.len() as u64;
        self.file.write_all(bytes)
    }

    fn block(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut head = Writer::with_capacity(8);
        head.count(bytes.len());
        head.u32(crc32fast::hash(bytes));
        self.write(&head.finish())?;
        self.write(bytes)
    }

    fn pack(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut packed = DeflateEncoder::new(Vec::new(), Compression::default());
        packed.write_all(bytes)?;
        self.block(&packed.finish()?)
    }
}

fn encode_places(books: &[BookBlock]) -> Vec<u8> {
    let mut writer = Writer::default();
    for BookBlock { book, offset, first, last } in books {
        writer.bytes(book.as_bytes());
        writer.u64(*offset);
        writer.u64(*first);
        writer.u64(*last);
    }
    writer.finish()
}

/// Reads where the records of a file are, but not the records.
pub(super) fn index_of(path: &Path) -> Result<FileIndex, Error> {
    let mut file = File::open(path)?;
    let bytes = file.metadata()?.len();
    let end_at = bytes.checked_sub(END_BYTES as u64).ok_or(damaged("it is too short"))?;
    file.seek(SeekFrom::Start(end_at))?;
    let mut end = [0; END_BYTES];
    file.read_exact(&mut end)?;
    let (head, sum) = end.split_at(END_BYTES - 4);
    if crc32fast::hash(head).to_le_bytes() != *sum {
        return Err(damaged("its end has a wrong checksum"));
    }
    let mut reader = Reader::new(Bytes::copy_from_slice(head));
    file.seek(SeekFrom::Start(reader.u64("places")?))?;
    let mut reader = Reader::new(read_block(&mut file, MAX_PLACES_BYTES)?);
    let mut books = Vec::new();
    while reader.remaining() > 0 {
        books.push(BookBlock {
            book: reader.text("book", MAX_KEY_BYTES)?,
            offset: reader.u64("offset")?,
            first: reader.u64("first")?,
            last: reader.u64("last")?,
        });
    }
    Ok(FileIndex { digest: hex(&head[8..]), bytes, books })
}

/// The records of the block at `offset`.
pub(super) fn records(path: &Path, offset: u64) -> Result<Vec<KeyValue>, Error> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(offset))?;
    unpack(&read_block(&mut file, MAX_BLOCK_BYTES)?)
}

/// Reads a whole file and says what is in it; an error if anything differs from what its end says.
pub(crate) fn check(path: &Path) -> Result<FileIndex, Error> {
    let index = index_of(path)?;
    let mut file = File::open(path)?;
    let mut magic = [0; MAGIC.len()];
    file.read_exact(&mut magic)?;
    if magic != MAGIC {
        return Err(damaged("it doesn't begin like one"));
    }
    let (mut sum, mut offsets): (_, Vec<u64>) = (Sha256::new(), index.books.iter().map(|book| book.offset).collect());
    offsets.dedup();
    for offset in offsets {
        for record in records(path, offset)? {
            sum.update(encoded(&record));
        }
    }
    if hex(&sum.finalize()) == index.digest { Ok(index) } else { Err(damaged("its records have a wrong digest")) }
}

fn read_block(file: &mut File, bound: usize) -> Result<Bytes, Error> {
    let mut head = [0; 8];
    file.read_exact(&mut head)?;
    let mut head = Reader::new(Bytes::copy_from_slice(&head));
    let (length, sum) = (head.count("block length", bound)?, head.u32("block checksum")?);
    let mut bytes = vec![0; length];
    file.read_exact(&mut bytes)?;
    if crc32fast::hash(&bytes) == sum { Ok(bytes.into()) } else { Err(damaged("a block has a wrong checksum")) }
}

fn unpack(packed: &[u8]) -> Result<Vec<KeyValue>, Error> {
    let mut bytes = Vec::new();
    let bound = MAX_BLOCK_BYTES as u64;
    DeflateDecoder::new(packed).take(bound).read_to_end(&mut bytes)?;
    let mut reader = Reader::new(bytes.into());
    let mut records = Vec::new();
    while reader.remaining() > 0 {
        let (key, revision) = (reader.text("key", MAX_KEY_BYTES)?, reader.u64("revision")?);
        records.push(KeyValue { key, revision, value: reader.bytes("value", MAX_TXN_BYTES)? });
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{Book, Lifetime};

    fn some_records(count: u64) -> Vec<KeyValue> {
        let record = |n: u64| {
            let name = format!("run/{:05}", n / 10);
            let key = Book { lifetime: Lifetime::Lasting, name: &name }.key(1000 + n, "x");
            KeyValue { key, value: format!("value {n} ").repeat(30).into(), revision: n }
        };
        (0..count).map(record).collect()
    }

    #[test]
    fn each_book_is_found_again_and_all_flipped_bytes_are_found() {
        let folder = tempfile::tempdir().unwrap();
        let all = some_records(1000);
        let saved = save(folder.path(), "a", &all).unwrap();
        let path = path_of(folder.path(), "a");
        assert_eq!(index_of(&path).unwrap(), saved);
        assert_eq!(check(&path).unwrap().digest, digest(&all));
        let mut found: Vec<KeyValue> = Vec::new();
        for place in saved.books.iter().filter(|place| place.book == "journal/lasting/run/00055/") {
            let of_block = records(&path, place.offset).unwrap();
            found.extend(of_block.into_iter().filter(|record| record.key.starts_with(&place.book)));
        }
        assert_eq!(found, all[550..560]);

        let small = save(folder.path(), "b", &some_records(3)).unwrap();
        let path = path_of(folder.path(), "b");
        let bytes = std::fs::read(&path).unwrap();
        assert_eq!(bytes.len() as u64, small.bytes);
        for place in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[place] ^= 4;
            std::fs::write(&path, &flipped).unwrap();
            assert!(check(&path).is_err(), "byte {place}");
            std::fs::write(&path, &bytes[..place]).unwrap();
            assert!(check(&path).is_err(), "cut at {place}");
        }
    }
}
