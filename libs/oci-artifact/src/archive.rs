//! Writes and reads the tar.gz layer of an artifact.

use std::cell::Cell;
use std::io::{self, Read};

use crds::{Manifest, ManifestBundle};
use flate2::{Compression, bufread::MultiGzDecoder, write::GzEncoder};
use tar::{Archive, Entry, EntryType, Header};

use crate::error::Error;
use crate::manifests::parse_documents;
use crate::selection::{Files, SelectionReason, resolve};

/// The maximum size of the decompressed archive: four times the largest bundle, for indentation and other files.
const MAX_ARCHIVE_BYTES: usize = 32 * 1024 * 1024;
/// The maximum size of a file that is parsed, and therefore in memory. YAML takes up to twice as much as compact JSON.
const MAX_FILE_BYTES: usize = 16 * 1024 * 1024;
/// The maximum size of the headers of one entry. `tar` reads long names and PAX headers into memory.
const MAX_HEADER_BYTES: usize = 64 * 1024;
/// A file, a directory and two other files for each object of the largest bundle.
const MAX_ENTRIES: usize = 4_000;
/// The maximum length of a path. All paths stay in memory.
const MAX_PATH_BYTES: usize = 1024;

/// Returns a reproducible tar.gz layer with one file per object.
pub fn pack(manifests: &[Manifest]) -> Result<Vec<u8>, Error> {
    let write = || {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        for (index, manifest) in manifests.iter().enumerate() {
            // JSON means the same in every version of YAML, and Flux reads only files with a YAML extension.
            let json = manifest.0.to_string() + "\n";
            let mut header = Header::new_ustar();
            header.set_entry_type(EntryType::Regular);
            header.set_mode(0o644);
            header.set_size(json.len() as u64);
            archive.append_data(&mut header, format!("{index:04}.yaml"), json.as_bytes())?;
        }
        archive.into_inner()?.finish()
    };
    write().map_err(|_| Error::Archive)
}

/// Reads the objects of a tar.gz layer, in archive order. Blocking.
pub fn unpack(layer: &[u8]) -> Result<ManifestBundle, Error> {
    // A kustomization may follow the files that it lists, so the archive is read twice.
    let mut files = Files::default();
    for_each_file(layer, |path, size, content| files.add(path, || read_text(size, content)))?;
    let selection = files.select()?;
    let mut bundle = ManifestBundle::builder();
    let mut is_empty = true;
    for_each_file(layer, |path, size, content| {
        let Some(selected) = selection.get(path) else { return Ok(()) };
        // A file is ignored only as a whole. Otherwise a stray `---` would silently cut an object short.
        let mut has_manifests = *selected == SelectionReason::AsResource;
        let mut first_error = None;
        for document in parse_documents(&read_text(size, content)?) {
            let document = document?;
            has_manifests |= document.resembles_manifest();
            match document.into_manifest() {
                Ok(manifest) => {
                    bundle.push(&manifest)?;
                    is_empty = false;
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        if has_manifests && let Some(error) = first_error {
            return Err(error);
        }
        Ok(())
    })?;
    if is_empty {
        return Err(Error::NotManifests("an archive or container image without Kubernetes objects"));
    }
    Ok(bundle.finish()?)
}

/// Checks every entry, and calls `visit` with the normalized path, size and content of each file.
fn for_each_file(
    layer: &[u8],
    mut visit: impl FnMut(&str, usize, &mut dyn Read) -> Result<(), Error>,
) -> Result<(), Error> {
    let too_large = || Error::TooLarge("the layer exceeds 32 MiB when decompressed; publish only the manifests");
    let allowance = Cell::new(MAX_HEADER_BYTES);
    let mut archive = Archive::new(LimitedReader { inner: MultiGzDecoder::new(layer), allowance: &allowance });
    let mut total = 0_usize;
    for (index, entry) in archive.entries().map_err(|_| Error::Archive)?.enumerate() {
        let mut entry = entry.map_err(|_| match allowance.get() {
            0 => Error::TooLarge("the headers of an archive entry exceed 64 KiB"),
            _ => Error::Archive,
        })?;
        if index == MAX_ENTRIES {
            return Err(Error::TooLarge("the archive has more than 4000 entries; publish only the manifests"));
        }
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let size = usize::try_from(entry.size()).unwrap_or(usize::MAX);
        total = (total + MAX_HEADER_BYTES - allowance.replace(size)).saturating_add(size);
        let result = match check_entry(&mut entry, &name) {
            Ok(_) if total > MAX_ARCHIVE_BYTES => Err(too_large()),
            Ok(Some(path)) => visit(&path, size, &mut entry),
            other => other.map(drop),
        };
        result.map_err(|error| error.in_entry(&name))?;
        io::copy(&mut entry, &mut io::sink()).map_err(|_| Error::Archive)?;
        allowance.set(MAX_HEADER_BYTES);
    }
    // Verify the gzip checksum, and that no content hides behind the end marker.
    let mut padding = Vec::new();
    let is_complete = archive.into_inner().read_to_end(&mut padding).is_ok() && padding.iter().all(|byte| *byte == 0);
    is_complete.then_some(()).ok_or(Error::Archive)
}

/// Returns the normalized path of a file, or `None` for an entry that needs no reading.
fn check_entry(entry: &mut Entry<'_, impl Read>, name: &str) -> Result<Option<String>, Error> {
    let kind = entry.header().entry_type();
    // `git archive` stores the commit in such an entry.
    if kind == EntryType::XGlobalHeader {
        return Ok(None);
    }
    if name.len() > MAX_PATH_BYTES {
        return Err(Error::TooLarge("the path exceeds 1024 bytes"));
    }
    let has_parent_segment = name.split(['/', '\\']).any(|segment| segment == "..");
    let path = if has_parent_segment { None } else { resolve("", name) };
    let path =
        path.ok_or_else(|| Error::invalid("path traversal: a path must be relative and must not contain '..'"))?;
    match kind {
        EntryType::Directory => Ok(None),
        EntryType::Regular if !has_sparse_header(entry) => Ok(Some(path)),
        EntryType::Symlink | EntryType::Link => {
            Err(Error::invalid("links are not allowed; publish regular files, not a container image"))
        }
        _ => Err(Error::invalid("sparse and special files are not allowed")),
    }
}

fn has_sparse_header(entry: &mut Entry<'_, impl Read>) -> bool {
    let extensions = entry.pax_extensions().ok().flatten();
    extensions.into_iter().flatten().flatten().any(|extension| extension.key_bytes().starts_with(b"GNU.sparse."))
}

fn read_text(size: usize, content: &mut dyn Read) -> Result<String, Error> {
    if size > MAX_FILE_BYTES {
        return Err(Error::TooLarge("the file exceeds 16 MiB"));
    }
    let mut bytes = vec![0; size];
    content.read_exact(&mut bytes).map_err(|_| Error::Archive)?;
    crate::yaml::decode(&bytes)
}

/// Fails when its allowance is used up. `Read::take` would look like the end of the archive instead.
struct LimitedReader<'a, R> {
    inner: R,
    allowance: &'a Cell<usize>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        let remaining = self.allowance.get().checked_sub(count);
        self.allowance.set(remaining.unwrap_or(0));
        remaining.map(|_| count).ok_or_else(|| io::ErrorKind::FileTooLarge.into())
    }
}

#[cfg(test)]
#[path = "archive_test.rs"]
mod tests;
