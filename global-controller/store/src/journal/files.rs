//! The sealed files that a replica holds, and their index in `sled`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, RwLock};

use bytes::Bytes;
use store_node::KeyValue;

use super::Book;
use super::file::{self, BookBlock, Error, FileIndex, path_of};
use crate::disk::space::free_bytes;
use crate::disk::{Layout, files};

/// sled's cache in bytes; its default is 1 GiB. The index has some 100 bytes for each book of each file.
const CACHE_BYTES: u64 = 8 * 1024 * 1024;
/// Space that the journal leaves to the log: without it every write would be refused, also one that frees space.
const RESERVE_BYTES: u64 = 256 * 1024 * 1024;

/// Records by time and name, each once: one that was sealed a moment ago is in the table and in a file.
pub(crate) type FoundRecords = BTreeMap<(u64, String), Bytes>;

/// The reason why the index can't be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IndexError {
    #[error("failed to access the folder of the journal")]
    Folder(#[from] io::Error),
    #[error("the journal's index failed")]
    Sled(#[from] sled::Error),
}

/// The reason why a file can't be kept.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeepError {
    #[error(transparent)]
    File(#[from] Error),
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error("{free} bytes are free, and the log needs {RESERVE_BYTES}: give the replicas more space, or keep less")]
    Full { free: u64 },
}

/// The sealed files in a replica's folder.
pub(crate) struct Files {
    folder: PathBuf,
    /// The key is a book, the file's name and the offset of a block; the value the times of its first and last record.
    index: sled::Db,
    /// The digest of each file that is indexed, by name.
    held: RwLock<BTreeMap<String, String>>,
    /// Files in which something couldn't be read. They stay until another member has sent them anew.
    doubtful: Mutex<BTreeSet<String>>,
    /// False until the files of an earlier start are indexed: before that nobody can say what is missing.
    is_loaded: AtomicBool,
}

impl Files {
    /// Opens an empty index; [`Files::load`] fills it.
    pub(crate) fn open(layout: &Layout) -> Result<Self, IndexError> {
        // It is never recovered: sled doesn't survive every power cut, and filling it anew is quick.
        files::remove_folder(&layout.sled())?;
        let index = sled::Config::new().path(layout.sled()).cache_capacity(CACHE_BYTES).flush_every_ms(None).open()?;
        Ok(Self {
            folder: layout.journal(),
            index,
            held: RwLock::default(),
            doubtful: Mutex::default(),
            is_loaded: AtomicBool::new(false),
        })
    }

    /// Writes what sled would write when it is dropped, which may be after others have opened the folder.
    pub(crate) fn settle(&self) {
        if let Err(error) = self.index.flush() {
            tracing::warn!(%error, "the journal's index was not written; it is made anew at the next start");
        }
    }

