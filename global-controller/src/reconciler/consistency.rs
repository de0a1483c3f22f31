//! Checks that the stored state satisfies the invariants that decisions rely on.
//!
//! The check runs only on request, through `/debug/consistency`, because it scans the whole fleet. Operators use it,
//! and so does every end-to-end test when it finishes.

mod lints;
mod references;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;
use store::{ReadError, Store};

use crate::cache::Caches;
use crate::common::metrics::Metrics;
use references::StoreIndex;

/// Number of keys read per page.
const PAGE_SIZE: usize = 500;
/// Maximum number of violations listed. One broken invariant can affect every member, and the first few violations are
/// enough to identify it.
const MAX_LISTED: usize = 200;

/// The reason why the check could not run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the hub cache and store mirror have not synced yet; retry when /readyz reports ok")]
    Incomplete,
    #[error("failed to read the store")]
    Read(#[from] ReadError),
    #[error("the check panicked")]
    Panicked(#[from] tokio::task::JoinError),
}

/// The result of a consistency check.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ConsistencyReport {
    /// How much was checked.
    pub checked: CheckExtent,
    /// Total number of violations, including those not listed.
    pub found: usize,
    /// The first violations in sorted order. Empty if the store is consistent.
    pub faults: Vec<Violation>,
}

/// The amount of data that a check covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CheckExtent {
    /// Number of rollouts whose state and next decision were linted.
    pub rollouts: usize,
    /// Number of store keys read.
    pub keys: usize,
    /// Number of keys written by a newer release. These are not checked.
    pub unknown_keys: usize,
    /// Store revision at which the last page was read.
    pub revision: u64,
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Violation {
    /// A store key, or `rollout NAME (UID)`.
    pub subject: String,
    /// Description of the violation.
    pub message: String,
}

impl Violation {
    fn new(subject: impl Into<String>, message: impl Into<String>) -> Self {
        Self { subject: subject.into(), message: message.into() }
    }
}

/// Runs the check and updates the metric.
///
/// The caches change during the scan, and store pages do not form a snapshot, so a single scan can observe a
/// half-applied change. A violation is therefore reported only if two consecutive scans find it.
pub(crate) async fn check(caches: &Arc<Caches>, store: &Store, metrics: &Metrics) -> Result<ConsistencyReport, Error> {
    let (checked, mut faults) = scan(caches, store).await?;
    if !faults.is_empty() {
        let (_, confirmed) = scan(caches, store).await?;
        faults.retain(|violation| confirmed.contains(violation));
    }
    let found = faults.len();
    metrics.consistency_faults.set(i64::try_from(found).unwrap_or(i64::MAX));
    let faults: Vec<Violation> = faults.into_iter().take(MAX_LISTED).collect();
    for Violation { subject, message } in &faults {
        tracing::error!(subject, violation = message, "consistency violation");
    }
    Ok(ConsistencyReport { checked, found, faults })
}

async fn scan(caches: &Arc<Caches>, store: &Store) -> Result<(CheckExtent, BTreeSet<Violation>), Error> {
    if !caches.hub.read().is_complete() || !caches.mirror.read().is_consistent() {
        return Err(Error::Incomplete);
    }
    let caches = Arc::clone(caches);
    // Runs on the blocking pool because it computes a decision for every rollout.
    let (rollouts, mut faults) = tokio::task::spawn_blocking(move || lints::lint_all(&caches)).await?;
    let index = read_store(store).await?;
    faults.extend(index.violations());
    let extent = CheckExtent { rollouts, keys: index.keys, unknown_keys: index.unknown_keys, revision: index.revision };
    Ok((extent, faults))
}

async fn read_store(store: &Store) -> Result<StoreIndex, ReadError> {
    let mut index = StoreIndex::default();
    let mut after = None::<String>;
    loop {
        let page = store.range("", after.as_deref(), PAGE_SIZE).await?;
        index.revision = page.revision;
        for item in &page.items {
            index.add(item);
        }
        after = page.items.last().map(|item| item.key.clone());
        if !page.more {
            return Ok(index);
        }
    }
}

#[cfg(test)]
#[path = "consistency/consistency_test.rs"]
mod tests;
