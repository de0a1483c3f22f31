//! Lists and watches the hub, and tracks the time of the last contact.
//!
//! All kinds are listed together and replaced at once. Members that are missing from a restored hub are therefore not
//! treated as deleted before the rollouts reveal the restore.
//!
//! Each watch times out after [`WATCH_SECONDS`] and resumes from the last version. The new request serves as a
//! heartbeat on an idle hub, where bookmarks arrive only once a minute.
//!
//! The work per object is linear in its bytes, like receiving them. Specs are validated in [`validation`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::{MemberCluster, RolloutAction};
use futures::StreamExt as _;
use kube::api::{ListParams, Request, WatchEvent, WatchParams};
use kube::{Client, Resource as _};
use prometheus_client::metrics::counter::Counter;
use rollout_core::AnalysisTemplate;
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout};

use super::kinds::{CachedKind, HubStrategy, Source};
use super::list_reader::ListReader;
use super::policies::HubPolicy;
use super::raw_object::{ObjectSize, RawObject};
use super::{ContactTimes, HubCache, HubRollout, SharedHub, validation};
use crate::cache::bus::Notification;
use crate::cache::incidents::{IncidentCause, Incidents};
use crate::common::backoff::Backoff;
use crate::common::fair_pool::run_blocking;
use crate::common::{HUB_REQUEST_TIMEOUT, clock, fault};

/// Server-side watch timeout: half of the 30s after which the hub counts as unreachable.
const WATCH_SECONDS: u32 = 15;
/// Maximum idle time on a watch. It exceeds the watch timeout, so reaching it means that the connection is dead.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of objects per list page.
const PAGE_SIZE: u32 = 500;
/// Number of rollouts per page after a failed list. The API server cannot serve 500 of the largest rollouts in time.
const RETRY_PAGE_SIZE: u32 = 25;
/// Maximum size of an object that is read on the async runtime. Handing it to another thread would take longer.
const MAX_INLINE_BYTES: usize = 8 * 1024;
/// Interval of the check for windows that near their horizon. The shortest horizon is several minutes.
const WINDOW_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Initial and maximum retry backoff.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

/// Lists and watches all kinds and validates the rollouts forever, counting failures in `failures`.
pub(crate) async fn run(hub: Arc<SharedHub>, incidents: Arc<Incidents>, client: Client, failures: Counter) {
    let watcher = HubWatcher { hub: &hub, incidents: &incidents, client };
    tokio::join!(
        watcher.list_and_watch(&failures),
        validation::run(&hub, &incidents, HubRollout::validated),
        extend_windows(&hub)
    );
}

/// Computes further closed periods for the policies with recurring windows, forever.
async fn extend_windows(hub: &SharedHub) {
    loop {
        tokio::time::sleep(WINDOW_CHECK_INTERVAL).await;
        let now = clock::now();
        let due = hub.read().policies.due_for_extension(now);
        if !due.is_empty() {
            let extended = run_blocking(move || due.iter().map(|policy| policy.extended(now)).collect()).await;
            hub.update(|cache| cache.policies.put_extended(extended));
        }
    }
}

/// All objects of one kind.
struct List<K> {
    objects: Vec<K>,
    /// The sizes of the objects that are not small, by UID.
    sizes: BTreeMap<String, ObjectSize>,
    /// The resource version to watch from.
    version: String,
}

struct HubWatcher<'a> {
    hub: &'a SharedHub,
    incidents: &'a Incidents,
    client: Client,
}

