//! Watches the local assignments, keeps their cache up to date, and enqueues those whose spec changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crds::{Intent, ProblemReason, RolloutAssignment};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use kube::api::{ListParams, PartialObjectMeta};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, ResourceExt as _};

use crate::cluster::assignment_cache::{AssignmentCache, Writer};
use crate::cluster::limits::{self, LimitError};
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{Error, call};
use crate::common::logging::with_causes;
use crate::common::metrics::Metrics;
use crate::common::problems::Problems;
use crate::controller::queue::WorkQueue;
use crate::hub::resync::Resync;

/// Objects per page in the initial list. With 500, the client's default, large objects would exceed the limit for a
/// response.
const PAGE_SIZE: u32 = 50;
/// The maximum length of an assignment's name, as of any object. Longer names are ignored, because the queue keeps names.
const MAX_NAME_BYTES: usize = 253;
/// The server-side timeout of each watch, in seconds. A dead watch is detected 5s later.
const WATCH_TIMEOUT_SECONDS: u32 = 60;
/// How long the watch omits oversized assignments before it checks them again.
const EXCLUSION_PERIOD: Duration = Duration::from_mins(1);
/// The maximum number of omitted assignments. Their names must fit in a request URL.
const MAX_EXCLUDED: usize = 32;

/// The parts of the controller that react to changes of assignments.
pub struct Subscribers {
    pub cache: Arc<AssignmentCache>,
    pub queue: Arc<WorkQueue>,
    pub resync: Arc<Resync>,
    pub metrics: Arc<Metrics>,
    pub problems: Arc<Problems>,
    /// Drops the in-memory state of a deleted assignment.
    pub forget: Box<dyn Fn(&str) + Send + Sync>,
}

/// Watches the assignments and enqueues each one whose spec changes. Requests the hub's full list if an assignment is
/// deleted without being withdrawn.
///
/// Returns only if the assignments of an agentless member exceed its cache limit. An incomplete cache is unsafe, because
/// pruning relies on it to find the objects of other rollouts.
pub async fn run(client: Client, mut writer: Writer, subscribers: Subscribers) {
    let mut events = watch(&client, PAGE_SIZE, &[]);
    let mut page_size = PAGE_SIZE;
    let mut versions = SpecVersions::default();
    let mut sizes = CacheSizes::default();
    loop {
        let next = tokio::select! {
            event = events.next() => event.inspect(|event| subscribers.record_problem(event)),
            newer = subscribers.cache.next_offer() => Some(Ok(Event::Apply(newer))),
        };
        let Some(event) = next else {
            events = watch(&client, PAGE_SIZE, &[]);
            page_size = PAGE_SIZE;
            continue;
        };
        match event {
            Ok(Event::Apply(object) | Event::InitApply(object)) if object.name_any().len() > MAX_NAME_BYTES => {}
            Ok(event) => {
                if let Some(limit) = limits::cache_limit().filter(|limit| sizes.observe(&event) > *limit) {
                    return limits::report("watch assignments", LimitError::Cache(limit));
                }
                writer.apply_watcher_event(&event);
                subscribers.notify(versions.observe(&event), matches!(event, Event::InitDone));
            }
            Err(watcher::Error::InitialListFailed(error))
                if LimitError::from_client_error(&error).is_some_and(LimitError::is_per_response) =>
            {
                if page_size > 1 {
                    events = watch(&client, 1, &[]);
                    page_size = 1;
                } else if let Ok(names) = limits::hold_responses(find_oversized(&client)).await
                    && (1..=MAX_EXCLUDED).contains(&names.len())
                {
                    tracing::error!(?names, "ignoring RolloutAssignments that are too large; delete them");
                    events = watch(&client, 1, &names).take_until(tokio::time::sleep(EXCLUSION_PERIOD)).boxed();
                } else {
                    tracing::warn!(error = with_causes(&error), "failed to list assignments; retrying");
                }
            }
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status))) if status.code == 404 => {
                tracing::info!("waiting for the cluster to serve the RolloutAssignment CRD");
            }
            Err(error) => tracing::warn!(error = with_causes(&error), "assignment watch failed; retrying"),
        }
    }
}

