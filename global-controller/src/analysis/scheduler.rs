//! Takes the measurements that open gates need and stores the facts. Runs on the leader.
//!
//! A round takes all measurements that are due for one rollout. Its writes carry the leader-term fence ([`TermFence`]),
//! so the store rejects them once another replica leads. While a source is behind, rounds wait in the [`RoundQueue`].

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crds::QueryResult;

use rollout_core::{
    CompletedMeasurement, DueMeasurements, Fact, FactKey, MeasurementRequest, QueryTarget, RunNumber, TimeDelta,
    Timestamp, build_rounds, describe_fact, has_request_counts, is_failed_rate, measurements_due, record_results,
};
use store::{Op, TermFence};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::facts::{WriteOutcome, fact_ops, write_facts};
use super::providers::{Measurer, PartialResults, run_ready_requests, run_requests};
use super::queue::{Lane, Round, RoundQueue};
use super::{live_images, members};
use crate::cache::bus::{DirtySet, Notification};

use crate::common::clock;
use crate::status::history;

/// Finding the due measurements reads all members of a rollout, and any report asks for it again. Changes are therefore
/// collected for this many times as long as the last search took.
const DEBOUNCE_FACTOR: u32 = 10;
/// The limit of that delay, a sixth of the default interval.
const MAX_DEBOUNCE: Duration = Duration::from_secs(5);
/// Delay before retrying a round whose facts could not be written.
const RETRY_DELAY: TimeDelta = TimeDelta::from_secs(1);
/// How long a round with only preflights lets later measurements go first. It bounds what that adds to the start of a run.
const PREFLIGHT_DELAY: Duration = Duration::from_mins(1);
/// The fewest rounds that may query a source at once, so that a low `maxConcurrent` still leaves room for several tenants.
const MIN_SLOTS: usize = 16;
/// The time between looks at a queue that is not empty, which also update the backlog metrics.
const QUEUE_INTERVAL: Duration = Duration::from_secs(1);

/// Takes measurements while this replica is the leader.
pub(crate) async fn run(measurer: Arc<Measurer>, term_fence: TermFence, stop: CancellationToken) {
    let live_images = live_images::run(Arc::clone(&measurer), term_fence);
    let rounds = RoundScheduler {
        measurer,
        term_fence,
        next_due_at: BTreeMap::new(),
        queue: RoundQueue::default(),
        in_flight: HashMap::new(),
        tasks: JoinSet::new(),
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = rounds.run() => {}
        () = live_images => {}
    }
}

struct RoundScheduler {
    measurer: Arc<Measurer>,
    term_fence: TermFence,
    /// The time of the next measurement, by rollout UID. Only rollouts with an open gate have an entry.
    next_due_at: BTreeMap<String, Timestamp>,
    /// At most one round per rollout. A series must not be measured concurrently, or one measurement would be lost.
    queue: RoundQueue,
    /// The rollouts being measured, by task.
    in_flight: HashMap<Id, String>,
    tasks: JoinSet<WriteOutcome>,
}

impl Drop for RoundScheduler {
    /// A replica that has stopped leading has no backlog.
    fn drop(&mut self) {
        self.measurer.metrics.queries.set_backlog(&BTreeMap::new());
    }
}

impl RoundScheduler {
    async fn run(mut self) {
        let mut changes = self.measurer.caches.bus.subscribe(Notification::affects_rollouts);
        let mut resume_at = Instant::now();
        let mut ticks = tokio::time::interval(QUEUE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let next = self.next_due_at.iter().filter(|(uid, _)| !self.queue.contains(uid)).map(|(_, at)| *at).min();
            let until = next.map(|at| Instant::now() + (at - clock::now()).to_duration().unwrap_or_default());
            let debounce = resume_at.saturating_duration_since(Instant::now());
            let mut has_changes = false;
            let uids = tokio::select! {
                dirty = changes.next(debounce, until) => {
                    has_changes = true;
                    self.affected_rollouts(dirty)
                }
                Some(finished) = self.tasks.join_next_with_id() => match self.handle_finished(finished) {
                    Some(uids) => uids,
                    None => return,
                },
                _ = ticks.tick(), if !self.queue.is_empty() => BTreeSet::new(),
            };
            let started = Instant::now();
            self.start_rounds(uids);
            self.measurer.metrics.queries.set_backlog(&self.queue.backlog(started));
            // During a backlog, rounds finish all the time. If each extended the wait, no change would ever be read.
            if has_changes {
                resume_at = Instant::now() + (started.elapsed() * DEBOUNCE_FACTOR).min(MAX_DEBOUNCE);
            }
        }
    }

