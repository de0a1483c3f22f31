//! Posts assignments to the webhooks of members that have one. The leader's job; the stream carries the same.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crds::{Fence, RolloutAssignment};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::least_epoch;
use super::objects::{self, Payloads};
use crate::bus::{Dirty, Subscription};
use crate::fault;
use crate::world::World;

/// Posts that are under way at once.
const AT_ONCE: usize = 64;
/// Deadline of one post: the agent answers once its API server has the object.
const DEADLINE: Duration = Duration::from_secs(5);
/// The pause before the next attempt at one member after a failure: the first, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));

/// The key of an assignment: (member, rollout's name).
type Target = (String, String);

/// Makes the client for the webhook of the member of this name: it talks to no other.
pub(crate) type ClientOf = Arc<dyn Fn(&str) -> Result<reqwest::Client, mutual_tls::Error> + Send + Sync>;

/// Posts while this replica leads.
pub(crate) async fn run(world: Arc<World>, clients: ClientOf, stop: CancellationToken) {
    let changes = world.pictures.bus.subscribe();
    let pusher = Pusher { world, clients, pending: BTreeMap::new(), under_way: HashMap::new(), posts: JoinSet::new() };
    tokio::select! {
        () = stop.cancelled() => {}
        () = pusher.run(changes) => {}
    }
}

#[derive(Debug)]
struct Pending {
    /// The time of the next attempt.
    at: Instant,
    pause: Duration,
    under_way: bool,
}

enum PostOutcome {
    /// The agent has it, or something newer.
    Delivered,
    Failed(String),
}

struct Pusher {
    world: Arc<World>,
    clients: ClientOf,
    /// The assignments that have to be posted. Bounded by the number of assignments.
    pending: BTreeMap<Target, Pending>,
    /// The assignments that are being posted, by task.
    under_way: HashMap<Id, Target>,
    posts: JoinSet<(Fence, PostOutcome, std::time::Instant)>,
}

impl Pusher {
    async fn run(mut self, mut changes: Subscription) {
        loop {
            self.start_due();
            let next = self.pending.values().filter(|one| !one.under_way).map(|one| one.at).min();
            let next = next.filter(|_| self.posts.len() < AT_ONCE);
            tokio::select! {
                dirty = changes.next(Duration::ZERO, next) => self.add(dirty),
                Some(ended) = self.posts.join_next_with_id() => self.ended(ended),
            }
        }
    }

    fn add(&mut self, dirty: Dirty) {
        let targets: Vec<Target> = if dirty.everything {
            self.world
                .pictures
                .mirror()
                .all_assignments()
                .map(|(member, rollout)| (member.clone(), rollout.clone()))
                .collect()
        } else {
            dirty.assignments.into_iter().collect()
        };
        let now = Instant::now();
        for target in targets {
            let pending = self.pending.entry(target);
            pending.and_modify(|pending| (pending.at, pending.pause) = (now, PAUSES.0)).or_insert(Pending {
                at: now,
                pause: PAUSES.0,
                under_way: false,
            });
        }
    }

    fn start_due(&mut self) {
        let now = Instant::now();
        let due = self.pending.iter().filter(|(_, one)| !one.under_way && one.at <= now);
        let due: Vec<Target> = due.map(|(target, _)| target.clone()).collect();
        for target in due {
            if self.posts.len() >= AT_ONCE {
                return;
            }
            match self.wanted(&target) {
                Some((speaker, url, assignment)) => {
                    if let Some(pending) = self.pending.get_mut(&target) {
                        pending.under_way = true;
                    }
                    fault::pass(fault::Stage::Act);
                    let client = (self.clients)(&speaker);
                    let run = &assignment.spec.rollout;
                    let span = telemetry::span("assign", &run.uid, run.run);
                    let post = post(Arc::clone(&self.world.payloads), client, url, assignment).instrument(span);
                    let post = self.posts.spawn(post);
                    self.under_way.insert(post.id(), target);
                }
                None => drop(self.pending.remove(&target)),
            }
        }
    }