/// Watches all assignments except those with the `excluded` names.
fn watch(
    client: &Client,
    page_size: u32,
    excluded: &[String],
) -> BoxStream<'static, watcher::Result<Event<RolloutAssignment>>> {
    let mut config = watcher::Config::default().page_size(page_size).timeout(WATCH_TIMEOUT_SECONDS);
    config.field_selector =
        excluded.iter().map(|name| format!("metadata.name!={name}")).reduce(|all, next| all + "," + &next);
    watcher(Api::all(client.clone()), config).default_backoff().modify(strip_managed_fields).boxed()
}

/// Returns the names of the assignments that exceed the limit for a response. The hub never sends one that large, but
/// one that was edited on the member would make every list fail.
async fn find_oversized(client: &Client) -> Result<Vec<String>, Error> {
    let metadata: Api<PartialObjectMeta<RolloutAssignment>> = Api::all(client.clone());
    let names =
        list_mapped("list assignments", &metadata, ListParams::default(), OnOversized::Fail, |item| item.metadata.name);
    let api = Api::<RolloutAssignment>::all(client.clone());
    let mut oversized = Vec::new();
    for name in names.await? {
        let read = limits::hold_responses(call("read an assignment", api.get_opt(&name))).await;
        if read.is_err_and(|error| error.is_oversized()) {
            oversized.push(name);
        }
    }
    Ok(oversized)
}

impl Subscribers {
    fn record_problem(&self, event: &watcher::Result<Event<RolloutAssignment>>) {
        let cause = match event {
            Ok(Event::Init | Event::InitApply(_)) => return,
            Ok(_) => return self.problems.clear(ProblemReason::AssignmentWatchFailed),
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status))) if status.code == 404 => {
                "the CRD is not installed; apply deploy/crds/rolloutassignments.yaml to the cluster".to_owned()
            }
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status))) => status.message.clone(),
            Err(watcher::Error::InitialListFailed(error)) => with_causes(error),
            Err(
                watcher::Error::WatchError(status)
                | watcher::Error::WatchFailed(kube::Error::Api(status))
                | watcher::Error::WatchStartFailed(kube::Error::Api(status)),
            ) if [403, 404].contains(&status.code) => status.message.clone(),
            // The Lease reports an unavailable API server, and also notices when it is back.
            Err(_) => return,
        };
        self.problems
            .fail(ProblemReason::AssignmentWatchFailed, format!("failed to watch RolloutAssignments: {cause}"));
    }

    fn notify(&self, CacheChanges { changed, deleted, needs_resync }: CacheChanges, is_list_complete: bool) {
        let dropped = changed.iter().filter(|name| !self.queue.enqueue_new_spec(name)).count();
        self.metrics.enqueues_dropped.inc_by(dropped as u64);
        for name in deleted {
            self.queue.forget(&name);
            (self.forget)(&name);
        }
        if needs_resync {
            tracing::warn!("assignment was deleted without being withdrawn; requesting a resync from the hub");
            self.resync.request();
        }
        if is_list_complete {
            self.cache.mark_synced();
        }
        self.cache.notify_subscribers();
    }
}

/// Tracks the memory of the latest list of assignments and the changes to it. No I/O.
///
/// During a new list, the cache also keeps the previous one, which was within the same limit.
#[derive(Debug, Default)]
struct CacheSizes {
    by_name: BTreeMap<String, usize>,
    total: usize,
}

impl CacheSizes {
    /// Returns the total after this event, in bytes.
    fn observe(&mut self, event: &Event<RolloutAssignment>) -> usize {
        match event {
            Event::Init => *self = Self::default(),
            Event::Apply(object) | Event::InitApply(object) => {
                let size = limits::value_size(object);
                let previous = self.by_name.insert(Self::key(object), size).unwrap_or(0);
                self.total = (self.total - previous).saturating_add(size);
            }
            Event::Delete(object) => self.total -= self.by_name.remove(&Self::key(object)).unwrap_or(0),
            Event::InitDone => {}
        }
        self.total
    }

    /// Returns the cache's key. It includes the namespace, although an honest API server sends none.
    fn key(object: &RolloutAssignment) -> String {
        format!("{:?}", (&object.metadata.namespace, &object.metadata.name))
    }
}

/// Clears the managed fields, which make up half of the object and are never read here.
fn strip_managed_fields(assignment: &mut RolloutAssignment) {
    assignment.managed_fields_mut().clear();
}

