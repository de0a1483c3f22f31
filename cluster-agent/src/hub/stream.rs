//! The assignment stream. The agent opens it, so it works from behind NAT.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crds::{AssignmentEvent, ProblemReason, Report, ReportOutcome, RolloutAssignment};
use k8s_openapi::jiff::Timestamp;
use parking_lot::Mutex;
use reqwest::Response;
use tokio::sync::Notify;

use super::inbox::{Inbox, Work};
use super::lines::{LineSplitter, LineTooLong};
use super::link::LinkGuard;
use super::outbox::Outbox;
use super::progress::{IntakeResult, StreamProgress};
use super::resync::Resync;
use super::unknown_event::{ReceivedQueries, UnknownEvent};
use super::{HubClient, upload};
use crate::cluster::assignment_cache::{AssignmentCache, current_status};
use crate::common::backoff::{self, Backoff, jitter};
use crate::common::logging::with_causes;
use crate::common::metrics::{GaugeGuard, Metrics};
use crate::common::problems::Problems;
use crate::hub::accept::{self, Acceptance, Acceptor, unstored_report};

/// The idle timeout of a stream. The hub acknowledges a heartbeat every 5s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum time to wait for the local cache to sync. No assignment is stored in the meantime, and the sync either
/// finishes sooner or is failing.
const CACHE_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// How long assignments other than rollbacks are still stored after a stream has ended. The agent cannot hear of an abort
/// until it reconnects, and the next stream sends the rest again.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of types of skipped events that are logged. A release adds one or two.
const MAX_LOGGED_TYPES: usize = 32;

