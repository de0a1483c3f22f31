//! Watches on etcd. Groups events into whole revisions and reconnects as needed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Event, EventType, WatchOptions, WatchResponse, WatchStream};
use futures::stream;
use store_node::KeyChange;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::EtcdState;
use super::failure::RequestError;
use super::reading::{header_revision, latest_revision, to_unsigned};
use crate::api::{Watch, WatchEvent};

/// Timeout for one request, after which another etcd member is tried.
const ATTEMPT_DEADLINE: Duration = Duration::from_secs(2);
/// Delay before reconnecting after a stream ends.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a watch waits before requesting a progress notification, when it is behind an observed revision or has not
/// reported progress yet. No event will arrive if the change was outside the prefix.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(20);
/// Idle time after which a progress notification is requested as a liveness check.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of progress requests without any message after which the stream is considered dead. A stream that is catching
/// up ignores progress requests but sends events.
const MAX_PENDING_PROGRESS_REQUESTS: u32 = 500;

/// A position in the history of a prefix, and the stream that delivers later changes.
struct Watcher {
    shared: Arc<EtcdState>,
    observed_revision: watch::Receiver<u64>,
    prefix: String,
    /// All revisions up to this one have been delivered.
    position: u64,
    /// The highest revision in this watch's own messages.
    stream_revision: u64,
    has_reported_progress: bool,
    pending_progress_requests: u32,
    stream: Option<WatchStream>,
    queued: VecDeque<WatchEvent>,
}

/// Starts a watch for changes under `prefix` after revision `from`.
pub(super) fn start(shared: &Arc<EtcdState>, prefix: &str, from: u64) -> Watch {
    let watcher = Watcher {
        shared: Arc::clone(shared),
        observed_revision: shared.observed_revision.subscribe(),
        prefix: prefix.to_owned(),
        position: from,
        stream_revision: 0,
        has_reported_progress: false,
        pending_progress_requests: 0,
        stream: None,
        queued: VecDeque::new(),
    };
    Box::pin(stream::unfold(watcher, |mut watcher| async move {
        let event = watcher.next().await?;
        Some((event, watcher))
    }))
}

impl Watcher {
    async fn next(&mut self) -> Option<WatchEvent> {
        let closed = self.shared.closed.clone();
        loop {
            if let Some(event) = self.queued.pop_front() {
                return Some(event);
            }
            if let Err(failure) = closed.run_until_cancelled(self.step()).await? {
                tracing::debug!(%failure, position = self.position, "watch ended; reconnecting");
                self.stream = None;
                closed.run_until_cancelled(sleep(RETRY_DELAY)).await?;
            }
        }
    }

    /// Receives and handles one message.
    async fn step(&mut self) -> Result<(), RequestError> {
        let Some(stream) = &mut self.stream else { return self.connect().await };
        let is_behind = *self.observed_revision.borrow_and_update() > self.position || !self.has_reported_progress;
        let message = tokio::select! {
            message = timeout(if is_behind { CATCH_UP_TIMEOUT } else { IDLE_TIMEOUT }, stream.message()) => message,
            Ok(()) = self.observed_revision.changed(), if !is_behind => return Ok(()),
        };
        match message {
            Ok(Ok(Some(message))) => {
                self.pending_progress_requests = 0;
                return self.handle_message(&message).await;
            }
            Ok(Ok(None)) => return Err(RequestError::Indeterminate("etcd closed the watch stream".to_owned())),
            Ok(Err(error)) => match error.into() {
                // A new stream would deliver the same oversized message.
                RequestError::TooLarge => return self.resync().await,
                failure => return Err(failure),
            },
            Err(_) => {}
        }
        self.pending_progress_requests += if is_behind { 1 } else { MAX_PENDING_PROGRESS_REQUESTS / 2 };
        if self.pending_progress_requests > MAX_PENDING_PROGRESS_REQUESTS {
            return Err(RequestError::Indeterminate("etcd watch stream is unresponsive".to_owned()));
        }
        let requested = timeout(ATTEMPT_DEADLINE, stream.request_progress()).await;
        requested.map_err(|_| RequestError::Indeterminate("etcd progress request timed out".to_owned()))??;
        Ok(())
    }

