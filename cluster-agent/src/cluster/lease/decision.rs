//! Decides whether to acquire the Lease. No I/O; the current time is an argument, and only the local clock is used.

use std::time::{Duration, Instant};

/// The time for which a Lease remains valid after its last renewal.
pub const LEASE_DURATION: Duration = Duration::from_secs(15);
/// The interval between the starts of two attempts: the retry period of client-go.
pub const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// The time after a successful renewal at which the holder stops acting: as in client-go, one interval and then 10s of
/// attempts. This is 3s before another pod may take over.
pub const RENEW_DEADLINE: Duration = Duration::from_secs(12);

/// The relevant fields of an observed Lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseRecord {
    /// The identity of the holder, or empty if the Lease is not held.
    pub holder: String,
    /// The renewal time according to the holder's clock. It is only compared for changes.
    pub renew_time: String,
    /// The lease duration that the holder declared.
    pub duration: Duration,
}

/// The action to take on the Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseDecision {
    /// Acquire or renew the Lease.
    Acquire,
    /// Wait, because another pod holds the Lease.
    Wait,
}

/// Tracks the last observed Lease and how long it has been unchanged.
#[derive(Debug, Default)]
pub struct LeaseObserver {
    last: Option<(LeaseRecord, Instant)>,
}

impl LeaseObserver {
    /// Decides what to do about the Lease that was just read.
    pub fn decide(&mut self, record: &LeaseRecord, process_name: &str, now: Instant) -> LeaseDecision {
        let since = match &self.last {
            Some((last, since)) if last == record => *since,
            _ => {
                self.last = Some((record.clone(), now));
                now
            }
        };
        // If the holder has this process's name, this pod held the Lease before it restarted, so there is no need to
        // wait.
        let is_available = record.holder.is_empty() || record.holder == process_name;
        let is_expired = now.saturating_duration_since(since) >= record.duration.max(LEASE_DURATION);
        if is_available || is_expired { LeaseDecision::Acquire } else { LeaseDecision::Wait }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(holder: &str, renewed: &str) -> LeaseRecord {
        LeaseRecord { holder: holder.to_owned(), renew_time: renewed.to_owned(), duration: LEASE_DURATION }
    }

    #[test]
    fn free_or_own_lease_is_acquired_immediately() {
        let now = Instant::now();
        assert_eq!(LeaseObserver::default().decide(&record("", "1"), "pod-1", now), LeaseDecision::Acquire);
        assert_eq!(LeaseObserver::default().decide(&record("pod-1", "1"), "pod-1", now), LeaseDecision::Acquire);
        // Identities must match exactly, not by prefix.
        assert_eq!(LeaseObserver::default().decide(&record("pod-11", "1"), "pod-1", now), LeaseDecision::Wait);
    }

    #[test]
    fn lease_is_acquired_after_it_expires() {
        let start = Instant::now();
        let mut observer = LeaseObserver::default();
        for second in 0..15 {
            let now = start + Duration::from_secs(second);
            assert_eq!(observer.decide(&record("pod-2", "1"), "pod-1", now), LeaseDecision::Wait, "{second}");
        }
        assert_eq!(observer.decide(&record("pod-2", "1"), "pod-1", start + LEASE_DURATION), LeaseDecision::Acquire);
    }

    #[test]
    fn renewal_resets_expiry_regardless_of_holder_clock() {
        let start = Instant::now();
        let mut observer = LeaseObserver::default();
        observer.decide(&record("pod-2", "1999-01-01"), "pod-1", start);
        let later = start + Duration::from_secs(14);
        assert_eq!(observer.decide(&record("pod-2", "1999-01-02"), "pod-1", later), LeaseDecision::Wait);
        assert_eq!(
            observer.decide(&record("pod-2", "1999-01-02"), "pod-1", later + LEASE_DURATION / 2),
            LeaseDecision::Wait
        );
    }

    #[test]
    fn holder_stops_before_another_pod_takes_over() {
        // `RENEW_DEADLINE` counts from before the renewal request is sent, so it always starts before other pods
        // observe that renewal.
        assert!(RENEW_DEADLINE < LEASE_DURATION);
        assert!(RENEW_INTERVAL * 2 <= RENEW_DEADLINE);
    }
}
