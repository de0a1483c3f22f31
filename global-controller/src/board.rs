//! The board: the rollouts and members that people are shown, computed on every replica from the committed state, and
//! its changes.

mod narrowed;
mod update;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crds::Leader;
use federated_store::Leadership;
use rollout_core::{Map, MemberFacts};
use serde::Serialize;
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use narrowed::narrowed_updates;
pub(crate) use update::{GZIP_HEADER, Update};
pub(crate) use views::{ClusterView, RolloutView};

use crate::bus::Dirty;
use crate::clock;
use crate::pictures::Pictures;

/// Changes that come together are shown together.
const GATHER: Duration = Duration::from_millis(100);
/// The time between two messages about ages, so that a page can tell a quiet controller from a dead one.
const TIME_EVERY: Duration = Duration::from_secs(1);
/// Updates that a page may fall behind before it is sent everything again.
const UPDATES: usize = 1_024;
/// The time after which everything is computed again, whatever was told: heals what a lost notice left behind. What
/// changes by time alone is decided by the leader and so told.
const RESYNC_EVERY: Duration = Duration::from_secs(30);

/// Everything that people are shown, at one instant.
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

#[derive(Debug, Default)]
struct Views {
    clusters: BTreeMap<String, ClusterView>,
    rollouts: BTreeMap<String, RolloutView>,
    leader: Option<Leader>,
}

/// The rollouts and members that people are shown, kept up to date.
pub(crate) struct Board {
    pictures: Arc<Pictures>,
    leadership: watch::Receiver<Leadership>,
    fleet: String,
    shown: Mutex<Views>,
    updates: broadcast::Sender<Update>,
}

impl Board {
    pub fn new(pictures: Arc<Pictures>, leadership: watch::Receiver<Leadership>, fleet: String) -> Arc<Self> {
        Arc::new(Self {
            pictures,
            leadership,
            fleet,
            shown: Mutex::default(),
            updates: broadcast::Sender::new(UPDATES),
        })
    }

    /// Computes what changed until told to stop.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.follow() => {}
        }
    }

    /// Updates from now on, and first everything as of now.
    pub fn subscribe(&self) -> (Update, broadcast::Receiver<Update>) {
        // Under the lock, so that no update is in both or in neither.
        let shown = self.shown();
        let receiver = self.updates.subscribe();
        (self.snapshot(&shown), receiver)
    }

    /// All rollouts.
    pub fn rollouts(&self) -> Vec<RolloutView> {
        self.shown().rollouts.values().cloned().collect()
    }

    /// All members.
    pub fn clusters(&self) -> Vec<ClusterView> {
        self.aged(&self.shown())
    }

    /// All members with the ages of their heartbeats. Order of locks: what is shown, then presence.
    fn aged(&self, shown: &Views) -> Vec<ClusterView> {
        let now = Instant::now();
        let presence = self.pictures.presence();
        shown.clusters.values().map(|cluster| cluster.aged(presence.age(&cluster.name, now))).collect()
    }

    /// The leader and its term.
    pub fn leader(&self) -> Leader {
        let leadership = self.leadership.borrow().clone();
        let term = if leadership.leader.is_some() { leadership.term } else { 0 };
        Leader { id: leadership.leader, term }
    }

    async fn follow(&self) {
        let mut changes = self.pictures.bus.subscribe();
        let (mut time_at, mut resync_at) = (Instant::now(), Instant::now());
        loop {
            let dirty = changes.next(GATHER, Some(time_at.min(resync_at))).await;
            let now = Instant::now();
            let resync = resync_at <= now;
            if resync {
                resync_at = now + RESYNC_EVERY;
            }
            self.refresh(dirty, resync);
            if time_at <= now {
                time_at = now + TIME_EVERY;
                self.tell_time();
            }
        }
    }

    fn refresh(&self, dirty: Dirty, resync: bool) {
        let Dirty { everything, mut rollouts, assignments, members, workloads, claims, alerts: _, leader: _ } = dirty;
        rollouts.extend(self.pictures.rollouts_on(&claims));
        let (all_rollouts, all_members) = (everything || resync || !members.is_empty(), everything || resync);
        let of_workloads: BTreeSet<String> =
            workloads.into_iter().chain(assignments.into_iter().map(|(member, _)| member)).collect();
        if !(all_rollouts || all_members) && rollouts.is_empty() && of_workloads.is_empty() {
            return self.tell_leader();
        }
        let facts = self.pictures.member_facts();
        let uids = if all_rollouts { self.pictures.hub().uids().cloned().collect() } else { rollouts };
        let names = if all_members {
            facts.keys().chain(self.shown().clusters.keys()).cloned().collect()
        } else {
            members.into_iter().chain(of_workloads).collect()
        };
        let mut shown = self.shown();
        self.refresh_rollouts(&mut shown, &uids, &facts);
        self.refresh_clusters(&mut shown, &names, &facts);
        drop(shown);
        self.tell_leader();
    }

    fn refresh_rollouts(&self, shown: &mut Views, uids: &BTreeSet<String>, facts: &Map<MemberFacts>) {
        for uid in uids {
            let object = self.pictures.hub().rollout_by_uid(uid).cloned();
            let Some(object) = object else { continue };
            let view = RolloutView::of(&object, self.pictures.summary(uid, facts));
            if shown.rollouts.get(&view.name) != Some(&view) {
                self.tell("rollout", &view);
                shown.rollouts.insert(view.name.clone(), view);
            }
        }
        let present: BTreeSet<String> = self.pictures.hub().rollouts().map(|(name, _)| name.clone()).collect();
        let gone: Vec<String> = shown.rollouts.keys().filter(|name| !present.contains(*name)).cloned().collect();
        for name in gone {
            shown.rollouts.remove(&name);
            self.tell("rollout-removed", &Removal { name });
        }
    }

    fn refresh_clusters(&self, shown: &mut Views, names: &BTreeSet<String>, facts: &Map<MemberFacts>) {
        let now = Instant::now();
        for name in names {
            let Some(facts) = facts.get(name) else {
                if shown.clusters.remove(name).is_some() {
                    self.tell("cluster-removed", &Removal { name: name.clone() });
                }
                continue;
            };
            let age = self.pictures.presence().age(name, now);
            let view = ClusterView::of(name, facts, &self.pictures.mirror());
            if shown.clusters.get(name) != Some(&view) {
                self.tell("cluster", &view.aged(age));
                shown.clusters.insert(name.clone(), view);
            }
        }
    }

    fn tell_leader(&self) {
        let leader = self.leader();
        let mut shown = self.shown();
        if shown.leader.as_ref() != Some(&leader) {
            self.tell("leader", &leader);
            shown.leader = Some(leader);
        }
    }

    /// Tells the time, and which members were heard since it was told last: of the others a page knows the age.
    fn tell_time(&self) {
        let heard = self.pictures.presence().take_untold(Instant::now());
        let ages = heard.into_iter().map(|(name, age)| (name, clock::millis(age))).collect();
        self.tell("time", &Time { now: clock::now_millis(), leader: self.leader(), heartbeat_age_millis: ages });
    }

    fn snapshot(&self, shown: &Views) -> Update {
        let clusters = self.aged(shown);
        let snapshot = Snapshot {
            now: clock::now_millis(),
            fleet: &self.fleet,
            leader: self.leader(),
            clusters: clusters.iter().collect(),
            rollouts: shown.rollouts.values().collect(),
        };
        Update::new("snapshot", &snapshot)
    }

    fn tell<T: Serialize>(&self, name: &'static str, data: &T) {
        if self.updates.receiver_count() > 0 {
            // An error says that nobody looks any more.
            let _ = self.updates.send(Update::new(name, data));
        }
    }

    fn shown(&self) -> MutexGuard<'_, Views> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Serialize)]
