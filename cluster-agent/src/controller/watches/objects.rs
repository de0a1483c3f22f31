//! Watches the objects and pods that reconciles have read, with one watch per kind and namespace (rule 22).
//!
//! A watch requests only metadata, and starts with the current version of every object. Opening it again therefore
//! reveals, in one request, every event that the previous one has missed. `kube`'s watcher would resume after them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use crds::Intent;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::jiff::SignedDuration;
use kube::api::{DynamicObject, PartialObjectMeta, WatchEvent, WatchParams};
use kube::{Client, ResourceExt as _};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use crate::cluster::assignment_cache::AssignmentCache;
use crate::cluster::limits;
use crate::cluster::watch_scopes::{MAX_SCOPE_OBJECTS, WatchRegistry, WatchScope};
use crate::common::backoff::{Backoff, jitter};
use crate::common::clock::now;
use crate::common::logging::with_causes;
use crate::controller::queue::WorkQueue;

/// The shortest and the longest time for which a watch stays open. A missed event is noticed within the longest and two
/// [`GRACE`] periods, which leaves 50s of five minutes for the repair.
const PERIOD_RANGE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_mins(4));
/// The period that each scope of the member needs, so that up to 120 scopes cost one request every two seconds.
const PERIOD_PER_SCOPE: Duration = Duration::from_secs(2);
/// The period that each object in the scope needs, because each is sent again.
const PERIOD_PER_OBJECT: Duration = Duration::from_millis(100);
/// How long after an update its workloads and pods are urgent. Bad health then starts a rollback, so a silent watch must
/// not hide it for minutes, however many other scopes there are. It covers the usual pauses and soak of a run.
const URGENT_FOR: SignedDuration = SignedDuration::from_hours(1);
/// The longest period of an urgent scope, which is the default interval of a gate.
const MAX_URGENT_PERIOD: Duration = Duration::from_secs(30);
/// The time in which a watch must show the existing objects, and end after its period.
const GRACE: Duration = Duration::from_secs(5);
/// The minimum and maximum delay after a failed watch, as in client-go.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_millis(800), Duration::from_secs(30));
/// The interval at which unused watches are stopped. Not every reconcile lists the pods, so they must not stop at once.
const PRUNE_INTERVAL: Duration = Duration::from_mins(1);

type Event = kube::Result<WatchEvent<PartialObjectMeta<DynamicObject>>>;

/// The reason that a watch ended early.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Request(#[from] kube::Error),
    #[error("the API server closed the watch")]
    Closed,
    #[error("there are more than {MAX_SCOPE_OBJECTS} objects")]
    TooMany,
}

/// Enqueues the assignments whose objects have changed.
#[derive(Clone)]
pub struct ObjectWatches {
    pub client: Client,
    pub registry: Arc<WatchRegistry>,
    pub cache: Arc<AssignmentCache>,
    pub queue: Arc<WorkQueue>,
}

impl ObjectWatches {
    /// Maintains one watch per scope. Never returns. Dropping the future stops the watches.
    pub async fn run(self) {
        let mut running: BTreeMap<WatchScope, AbortOnDropHandle<()>> = BTreeMap::new();
        let mut prunings = tokio::time::interval(PRUNE_INTERVAL);
        let mut rankings = tokio::time::interval(GRACE);
        loop {
            tokio::select! {
                () = self.registry.added() => {}
                _ = rankings.tick() => self.rank_scopes(),
                _ = prunings.tick() => self.registry.prune(),
            }
            let mut needed = self.registry.all();
            running.retain(|scope, watch| !watch.is_finished() && needed.remove(scope));
            for scope in needed {
                if running.len() < limits::max_watches() {
                    let watch = limits::hold_buffers(self.clone().keep_watching(scope.clone()));
                    running.insert(scope, AbortOnDropHandle::new(tokio::spawn(watch.in_current_span())));
                } else {
                    self.enqueue(&scope, self.registry.mark_broken(&scope));
                }
            }
        }
    }

    fn rank_scopes(&self) {
        let since = now().0 - URGENT_FOR;
        let assignments = self.cache.all();
        let recent = assignments.iter().filter(|assignment| {
            let healthy_at = assignment.status.as_ref().and_then(|status| status.healthy_at.as_ref());
            assignment.spec.intent == Intent::Apply && healthy_at.is_none_or(|at| at.0 > since)
        });
        self.registry.set_urgent(&recent.map(|assignment| assignment.name_any()).collect());
    }

