//! The hub's objects, in memory: every `ClusterScopeRollout`, `MemberCluster` and `RolloutAction`.

pub(crate) mod actions;
mod cached;
mod item;
mod rollout;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crds::MemberCluster;
use tokio::time::Instant;

#[cfg(test)]
use crate::bus::Notice;
use actions::Actions;

pub(crate) use item::Item;
pub(crate) use rollout::HubRollout;
pub(crate) use watch::run as follow;

/// A hub that was not heard for this long may have news that would forbid the next step (rule 40).
const FRESH_FOR: Duration = Duration::from_secs(30);
/// Uids that are kept of rollouts whose end was watched: far more than go before the leader has looked at them.
const MAX_ENDED: usize = 1024;

/// The hub's objects.
#[derive(Debug, Default)]
pub(crate) struct HubCache {
    rollouts: BTreeMap<String, Arc<HubRollout>>,
    members: BTreeMap<String, Arc<MemberCluster>>,
    /// Names of rollouts, by uid.
    names: BTreeMap<String, String>,
    /// Uids of rollouts whose end was watched, the finalizer's included, and when that was.
    ended: BTreeMap<String, Instant>,
    actions: Actions,
    rollouts_heard: ContactTimes,
    members_heard: ContactTimes,
    actions_heard: ContactTimes,
    /// The time at which this replica last began to lead.
    term_began: Option<Instant>,
}

/// The times at which the hub's objects of one kind were heard of.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ContactTimes {
    /// The time at which the kind was last listed.
    listed: Option<Instant>,
    /// The time at which the kind's list or watch last gave any sign of life.
    at: Option<Instant>,
}

impl HubCache {
    fn heard(&self) -> [ContactTimes; 3] {
        [self.rollouts_heard, self.members_heard, self.actions_heard]
    }

    /// True if all lists were read completely at least once.
    pub fn is_complete(&self) -> bool {
        self.heard().iter().all(|heard| heard.listed.is_some())
    }

    /// True if all watches were heard lately, and all lists read since this replica began to lead.
    pub fn is_fresh(&self, now: Instant) -> bool {
        self.heard().iter().all(|heard| {
            heard.at.is_some_and(|at| now.duration_since(at) < FRESH_FOR)
                && self.term_began.is_none_or(|began| heard.listed.is_some_and(|listed| listed >= began))
        })
    }

    /// The time at which the cache stops being fresh unless something is heard.
    pub fn fresh_until(&self) -> Option<Instant> {
        let oldest: Option<Vec<Instant>> = self.heard().iter().map(|heard| heard.at).collect();
        Some(oldest?.into_iter().min()? + FRESH_FOR)
    }

    pub fn begin_term(&mut self, now: Instant) {
        self.term_began = Some(now);
    }

    pub fn rollouts(&self) -> impl Iterator<Item = (&String, &Arc<HubRollout>)> {
        self.rollouts.iter()
    }

    pub fn rollout_by_uid(&self, uid: &str) -> Option<&Arc<HubRollout>> {
        self.rollouts.get(self.names.get(uid)?)
    }

    /// The rollout of this name.
    pub fn rollout(&self, name: &str) -> Option<&Arc<HubRollout>> {
        self.rollouts.get(name)
    }

    /// True if the end of this rollout was watched. One that is just not there any more may be missing in an old
    /// backup.
    pub fn has_ended(&self, uid: &str) -> bool {
        self.ended.contains_key(uid)
    }

    /// Notes that the end of this rollout was watched. The longest gone is forgotten for it, if there are many.
    fn note_end(&mut self, uid: String, now: Instant) {
        self.ended.insert(uid, now);
        if self.ended.len() > MAX_ENDED {
            let longest = self.ended.iter().min_by_key(|(_, at)| **at).map(|(uid, _)| uid.clone());
            longest.and_then(|uid| self.ended.remove(&uid));
        }
    }

    /// Uids of all rollouts.
    pub fn uids(&self) -> impl Iterator<Item = &String> {
        self.names.keys()
    }

    /// The actions of people on runs.
    pub fn actions(&self) -> &Actions {
        &self.actions
    }

    pub fn members(&self) -> impl Iterator<Item = (&String, &Arc<MemberCluster>)> {
        self.members.iter()
    }

    pub fn member(&self, name: &str) -> Option<&Arc<MemberCluster>> {
        self.members.get(name)
    }
}

#[cfg(test)]
impl HubCache {
    /// A test's cache: as it is when all lists were just read, with these rollouts in the place of others of their
    /// names.
    pub fn fill(&mut self, rollouts: Vec<crds::ClusterScopeRollout>, members: &[String]) -> Vec<Notice> {
        let now = Instant::now();
        let heard = ContactTimes { listed: Some(now), at: Some(now) };
        (self.rollouts_heard, self.members_heard, self.actions_heard) = (heard, heard, heard);
        for name in members {
            self.add_member(name);
        }
        for rollout in rollouts {
            self.put(HubRollout::new(rollout));
        }
        vec![Notice::Everything]
    }

    /// A test's member that has nothing but its name.
    pub fn add_member(&mut self, name: &str) -> Vec<Notice> {
        self.put(MemberCluster::new(name, crds::MemberClusterSpec::default()))
    }

    /// A test's object, in the place of another of its name.
    pub fn put(&mut self, object: impl cached::Cached) -> Vec<Notice> {
        cached::Cached::put(self, object)
    }

    /// Takes a test's member away.
    pub fn remove_member(&mut self, name: &str) -> Vec<Notice> {
        let gone = kube::api::ObjectMeta { name: Some(name.to_owned()), ..Default::default() };
        <MemberCluster as cached::Cached>::remove(self, &gone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heard_at(listed: Instant, at: Instant) -> HubCache {
        let heard = ContactTimes { listed: Some(listed), at: Some(at) };
        HubCache { rollouts_heard: heard, members_heard: heard, actions_heard: heard, ..HubCache::default() }
    }

    #[test]
    fn semantics_40_a_hub_that_was_not_heard_for_30_seconds_is_not_fresh() {
        let start = Instant::now();
        let cache = heard_at(start, start);
        assert!(cache.is_fresh(start + Duration::from_secs(29)));
        assert!(!cache.is_fresh(start + Duration::from_secs(30)));
        assert_eq!(cache.fresh_until(), Some(start + Duration::from_secs(30)));
        assert!(!HubCache::default().is_fresh(start), "never heard");
    }

    #[test]
    fn of_many_rollouts_that_went_the_longest_gone_is_forgotten() {
        let start = Instant::now();
        let mut cache = HubCache::default();
        let uid = |number: usize| format!("{:05}", MAX_ENDED - number);
        for number in 0..=MAX_ENDED {
            cache.note_end(uid(number), start + Duration::from_secs(number as u64));
        }
        assert!(!cache.has_ended(&uid(0)));
        assert!(cache.has_ended(&uid(1)) && cache.has_ended(&uid(MAX_ENDED)), "whatever their uids");
    }

    #[test]
    fn semantics_38_a_new_leader_goes_by_lists_of_its_own_term_only() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut cache = heard_at(start, at(9));
        cache.begin_term(at(10));
        assert!(!cache.is_fresh(at(10)), "what the watch said before may be old news");
        cache.rollouts_heard.listed = Some(at(11));
        cache.members_heard = ContactTimes { listed: Some(at(11)), at: Some(at(11)) };
        assert!(!cache.is_fresh(at(11)), "an abort may be on the list that is missing");
        cache.actions_heard = ContactTimes { listed: Some(at(11)), at: Some(at(11)) };
        assert!(cache.is_fresh(at(12)));
    }
}
