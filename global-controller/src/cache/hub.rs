//! In-memory cache of the hub's rollouts, members, actions, analysis templates, strategies and policies.

pub(crate) mod actions;
pub(crate) mod annotations;
pub(crate) mod artifacts;
mod dependencies;
mod kinds;
mod list_reader;
pub(crate) mod policies;
mod provenance;
pub(crate) mod raw_object;
mod revocations;
pub(crate) mod rollout;
pub(crate) mod shared;
mod targets;
pub(crate) mod templates;
mod validation;
mod watch;
mod windows;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crds::MemberCluster;
use tokio::time::Instant;

#[cfg(test)]
use crate::cache::bus::Notification;
use actions::ActionIndex;
use revocations::ObservedRevocations;

pub(crate) use raw_object::{ObjectSize, RawObject};
pub(crate) use rollout::HubRollout;
pub(crate) use shared::SharedHub;
pub(crate) use watch::run as follow;

/// Maximum time without contact before the cache is stale. A stale cache may miss a change that forbids the next step
/// (rule 40).
const STALE_AFTER: Duration = Duration::from_secs(30);
/// How long a new leader waits for fresh lists from the hub.
pub(crate) const HUB_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of remembered deletions. Far more than can happen before the leader processes them.
const MAX_DELETIONS: usize = 1024;

/// The cached objects of the hub.
#[derive(Debug, Default)]
pub(crate) struct HubCache {
    rollouts: BTreeMap<String, Arc<HubRollout>>,
    members: BTreeMap<String, Arc<MemberCluster>>,
    /// Rollout names by UID.
    rollout_names: BTreeMap<String, String>,
    rollouts_by_target: targets::TargetIndex,
    /// The UIDs of rollouts whose final deletion, after finalizer removal, was observed, with the time of each.
    deletions: BTreeMap<String, Instant>,
    /// The UIDs of the objects that were seen being deleted with `--cascade=orphan`, with the time of each. The garbage
    /// collector may remove that finalizer at any time.
    orphans: BTreeMap<String, Instant>,
    actions: ActionIndex,
    pub templates: templates::TemplateIndex,
    pub policies: policies::PolicyIndex,
    /// The sizes of the objects of all kinds that are not small, by UID.
    large_objects: BTreeMap<String, ObjectSize>,
    /// The observed changes to members that revoke their certificates.
    pub revocations: ObservedRevocations,
    rollouts_contact: ContactTimes,
    members_contact: ContactTimes,
    actions_contact: ContactTimes,
    templates_contact: ContactTimes,
    policies_contact: ContactTimes,
    strategies_contact: ContactTimes,
    /// The time at which this replica last became the leader.
    term_started_at: Option<Instant>,
}

/// The times of the last contact with the hub for one kind.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ContactTimes {
    /// The time at which the kind was last listed.
    last_listed: Option<Instant>,
    /// The time of the last activity on the kind's list or watch.
    last_seen: Option<Instant>,
}

impl HubCache {
    fn contact_times(&self) -> [ContactTimes; 6] {
        [
            self.rollouts_contact,
            self.members_contact,
            self.actions_contact,
            self.templates_contact,
            self.policies_contact,
            self.strategies_contact,
        ]
    }

    fn set_contact_times(&mut self, contact: ContactTimes) {
        [
            self.rollouts_contact,
            self.members_contact,
            self.actions_contact,
            self.templates_contact,
            self.policies_contact,
            self.strategies_contact,
        ] = [contact; 6];
    }

    /// Returns true if every kind was fully listed at least once.
    pub fn is_complete(&self) -> bool {
        self.contact_times().iter().all(|contact| contact.last_listed.is_some())
    }

    /// Returns true if all watches had recent activity and every kind was listed since this replica became the leader.
    pub fn is_fresh(&self, now: Instant) -> bool {
        self.contact_times().iter().all(|contact| {
            contact.last_seen.is_some_and(|at| now.duration_since(at) < STALE_AFTER)
                && self
                    .term_started_at
                    .is_none_or(|started_at| contact.last_listed.is_some_and(|listed_at| listed_at >= started_at))
        })
    }

