//! A watch cache of the local assignments. They are the last known desired state and drive everything that the agent
//! does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use crds::{
    BundleRequest, DeadlineState, Fence, Intent, ReportOutcome, RolloutAssignment, RolloutAssignmentSpec,
    RolloutAssignmentStatus,
};
use kube::ResourceExt as _;
use kube::runtime::reflector::{self, ObjectRef, Store};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::cluster::REQUEST_TIMEOUT;
use crate::cluster::assignment::Target;

/// The cache of local assignments.
#[derive(Debug)]
pub struct AssignmentCache {
    store: Store<RolloutAssignment>,
    /// Replaces `Store::wait_until_ready`, which wakes only the last of several waiting tasks.
    synced: watch::Sender<bool>,
    changes: watch::Sender<()>,
    /// The bundle of each rollout that has one, and the [`object_id`] of each of its objects.
    bundles: Mutex<BTreeMap<String, (BundleRequest, BTreeSet<u64>)>>,
    /// The rollout and fence of the latest rollback from the hub, and the time at which it arrived.
    received_rollback: Mutex<Option<(String, Fence, Instant)>>,
    /// Newer versions of cached assignments, by name, that the watch has not delivered yet.
    offers: Mutex<BTreeMap<String, RolloutAssignment>>,
    offered: Notify,
}

/// Writes watch events into the cache.
pub type Writer = reflector::store::Writer<RolloutAssignment>;

impl AssignmentCache {
    /// Creates an empty cache and its writer.
    pub fn new() -> (Arc<Self>, Writer) {
        let (store, writer) = reflector::store();
        let cache = Self {
            store,
            synced: watch::Sender::new(false),
            changes: watch::Sender::new(()),
            bundles: Mutex::default(),
            received_rollback: Mutex::default(),
            offers: Mutex::default(),
            offered: Notify::new(),
        };
        (Arc::new(cache), writer)
    }

    /// Records that the initial list is complete.
    pub fn mark_synced(&self) {
        self.synced.send_replace(true);
    }

    /// Notifies the subscribers of a change.
    pub fn notify_subscribers(&self) {
        self.changes.send_replace(());
    }

    /// Returns true once the initial list is complete.
    pub fn has_synced(&self) -> bool {
        *self.synced.borrow()
    }

    /// Returns all assignments.
    pub fn all(&self) -> Vec<Arc<RolloutAssignment>> {
        self.store.state()
    }

    /// Returns the names of all assignments, which are the names of their rollouts.
    pub fn names(&self) -> Vec<String> {
        self.all().iter().map(|assignment| assignment.name_any()).collect()
    }

    /// Waits until the initial list is complete.
    pub async fn wait_for_sync(&self) {
        // This fails only without a sender, and `self` has one.
        let _ = self.synced.subscribe().wait_for(|synced| *synced).await;
    }

    /// Returns the assignment of a rollout.
    pub fn get(&self, rollout: &str) -> Option<Arc<RolloutAssignment>> {
        self.store.get(&ObjectRef::new(rollout))
    }

    /// Like [`Self::get`], but includes an offer that is not in the cache yet.
    pub fn get_latest(&self, rollout: &str) -> Option<RolloutAssignment> {
        let offered = self.offers.lock().get(rollout).cloned();
        let cached = self.get(rollout)?;
        Some(offered.filter(|offered| is_newer(offered, &cached)).unwrap_or_else(|| Arc::unwrap_or_clone(cached)))
    }

    /// Offers an assignment that was just read or written, so that a rollback never waits for the watch (rule 62).
    pub fn offer(&self, assignment: &RolloutAssignment) {
        let name = assignment.name_any();
        let mut offers = self.offers.lock();
        if self.lags_behind(assignment) && offers.get(&name).is_none_or(|other| is_newer(assignment, other)) {
            let mut assignment = assignment.clone();
            assignment.managed_fields_mut().clear();
            offers.insert(name, assignment);
            self.offered.notify_one();
        }
    }

    /// Waits for an offered assignment that is still newer than the cached one. This method is cancel safe.
    pub async fn next_offer(&self) -> RolloutAssignment {
        loop {
            let next = self.offers.lock().pop_first();
            match next {
                Some((_, assignment)) if self.lags_behind(&assignment) => return assignment,
                Some(_) => {}
                None => self.offered.notified().await,
            }
        }
    }

