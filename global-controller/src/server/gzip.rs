//! Response bodies that are compressed once for all clients.

use std::io::Write as _;

use axum::http::HeaderMap;
use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

/// A body with and without gzip. Clones share their bytes.
#[derive(Clone)]
pub(super) struct SharedBody {
    content_type: &'static str,
    plain: Bytes,
    compressed: Option<Bytes>,
}

impl SharedBody {
    pub fn new(content_type: &'static str, plain: Bytes) -> Self {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let compressed = encoder.write_all(&plain).and_then(|()| encoder.finish()).ok().map(Bytes::from);
        Self { content_type, plain, compressed }
    }

    /// Returns the response to a request with these headers.
    pub fn into_response(self, request: &HeaderMap) -> Response {
        let headers = [(CONTENT_TYPE, self.content_type), (VARY, "accept-encoding")];
        match self.compressed {
            Some(body) if accepts_gzip(request) => (headers, [(CONTENT_ENCODING, "gzip")], body).into_response(),
            _ => (headers, self.plain).into_response(),
        }
    }
}

pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|entry| {
        let (coding, weight) = entry.split_once(';').unwrap_or((entry, ""));
        coding.trim().eq_ignore_ascii_case("gzip") && !matches!(weight.trim(), "q=0" | "q=0.0" | "q=0.00" | "q=0.000")
    })
}
