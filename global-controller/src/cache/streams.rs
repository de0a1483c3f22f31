//! Wakes the agent streams on this replica. A change only wakes the streams of the affected member.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::bus::Notification;

/// Wake-up channels for open streams, by member.
#[derive(Debug, Default)]
pub(crate) struct StreamWakers {
    open: Mutex<OpenStreams>,
    /// The epoch in which members must upload their assignments to recover the store, or 0 if no upload is needed.
    upload_epoch: watch::Sender<i64>,
}

#[derive(Debug, Default)]
struct OpenStreams {
    by_member: HashMap<String, watch::Sender<()>>,
    /// The map size at which members without a stream are evicted. It is reset to twice the remaining size, so the
    /// total cost stays linear when a whole fleet connects at once.
    sweep_at: usize,
}

impl StreamWakers {
    /// Returns a receiver that wakes when there may be something to send to the member.
    pub fn subscribe(&self, member: &str) -> watch::Receiver<()> {
        let mut open = self.open.lock();
        if open.by_member.len() >= open.sweep_at {
            open.by_member.retain(|_, sender| sender.receiver_count() > 0);
            open.sweep_at = 2 * open.by_member.len();
        }
        open.by_member.entry(member.to_owned()).or_default().subscribe()
    }

    /// Returns a receiver that wakes when members must upload their assignments.
    pub fn upload_requests(&self) -> watch::Receiver<i64> {
        self.upload_epoch.subscribe()
    }

    /// Wakes the streams of a member.
    pub fn wake(&self, member: &str) {
        if let Some(sender) = self.open.lock().by_member.get(member) {
            sender.send_replace(());
        }
    }

    /// Wakes the streams that a change affects. Member changes count too, so that the stream of a deleted or re-enrolled
    /// member closes.
    pub(super) fn wake_affected(&self, notification: &Notification) {
        if let Notification::Assignment { member, .. } | Notification::Member { name: member } = notification {
            self.wake(member);
        }
    }

    pub(super) fn wake_all(&self) {
        for sender in self.open.lock().by_member.values() {
            sender.send_replace(());
        }
    }

    pub(super) fn request_uploads(&self, epoch: i64) {
        self.upload_epoch.send_if_modified(|current| std::mem::replace(current, epoch) != epoch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_streams_are_evicted_and_open_ones_still_wake() {
        let streams = StreamWakers::default();
        let woken = streams.subscribe("a");
        let other = streams.subscribe("b");
        for number in 0..1_000 {
            drop(streams.subscribe(&format!("gone-{number}")));
        }
        assert!(streams.open.lock().by_member.len() <= 4);
        streams.wake("a");
        assert!(woken.has_changed().unwrap() && !other.has_changed().unwrap());
    }
}
