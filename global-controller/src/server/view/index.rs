//! The intermediate results that pages share: totals per rollout and per member, and at most a name per pair of them.
//!
//! A result is computed when a page first needs it, and dropped when a notification affects it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crds::{ClusterScopeRolloutStatus, Phase};
use rollout_core::{ConditionSummary, MemberInfo, MemberMap, MemberName, Outlook, Reachability, RunNumber};
use serde::Serialize;
use tokio::time::Instant;

use super::images::RolloutImages;
use super::membership::members_of;
use super::placement::{GroupTotals, Placement, group_totals, list_versions};
use super::query::{Grouping, PageKind, Row as _};
use super::types::{AssignmentCounts, ClusterRow, RolloutView};
use crate::cache::bus::{DirtySet, Subscription};
use crate::cache::changes::ChangeTracker;
use crate::cache::hub::HubRollout;
use crate::cache::{Caches, Snapshot};
use crate::server::auth::visibility::Visibility;

/// Interval at which statuses are read again without a notification, because a few depend on the time.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);
/// Labels with more values than this cannot be used for grouping. Enough for a country's states.
pub(super) const MAX_GROUPS: usize = 60;
/// Maximum number of labels offered for grouping.
const MAX_LABELS: usize = 50;
/// Maximum number of cached matrix rows: 20 pages.
const MAX_CACHED_TOTALS: usize = 500;
/// Maximum number of visibilities with cached results. Each takes up to 2 MiB at 10,000 members.
const MAX_CACHED_SCOPES: usize = 16;
/// If more members than this change at once, matrix rows are dropped without checking whether they are affected.
const MAX_COMPARED_MEMBERS: usize = 50;

pub(super) struct Index {
    pub caches: Arc<Caches>,
    pub members: MemberMap<MemberInfo>,
    changes: Subscription,
    tracker: ChangeTracker,
    resync_at: Instant,
    /// Whether a list has used statuses from the hub, which the next refresh replaces.
    has_deferred_rows: bool,
    /// Increases with every batch of changes.
    generation: u64,
    /// The generation in which a member last changed.
    members_changed_in: u64,
    /// By UID.
    rollouts: HashMap<String, CachedRollout>,
    /// By rollout UID. Unlike a view, a verdict outlives a change, for a list that has no time to compute the next one.
    verdicts: HashMap<String, LastVerdict>,
    /// By rollout UID and grouping.
    totals: HashMap<(String, Grouping), Arc<[GroupTotals]>>,
    /// By rollout UID.
    images: HashMap<String, Arc<RolloutImages>>,
    /// By rollout UID.
    versions: HashMap<String, Arc<BTreeSet<String>>>,
    scopes: HashMap<Visibility, Scope>,
}

struct CachedRollout {
    view: Arc<RolloutView>,
    built_in: u64,
}

/// What was last computed about a rollout's runs, and is not in its status on the hub.
#[derive(Clone, Default)]
struct LastVerdict {
    outlooks: BTreeMap<RunNumber, Outlook>,
    held_runs: BTreeSet<RunNumber>,
    built_in: u64,
}

/// The results that depend on which rollouts a user may see.
#[derive(Default)]
struct Scope {
    fleet: Option<Arc<Fleet>>,
    assignments: HashMap<MemberName, AssignmentCounts>,
}

/// The members that a user may see.
#[derive(Default, Serialize)]
pub(super) struct Fleet {
    pub total: usize,
    unreachable: usize,
    unknown: usize,
    /// Whether these are only the members of the user's rollouts.
    restricted: bool,
    /// The label keys that can be used for grouping, the most useful first.
    pub labels: Vec<String>,
    /// `None` for all members.
    #[serde(skip)]
    names: Option<BTreeSet<MemberName>>,
}

impl Fleet {
    fn of(members: &MemberMap<MemberInfo>, names: Option<BTreeSet<MemberName>>) -> Self {
        let mut fleet = Self { restricted: names.is_some(), names, ..Self::default() };
        let mut labels = BTreeMap::<&String, BTreeSet<&String>>::new();
        for (name, info) in members.iter() {
            if !fleet.includes(name) {
                continue;
            }
            fleet.total += 1;
            fleet.unreachable += usize::from(info.reachable == Reachability::Unreachable);
            fleet.unknown += usize::from(info.reachable == Reachability::Unknown);
            for (key, value) in info.labels.iter().filter(|(key, _)| !key.starts_with("rollout.example.com/")) {
                let values = labels.entry(key).or_default();
                if values.len() <= MAX_GROUPS {
                    values.insert(value);
                }
            }
        }
        let mut labels: Vec<_> = labels.into_iter().filter(|(_, values)| values.len() <= MAX_GROUPS).collect();
        labels.sort_by_key(|(key, values)| (values.len() == 1, !key.ends_with("region"), values.len()));
        fleet.labels = labels.into_iter().take(MAX_LABELS).map(|(key, _)| key.clone()).collect();
        fleet
    }