    /// Returns true while a new leader waits for its lists. The cache is not fresh then, although the hub may be reachable.
    pub fn is_relisting(&self, now: Instant) -> bool {
        self.term_started_at.is_some_and(|started_at| now < started_at + HUB_SYNC_TIMEOUT) && !self.is_fresh(now)
    }

    /// Returns the time at which the cache becomes stale without further contact.
    pub fn fresh_until(&self) -> Option<Instant> {
        let last_seen_times: Option<Vec<Instant>> =
            self.contact_times().iter().map(|contact| contact.last_seen).collect();
        Some(last_seen_times?.into_iter().min()? + STALE_AFTER)
    }

    pub fn begin_term(&mut self, now: Instant) {
        self.term_started_at = Some(now);
    }

    pub fn rollouts(&self) -> impl Iterator<Item = (&String, &Arc<HubRollout>)> {
        self.rollouts.iter()
    }

    pub fn rollout_by_uid(&self, uid: &str) -> Option<&Arc<HubRollout>> {
        self.rollouts.get(self.rollout_names.get(uid)?)
    }

    /// Returns the names of the rollouts whose specs may have an object. The caller must check that they do.
    pub fn rollouts_with(&self, target: &rollout_core::Target) -> impl Iterator<Item = &str> {
        self.rollouts_by_target.find(target)
    }

    /// Returns the rollout with the given name.
    pub fn rollout(&self, name: &str) -> Option<&Arc<HubRollout>> {
        self.rollouts.get(name)
    }

    /// Returns true if the deletion of the rollout was observed. A rollout that is merely absent may be missing from an
    /// old backup.
    pub fn was_deleted(&self, uid: &str) -> bool {
        self.deletions.contains_key(uid)
    }

    fn record_deletion(&mut self, uid: String, now: Instant) {
        insert_bounded(&mut self.deletions, uid, now);
    }

    /// Returns true if a rollout or a member is being deleted with `--cascade=orphan`.
    pub fn is_orphaned(&self, uid: &str) -> bool {
        self.orphans.contains_key(uid)
    }

    /// Records a deletion with `--cascade=orphan`.
    pub fn record_orphan(&mut self, uid: String, now: Instant) {
        insert_bounded(&mut self.orphans, uid, now);
    }

    /// Returns the size of an object on the hub, including the parts that are not cached.
    pub fn object_size(&self, uid: &str) -> ObjectSize {
        self.large_objects.get(uid).copied().unwrap_or_default()
    }

    /// Records the size of an object on the hub.
    pub fn set_object_size(&mut self, uid: &str, size: ObjectSize) {
        match size {
            ObjectSize::Small => self.large_objects.remove(uid),
            ObjectSize::Large | ObjectSize::Oversized => self.large_objects.insert(uid.to_owned(), size),
        };
    }

    /// Returns the UIDs of all rollouts.
    pub fn rollout_uids(&self) -> impl Iterator<Item = &String> {
        self.rollout_names.keys()
    }

    /// Returns the user actions on runs.
    pub fn actions(&self) -> &ActionIndex {
        &self.actions
    }

    pub fn members(&self) -> impl Iterator<Item = (&String, &Arc<MemberCluster>)> {
        self.members.iter()
    }

    pub fn member(&self, name: &str) -> Option<&Arc<MemberCluster>> {
        self.members.get(name)
    }
}

/// Records an observed deletion. Evicts the oldest entry when the limit is exceeded.
fn insert_bounded(deletions: &mut BTreeMap<String, Instant>, uid: String, now: Instant) {
    deletions.insert(uid, now);
    if deletions.len() > MAX_DELETIONS {
        let oldest = deletions.iter().min_by_key(|(_, at)| **at).map(|(uid, _)| uid.clone());
        oldest.and_then(|uid| deletions.remove(&uid));
    }
}

