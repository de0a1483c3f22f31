//! Reads, all linearizable: that is etcd's default, and nothing here asks for less.

use bytes::Bytes;
use etcd_client::{GetOptions, KvClient, ResponseHeader, SortOrder, SortTarget};
use store_node::{KeyValue, VersionedValue};

use super::failure::Failure;
use super::keys::Keys;
use crate::handle::{MAX_PAGE, Page};

/// Etcd counts in signed numbers and never below zero.
pub(super) fn unsigned(number: i64) -> u64 {
    number.try_into().unwrap_or(0)
}

/// The revision of the whole etcd in an answer's header.
pub(super) fn revision(header: Option<&ResponseHeader>) -> u64 {
    header.map_or(0, |header| unsigned(header.revision()))
}

/// A key's value and the revision of the answer.
pub(super) async fn get(
    mut client: KvClient,
    keys: &Keys,
    key: &str,
) -> Result<(Option<VersionedValue>, u64), Failure> {
    let mut answer = client.get(keys.outer(key), None).await?;
    let found = answer.take_kvs().into_iter().next().map(|found| {
        let revision = unsigned(found.mod_revision());
        VersionedValue { value: Bytes::from(found.into_key_value().1), revision }
    });
    Ok((found, revision(answer.header())))
}

/// A page, shorter than asked for when it would be too large for one answer.
pub(super) async fn page(
    client: KvClient,
    keys: &Keys,
    prefix: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<(Page, u64), Failure> {
    let (mut page, revision) = range(client, keys, keys.bounds(prefix, after), limit, SortOrder::None).await?;
    if limit == 0 {
        page.more = !page.items.is_empty();
        page.items.clear();
    }
    Ok((page, revision))
}

/// The last keys under a prefix and before a key, from the end; fewer than asked for when they would be too large for one
/// answer.
pub(super) async fn newest(
    client: KvClient,
    keys: &Keys,
    prefix: &str,
    before: Option<&str>,
    limit: usize,
) -> Result<(Page, u64), Failure> {
    let (start, end) = keys.bounds(prefix, None);
    let end = before.map_or(end, |before| keys.outer(before).into_bytes());
    range(client, keys, (start, end), limit, SortOrder::Descend).await
}

/// Keys between two bounds, at least one of them if there are any: to etcd no key means all keys.
async fn range(
    mut client: KvClient,
    keys: &Keys,
    (start, end): (Vec<u8>, Vec<u8>),
    limit: usize,
    order: SortOrder,
) -> Result<(Page, u64), Failure> {
    let options = GetOptions::new().with_range(end).with_sort(SortTarget::Key, order);
    let mut asked = limit.clamp(1, MAX_PAGE);
    let mut answer = loop {
        // MAX_PAGE fits by far.
        let options = options.clone().with_limit(i64::try_from(asked).unwrap_or(i64::MAX));
        match client.get(start.clone(), Some(options)).await.map_err(Failure::from) {
            Err(Failure::TooLarge) if asked > 1 => asked /= 2,
            answer => break answer?,
        }
    };
    let (revision, more) = (revision(answer.header()), answer.more());
    let mut items = Vec::with_capacity(answer.kvs().len());
    for found in answer.take_kvs() {
        let changed = unsigned(found.mod_revision());
        let (key, value) = found.into_key_value();
        let Some(key) = keys.inner(&key) else {
            tracing::warn!(key = %key.escape_ascii(), "a key that isn't ours under our prefix is passed over");
            continue;
        };
        items.push(KeyValue { key, value: value.into(), revision: changed });
    }
    Ok((Page { items, revision, more }, revision))
}

/// The revision of the whole etcd, now.
pub(super) async fn latest(mut client: KvClient, keys: &Keys) -> Result<u64, Failure> {
    let answer = client.get(keys.leader(), Some(GetOptions::new().with_count_only())).await?;
    Ok(revision(answer.header()))
}