    /// Returns how long the watch of a scope with this many objects stays open. Urgent scopes share a rate of their own.
    fn period_of(&self, scope: &WatchScope, objects: usize) -> Duration {
        match self.registry.count_urgent(scope) {
            Some(urgent) => choose_period(urgent, objects).min(MAX_URGENT_PERIOD),
            None => choose_period(self.registry.count(), objects),
        }
    }

    /// Opens one watch after another. While they fail, the rollouts of the scope are polled.
    async fn keep_watching(self, scope: WatchScope) {
        let mut backoff = Backoff::new(RETRY_DELAY.0, RETRY_DELAY.1);
        let mut objects = 0;
        loop {
            match self.watch(&scope, self.period_of(&scope, objects), GRACE).await {
                Ok(count) => {
                    objects = count;
                    backoff.reset();
                }
                Err(error) => {
                    let rollouts = self.registry.mark_broken(&scope);
                    if !rollouts.is_empty() {
                        tracing::warn!(?scope, error = with_causes(&error), "object watch failed; polling instead");
                    }
                    self.enqueue(&scope, rollouts);
                    let delay = if matches!(error, Error::TooMany) { PERIOD_RANGE.1 } else { backoff.next(jitter()) };
                    tokio::time::sleep(delay).await;
                }
            }
        }
    }

    /// Watches a scope for up to `period`, and returns the number of its objects.
    async fn watch(&self, scope: &WatchScope, period: Duration, grace: Duration) -> Result<usize, Error> {
        self.registry.reopen(scope);
        let api = scope.api(&self.client);
        let parameters = WatchParams::default().timeout(u32::try_from(period.as_secs()).unwrap_or(u32::MAX));
        let mut events = pin!(stream::once(api.watch(&parameters, "0")).try_flatten());
        let mut objects = 0;
        if let Ok(result) = timeout(grace, self.read_events(scope, &mut events, &mut objects)).await {
            return result.and(Err(Error::Closed));
        }
        self.registry.mark_working(scope);
        self.enqueue(scope, self.registry.unconfirmed(scope));
        let started = Instant::now();
        loop {
            // The scope may have become urgent.
            let period = period.min(self.period_of(scope, objects));
            let remaining = period.saturating_sub(started.elapsed());
            match timeout(remaining.min(grace), self.read_events(scope, &mut events, &mut objects)).await {
                Ok(Err(Error::TooMany)) => return Err(Error::TooMany),
                Err(_) if remaining > grace => {}
                // The next watch shows whether an error lasts.
                _ => return Ok(objects),
            }
        }
    }

    /// Handles events until the watch ends, and counts the added objects.
    async fn read_events(
        &self,
        scope: &WatchScope,
        events: &mut (impl Stream<Item = Event> + Unpin),
        objects: &mut usize,
    ) -> Result<(), Error> {
        while let Some(event) = events.next().await.transpose()? {
            *objects += usize::from(matches!(event, WatchEvent::Added(_)));
            let (object, version) = match &event {
                _ if *objects > MAX_SCOPE_OBJECTS => return Err(Error::TooMany),
                WatchEvent::Added(object) | WatchEvent::Modified(object) => (object, object.resource_version()),
                WatchEvent::Deleted(object) => (object, None),
                WatchEvent::Bookmark(_) => continue,
                WatchEvent::Error(status) => return Err(kube::Error::Api(status.clone()).into()),
            };
            self.enqueue(scope, self.registry.observe(scope, &object.name_any(), version.as_deref()));
        }
        Ok(())
    }

    fn enqueue(&self, scope: &WatchScope, rollouts: impl IntoIterator<Item = Arc<str>>) {
        for rollout in rollouts {
            // An image rollout has only one workload, so there are no further events to wait for.
            if scope.has_workloads() && self.cache.get(&rollout).is_some_and(|one| one.spec.workload.is_some()) {
                self.queue.enqueue(&rollout);
            } else {
                self.queue.enqueue_debounced(&rollout);
            }
        }
    }
}

