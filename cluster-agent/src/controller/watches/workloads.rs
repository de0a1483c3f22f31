//! Runs one watch per targeted workload, so that any change to the workload enqueues its assignments immediately.

use std::collections::{BTreeMap, BTreeSet};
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

use super::TARGET_WATCH_TIMEOUT_SECONDS;
use crate::apply::policy::Policy;
use crate::cluster::assignment::WorkloadTarget;
use crate::cluster::assignment_cache::AssignmentCache;
use crate::cluster::{limits, resource};
use crate::common::logging::with_causes;
use crate::controller::queue::WorkQueue;

/// The debounce delay for assignment changes, which arrive in bursts when the hub sends its full list.
const DEBOUNCE: Duration = Duration::from_millis(20);

/// Maintains the required watches. Dropping the future stops them.
pub async fn run(client: Client, policy: Policy, cache: Arc<AssignmentCache>, queue: Arc<WorkQueue>) {
    let mut changes = cache.subscribe();
    let mut running: BTreeMap<WorkloadTarget, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        // Like the reconciler, never send a request for a workload that the policy does not allow.
        let allowed = cache.workloads(|workload| policy.check_images(workload).is_ok());
        let needed: BTreeSet<WorkloadTarget> = allowed.into_iter().take(limits::max_watches()).collect();
        // Restart any watch that has exited unexpectedly.
        running.retain(|target, watch| needed.contains(target) && !watch.is_finished());
        for target in needed {
            running.entry(target.clone()).or_insert_with(|| {
                let watch = watch_workload(client.clone(), target, Arc::clone(&cache), Arc::clone(&queue));
                AbortOnDropHandle::new(tokio::spawn(limits::hold_buffers(watch).in_current_span()))
            });
        }
        if changes.changed().await.is_err() {
            return;
        }
        tokio::time::sleep(DEBOUNCE).await;
        changes.mark_unchanged();
    }
}

/// Watches one workload. It requests only metadata, because resourceVersion also changes with the status and the
/// reconciler reads the object again anyway.
async fn watch_workload(client: Client, target: WorkloadTarget, cache: Arc<AssignmentCache>, queue: Arc<WorkQueue>) {
    let resource = resource("apps", "v1", target.kind.as_str(), target.kind.plural());
    let api: Api<PartialObjectMeta<DynamicObject>> = Api::namespaced_with(client, &target.namespace, &resource);
    let config = watcher::Config::default()
        .fields(&format!("metadata.name={}", target.name))
        .timeout(TARGET_WATCH_TIMEOUT_SECONDS);
    let mut events = pin!(watcher(api, config).default_backoff());
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Apply(_) | Event::InitApply(_) | Event::Delete(_)) => {
                for rollout in cache.rollouts_of(&target) {
                    queue.enqueue(&rollout);
                }
            }
            Ok(Event::Init | Event::InitDone) => {}
            Err(error) => tracing::warn!(%target, error = with_causes(&error), "workload watch failed"),
        }
    }
}
