//! Requests the hub's full list, which restores local assignments that were edited or deleted.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The minimum interval between requested lists. Each one costs a new connection and a quorum read on the hub, and a
/// problem that one list does not fix, such as a CRD that prunes fields, is not fixed by the next.
const MIN_INTERVAL: Duration = Duration::from_mins(1);

/// Tracks whether a full list is requested and when it is due. No I/O; the current time is an argument.
#[derive(Debug, Default)]
struct Schedule {
    requested: bool,
    last: Option<Instant>,
}

impl Schedule {
    /// Returns the time at which the requested list is due, if one is requested.
    fn due(&self, now: Instant) -> Option<Instant> {
        self.requested.then(|| self.last.map_or(now, |last| now.max(last + MIN_INTERVAL)))
    }

    /// Records that a requested list is being fetched.
    fn mark_fetched(&mut self, now: Instant) {
        *self = Self { requested: false, last: Some(now) };
    }

    /// Records that a list has started for another reason, which also satisfies the request.
    fn list_started(&mut self) {
        self.requested = false;
    }
}

/// Passes requests for the full list to the stream.
#[derive(Debug, Default)]
pub struct Resync {
    schedule: Mutex<Schedule>,
    notify: Notify,
}

impl Resync {
    /// Requests the full list. It is fetched immediately, or one minute after the last requested list.
    pub fn request(&self) {
        self.schedule.lock().requested = true;
        self.notify.notify_one();
    }

    /// Records that a list has started, which satisfies all earlier requests.
    pub fn list_started(&self) {
        self.schedule.lock().list_started();
    }

    /// Waits until a requested list is due. This method is cancel safe.
    pub async fn due(&self) {
        loop {
            let now = Instant::now();
            let due = self.schedule.lock().due(now);
            match due {
                None => self.notify.notified().await,
                Some(due) if due > now => tokio::time::sleep_until(due.into()).await,
                Some(_) => return self.schedule.lock().mark_fetched(now),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn resync_is_immediate_then_limited_to_once_a_minute() {
        let mut schedule = Schedule::default();
        let start = Instant::now();
        assert_eq!(schedule.due(start), None);
        schedule.requested = true;
        assert_eq!(schedule.due(start), Some(start));
        schedule.mark_fetched(start);
        assert_eq!(schedule.due(start), None);
        schedule.requested = true;
        assert_eq!(schedule.due(start + MIN_INTERVAL / 2), Some(start + MIN_INTERVAL));
        assert_eq!(schedule.due(start + MIN_INTERVAL * 2), Some(start + MIN_INTERVAL * 2));
    }

    #[test]
    fn unrequested_list_satisfies_pending_request() {
        let mut schedule = Schedule::default();
        let start = Instant::now();
        schedule.requested = true;
        schedule.list_started();
        assert_eq!(schedule.due(start), None);
    }

    #[test]
    fn request_survives_dropped_waiter() {
        let resync = Resync::default();
        assert_eq!(resync.due().now_or_never(), None);
        resync.request();
        drop(resync.due());
        assert_eq!(resync.due().now_or_never(), Some(()));
        assert_eq!(resync.due().now_or_never(), None);
    }
}
