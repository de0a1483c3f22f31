//! Tracks member reachability from heartbeats. Heartbeats stay in memory, and only a *change* of reachability is
//! written to the store.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rollout_core::Reachability;
use tokio::time::Instant;

use super::SharedMirror;
use super::bus::{Bus, Notification};
use crate::common::records::ReachabilityRecord;

/// A member is unreachable after this long without a heartbeat (rule 38). This is three heartbeat intervals.
pub(crate) const UNREACHABLE_AFTER: Duration = Duration::from_secs(15);
/// A new leader marks no member unreachable for this long, because agents need time to find it.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(45);

/// Shares the heartbeat times between tasks and notifies them when a member's reachability changes.
pub(crate) struct Liveness {
    heartbeats: Mutex<HeartbeatLog>,
    bus: Bus,
}

impl Liveness {
    pub(super) fn new(bus: Bus) -> Self {
        Self { heartbeats: Mutex::default(), bus }
    }

    pub fn lock(&self) -> MutexGuard<'_, HeartbeatLog> {
        self.heartbeats.lock()
    }

    /// Ends the term as leader. Member reachability comes from the store again.
    pub fn end_term(&self) {
        let mut heartbeats = self.lock();
        heartbeats.end_term();
        self.bus.send(Notification::Everything);
    }

    /// Records heartbeats that other replicas received, given as (member, age in milliseconds).
    pub fn record_remote_heartbeats(&self, ages: impl IntoIterator<Item = (String, u64)>) {
        let mut heartbeats = self.lock();
        let now = Instant::now();
        for (name, age_millis) in ages {
            let at = now.checked_sub(Duration::from_millis(age_millis));
            if at.is_some_and(|at| heartbeats.record_heartbeat(&name, at, now)) {
                self.bus.send(Notification::Member { name });
            }
        }
    }

    /// Records a heartbeat from an agent that is connected to this replica.
    pub fn record_local_heartbeat(&self, member: &str) {
        let mut heartbeats = self.lock();
        if heartbeats.record_local_heartbeat(member, Instant::now()) {
            self.bus.send(Notification::Member { name: member.to_owned() });
        }
    }

    /// Notifies about members that have become unreachable and returns their names.
    pub fn expire_heartbeats(&self, now: Instant) -> Vec<String> {
        let mut heartbeats = self.lock();
        let expired = heartbeats.take_expired(now);
        for name in &expired {
            self.bus.send(Notification::Member { name: name.clone() });
        }
        expired
    }

    /// Returns a member's reachability, from heartbeats on the leader and from the stored record on a follower.
    pub fn reachability(&self, mirror: &SharedMirror, member: &str) -> Reachability {
        // Bind the value first, because a guard in the scrutinee would be held through the arms.
        let observed = self.lock().reachability(member, Instant::now());
        let stored = || mirror.read().member(member).and_then(|member| member.reachability.clone());
        observed.unwrap_or_else(|| match stored() {
            Some(ReachabilityRecord { reachable: true, .. }) => Reachability::Reachable,
            Some(ReachabilityRecord { reachable: false, .. }) => Reachability::Unreachable,
            None => Reachability::Unknown,
        })
    }
}

/// The time of each member's last heartbeat.
#[derive(Debug, Default)]
pub(crate) struct HeartbeatLog {
    /// The time at which this replica became the leader.
    leading_since: Option<Instant>,
    members: HashMap<String, LastHeartbeat>,
    /// No heartbeat expires before this time. In a healthy fleet it is about 10s after the last scan.
    next_expiry: Option<Instant>,
}

/// A member's last heartbeat. Every member changes every 5s, so scanning flags is cheaper than maintaining indexes.
#[derive(Debug)]
struct LastHeartbeat {
    at: Instant,
    /// Whether [`HeartbeatLog::take_expired`] has returned this heartbeat.
    is_expired: bool,
    /// Whether a local heartbeat has not been forwarded to the leader yet.
    is_unforwarded: bool,
}

impl HeartbeatLog {
    /// Starts a term as leader. Earlier heartbeats still count, and the grace period begins.
    pub fn begin_term(&mut self, now: Instant) {
        self.leading_since = Some(now);
    }

    /// Ends the term.
    pub fn end_term(&mut self) {
        self.leading_since = None;
    }

    /// Records a heartbeat, possibly forwarded by another replica. A heartbeat older than the latest is ignored.
    /// Returns true if the member became reachable.
    pub fn record_heartbeat(&mut self, member: &str, at: Instant, now: Instant) -> bool {
        let new = LastHeartbeat { at, is_expired: false, is_unforwarded: false };
        let before = match self.members.get_mut(member) {
            Some(last) if last.at >= at => return false,
            Some(last) => Some(std::mem::replace(last, LastHeartbeat { is_unforwarded: last.is_unforwarded, ..new })),
            None => self.members.insert(member.to_owned(), new),
        };
        self.next_expiry = self.next_expiry.into_iter().chain([at + UNREACHABLE_AFTER]).min();
        let is_expired = |last_seen| now.duration_since(last_seen) >= UNREACHABLE_AFTER;
        before.is_none_or(|before| is_expired(before.at)) && !is_expired(at)
    }

