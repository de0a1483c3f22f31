//! The loop that decides: on the leader only, one rollout at a time, each decision one fenced transaction.

mod announcer;
mod commit;
mod epoch;
mod recorder;
mod recovery;
mod rewound;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crds::{Fence, Revision};
use federated_store::{Store, TermFence};
use kube::ResourceExt as _;
use rollout_core::replay::RecordedInputs;
use rollout_core::{Decider, Decision, Inputs, Map, MemberFacts, Millis, News, is_recovering, lint_decision};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::bus::{Dirty, Subscription};
use crate::http::went_back;
use crate::loss::Loss;
use crate::pictures::{Look, Pictures};
use crate::records::Proof;
use crate::world::World;
use crate::{clock, mirror};
pub(crate) use commit::{KEPT_DECISIONS, MOVED_AT_ONCE};
pub(crate) use epoch::{EpochKeeper, is_credible};
pub(crate) use recorder::Recorder;

use announcer::Announcer;
use commit::{Before, Commit};

/// The pause after a commit that failed. After a decision that panicked or broke an invariant, the rollout waits a
/// hundred times as long.
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// The time after which everything is looked at, whatever was told: heals what a lost notice left behind.
const RESYNC_EVERY: Duration = Duration::from_secs(30);
/// The greatest age of the members' facts within one pass over the rollouts.
const FACTS_FOR: Duration = Duration::from_millis(100);
/// The longest time that a new leader waits for the hub's fresh lists.
const LIST_PATIENCE: Duration = Duration::from_secs(5);
/// The pause between two looks while the pictures of hub and store are not complete.
const INCOMPLETE_PAUSE: Duration = Duration::from_millis(100);

/// Decides while this replica leads.
pub(crate) async fn run(world: Arc<World>, keeper: EpochKeeper, fence: TermFence, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = drive(&world, &keeper, fence) => {}
    }
    world.pictures.judging_since.store(0, Ordering::Relaxed);
}

async fn drive(world: &World, keeper: &EpochKeeper, fence: TermFence) {
    let mut changes = world.pictures.bus.subscribe();
    loop {
        let epoch = epoch::ensure(&world.pictures, &world.store, &world.metrics, keeper, fence).await;
        tracing::info!(epoch, term = fence.0, "deciding");
        let mut driver = Driver::new(world, fence, epoch);
        await_pictures(&world.pictures, &world.store).await;
        let ended = match driver.recover().await {
            Some(ended) => ended,
            None => driver.go_on(&mut changes).await,
        };
        match ended {
            StopReason::Fenced => return,
            StopReason::WentBack => world.pictures.judging_since.store(0, Ordering::Relaxed),
        }
    }
}

/// Waits until the pictures of hub and store are complete and as new as this term. A hub that is away doesn't keep
/// the driver from what may go on without it, but a short wait keeps it from calling a hub silent that only was not
/// listed yet.
async fn await_pictures(pictures: &Pictures, store: &Store) {
    mirror::catch_up(pictures, store).await;
    let patience = Instant::now() + LIST_PATIENCE;
    loop {
        let complete = pictures.hub().is_complete() && pictures.is_mirrored();
        let fresh = pictures.hub().is_fresh(Instant::now());
        if complete && (fresh || Instant::now() > patience) {
            return;
        }
        tokio::time::sleep(INCOMPLETE_PAUSE).await;
    }
}

enum Turn {
    /// There is more to decide at once.
    Again,
    Done,
    /// Another leader has taken over.
    Fenced,
}

/// The reason why deciding ended.
enum StopReason {
    /// Another leader has taken over.
    Fenced,
    /// The store is behind what others know: it needs a new epoch.
    WentBack,
}

struct Driver<'a> {
    world: &'a World,
    fence: TermFence,
    epoch: i64,
    /// The time at which to look at a rollout again, by uid.
    due: BTreeMap<String, Instant>,
    recorder: Recorder,
    announcer: Announcer,
    /// The latest decision about each rollout, by uid.
    decided: BTreeMap<String, LatestDecision>,
}

/// The part of a decision that the next one about the same rollout needs.
struct LatestDecision {
    decider: Decider,
    inputs: Inputs,
    /// Revision of the store that it was taken on.
    revision: u64,
}

impl<'a> Driver<'a> {
    fn new(world: &'a World, fence: TermFence, epoch: i64) -> Self {
        Self {
            world,
            fence,
            epoch,
            due: BTreeMap::new(),
            recorder: Recorder::default(),
            announcer: Announcer::default(),
            decided: BTreeMap::new(),
        }
    }

