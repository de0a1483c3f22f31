//! Keeps a finalizer on a `MemberCluster` during a run, so that its deletion first rolls the cluster back (rule 36).
//!
//! Outside of runs, a member has no finalizer. Its deletion then revokes its certificate at once, and needs no controller.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::{FINALIZER, MemberCluster};
use kube::ResourceExt as _;
use rollout_core::{Reachability, Run, TimeDelta, Timestamp};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::cache::Caches;
use crate::cache::bus::{DirtySet, Notification};
use crate::cache::enrollment::is_leaving;
use crate::cache::member_facts::has_left;
use crate::cache::mirror::Mirror;
use crate::common::clock;

/// The longest delay of a deletion. The agent is trusted until then, and neither it nor a rollout may prolong that.
const MAX_DELAY: TimeDelta = TimeDelta::from_secs(300);
/// The interval at which the members that are being deleted are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns whether a notification can affect the status or the finalizer of a member.
pub(super) fn affects_member_objects(notification: &Notification) -> bool {
    notification.affects_members()
        || matches!(notification, Notification::Rollout { .. } | Notification::Assignment { .. })
}

/// Finds the members whose finalizer may have to change. A report costs no work per member.
#[derive(Default)]
pub(super) struct FinalizerTracker {
    /// The UIDs of the rollouts that were last seen with an unfinished run.
    running: BTreeSet<String>,
    /// The members that are being deleted and still have the finalizer.
    leaving: BTreeSet<String>,
    poll_at: Option<Instant>,
}

impl FinalizerTracker {
    /// Returns the time at which [`Self::add_affected`] must be called again.
    pub fn next_poll(&self) -> Option<Instant> {
        self.poll_at
    }

    /// Adds the members that `dirty` affects to those that are published anyway.
    pub fn add_affected(&mut self, caches: &Caches, dirty: &DirtySet, members: &mut BTreeSet<String>, now: Instant) {
        members.extend(dirty.assignments.iter().map(|(member, _)| member.clone()));
        let hub = caches.hub.read();
        let mirror = caches.mirror.read();
        let all = dirty.everything.then(|| mirror.rollout_uids()).into_iter().flatten();
        for uid in dirty.rollouts.iter().chain(all) {
            let state = mirror.rollout(uid).map(|stored| &stored.state);
            let is_running = state.is_some_and(|state| !state.runs.iter().all(Run::is_finished));
            let has_changed = if is_running { self.running.insert(uid.clone()) } else { self.running.remove(uid) };
            if let Some(state) = state.filter(|_| has_changed) {
                members.extend(state.members.keys().map(ToString::to_string));
            }
        }
        let is_leaving = |name: &String| hub.member(name).is_some_and(|member| is_leaving(member));
        self.leaving.retain(is_leaving);
        self.leaving.extend(members.iter().filter(|name| is_leaving(name)).cloned());
        if self.poll_at.is_none_or(|at| at <= now) {
            members.extend(self.leaving.iter().cloned());
            self.poll_at = (!self.leaving.is_empty()).then_some(now + POLL_INTERVAL);
        }
    }
}

/// Returns the merge patch of a member's metadata that adds or removes the finalizer, if one is due.
pub(super) fn find_patch(caches: &Caches, name: &str) -> Option<Value> {
    let member = caches.hub.read().member(name).cloned()?;
    let has_finalizer = member.finalizers().iter().any(|one| one == FINALIZER);
    let is_needed = match &member.metadata.deletion_timestamp {
        Some(since) => clock::now() < Timestamp::from_time(since) + MAX_DELAY && awaits_release(caches, &member),
        None => is_in_run(&caches.mirror.read(), name),
    };
    if is_needed == has_finalizer {
        return None;
    }
    let others = member.finalizers().iter().map(String::as_str).filter(|one| *one != FINALIZER);
    let finalizers: Vec<&str> = others.chain(is_needed.then_some(FINALIZER)).collect();
    Some(json!({"resourceVersion": member.resource_version(), "finalizers": finalizers}))
}

/// Returns whether a rollout would have to roll the member back or withdraw from it, if it were deleted now.
fn is_in_run(mirror: &Mirror, name: &str) -> bool {
    let mut rollouts = mirror.assignments_of(name).filter_map(|(_, spec)| mirror.rollout(&spec.rollout.uid));
    rollouts.any(|stored| stored.state.needs_agent(&name.into()))
}

/// Returns whether a member that is being deleted has assignments, and an agent that may still carry them out.
fn awaits_release(caches: &Caches, member: &MemberCluster) -> bool {
    if has_left(member, &caches.hub.read()) || caches.facts_of(member).reachable == Reachability::Unreachable {
        return false;
    }
    caches.mirror.read().assignments_of(&member.name_any()).next().is_some()
}