/// The changes that a watch event implies.
#[derive(Debug, Default, PartialEq, Eq)]
struct CacheChanges {
    /// The assignments to reconcile.
    changed: Vec<String>,
    /// The assignments that were deleted.
    deleted: Vec<String>,
    /// Whether a deleted assignment had not been withdrawn, which means that the agent did not delete it.
    needs_resync: bool,
}

/// The observed version of one assignment's spec.
#[derive(Debug, PartialEq, Eq)]
struct SpecVersion {
    uid: Option<String>,
    generation: Option<i64>,
    intent: Intent,
}

impl SpecVersion {
    fn from_object(object: &RolloutAssignment) -> Self {
        let RolloutAssignment { metadata, spec, status: _ } = object;
        Self { uid: metadata.uid.clone(), generation: metadata.generation, intent: spec.intent }
    }
}

/// Tracks the spec version of each assignment, so that the agent's own status writes do not trigger a reconcile. No
/// I/O.
#[derive(Debug, Default)]
struct SpecVersions {
    current: BTreeMap<String, SpecVersion>,
    /// The versions in a list that is still in progress.
    listing: BTreeMap<String, SpecVersion>,
}

impl SpecVersions {
    fn observe(&mut self, event: &Event<RolloutAssignment>) -> CacheChanges {
        match event {
            Event::Apply(object) => {
                let name = object.name_any();
                let version = SpecVersion::from_object(object);
                let is_new = self.current.get(&name) != Some(&version);
                self.current.insert(name.clone(), version);
                CacheChanges { changed: is_new.then_some(name).into_iter().collect(), ..CacheChanges::default() }
            }
            Event::Delete(object) => {
                self.current.remove(&object.name_any());
                // The agent deletes withdrawn assignments itself.
                let needs_resync = object.spec.intent != Intent::Withdraw;
                CacheChanges { deleted: vec![object.name_any()], needs_resync, ..CacheChanges::default() }
            }
            Event::Init => {
                self.listing.clear();
                CacheChanges::default()
            }
            // The object reaches the cache only when the list is complete.
            Event::InitApply(object) => {
                self.listing.insert(object.name_any(), SpecVersion::from_object(object));
                CacheChanges::default()
            }
            Event::InitDone => self.finish_list(),
        }
    }

