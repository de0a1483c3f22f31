//! The watch of the hub: it lists, then watches, and knows at any time when the hub was last heard.
//!
//! All kinds are listed together and replaced at once: members that a restored hub lacks are not taken for deleted
//! before its rollouts show that it went back.
//!
//! The watch is asked to end after [`WATCH_SECONDS`] and is opened again from where it was: an answered request is a
//! sign of life on a hub where nothing happens, where bookmarks come only once a minute.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::{MemberCluster, RolloutAction};
use futures::StreamExt as _;
use kube::api::{ListParams, ObjectList, Request, WatchEvent, WatchParams};
use kube::{Client, Resource as _};
use prometheus_client::metrics::counter::Counter;
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout};

use super::cached::Cached;
use super::item::Item;
use super::{ContactTimes, HubCache, HubRollout};
use crate::bus::Notice;
use crate::fault;
use crate::incidents::Why;
use crate::pictures::Pictures;

/// A watch ends after this long: half of the 30 s after which the hub counts as silent.
const WATCH_SECONDS: u32 = 15;
/// The longest silence on a watch. It is longer than a watch lasts, so the connection is dead then.
const QUIET_DEADLINE: Duration = Duration::from_secs(20);
/// Deadline of one page of a list, and of opening a watch.
const REQUEST_DEADLINE: Duration = Duration::from_secs(15);
/// Objects of one page.
const PAGE: u32 = 500;
/// The pause before the next attempt after a failure: the first, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

/// Follows all kinds, and counts the lists and watches that break.
pub(crate) async fn run(pictures: Arc<Pictures>, client: Client, failures: Counter) {
    Hub { pictures: &pictures, client }.follow(&failures).await;
}

struct Hub<'a> {
    pictures: &'a Pictures,
    client: Client,
}

