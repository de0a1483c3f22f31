//! Computes member facts: the [`MemberInfo`] of each member (labels, cordon, reachability, agent API level) that
//! decisions need. They combine the hub cache, the store mirror and liveness. The facts are cached and only recomputed
//! for changed members, so the cost of one change does not depend on the fleet size.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::{CONNECTED_CONDITION, ConnectionType, MAX_PROBLEM_MESSAGE_CHARS, MemberCluster};
use kube::ResourceExt as _;
use rollout_core::{MemberInfo, MemberMap, MemberName, Reachability};
use tokio::time::Instant;

use super::Caches;
use super::enrollment::is_leaving;
use super::hub::HubCache;
use super::hub::annotations::variable_annotations;
use crate::cache::binding::BindingState;
use crate::cache::bus::{Bus, Notification, Subscription};
use crate::cache::mirror::StoredMember;

/// Interval of the full resync, regardless of notifications.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

/// The cached facts and the notifications since they were computed.
pub(super) struct FactsCache {
    facts: MemberMap<MemberInfo>,
    changes: Subscription,
    resync_at: Instant,
}

impl FactsCache {
    pub(super) fn new(bus: &Bus) -> Self {
        Self {
            facts: MemberMap::new(),
            changes: bus.subscribe(Notification::affects_members),
            resync_at: Instant::now(),
        }
    }
}

/// Returns the reason and the message of the error that blocks a member. The remote agent's connection error comes
/// first, because a remote agent that cannot connect does not update the stored problem.
pub(crate) fn blocking_problem(member: &MemberCluster, stored: Option<&StoredMember>) -> Option<(String, String)> {
    let is_agentless = member.spec.connection.connection_type == ConnectionType::Kubeconfig;
    let mut conditions = member.status.iter().flat_map(|status| &status.conditions);
    match conditions.find(|condition| condition.type_ == CONNECTED_CONDITION && condition.status == "False") {
        Some(failed) if is_agentless => {
            Some((failed.reason.clone(), crds::truncate_middle(&failed.message, MAX_PROBLEM_MESSAGE_CHARS)))
        }
        _ => stored?.problem.as_ref().map(|problem| (format!("{:?}", problem.reason), problem.message.clone())),
    }
}

/// Returns whether a member is being deleted, and nothing is rolled back or withdrawn first.
pub(crate) fn has_left(member: &MemberCluster, hub: &HubCache) -> bool {
    let is_orphaned = member.metadata.uid.as_ref().is_some_and(|uid| hub.is_orphaned(uid));
    member.metadata.deletion_timestamp.is_some() && (is_orphaned || !is_leaving(member))
}

impl Caches {
    /// Returns the facts of every member. While nothing changes, the same shared map is returned, which makes
    /// comparisons free.
    pub fn member_facts(&self) -> MemberMap<MemberInfo> {
        let mut cache = self.facts.lock();
        // Lock the hub before reading notifications, so that the facts reflect a relist either fully or not at all.
        let hub = self.hub.read();
        let dirty = cache.changes.take_dirty();
        let now = Instant::now();
        let mut names: BTreeSet<MemberName> = dirty.members.into_iter().map(MemberName::from).collect();
        if dirty.everything || cache.resync_at <= now {
            cache.resync_at = now + RESYNC_INTERVAL;
            names.extend(hub.members().map(|(name, _)| name.into()).chain(cache.facts.keys().cloned()));
        }
        for name in names {
            let is_ignored =
                matches!(BindingState::of(&self.mirror.read().bindings, &name), BindingState::Ignored { .. });
            let member = hub.member(&name).filter(|member| !is_ignored && !has_left(member, &hub));
            let facts = member.map(|member| self.facts_of(member));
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

    /// Computes the facts of one member. The object does not have to be on the hub, because a plan may supply its own
    /// members.
    pub fn facts_of(&self, member: &MemberCluster) -> MemberInfo {
        let name = &member.name_any();
        let labels = member.metadata.labels.clone().unwrap_or_default();
        let (uploaded, is_ahead, api_level) = {
            let mirror = self.mirror.read();
            let info = mirror.member(name).and_then(|member| member.info.as_ref());
            let api_level = info.map_or(crds::FIRST_API_LEVEL, |info| info.api_level);
            (mirror.has_uploaded(name), mirror.is_ahead(name), api_level)
        };
        let (binding, mismatch) = {
            let bindings = &self.mirror.read().bindings;
            let binding = bindings.record(name).map(|record| record.binding.clone()).unwrap_or_default();
            (binding, BindingState::of(bindings, name).check_may_act(name).err())
        };
        // A member is ahead if it holds an assignment that the store never issued. Its real assignments are then
        // unknown and its reports are unusable, so treat it as unreachable and defer new assignments.
        let reachable = if is_ahead || mismatch.is_some() {
            Reachability::Unreachable
        } else {
            self.liveness.reachability(&self.mirror, name)
        };
        let problem = blocking_problem(member, self.mirror.read().member(name)).map(|(_, message)| message);
        MemberInfo {
            labels,
            annotations: variable_annotations(member.annotations()),
            problem,
            binding,
            mismatch,
            reachable,
            cordoned: member.spec.cordoned,
            is_leaving: is_leaving(member),
            uploaded: uploaded && !is_ahead,
            api_level,
        }
    }
}
