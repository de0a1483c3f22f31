//! The wake-up calls for the streams that agents have open here: a change wakes those of one member, and no others.

use std::collections::BTreeMap;
use std::sync::Mutex;

use tokio::sync::watch;

use super::lock;

/// The members with open streams, and what these wait for.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    open: Mutex<OpenStreams>,
    /// Epoch under which members have to upload their assignments; 0 when they need not.
    upload_epoch: watch::Sender<i64>,
}

#[derive(Debug, Default)]
struct OpenStreams {
    by_member: BTreeMap<String, watch::Sender<()>>,
    /// The number of members at which those without a stream are forgotten. It doubles, so that a whole fleet which
    /// connects at once costs in proportion to its size.
    sweep_at: usize,
}

impl Streams {
    /// A receiver that wakes when there may be something to send to a member.
    pub fn subscribe(&self, member: &str) -> watch::Receiver<()> {
        let mut open = lock(&self.open);
        if open.by_member.len() >= open.sweep_at {
            open.by_member.retain(|_, sender| sender.receiver_count() > 0);
            open.sweep_at = 2 * open.by_member.len();
        }
        open.by_member.entry(member.to_owned()).or_default().subscribe()
    }

    /// A receiver that wakes when members have to upload their assignments.
    pub fn uploads_asked(&self) -> watch::Receiver<i64> {
        self.upload_epoch.subscribe()
    }

    /// Wakes the streams of a member.
    pub fn wake(&self, member: &str) {
        if let Some(sender) = lock(&self.open).by_member.get(member) {
            sender.send_replace(());
        }
    }

    pub(super) fn wake_all(&self) {
        for sender in lock(&self.open).by_member.values() {
            sender.send_replace(());
        }
    }

    pub(super) fn ask_for_uploads(&self, epoch: i64) {
        self.upload_epoch.send_if_modified(|asked| std::mem::replace(asked, epoch) != epoch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_hung_up_are_forgotten_and_the_others_are_still_woken() {
        let streams = Streams::default();
        let (woken, other) = (streams.subscribe("a"), streams.subscribe("b"));
        for number in 0..1_000 {
            drop(streams.subscribe(&format!("gone-{number}")));
        }
        assert!(lock(&streams.open).by_member.len() <= 4);
        streams.wake("a");
        assert!(woken.has_changed().unwrap() && !other.has_changed().unwrap());
    }
}
