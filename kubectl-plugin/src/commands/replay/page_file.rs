//! Writes the file of `--html`, so that a failure leaves the previous one as it was.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;

/// A path that was writable before the replay.
pub(super) struct PageFile(PathBuf);

impl PageFile {
    /// Checks that the file can be written, and changes nothing.
    pub fn check(path: &Path) -> Result<Self> {
        Self::probe(path).with_context(|| format!("cannot write {}", path.display()))
    }

    fn probe(path: &Path) -> Result<Self> {
        ensure!(!path.to_string_lossy().ends_with(std::path::is_separator), "it is not a regular file");
        let file = if path.try_exists()? {
            // A rename would replace a device, or a link instead of its target.
            ensure!(path.is_file(), "it is not a regular file");
            File::options().write(true).open(path)?;
            Self(path.canonicalize()?)
        } else {
            Self(std::path::absolute(path)?)
        };
        file.create_sibling()?;
        Ok(file)
    }

    /// Replaces the file in one step.
    pub fn write(&self, page: &str) -> Result<()> {
        self.replace(page).with_context(|| format!("failed to write {}", self.0.display()))
    }

    fn replace(&self, page: &str) -> Result<()> {
        let mut sibling = self.create_sibling()?;
        if let Ok(previous) = self.0.metadata() {
            sibling.as_file().set_permissions(previous.permissions())?;
        }
        sibling.write_all(page.as_bytes())?;
        sibling.as_file().sync_all()?;
        sibling.persist(&self.0)?;
        Ok(())
    }

    /// Creates a temporary file with the permissions of any new file.
    fn create_sibling(&self) -> io::Result<NamedTempFile> {
        tempfile::Builder::new().make_in(self.0.parent().unwrap_or(&self.0), |path| File::create_new(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_page_stays_until_the_new_one_is_complete() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("replay.html");
        std::fs::write(&path, "old").unwrap();
        let file = PageFile::check(&path).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "old");
        file.write("new").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(dir.path().read_dir().unwrap().count(), 1);
    }

    #[test]
    fn directory_and_missing_parent_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        for path in [dir.path().to_owned(), dir.path().join("new/"), dir.path().join("missing/replay.html")] {
            assert!(PageFile::check(&path).is_err(), "{}", path.display());
        }
    }
}
