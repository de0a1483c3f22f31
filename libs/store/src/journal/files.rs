//! A replica's sealed (immutable) journal files and their index in `sled`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fs, io};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};
use store_node::KeyValue;

use super::JournalPartition;
use super::file::{self, Error, FileIndex, PartitionBlock};
use crate::disk::space::free_bytes;
use crate::disk::{Layout, files, journal_file_path};

/// sled's cache size; its default is 1 GiB. The index takes about 100 bytes per partition per file.
const CACHE_BYTES: u64 = 8 * 1024 * 1024;
/// Disk space reserved for the WAL. Without it, every write would be rejected, including writes that free space.
const RESERVE_BYTES: u64 = 256 * 1024 * 1024;

/// Records by time and name. The map deduplicates recently sealed records, which are in both the table and a file.
pub(crate) type FoundRecords = BTreeMap<(u64, String), Bytes>;

/// A journal index error.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IndexError {
    #[error("failed to access the journal directory")]
    Dir(#[from] io::Error),
    #[error("journal index error")]
    Sled(#[from] sled::Error),
}

/// The reason why a journal file cannot be stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SaveError {
    #[error(transparent)]
    File(#[from] Error),
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error("only {free} bytes are free and the WAL needs {RESERVE_BYTES}; add disk space or reduce journal retention")]
    Full { free: u64 },
}

/// The sealed journal files in a replica's data directory.
pub(crate) struct JournalFiles {
    dir: PathBuf,
    /// Maps (partition, file name, block offset) to the times of the block's first and last record.
    index: sled::Db,
    /// The digest of each indexed file, by name.
    digests: RwLock<BTreeMap<String, String>>,
    /// Files with a read error. They are kept until a peer sends a replacement.
    corrupt_files: Mutex<BTreeSet<String>>,
    /// Number of corrupt files that have been replaced.
    replaced_file_count: AtomicUsize,
    /// False until the existing files are indexed. Before that, it is unknown which files are missing.
    is_loaded: AtomicBool,
}

impl JournalFiles {
    /// Opens an empty index, to be filled by [`JournalFiles::load`].
    pub(crate) fn open(layout: &Layout) -> Result<Self, IndexError> {
        // The index is always rebuilt, because sled does not survive every power failure and rebuilding is fast.
        files::remove_dir(&layout.journal_index_dir())?;
        let index = sled::Config::new()
            .path(layout.journal_index_dir())
            .cache_capacity(CACHE_BYTES)
            .flush_every_ms(None)
            .open()?;
        Ok(Self {
            dir: layout.journal_dir(),
            index,
            digests: RwLock::default(),
            corrupt_files: Mutex::default(),
            replaced_file_count: AtomicUsize::new(0),
            is_loaded: AtomicBool::new(false),
        })
    }

    /// Flushes the index now. Otherwise sled flushes on drop, possibly after the directory has been reopened.
    pub(crate) fn flush_index(&self) {
        if let Err(error) = self.index.flush() {
            tracing::warn!(%error, "failed to flush the journal index; it is rebuilt at the next start");
        }
    }

