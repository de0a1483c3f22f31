//! Monitors member reachability on the leader, sends notifications when it changes and writes it to the store.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rollout_core::{Reachability, TimeDelta};
use store::{MAX_OPERATIONS, Op, Store, TermFence};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cache::bus::{Bus, Notification};
use crate::cache::liveness::UNREACHABLE_AFTER;
use crate::cache::{Caches, Liveness, SharedHub, SharedMirror};
use crate::common::records::{ReachabilityRecord, put};
use crate::common::{clock, keys};

/// Interval of the heartbeat timeout check, and so the maximum detection delay.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Retry delay after a failed write.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Number of store keys per member.
const KEYS_PER_MEMBER: usize = 5;

/// Compares heartbeats with the members on the hub and their records in the store.
pub(crate) struct ReachabilityMonitor {
    hub: Arc<SharedHub>,
    mirror: Arc<SharedMirror>,
    liveness: Arc<Liveness>,
    bus: Bus,
}

impl ReachabilityMonitor {
    pub fn new(Caches { hub, mirror, liveness, bus, .. }: &Caches) -> Self {
        Self { hub: Arc::clone(hub), mirror: Arc::clone(mirror), liveness: Arc::clone(liveness), bus: bus.clone() }
    }

    /// Monitors reachability while this replica is the leader.
    pub async fn run(self, store: Store, term_fence: TermFence, stop: CancellationToken) {
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.detect_timeouts() => {}
            () = self.persist_reachability(&store, term_fence) => {}
        }
    }

    /// Sends a notification when a heartbeat times out or the grace period ends. It never waits for the store, because
    /// decisions depend on these notifications.
    async fn detect_timeouts(&self) {
        let mut grace_until = self.liveness.lock().grace_until();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let now = Instant::now();
            for member in self.liveness.expire_heartbeats(now) {
                tracing::warn!(member, "member is unreachable: heartbeat timed out");
            }
            if grace_until.take_if(|until| *until <= now).is_some() {
                // Members without a heartbeat in this term change from unknown to unreachable.
                self.bus.send(Notification::Everything);
            }
        }
    }

    /// Writes reachability changes to the store.
    async fn persist_reachability(&self, store: &Store, term_fence: TermFence) {
        let mut changes = self.bus.subscribe(Notification::affects_members);
        let mut unwritten = BTreeSet::new();
        loop {
            let dirty =
                if unwritten.is_empty() { changes.next(Duration::ZERO, None).await } else { changes.take_dirty() };
            // The first hub list triggers a full resync.
            if !self.hub.read().is_complete() {
                continue;
            }
            unwritten.extend(dirty.members);
            if dirty.everything {
                unwritten.extend(self.hub.read().members().map(|(name, _)| name.clone()));
                unwritten.extend(self.mirror.read().member_names().cloned());
            }
            let (names, operations) = self.take_batch(&mut unwritten);
            if !operations.is_empty()
                && let Err(error) = store.txn(Some(term_fence), Vec::new(), operations).await
            {
                tracing::warn!(%error, "failed to write member reachability; retrying");
                unwritten.extend(names);
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Takes members from `unwritten` until their operations fill one transaction, and returns their names and the
    /// operations. Members with an up-to-date record add no operations.
    fn take_batch(&self, unwritten: &mut BTreeSet<String>) -> (Vec<String>, Vec<Op>) {
        let mut names = Vec::new();
        let mut batch = Vec::new();
        while batch.len() + KEYS_PER_MEMBER <= MAX_OPERATIONS
            && let Some(name) = unwritten.pop_first()
        {
            batch.extend(self.member_ops(&name));
            names.push(name);
        }
        (names, batch)
    }

    fn member_ops(&self, name: &str) -> Vec<Op> {
        if self.hub.read().member(name).is_none() {
            // Keep the records while heartbeats arrive, because the MemberCluster may be (re)created and agents register
            // only once. The heartbeat timeout triggers this check again.
            if self.liveness.lock().heartbeat_age(name, Instant::now()).is_some_and(|age| age < UNREACHABLE_AFTER) {
                // Deleting the MemberCluster discards the record that the member holds an assignment that the store
                // never issued.
                let ahead = self.mirror.read().is_ahead(name).then(|| Op::Delete { key: keys::ahead(name) });
                return ahead.into_iter().collect();
            }
            let is_stored = self.mirror.read().member(name).is_some();
            self.liveness.lock().remove(name);
            let keys: [String; KEYS_PER_MEMBER] = [
                keys::info(name),
                keys::problem(name),
                keys::reachability(name),
                keys::upload_complete(name),
                keys::ahead(name),
            ];
            let deletes = keys.map(|key| Op::Delete { key });
            return if is_stored { deletes.into() } else { Vec::new() };
        }
        let reachable = match self.liveness.reachability(&self.mirror, name) {
            Reachability::Unknown => return Vec::new(),
            Reachability::Reachable => true,
            Reachability::Unreachable => false,
        };
        let stored_reachable = self
            .mirror
            .read()
            .member(name)
            .and_then(|member| member.reachability.as_ref().map(|record| record.reachable));
        if stored_reachable == Some(reachable) {
            return Vec::new();
        }
        let now = clock::now();
        let age = self.liveness.lock().heartbeat_age(name, Instant::now());
        let last_seen = age.map(|age| now - TimeDelta::from_duration(age));
        put(keys::reachability(name), &ReachabilityRecord { reachable, since: now, last_seen }).into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::environment::{caches, commit, member_names};

    /// Writes all pending changes and returns the number of operations in each transaction.
    fn write_all(caches: &Caches, members: &[String]) -> Vec<usize> {
        let mut unwritten = members.iter().cloned().collect::<BTreeSet<_>>();
        let mut sizes = Vec::new();
        while !unwritten.is_empty() {
            let (_, operations) = ReachabilityMonitor::new(caches).take_batch(&mut unwritten);
            sizes.push(operations.len());
            commit(caches, operations);
        }
        sizes
    }

    #[test]
    fn up_to_date_members_do_not_fill_batches() {
        let members = member_names(201);
        let caches = caches(&members);
        caches.begin_term();
        members[..200].iter().for_each(|member| caches.liveness.record_local_heartbeat(member));
        assert_eq!(write_all(&caches, &members), [116, 84]);
        caches.liveness.record_local_heartbeat(&members[200]);
        assert_eq!(write_all(&caches, &members), [1]);
    }

    #[test]
    fn deleted_member_records_remain_while_heartbeats_arrive() {
        let members = member_names(1);
        let caches = caches(&members);
        let member = members[0].as_str();
        caches.begin_term();
        caches.liveness.record_local_heartbeat(member);
        write_all(&caches, &members);
        caches.hub.update(|hub| hub.remove_member(member));
        assert_eq!(write_all(&caches, &members), [0]);
        caches.liveness.lock().remove(member);
        assert_eq!(write_all(&caches, &members), [KEYS_PER_MEMBER]);
        assert_eq!(caches.mirror.read().member(member), None);
    }
}

#[cfg(test)]
#[path = "reachability_test.rs"]
mod reachability_test;