    async fn connect(&mut self) -> Result<(), RequestError> {
        let kv = self.shared.connection.kv().await;
        let mut client = self.shared.connection.watch().await;
        // This also refreshes an expired auth token, which the watch request does not.
        let latest = with_timeout(latest_revision(kv, &self.shared.keys)).await?;
        if latest < self.stream_revision {
            // etcd was restored from a backup, so revisions that this watch has seen no longer exist.
            return self.resync().await;
        }
        let start = i64::try_from(self.position.saturating_add(1)).unwrap_or(i64::MAX);
        let options = WatchOptions::new().with_prefix().with_start_revision(start).with_progress_notify();
        let opened = async { Ok(client.watch(self.shared.keys.to_etcd_key(&self.prefix), Some(options)).await?) };
        self.stream = Some(with_timeout(opened).await?);
        self.pending_progress_requests = 0;
        Ok(())
    }

    async fn handle_message(&mut self, message: &WatchResponse) -> Result<(), RequestError> {
        if message.compact_revision() > 0 {
            return self.resync().await;
        }
        if message.canceled() {
            return Err(RequestError::Indeterminate(message.cancel_reason().to_owned()));
        }
        let message_revision = header_revision(message.header());
        self.stream_revision = self.stream_revision.max(message_revision);
        if message.created() {
            // The first progress event signals that the watch is established.
            if let (false, Some(stream)) = (self.has_reported_progress, &mut self.stream) {
                stream.request_progress().await?;
            }
            return Ok(());
        }
        if message.events().is_empty() {
            self.queue_progress(message_revision);
        } else {
            self.queue_changes(message.events());
        }
        Ok(())
    }

    fn queue_progress(&mut self, message_revision: u64) {
        if self.has_reported_progress && message_revision <= self.position {
            return;
        }
        self.has_reported_progress = true;
        self.position = self.position.max(message_revision);
        self.queued.push_back(WatchEvent::Progress { revision: self.position });
    }

    /// Queues events by revision. They arrive in order, and a revision is never split across messages because
    /// fragmentation is off.
    fn queue_changes(&mut self, events: &[Event]) {
        let events = events.iter().filter_map(Event::kv).zip(events.iter().map(Event::event_type));
        for (found, kind) in events {
            let revision = to_unsigned(found.mod_revision());
            let Some(key) = self.shared.keys.to_store_key(found.key()) else { continue };
            let value = (kind == EventType::Put).then(|| bytes::Bytes::copy_from_slice(found.value()));
            let change = KeyChange { key, value };
            match self.queued.back_mut() {
                Some(WatchEvent::Changes { revision: last, changes }) if *last == revision => changes.push(change),
                // Already delivered by the previous stream.
                _ if revision <= self.position => {}
                _ => self.queued.push_back(WatchEvent::Changes { revision, changes: vec![change] }),
            }
        }
        if let Some(WatchEvent::Changes { revision, .. }) = self.queued.back() {
            self.position = *revision;
        }
    }

    /// Restarts from the current revision, because the changes in between are no longer available.
    async fn resync(&mut self) -> Result<(), RequestError> {
        let kv = self.shared.connection.kv().await;
        let current_revision = with_timeout(latest_revision(kv, &self.shared.keys)).await?;
        self.position = current_revision;
        self.stream_revision = current_revision;
        self.has_reported_progress = true;
        self.stream = None;
        self.queued.push_back(WatchEvent::Resync { revision: current_revision });
        Ok(())
    }
}

async fn with_timeout<T>(request: impl Future<Output = Result<T, RequestError>>) -> Result<T, RequestError> {
    let response = timeout(ATTEMPT_DEADLINE, request).await;
    response.unwrap_or_else(|_| Err(RequestError::Indeterminate("request timed out".to_owned())))
}