    /// Indexes the existing files. Unreadable files are kept, and count as missing until a peer sends a replacement.
    pub(crate) fn load(&self) -> Result<(), IndexError> {
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "tmp") {
                // A crash left this file partially written.
                fs::remove_file(&path)?;
                continue;
            }
            let name = path.file_name().and_then(|name| name.to_str()).and_then(|name| name.strip_suffix(".journal"));
            match name.map(|name| (name, file::read_index(&path))) {
                Some((name, Ok(index))) => self.index_file(name, &index)?,
                Some((name, Err(error))) => tracing::error!(name, %error, "failed to read journal file"),
                None => {}
            }
        }
        self.is_loaded.store(true, Ordering::Release);
        Ok(())
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// Writes records to a new file and indexes it.
    pub(crate) fn save(&self, name: &str, records: &[KeyValue]) -> Result<FileIndex, SaveError> {
        self.check_space()?;
        let index = file::save(&self.dir, name, records)?;
        self.index_file(name, &index)?;
        Ok(index)
    }

    /// Checks that the space reserved for the WAL is still free.
    pub(crate) fn check_space(&self) -> Result<(), SaveError> {
        let free = free_bytes(&self.dir).map_err(IndexError::Dir)?;
        if free < RESERVE_BYTES { Err(SaveError::Full { free }) } else { Ok(()) }
    }

    /// Indexes a file that is already in the directory.
    pub(crate) fn index_file(&self, name: &str, index: &FileIndex) -> Result<(), IndexError> {
        let mut batch = sled::Batch::default();
        for block in &index.partitions {
            let mut times = block.first_millis.to_be_bytes().to_vec();
            times.extend_from_slice(&block.last_millis.to_be_bytes());
            batch.insert(index_key(&block.partition, name, block.offset), times);
        }
        self.index.apply_batch(batch)?;
        let mut corrupt_files = self.corrupt_files();
        // Count the replacement under the lock, so that a reader sees either the corruption or the replacement.
        self.replaced_file_count.fetch_add(usize::from(corrupt_files.remove(name)), Ordering::SeqCst);
        drop(corrupt_files);
        self.digests.write().insert(name.to_owned(), index.digest.clone());
        Ok(())
    }

    /// Installs a file received from a peer, replacing any local copy. The two copies can have different block offsets.
    pub(crate) fn replace(&self, name: &str, file: &Path, index: &FileIndex) -> Result<(), IndexError> {
        let path = journal_file_path(&self.dir, name);
        if let Ok(old) = file::read_index(&path) {
            self.unindex_file(name, &old)?;
        }
        files::publish(file, &path)?;
        self.index_file(name, index)
    }

    /// Removes a file's blocks from the index.
    fn unindex_file(&self, name: &str, index: &FileIndex) -> Result<(), IndexError> {
        let mut batch = sled::Batch::default();
        for block in &index.partitions {
            batch.remove(index_key(&block.partition, name, block.offset));
        }
        Ok(self.index.apply_batch(batch)?)
    }

    /// Removes a file and its index entries.
    pub(crate) fn remove(&self, name: &str) -> Result<(), IndexError> {
        self.digests.write().remove(name);
        self.corrupt_files().remove(name);
        let path = journal_file_path(&self.dir, name);
        match file::read_index(&path) {
            Ok(index) => self.unindex_file(name, &index)?,
            // Readers skip the stale index entries until the next start.
            Err(error) => tracing::warn!(name, %error, "removing an unreadable journal file"),
        }
        files::if_exists(fs::remove_file(path))?;
        Ok(())
    }

    /// Returns the digests of the local files, by name.
    pub(crate) fn digests(&self) -> BTreeMap<String, String> {
        self.digests.read().clone()
    }

    /// Returns the digests of the local files that have no known read error. Peers can rely on these files.
    pub(crate) fn intact_digests(&self) -> BTreeMap<String, String> {
        let mut digests = self.digests();
        let corrupt_files = self.corrupt_files().clone();
        digests.retain(|name, _| !corrupt_files.contains(name));
        digests
    }

    /// Returns the number of corrupt files that have been replaced since the start.
    pub(crate) fn replaced_file_count(&self) -> usize {
        self.replaced_file_count.load(Ordering::SeqCst)
    }

    /// Returns the names of the local files with a read error.
    pub(crate) fn corrupt_files(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.corrupt_files.lock()
    }

    /// Adds a partition's records before `before` to `found`, until it contains the newest `limit` records.
    pub(crate) fn collect_newest(
        &self,
        partition: JournalPartition<'_>,
        before: Option<(u64, &str)>,
        limit: usize,
        found: &mut FoundRecords,
    ) -> Result<(), IndexError> {
        let mut blocks = self.blocks(partition, before)?;
        blocks.sort_by_key(|(_, block)| std::cmp::Reverse(block.last_millis));
        for (name, block) in blocks {
            let nth = found.keys().rev().nth(limit.saturating_sub(1));
            if nth.is_some_and(|(at, _)| *at > block.last_millis) {
                break;
            }
            match file::read_block_records(&journal_file_path(&self.dir, &name), block.offset) {
                Ok(records) => found.extend(partition.filter_records(records, before)),
                // Retention has just deleted the file.
                Err(Error::Io(error)) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::error!(name, offset = block.offset, %error, "failed to read journal block");
                    self.corrupt_files().insert(name);
                }
            }
        }
        Ok(())
    }

    /// Returns the blocks that may contain records of a partition before `before`, with their file names.
    fn blocks(
        &self,
        partition: JournalPartition<'_>,
        before: Option<(u64, &str)>,
    ) -> Result<Vec<(String, PartitionBlock)>, IndexError> {
        let digests = self.digests();
        let prefix = partition.prefix();
        let mut blocks = Vec::new();
        for entry in self.index.scan_prefix(format!("{prefix}\0")) {
            let (key, times) = entry?;
            let Some((name, offset, first, last)) = parse_index_entry(&key[prefix.len() + 1..], &times) else {
                continue;
            };
            if digests.contains_key(&name) && before.is_none_or(|(at, _)| first <= at) {
                blocks.push((
                    name,
                    PartitionBlock { partition: prefix.clone(), offset, first_millis: first, last_millis: last },
                ));
            }
        }
        Ok(blocks)
    }
}

fn index_key(partition: &str, name: &str, offset: u64) -> Vec<u8> {
    let mut key = format!("{partition}\0{name}\0").into_bytes();
    key.extend_from_slice(&offset.to_be_bytes());
    key
}

/// Parses an index entry into the file name, block offset, and times of the first and last record.
fn parse_index_entry(rest: &[u8], times: &[u8]) -> Option<(String, u64, u64, u64)> {
    let (name, offset) = rest.split_at_checked(rest.len().checked_sub(8)?)?;
    let name = std::str::from_utf8(name).ok()?.strip_suffix('\0')?;
    let (first, last) = times.split_at_checked(8)?;
    let number = |bytes: &[u8]| Some(u64::from_be_bytes(bytes.try_into().ok()?));
    Some((name.to_owned(), number(offset)?, number(first)?, number(last)?))
}