    async fn go_on(&mut self, changes: &mut Subscription) -> StopReason {
        self.world.pictures.judging_since.store(clock::now_millis(), Ordering::Relaxed);
        let mut dirty = BTreeSet::new();
        let mut resync_at = Instant::now();
        loop {
            dirty.extend(self.gather(changes, &mut resync_at, dirty.is_empty()).await);
            // Each lock is released before the next is taken.
            let proven = self.world.pictures.mirror().proof.is_some();
            if proven || self.world.pictures.told_epoch(self.epoch).is_some() {
                return StopReason::WentBack;
            }
            let (mut members, mut looked_at) = (self.members().await, Instant::now());
            for uid in std::mem::take(&mut dirty) {
                // A pass commits and so takes a while; a rollout must not be held against members of long ago.
                if looked_at.elapsed() > FACTS_FOR {
                    (members, looked_at) = (self.members().await, Instant::now());
                }
                match self.turn(&uid, &members).await {
                    Turn::Again => drop(dirty.insert(uid)),
                    Turn::Done => {}
                    Turn::Fenced => return StopReason::Fenced,
                }
            }
        }
    }

    /// The rollouts to look at now; waits for one when `wait` is set.
    async fn gather(&mut self, changes: &mut Subscription, resync_at: &mut Instant, wait: bool) -> BTreeSet<String> {
        let now = Instant::now();
        // The hub falls silent by nothing happening, so nobody tells.
        let silent_at = self.world.pictures.hub().fresh_until().filter(|at| *at > now);
        let next = self.due.values().copied().chain([*resync_at]).chain(silent_at).min();
        let until = if wait { next } else { Some(now) };
        let dirty = changes.next(Duration::ZERO, until).await;
        let now = Instant::now();
        let resync = *resync_at <= now || silent_at.is_some_and(|at| at <= now);
        if resync {
            *resync_at = now + RESYNC_EVERY;
            self.decided.clear();
        }
        let mut uids = self.concerned(dirty, resync);
        uids.extend(self.due.iter().filter(|(_, at)| **at <= now).map(|(uid, _)| uid.clone()));
        uids
    }

    fn concerned(&self, dirty: Dirty, resync: bool) -> BTreeSet<String> {
        let Dirty { everything, mut rollouts, assignments: _, members, workloads: _, claims, alerts, leader } = dirty;
        rollouts.extend(self.world.pictures.rollouts_on(&claims));
        if alerts {
            rollouts.extend(self.world.pictures.mirror().heeding_alerts().cloned());
        }
        if !everything && !leader && !resync && members.is_empty() {
            return rollouts;
        }
        // A member may belong to any rollout that selects by label; its reports come as their rollout's changes.
        rollouts.into_iter().chain(self.world.pictures.rollouts()).collect()
    }

    async fn turn(&mut self, uid: &str, members: &Map<MemberFacts>) -> Turn {
        self.due.remove(uid);
        let Some(loss) = self.world.pictures.contain(uid, || self.loss(uid, members)) else {
            return self.stands_still(uid);
        };
        if let Some(proof) = loss {
            // Whether it was written shows in the mirror; if not, the next look tries again.
            let _ = went_back::record(&self.world.store, self.fence, proof).await;
            return Turn::Done;
        }
        if !self.is_ours(uid) {
            self.recorder.forget(uid);
            self.announcer.forget(uid);
            self.decided.remove(uid);
            return Turn::Done;
        }
        self.announcer.catch_up(self.world, uid).await;
        let started = std::time::Instant::now();
        let Some((mut before, decision)) = self.decide(uid, members) else {
            self.world.metrics.observe("decide", "broken", started);
            return self.stands_still(uid);
        };
        self.world.metrics.observe("decide", "ok", started);
        if let Some(at) = decision.wake_at {
            self.due.insert(uid.to_owned(), instant(at, before.now));
        }
        let more = decision.more;
        let commit = Commit { world: self.world, fence: self.fence, epoch: self.epoch, uid };
        match commit.run(&mut before, &decision, &mut self.announcer).await {
            Ok(commit::CommitOutcome::Committed { revision }) => {
                self.remember(before, &decision, revision);
                // What was committed comes back as a change of the mirror and is looked at again then.
                if more { Turn::Again } else { Turn::Done }
            }
            Ok(commit::CommitOutcome::Nothing) => Turn::Done,
            Ok(commit::CommitOutcome::Fenced) => Turn::Fenced,
            Err(error) => {
                let span = telemetry::line(uid, decision.state.header.runs_started);
                span.in_scope(|| {
                    tracing::warn!(uid, error = crate::logging::with_causes(&error), "a decision was not committed");
                });
                // Perhaps it was, though nobody could say so.
                self.decided.remove(uid);
                self.due.insert(uid.to_owned(), Instant::now() + RETRY_PAUSE);
                Turn::Done
            }
        }
    }

