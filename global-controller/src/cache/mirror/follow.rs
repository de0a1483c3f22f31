//! Loads the mirror from the store and keeps it up to date.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use store::{KeyChange, ReadError, Store, WatchEvent};

use super::{Mirror, SharedMirror};
use crate::common::keys;

/// Number of keys per page.
const PAGE_SIZE: usize = 1_000;
/// Retry interval when no leader confirmed a read.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Retry interval for reading the store's current revision.
const CATCH_UP_RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// Loads and watches the store until it is closed.
pub(crate) async fn follow(mirror: Arc<SharedMirror>, store: Store) {
    loop {
        let mut loaded = match load_mirror(&store).await {
            Ok(loaded) => loaded,
            Err(ReadError::Closed) => return,
            Err(ReadError::Unavailable) => {
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            }
        };
        mirror.replace(std::mem::take(&mut loaded.mirror));
        if !apply_watch_events(&mirror, loaded).await {
            return;
        }
        tracing::warn!("the mirror fell behind the store's watch history; reloading");
        // A leader decides from the mirror. A new one first waits for the store's revision, which only etcd can lose.
        if store.embedded().is_some() && store.leadership().borrow().fence.is_none() {
            mirror.release_for_reload();
        }
    }
}

/// Waits until the mirror contains everything committed before the call. A new leader's mirror may lag far behind.
pub(crate) async fn catch_up(mirror: &SharedMirror, store: &Store) {
    loop {
        match store.range("", None, 1).await {
            Ok(page) => return mirror.wait_for(page.revision).await,
            Err(error) => {
                tracing::warn!(%error, "failed to read the store; retrying");
                tokio::time::sleep(CATCH_UP_RETRY_INTERVAL).await;
            }
        }
    }
}

/// The result of the initial paged read. It is not a snapshot: each key reflects the revision of its own page.
struct InitialLoad {
    mirror: Mirror,
    /// The changes since the first page. The watch starts with that page, so that the store retains them during the load.
    events: Option<store::Watch>,
    /// The (last key, store revision) of each page. The key is `None` for the last page, which has no upper bound.
    pages: Vec<(Option<String>, u64)>,
}

impl InitialLoad {
    /// Returns true if the page that contains `key` already reflects `revision`.
    fn covers(&self, key: &str, revision: u64) -> bool {
        // Always reapply a plan record. The initial load dropped it if the rollout's header, read on an earlier page,
        // had no run yet.
        if self.pages.last().is_some_and(|(_, read_at)| *read_at < revision)
            || matches!(keys::Key::parse(key), Some(keys::Key::Plan { .. }))
        {
            return false;
        }
        let page =
            self.pages.get(self.pages.partition_point(|(last, _)| last.as_deref().is_some_and(|last| last < key)));
        page.is_some_and(|(_, read_at)| revision <= *read_at)
    }
}

/// Reads everything except decisions and the journal, which are large and not needed here. The page that reaches them
/// still contains some, which are discarded.
async fn load_mirror(store: &Store) -> Result<InitialLoad, ReadError> {
    let mut loaded = InitialLoad { mirror: Mirror::default(), events: None, pages: Vec::new() };
    let mut after: Option<String> = None;
    loop {
        let page = store.range("", after.as_deref(), PAGE_SIZE).await?;
        if loaded.pages.is_empty() {
            loaded.mirror.revision = page.revision;
            loaded.events = Some(store.watch("", page.revision));
        }
        after = page.items.last().map(|item| keys::skip_history(item.key.clone()));
        let page_end = if page.more { after.clone() } else { None };
        loaded.pages.push((page_end, page.revision));
        for item in page.items {
            let change = KeyChange { key: item.key, value: Some(item.value) };
            loaded.mirror.apply(&change, item.revision);
        }
        loaded.mirror.consistent_from = page.revision;
        if !page.more {
            return Ok(loaded);
        }
    }
}

/// Applies store changes to the mirror. Returns true if changes were missed, or false if the store was closed.
async fn apply_watch_events(mirror: &SharedMirror, mut loaded: InitialLoad) -> bool {
    let Some(mut events) = loaded.events.take() else { return true };
    while let Some(event) = events.next().await {
        match event {
            WatchEvent::Changes { revision, changes } => {
                let unapplied_changes: Vec<_> =
                    changes.into_iter().filter(|change| !loaded.covers(&change.key, revision)).collect();
                mirror.apply(&unapplied_changes, revision);
                tokio::task::consume_budget().await;
            }
            WatchEvent::Progress { revision } => mirror.apply(&[], revision),
            WatchEvent::Resync { .. } => return true,
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use store::Op;

    use super::*;

    use crate::cli::open_store::fixtures::open_leader;

    /// A mirror that starts late sees earlier writes, such as an uploaded assignment, even behind more than a page
    /// of decisions.
    #[tokio::test(flavor = "multi_thread")]
    async fn initial_load_reads_everything_except_decisions() {
        let dir = tempfile::tempdir().unwrap();
        let store = open_leader(dir.path()).await;
        let fence = json!({"epoch": 6, "generation": 1});
        let assignment = crds::RolloutAssignment::new(
            "r",
            serde_json::from_value(json!({
                "member": "m",
                "rollout": {"name": "r", "uid": "u", "run": 1},
                "intent": "Observe",
                "fence": fence,
                "revision": "abc",
                "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {}},
                "deadlineSeconds": 600,
            }))
            .unwrap(),
        );
        let mut puts = vec![
            (keys::EPOCH.to_owned(), json!(7)),
            (keys::upload_complete("m"), json!(7)),
            (keys::uploaded_assignment("m", "r"), json!(assignment)),
        ];
        puts.extend((0..2_500).map(|number| (keys::decision("u", number), json!({}))));
        for chunk in puts.chunks(100) {
            let put = |(key, value): &(String, serde_json::Value)| Op::Put {
                key: key.clone(),
                value: value.to_string().into(),
            };
            store.txn(None, Vec::new(), chunk.iter().map(put).collect()).await.unwrap();
        }
        let loaded = load_mirror(&store).await.unwrap();
        assert_eq!(loaded.pages.len(), 2, "decisions are skipped rather than read and discarded");
        let mirror = loaded.mirror;
        assert!(mirror.uploads("u").contains_key("m"));
        store.close().await;
    }
}

#[cfg(test)]
#[path = "follow_test.rs"]
mod follow_test;
