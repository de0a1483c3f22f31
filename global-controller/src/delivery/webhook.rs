//! Posts assignments to members that have a webhook. Runs on the leader. The stream carries the same assignments.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crds::{Fence, RolloutAssignment};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::{AssignmentSource, manifests, min_epoch};
use crate::cache::bus::{DirtySet, Subscription};
use crate::cache::enrollment::{MemberOnHub, certificates_valid_from, current_record};
use crate::cache::mirror::build_assignment;
use crate::common::backoff::Backoff;
use crate::common::metrics::Metrics;
use crate::common::{clock, fault};

/// Maximum number of concurrent requests.
const MAX_CONCURRENT_POSTS: usize = 64;
/// Request timeout. The agent responds once its API server has stored the object.
const POST_TIMEOUT: Duration = Duration::from_secs(5);
/// Initial and maximum retry backoff for one member.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));

/// The key of an assignment: (member, rollout name).
type AssignmentKey = (String, String);

/// Builds a client for the webhook of the named member. The client accepts no other server identity, and no
/// certificate of an enrollment before the given time (Unix seconds).
pub(crate) type ClientFactory = Arc<dyn Fn(&str, i64) -> Result<reqwest::Client, mtls::Error> + Send + Sync>;

/// Posts assignments while this replica is the leader.
pub(crate) async fn run(
    source: AssignmentSource,
    changes: Subscription,
    metrics: Arc<Metrics>,
    client_factory: ClientFactory,
    stop: CancellationToken,
) {
    let pusher = Pusher::new(source, metrics, client_factory);
    tokio::select! {
        () = stop.cancelled() => {}
        () = pusher.run(changes) => {}
    }
}

#[derive(Debug)]
struct PendingPost {
    /// The time of the next attempt.
    next_attempt_at: Instant,
    backoff: Backoff,
    in_flight: bool,
}

enum PostOutcome {
    /// The agent has this assignment or a newer one.
    Delivered,
    Failed(String),
}

struct Pusher {
    source: AssignmentSource,
    metrics: Arc<Metrics>,
    client_factory: ClientFactory,
    /// Assignments waiting to be posted. Bounded by the number of assignments.
    pending: BTreeMap<AssignmentKey, PendingPost>,
    /// Assignments being posted, by task.
    in_flight: HashMap<Id, AssignmentKey>,
    posts: JoinSet<(Fence, PostOutcome, std::time::Instant)>,
}

impl Pusher {
    fn new(source: AssignmentSource, metrics: Arc<Metrics>, client_factory: ClientFactory) -> Self {
        Self {
            source,
            metrics,
            client_factory,
            pending: BTreeMap::new(),
            in_flight: HashMap::new(),
            posts: JoinSet::new(),
        }
    }

    async fn run(mut self, mut changes: Subscription) {
        loop {
            self.step(&mut changes).await;
        }
    }

    /// Waits for a change, a finished post or the next retry, then starts the posts that are due.
    async fn step(&mut self, changes: &mut Subscription) {
        let next = self.pending.values().filter(|entry| !entry.in_flight).map(|entry| entry.next_attempt_at).min();
        let next = next.filter(|_| self.posts.len() < MAX_CONCURRENT_POSTS);
        tokio::select! {
            dirty = changes.next(Duration::ZERO, next) => self.enqueue(dirty),
            Some(finished) = self.posts.join_next_with_id() => self.handle_finished(finished),
        }
        self.start_due_posts();
    }

    fn enqueue(&mut self, dirty: DirtySet) {
        let keys: Vec<AssignmentKey> = {
            let hub = self.source.hub.read();
            let mirror = self.source.mirror.read();
            let has_webhook =
                |name: &str| hub.member(name).is_some_and(|object| object.spec.connection.endpoint.is_some());
            let hub_has_webhook = has_webhook(&self.source.hub.hub_member_name);
            let may_post = |member: &str, rollout: &str| {
                has_webhook(member) || (hub_has_webhook && mirror.is_on_hub(member, rollout))
            };
            if dirty.everything {
                let all = mirror.all_assignments().filter(|(member, rollout)| may_post(member, rollout));
                all.map(|(member, rollout)| (member.clone(), rollout.clone())).collect()
            } else {
                dirty.assignments.into_iter().filter(|(member, rollout)| may_post(member, rollout)).collect()
            }
        };
        let now = Instant::now();
        for key in keys {
            let in_flight = self.pending.get(&key).is_some_and(|pending| pending.in_flight);
            self.pending.insert(
                key,
                PendingPost { next_attempt_at: now, backoff: Backoff::new(BACKOFF.0, BACKOFF.1), in_flight },
            );
        }
    }

    fn start_due_posts(&mut self) {
        let now = Instant::now();
        let due = self.pending.iter().filter(|(_, entry)| !entry.in_flight && entry.next_attempt_at <= now);
        let due: Vec<AssignmentKey> = due.map(|(key, _)| key.clone()).collect();
        for key in due {
            if self.posts.len() >= MAX_CONCURRENT_POSTS {
                return;
            }
            let (member, rollout) = &key;
            match self.prepare_post(member, rollout) {
                Some((recipient, valid_from, url, assignment)) => {
                    if let Some(pending) = self.pending.get_mut(&key) {
                        pending.in_flight = true;
                    }
                    fault::crash_point(fault::Stage::Act);
                    let client = (self.client_factory)(&recipient, valid_from);
                    let run = &assignment.spec.rollout;
                    let span = telemetry::span("assign", &run.uid, run.run);
                    let post = post(client, url, assignment).instrument(span);
                    let post = self.posts.spawn(post);
                    self.in_flight.insert(post.id(), key);
                }
                None => drop(self.pending.remove(&key)),
            }
        }
    }