    /// The assignment, with the member whose agent gets it and the URL there, if that agent has a webhook and has not
    /// answered yet.
    fn wanted(&self, (member, rollout): &Target) -> Option<(String, String, RolloutAssignment)> {
        let hub = self.world.pictures.hub();
        let mirror = self.world.pictures.mirror();
        let epoch = least_epoch(&self.world.store, mirror.epoch);
        let assignment = mirror.assignment(member, rollout).filter(|one| one.spec.fence.epoch >= epoch)?;
        let speaker = self.world.pictures.speaker(member, assignment);
        let endpoint = hub.member(speaker)?.spec.connection.endpoint.clone()?;
        let understood = objects::is_understood(&mirror, speaker, assignment);
        let answered = mirror.report(member, rollout).is_some_and(|one| one.status.fence >= assignment.spec.fence);
        let url = format!("{}/reconcile", endpoint.trim_end_matches('/'));
        let sent = || assignment.clone().to_hub(&self.world.pictures.hub_member);
        (understood && !answered).then(|| (speaker.to_owned(), url, sent()))
    }

    /// A post that panicked counts as one that failed: it is tried again, and the others don't notice.
    fn ended(&mut self, ended: Result<(Id, (Fence, PostOutcome, std::time::Instant)), JoinError>) {
        let (id, fence, posted) = match ended {
            Ok((id, (fence, posted, started))) => {
                let word = if matches!(posted, PostOutcome::Delivered) { "ok" } else { "error" };
                self.world.metrics.observe("webhook", word, started);
                (id, fence, posted)
            }
            Err(error) => {
                self.world.metrics.invariant_violations.inc();
                (error.id(), Fence::default(), PostOutcome::Failed(error.to_string()))
            }
        };
        if let Some(target) = self.under_way.remove(&id) {
            self.settle(&target, fence, posted);
        }
    }

    fn settle(&mut self, target: &Target, fence: Fence, posted: PostOutcome) {
        let (member, rollout) = target;
        let Some(pending) = self.pending.get_mut(target) else { return };
        pending.under_way = false;
        match posted {
            PostOutcome::Delivered => {
                let current = self.world.pictures.mirror().assignment(member, rollout).map(|one| one.spec.fence);
                if current.is_none_or(|current| current == fence) {
                    self.pending.remove(target);
                } else {
                    pending.at = Instant::now();
                }
            }
            PostOutcome::Failed(reason) => {
                let of = self.world.pictures.mirror().assignment(member, rollout).map(|one| one.spec.rollout.clone());
                let span = of.map_or_else(tracing::Span::none, |of| telemetry::line(&of.uid, of.run));
                span.in_scope(|| {
                    tracing::warn!(member, rollout, %fence, reason, "the agent's webhook did not take an assignment");
                });
                pending.at = Instant::now() + pending.pause;
                pending.pause = (pending.pause * 2).min(PAUSES.1);
            }
        }
    }
}

async fn post(
    payloads: Arc<Payloads>,
    client: Result<reqwest::Client, mutual_tls::Error>,
    url: String,
    mut assignment: RolloutAssignment,
) -> (Fence, PostOutcome, std::time::Instant) {
    let started = std::time::Instant::now();
    let fence = assignment.spec.fence;
    if let Err(error) = payloads.fill(&mut assignment).await {
        return (fence, PostOutcome::Failed(crate::logging::with_causes(&error)), started);
    }
    let client = match client {
        Ok(client) => client,
        Err(error) => return (fence, PostOutcome::Failed(crate::logging::with_causes(&error)), started),
    };
    let posted = match client.post(url).headers(telemetry::headers()).timeout(DEADLINE).json(&assignment).send().await {
        // Conflict: it has seen a higher fence, and so got something newer.
        Ok(answer) if answer.status().is_success() || answer.status() == reqwest::StatusCode::CONFLICT => {
            PostOutcome::Delivered
        }
        Ok(answer) => PostOutcome::Failed(crate::logging::refusal(answer).await),
        Err(error) => PostOutcome::Failed(crate::logging::with_causes(&error)),
    };
    (fence, posted, started)
}

#[cfg(test)]
#[path = "webhook_test.rs"]
mod tests;