#[cfg(test)]
impl HubCache {
    /// Marks all kinds as just listed and inserts the given rollouts and members. For tests.
    pub fn populate(&mut self, rollouts: Vec<crds::ClusterScopeRollout>, members: &[String]) -> Vec<Notification> {
        let now = Instant::now();
        let contact = ContactTimes { last_listed: Some(now), last_seen: Some(now) };
        self.set_contact_times(contact);
        for name in members {
            self.add_member(name);
        }
        for rollout in rollouts {
            self.put(HubRollout::new(rollout));
        }
        vec![Notification::Everything]
    }

    /// Inserts a member with a default spec. For tests.
    pub fn add_member(&mut self, name: &str) -> Vec<Notification> {
        self.put(MemberCluster::new(name, crds::MemberClusterSpec::default()))
    }

    /// Inserts or replaces an object. For tests.
    pub fn put(&mut self, object: impl kinds::CachedKind) -> Vec<Notification> {
        kinds::CachedKind::put(self, object)
    }

    /// Replaces all members, as a list of the hub does. For tests.
    pub fn relist_members(&mut self, members: Vec<MemberCluster>) -> Vec<Notification> {
        kinds::CachedKind::replace(self, members);
        vec![Notification::Everything]
    }

    /// Removes a member. For tests.
    pub fn remove_member(&mut self, name: &str) -> Vec<Notification> {
        let uid = self.member(name).and_then(|member| member.metadata.uid.clone());
        let metadata = kube::api::ObjectMeta { name: Some(name.to_owned()), uid, ..Default::default() };
        <MemberCluster as kinds::CachedKind>::remove(self, &metadata)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache_with_contact(listed_at: Instant, at: Instant) -> HubCache {
        let contact = ContactTimes { last_listed: Some(listed_at), last_seen: Some(at) };
        HubCache {
            rollouts_contact: contact,
            members_contact: contact,
            actions_contact: contact,
            templates_contact: contact,
            policies_contact: contact,
            strategies_contact: contact,
            ..HubCache::default()
        }
    }

    #[test]
    fn rule_40_cache_is_stale_after_30_seconds_without_contact() {
        let start = Instant::now();
        let cache = cache_with_contact(start, start);
        assert!(cache.is_fresh(start + Duration::from_secs(29)));
        assert!(!cache.is_fresh(start + Duration::from_secs(30)));
        assert_eq!(cache.fresh_until(), Some(start + Duration::from_secs(30)));
        assert!(!HubCache::default().is_fresh(start), "the hub was never reached");
    }

    #[test]
    fn oldest_deletion_is_evicted_first() {
        let start = Instant::now();
        let mut cache = HubCache::default();
        let uid = |number: usize| format!("{:05}", MAX_DELETIONS - number);
        for number in 0..=MAX_DELETIONS {
            cache.record_deletion(uid(number), start + Duration::from_secs(number as u64));
        }
        assert!(!cache.was_deleted(&uid(0)));
        assert!(
            cache.was_deleted(&uid(1)) && cache.was_deleted(&uid(MAX_DELETIONS)),
            "eviction does not depend on UID order"
        );
    }

    #[test]
    fn rule_38_new_leader_requires_lists_from_its_own_term() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut cache = cache_with_contact(start, at(9));
        cache.begin_term(at(10));
        assert!(!cache.is_fresh(at(10)), "data from before the term may be stale");
        assert_eq!([10, 15].map(|seconds| cache.is_relisting(at(seconds))), [true, false]);
        cache.rollouts_contact.last_listed = Some(at(11));
        cache.members_contact = ContactTimes { last_listed: Some(at(11)), last_seen: Some(at(11)) };
        assert!(!cache.is_fresh(at(11)), "the missing list may contain an abort");
        cache.actions_contact = ContactTimes { last_listed: Some(at(11)), last_seen: Some(at(11)) };
        cache.templates_contact = cache.actions_contact;
        cache.strategies_contact = cache.actions_contact;
        assert!(!cache.is_fresh(at(11)), "the missing list may contain a freeze");
        cache.policies_contact = cache.actions_contact;
        assert!(cache.is_fresh(at(12)) && !cache.is_relisting(at(12)));
    }
}