    /// Handles a finished round. Returns the rollouts to check again, or `None` if another leader has taken over. A
    /// panic counts as a failed write: the rollout is measured again and others are unaffected.
    fn handle_finished(&mut self, finished: Result<(Id, WriteOutcome), JoinError>) -> Option<BTreeSet<String>> {
        let (id, outcome) = finished.unwrap_or_else(|error| {
            tracing::error!(rollout = self.in_flight.get(&error.id()), %error, "measurement task panicked");
            self.measurer.metrics.invariant_violations.inc();
            (error.id(), WriteOutcome::Failed)
        });
        let uid = self.in_flight.remove(&id).inspect(|uid| self.queue.finish(uid));
        match outcome {
            WriteOutcome::Fenced => None,
            WriteOutcome::Written => Some(uid.into_iter().collect()),
            WriteOutcome::Failed => {
                let at = clock::now() + RETRY_DELAY;
                self.next_due_at.extend(uid.map(|uid| (uid, at)));
                Some(BTreeSet::new())
            }
        }
    }

    /// Returns the rollouts whose gate may have opened, changed or closed, and those with a measurement due.
    fn affected_rollouts(&self, dirty: DirtySet) -> BTreeSet<String> {
        let mut uids = dirty.rollouts;
        // A member that a policy no longer blocks needs a preflight.
        if dirty.everything || dirty.policies {
            uids.extend(self.measurer.caches.mirror.read().rollout_uids().cloned());
        }
        let now = clock::now();
        uids.extend(self.next_due_at.iter().filter(|(_, at)| **at <= now).map(|(uid, _)| uid.clone()));
        uids
    }

    /// Starts the waiting rounds that now have a slot, and then starts or queues those of `uids` that are due.
    fn start_rounds(&mut self, uids: BTreeSet<String>) {
        let is_measured = |uid: &String| {
            if self.measurer.caches.unreadable_hold(uid).is_some() {
                return false;
            }
            let mirror = self.measurer.caches.mirror.read();
            mirror.rollout(uid).is_some_and(|stored| {
                rollout_core::is_measured(&stored.state)
                    || rollout_core::needs_cleanup(&stored.state, &mirror.evidence(uid))
            })
        };
        let (open, closed): (Vec<String>, Vec<String>) = uids.into_iter().partition(is_measured);
        for uid in closed {
            self.next_due_at.remove(&uid);
        }
        let measurer = Arc::clone(&self.measurer);
        let members = LazyCell::new(|| measurer.caches.member_facts());
        let find_due = |uid: &str| {
            let due = measurer.caches.catch_panic(uid, || {
                let snapshot = measurer.caches.snapshot(uid, &members);
                snapshot.is_validated.then(|| measurements_due(&snapshot.state, &snapshot.inputs))
            });
            due.flatten()
        };
        // A source that hangs frees its slots too slowly for each gate to report that in time.
        let is_stuck =
            |round: &Round| round.lane.sources.iter().any(|source| measurer.sources.is_silent(source, round.queued_at));
        while let Some(uid) = self.queue.start_next(Instant::now(), is_stuck) {
            match self.record_due(&uid, find_due(&uid)) {
                Some(due) => self.spawn_round(uid, due),
                None => self.queue.finish(&uid),
            }
        }
        for uid in open {
            if !self.queue.contains(&uid)
                && let Some(due) = self.record_due(&uid, find_due(&uid))
                && self.queue.push(uid.clone(), describe_round(&measurer, &uid, &due))
            {
                self.spawn_round(uid, due);
            }
        }
    }

    /// Records when a rollout is checked next, and returns `due` if it needs a round. It is `None` if that is unknown.
    fn record_due(&mut self, uid: &str, due: Option<DueMeasurements>) -> Option<DueMeasurements> {
        // A due time in the past would cause a busy loop.
        match due.as_ref().map_or(Some(clock::now() + RETRY_DELAY), |due| due.next_at) {
            Some(at) => drop(self.next_due_at.insert(uid.to_owned(), at)),
            None => drop(self.next_due_at.remove(uid)),
        }
        due.filter(|due| !(due.requests.is_empty() && due.obsolete.is_empty()))
    }

    fn spawn_round(&mut self, uid: String, due: DueMeasurements) {
        let run = self.measurer.caches.mirror.read().runs_started(&uid).unwrap_or(RunNumber::NONE);
        let round = run_round(Arc::clone(&self.measurer), self.term_fence, uid.clone(), due);
        let task = self.tasks.spawn(round.instrument(telemetry::log_span(&uid, run.get())));
        self.in_flight.insert(task.id(), uid);
    }
}

fn find_tenant(measurer: &Measurer, uid: &str) -> String {
    measurer.caches.hub.read().rollout_by_uid(uid).map(|rollout| rollout.tenant()).unwrap_or_default()
}