/// The reason that a stream ended.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Hub(#[from] super::Error),
    #[error("failed to read the stream")]
    Read(#[from] reqwest::Error),
    #[error("hub closed the stream")]
    Closed,
    #[error("no data received for {}s", IDLE_TIMEOUT.as_secs())]
    Idle,
    #[error(transparent)]
    TooLong(#[from] LineTooLong),
    #[error("malformed stream event")]
    Malformed(#[source] serde_json::Error),
    #[error("failed to accept an assignment")]
    Accept(#[from] accept::Error),
    #[error("resync requested")]
    Resync,
    #[error("relisting to retry assignments that were not accepted")]
    Relist,
}

/// The state that the reading and the processing half of a stream share.
#[derive(Default)]
struct SharedInbox {
    inbox: Mutex<Inbox>,
    pushed: Notify,
    popped: Notify,
    /// The reason that reading has ended, and the time.
    end: Mutex<Option<(Error, Instant)>>,
}

/// The assignment stream and its dependencies.
#[derive(Clone)]
pub struct AssignmentStream {
    /// The name of this member.
    pub member: String,
    /// The client for the hub's controller replicas.
    pub hub: Arc<HubClient>,
    /// Accepts incoming assignments.
    pub acceptor: Arc<Acceptor>,
    /// Queues reports that are not stored in an object's status.
    pub outbox: Arc<Outbox>,
    /// The local assignments, whose statuses are resent after connecting.
    pub cache: Arc<AssignmentCache>,
    /// Signals requests for the full list.
    pub resync: Arc<Resync>,
    /// Starts the queries of an analysis, without blocking.
    pub on_query: Arc<dyn Fn(ReceivedQueries) + Send + Sync>,
    /// Notified on each new connection, so that the agent registers again.
    pub connected: Arc<Notify>,
    /// The errors that block the member.
    pub problems: Arc<Problems>,
    /// The types of the skipped events that have been logged.
    pub logged_types: Arc<Mutex<BTreeSet<String>>>,
    /// The metrics of this process.
    pub metrics: Arc<Metrics>,
}

impl AssignmentStream {
    /// Keeps a stream open, starting with a random replica and moving to the next on each reconnect. Never returns.
    pub async fn run(self) {
        let mut index = backoff::random_index(self.hub.urls().len());
        let mut backoff = Backoff::hub();
        loop {
            index = self.hub.dialer.next_replica(index).await;
            let Err(error) = Box::pin(self.consume(index, &mut backoff)).await;
            tracing::warn!(error = with_causes(&error), "assignment stream ended; reconnecting");
            if matches!(error, Error::Accept(_) | Error::Malformed(_) | Error::TooLong(_)) {
                self.problems.fail(ProblemReason::AssignmentNotStored, with_causes(&error));
            }
            index = index.wrapping_add(1);
            tokio::time::sleep(backoff.next(jitter())).await;
        }
    }

    async fn consume(&self, index: usize, backoff: &mut Backoff) -> Result<Infallible, Error> {
        // Call this before the hub reads, because the list satisfies only earlier requests.
        self.resync.list_started();
        let link = self.hub.link.guard();
        let response = self.hub.open_stream(index, &self.member, &link).await?;
        self.hub.prefer_replica(index);
        let _open = GaugeGuard::new(&self.metrics.stream_connected);
        tracing::info!(url = %response.url(), "assignment stream opened");
        let shared = SharedInbox::default();
        let read = async {
            let Err(error) = self.read_events(response, link, &shared).await;
            // What has arrived is still stored, because the hub may stay unreachable.
            *shared.end.lock() = Some((error, Instant::now()));
            shared.pushed.notify_one();
            std::future::pending().await
        };
        tokio::select! {
            never = read => never,
            result = self.process_events(&shared, backoff) => result,
        }
    }

    /// Reads the stream into the inbox. Never waits for the member's API server unless the inbox is full.
    async fn read_events(
        &self,
        mut response: Response,
        link: LinkGuard<'_>,
        shared: &SharedInbox,
    ) -> Result<Infallible, Error> {
        let mut lines = LineSplitter::default();
        loop {
            while shared.inbox.lock().is_full() {
                shared.popped.notified().await;
            }
            let chunk = tokio::time::timeout(IDLE_TIMEOUT, response.chunk()).await;
            for line in lines.push(&chunk.map_err(|_| Error::Idle)??.ok_or(Error::Closed)?)? {
                let event = match serde_json::from_slice(&line) {
                    Ok(event) => event,
                    Err(error) => {
                        let unknown = serde_json::from_slice(&line).map_err(Error::Malformed)?;
                        self.skip_event(&unknown, &error, &shared.inbox);
                        continue;
                    }
                };
                match event {
                    AssignmentEvent::Assign(assignment) => {
                        self.cache.record_received(&assignment.spec);
                        shared.inbox.lock().push_assignment(assignment, crds::parsed_size(&line));
                    }
                    AssignmentEvent::Synced => shared.inbox.lock().push_signal(Work::Synced),
                    AssignmentEvent::Upload => shared.inbox.lock().push_signal(Work::Upload),
                    AssignmentEvent::Query(query) => (self.on_query)(query.map(Some)),
                    AssignmentEvent::Ack => link.record_ack(),
                    AssignmentEvent::Confirmed => link.record_confirmation(),
                }
            }
            shared.pushed.notify_one();
        }
    }

    /// Skips an event of a newer hub, and reports that if the hub waits for an answer.
    fn skip_event(&self, event: &UnknownEvent, error: &serde_json::Error, inbox: &Mutex<Inbox>) {
        let mut logged_types = self.logged_types.lock();
        let kind = crds::truncate_middle(&event.kind, 64);
        if logged_types.len() < MAX_LOGGED_TYPES && logged_types.insert(kind.clone()) {
            tracing::warn!(kind, %error, "skipping stream events that this agent does not know; upgrade the agent");
        }
        if let Some(queries) = event.to_queries() {
            return (self.on_query)(queries);
        }
        inbox.lock().record_skipped();
        if let Some(report) = event.to_rejection(&self.member, error, Timestamp::now()) {
            self.outbox.put(report);
        }
    }

    async fn process_events(&self, shared: &SharedInbox, backoff: &mut Backoff) -> Result<Infallible, Error> {
        let mut progress = StreamProgress::new();
        loop {
            match self.next_work(shared, &progress).await? {
                Work::Accept(batch) => {
                    let assignments: Vec<_> = batch.iter().map(|received| &received.assignment).collect();
                    let results = self.acceptor.accept_all(&assignments, progress.source()).await?;
                    for (received, result) in batch.iter().zip(results) {
                        let result = self.handle_acceptance(&received.assignment, result)?;
                        progress.record(received.listed_fence, result, Instant::now());
                    }
                }
                Work::Synced if !progress.is_synced() => {
                    if shared.inbox.lock().has_gap_in_list() {
                        progress.record_gap_in_list();
                    }
                    self.acceptor.mark_synced(progress.highest_fence()).await?;
                    progress.mark_synced(Instant::now());
                    backoff.reset();
                    if progress.relist_at().is_none() {
                        self.problems.clear(ProblemReason::AssignmentNotStored);
                    }
                    self.resend_state().await;
                }
                // The `ConfigMap` with the stored fences was deleted, and the webhooks of all pods reject assignments
                // until a full list has rebuilt it.
                Work::Synced if !self.acceptor.is_synced().await? => return Err(Error::Resync),
                Work::Synced => {}
                Work::Upload => {
                    upload::upload_assignments(&self.member, &self.hub, &self.acceptor, &self.problems).await;
                }
            }
        }
    }

    async fn next_work(&self, shared: &SharedInbox, progress: &StreamProgress) -> Result<Work, Error> {
        loop {
            if let Some((error, _)) =
                shared.end.lock().take_if(|(_, at)| at.elapsed() > DRAIN_TIMEOUT && !shared.inbox.lock().has_rollback())
            {
                return Err(error);
            }
            if let Some(work) = shared.inbox.lock().pop() {
                shared.popped.notify_one();
                return Ok(work);
            }
            if let Some((error, _)) = shared.end.lock().take() {
                return Err(error);
            }
            tokio::select! {
                () = shared.pushed.notified() => {}
                () = self.resync.due(), if progress.is_synced() => return Err(Error::Resync),
                () = sleep_until(progress.relist_at()) => return Err(Error::Relist),
            }
        }
    }

    /// Handles the result for one assignment. Assignments that the agent or its API server rejects are skipped. Any other
    /// error ends the stream, and the next stream starts with the full list.
    fn handle_acceptance(
        &self,
        assignment: &RolloutAssignment,
        result: accept::AcceptResult,
    ) -> Result<IntakeResult, Error> {
        let (error, result) = match result {
            Ok(Acceptance::Stored) => return Ok(IntakeResult::Done),
            Ok(Acceptance::AlreadyWithdrawn(report)) => {
                self.outbox.put(*report);
                return Ok(IntakeResult::Done);
            }
            Err(error @ (accept::Error::WrongMember { .. } | accept::Error::Stale { .. })) => {
                (error, IntakeResult::Done)
            }
            Err(error @ accept::Error::Full(_)) => {
                self.problems.fail(ProblemReason::AssignmentNotStored, error.to_string());
                (error, IntakeResult::MarksFull)
            }
            Err(accept::Error::Rejected { message }) => {
                self.outbox.put(unstored_report(assignment, ReportOutcome::Rejected, &message, Timestamp::now()));
                (accept::Error::Rejected { message }, IntakeResult::Rejected)
            }
            Err(error) => return Err(error.into()),
        };
        let fence = assignment.spec.fence;
        tracing::warn!(rollout = assignment.spec.rollout.name, %fence, %error, "rejected assignment");
        Ok(result)
    }

    /// Registers again and resends all reports, because a replica may be missing what was sent to another one.
    async fn resend_state(&self) {
        self.connected.notify_one();
        // If this times out, the first reconcile of each assignment sends its report.
        let _ = tokio::time::timeout(CACHE_SYNC_TIMEOUT, self.cache.wait_for_sync()).await;
        self.cache.all().iter().filter_map(|assignment| current_report(assignment)).for_each(|report| {
            self.outbox.put(report);
        });
    }
}

/// Sleeps until `instant`, or forever if it is `None`.
async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant.into()).await,
        None => std::future::pending().await,
    }
}