struct Removal {
    name: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Time {
    now: i64,
    leader: Leader,
    heartbeat_age_millis: BTreeMap<String, u64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::presence::SILENT_AFTER;
    use crate::test_world::{names, pictures};

    /// The names of the events that a page gets for a change, on a hub of three members.
    fn events_after(change: impl FnOnce(&Pictures), resync: bool) -> Vec<String> {
        let pictures = pictures(&names(3));
        pictures.begin_term();
        let board = Board::new(Arc::clone(&pictures), watch::Sender::default().subscribe(), "fleet".to_owned());
        let mut changes = pictures.bus.subscribe();
        board.refresh(changes.take_dirty(), false);
        let (_, mut page) = board.subscribe();
        change(&pictures);
        board.refresh(if resync { Dirty::default() } else { changes.take_dirty() }, resync);
        let texts = std::iter::from_fn(|| page.try_recv().ok()).map(|update| update.text());
        texts.filter_map(|text| String::from_utf8_lossy(&text).split_whitespace().nth(1).map(str::to_owned)).collect()
    }

    #[test]
    fn a_page_is_told_of_the_one_member_that_has_changed_also_if_its_notice_was_lost() {
        for resync in [false, true] {
            assert_eq!(events_after(|_| {}, resync), [""; 0]);
            assert_eq!(events_after(|pictures| pictures.hear_here("m001"), resync), ["cluster"]);
            let remove = |pictures: &Pictures| pictures.change_hub(|hub| hub.remove_member("m001"));
            assert_eq!(events_after(remove, resync), ["cluster-removed"]);
        }
    }

    #[test]
    fn the_page_calls_a_member_silent_when_the_controller_does() {
        let page = include_str!("dashboard/app.js");
        let millis = SILENT_AFTER.as_millis();
        let written = format!("SILENT_AFTER_MILLIS = {}_{:03};", millis / 1000, millis % 1000);
        assert!(page.contains(&written), "{written}");
    }
}

#[cfg(test)]
#[path = "board/board_test.rs"]
mod board_test;