    /// Indexes the files of an earlier start. What can't be read stays, and counts as missing until another member sends
    /// it.
    pub(super) fn load(&self) -> Result<(), IndexError> {
        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "tmp") {
                // A crash left it half-written.
                fs::remove_file(&path)?;
                continue;
            }
            let name = path.file_name().and_then(|name| name.to_str()).and_then(|name| name.strip_suffix(".journal"));
            match name.map(|name| (name, file::index_of(&path))) {
                Some((name, Ok(index))) => self.add(name, &index)?,
                Some((name, Err(error))) => tracing::error!(name, %error, "a file of the journal can't be read"),
                None => {}
            }
        }
        self.is_loaded.store(true, Ordering::Release);
        Ok(())
    }

    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// Writes records as a new file and indexes it.
    pub(super) fn keep(&self, name: &str, records: &[KeyValue]) -> Result<FileIndex, KeepError> {
        self.check_space()?;
        let index = file::save(&self.folder, name, records)?;
        self.add(name, &index)?;
        Ok(index)
    }

    /// Checks that the log has its space before anything is written here.
    pub(crate) fn check_space(&self) -> Result<(), KeepError> {
        let free = free_bytes(&self.folder).map_err(IndexError::Folder)?;
        if free < RESERVE_BYTES { Err(KeepError::Full { free }) } else { Ok(()) }
    }

    /// Indexes a file that lies in the folder.
    pub(super) fn add(&self, name: &str, index: &FileIndex) -> Result<(), IndexError> {
        let mut batch = sled::Batch::default();
        for block in &index.books {
            let mut times = block.first.to_be_bytes().to_vec();
            times.extend_from_slice(&block.last.to_be_bytes());
            batch.insert(index_key(&block.book, name, block.offset), times);
        }
        self.index.apply_batch(batch)?;
        self.doubtful().remove(name);
        let mut held = self.held.write().unwrap_or_else(PoisonError::into_inner);
        held.insert(name.to_owned(), index.digest.clone());
        Ok(())
    }

    /// Puts a file that another replica has sent in the place of the one that is here, if any. The blocks of the two may
    /// lie elsewhere.
    pub(super) fn replace(&self, name: &str, file: &Path, index: &FileIndex) -> Result<(), IndexError> {
        let path = path_of(&self.folder, name);
        if let Ok(old) = file::index_of(&path) {
            self.forget(name, &old)?;
        }
        files::publish(file, &path)?;
        self.add(name, index)
    }

    /// Takes the blocks of a file out of the index.
    fn forget(&self, name: &str, index: &FileIndex) -> Result<(), IndexError> {
        let mut batch = sled::Batch::default();
        for block in &index.books {
            batch.remove(index_key(&block.book, name, block.offset));
        }
        Ok(self.index.apply_batch(batch)?)
    }

    /// Removes a file and what the index says of it.
    pub(super) fn remove(&self, name: &str) -> Result<(), IndexError> {
        self.held.write().unwrap_or_else(PoisonError::into_inner).remove(name);
        self.doubtful().remove(name);
        let path = path_of(&self.folder, name);
        match file::index_of(&path) {
            Ok(index) => self.forget(name, &index)?,
            // What the index still says of it is passed over by readers, until the next start.
            Err(error) => tracing::warn!(name, %error, "a file of the journal is removed, and can't be read"),
        }
        files::if_there(fs::remove_file(path))?;
        Ok(())
    }

    /// The digests of the files that this replica holds, by name.
    pub(crate) fn held(&self) -> BTreeMap<String, String> {
        self.held.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The digests of the files that can be read as a whole, as far as anybody has noticed: what others may rely on.
    pub(crate) fn sound(&self) -> BTreeMap<String, String> {
        let (mut held, doubtful) = (self.held(), self.doubtful().clone());
        held.retain(|name, _| !doubtful.contains(name));
        held
    }

    /// The files that are held and in which something couldn't be read.
    pub(super) fn doubtful(&self) -> std::sync::MutexGuard<'_, BTreeSet<String>> {
        self.doubtful.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds records of a book before `before` to those found already, until the newest `limit` are among them.
    pub(super) fn newest(
        &self,
        book: Book<'_>,
        before: Option<(u64, &str)>,
        limit: usize,
        found: &mut FoundRecords,
    ) -> Result<(), IndexError> {
        let mut blocks = self.blocks(book, before)?;
        blocks.sort_by_key(|(_, block)| std::cmp::Reverse(block.last));
        for (name, block) in blocks {
            let nth = found.keys().rev().nth(limit.saturating_sub(1));
            if nth.is_some_and(|(at, _)| *at > block.last) {
                break;
            }
            match file::records(&path_of(&self.folder, &name), block.offset) {
                Ok(records) => found.extend(book.records(records, before)),
                // It was let go a moment ago.
                Err(Error::Io(error)) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::error!(name, offset = block.offset, %error, "a block of the journal can't be read");
                    self.doubtful().insert(name);
                }
            }
        }
        Ok(())
    }

    /// The blocks with records of a book that may be before `before`, by file.
    fn blocks(&self, book: Book<'_>, before: Option<(u64, &str)>) -> Result<Vec<(String, BookBlock)>, IndexError> {
        let held = self.held();
        let (prefix, mut blocks) = (book.prefix(), Vec::new());
        for entry in self.index.scan_prefix(format!("{prefix}\0")) {
            let (key, times) = entry?;
            let Some((name, offset, first, last)) = read_entry(&key[prefix.len() + 1..], &times) else { continue };
            if held.contains_key(&name) && before.is_none_or(|(at, _)| first <= at) {
                blocks.push((name, BookBlock { book: prefix.clone(), offset, first, last }));
            }
        }
        Ok(blocks)
    }
}

fn index_key(book: &str, name: &str, offset: u64) -> Vec<u8> {
    let mut key = format!("{book}\0{name}\0").into_bytes();
    key.extend_from_slice(&offset.to_be_bytes());
    key
}

/// Name of the file, offset of the block, and the times of its first and last record.
fn read_entry(rest: &[u8], times: &[u8]) -> Option<(String, u64, u64, u64)> {
    let (name, offset) = rest.split_at_checked(rest.len().checked_sub(8)?)?;
    let name = std::str::from_utf8(name).ok()?.strip_suffix('\0')?;
    let (first, last) = times.split_at_checked(8)?;
    let number = |bytes: &[u8]| Some(u64::from_be_bytes(bytes.try_into().ok()?));
    Some((name.to_owned(), number(offset)?, number(first)?, number(last)?))
}
