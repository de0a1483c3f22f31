//! Lets other tasks use the open assignment stream instead of sending periodic requests.

use std::convert::Infallible;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// How long a heartbeat waits for its acknowledgment. It leaves time for a request before the next heartbeat.
const ACK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a confirmation is valid. The hub repeats it every 10s.
const CONFIRMATION_TTL: Duration = Duration::from_secs(12);

/// The open stream, if there is one.
#[derive(Debug, Default)]
pub(super) struct StreamLink(Mutex<Option<OpenStream>>);

#[derive(Debug)]
struct OpenStream {
    heartbeats: mpsc::Sender<()>,
    /// At most one heartbeat is outstanding, so a late acknowledgment cannot count for a later heartbeat.
    unacknowledged: Option<oneshot::Sender<()>>,
    confirmed_at: Option<Instant>,
}

/// The stream's end of a [`StreamLink`]. Dropping it ends the request body.
pub(super) struct LinkGuard<'a>(&'a StreamLink);

impl StreamLink {
    /// Returns the end for a new stream.
    pub fn guard(&self) -> LinkGuard<'_> {
        LinkGuard(self)
    }

    /// Sends a heartbeat on the stream. Returns true if the hub acknowledged it in time.
    pub async fn send_heartbeat(&self) -> bool {
        let (sender, acknowledged) = oneshot::channel();
        match self.0.lock().as_mut() {
            Some(open) if open.unacknowledged.is_none() && open.heartbeats.try_send(()).is_ok() => {
                open.unacknowledged = Some(sender);
            }
            _ => return false,
        }
        matches!(tokio::time::timeout(ACK_TIMEOUT, acknowledged).await, Ok(Ok(())))
    }

    /// Returns true if the hub has recently confirmed that it has this cluster's ID and no blocking error.
    pub fn is_confirmed(&self) -> bool {
        self.0.lock().as_ref().and_then(|open| open.confirmed_at).is_some_and(|at| at.elapsed() < CONFIRMATION_TTL)
    }
}

impl LinkGuard<'_> {
    /// Returns the request body of the stream, which replaces that of an earlier try.
    pub fn attach(&self) -> reqwest::Body {
        let (heartbeats, mut receiver) = mpsc::channel(1);
        *self.0.0.lock() = Some(OpenStream { heartbeats, unacknowledged: None, confirmed_at: None });
        reqwest::Body::wrap_stream(futures::stream::poll_fn(move |context| {
            receiver.poll_recv(context).map(|heartbeat| heartbeat.map(|()| Ok::<_, Infallible>("\n")))
        }))
    }

    pub fn record_ack(&self) {
        if let Some(waiting) = self.0.0.lock().as_mut().and_then(|open| open.unacknowledged.take()) {
            // The heartbeat may have timed out.
            let _ = waiting.send(());
        }
    }

    pub fn record_confirmation(&self) {
        if let Some(open) = self.0.0.lock().as_mut() {
            open.confirmed_at = Some(Instant::now());
        }
    }
}

impl Drop for LinkGuard<'_> {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_acknowledged_heartbeat_counts() {
        let link = StreamLink::default();
        assert!(!link.send_heartbeat().await, "no stream");
        let guard = link.guard();
        let _body = guard.attach();
        assert!(!link.send_heartbeat().await, "no acknowledgment");
        assert!(!futures::join!(link.send_heartbeat(), async { guard.record_ack() }).0, "late acknowledgment");
        drop(guard);
        let guard = link.guard();
        let _body = guard.attach();
        assert!(futures::join!(link.send_heartbeat(), async { guard.record_ack() }).0);
    }

    #[tokio::test]
    async fn confirmation_expires_and_ends_with_the_stream() {
        let link = StreamLink::default();
        let guard = link.guard();
        let _body = guard.attach();
        guard.record_confirmation();
        assert!(link.is_confirmed());
        link.0.lock().as_mut().unwrap().confirmed_at = Instant::now().checked_sub(CONFIRMATION_TTL);
        assert!(!link.is_confirmed());
        guard.record_confirmation();
        drop(guard);
        assert!(!link.is_confirmed());
    }
}