    /// Only the watch adds assignments, because an offer could arrive after their deletion.
    fn lags_behind(&self, assignment: &RolloutAssignment) -> bool {
        self.get(&assignment.name_any()).is_some_and(|cached| is_newer(assignment, &cached))
    }

    /// Returns true if the rollout has a rollback without a result, from the hub or after its deadline.
    pub fn is_rolling_back(&self, rollout: &str) -> bool {
        self.get(rollout).is_some_and(|assignment| {
            let deadline = current_status(&assignment).and_then(|status| status.deadline.as_ref());
            let is_overdue = deadline.is_some_and(|deadline| deadline.state == DeadlineState::Exceeded);
            (assignment.spec.intent == Intent::Rollback || is_overdue) && is_active(&assignment)
        })
    }

    /// Records that an assignment has arrived. Storing a rollback takes several requests, which are urgent too.
    pub fn record_received(&self, spec: &RolloutAssignmentSpec) {
        if spec.intent == Intent::Rollback && self.is_behind(&spec.rollout.name, spec.fence) {
            *self.received_rollback.lock() = Some((spec.rollout.name.clone(), spec.fence, Instant::now()));
        }
    }

    fn is_behind(&self, rollout: &str, fence: Fence) -> bool {
        self.get(rollout).is_some_and(|stored| stored.spec.fence < fence)
    }

    /// Returns true if a rollback has yet to be attempted.
    pub fn has_new_rollback(&self) -> bool {
        if let Some((rollout, fence, received_at)) = &*self.received_rollback.lock()
            && received_at.elapsed() < REQUEST_TIMEOUT
            && self.is_behind(rollout, *fence)
        {
            return true;
        }
        let is_new = |one: &RolloutAssignment| one.spec.intent == Intent::Rollback && current_status(one).is_none();
        self.store.find(is_new).is_some()
    }

    /// Returns the targets of all assignments.
    pub fn targets(&self) -> BTreeSet<Target> {
        self.all().iter().map(|assignment| Target::from(&assignment.spec)).collect()
    }

    /// Returns true if the assignment of a rollout that has none of these UIDs includes the object.
    pub fn is_referenced_except_by(&self, uids: &[&String], object: &crds::ObjectRef) -> bool {
        let id = object_id(object);
        let assignments = self.all();
        let bundles = self.bundles.lock();
        let is_bundled = |spec: &RolloutAssignmentSpec| {
            let indexed = bundles.get(&spec.rollout.name).filter(|(_, ids)| ids.contains(&id));
            indexed.is_some_and(|(request, _)| BundleRequest::of(spec).as_ref() == Some(request))
        };
        let mut others = assignments.iter().map(|other| &other.spec).filter(|spec| !uids.contains(&&spec.rollout.uid));
        let hands_over = |spec: &RolloutAssignmentSpec| spec.manifests.iter().any(|all| all.hands_over(object));
        others.any(|spec| (is_bundled(spec) && !hands_over(spec)) || references_object(spec, object))
    }

    /// Records the objects of a bundle. `ids` is empty if the bundle is not stored yet.
    pub fn index_bundle(&self, request: &BundleRequest, ids: BTreeSet<u64>) {
        let mut bundles = self.bundles.lock();
        if !ids.is_empty() || bundles.get(&request.rollout).is_none_or(|(indexed, _)| indexed != request) {
            bundles.insert(request.rollout.clone(), (request.clone(), ids));
        }
    }

    /// Returns the assigned bundles that [`Self::index_bundle`] has not recorded.
    pub fn unindexed_bundles(&self) -> Vec<BundleRequest> {
        let requests = self.all().into_iter().filter_map(|assignment| BundleRequest::of(&assignment.spec));
        let mut bundles = self.bundles.lock();
        bundles.retain(|rollout, _| self.get(rollout).is_some());
        requests.filter(|request| bundles.get(&request.rollout).is_none_or(|(indexed, _)| indexed != request)).collect()
    }

