//! The filtered dashboard view, for users who may see only some rollouts. It contains those rollouts and the members
//! assigned to them.
//!
//! These clients receive none of the shared updates. Their events are built from the filtered view, so a new event type
//! cannot leak data by accident.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{Stream, StreamExt as _};
use tokio::time::Instant;

use super::{ClusterView, DashboardView, RemovalEvent, TIME_EVENT_INTERVAL, TimeEvent, Update, Views};
use crate::common::clock;

/// Returns the event stream for one client: a filtered snapshot, then the changes once per second.
pub(crate) fn filtered_updates(view: Arc<DashboardView>, names: Arc<BTreeSet<String>>) -> impl Stream<Item = Update> {
    let batches = futures::stream::unfold((view, names, None), |(view, names, previous)| async move {
        if previous.is_some() {
            tokio::time::sleep(TIME_EVENT_INTERVAL).await;
        }
        let views = view.filtered(&names);
        let updates = match &previous {
            Some(previous) => view.diff_views(previous, &views),
            None => vec![view.snapshot(&views)],
        };
        Some((futures::stream::iter(updates), (view, names, Some(views))))
    });
    batches.flatten()
}

impl ClusterView {
    /// Returns the member with only the workloads of the named rollouts, or `None` if it has no such workload.
    pub fn filtered(&self, names: &BTreeSet<String>) -> Option<Self> {
        let workloads: Vec<_> =
            self.workloads.iter().filter(|workload| names.contains(&workload.rollout)).cloned().collect();
        (!workloads.is_empty()).then(|| Self { workloads, ..self.clone() })
    }
}

impl DashboardView {
    fn filtered(&self, names: &BTreeSet<String>) -> Views {
        let all_views = self.views();
        let rollouts = names.iter().filter_map(|name| Some((name.clone(), all_views.rollouts.get(name)?.clone())));
        let clusters = all_views.clusters.iter().filter_map(|(name, view)| Some((view.filtered(names)?, name)));
        let clusters = clusters.map(|(view, name)| (name.clone(), view));
        Views { clusters: clusters.collect(), rollouts: rollouts.collect(), ..Views::default() }
    }

    fn diff_views(&self, previous: &Views, views: &Views) -> Vec<Update> {
        let mut updates = diff_maps(("rollout", "rollout-removed"), &previous.rollouts, &views.rollouts);
        updates.extend(diff_maps(("cluster", "cluster-removed"), &previous.clusters, &views.clusters));
        let (now, heartbeats) = (Instant::now(), self.caches.liveness.lock());
        let ages = views
            .clusters
            .keys()
            .filter_map(|name| Some((name.clone(), clock::millis(heartbeats.heartbeat_age(name, now)?))));
        let heartbeat_age_millis = ages.collect();
        drop(heartbeats);
        let time = TimeEvent { now: clock::now_millis(), leader: self.leader(), heartbeat_age_millis };
        updates.push(Update::new("time", &time));
        updates
    }
}

fn diff_maps<T: PartialEq + serde::Serialize>(
    (changed_event, removed_event): (&'static str, &'static str),
    previous: &BTreeMap<String, T>,
    views: &BTreeMap<String, T>,
) -> Vec<Update> {
    let removals = previous.keys().filter(|name| !views.contains_key(*name));
    let removals = removals.map(|name| Update::new(removed_event, &RemovalEvent { name: name.clone() }));
    let modified = views.iter().filter(|(name, view)| previous.get(*name) != Some(view));
    removals.chain(modified.map(|(_, view)| Update::new(changed_event, view))).collect()
}
