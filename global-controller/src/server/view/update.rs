//! A server-sent event that is serialized and compressed once for all clients.

use std::io::Write as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::DeflateEncoder;
use serde::Serialize;

/// A gzip header without file name or timestamp. Any number of [`Update::compressed`] chunks may follow it.
pub(crate) const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];

/// One server-sent event.
#[derive(Clone, Debug)]
pub(crate) struct Update(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    text: Bytes,
    compressed: OnceLock<Bytes>,
}

impl Update {
    pub fn new<T: Serialize>(name: &'static str, data: &T) -> Self {
        // Views have string keys, so serialization cannot fail. Clients tolerate the empty fallback object.
        let data = serde_json::to_string(data).unwrap_or_else(|_| "{}".to_owned());
        let text = Bytes::from(format!("event: {name}\ndata: {data}\n\n"));
        Self(Arc::new(Inner { text, compressed: OnceLock::new() }))
    }

    /// Returns the uncompressed event.
    pub fn uncompressed(&self) -> Bytes {
        self.0.text.clone()
    }

    /// Returns the event as complete deflate blocks without back-references to earlier data.
    ///
    /// The same bytes are therefore valid at any position in any client's stream.
    pub fn compressed(&self) -> Bytes {
        self.0.compressed.get_or_init(|| compress(&self.0.text)).clone()
    }
}

fn compress(text: &[u8]) -> Bytes {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    // Flush instead of finishing, so that the final block is never written. Writing to memory cannot fail.
    match encoder.write_all(text).and_then(|()| encoder.flush()) {
        Ok(()) => Bytes::from(std::mem::take(encoder.get_mut())),
        Err(_) => Bytes::new(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzDecoder;

    use super::{GZIP_HEADER, Update};

    #[test]
    fn events_in_any_order_form_a_valid_gzip_stream() {
        let members: Vec<String> = (0..20_000).map(|n| format!("member-{n}")).collect();
        let first = Update::new("snapshot", &members);
        let second = Update::new("time", &"now");
        let order = [&second, &first, &second, &first];
        let mut stream = GZIP_HEADER.to_vec();
        let mut expected = Vec::new();
        for update in order {
            stream.extend_from_slice(&update.compressed());
            expected.extend_from_slice(&update.uncompressed());
        }
        assert!(stream.len() * 5 < expected.len());
        let mut decompressed = vec![0; expected.len()];
        GzDecoder::new(stream.as_slice()).read_exact(&mut decompressed).unwrap();
        assert!(decompressed == expected);
    }
}