    pub fn includes(&self, member: &str) -> bool {
        self.names.as_ref().is_none_or(|names| names.contains(member))
    }
}

impl Index {
    pub fn new(caches: Arc<Caches>) -> Self {
        Self {
            changes: caches.bus.subscribe(|_| true),
            tracker: ChangeTracker::default(),
            caches,
            members: MemberMap::new(),
            resync_at: Instant::now(),
            has_deferred_rows: false,
            generation: 0,
            members_changed_in: 0,
            rollouts: HashMap::new(),
            verdicts: HashMap::new(),
            totals: HashMap::new(),
            images: HashMap::new(),
            versions: HashMap::new(),
            scopes: HashMap::new(),
        }
    }

    /// Drops the results that the changes since the last call affect.
    pub fn apply_changes(&mut self) {
        let dirty = self.changes.take_dirty();
        let now = Instant::now();
        if !std::mem::take(&mut self.has_deferred_rows) && dirty == DirtySet::default() && now < self.resync_at {
            return;
        }
        if self.resync_at <= now {
            self.resync_at = now + RESYNC_INTERVAL;
            self.rollouts.clear();
            let existing = self.objects(&Visibility::All);
            let uids: BTreeSet<&String> = existing.iter().filter_map(|object| object.metadata.uid.as_ref()).collect();
            self.verdicts.retain(|uid, _| uids.contains(uid));
        }
        self.generation += 1;
        let affected = self.tracker.affected_rollouts(&self.caches, &dirty);
        let previous = std::mem::replace(&mut self.members, self.tracker.members().clone());
        if dirty.everything {
            self.rollouts.clear();
            self.totals.clear();
            self.images.clear();
            self.versions.clear();
            self.scopes.clear();
        }
        self.images.retain(|uid, _| !affected.contains(uid));
        self.versions.retain(|uid, _| !affected.contains(uid));
        self.totals.retain(|(uid, _), _| !dirty.rollouts.contains(uid));
        let changed_rollouts: Vec<_> = affected.iter().map(|uid| self.rollouts.remove(uid)).collect();
        // Compare the facts themselves, because they may be newer than the notifications.
        let changed_members: Vec<_> = self.members.changes_since(&previous).map(|(name, ..)| name.clone()).collect();
        if !changed_members.is_empty() {
            self.members_changed_in = self.generation;
            self.drop_affected_totals(&previous, &changed_members);
        }
        for (visibility, scope) in &mut self.scopes {
            let may_see =
                |one: &Option<CachedRollout>| one.as_ref().is_none_or(|one| visibility.includes(&one.view.name));
            if !changed_members.is_empty() || (*visibility != Visibility::All && changed_rollouts.iter().any(may_see)) {
                scope.fleet = None;
            }
            if !changed_rollouts.is_empty() {
                scope.assignments.retain(|_, counts| !counts.is_provisional());
            }
            let assigned = dirty.assignments.iter().map(|(member, _)| member);
            let dirty_members = assigned.chain(&dirty.workloads).map(String::as_str);
            for member in dirty_members.chain(changed_members.iter().map(MemberName::as_str)) {
                scope.assignments.remove(member);
            }
        }
    }

    /// Drops the totals in which one of the changed members now has another group or state.
    fn drop_affected_totals(&mut self, previous: &MemberMap<MemberInfo>, changed: &[MemberName]) {
        if changed.len() > MAX_COMPARED_MEMBERS {
            return self.totals.clear();
        }
        let mut totals = std::mem::take(&mut self.totals);
        totals.retain(|(uid, grouping), _| {
            let positions = |snapshot: &Snapshot| -> Vec<_> {
                let placements = changed.iter().map(|member| Placement::of(snapshot, member));
                placements.map(|one| one.map(|one| (one.group(grouping).to_owned(), one.state()))).collect()
            };
            self.snapshot(uid).is_some_and(|mut snapshot| {
                let current = positions(&snapshot);
                snapshot.inputs.members = previous.clone();
                current == positions(&snapshot)
            })
        });
        self.totals = totals;
    }

    /// Returns a number that changes whenever the page may have changed.
    pub fn generation_of(&mut self, kind: &PageKind) -> u64 {
        let PageKind::Rollout(name) = kind else { return self.generation };
        let cached = self.rollout(name).and_then(|view| self.rollouts.get(&view.uid));
        cached.map_or(self.generation, |cached| cached.built_in.max(self.members_changed_in))
    }

    pub fn snapshot(&self, uid: &str) -> Option<Snapshot> {
        self.caches.catch_panic(uid, || self.caches.snapshot(uid, &self.members))
    }

