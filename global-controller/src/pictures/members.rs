//! The facts about members that decisions need, from all three pictures. They are kept, and computed again only for the
//! members that the bus names: one member's news costs as much in a fleet of ten thousand as in one of ten.

use std::time::Duration;

use crds::MemberCluster;
use kube::ResourceExt as _;
use rollout_core::{Map, MemberFacts, Reachability};
use tokio::time::Instant;

use super::{Pictures, lock};
use crate::bus::{Bus, Subscription};
use crate::records::ReachRecord;

/// The time after which all members are looked at, whatever the bus has said.
const RESYNC_EVERY: Duration = Duration::from_secs(30);

/// The facts as of the latest look, and the notices since.
pub(super) struct FactsCache {
    facts: Map<MemberFacts>,
    changes: Subscription,
    resync_at: Instant,
}

impl FactsCache {
    pub(super) fn new(bus: &Bus) -> Self {
        Self { facts: Map::new(), changes: bus.subscribe(), resync_at: Instant::now() }
    }
}

impl Pictures {
    /// The facts about every member of the hub. While none changes it is the very same map, which is compared at no cost.
    pub fn member_facts(&self) -> Map<MemberFacts> {
        let mut cache = lock(&self.facts);
        // Before the notices are read: a new list of the hub is then in the facts as a whole, or not at all.
        let hub = self.hub();
        let (dirty, now) = (cache.changes.take_dirty(), Instant::now());
        let mut names = dirty.members;
        if dirty.everything || cache.resync_at <= now {
            cache.resync_at = now + RESYNC_EVERY;
            names.extend(hub.members().map(|(name, _)| name).chain(cache.facts.keys()).cloned());
        }
        for name in names {
            let facts = hub.member(&name).map(|member| self.facts_of(member));
            if facts.as_ref() == cache.facts.get(&name) {
                continue;
            }
            match facts {
                Some(facts) => cache.facts.insert(name, facts),
                None => drop(cache.facts.remove(&name)),
            }
        }
        cache.facts.clone()
    }

    /// The facts that are known of one member. The object need not be the hub's: a plan may come with members of its
    /// own.
    pub fn facts_of(&self, member: &MemberCluster) -> MemberFacts {
        let name = &member.name_any();
        let labels = member.metadata.labels.clone().unwrap_or_default();
        let (uploaded, ahead, api_level) = {
            let mirror = self.mirror();
            let info = mirror.member(name).and_then(|member| member.info.as_ref());
            let api_level = info.map_or(crds::FIRST_API_LEVEL, |info| info.api_level);
            (mirror.is_uploaded(name), mirror.is_ahead(name), api_level)
        };
        // What it was told nobody knows, and what it says can't be used: it is owed what comes, as if it were silent.
        let reachable = if ahead { Reachability::Unreachable } else { self.reachability(name) };
        MemberFacts { labels, reachable, cordoned: member.spec.cordoned, uploaded: uploaded && !ahead, api_level }
    }

    /// The state of the connection to a member: by this replica's own ears while it leads, else by what the leader
    /// wrote down.
    pub fn reachability(&self, member: &str) -> Reachability {
        // Bound first: a guard in the scrutinee would be held through the arms.
        let judged = self.presence().reachability(member, Instant::now());
        let reach = || self.mirror().member(member).and_then(|member| member.reach.clone());
        judged.unwrap_or_else(|| match reach() {
            Some(ReachRecord { reachable: true, .. }) => Reachability::Reachable,
            Some(ReachRecord { reachable: false, .. }) => Reachability::Unreachable,
            None => Reachability::Unknown,
        })
    }
}