impl HubWatcher<'_> {
    async fn list_and_watch(&self, failures: &Counter) {
        let mut backoff = Backoff::new(BACKOFF.0, BACKOFF.1);
        let mut relist = self.hub.relist.subscribe();
        let mut page_size = PAGE_SIZE;
        loop {
            relist.mark_unchanged();
            let listed = tokio::select! {
                listed = self.list_all(page_size) => listed,
                // A list that began before this replica became the leader does not count (rule 38).
                _ = relist.changed() => continue,
            };
            self.hub.has_tried_list.send_replace(true);
            let failure = match listed {
                Ok([rollouts, members, actions, templates, policies, strategies]) => {
                    page_size = PAGE_SIZE;
                    backoff = Backoff::new(BACKOFF.0, BACKOFF.1);
                    let error = tokio::select! {
                        error = self.watch::<HubRollout>(rollouts) => error,
                        error = self.watch::<MemberCluster>(members) => error,
                        error = self.watch::<RolloutAction>(actions) => error,
                        error = self.watch::<AnalysisTemplate>(templates) => error,
                        error = self.watch::<HubPolicy>(policies) => error,
                        error = self.watch::<HubStrategy>(strategies) => error,
                        // The sender lives as long as the hub cache.
                        _ = relist.changed() => continue,
                    };
                    format!("hub watch failed: {error:#}")
                }
                Err(error) if !self.hub.read().is_complete() && is_not_found(&error) => {
                    tracing::info!("waiting for the hub to serve the CRDs");
                    tokio::time::sleep(backoff.next_delay()).await;
                    continue;
                }
                Err(error) => {
                    page_size = RETRY_PAGE_SIZE;
                    format!("hub list failed: {error:#}")
                }
            };
            tracing::warn!(failure, "relisting");
            failures.inc();
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Lists all kinds and returns the resource versions to watch from, in the order of the lists.
    async fn list_all(&self, rollouts_per_page: u32) -> Result<[String; 6]> {
        // Use the request time, because later changes may be missing from the list.
        let requested_at = Instant::now();
        let (rollouts, members, actions, templates, policies, strategies) = tokio::try_join!(
            Box::pin(self.list::<HubRollout>(rollouts_per_page)),
            Box::pin(self.list::<MemberCluster>(PAGE_SIZE)),
            Box::pin(self.list::<RolloutAction>(PAGE_SIZE)),
            Box::pin(self.list::<AnalysisTemplate>(rollouts_per_page)),
            Box::pin(self.list::<HubPolicy>(PAGE_SIZE)),
            Box::pin(self.list::<HubStrategy>(rollouts_per_page))
        )?;
        let versions = [
            rollouts.version,
            members.version,
            actions.version,
            templates.version,
            policies.version,
            strategies.version,
        ];
        self.hub.update(|cache| {
            CachedKind::replace(cache, rollouts.objects);
            CachedKind::replace(cache, members.objects);
            CachedKind::replace(cache, actions.objects);
            CachedKind::replace(cache, templates.objects);
            CachedKind::replace(cache, policies.objects);
            CachedKind::replace(cache, strategies.objects);
            cache.large_objects = [rollouts.sizes, members.sizes, actions.sizes].into_iter().flatten().collect();
            let contact = ContactTimes { last_listed: Some(requested_at), last_seen: Some(Instant::now()) };
            cache.set_contact_times(contact);
            vec![Notification::Everything]
        });
        Ok(versions)
    }

    /// Lists all objects with a quorum read (never resourceVersion 0).
    async fn list<K: CachedKind>(&self, page_size: u32) -> Result<List<K>> {
        let request = Request::new(K::Kind::url_path(&(), None));
        let mut objects = Vec::new();
        let mut sizes = BTreeMap::new();
        let mut names = BTreeSet::new();
        let mut parameters = ListParams::default().limit(page_size);
        loop {
            let body = self.client.request_stream(request.list(&parameters)?);
            let body = timeout(HUB_REQUEST_TIMEOUT, body).await.context("list request timed out")??;
            let mut page = ListReader::new(Box::pin(body));
            while let Some(json) = page.next_item().await? {
                let (item, object) = self.read_object::<K>(json, Source::List).await?;
                objects.extend(object);
                names.extend(item.metadata.name);
                if item.size != ObjectSize::Small
                    && let Some(uid) = item.metadata.uid
                {
                    sizes.insert(uid, item.size);
                }
            }
            let metadata = page.finish()?;
            if let Some(token) = metadata.continue_.filter(|token| !token.is_empty()) {
                parameters = parameters.continue_token(&token);
                continue;
            }
            self.incidents.clear_unlisted::<K::Kind>(&names);
            let version = metadata.resource_version.context("the list has no resourceVersion")?;
            return Ok(List { objects, sizes, version });
        }
    }

    /// Reads one object without holding the cache lock. Returns the raw object and the value to cache, if any. An
    /// unreadable object does not affect the others.
    async fn read_object<K: CachedKind>(&self, json: String, source: Source) -> Result<(RawObject, Option<K>)> {
        let bytes = json.len();
        let item = run_sized(bytes, move || RawObject::from_json(&json)).await?;
        if item.is_orphaned() {
            self.hub.update(|cache| {
                cache.record_orphan(item.metadata.uid.clone().unwrap_or_default(), Instant::now());
                Vec::new()
            });
        }
        let name = item.metadata.name.clone().unwrap_or_default();
        let cached = K::get_cached(&self.hub.read(), &name);
        let read = move || {
            let unparsed = K::read_unparsed(&item, cached.as_deref(), source);
            (unparsed.is_some(), unparsed.map_or_else(|| K::read(&item), Ok), item)
        };
        let (is_unparsed, result, item) = run_sized(bytes, read).await;
        let object = match result {
            Ok(object) => {
                if !is_unparsed {
                    self.incidents.clear::<K::Kind>(&name);
                }
                Some(object)
            }
            Err(problem) => {
                let uid = item.metadata.uid.as_deref().unwrap_or_default();
                self.incidents.record::<K::Kind>(&name, uid, &IncidentCause::Unreadable(&problem.to_string()));
                K::fallback(&item, problem, &self.hub.read())
            }
        };
        Ok((item, object))
    }

    /// Watches until an error occurs and returns that error.
    async fn watch<K: CachedKind>(&self, mut version: String) -> anyhow::Error {
        loop {
            match self.watch_once::<K>(&version).await {
                Ok(last_version) => version = last_version,
                Err(error) => return error,
            }
        }
    }

    /// Watches until the server-side timeout and returns the last resource version.
    async fn watch_once<K: CachedKind>(&self, from: &str) -> Result<String> {
        let parameters = WatchParams::default().timeout(WATCH_SECONDS);
        let request = Request::new(K::Kind::url_path(&(), None)).watch(&parameters, from)?;
        let stream = self.client.request_events::<Box<RawValue>>(request);
        let stream = timeout(HUB_REQUEST_TIMEOUT, stream).await.context("timed out opening the watch")??;
        let mut stream = std::pin::pin!(stream);
        self.record_contact::<K>();
        let mut version = from.to_owned();
        while let Some(event) =
            timeout(WATCH_IDLE_TIMEOUT, stream.next()).await.context("the watch was idle for too long")?
        {
            version = self.apply_event::<K>(event?, version).await?;
        }
        Ok(version)
    }

    /// Applies one watch event and returns the new resource version.
    async fn apply_event<K: CachedKind>(&self, event: WatchEvent<Box<RawValue>>, version: String) -> Result<String> {
        let reached = match event {
            WatchEvent::Added(json) | WatchEvent::Modified(json) => {
                let (item, object) = self.read_object::<K>(Box::<str>::from(json).into(), Source::Watch).await?;
                self.update_cache(|cache| {
                    cache.set_object_size(item.metadata.uid.as_deref().unwrap_or_default(), item.size);
                    object.map(|object| K::put(cache, object)).unwrap_or_default()
                });
                item.metadata.resource_version.unwrap_or(version)
            }
            WatchEvent::Deleted(json) => {
                let deleted = run_sized(json.get().len(), move || RawObject::from_json(json.get())).await?.metadata;
                self.update_cache(|cache| {
                    cache.set_object_size(deleted.uid.as_deref().unwrap_or_default(), ObjectSize::Small);
                    K::remove(cache, &deleted)
                });
                self.incidents.clear::<K::Kind>(deleted.name.as_deref().unwrap_or_default());
                deleted.resource_version.unwrap_or(version)
            }
            WatchEvent::Bookmark(bookmark) => {
                let reached = bookmark.metadata.resource_version;
                if version_decreased(&version, &reached) {
                    bail!("the hub's resourceVersion decreased from {version} to {reached}");
                }
                reached
            }
            WatchEvent::Error(status) => bail!("the API server ended the watch: {}", status.message),
        };
        // Record the contact last. Otherwise the cache would count as fresh before it contains the event.
        self.record_contact::<K>();
        Ok(reached)
    }

    fn update_cache(&self, change: impl FnOnce(&mut HubCache) -> Vec<Notification>) {
        self.hub.update(|cache| {
            let changes = change(cache);
            if changes.iter().any(|change| matches!(change, Notification::Rollout { .. })) {
                fault::crash_point(fault::Stage::Watch);
            }
            changes
        });
    }

    /// Records contact with the hub. If the cache becomes fresh again, triggers a full resync so that rollouts resume.
    fn record_contact<K: CachedKind>(&self) {
        self.update_cache(|cache| {
            let now = Instant::now();
            let was_stale = !cache.is_fresh(now);
            K::contact_times(cache).last_seen = Some(now);
            if was_stale && cache.is_fresh(now) { vec![Notification::Everything] } else { Vec::new() }
        });
    }
}

fn is_not_found(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == 404)
}

/// Runs work that is linear in an object's `bytes`. Work on a large object runs on another thread, so that the watches
/// of the other kinds continue.
async fn run_sized<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes <= MAX_INLINE_BYTES { work() } else { run_blocking(work).await }
}

/// Returns true if the resource version decreased. This happens when etcd is restored under a running API server, and
/// no watch reports the resulting changes. Non-numeric versions are ignored.
fn version_decreased(before: &str, reached: &str) -> bool {
    matches!((before.parse::<u64>(), reached.parse::<u64>()), (Ok(before), Ok(reached)) if reached < before)
}

#[cfg(test)]
#[path = "watch_test.rs"]
mod tests;

#[cfg(test)]
#[path = "follow_test.rs"]
mod follow_test;
