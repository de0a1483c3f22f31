//! The dashboard view: rollouts and members as shown to users, and a stream of changes to them.
//!
//! Every replica computes the view from committed state.

pub(crate) mod filter;
pub(crate) mod types;
pub(crate) mod update;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crds::Leader;
use parking_lot::{Mutex, MutexGuard};
use rollout_core::{Map, MemberInfo};
use serde::Serialize;
use store::Leadership;
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use filter::filtered_updates;
pub(crate) use types::{ClusterView, RolloutView};
pub(crate) use update::{GZIP_HEADER, Update};

use crate::cache::bus::DirtySet;
use crate::cache::{self, Caches};
use crate::common::clock;

/// Debounce interval for changes.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Interval between `time` events, which let a client distinguish an idle controller from a dead one.
const TIME_EVENT_INTERVAL: Duration = Duration::from_secs(1);
/// Number of updates a client may lag behind before it is sent a new snapshot.
const UPDATE_BUFFER: usize = 1_024;
/// Interval between full recomputations, which correct the view if a change notification was lost.
///
/// Changes that are caused by time passing do not rely on this interval. The leader commits a decision for them, which
/// produces a notification.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

/// The complete view at one point in time.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Snapshot<'a> {
    /// Milliseconds since the Unix epoch, by the controller's clock.
    now: i64,
    /// Name of the fleet.
    fleet: &'a str,
    leader: Leader,
    clusters: Vec<&'a ClusterView>,
    rollouts: Vec<&'a RolloutView>,
}

#[derive(Default)]
struct Views {
    clusters: BTreeMap<String, ClusterView>,
    rollouts: BTreeMap<String, RolloutView>,
    /// The latest snapshot of each rollout that has stages, by name, for looking up the stage of a member.
    staged: BTreeMap<String, cache::Snapshot>,
    leader: Option<Leader>,
}

/// A continuously updated view of all rollouts and members.
pub(crate) struct DashboardView {
    caches: Arc<Caches>,
    leadership: watch::Receiver<Leadership>,
    fleet: String,
    views: Mutex<Views>,
    updates: broadcast::Sender<Update>,
}

impl DashboardView {
    pub fn new(caches: Arc<Caches>, leadership: watch::Receiver<Leadership>, fleet: String) -> Arc<Self> {
        Arc::new(Self {
            caches,
            leadership,
            fleet,
            views: Mutex::default(),
            updates: broadcast::Sender::new(UPDATE_BUFFER),
        })
    }

