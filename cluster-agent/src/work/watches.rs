//! One watch for each workload that an assignment is about: any change of the workload queues the assignment at once.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use kube::api::{DynamicObject, PartialObjectMeta};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use super::cache::Cache;
use super::queue::Queue;
use crate::assignment::WorkloadTarget;
use crate::cluster::resource;
use crate::logging::with_causes;

/// The time after which the API server ends each watch, in seconds. A dead watch is noticed 5 s later; resync works
/// meanwhile.
pub(super) const WATCH_SECONDS: u32 = 240;
/// The wait for further changes. Changes of assignments come in bunches when the hub sends all of them.
const SETTLE: Duration = Duration::from_millis(20);

/// Keeps the watches that are needed, for ever; they end when this future is dropped.
pub async fn run(client: Client, cache: Arc<Cache>, queue: Arc<Queue>) {
    let mut changes = cache.subscribe();
    let mut running: BTreeMap<WorkloadTarget, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        let needed = cache.workloads();
        // One that has ended by a fault of ours starts again.
        running.retain(|target, watch| needed.contains(target) && !watch.is_finished());
        for target in needed {
            running.entry(target.clone()).or_insert_with(|| {
                let watch = follow(client.clone(), target, Arc::clone(&cache), Arc::clone(&queue));
                AbortOnDropHandle::new(tokio::spawn(watch.in_current_span()))
            });
        }
        if changes.changed().await.is_err() {
            return;
        }
        tokio::time::sleep(SETTLE).await;
        changes.mark_unchanged();
    }
}

/// Follows one workload. Only metadata is asked for: its resourceVersion changes with the status too, and the object is
/// read afresh anyway.
async fn follow(client: Client, target: WorkloadTarget, cache: Arc<Cache>, queue: Arc<Queue>) {
    let resource = resource("apps", "v1", target.kind.as_str(), target.kind.plural());
    let api: Api<PartialObjectMeta<DynamicObject>> = Api::namespaced_with(client, &target.namespace, &resource);
    let config = watcher::Config::default().fields(&format!("metadata.name={}", target.name)).timeout(WATCH_SECONDS);
    let mut events = pin!(watcher(api, config).default_backoff());
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Apply(_) | Event::InitApply(_) | Event::Delete(_)) => {
                for rollout in cache.rollouts_of(&target) {
                    queue.wake(&rollout);
                }
            }
            Ok(Event::Init | Event::InitDone) => {}
            Err(error) => tracing::warn!(%target, error = with_causes(&error), "the watch of a workload broke"),
        }
    }
}
