//! Reads a list response one item at a time. A page of 500 objects can have 750 MB.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::{AsyncBufRead, AsyncBufReadExt as _};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use serde::Deserialize;
use tokio::time::timeout;

/// Maximum size of one item. etcd stores at most 1.5 MiB per object by default, and recommends at most 10 MiB.
const MAX_ITEM_BYTES: usize = 16 * 1024 * 1024;
/// Maximum wait for the next bytes of the response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The nesting depth at which items start: inside the list object and its only array, `items`.
const ITEM_DEPTH: usize = 2;

/// Splits a list response into its items.
pub(super) struct ListReader<R> {
    body: R,
    splitter: Splitter,
}

#[derive(Default)]
struct Splitter {
    depth: usize,
    in_items: bool,
    in_string: bool,
    is_escaped: bool,
    /// The item that is being read.
    item: Vec<u8>,
    /// The response without its items.
    envelope: Vec<u8>,
}

#[derive(Deserialize)]
struct Envelope {
    metadata: ListMeta,
}

impl<R: AsyncBufRead + Unpin> ListReader<R> {
    pub fn new(body: R) -> Self {
        Self { body, splitter: Splitter::default() }
    }

    /// Returns the JSON of the next item, or `None` at the end of the response.
    pub async fn next_item(&mut self) -> Result<Option<String>> {
        loop {
            let chunk = timeout(IDLE_TIMEOUT, self.body.fill_buf()).await.context("list response timed out")??;
            if chunk.is_empty() {
                return Ok(None);
            }
            let item_end = chunk.iter().position(|byte| self.splitter.push(*byte));
            let consumed = item_end.map_or(chunk.len(), |at| at + 1);
            self.body.consume_unpin(consumed);
            let size = self.splitter.item.len() + self.splitter.envelope.len();
            ensure!(size <= MAX_ITEM_BYTES, "the list has an object of more than {MAX_ITEM_BYTES} bytes");
            if item_end.is_some() {
                return Ok(Some(String::from_utf8(std::mem::take(&mut self.splitter.item))?));
            }
        }
    }

    /// Returns the metadata of the list after its last item. Fails if the response was cut short.
    pub fn finish(self) -> Result<ListMeta> {
        let envelope: Envelope = serde_json::from_slice(&self.splitter.envelope).context("incomplete list response")?;
        Ok(envelope.metadata)
    }
}

impl Splitter {
    /// Adds the next byte of the response and returns true if it completes an item.
    fn push(&mut self, byte: u8) -> bool {
        let depth_before = self.depth;
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' if self.in_string => self.is_escaped = true,
            b'"' => self.in_string = !self.in_string,
            b'{' | b'[' if !self.in_string => {
                self.depth += 1;
                if self.depth == ITEM_DEPTH {
                    self.in_items = byte == b'[';
                }
            }
            b'}' | b']' if !self.in_string => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if !self.in_items || depth_before.min(self.depth) < ITEM_DEPTH {
            self.envelope.push(byte);
            return false;
        }
        // Only commas and whitespace are between items.
        let is_in_item = depth_before.max(self.depth) > ITEM_DEPTH;
        if is_in_item {
            self.item.push(byte);
        }
        is_in_item && self.depth == ITEM_DEPTH
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;

    use super::*;

    const ITEMS: [&str; 2] = [r#"{"a":"]}\"\\","b":[{},[]]}"#, r#"{"metadata":{"continue":"é"}}"#];

    fn response() -> String {
        format!(r#"{{"items":[{}, {}],"kind":"[{{","metadata":{{"continue":"next"}}}}"#, ITEMS[0], ITEMS[1])
    }

    /// Returns a reader that receives `text` byte by byte, followed by `rest`.
    fn reader<S>(text: &str, rest: S) -> ListReader<impl AsyncBufRead + Unpin + use<S>>
    where
        S: futures::Stream<Item = std::io::Result<[u8; 1]>> + Unpin,
    {
        let bytes: Vec<_> = text.bytes().map(|byte| Ok([byte])).collect();
        ListReader::new(futures::StreamExt::chain(futures::stream::iter(bytes), rest).into_async_read())
    }

    #[tokio::test]
    async fn items_are_returned_before_the_rest_of_the_page_arrives() {
        let mut reader = reader(&format!(r#"{{"items":[{}"#, ITEMS[0]), futures::stream::pending());
        assert_eq!(reader.next_item().await.unwrap().unwrap(), ITEMS[0]);
    }

    #[tokio::test]
    async fn only_a_complete_response_has_metadata() {
        let response = response();
        for length in (0..=response.len()).filter(|length| response.is_char_boundary(*length)) {
            let mut reader = reader(&response[..length], futures::stream::empty());
            let mut items = Vec::new();
            while let Some(item) = reader.next_item().await.unwrap() {
                items.push(item);
            }
            match reader.finish() {
                Ok(metadata) => {
                    assert_eq!((length, metadata.continue_.unwrap().as_str()), (response.len(), "next"));
                    assert_eq!(items, ITEMS);
                }
                Err(_) => assert!(length < response.len()),
            }
        }
    }
}
