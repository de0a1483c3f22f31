//! Reads from etcd. All are linearizable, which is etcd's default.

use bytes::Bytes;
use etcd_client::{GetOptions, KvClient, ResponseHeader, SortOrder, SortTarget};
use store_node::{KeyValue, VersionedValue};

use super::failure::RequestError;
use super::keys::Keys;
use crate::api::{MAX_PAGE, Page};

/// Converts one of etcd's signed but never negative numbers.
pub(super) fn to_unsigned(number: i64) -> u64 {
    number.try_into().unwrap_or(0)
}

/// Returns the cluster revision from a response header.
pub(super) fn header_revision(header: Option<&ResponseHeader>) -> u64 {
    header.map_or(0, |header| to_unsigned(header.revision()))
}

/// Returns a key's value and the response's revision.
pub(super) async fn get(
    mut client: KvClient,
    keys: &Keys,
    key: &str,
) -> Result<(Option<VersionedValue>, u64), RequestError> {
    let mut response = client.get(keys.to_etcd_key(key), None).await?;
    let found = response.take_kvs().into_iter().next().map(|found| {
        let revision = to_unsigned(found.mod_revision());
        VersionedValue { value: Bytes::from(found.into_key_value().1), revision }
    });
    Ok((found, header_revision(response.header())))
}

/// Returns a page of keys. The page is shortened if the response would be too large.
pub(super) async fn page(
    client: KvClient,
    keys: &Keys,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<(Page, u64), RequestError> {
    let (start, end) = keys.bounds(prefix, after);
    let (mut page, revision) = range(client, keys, start, end, limit, SortOrder::None).await?;
    if limit == 0 {
        page.more = !page.items.is_empty();
        page.items.clear();
    }
    Ok((page, revision))
}

/// Returns the last keys under `prefix` that sort before `before`, in descending order. The page is shortened if the
/// response would be too large.
pub(super) async fn page_descending(
    client: KvClient,
    keys: &Keys,
    prefix: &str,
    before: Option<&str>,
    limit: usize,
) -> Result<(Page, u64), RequestError> {
    let (start, end) = keys.bounds(prefix, None);
    let end = before.map_or(end, |before| keys.to_etcd_key(before).into_bytes());
    range(client, keys, start, end, limit, SortOrder::Descend).await
}

/// Returns the keys in a range. Requests at least one key, because etcd treats a limit of zero as unlimited.
async fn range(
    mut client: KvClient,
    keys: &Keys,
    start: Vec<u8>,
    end: Vec<u8>,
    limit: usize,
    order: SortOrder,
) -> Result<(Page, u64), RequestError> {
    let options = GetOptions::new().with_range(end).with_sort(SortTarget::Key, order);
    let mut page_size = limit.clamp(1, MAX_PAGE);
    let mut response = loop {
        // `MAX_PAGE` always fits in an `i64`.
        let options = options.clone().with_limit(i64::try_from(page_size).unwrap_or(i64::MAX));
        match client.get(start.clone(), Some(options)).await.map_err(RequestError::from) {
            Err(RequestError::TooLarge) if page_size > 1 => page_size /= 2,
            response => break response?,
        }
    };
    let revision = header_revision(response.header());
    let more = response.more();
    let mut items = Vec::with_capacity(response.kvs().len());
    for found in response.take_kvs() {
        let mod_revision = to_unsigned(found.mod_revision());
        let (key, value) = found.into_key_value();
        let Some(key) = keys.to_store_key(&key) else {
            tracing::warn!(key = %key.escape_ascii(), "skipping a key under the store's prefix that was not written by this store");
            continue;
        };
        items.push(KeyValue { key, value: value.into(), revision: mod_revision });
    }
    Ok((Page { items, revision, more }, revision))
}

/// Returns the current cluster revision.
pub(super) async fn latest_revision(mut client: KvClient, keys: &Keys) -> Result<u64, RequestError> {
    let response = client.get(keys.leader(), Some(GetOptions::new().with_count_only())).await?;
    Ok(header_revision(response.header()))
}
