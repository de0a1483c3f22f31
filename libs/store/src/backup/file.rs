//! Backup files: written durably without overwriting, and verified in full when read.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::path::{Path, PathBuf};

use store_node::{Position, Table, VersionedValue};

use super::{Error, Origin, Summary};
use crate::disk::snapshot::BackupExtras;
use crate::disk::{files, snapshot};
use crate::journal::{count_missing_files, listed_paths};

/// A fully loaded backup with all checksums verified.
pub struct Backup {
    path: PathBuf,
    summary: Summary,
    table: Table,
}

impl Backup {
    /// Reads and verifies a backup file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let io_error = |source: io::Error| Error::Io { path: path.to_owned(), source };
        let reader =
            ChecksumReader { file: File::open(path).map_err(io_error)?, crc: crc32fast::Hasher::new(), bytes: 0 };
        let mut input = BufReader::new(reader);
        let contents = snapshot::read(&mut input);
        let contents = contents.map_err(|source| Error::Snapshot { path: path.to_owned(), source })?;
        if input.read(&mut [0]).map_err(io_error)? > 0 {
            return Err(Error::Trailing { path: path.to_owned() });
        }
        let snapshot::Contents { table, origin, journal } = contents;
        let origin = origin.ok_or_else(|| Error::NoOrigin { path: path.to_owned() })?;
        let ChecksumReader { crc, bytes, .. } = input.into_inner();
        let mut summary = summarize(&table, origin, crc.finalize(), bytes);
        summary.missing_journal_files = count_missing_files(&table, &journal);
        Ok(Self { path: path.to_owned(), summary, table })
    }

    /// Returns the path that the backup was read from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the backup's origin, position and size.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &str) -> Option<&VersionedValue> {
        self.table.get(key)
    }

    pub(crate) fn table(&self) -> &Table {
        &self.table
    }
}

/// Copies a backup from a stream to a file, up to its end marker. Fails at the first corrupt block.
pub fn receive(input: impl Read, to: &Path) -> Result<(), Error> {
    let file = File::create(to).map_err(|source| Error::Io { path: to.to_owned(), source })?;
    let read = snapshot::read(&mut CopyingReader { input, file });
    read.map(drop).map_err(|source| Error::Snapshot { path: to.to_owned(), source })
}

struct CopyingReader<R> {
    input: R,
    file: File,
}

impl<R: Read> Read for CopyingReader<R> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(target)?;
        self.file.write_all(&target[..count])?;
        Ok(count)
    }
}

fn summarize(table: &Table, origin: Origin, crc: u32, bytes: u64) -> Summary {
    let Position { term, index } = table.meta().position;
    let Origin { cluster, replica, taken_seconds } = origin;
    let revision = table.revision();
    // With a 32-bit checksum alone, two different backups could collide.
    let checksum = format!("{crc:08x}-{bytes:x}-{term:x}-{index:x}-{revision:x}");
    Summary {
        cluster,
        replica,
        taken_seconds,
        term,
        index,
        revision,
        epoch: table.epoch(),
        keys: table.len(),
        bytes,
        checksum,
        missing_journal_files: 0,
    }
}

struct ChecksumReader {
    file: File,
    crc: crc32fast::Hasher,
    bytes: u64,
}

impl Read for ChecksumReader {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(target)?;
        self.crc.update(&target[..count]);
        self.bytes += count as u64;
        Ok(count)
    }
}

/// A backup file under a temporary name. Removed on drop unless it is finished.
pub(crate) struct PendingFile {
    temporary: PathBuf,
    path: PathBuf,
}

impl PendingFile {
    /// Creates the temporary file. Fails if `path` already exists.
    pub(crate) fn create(path: &Path) -> Result<(Self, File), Error> {
        if fs::symlink_metadata(path).is_ok() {
            return Err(Error::Exists { path: path.to_owned() });
        }
        let mut name = path.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{}.tmp", crate::random_id::random_id()));
        let temporary = path.with_file_name(name);
        let file = File::create_new(&temporary).map_err(|source| Error::Io { path: temporary.clone(), source })?;
        Ok((Self { temporary, path: path.to_owned() }, file))
    }

    /// Fsyncs the file, verifies it by reading it back, and moves it to its final name.
    pub(crate) fn finish(self, file: &File) -> Result<Summary, Error> {
        let path = self.path.clone();
        let io_error = |source: io::Error| match source.kind() {
            io::ErrorKind::AlreadyExists => Error::Exists { path: path.clone() },
            _ => Error::Io { path: path.clone(), source },
        };
        file.sync_all().map_err(io_error)?;
        let summary = Backup::read(&self.temporary)?.summary;
        files::publish_new(&self.temporary, &self.path).map_err(io_error)?;
        Ok(summary)
    }
}

impl Drop for PendingFile {
    fn drop(&mut self) {
        // A finished file no longer has this name. If removal fails, the suffix identifies the leftover as temporary.
        let _ = fs::remove_file(&self.temporary);
    }
}

/// Writes a table and the journal files that it lists to a new backup.
pub(crate) fn save(path: &Path, table: &Table, origin: &Origin, journal: &Path) -> Result<Summary, Error> {
    let (pending, file) = PendingFile::create(path)?;
    let mut output = BufWriter::new(file);
    let written =
        snapshot::write(&mut output, table, Some(BackupExtras { origin, journal: &listed_paths(table, journal) }));
    written.map_err(|source| Error::Snapshot { path: path.to_owned(), source })?;
    let file = output.into_inner().map_err(io::IntoInnerError::into_error);
    let file = file.map_err(|source| Error::Io { path: path.to_owned(), source })?;
    pending.finish(&file)
}
