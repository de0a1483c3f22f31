//! The compressed form in which the hub stores the manifests of an artifact, and sends any manifests to agents.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::sync::Arc;

use flate2::{Compression, bufread::GzDecoder, write::GzEncoder};

use super::manifest::Manifest;
use crate::common::parsed_size::parsed_size;
use crate::common::text::truncate_middle;

/// Manifests as gzip-compressed JSON lines. Parsed manifests take up to 200 times as much memory, so a reader parses one
/// object at a time. Clones share the bytes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct ManifestBundle(Arc<[u8]>);

/// The reason why a bundle cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// The bundle exceeds [`ManifestBundle::MAX_OBJECTS`], [`ManifestBundle::MAX_JSON_BYTES`] or
    /// [`ManifestBundle::MAX_COMPRESSED_BYTES`].
    #[error("the manifests exceed {0}; split them across several rollouts")]
    TooLarge(&'static str),
    /// The named object exceeds [`ManifestBundle::MAX_OBJECT_BYTES`] or [`ManifestBundle::MAX_PARSED_OBJECT_BYTES`].
    #[error("{0} exceeds 1.5 MiB as JSON or 24 MiB of memory when parsed")]
    ObjectTooLarge(String),
    /// The bytes are not gzip-compressed JSON lines.
    #[error("the manifests are unreadable: {0}")]
    Unreadable(#[from] io::Error),
}

impl ManifestBundle {
    /// The maximum number of objects.
    pub const MAX_OBJECTS: usize = 1_000;
    /// The maximum size of all objects as compact JSON. The largest common add-ons take 3 MiB.
    pub const MAX_JSON_BYTES: usize = 8 * 1024 * 1024;
    /// The maximum compressed size. Any 4 MiB of JSON fit, and typical manifests compress to an eighth.
    pub const MAX_COMPRESSED_BYTES: usize = 4 * 1024 * 1024;
    /// The maximum size of one object as compact JSON, which is the default request limit of etcd.
    pub const MAX_OBJECT_BYTES: usize = 1536 * 1024;
    /// The maximum [`parsed_size`] of one object.
    pub const MAX_PARSED_OBJECT_BYTES: usize = 24 * 1024 * 1024;

    /// Compresses manifests, of which only one needs to be in memory at a time. Stops at the first error.
    pub fn build<E: From<BundleError>>(manifests: impl IntoIterator<Item = Result<Manifest, E>>) -> Result<Self, E> {
        let mut builder = Self::builder();
        for manifest in manifests {
            builder.push(&manifest?)?;
        }
        Ok(builder.finish()?)
    }

    /// Returns an empty builder.
    pub fn builder() -> BundleBuilder {
        BundleBuilder { encoder: GzEncoder::new(Vec::new(), Compression::default()), totals: Totals::default() }
    }

    /// Copies the result of [`Self::as_bytes`]. The content is checked when it is read.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BundleError> {
        let fits = bytes.len() <= Self::MAX_COMPRESSED_BYTES;
        fits.then(|| Self(bytes.into())).ok_or(BundleError::TooLarge("4 MiB when compressed"))
    }

    /// Returns the compressed bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the JSON of each object, in order and within the limits. Ends after the first error.
    pub fn lines(&self) -> impl Iterator<Item = Result<String, BundleError>> {
        let mut reader = Some(BufReader::new(GzDecoder::new(self.as_bytes())));
        let mut totals = Totals::default();
        std::iter::from_fn(move || {
            let mut line = String::new();
            let result = match reader.as_mut()?.take(Self::MAX_OBJECT_BYTES as u64 + 1).read_line(&mut line) {
                Ok(0) => return None,
                Ok(_) => totals.add(line.as_bytes(), || "an object".to_owned()),
                Err(error) => Err(error.into()),
            };
            if result.is_err() {
                reader = None;
            }
            Some(result.map(|()| line))
        })
    }

    /// Parses the objects in order, one at a time.
    pub fn manifests(&self) -> impl Iterator<Item = Result<Manifest, BundleError>> {
        self.lines().map(|line| Ok(serde_json::from_str(&line?).map_err(io::Error::from)?))
    }
}

impl std::fmt::Debug for ManifestBundle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ManifestBundle({} bytes)", self.0.len())
    }
}

/// Compresses manifests into a [`ManifestBundle`], within its limits.
pub struct BundleBuilder {
    encoder: GzEncoder<Vec<u8>>,
    totals: Totals,
}

impl BundleBuilder {
    /// Appends an object.
    pub fn push(&mut self, manifest: &Manifest) -> Result<(), BundleError> {
        let line = manifest.0.to_string() + "\n";
        // The name is not validated yet, and may be what makes the object too large.
        self.totals.add(line.as_bytes(), || truncate_middle(&manifest.object().to_string(), 400))?;
        Ok(self.encoder.write_all(line.as_bytes())?)
    }

    /// Returns the bundle.
    pub fn finish(self) -> Result<ManifestBundle, BundleError> {
        ManifestBundle::from_bytes(&self.encoder.finish()?)
    }
}

/// The objects and bytes that were read or written so far.
#[derive(Default)]
struct Totals {
    objects: usize,
    bytes: usize,
}

impl Totals {
    fn add(&mut self, json: &[u8], name: impl FnOnce() -> String) -> Result<(), BundleError> {
        self.objects += 1;
        self.bytes += json.len();
        if json.len() > ManifestBundle::MAX_OBJECT_BYTES || parsed_size(json) > ManifestBundle::MAX_PARSED_OBJECT_BYTES
        {
            Err(BundleError::ObjectTooLarge(name()))
        } else if self.objects > ManifestBundle::MAX_OBJECTS {
            Err(BundleError::TooLarge("1000 objects"))
        } else if self.bytes > ManifestBundle::MAX_JSON_BYTES {
            Err(BundleError::TooLarge("8 MiB as JSON"))
        } else {
            Ok(())
        }
    }
}