/// Returns how long a watch stays open, given the number of scopes that share its rate and of the objects in this one.
fn choose_period(scopes: usize, objects: usize) -> Duration {
    let scale = |unit: Duration, count| unit.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX));
    scale(PERIOD_PER_SCOPE, scopes).max(scale(PERIOD_PER_OBJECT, objects)).clamp(PERIOD_RANGE.0, PERIOD_RANGE.1)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use serde_json::json;

    use super::*;
    use crate::cluster::resource;
    use crate::cluster::watch_scopes::record_read;
    use crate::controller::queue::Priority;
    use crate::testing::fake_api_server::fake_api_server;

    /// Runs one watch that shows these names and versions and then stays silent, after a reconcile has read `web` in
    /// version 1. Returns whether the watch worked, and whether it enqueued the rollout.
    async fn watch_once(status: u16, shown: Vec<(&'static str, &'static str)>) -> (bool, bool) {
        let client = fake_api_server(move |request| {
            assert!(request.is_metadata_only() && request.number("resourceVersion") == Some(0));
            let lines = shown.clone().into_iter().map(|(name, version)| {
                let object = json!({"metadata": {"name": name, "resourceVersion": version}});
                Ok::<_, std::io::Error>(format!("{}\n", json!({"type": "ADDED", "object": object})))
            });
            let events = Body::from_stream(stream::iter(lines).chain(stream::pending()));
            (status, if status == 200 { events } else { "{}".into() })
        });
        let watches =
            ObjectWatches { client, registry: Arc::default(), cache: AssignmentCache::new().0, queue: Arc::default() };
        let config_maps = resource("", "v1", "ConfigMap", "configmaps");
        watches.registry.track("a", async { record_read(&config_maps, "shop", "web", Some("1")) }).await;
        let scope = WatchScope::new(&config_maps, "shop");
        let result = watches.watch(&scope, Duration::ZERO, Duration::from_secs(1)).await;
        let next = timeout(Duration::from_secs(1), watches.queue.next(1, |_| Priority::Normal));
        (result.is_ok(), next.await.is_ok())
    }

    #[tokio::test]
    async fn rule_22_next_watch_reveals_a_missed_event() {
        let (unchanged, changed, deleted, silent, forbidden) = tokio::join!(
            watch_once(200, vec![("other", "7"), ("web", "1")]),
            watch_once(200, vec![("web", "2")]),
            watch_once(200, vec![("other", "7")]),
            watch_once(200, vec![]),
            watch_once(403, vec![]),
        );
        assert_eq!((unchanged, forbidden), ((true, false), (false, false)));
        assert_eq!([changed, deleted, silent], [(true, true); 3]);
    }

    #[tokio::test]
    async fn rule_22_workloads_of_a_recent_update_do_not_wait_for_other_scopes() {
        let client = fake_api_server(|_| (404, Body::empty()));
        let (cache, mut writer) = AssignmentCache::new();
        let watches = ObjectWatches { client, registry: Arc::default(), cache, queue: Arc::default() };
        let deployments = resource("apps", "v1", "Deployment", "deployments");
        for (index, minutes) in [5].into_iter().chain([120; 199]).enumerate() {
            let name = format!("team-{index}");
            let mut assignment = crate::testing::objects::manifest_assignment();
            assignment.metadata.name = Some(name.clone());
            assignment.spec.intent = Intent::Apply;
            let healthy_at = now().0 - SignedDuration::from_mins(minutes);
            assignment.status.get_or_insert_default().healthy_at =
                Some(crds::time_from_millis(healthy_at.as_millisecond()));
            writer.apply_watcher_event(&kube::runtime::watcher::Event::Apply(assignment));
            watches.registry.track(&name, async { record_read(&deployments, &name, "web", Some("1")) }).await;
        }
        watches.rank_scopes();
        let period = |namespace| watches.period_of(&WatchScope::new(&deployments, namespace), 1);
        assert_eq!(["team-0", "team-1"].map(period), [PERIOD_RANGE.0, PERIOD_RANGE.1]);
        assert_eq!(watches.period_of(&WatchScope::new(&deployments, "team-0"), 5_000), MAX_URGENT_PERIOD);
    }

    #[test]
    fn rule_22_missed_event_is_noticed_within_five_minutes_on_any_member() {
        // A silent watch ends one grace period late, and the next one gets another to show its objects.
        assert!(choose_period(usize::MAX, usize::MAX) + 2 * GRACE <= Duration::from_secs(250));
        let seconds = [(2, 3), (100, 3), (2, 300)].map(|(scopes, objects)| choose_period(scopes, objects).as_secs());
        assert_eq!(seconds, [10, 200, 30]);
    }
}
