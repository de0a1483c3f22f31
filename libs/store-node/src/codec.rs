//! Length-checked encoding and decoding of little-endian fields, shared by log entries, peer messages and snapshot
//! files.
//!
//! Decoding never allocates more than the input size: each length is first checked against the remaining input and the
//! caller's limit.

use bytes::{Buf, BufMut, Bytes};

/// A decoding error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "field names are self-explanatory")]
pub enum Error {
    /// The input ended in the middle of a field.
    #[error("truncated input: {needed} more bytes needed for '{field}'")]
    Truncated { field: &'static str, needed: usize },
    /// A length or count exceeds its limit.
    #[error("'{field}' is {found}, which exceeds the limit of {bound}")]
    TooLong { field: &'static str, found: usize, bound: usize },
    /// A tag is not defined in this version.
    #[error("'{field}' has unknown value {found}")]
    Unknown { field: &'static str, found: u64 },
    /// The input has a newer encoding version.
    #[error(
        "'{field}' is {found}, but this version supports up to {supported}; use the version that wrote it, or a later one"
    )]
    Newer { field: &'static str, found: u8, supported: u8 },
    /// A text field is not valid UTF-8.
    #[error("'{field}' is not valid UTF-8")]
    NotUtf8 { field: &'static str },
    /// Bytes remain after the last field.
    #[error("{count} trailing bytes after the last field")]
    Trailing { count: usize },
}

/// Reads fields from the front of a buffer. Returned slices share the buffer's memory.
#[derive(Debug, Clone)]
pub struct Reader {
    rest: Bytes,
}

impl Reader {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: Bytes) -> Self {
        Self { rest: bytes }
    }

    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    fn ensure_remaining(&self, field: &'static str, count: usize) -> Result<(), Error> {
        let missing_bytes = count.saturating_sub(self.rest.len());
        if missing_bytes > 0 { Err(Error::Truncated { field, needed: missing_bytes }) } else { Ok(()) }
    }

    /// Reads one byte.
    pub fn u8(&mut self, field: &'static str) -> Result<u8, Error> {
        self.ensure_remaining(field, 1)?;
        Ok(self.rest.get_u8())
    }

    /// Reads a little-endian `u32`.
    pub fn u32(&mut self, field: &'static str) -> Result<u32, Error> {
        self.ensure_remaining(field, 4)?;
        Ok(self.rest.get_u32_le())
    }

    /// Reads a little-endian `u64`.
    pub fn u64(&mut self, field: &'static str) -> Result<u64, Error> {
        self.ensure_remaining(field, 8)?;
        Ok(self.rest.get_u64_le())
    }

    /// Reads a byte that must be 0 or 1.
    pub fn flag(&mut self, field: &'static str) -> Result<bool, Error> {
        match self.u8(field)? {
            0 => Ok(false),
            1 => Ok(true),
            found => Err(Error::Unknown { field, found: found.into() }),
        }
    }

    /// Reads an encoding version byte, which must equal `expected`.
    pub(crate) fn version(&mut self, field: &'static str, expected: u8) -> Result<(), Error> {
        let found = self.u8(field)?;
        if found > expected {
            return Err(Error::Newer { field, found, supported: expected });
        }
        if found == expected { Ok(()) } else { Err(Error::Unknown { field, found: found.into() }) }
    }

    /// Reads a four-byte count of at most `bound`.
    pub fn count(&mut self, field: &'static str, bound: usize) -> Result<usize, Error> {
        let found = self.u32(field)? as usize;
        if found > bound { Err(Error::TooLong { field, found, bound }) } else { Ok(found) }
    }

    /// Reads a length-prefixed byte string of at most `bound` bytes.
    pub fn bytes(&mut self, field: &'static str, bound: usize) -> Result<Bytes, Error> {
        let length = self.count(field, bound)?;
        self.ensure_remaining(field, length)?;
        Ok(self.rest.split_to(length))
    }

    /// Reads a length-prefixed UTF-8 string of at most `bound` bytes.
    pub fn string(&mut self, field: &'static str, bound: usize) -> Result<String, Error> {
        let bytes = self.bytes(field, bound)?;
        String::from_utf8(bytes.into()).map_err(|_| Error::NotUtf8 { field })
    }

    /// Checks that the input is fully consumed.
    pub fn finish(self) -> Result<(), Error> {
        if self.rest.is_empty() { Ok(()) } else { Err(Error::Trailing { count: self.rest.len() }) }
    }
}

/// Appends fields to a buffer.
#[derive(Debug, Default)]
pub struct Writer {
    buffer: Vec<u8>,
}

impl From<Vec<u8>> for Writer {
    /// Creates a writer that appends to `buffer`.
    fn from(buffer: Vec<u8>) -> Self {
        Self { buffer }
    }
}

impl Writer {
    /// Creates an empty writer with `capacity` bytes preallocated.
    pub fn with_capacity(capacity: usize) -> Self {
        Self { buffer: Vec::with_capacity(capacity) }
    }

    /// Writes one byte.
    pub fn u8(&mut self, value: u8) {
        self.buffer.put_u8(value);
    }

    /// Writes a little-endian `u32`.
    pub fn u32(&mut self, value: u32) {
        self.buffer.put_u32_le(value);
    }

    /// Writes a little-endian `u64`.
    pub fn u64(&mut self, value: u64) {
        self.buffer.put_u64_le(value);
    }

    /// Writes a boolean as 0 or 1.
    pub fn flag(&mut self, value: bool) {
        self.buffer.put_u8(value.into());
    }

    /// Writes a four-byte count. Larger counts saturate at `u32::MAX`, which exceeds every reader's limit.
    pub fn count(&mut self, value: usize) {
        self.u32(u32::try_from(value).unwrap_or(u32::MAX));
    }

    /// Writes a length-prefixed byte string.
    pub fn bytes(&mut self, value: &[u8]) {
        self.count(value.len());
        self.buffer.extend_from_slice(value);
    }

    /// Writes bytes without a length prefix, for fixed-size fields.
    pub fn raw(&mut self, value: &[u8]) {
        self.buffer.extend_from_slice(value);
    }

    /// Returns the number of bytes written.
    pub fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Returns true if nothing has been written.
    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Returns the encoded bytes.
    pub fn finish(self) -> Vec<u8> {
        self.buffer
    }
}