    /// Keeps the view up to date until `stop` is canceled.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.watch_changes() => {}
        }
    }

    /// Returns a snapshot and a receiver for all later updates.
    pub fn subscribe(&self) -> (Update, broadcast::Receiver<Update>) {
        // Subscribe while holding the lock, so that each change is either in the snapshot or in the stream, and never
        // in both.
        let views = self.views();
        let receiver = self.updates.subscribe();
        (self.snapshot(&views), receiver)
    }

    /// Returns all rollouts.
    pub fn rollouts(&self) -> Vec<RolloutView> {
        self.views().rollouts.values().cloned().collect()
    }

    /// Returns all members.
    pub fn clusters(&self) -> Vec<ClusterView> {
        self.clusters_with_ages(&self.views())
    }

    /// Returns all members with their heartbeat ages. Lock order: views, then heartbeats.
    fn clusters_with_ages(&self, views: &Views) -> Vec<ClusterView> {
        let now = Instant::now();
        let heartbeats = self.caches.liveness.lock();
        views
            .clusters
            .values()
            .map(|cluster| cluster.with_heartbeat_age(heartbeats.heartbeat_age(&cluster.name, now)))
            .collect()
    }

    /// Returns the current leader and its term.
    pub fn leader(&self) -> Leader {
        let leadership = self.leadership.borrow().clone();
        let term = if leadership.leader.is_some() { leadership.term } else { 0 };
        Leader { id: leadership.leader, term }
    }

    async fn watch_changes(&self) {
        let mut changes = self.caches.bus.subscribe();
        let (mut next_time_event, mut next_resync) = (Instant::now(), Instant::now());
        loop {
            let dirty = changes.next(DEBOUNCE, Some(next_time_event.min(next_resync))).await;
            let now = Instant::now();
            let resync = next_resync <= now;
            if resync {
                next_resync = now + RESYNC_INTERVAL;
            }
            self.refresh(dirty, resync);
            if next_time_event <= now {
                next_time_event = now + TIME_EVENT_INTERVAL;
                self.publish_time();
            }
        }
    }

    fn refresh(&self, dirty: DirtySet, resync: bool) {
        let DirtySet {
            everything,
            mut rollouts,
            assignments,
            members,
            workloads,
            claims,
            dependencies,
            alerts: _,
            leader: _,
        } = dirty;
        rollouts.extend(self.caches.hub.rollouts_overlapping(&claims));
        rollouts.extend(self.caches.hub.read().dependents(&dependencies));
        let (all_rollouts, all_members) = (everything || resync || !members.is_empty(), everything || resync);
        let workload_members: BTreeSet<String> =
            workloads.into_iter().chain(assignments.into_iter().map(|(member, _)| member)).collect();
        if !(all_rollouts || all_members) && rollouts.is_empty() && workload_members.is_empty() {
            return self.publish_leader();
        }
        let member_info = self.caches.member_facts();
        let uids = if all_rollouts { self.caches.hub.read().rollout_uids().cloned().collect() } else { rollouts };
        let names = if all_members {
            member_info.keys().chain(self.views().clusters.keys()).cloned().collect()
        } else {
            members.into_iter().chain(workload_members).collect()
        };
        let mut views = self.views();
        self.refresh_rollouts(&mut views, &uids, &member_info);
        self.refresh_clusters(&mut views, &names, &member_info);
        drop(views);
        self.publish_leader();
    }

    fn refresh_rollouts(&self, views: &mut Views, uids: &BTreeSet<String>, member_info: &Map<MemberInfo>) {
        for uid in uids {
            let object = self.caches.hub.read().rollout_by_uid(uid).cloned();
            let Some(object) = object else { continue };
            let Some(summary) = self.caches.summary(uid, member_info) else { continue };
            let view = RolloutView::of(
                &object,
                self.caches.mirror.read().rollout(uid).and_then(|stored| stored.state.run()),
                summary,
            );
            if view.stages.is_empty() {
                views.staged.remove(&view.name);
            } else if let Some(snapshot) = self.caches.catch_panic(uid, || self.caches.snapshot(uid, member_info)) {
                views.staged.insert(view.name.clone(), snapshot);
            }
            if views.rollouts.get(&view.name) != Some(&view) {
                self.publish("rollout", &view);
                views.rollouts.insert(view.name.clone(), view);
            }
        }
        let current_names: BTreeSet<String> = self.caches.hub.read().rollouts().map(|(name, _)| name.clone()).collect();
        let removed: Vec<String> =
            views.rollouts.keys().filter(|name| !current_names.contains(*name)).cloned().collect();
        for name in removed {
            views.rollouts.remove(&name);
            views.staged.remove(&name);
            self.publish("rollout-removed", &RemovalEvent { name });
        }
    }

    fn refresh_clusters(&self, views: &mut Views, names: &BTreeSet<String>, member_info: &Map<MemberInfo>) {
        let now = Instant::now();
        for name in names {
            let Some(member_info) = member_info.get(name) else {
                if views.clusters.remove(name).is_some() {
                    self.publish("cluster-removed", &RemovalEvent { name: name.clone() });
                }
                continue;
            };
            let age = self.caches.liveness.lock().heartbeat_age(name, now);
            let view = ClusterView::of(name, member_info, &self.caches.mirror.read(), |rollout| {
                views.staged.get(rollout).map(|snapshot| snapshot.state.stage_of(name, &snapshot.inputs).to_owned())
            });
            if views.clusters.get(name) != Some(&view) {
                self.publish("cluster", &view.with_heartbeat_age(age));
                views.clusters.insert(name.clone(), view);
            }
        }
    }

    fn publish_leader(&self) {
        let leader = self.leader();
        let mut views = self.views();
        if views.leader.as_ref() != Some(&leader) {
            self.publish("leader", &leader);
            views.leader = Some(leader);
        }
    }

    /// Publishes the current time and the heartbeat ages of members seen since the last `time` event. Clients
    /// extrapolate the other ages.
    fn publish_time(&self) {
        let recent_heartbeats = self.caches.liveness.lock().take_unpublished(Instant::now());
        let ages = recent_heartbeats.into_iter().map(|(name, age)| (name, clock::millis(age))).collect();
        self.publish(
            "time",
            &TimeEvent { now: clock::now_millis(), leader: self.leader(), heartbeat_age_millis: ages },
        );
    }

    fn snapshot(&self, views: &Views) -> Update {
        let clusters = self.clusters_with_ages(views);
        let snapshot = Snapshot {
            now: clock::now_millis(),
            fleet: &self.fleet,
            leader: self.leader(),
            clusters: clusters.iter().collect(),
            rollouts: views.rollouts.values().collect(),
        };
        Update::new("snapshot", &snapshot)
    }

    fn publish<T: Serialize>(&self, name: &'static str, data: &T) {
        if self.updates.receiver_count() > 0 {
            // Sending fails only if there are no subscribers.
            let _ = self.updates.send(Update::new(name, data));
        }
    }

    fn views(&self) -> MutexGuard<'_, Views> {
        self.views.lock()
    }
}