    pub fn objects(&self, visibility: &Visibility) -> Vec<Arc<HubRollout>> {
        let hub = self.caches.hub.read();
        hub.rollouts().filter(|(name, _)| visibility.includes(name)).map(|(_, object)| Arc::clone(object)).collect()
    }

    fn snapshots(&self, visibility: &Visibility) -> Vec<Snapshot> {
        self.objects(visibility).iter().filter_map(|object| self.snapshot(object.metadata.uid.as_ref()?)).collect()
    }

    /// Returns the visible rollouts. After `time_limit`, uses the status on the hub where it is current, with the last verdict,
    /// and leaves computing them to a later refresh. A follower may have no summary cached when the first viewer arrives.
    pub fn rollouts(&mut self, visibility: &Visibility, time_limit: Duration) -> Vec<Arc<RolloutView>> {
        let started = Instant::now();
        let mut objects = self.objects(visibility);
        // The oldest verdict goes first. Otherwise, under constant load, the time would always run out at the same row.
        objects.sort_by_cached_key(|object| self.last_verdict(object).map(|verdict| verdict.built_in));
        let is_hub_fresh = self.caches.hub.read().is_fresh(started);
        let views = objects.iter().filter_map(|object| {
            let published =
                object.status.as_ref().filter(|status| object.metadata.generation == Some(status.observed_generation));
            let is_cached = object.metadata.uid.as_ref().is_some_and(|uid| self.rollouts.contains_key(uid));
            if let Some(status) = published
                && !is_cached
                && is_hub_fresh
                && started.elapsed() >= time_limit
            {
                self.has_deferred_rows = true;
                return Some(Arc::new(self.build_deferred_view(object, status)));
            }
            self.view_of(object)
        });
        let mut views: Vec<_> = views.collect();
        views.sort_by(|one, other| one.name.cmp(&other.name));
        views
    }

    fn last_verdict(&self, object: &HubRollout) -> Option<&LastVerdict> {
        self.verdicts.get(object.metadata.uid.as_ref()?)
    }

    /// Builds a view from the status on the hub, and from the last verdict on the runs that are still measured.
    fn build_deferred_view(&self, object: &HubRollout, status: &ClusterScopeRolloutStatus) -> RolloutView {
        let LastVerdict { mut outlooks, held_runs, .. } = self.last_verdict(object).cloned().unwrap_or_default();
        let has_window = status.rollback.as_ref().is_some_and(|rollback| rollback.window_ends_at.is_some());
        let is_in_window = has_window && status.phase == Some(Phase::Succeeded);
        outlooks.retain(|number, _| {
            status.runs.iter().any(|run| run.run == number.get()) || (is_in_window && status.run == number.get())
        });
        self.build_view(object, status, &[]).with_outlooks(outlooks, &held_runs)
    }

    fn build_view(
        &self,
        object: &HubRollout,
        status: &ClusterScopeRolloutStatus,
        conditions: &[ConditionSummary],
    ) -> RolloutView {
        let mirror = self.caches.mirror.read();
        let state = object.metadata.uid.as_ref().and_then(|uid| Some(&mirror.rollout(uid)?.state));
        RolloutView::of(object, state, status.clone(), conditions)
    }

    pub fn rollout(&mut self, name: &str) -> Option<Arc<RolloutView>> {
        let object = self.caches.hub.read().rollout(name).cloned()?;
        self.view_of(&object)
    }

    fn view_of(&mut self, object: &HubRollout) -> Option<Arc<RolloutView>> {
        let uid = object.metadata.uid.as_ref()?;
        let generation = self.generation;
        if let Some(cached) = self.rollouts.get(uid) {
            return Some(Arc::clone(&cached.view));
        }
        let summary = self.caches.summary(uid, &self.members);
        // There is no summary while the spec waits for validation. The rollout must stay listed, and can be aborted.
        let unpublished = ClusterScopeRolloutStatus::default();
        let status = summary.as_ref().map(|summary| &summary.status).or(object.status.as_ref()).unwrap_or(&unpublished);
        let conditions = summary.as_ref().map_or(&[][..], |summary| &summary.conditions);
        let outlooks = self.caches.catch_panic(uid, || {
            let Snapshot { state, inputs, .. } = self.caches.snapshot(uid, &self.members);
            Outlook::of_runs(&state, &inputs)
        });
        let held_runs = summary.as_ref().map(|summary| summary.held_runs.clone()).unwrap_or_default();
        let view = self.build_view(object, status, conditions);
        let view = Arc::new(view.with_outlooks(outlooks.unwrap_or_default(), &held_runs));
        let verdict = LastVerdict { outlooks: view.outlooks.clone(), held_runs, built_in: generation };
        self.verdicts.insert(uid.clone(), verdict);
        let cached = CachedRollout { view: Arc::clone(&view), built_in: generation };
        self.rollouts.insert(uid.clone(), cached);
        Some(view)
    }