/// Returns what the queue needs to know about the due measurements of a rollout.
fn describe_round(measurer: &Measurer, uid: &str, due: &DueMeasurements) -> Round {
    let mut sources = BTreeSet::new();
    let mut labels = BTreeSet::new();
    for query in due.requests.iter().flat_map(|request| &request.queries) {
        let QueryTarget::Source(source) = &query.target else {
            labels.insert(members::SOURCE_LABEL);
            continue;
        };
        labels.insert(source.as_str());
        if query.check.is_none() {
            sources.insert(source.as_str());
        }
    }
    // As many rounds as permits keep the source busy even if each has only one query.
    let slots = sources.iter().filter_map(|source| measurer.sources.max_concurrent(source)).fold(MIN_SLOTS, usize::max);
    let mut delay = Duration::ZERO;
    if due.requests.iter().all(MeasurementRequest::is_preflight) {
        // The rollout's own measurements share its round, and must not yield with the preflights.
        let until_measurement = due.next_series_at.map(|at| (at - clock::now()).to_duration().unwrap_or_default());
        delay = until_measurement.map_or(PREFLIGHT_DELAY, |until| until.min(PREFLIGHT_DELAY));
    }
    let queued_at = Instant::now();
    Round {
        lane: Lane { sources: sources.into_iter().map(str::to_owned).collect(), slots },
        tenant: find_tenant(measurer, uid),
        labels: labels.into_iter().map(str::to_owned).collect(),
        queued_at,
        yields_until: queued_at + delay,
    }
}

/// Measures all due series of a rollout and stores the facts.
async fn run_round(measurer: Arc<Measurer>, term_fence: TermFence, uid: String, due: DueMeasurements) -> WriteOutcome {
    let started = std::time::Instant::now();
    let DueMeasurements { requests: due_requests, mut obsolete, .. } = due;
    let tenant = find_tenant(&measurer, &uid);
    let (facts, history_ops) = measure(&measurer, &tenant, &uid, due_requests).await;
    // Data that was on time at the start of the round may have turned out to be late.
    let measured: BTreeSet<FactKey> = facts.iter().map(Fact::key).collect();
    obsolete.retain(|key| !measured.contains(key));
    let operations = history_ops.into_iter().chain(fact_ops(&uid, &facts, &obsolete)).collect();
    let outcome = write_facts(&measurer.caches.mirror, &measurer.store, term_fence, &uid, operations).await;
    let label = if outcome == WriteOutcome::Written { "ok" } else { "error" };
    measurer.metrics.observe("measure", label, started);
    outcome
}

/// Returns the facts, and the operations that add the measurements to the history.
async fn measure(measurer: &Measurer, tenant: &str, uid: &str, due: Vec<MeasurementRequest>) -> (Vec<Fact>, Vec<Op>) {
    let before = measurer.caches.mirror.read().evidence(uid);
    let (refused, allowed): (Vec<_>, Vec<_>) = due.into_iter().partition(|request| request.range_violation.is_some());
    let PartialResults { mut requests, mut results, data_ends } = run_ready_requests(measurer, tenant, allowed).await;
    confirm_failed_rates(measurer, tenant, &requests, &mut results).await;
    // A preflight expires, so a slow round must not use up its lifetime.
    for request in requests.iter_mut().filter(|request| request.is_preflight()) {
        request.at = clock::now() - request.lag;
    }
    let answered = requests.iter().zip(&results);
    let measured: Vec<_> =
        answered.clone().map(|(request, results)| record_results(request, &before, results)).collect();
    let completed = answered.zip(&measured);
    let completed =
        completed.map(|((request, results), fact)| CompletedMeasurement { request, results, fact: fact.as_ref() });
    let mut history_ops = Vec::new();
    for round in build_rounds(&completed.collect::<Vec<_>>(), &before) {
        match history::record_round(uid, &round) {
            Ok(operations) => history_ops.extend(operations),
            Err(error) => tracing::error!(uid, %error, "failed to encode a measurement round"),
        }
    }
    let mut facts: Vec<_> = refused.iter().filter_map(|request| record_results(request, &before, &[])).collect();
    facts.extend(data_ends.into_iter().chain(measured.into_iter().flatten()));
    let now = clock::now();
    for fact in &mut facts {
        fact.set_received_at(now);
        tracing::debug!(uid, found = describe_fact(fact), "measured");
    }
    (facts, history_ops)
}

/// Repeats the queries of failed success rates until their results stop changing, at most twice.
///
/// A user's `good` and `total` are separate requests. If Prometheus ingests a late sample between them, they cover different
/// periods despite the same evaluation time, and a healthy revision appears to fail.
async fn confirm_failed_rates(
    measurer: &Measurer,
    tenant: &str,
    requests: &[MeasurementRequest],
    results: &mut [Vec<QueryResult>],
) {
    let mut unconfirmed: Vec<_> =
        requests.iter().zip(results).filter(|(request, results)| is_failed_rate(request, results)).collect();
    for _ in 0..2 {
        let repeated: Vec<_> = unconfirmed.iter().map(|(request, _)| (*request).clone()).collect();
        let mut new_results = run_requests(measurer, tenant, &repeated).await.into_iter();
        unconfirmed.retain_mut(|(request, results)| {
            // An outage does not cancel a failure.
            let new = new_results.next().filter(|new| has_request_counts(request, new) && new != *results);
            new.map(|new| **results = new).is_some()
        });
    }
}

#[cfg(test)]
#[path = "scheduler_test.rs"]
mod tests;