#[derive(Serialize)]
struct RemovalEvent {
    name: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TimeEvent {
    now: i64,
    leader: Leader,
    heartbeat_age_millis: BTreeMap<String, u64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::liveness::UNREACHABLE_AFTER;
    use crate::testing::environment::{caches, member_names};

    /// Returns the names of the events that a client receives after `change`, on a hub with three members.
    fn events_after(change: impl FnOnce(&Caches), resync: bool) -> Vec<String> {
        let caches = caches(&member_names(3));
        caches.begin_term();
        let view = DashboardView::new(Arc::clone(&caches), watch::Sender::default().subscribe(), "fleet".to_owned());
        let mut changes = caches.bus.subscribe();
        view.refresh(changes.take_dirty(), false);
        let (_, mut client) = view.subscribe();
        change(&caches);
        view.refresh(if resync { DirtySet::default() } else { changes.take_dirty() }, resync);
        let events = std::iter::from_fn(|| client.try_recv().ok()).map(|update| update.uncompressed());
        events.filter_map(|text| String::from_utf8_lossy(&text).split_whitespace().nth(1).map(str::to_owned)).collect()
    }

    #[test]
    fn only_the_changed_member_is_published_even_after_a_lost_notification() {
        for resync in [false, true] {
            assert_eq!(events_after(|_| {}, resync), [""; 0]);
            assert_eq!(events_after(|caches| caches.liveness.record_local_heartbeat("m001"), resync), ["cluster"]);
            let remove = |caches: &Caches| caches.hub.update(|hub| hub.remove_member("m001"));
            assert_eq!(events_after(remove, resync), ["cluster-removed"]);
        }
    }

    #[test]
    fn dashboard_and_controller_use_the_same_unreachable_threshold() {
        let page = include_str!("dashboard/app.js");
        let millis = UNREACHABLE_AFTER.as_millis();
        let expected = format!("UNREACHABLE_AFTER_MILLIS = {}_{:03};", millis / 1000, millis % 1000);
        assert!(page.contains(&expected), "{expected}");
    }
}

#[cfg(test)]
#[path = "view/view_test.rs"]
mod view_test;
