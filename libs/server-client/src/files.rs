//! Reads the files of credentials and certificates, which may be pipes such as `/dev/stdin` or `<(command)`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use tokio::io::AsyncReadExt as _;
use tokio::sync::Mutex;

/// Maximum size of a pipe's content. A bundle of all public CAs has about 250 KiB.
const MAX_PIPE_BYTES: usize = 4 * 1024 * 1024;

/// Returns the current content of a file. A pipe can be read only once, so its content is kept for the life of the process.
pub(crate) async fn read(path: &Path) -> io::Result<Vec<u8>> {
    static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::const_new(BTreeMap::new());
    // On macOS, opening a descriptor again continues at its offset, even if it is a regular file.
    let is_descriptor = path.starts_with("/dev/fd") || path.starts_with("/dev/stdin");
    if !is_descriptor && tokio::fs::metadata(path).await?.is_file() {
        return tokio::fs::read(path).await;
    }
    let mut pipes = PIPES.lock().await;
    if let Some(content) = pipes.get(path) {
        return Ok(content.clone());
    }
    let mut content = Vec::new();
    tokio::fs::File::open(path).await?.take(MAX_PIPE_BYTES as u64 + 1).read_to_end(&mut content).await?;
    if content.len() > MAX_PIPE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    pipes.insert(path.to_owned(), content.clone());
    Ok(content)
}

#[cfg(all(test, unix))]
mod tests {
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;

    use super::*;

    #[tokio::test]
    async fn pipe_can_be_read_again() {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(b"token").unwrap();
        drop(writer);
        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
        assert_eq!(read(&path).await.unwrap(), b"token");
        assert_eq!(read(&path).await.unwrap(), b"token");
    }
}