/// Returns the status as a report if it refers to the current fence.
fn current_report(assignment: &RolloutAssignment) -> Option<Report> {
    current_status(assignment).map(|status| Report::new(&assignment.spec, status.clone()))
}

#[cfg(test)]
mod tests {
    use crds::RolloutAssignmentStatus;

    use super::*;
    use crate::cluster::assignment::fixtures::assignment;

    #[test]
    fn assign_and_synced_events_are_parsed() {
        let synced: AssignmentEvent = serde_json::from_str(r#"{"type":"synced"}"#).unwrap();
        assert_eq!(synced, AssignmentEvent::Synced);
        let event = AssignmentEvent::Assign(assignment(5));
        let line = serde_json::to_vec(&event).unwrap();
        assert_eq!(serde_json::from_slice::<AssignmentEvent>(&line).unwrap(), event);
    }

    #[test]
    fn status_for_earlier_fence_is_not_resent() {
        let mut object = assignment(5);
        assert_eq!(current_report(&object), None);
        let mut status = RolloutAssignmentStatus { fence: object.spec.fence, ..RolloutAssignmentStatus::default() };
        object.status = Some(status.clone());
        assert_eq!(current_report(&object).unwrap().status, status);
        status.fence.generation = 4;
        object.status = Some(status);
        assert_eq!(current_report(&object), None);
    }
}
