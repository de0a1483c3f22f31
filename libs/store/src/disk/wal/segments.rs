//! WAL segment files, and the thread that preallocates the next segment so that writes do not wait for it.

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use super::Error;
use crate::disk::files;
use crate::disk::space::{ALLOCATION_RETRY, WalSpace, free_bytes};

/// Number of freed segments kept for recycling, in addition to the preallocated one. Any others are deleted.
const MAX_SPARE_SEGMENTS: usize = 2;
/// Segments are zero-filled one page at a time. Larger writes make the kernel cache larger units, and each small record
/// then dirties a whole unit: 1 MiB of writes was observed for one entry.
const CHUNK_BYTES: usize = 4096;
/// Interval between checks for shutdown while a write waits for space.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MIB: u64 = 1024 * 1024;

/// A segment that is open for writing.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    pub(super) file: File,
    pub(super) bytes: u64,
}

pub(super) fn io_error(path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::Io { path, source }
}

/// Lists all segments by number. File names are zero-padded so that they sort in order.
pub(super) fn list(dir: &Path) -> Result<Vec<(u64, PathBuf)>, Error> {
    let mut found = Vec::new();
    for path in files_with_extension(dir, "wal")? {
        let number = path.file_stem().and_then(|stem| stem.to_str()).and_then(|stem| stem.parse::<u64>().ok());
        if let Some(number) = number {
            found.push((number, path));
        }
    }
    found.sort();
    match found.windows(2).find(|pair| pair[1].0 != pair[0].0 + 1) {
        Some(pair) => Err(Error::MissingSegment { dir: dir.to_owned(), number: pair[0].0 + 1 }),
        None => Ok(found),
    }
}

fn path_of(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}.wal"))
}

fn files_with_extension(dir: &Path, extension: &str) -> Result<Vec<PathBuf>, Error> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(io_error(dir))? {
        let path = entry.map_err(io_error(dir))?.path();
        if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
    Ok(found)
}

/// Locks the WAL against other processes for as long as the returned file is open.
pub(super) fn lock(dir: &Path) -> Result<File, Error> {
    let path = dir.join("lock");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path).map_err(io_error(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::InUse { dir: dir.to_owned() }),
        Err(TryLockError::Error(source)) => Err(Error::Io { path, source }),
    }
}

/// Opens an existing segment for writing.
pub(super) fn reopen(number: u64, path: &Path) -> Result<Segment, Error> {
    let file = OpenOptions::new().write(true).open(path).map_err(io_error(path))?;
    let bytes = file.metadata().map_err(io_error(path))?.len();
    Ok(Segment { number, path: path.to_owned(), file, bytes })
}

/// Fills the byte range `from..to` with zeros and fsyncs the file.
pub(super) fn zero_fill(file: &File, from: u64, to: u64, stop: &AtomicBool) -> io::Result<()> {
    let zeros = vec![0; CHUNK_BYTES];
    let mut offset = from;
    while offset < to {
        if stop.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let count = usize::try_from(to - offset).map_or(CHUNK_BYTES, |left| left.min(CHUNK_BYTES));
        file.write_all_at(zeros.get(..count).unwrap_or_default(), offset)?;
        offset += count as u64;
    }
    file.sync_all()
}

/// Preallocates segments and recycles obsolete ones in a background thread.
pub(super) struct Preallocator {
    jobs: Option<Sender<Job>>,
    ready: Receiver<Segment>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

enum Job {
    Prepare(u64),
    Free(PathBuf),
}

impl Preallocator {
    pub(super) fn start(dir: &Path, segment_bytes: u64, space: Arc<WalSpace>) -> Result<Self, Error> {
        for leftover in files_with_extension(dir, "tmp")? {
            fs::remove_file(&leftover).map_err(io_error(&leftover))?;
        }
        let spares = files_with_extension(dir, "spare")?;
        let (jobs, job_receiver) = channel();
        let (done, ready) = channel();
        let stop = Arc::new(AtomicBool::new(false));
        let worker = Worker {
            dir: dir.to_owned(),
            segment_bytes,
            space,
            spares,
            obsolete: VecDeque::new(),
            jobs: job_receiver,
            done,
            stop: Arc::clone(&stop),
        };
        let thread = std::thread::Builder::new().name("store-log-files".to_owned());
        let thread = thread.spawn(|| worker.run()).map_err(Error::Thread)?;
        Ok(Self { jobs: Some(jobs), ready, stop, thread: Some(thread) })
    }

    /// Requests preallocation of the segment with this number.
    pub(super) fn prepare(&self, number: u64) {
        self.submit(Job::Prepare(number));
    }

    /// Releases an obsolete segment.
    pub(super) fn free(&self, path: PathBuf) {
        self.submit(Job::Free(path));
    }