    /// Like [`Self::record_heartbeat`], for an agent that is connected to this replica.
    pub fn record_local_heartbeat(&mut self, member: &str, now: Instant) -> bool {
        let became_reachable = self.record_heartbeat(member, now, now);
        if let Some(last) = self.members.get_mut(member) {
            last.is_unforwarded = true;
        }
        became_reachable
    }

    /// Returns (member, heartbeat age) for each member with a local heartbeat since the last call.
    pub fn take_unforwarded(&mut self, now: Instant) -> Vec<(String, Duration)> {
        let unforwarded = self.members.iter_mut().filter_map(|(member, last)| {
            std::mem::take(&mut last.is_unforwarded).then(|| (member.clone(), now.saturating_duration_since(last.at)))
        });
        unforwarded.collect()
    }

    /// Returns the time since a member's last heartbeat.
    pub fn heartbeat_age(&self, member: &str, now: Instant) -> Option<Duration> {
        self.members.get(member).map(|last| now.saturating_duration_since(last.at))
    }

    /// Returns the time since each member's last heartbeat.
    pub fn heartbeat_ages(&self, now: Instant) -> impl Iterator<Item = (&String, Duration)> {
        self.members.iter().map(move |(member, last)| (member, now.saturating_duration_since(last.at)))
    }

    /// Returns the members that became unreachable since the last call.
    pub fn take_expired(&mut self, now: Instant) -> Vec<String> {
        let mut expired = Vec::new();
        if self.next_expiry.take_if(|at| *at <= now).is_none() {
            return expired;
        }
        for (member, last) in self.members.iter_mut().filter(|(_, last)| !last.is_expired) {
            let expiry = last.at + UNREACHABLE_AFTER;
            last.is_expired = expiry <= now;
            if last.is_expired {
                expired.push(member.clone());
            } else {
                self.next_expiry = self.next_expiry.into_iter().chain([expiry]).min();
            }
        }
        expired
    }

    /// Returns a member's reachability, or `None` if this replica is not the leader.
    pub fn reachability(&self, member: &str, now: Instant) -> Option<Reachability> {
        let since = self.leading_since?;
        let is_recent = self.heartbeat_age(member, now).is_some_and(|age| age < UNREACHABLE_AFTER);
        Some(match is_recent {
            true => Reachability::Reachable,
            false if now.duration_since(since) < GRACE_PERIOD => Reachability::Unknown,
            false => Reachability::Unreachable,
        })
    }

    /// Returns the end of this term's grace period.
    pub fn grace_until(&self) -> Option<Instant> {
        self.leading_since.map(|since| since + GRACE_PERIOD)
    }

    /// Removes a member that is no longer on the hub.
    pub fn remove(&mut self, member: &str) {
        self.members.remove(member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_38_new_leader_has_45_second_grace_period() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut heartbeats = HeartbeatLog::default();
        assert_eq!(heartbeats.reachability("m", start), None, "only the leader determines reachability");
        heartbeats.begin_term(start);
        assert_eq!(heartbeats.reachability("m", at(44)), Some(Reachability::Unknown));
        assert_eq!(heartbeats.reachability("m", at(45)), Some(Reachability::Unreachable));
        heartbeats.record_heartbeat("m", at(46), at(46));
        assert_eq!(heartbeats.reachability("m", at(60)), Some(Reachability::Reachable));
        assert_eq!(heartbeats.reachability("m", at(61)), Some(Reachability::Unreachable));
    }

    #[test]
    fn only_first_heartbeat_after_timeout_is_a_change() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut heartbeats = HeartbeatLog::default();
        assert!(heartbeats.record_heartbeat("m", at(1), at(1)));
        assert!(!heartbeats.record_heartbeat("m", at(6), at(6)));
        assert!(!heartbeats.record_heartbeat("m", at(3), at(7)), "an older heartbeat is ignored");
        assert!(heartbeats.take_expired(at(20)).is_empty());
        assert_eq!(heartbeats.take_expired(at(21)), ["m"]);
        assert!(
            !heartbeats.record_heartbeat("m", at(7), at(29)),
            "a late forwarded heartbeat leaves the member unreachable"
        );
        assert!(heartbeats.record_heartbeat("m", at(30), at(30)));
    }

    #[test]
    fn heartbeat_is_forwarded_once() {
        let start = Instant::now();
        let mut heartbeats = HeartbeatLog::default();
        heartbeats.record_local_heartbeat("m", start);
        assert_eq!(
            heartbeats.take_unforwarded(start + Duration::from_secs(1)),
            [("m".to_owned(), Duration::from_secs(1))]
        );
        assert!(heartbeats.take_unforwarded(start).is_empty());
    }
}
