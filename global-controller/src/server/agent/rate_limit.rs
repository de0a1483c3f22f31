//! Per-member rate limits on store writes, so that one member cannot monopolize the store or the controller.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The kind of a rate-limited write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum WriteKind {
    /// The member registered with changed agent info.
    Register,
    /// An agent of the member reached a different cluster than before.
    ObservedCluster,
    /// The member reported on an assignment or uploaded one that it holds.
    Report,
    /// The error that blocks the member changed.
    Problem,
    /// The member fetched a bundle. This writes nothing, but sends up to 4 MiB.
    Bundle,
    /// A user sent a test to receivers. The budget belongs to the rollout's tenant instead of a member.
    TestMessage,
}

impl WriteKind {
    /// Returns (time to refill one write, burst size).
    fn rate(self) -> (Duration, u32) {
        match self {
            Self::Register => (Duration::from_secs(10), 6),
            // Each change makes the leader examine all rollouts.
            Self::Problem => (Duration::from_secs(30), 6),
            // A refused agent renews its observed cluster every 10s.
            Self::ObservedCluster => (Duration::from_secs(5), 12),
            // Allows a burst of reports from a thousand rollouts, as happens after store loss.
            Self::Report => (Duration::from_millis(50), 4_000),
            // Allows a new member to fetch the bundles of all its rollouts.
            Self::Bundle => (Duration::from_secs(1), 200),
            // Allows a few corrections of a receiver. Users read these messages.
            Self::TestMessage => (Duration::from_mins(5), 5),
        }
    }
}

/// Independent write rate limits for all members.
#[derive(Debug, Default)]
pub(crate) struct WriteBudgets(Mutex<HashMap<(String, WriteKind), Instant>>);

impl WriteBudgets {
    /// Takes one write from a member's budget. The error is the time until the next write is allowed.
    pub fn spend(&self, member: &str, kind: WriteKind, now: Instant) -> Result<(), Duration> {
        let (interval, burst) = kind.rate();
        // Each entry holds the time at which the budget is fully refilled.
        let mut refill_times = self.0.lock();
        if refill_times.len() == refill_times.capacity() {
            refill_times.retain(|_, refilled_at| *refilled_at > now);
            // Room for as many again keeps the total cost of evictions linear.
            let remaining = refill_times.len();
            refill_times.reserve(remaining);
        }
        let refilled_at = refill_times.entry((member.to_owned(), kind)).or_insert(now);
        let next_refilled_at = (*refilled_at).max(now) + interval;
        let time_to_refill = next_refilled_at.duration_since(now);
        if time_to_refill > interval * burst {
            return Err(time_to_refill.saturating_sub(interval * burst));
        }
        *refilled_at = next_refilled_at;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_exhausts_only_its_own_budget() {
        let budgets = WriteBudgets::default();
        let now = Instant::now();
        let spend = |member: &str, write, now| budgets.spend(member, write, now);
        for _ in 0..6 {
            assert_eq!(spend("a", WriteKind::Register, now), Ok(()));
        }
        assert_eq!(spend("a", WriteKind::Register, now), Err(Duration::from_secs(10)));
        assert_eq!(spend("a", WriteKind::Report, now), Ok(()), "reports have a separate budget");
        assert_eq!(spend("b", WriteKind::Register, now), Ok(()));
        let later = now + Duration::from_secs(10);
        assert_eq!(spend("a", WriteKind::Register, later), Ok(()));
        assert!(spend("a", WriteKind::Register, later).is_err());
    }
}