    /// Leaves a rollout alone for a while at which the controller fails.
    fn stands_still(&mut self, uid: &str) -> Turn {
        self.due.insert(uid.to_owned(), Instant::now() + RETRY_PAUSE * 100);
        Turn::Done
    }

    /// Keeps what the next decision's record builds on.
    fn remember(&mut self, before: Before, decision: &Decision, revision: u64) {
        let Some(recorded) = before.recorded else { return };
        if matches!(recorded, RecordedInputs::NotReplayable { .. }) {
            self.world.metrics.decisions_not_replayable.inc();
        }
        let generation = i64::try_from(revision).unwrap_or(i64::MAX);
        self.recorder.committed(recorded, decision, Fence { epoch: self.epoch, generation });
    }

    /// True if decisions about a rollout may be taken: it has our finalizer, is being deleted, or is gone from the hub
    /// and known to the store. Without our finalizer it could vanish unnoticed, so nothing is decided before the
    /// finalizer is there.
    fn is_ours(&self, uid: &str) -> bool {
        let known = self.world.pictures.mirror().runs_started(uid);
        let hub = self.world.pictures.hub();
        match hub.rollout_by_uid(uid) {
            Some(object) => object.metadata.deletion_timestamp.is_some() || object.has_finalizer(),
            None => known.is_some(),
        }
    }

    /// Returns a proof that the store went back if the rollout's status on the hub knows a later run, or a later end of
    /// a run, than the store: a status is computed from committed records only. None while the rollout is being
    /// recovered, as the store then still learns what it lacks.
    fn loss(&self, uid: &str, members: &Map<MemberFacts>) -> Option<Proof> {
        let object = self.world.pictures.hub().rollout_by_uid(uid).cloned()?;
        let status = object.status.as_ref()?;
        let loss = Loss::of(status, self.world.pictures.mirror().rollout(uid).map(|stored| &stored.state.header))?;
        let look = self.world.pictures.look(uid, members);
        // While the hub is rewound nothing is adopted, so each new epoch would find the same loss again.
        if look.inputs.hub.rewound.is_some() || is_recovering(&look.state, &look.inputs) {
            return None;
        }
        let revision = i64::try_from(self.world.pictures.mirror().revision).unwrap_or(i64::MAX);
        let fence = Fence { epoch: self.epoch, generation: revision };
        let told = format!("the status of rollout {}: {}", object.name_any(), loss.message());
        Some(Proof { fence, told, at: clock::now_millis() })
    }

    /// Decides. A panic concerns this rollout alone: the others go on, and it is tried again later.
    fn decide(&mut self, uid: &str, members: &Map<MemberFacts>) -> Option<(Before, Decision)> {
        let decided = self.decided.remove(uid);
        let (before, decision, broken, decided) =
            self.world.pictures.contain(uid, || self.decide_after(decided, uid, members))?;
        if !broken.is_empty() {
            tracing::error!(uid, broken = broken.join("; "), "a decision breaks invariants and is not committed");
            self.world.metrics.invariant_violations.inc();
            return None;
        }
        self.decided.insert(uid.to_owned(), decided);
        self.world.pictures.incidents.end_panic(&before.state.header.name);
        Some((before, decision))
    }

    /// Decides, and tells which invariants the decision breaks.
    fn decide_after(
        &self,
        decided: Option<LatestDecision>,
        uid: &str,
        members: &Map<MemberFacts>,
    ) -> (Before, Decision, Vec<String>, LatestDecision) {
        let Look { state, header_revision, revision, inputs } = self.world.pictures.look(uid, members);
        let reported = decided
            .as_ref()
            .filter(|before| inputs.brings_only_reports(&before.inputs))
            .and_then(|before| self.world.pictures.mirror().reported_since(uid, before.revision));
        let news = reported.map_or(News::Everything, News::Reports);
        let mut decider = decided.map(|before| before.decider).unwrap_or_default();
        let decision = decider.decide(&state, &inputs, news);
        let broken = lint_decision(&state, &decision, &inputs);
        let recorded = self.recorder.record(&state, &decision, &inputs);
        let before = Before { state, header_revision, wanted: wanted_by(&inputs), now: inputs.now, recorded };
        (before, decision, broken, LatestDecision { decider, inputs, revision })
    }
}

/// The revision that the hub asks for.
fn wanted_by(inputs: &Inputs) -> Option<Revision> {
    inputs.desired.rollout()?.payload.as_ref().map(|payload| payload.revision.clone())
}

/// The instant of a wall-clock time, a little late rather than early.
fn instant(at: Millis, now: Millis) -> Instant {
    let left = u64::try_from(at.saturating_sub(now)).unwrap_or(0);
    Instant::now() + Duration::from_millis(left.saturating_add(1))
}

#[cfg(test)]
#[path = "driver/driver_test.rs"]
mod tests;
#[cfg(test)]
mod turn_test;
