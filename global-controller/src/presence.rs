//! The presence of members: who is heard. Heartbeats live in memory and cost no write; only a *change* of reachability
//! is written down.

mod forward;
mod judge;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rollout_core::Reachability;
use tokio::time::Instant;

pub(crate) use forward::{Ages, MAX_HEARTBEATS, run as forward};
pub(crate) use judge::run as judge;

/// A member is silent after this long without a heartbeat (rule 38); three heartbeats fit.
pub(crate) const SILENT_AFTER: Duration = Duration::from_secs(15);
/// A new leader calls nobody silent before this much of its term: agents have to find it first.
const GRACE: Duration = Duration::from_secs(45);

/// The times at which the members were last heard.
#[derive(Debug, Default)]
pub(crate) struct Presence {
    /// The time since which this replica leads.
    leading_since: Option<Instant>,
    heard: BTreeMap<String, Instant>,
    /// Members that are not silent, as (when it turns silent, member).
    expiry: BTreeSet<(Instant, String)>,
    /// Members heard since they were last forwarded to the leader.
    fresh: BTreeSet<String>,
    /// Members heard, by whichever replica, since pages were last told.
    untold: BTreeSet<String>,
}

impl Presence {
    /// Notes that this replica leads from now on: what it heard of before counts, and nobody is silent yet.
    pub fn begin_term(&mut self, now: Instant) {
        self.leading_since = Some(now);
    }

    /// Notes that this replica leads no longer.
    pub fn end_term(&mut self) {
        self.leading_since = None;
    }

    /// Notes a heartbeat, perhaps brought by another replica; an older one than known says nothing. True if the member
    /// was silent before, or never heard, and is not silent now.
    pub fn hear(&mut self, member: &str, at: Instant, now: Instant) -> bool {
        let before = self.heard.get(member).copied();
        if before.is_some_and(|before| before >= at) {
            return false;
        }
        if let Some(before) = before {
            self.expiry.remove(&(before + SILENT_AFTER, member.to_owned()));
        }
        self.heard.insert(member.to_owned(), at);
        self.untold.insert(member.to_owned());
        self.expiry.insert((at + SILENT_AFTER, member.to_owned()));
        let is_silent = |heard| now.duration_since(heard) >= SILENT_AFTER;
        before.is_none_or(is_silent) && !is_silent(at)
    }

    /// Notes a heartbeat as [`Self::hear`] does, from an agent that speaks to this replica.
    pub fn hear_here(&mut self, member: &str, now: Instant) -> bool {
        self.fresh.insert(member.to_owned());
        self.hear(member, now, now)
    }

    /// Members heard since the last call, and how long ago.
    pub fn take_fresh(&mut self, now: Instant) -> Vec<(String, Duration)> {
        let fresh = std::mem::take(&mut self.fresh);
        self.with_ages(fresh, now).collect()
    }

    /// Members heard since pages were last told, and how long ago. Another replica may have heard them a while before it
    /// was known here.
    pub fn take_untold(&mut self, now: Instant) -> Vec<(String, Duration)> {
        let untold = std::mem::take(&mut self.untold);
        self.with_ages(untold, now).collect()
    }

    fn with_ages(&self, members: BTreeSet<String>, now: Instant) -> impl Iterator<Item = (String, Duration)> {
        members.into_iter().filter_map(move |member| self.age(&member, now).map(|age| (member, age)))
    }

    /// The time since a member was last heard.
    pub fn age(&self, member: &str, now: Instant) -> Option<Duration> {
        self.heard.get(member).map(|heard| now.saturating_duration_since(*heard))
    }

    /// The time since each member was last heard.
    pub fn ages(&self, now: Instant) -> impl Iterator<Item = (&String, Duration)> {
        self.heard.iter().map(move |(member, heard)| (member, now.saturating_duration_since(*heard)))
    }

    /// Members that have turned silent since the last call.
    pub fn take_expired(&mut self, now: Instant) -> Vec<String> {
        let mut expired = Vec::new();
        while self.expiry.first().is_some_and(|(at, _)| *at <= now) {
            expired.extend(self.expiry.pop_first().map(|(_, member)| member));
        }
        expired
    }

    /// The state of the connection to a member, by this replica's judgement; `None` when it doesn't lead.
    pub fn reachability(&self, member: &str, now: Instant) -> Option<Reachability> {
        let since = self.leading_since?;
        let heard = self.age(member, now).is_some_and(|age| age < SILENT_AFTER);
        Some(match heard {
            true => Reachability::Reachable,
            false if now.duration_since(since) < GRACE => Reachability::Unknown,
            false => Reachability::Unreachable,
        })
    }

    /// The time at which the grace of this term ends.
    pub fn grace_until(&self) -> Option<Instant> {
        self.leading_since.map(|since| since + GRACE)
    }

    /// Forgets a member that is no longer on the hub.
    pub fn forget(&mut self, member: &str) {
        if let Some(heard) = self.heard.remove(member) {
            self.expiry.remove(&(heard + SILENT_AFTER, member.to_owned()));
        }
        self.fresh.remove(member);
        self.untold.remove(member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn semantics_38_a_new_leader_calls_nobody_unreachable_before_45_seconds_of_its_term() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut presence = Presence::default();
        assert_eq!(presence.reachability("m", start), None, "only a leader judges");
        presence.begin_term(start);
        assert_eq!(presence.reachability("m", at(44)), Some(Reachability::Unknown));
        assert_eq!(presence.reachability("m", at(45)), Some(Reachability::Unreachable));
        presence.hear("m", at(46), at(46));
        assert_eq!(presence.reachability("m", at(60)), Some(Reachability::Reachable));
        assert_eq!(presence.reachability("m", at(61)), Some(Reachability::Unreachable));
    }

    #[test]
    fn only_the_first_heartbeat_after_silence_is_news() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut presence = Presence::default();
        assert!(presence.hear("m", at(1), at(1)));
        assert!(!presence.hear("m", at(6), at(6)));
        assert!(!presence.hear("m", at(3), at(7)), "an older one says nothing");
        assert!(presence.take_expired(at(20)).is_empty());
        assert_eq!(presence.take_expired(at(21)), ["m"]);
        assert!(!presence.hear("m", at(7), at(29)), "a late word of its last heartbeat leaves it silent");
        assert!(presence.hear("m", at(30), at(30)));
    }

    #[test]
    fn pages_are_told_of_a_heartbeat_that_another_replica_brings_late() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut presence = Presence::default();
        assert!(presence.take_untold(at(4)).is_empty());
        presence.hear("m", at(2), at(5));
        assert_eq!(presence.take_untold(at(5)), [("m".to_owned(), Duration::from_secs(3))]);
        assert!(presence.take_untold(at(6)).is_empty());
    }

    #[test]
    fn what_was_forwarded_is_forwarded_once() {
        let start = Instant::now();
        let mut presence = Presence::default();
        presence.hear_here("m", start);
        assert_eq!(presence.take_fresh(start + Duration::from_secs(1)), [("m".to_owned(), Duration::from_secs(1))]);
        assert!(presence.take_fresh(start).is_empty());
    }
}
