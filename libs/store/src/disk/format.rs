//! The format numbers of the store's files. A file of a newer format is intact, so it must never be repaired, truncated
//! or replaced like a corrupt one.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// Data that a newer version wrote.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the {kind} has format {found}, but this version supports up to format {supported}; use the version of \
     global-controller that wrote it, or a later one"
)]
pub struct NewerFormat {
    /// What has the format, such as "WAL".
    pub kind: &'static str,
    /// The format of the data.
    pub found: u32,
    /// The newest format that this version reads.
    pub supported: u32,
}

/// The bytes that start a file or record: a fixed prefix, then the format number as one ASCII digit.
pub(crate) struct Magic<const N: usize> {
    pub(crate) kind: &'static str,
    pub(crate) bytes: [u8; N],
}

pub(crate) const SNAPSHOT: Magic<8> = Magic { kind: "snapshot or backup", bytes: *b"FSTSNAP1" };
pub(crate) const JOURNAL_FILE: Magic<8> = Magic { kind: "history file", bytes: *b"FSTJRNL1" };
pub(crate) const WAL_RECORD: Magic<4> = Magic { kind: "WAL", bytes: *b"FWR1" };

impl<const N: usize> Magic<N> {
    /// Fails if `data` starts with the magic of a newer format. Other data passes, even if it is corrupt.
    pub(crate) fn check_not_newer(&self, data: &[u8]) -> Result<(), NewerFormat> {
        let (prefix, digit) = self.bytes.split_at(N - 1);
        let number = |bytes: &[u8]| char::from(*bytes.first()?).to_digit(10);
        match data.strip_prefix(prefix).and_then(number).zip(number(digit)) {
            Some((found, supported)) if found > supported => Err(NewerFormat { kind: self.kind, found, supported }),
            _ => Ok(()),
        }
    }

    /// Returns a file of `dir` that has a newer format, if there is one. Temporary and unreadable files are ignored.
    pub(crate) fn find_newer_file(&self, dir: &Path) -> io::Result<Option<(PathBuf, NewerFormat)>> {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            let mut start = [0; N];
            if path.extension().is_none_or(|extension| extension != "tmp")
                && File::open(&path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
                && let Err(newer) = self.check_not_newer(&start)
            {
                return Ok(Some((path, newer)));
            }
        }
        Ok(None)
    }
}
