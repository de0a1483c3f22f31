//! Keeps JSON compressed while it is not in use (ADR 16). No I/O.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

/// A value as LZ4-compressed JSON. Clones share the bytes.
///
/// Parsed JSON takes 5 to 30 times its length, and a reconcile has about five versions of each object. Collections of
/// objects therefore hold packed values, and only the object in use is unpacked.
#[derive(Clone, PartialEq, Eq)]
pub struct PackedJson<T = Value> {
    compressed: Arc<[u8]>,
    json_len: usize,
    unpacked: PhantomData<T>,
}

impl<T> PackedJson<T> {
    fn from_json(json: &str) -> Self {
        let compressed = lz4_flex::block::compress(json.as_bytes()).into();
        Self { compressed, json_len: json.len(), unpacked: PhantomData }
    }

    /// Packs the JSON of a value, without copying the value. It must be plain data, whose serialization cannot fail.
    pub fn of(value: &impl Serialize) -> Self {
        Self::from_json(&serde_json::to_string(value).unwrap_or_default())
    }

    /// Returns the compact JSON.
    pub fn json(&self) -> String {
        // Cannot fail: the bytes are the result of compressing text.
        let bytes = lz4_flex::block::decompress(&self.compressed, self.json_len).unwrap_or_default();
        String::from_utf8(bytes).unwrap_or_default()
    }

    /// Returns the length of the JSON, in bytes.
    pub fn json_len(&self) -> usize {
        self.json_len
    }
}

impl<T: From<Value> + Into<Value>> PackedJson<T> {
    /// Packs a value.
    pub fn new(value: T) -> Self {
        Self::from_json(&value.into().to_string())
    }

    /// Parses the value. This takes time in proportion to its size, so check cheaper conditions first.
    pub fn unpack(&self) -> T {
        // Cannot fail: every packed value derives from one that the same parser has accepted.
        self.json().parse::<Value>().unwrap_or_default().into()
    }

    /// Changes the value.
    pub fn edit(&mut self, change: impl FnOnce(&mut T)) {
        let mut value = self.unpack();
        change(&mut value);
        *self = Self::new(value);
    }
}

impl<T> fmt::Debug for PackedJson<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.json())
    }
}

impl<T> Serialize for PackedJson<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        RawValue::from_string(self.json()).map_err(serde::ser::Error::custom)?.serialize(serializer)
    }
}

impl<'de, T> Deserialize<'de> for PackedJson<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::from_json(&Value::deserialize(deserializer)?.to_string()))
    }
}