    fn submit(&self, job: Job) {
        // The thread only exits when this value is dropped, or by a panic, which aborts the process.
        if let Some(jobs) = &self.jobs {
            let _ = jobs.send(job);
        }
    }

    /// Returns the requested segment if it is ready.
    pub(super) fn poll(&self) -> Option<Segment> {
        self.ready.try_recv().ok()
    }

    /// Waits for the requested segment. While the disk is full, blocks until space is available or the store is closed.
    pub(super) fn wait(&self, space: &WalSpace) -> Result<Segment, Error> {
        space.set_available(0);
        let mut has_logged = false;
        loop {
            // During startup, nothing else reports the error.
            if !has_logged && let Some(problem) = space.allocation_error() {
                tracing::error!(problem, "waiting for WAL space");
                has_logged = true;
            }
            match self.ready.recv_timeout(CLOSE_POLL_INTERVAL) {
                Ok(segment) => return Ok(segment),
                Err(RecvTimeoutError::Timeout) if !(space.is_closed() && space.allocation_error().is_some()) => {}
                Err(_) => return Err(Error::Closed),
            }
        }
    }
}

impl Drop for Preallocator {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Worker {
    dir: PathBuf,
    segment_bytes: u64,
    space: Arc<WalSpace>,
    spares: Vec<PathBuf>,
    /// Obsolete segments, oldest first.
    obsolete: VecDeque<PathBuf>,
    jobs: Receiver<Job>,
    done: Sender<Segment>,
    stop: Arc<AtomicBool>,
}

impl Worker {
    fn run(mut self) {
        let _guard = crate::fatal::PanicGuard("WAL preallocation thread");
        let mut requested = None;
        loop {
            let job = match requested {
                Some(_) => self.jobs.recv_timeout(ALLOCATION_RETRY),
                None => self.jobs.recv().map_err(|_| RecvTimeoutError::Disconnected),
            };
            match job {
                Ok(Job::Prepare(number)) => requested = Some(number),
                Ok(Job::Free(path)) => self.free(path),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if let Some(number) = requested {
                match self.prepare(number) {
                    Ok(segment) => {
                        requested = None;
                        let _ = self.done.send(segment);
                        self.space.set_allocation_error(None);
                    }
                    Err(_) if self.stop.load(Ordering::Relaxed) => return,
                    Err(error) => self.space.set_allocation_error(Some(self.describe_error(&error))),
                }
            }
        }
    }

    fn describe_error(&self, error: &io::Error) -> String {
        let needed = self.segment_bytes.div_ceil(MIB);
        let dir = self.dir.display();
        let free = free_bytes(&self.dir).map_or("unknown".to_owned(), |bytes| format!("{} MiB", bytes / MIB));
        format!("failed to allocate the next WAL segment of {needed} MiB in '{dir}' (free space: {free}): {error}")
    }

    /// Creates a fully allocated segment under its final name. A recycled segment is not zeroed again, because its old
    /// records have a different segment number.
    fn prepare(&mut self, number: u64) -> io::Result<Segment> {
        let path = path_of(&self.dir, number);
        if let Some(spare) = self.spares.pop() {
            let file = OpenOptions::new().write(true).open(&spare)?;
            if file.metadata()?.len() == self.segment_bytes {
                files::publish(&spare, &path)?;
                return Ok(Segment { number, path, file, bytes: self.segment_bytes });
            }
            fs::remove_file(&spare)?;
        }
        let temporary = path.with_extension("tmp");
        let file = File::create(&temporary)?;
        if let Err(error) = zero_fill(&file, 0, self.segment_bytes, &self.stop) {
            drop(file);
            // Release the partial allocation, which other files may need.
            fs::remove_file(&temporary)?;
            return Err(error);
        }
        files::publish(&temporary, &path)?;
        Ok(Segment { number, path, file, bytes: self.segment_bytes })
    }

    /// Renames or deletes obsolete segments durably and in order, so that neither a crash nor an error leaves a gap in
    /// the segment numbers.
    fn free(&mut self, path: PathBuf) {
        self.obsolete.push_back(path);
        while let Some(path) = self.obsolete.pop_front() {
            if let Err(error) = self.free_one(&path) {
                tracing::warn!(path = %path.display(), %error, "failed to free WAL segment; will retry with the next one");
                return self.obsolete.push_front(path);
            }
        }
    }

    fn free_one(&mut self, path: &Path) -> io::Result<()> {
        let spare = path.with_extension("spare");
        let keep = self.spares.len() < MAX_SPARE_SEGMENTS;
        // The file may already be gone if only the directory fsync failed.
        if path.exists() {
            if keep { fs::rename(path, &spare)? } else { fs::remove_file(path)? }
        }
        File::open(&self.dir)?.sync_all()?;
        if spare.exists() {
            self.spares.push(spare);
        }
        Ok(())
    }
}