    pub fn totals(&mut self, uid: &str, grouping: &Grouping) -> Arc<[GroupTotals]> {
        let key = (uid.to_owned(), grouping.clone());
        if let Some(totals) = self.totals.get(&key) {
            return Arc::clone(totals);
        }
        if self.totals.len() >= MAX_CACHED_TOTALS {
            self.totals.clear();
        }
        let totals = self.snapshot(uid).map(|snapshot| group_totals(&snapshot, grouping)).unwrap_or_default();
        Arc::clone(self.totals.entry(key).or_insert(totals.into()))
    }

    pub fn images(&mut self, uid: &str) -> Arc<RolloutImages> {
        if let Some(images) = self.images.get(uid) {
            return Arc::clone(images);
        }
        let images = Arc::new(RolloutImages::of(self.snapshot(uid).as_ref()));
        Arc::clone(self.images.entry(uid.to_owned()).or_insert(images))
    }

    pub fn versions(&mut self, uid: &str) -> Arc<BTreeSet<String>> {
        if let Some(versions) = self.versions.get(uid) {
            return Arc::clone(versions);
        }
        let versions = Arc::new(self.snapshot(uid).as_ref().map(list_versions).unwrap_or_default());
        Arc::clone(self.versions.entry(uid.to_owned()).or_insert(versions))
    }

    pub fn fleet(&mut self, visibility: &Visibility) -> Arc<Fleet> {
        if let Some(fleet) = &self.scope(visibility).fleet {
            return Arc::clone(fleet);
        }
        let names = (*visibility != Visibility::All).then(|| {
            let snapshots = self.snapshots(visibility);
            let mut names = BTreeSet::new();
            names.extend(snapshots.iter().flat_map(members_of));
            names.into_iter().cloned().collect()
        });
        let fleet = Arc::new(Fleet::of(&self.members, names));
        Arc::clone(self.scope(visibility).fleet.insert(fleet))
    }

    /// Returns the rows of these members, counting only the assignments that the user may see.
    pub fn clusters<'a>(
        &mut self,
        members: impl Iterator<Item = (&'a MemberName, &'a MemberInfo)>,
        visibility: &Visibility,
    ) -> Vec<ClusterRow<'a>> {
        let mirror = Arc::clone(&self.caches.mirror);
        let cached = &mut self.scope(visibility).assignments;
        let rows = members.map(|(name, info)| {
            // Lock the mirror for one member at a time, so that commits do not wait for the whole fleet.
            let count = || AssignmentCounts::of(name, &mirror.read(), visibility);
            let assignments = *cached.entry(name.clone()).or_insert_with(count);
            ClusterRow { name, info, assignments, images: Vec::new() }
        });
        rows.collect()
    }

    fn scope(&mut self, visibility: &Visibility) -> &mut Scope {
        if self.scopes.len() >= MAX_CACHED_SCOPES && !self.scopes.contains_key(visibility) {
            self.scopes.retain(|visibility, _| *visibility == Visibility::All);
        }
        self.scopes.entry(visibility.clone()).or_default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cache::hub::RawObject;
    use crate::server::view::query::DisplayState;
    use crate::testing::environment::{caches, member_names};

    #[test]
    fn list_that_runs_out_of_time_keeps_the_last_verdict_of_a_run_in_progress() {
        for (run, expected) in [(1, DisplayState::AtRisk), (2, DisplayState::Updating)] {
            let caches = caches(&member_names(1));
            let runs = json!([{"run": run, "revision": "7a", "waitingOn": {"reason": "Pause", "message": ""}}]);
            let object = json!({
                "metadata": {"name": "checkout", "uid": "u", "resourceVersion": "1", "generation": 1},
                "spec": {"targetClusters": ["m000"], "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}},
                "status": {"observedGeneration": 1, "phase": "Verifying", "run": run, "runs": runs},
            });
            let rollout = HubRollout::read(&RawObject::from_json(&object.to_string()).unwrap()).unwrap();
            caches.hub.update(|hub| hub.put(rollout.validated()));
            let mut index = Index::new(caches);
            index.rollouts(&Visibility::All, Duration::MAX);
            let risk = Outlook::Retry { cluster: "m000".into() };
            index.verdicts.get_mut("u").unwrap().outlooks.insert(RunNumber::new(1), risk);
            // The first call is a resync, which drops every view.
            index.apply_changes();
            assert_eq!(index.rollouts(&Visibility::All, Duration::ZERO)[0].state, expected);
        }
    }
}