    /// Returns the changes after a complete list.
    ///
    /// All assignments are reconciled, because any that were enqueued before the list completed were not found in the
    /// cache. The list also reveals deletions that the watch missed.
    fn finish_list(&mut self) -> CacheChanges {
        let mut before = std::mem::replace(&mut self.current, std::mem::take(&mut self.listing));
        before.retain(|name, _| !self.current.contains_key(name));
        let needs_resync = before.values().any(|version| version.intent != Intent::Withdraw);
        CacheChanges {
            changed: self.current.keys().cloned().collect(),
            deleted: before.into_keys().collect(),
            needs_resync,
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;
    use crate::cluster::assignment::fixtures::assignment;
    use crate::testing::fake_api_server::{FakeRequest, fake_api_server, oversized_body};

    fn named(name: &str, intent: Intent) -> RolloutAssignment {
        let mut object = assignment(5);
        object.metadata.name = Some(name.to_owned());
        object.metadata.generation = Some(1);
        object.spec.intent = intent;
        object
    }

    fn list(versions: &mut SpecVersions, objects: &[&RolloutAssignment]) -> CacheChanges {
        assert_eq!(versions.observe(&Event::Init), CacheChanges::default());
        for object in objects {
            assert_eq!(versions.observe(&Event::InitApply((*object).clone())), CacheChanges::default());
        }
        versions.observe(&Event::InitDone)
    }

    fn changed(names: &[&str]) -> CacheChanges {
        CacheChanges { changed: names.iter().map(|name| (*name).to_owned()).collect(), ..CacheChanges::default() }
    }

    fn deleted(name: &str, needs_resync: bool) -> CacheChanges {
        CacheChanges { deleted: vec![name.to_owned()], needs_resync, ..CacheChanges::default() }
    }

    fn assignment_json(index: usize, padding: usize) -> String {
        let mut object = crate::cluster::assignment::fixtures::assignment(1);
        object.metadata.name = Some(format!("rollout-{index}"));
        object.annotations_mut().insert("padding".to_owned(), "a".repeat(padding));
        serde_json::to_string(&object).unwrap()
    }

    /// Runs the watch against a fake API server until the cache has synced or the watch gives up.
    async fn sync_with_fake_api_server(
        budget: &Arc<limits::Budget>,
        respond: impl Fn(&FakeRequest) -> Body + Send + 'static,
    ) -> Option<usize> {
        let no_events = || Body::from_stream(futures::stream::pending::<std::io::Result<String>>());
        let client =
            fake_api_server(move |request| (200, if request.is_watch() { no_events() } else { respond(request) }));
        let (cache, writer) = AssignmentCache::new();
        let (queue, resync, metrics, problems) = Default::default();
        let subscribers =
            Subscribers { cache: Arc::clone(&cache), queue, resync, metrics, problems, forget: Box::new(|_| {}) };
        tokio::select! {
            () = budget.enter(run(client, writer, subscribers)) => None,
            () = cache.wait_for_sync() => Some(cache.all().len()),
        }
    }

    #[tokio::test]
    async fn fake_api_server_cannot_overfill_the_assignment_cache() {
        let budget = limits::Budget::new(64 * limits::MIB);
        let sync = |count, padding| {
            sync_with_fake_api_server(&budget, move |request| {
                request.page(count, |index| assignment_json(index, padding))
            })
        };
        assert_eq!(sync(1_000, 0).await, Some(1_000));
        assert_eq!(sync(50, 200_000).await, Some(50), "one page would be too long");
        assert_eq!(budget.violation(), None);
        assert_eq!(sync(1_000, 50_000).await, None);
        assert!(budget.violation().is_some());
    }

    #[tokio::test]
    async fn oversized_assignment_on_fake_api_server_does_not_block_the_others() {
        let respond = |request: &FakeRequest| match request.uri().as_str() {
            uri if uri.contains("rollout-2") && uri.contains("fieldSelector") => {
                request.page(2, |index| assignment_json(index, 0))
            }
            uri if uri.contains("/rollout-2") => oversized_body(),
            uri if uri.contains("/rollout-") => assignment_json(0, 0).into(),
            _ if request.is_metadata_only() => request.page(3, |index| assignment_json(index, 0)),
            _ => oversized_body(),
        };
        assert_eq!(sync_with_fake_api_server(&limits::Budget::new(256 * limits::MIB), respond).await, Some(2));
    }

    #[test]
    fn only_spec_changes_trigger_a_reconcile() {
        let mut versions = SpecVersions::default();
        let mut object = named("a", Intent::Apply);
        assert_eq!(list(&mut versions, &[&object]), changed(&["a"]));
        object.metadata.resource_version = Some("2".to_owned());
        assert_eq!(versions.observe(&Event::Apply(object.clone())), changed(&[]));
        object.metadata.generation = Some(2);
        assert_eq!(versions.observe(&Event::Apply(object.clone())), changed(&["a"]));
        versions.observe(&Event::Delete(object.clone()));
        assert_eq!(versions.observe(&Event::Apply(object)), changed(&["a"]));
    }

    #[test]
    fn completed_list_enqueues_all_assignments() {
        let mut versions = SpecVersions::default();
        let a = named("a", Intent::Apply);
        let b = named("b", Intent::Observe);
        assert_eq!(list(&mut versions, &[&a, &b]), changed(&["a", "b"]));
        assert_eq!(list(&mut versions, &[&b, &a]), changed(&["a", "b"]));
    }

    #[test]
    fn deletion_without_withdrawal_needs_resync() {
        let mut versions = SpecVersions::default();
        for (intent, needs_resync) in
            [(Intent::Observe, true), (Intent::Apply, true), (Intent::Rollback, true), (Intent::Withdraw, false)]
        {
            let object = named("a", intent);
            versions.observe(&Event::Apply(object.clone()));
            assert_eq!(versions.observe(&Event::Delete(object)), deleted("a", needs_resync), "{intent:?}");
        }
    }

    #[test]
    fn relist_detects_missed_deletion() {
        for (intent, needs_resync) in [(Intent::Apply, true), (Intent::Withdraw, false)] {
            let mut versions = SpecVersions::default();
            list(&mut versions, &[&named("a", intent)]);
            assert_eq!(list(&mut versions, &[]), deleted("a", needs_resync), "{intent:?}");
            assert_eq!(list(&mut versions, &[]), CacheChanges::default());
        }
    }
}
