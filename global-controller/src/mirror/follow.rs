//! Fills the mirror from the store and keeps it up to date.

use std::sync::Arc;
use std::time::Duration;

use federated_store::{KeyChange, ReadError, Store, WatchEvent};
use futures::StreamExt as _;

use super::Mirror;
use crate::keys;
use crate::pictures::Pictures;

/// Keys of one page.
const PAGE: usize = 1_000;
/// The pause before reading again when no leader confirmed a read.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The pause before asking again how far the store is.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(300);

/// Follows the store until it is closed.
pub(crate) async fn follow(pictures: Arc<Pictures>, store: Store) {
    loop {
        let mut loaded = match load(&store).await {
            Ok(loaded) => loaded,
            Err(ReadError::Closed) => return,
            Err(ReadError::Unavailable) => {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
        };
        pictures.replace_mirror(std::mem::take(&mut loaded.mirror));
        if !watch(&pictures, &store, &loaded).await {
            return;
        }
        tracing::warn!("the mirror fell behind the store's history; reading everything again");
    }
}

/// Waits until the mirror shows everything that was committed before the call. A new leader's may be far behind.
pub(crate) async fn catch_up(pictures: &Pictures, store: &Store) {
    loop {
        match store.range("", None, 1).await {
            Ok(page) => return pictures.await_mirror(page.revision).await,
            Err(error) => {
                tracing::warn!(%error, "the store can't be read; trying again");
                tokio::time::sleep(CATCH_UP_PAUSE).await;
            }
        }
    }
}

/// The content of the store as it was read, page by page. Pages together are no snapshot: each key is as of its own
/// page's revision.
struct FirstRead {
    mirror: Mirror,
    first_revision: u64,
    /// (last key, revision) of each page; the last page's reaches to the end.
    pages: Vec<(Option<String>, u64)>,
}

impl FirstRead {
    /// True if the page that this key is on shows the revision already.
    fn covers(&self, key: &str, revision: u64) -> bool {
        // A plan is dropped if its header, on an earlier page, had no run yet.
        if matches!(keys::Key::parse(key), Some(keys::Key::Plan { .. })) {
            return false;
        }
        let page = self.pages.iter().find(|(last, _)| last.as_deref().is_none_or(|last| key <= last));
        page.is_some_and(|(_, read_at)| revision <= *read_at)
    }
}

/// Reads everything but the decisions and the journal: nobody needs them here, and they are large. What is on the page
/// where they begin is read and let go.
async fn load(store: &Store) -> Result<FirstRead, ReadError> {
    let mut loaded = FirstRead { mirror: Mirror::default(), first_revision: 0, pages: Vec::new() };
    let mut after: Option<String> = None;
    loop {
        let page = store.range("", after.as_deref(), PAGE).await?;
        if loaded.pages.is_empty() {
            loaded.first_revision = page.revision;
        }
        after = page.items.last().map(|item| keys::past_what_people_read(item.key.clone()));
        loaded.pages.push((after.clone().filter(|_| page.more), page.revision));
        for item in page.items {
            let change = KeyChange { key: item.key, value: Some(item.value) };
            loaded.mirror.apply(&change, item.revision);
        }
        loaded.mirror.whole_from = page.revision;
        if !page.more {
            loaded.mirror.revision = loaded.first_revision;
            return Ok(loaded);
        }
    }
}

/// Applies the changes of the store to the mirror. True: history was missed; false: the store was closed.
async fn watch(pictures: &Pictures, store: &Store, loaded: &FirstRead) -> bool {
    let mut events = store.watch("", loaded.first_revision);
    while let Some(event) = events.next().await {
        match event {
            WatchEvent::Changes { revision, changes } => {
                let fresh: Vec<_> = changes.into_iter().filter(|one| !loaded.covers(&one.key, revision)).collect();
                pictures.apply_to_mirror(&fresh, revision);
            }
            WatchEvent::Progress { revision } => pictures.apply_to_mirror(&[], revision),
            WatchEvent::Resync { .. } => return true,
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use federated_store::Op;
    use rollout_core::HeardAlert;
    use serde_json::json;

    use super::*;
    use crate::mirror;
    use crate::store::fixtures::leading;

    /// A mirror that starts late sees what was written before: an assignment that a member uploaded, and an alert, as
    /// well as what decisions, of which there is more than a page, come between.
    #[tokio::test(flavor = "multi_thread")]
    async fn what_was_there_before_is_read_whole_but_for_decisions() {
        let folder = tempfile::tempdir().unwrap();
        let store = leading(folder.path()).await;
        let alert = HeardAlert {
            labels: [("alertname".to_owned(), "a".to_owned())].into(),
            starts_at: 1,
            ended_at: None,
            heard_at: 1,
        };
        let fence = json!({"epoch": 6, "generation": 1});
        let assignment = mirror::assignment(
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
            (keys::alert("7a"), json!(alert)),
            (keys::EPOCH.to_owned(), json!(7)),
            (keys::upload_complete("m"), json!(7)),
            (keys::uploaded_assignment("m", "r"), json!(assignment)),
        ];
        puts.extend((0..2_500).map(|number| (keys::decision("u", number), json!({}))));
        for some in puts.chunks(100) {
            let put = |(key, value): &(String, serde_json::Value)| Op::Put {
                key: key.clone(),
                value: value.to_string().into(),
            };
            store.txn(None, Vec::new(), some.iter().map(put).collect()).await.unwrap();
        }
        let loaded = load(&store).await.unwrap();
        assert_eq!(loaded.pages.len(), 2, "the decisions are skipped, not only left out");
        let mirror = loaded.mirror;
        assert_eq!(mirror.alerts().keys().collect::<Vec<_>>(), ["7a"]);
        assert!(mirror.uploads("u").contains_key("m"));
        store.close().await;
    }
}

#[cfg(test)]
#[path = "follow_test.rs"]
mod follow_test;