    /// Returns the receiving member, the earliest enrollment time of its valid certificates, its webhook URL and the
    /// assignment, if that agent has a webhook and has not reported on the assignment yet.
    fn prepare_post(&self, member: &str, rollout: &str) -> Option<(String, i64, String, RolloutAssignment)> {
        let hub = self.source.hub.read();
        let mirror = self.source.mirror.read();
        let epoch = min_epoch(&self.source.store, mirror.epoch);
        let assignment = mirror.assignment(member, rollout).filter(|entry| entry.fence.epoch >= epoch)?;
        let recipient = self.source.hub.recipient(member, assignment);
        let object = hub.member(recipient)?;
        let endpoint = object.spec.connection.endpoint.clone()?;
        // The webhook's server would present a revoked certificate.
        let enrollment = mirror.enrollment(recipient);
        let member_on_hub = MemberOnHub::cached(&hub, &mirror, recipient);
        let record = current_record(enrollment, member_on_hub, clock::now());
        if record.as_ref().is_some_and(|record| record.revoked.is_some()) {
            return None;
        }
        // The stream sends the update once the policy allows it.
        if super::is_blocked_by_policy(&hub, &mirror, assignment) {
            return None;
        }
        let valid_from = certificates_valid_from(record.as_ref(), object);
        let is_supported = manifests::is_supported_by_agent(&mirror, recipient, assignment);
        let has_reported = mirror.report(member, rollout).is_some_and(|entry| entry.value().fence >= assignment.fence);
        let url = format!("{}/reconcile", endpoint.trim_end_matches('/'));
        let assignment_to_send = || build_assignment(assignment).to_hub(&self.source.hub.hub_member_name);
        (is_supported && !has_reported && super::has_current_binding(&mirror, recipient, assignment))
            .then(|| (recipient.to_owned(), valid_from, url, assignment_to_send()))
    }

    /// Handles a finished request. A panic counts as a failure: the request is retried and other requests are
    /// unaffected.
    fn handle_finished(&mut self, finished: Result<(Id, (Fence, PostOutcome, std::time::Instant)), JoinError>) {
        let (id, fence, outcome) = match finished {
            Ok((id, (fence, outcome, started))) => {
                let result = if matches!(outcome, PostOutcome::Delivered) { "ok" } else { "error" };
                self.metrics.observe("webhook", result, started);
                (id, fence, outcome)
            }
            Err(error) => {
                self.metrics.invariant_violations.inc();
                (error.id(), Fence::default(), PostOutcome::Failed(error.to_string()))
            }
        };
        if let Some(key) = self.in_flight.remove(&id) {
            self.record_outcome(&key, fence, outcome);
        }
    }

    fn record_outcome(&mut self, key: &AssignmentKey, fence: Fence, outcome: PostOutcome) {
        let (member, rollout) = key;
        let Some(pending) = self.pending.get_mut(key) else { return };
        pending.in_flight = false;
        match outcome {
            PostOutcome::Delivered => {
                let current = self.source.mirror.read().assignment(member, rollout).map(|entry| entry.fence);
                if current.is_none_or(|current| current == fence) {
                    self.pending.remove(key);
                } else {
                    pending.next_attempt_at = Instant::now();
                }
            }
            PostOutcome::Failed(reason) => {
                let run = self.source.mirror.read().assignment(member, rollout).map(|entry| entry.rollout.clone());
                let span = run.map_or_else(tracing::Span::none, |run| telemetry::log_span(&run.uid, run.run));
                span.in_scope(|| {
                    tracing::warn!(member, rollout, %fence, reason, "failed to post assignment to agent webhook");
                });
                pending.next_attempt_at = Instant::now() + pending.backoff.next_delay();
            }
        }
    }
}

async fn post(
    client: Result<reqwest::Client, mtls::Error>,
    url: String,
    assignment: RolloutAssignment,
) -> (Fence, PostOutcome, std::time::Instant) {
    let started = std::time::Instant::now();
    let fence = assignment.spec.fence;
    let body = super::encode(&assignment);
    let client = match client {
        Ok(client) => client,
        Err(error) => return (fence, PostOutcome::Failed(crate::common::logging::with_causes(&error)), started),
    };
    let request = client.post(url).header(reqwest::header::CONTENT_TYPE, "application/json").body(body);
    let outcome = match request.headers(telemetry::trace_headers()).timeout(POST_TIMEOUT).send().await {
        // A conflict means that the agent has seen a higher assignment fence, so it already has a newer assignment.
        Ok(response) if response.status().is_success() || response.status() == reqwest::StatusCode::CONFLICT => {
            PostOutcome::Delivered
        }
        Ok(response) => PostOutcome::Failed(crate::common::logging::describe_error_response(response).await),
        Err(error) => PostOutcome::Failed(crate::common::logging::with_causes(&error)),
    };
    (fence, outcome, started)
}

#[cfg(test)]
#[path = "webhook_test.rs"]
mod tests;