    /// Returns a receiver that is notified of every change.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}

/// Returns true if `assignment` is a later version of the same object as `other`.
fn is_newer(assignment: &RolloutAssignment, other: &RolloutAssignment) -> bool {
    let version =
        |one: &RolloutAssignment| (one.metadata.generation, one.status.as_ref().map(|status| status.sequence));
    assignment.metadata.uid == other.metadata.uid && version(assignment) > version(other)
}

/// Returns true if the assignment has no result yet.
pub fn is_active(assignment: &RolloutAssignment) -> bool {
    current_status(assignment)
        .is_none_or(|status| matches!(status.outcome, ReportOutcome::Accepted | ReportOutcome::Progressing))
}

/// Returns the status if it refers to the current fence.
pub fn current_status(assignment: &RolloutAssignment) -> Option<&RolloutAssignmentStatus> {
    assignment.status.as_ref().filter(|status| status.fence == assignment.spec.fence)
}

/// Returns true if the assignment sets fields or images of the object.
fn references_object(spec: &RolloutAssignmentSpec, object: &crds::ObjectRef) -> bool {
    let workload = spec.workload.iter().map(|workload| workload.object());
    let objects = spec.manifests.iter().filter_map(|manifests| Some(manifests.fields.as_ref()?.object.clone()));
    spec.intent != Intent::Withdraw && workload.chain(objects).any(|reference| reference.is_same(object))
}

/// Returns a stable hash of an object's identity, without its API version. A collision only prevents a deletion or a
/// restore of a pruned object.
pub fn object_id(object: &crds::ObjectRef) -> u64 {
    u64::from_str_radix(&crds::short_sha256(&format!("{} {object}", object.group()))[..16], 16).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use kube::runtime::watcher::Event;

    use super::*;
    use crate::testing::objects::{config_map_ref, manifest_assignment};

    #[tokio::test]
    async fn sync_wakes_every_waiting_task() {
        let (cache, mut writer) = AssignmentCache::new();
        let waiters = [Arc::clone(&cache), Arc::clone(&cache)]
            .map(|cache| tokio::spawn(async move { cache.wait_for_sync().await }));
        tokio::task::yield_now().await;
        writer.apply_watcher_event(&Event::InitDone);
        cache.mark_synced();
        let all = futures::future::try_join_all(waiters);
        tokio::time::timeout(std::time::Duration::from_secs(30), all).await.unwrap().unwrap();
    }

    #[test]
    fn rule_62_offer_only_advances_a_cached_assignment() {
        use futures::FutureExt as _;
        let (cache, mut writer) = AssignmentCache::new();
        let version = |generation| {
            let mut assignment = manifest_assignment();
            assignment.metadata.generation = Some(generation);
            assignment
        };
        let next = || cache.next_offer().now_or_never().and_then(|offer| offer.metadata.generation);
        cache.offer(&version(2));
        assert_eq!(next(), None);
        writer.apply_watcher_event(&Event::Apply(version(1)));
        cache.offer(&version(3));
        cache.offer(&version(2));
        assert_eq!(next(), Some(3));
        cache.offer(&version(3));
        writer.apply_watcher_event(&Event::Apply(version(4)));
        assert_eq!(next(), None);
    }

    #[test]
    fn assignment_references_the_objects_of_its_current_bundle() {
        let (cache, mut writer) = AssignmentCache::new();
        let mut assignment = manifest_assignment();
        let object = config_map_ref("a");
        writer.apply_watcher_event(&Event::Apply(assignment.clone()));
        let request = cache.unindexed_bundles().remove(0);
        cache.index_bundle(&request, [object_id(&object)].into());
        // A concurrent reconcile read the head before the bundle was stored.
        cache.index_bundle(&request, BTreeSet::new());
        assert!(cache.is_referenced_except_by(&[], &object));
        assert!(!cache.is_referenced_except_by(&[], &config_map_ref("b")));
        assert!(!cache.is_referenced_except_by(&[&assignment.spec.rollout.uid], &object));

        assignment.spec.intent = Intent::Withdraw;
        writer.apply_watcher_event(&Event::Apply(assignment));
        assert!(!cache.is_referenced_except_by(&[], &object));
    }
}