impl Hub<'_> {
    async fn follow(&self, failures: &Counter) {
        let mut pause = PAUSES.0;
        let mut relist = self.pictures.relist.subscribe();
        loop {
            relist.mark_unchanged();
            let failure = match self.list_all().await {
                Ok([rollouts, members, actions]) => {
                    pause = PAUSES.0;
                    let error = tokio::select! {
                        error = self.watch::<HubRollout>(rollouts) => error,
                        error = self.watch::<MemberCluster>(members) => error,
                        error = self.watch::<RolloutAction>(actions) => error,
                        // The sender lives as long as the pictures.
                        _ = relist.changed() => continue,
                    };
                    format!("the hub's watch broke: {error:#}")
                }
                Err(error) => format!("the hub's list failed: {error:#}"),
            };
            tracing::warn!(failure, "listing again");
            failures.inc();
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSES.1);
        }
    }

    /// Reads everything, and answers the versions to watch from.
    async fn list_all(&self) -> Result<[String; 3]> {
        // When it was asked for: what happened since may be missing in it.
        let asked_at = Instant::now();
        let lists =
            tokio::try_join!(self.list::<HubRollout>(), self.list::<MemberCluster>(), self.list::<RolloutAction>());
        let (rollouts, members, actions) = lists?;
        let versions = [rollouts.1, members.1, actions.1];
        self.pictures.change_hub(|cache| {
            Cached::replace(cache, rollouts.0);
            Cached::replace(cache, members.0);
            Cached::replace(cache, actions.0);
            let heard = ContactTimes { listed: Some(asked_at), at: Some(Instant::now()) };
            (cache.rollouts_heard, cache.members_heard, cache.actions_heard) = (heard, heard, heard);
            vec![Notice::Everything]
        });
        Ok(versions)
    }

    /// Reads all objects, from a quorum (never resourceVersion 0), and answers them with the version to watch from.
    async fn list<K: Cached>(&self) -> Result<(Vec<K>, String)> {
        let request = Request::new(K::Kind::url_path(&(), None));
        let (mut objects, mut names) = (Vec::new(), BTreeSet::new());
        let mut parameters = ListParams::default().limit(PAGE);
        loop {
            let page = self.client.request::<ObjectList<Box<RawValue>>>(request.list(&parameters)?);
            let page = timeout(REQUEST_DEADLINE, page).await.context("the list took too long")??;
            for json in page.items {
                let item = Item::of(json)?;
                objects.extend(self.read::<K>(&item));
                names.extend(item.metadata.name);
            }
            if let Some(token) = page.metadata.continue_.filter(|token| !token.is_empty()) {
                parameters = parameters.continue_token(&token);
                continue;
            }
            self.pictures.incidents.end_unlisted::<K::Kind>(&names);
            return Ok((objects, page.metadata.resource_version.context("the list has no resourceVersion")?));
        }
    }

    /// Reads one object. One that can't be read stops none of the others. Checking one may take a second, while others
    /// look at the cache, and the runtime's other tasks go on.
    fn read<K: Cached>(&self, item: &Item) -> Option<K> {
        let name = item.metadata.name.as_deref().unwrap_or_default();
        let known = K::known(&self.pictures.hub(), name);
        if let Some(same) = known.and_then(|known| known.again(item)) {
            return Some(same);
        }
        let problem = match tokio::task::block_in_place(|| K::read(item)) {
            Ok(object) => {
                self.pictures.incidents.end::<K::Kind>(name);
                return Some(object);
            }
            Err(problem) => problem,
        };
        let uid = item.metadata.uid.as_deref().unwrap_or_default();
        self.pictures.incidents.note::<K::Kind>(name, uid, &Why::Unreadable(&problem.to_string()));
        K::in_place_of(item, problem, &self.pictures.hub())
    }

    /// Watches on and on; answers why that came to an end.
    async fn watch<K: Cached>(&self, mut version: String) -> anyhow::Error {
        loop {
            match self.watch_once::<K>(&version).await {
                Ok(reached) => version = reached,
                Err(error) => return error,
            }
        }
    }

    /// Watches until the server ends the watch as asked; answers the version reached.
    async fn watch_once<K: Cached>(&self, from: &str) -> Result<String> {
        let parameters = WatchParams::default().timeout(WATCH_SECONDS);
        let request = Request::new(K::Kind::url_path(&(), None)).watch(&parameters, from)?;
        let stream = self.client.request_events::<Box<RawValue>>(request);
        let stream = timeout(REQUEST_DEADLINE, stream).await.context("no watch was opened")??;
        let mut stream = std::pin::pin!(stream);
        self.hear::<K>();
        let mut version = from.to_owned();
        while let Some(event) = timeout(QUIET_DEADLINE, stream.next()).await.context("the watch went quiet")? {
            version = self.take_up::<K>(event?, version)?;
        }
        Ok(version)
    }

    /// Takes up one event; answers the version reached.
    fn take_up<K: Cached>(&self, event: WatchEvent<Box<RawValue>>, version: String) -> Result<String> {
        let reached = match event {
            WatchEvent::Added(json) | WatchEvent::Modified(json) => {
                let item = Item::of(json)?;
                // Before the cache is locked, which everybody looks at.
                if let Some(object) = self.read::<K>(&item) {
                    self.change(|cache| K::put(cache, object));
                }
                item.metadata.resource_version.unwrap_or(version)
            }
            WatchEvent::Deleted(json) => {
                let gone = Item::of(json)?.metadata;
                self.pictures.incidents.end::<K::Kind>(gone.name.as_deref().unwrap_or_default());
                self.change(|cache| K::remove(cache, &gone));
                gone.resource_version.unwrap_or(version)
            }
            WatchEvent::Bookmark(bookmark) => {
                let reached = bookmark.metadata.resource_version;
                if went_down(&version, &reached) {
                    bail!("the hub went back from version {version} to {reached}");
                }
                reached
            }
            WatchEvent::Error(status) => bail!("the API server ended the watch: {}", status.message),
        };
        // Last: with the event still missing the picture would be taken for a fresh one.
        self.hear::<K>();
        Ok(reached)
    }

    fn change(&self, change: impl FnOnce(&mut HubCache) -> Vec<Notice>) {
        self.pictures.change_hub(|cache| {
            let changes = change(cache);
            if changes.iter().any(|change| matches!(change, Notice::Rollout { .. })) {
                fault::pass(fault::Stage::Watch);
            }
            changes
        });
    }

    /// A hub that is heard again after having been silent may let rollouts go on.
    fn hear<K: Cached>(&self) {
        self.change(|cache| {
            let now = Instant::now();
            let stale = !cache.is_fresh(now);
            K::heard(cache).at = Some(now);
            if stale && cache.is_fresh(now) { vec![Notice::Everything] } else { Vec::new() }
        });
    }
}

/// True if a version is below an earlier one, as on a hub whose etcd was restored under a running API server: of what
/// changed meanwhile that tells no watch. Versions that are no numbers say nothing.
fn went_down(before: &str, reached: &str) -> bool {
    matches!((before.parse::<u64>(), reached.parse::<u64>()), (Ok(before), Ok(reached)) if reached < before)
}

#[cfg(test)]
#[path = "watch_test.rs"]
mod tests;

#[cfg(test)]
#[path = "follow_test.rs"]
mod follow_test;
