//! One look at one assignment: read what is there, decide, act, answer. Does I/O; what to do is decided in
//! [`ladder`].

pub mod apply;
pub mod causes;
pub mod contention;
pub mod deadline;
pub mod drift;
pub mod git;
pub mod grounds;
pub mod health;
mod images;
pub mod ladder;
pub mod manifests;
pub mod nodes;
pub mod plan;
mod pods;
pub mod said;
pub mod status;
pub mod stuck;
pub mod workload;

use std::sync::Arc;
use std::time::Instant;

use crds::{AGENT_MANAGER, Intent, Report, ReportOutcome, RolloutAssignment};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, PostParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use tracing::Instrument as _;

use self::causes::Causes;
use self::contention::Repairs;
use self::deadline::Deadlines;
use self::grounds::Grounds;
use self::ladder::Assessment;
use self::manifests::kinds::Kinds;
use self::manifests::rights::Rights;
use self::manifests::store::Store;
use self::said::ReportedRollouts;
use self::workload::Workload;
use crate::accept::fences::Fences;
use crate::assignment::{Assignment, Target};
use crate::cluster::{self, call};
use crate::hub::outbox::Outbox;
use crate::hub::resync::Resync;
use crate::lease::LeaseWatch;
use crate::logging::with_causes;
use crate::metrics::Metrics;
use crate::work::cache::Cache;
use crate::work::interests::Interests;
use crate::work::queue::Finish;

/// Looks in a row at most. The watch may lag behind what was read; then the newer assignment is looked at.
const LOOKS: u32 = 3;

/// The result of a look.
enum LookResult {
    Done(Finish),
    Newer(Box<RolloutAssignment>),
}

/// The live target of an assignment, as it was read: nothing where it doesn't matter, else one of the two.
#[derive(Default)]
struct Live {
    /// The workload, if it exists.
    workload: Option<Workload>,
    /// The objects.
    objects: manifests::RolloutObjects,
}

/// The reason why a look did not end well. Each such look is tried again, with a waiting time that grows.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The API server is not there, or somebody else was faster.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    /// The API server is not there, or somebody else was faster, at one of several objects.
    #[error("{object}")]
    Object {
        /// The object, in words.
        object: String,
        /// The underlying error.
        source: cluster::Error,
    },
    /// The API server refuses what is to be set; that was reported.
    #[error("the API server refuses what is to be set: {0}")]
    Refused(String),
    /// The assignment changed at each look.
    #[error("the assignment changed at each of {LOOKS} looks")]
    Restless,
    /// Somebody changed an object each time that it was to be applied.
    #[error("an object changed at each try to apply it")]
    Unsettled,
    /// Another pod holds the Lease.
    #[error("the Lease is not held")]
    NotHeld,
    /// A higher fence was seen than that of the assignment that is there.
    #[error("the assignment is older than the fence {0} that was seen")]
    Superseded(crds::Fence),
}

impl Error {
    /// True if somebody else was faster.
    fn is_conflict(&self) -> bool {
        matches!(self, Self::Cluster(error) | Self::Object { source: error, .. } if error.is_conflict())
    }

    /// True if the error may be the same at the next look, and the one after that: the API server has answered, or
    /// somebody whom it asks has not, such as a webhook.
    fn may_last(&self) -> bool {
        match self {
            Self::Cluster(error) | Self::Object { source: error, .. } => error.may_last(),
            _ => false,
        }
    }

    fn as_str(&self) -> &'static str {
        match self {
            _ if self.is_conflict() => "conflict",
            Self::Cluster(_) | Self::Object { .. } => "error",
            Self::Refused(_) => "refused",
            Self::Restless => "restless",
            Self::Unsettled => "unsettled",
            Self::NotHeld => "not_held",
            Self::Superseded(_) => "superseded",
        }
    }
}

/// The parts that a look works with.
pub struct Reconciler {
    /// The member's API server.
    pub client: Client,
    /// The assignments on the member's API server.
    pub assignments: Api<RolloutAssignment>,
    /// Finds out why pods don't serve.
    pub causes: Causes,
    /// The local assignments.
    pub cache: Arc<Cache>,
    /// The marks: an assignment below its mark is not acted on.
    pub fences: Fences,
    /// Takes the answers.
    pub outbox: Arc<Outbox>,
    /// Tells whether this pod holds the Lease: only the holder acts.
    pub held: LeaseWatch,
    /// Asks for the hub's complete list.
    pub resync: Arc<Resync>,
    /// The rollouts whose present status this term of the Lease has told the hub.
    pub said: ReportedRollouts,
    /// The deadlines that run.
    pub deadlines: Deadlines,
    /// The repairs of drift that were made lately.
    pub repairs: Repairs,
    /// The records that are kept of rollouts of whole objects.
    pub records: Store,
    /// The kinds that the API server has.
    pub kinds: Kinds,
    /// The rights of the agent to make objects.
    pub rights: Rights,
    /// The grounds on which rollouts may change something.
    pub grounds: Grounds,
    /// The places where the objects of rollouts are.
    pub interests: Arc<Interests>,
    /// Figures about this process.
    pub metrics: Arc<Metrics>,
}

impl Reconciler {
    /// Looks at the assignment of one rollout.
    pub async fn reconcile(&self, rollout: &str) -> Result<Finish, Error> {
        let Some(known) = self.cache.get(rollout) else {
            self.forget(rollout);
            return Ok(Finish::Forget);
        };
        let of = &known.spec.rollout;
        // Where nothing moves it is looked at all the same, for months; nobody wants that in the trace.
        let answered = known.status.as_ref().filter(|status| status.fence == known.spec.fence);
        let moves = answered
            .is_none_or(|status| matches!(status.outcome, ReportOutcome::Accepted | ReportOutcome::Progressing));
        let span = if moves { telemetry::span("apply", &of.uid, of.run) } else { telemetry::line(&of.uid, of.run) };
        let result = self.look_until_settled(rollout, &known).instrument(span.clone()).await;
        if let Err(error) = &result {
            span.in_scope(|| tracing::warn!(rollout, error = with_causes(error), "failed to reconcile, trying again"));
        }
        result
    }

    async fn look_until_settled(&self, rollout: &str, known: &RolloutAssignment) -> Result<Finish, Error> {
        let started = Instant::now();
        let mut result = self.look(known).await;
        for _ in 1..LOOKS {
            let Ok(LookResult::Newer(newer)) = &result else { break };
            let newer = newer.clone();
            result = self.look(&newer).await;
        }
        let result = match result {
            Ok(LookResult::Done(finish)) => Ok(finish),
            Ok(LookResult::Newer(_)) => Err(Error::Restless),
            Err(error) => self.tell(known, error).await,
        };
        if matches!(result, Ok(Finish::Forget)) {
            self.forget(rollout);
        }
        let word = result.as_ref().map_or_else(Error::as_str, |_| "ok");
        self.metrics.reconciled(known.spec.intent.as_str(), word, started.elapsed());
        result
    }

    /// Tells the hub why a look failed, where that may last: who waits for this member sees nothing else of it. The
    /// deadline runs meanwhile, and passes.
    async fn tell(&self, known: &RolloutAssignment, error: Error) -> Result<Finish, Error> {
        let is_told = error.may_last() && known.spec.intent != Intent::Withdraw && self.held.now();
        if !is_told {
            return Err(error);
        }
        let current = call("read the assignment", self.assignments.get_opt(&known.name_any())).await;
        let Ok(Some(current)) = current else { return Err(error) };
        if is_outdated(known, &current) {
            return Err(error);
        }
        let mut assignment = Assignment::of(&current);
        assignment.overdue = self.deadlines.passed(&assignment);
        let answer = ladder::stumbles_at(&assignment, with_causes(&error));
        let gives_up = answer.gives_up;
        match self.answer(&assignment, current, answer).await {
            Ok(finish) if gives_up => Ok(finish),
            _ => Err(error),
        }
    }

    fn forget(&self, rollout: &str) {
        self.said.forget(rollout);
        self.deadlines.forget(rollout);
        self.repairs.forget(rollout);
        self.interests.forget(rollout);
    }

    /// Takes one look at an assignment. The order matters (rule 15): first the workload, then the assignment from a
    /// quorum, then the mark, then the Lease. Whoever was overtaken after that fails on the workload's resourceVersion.
    async fn look(&self, known: &RolloutAssignment) -> Result<LookResult, Error> {
        let mut live = Live::default();
        match &known.spec.workload {
            None if known.spec.intent == Intent::Withdraw => live.objects = self.read_record(&known.spec).await?,
            Some(_) if known.spec.intent == Intent::Withdraw => {}
            // What it may not change it need not be able to read.
            Some(target) if self.grounds.refuses_images(&target.namespace).is_some() => {}
            Some(target) => live.workload = self.read_workload(target).await?,
            None => live.objects = Box::pin(self.read_objects(&Assignment::of(known))).await?,
        }
        // By the object's own name: somebody may have edited the rollout's.
        let found = call("read the assignment", self.assignments.get_opt(&known.name_any())).await?;
        let Some(current) = found else {
            // A look before may have deleted it and not been told so.
            if known.spec.intent == Intent::Withdraw && self.held.now() {
                self.forget_objects(&known.spec.rollout.name, &live.objects).await;
            }
            return Ok(LookResult::Done(Finish::Forget));
        };
        if is_outdated(known, &current) {
            return Ok(LookResult::Newer(Box::new(current)));
        }
        let mut assignment = Assignment::of(&current);
        assignment.overdue = self.deadlines.passed(&assignment);
        assignment.ended_jobs = std::mem::take(&mut live.objects.ended);
        assignment.contested = self.repairs.are_used_up(&assignment, Instant::now());
        if !assignment.intact {
            // The hub's list writes it anew.
            self.resync.ask();
        }
        // Boxed, as both hold many calls, and a look is large enough.
        let finish = match &known.spec.workload {
            Some(target) => Box::pin(self.step_images(&assignment, current, (target, live.workload))).await,
            None => Box::pin(self.step_objects(&assignment, current, live.objects)).await,
        };
        finish.map(LookResult::Done)
    }

    async fn withdraw(&self, assignment: &Assignment, current: RolloutAssignment) -> Result<Finish, Error> {
        self.check_lease()?;
        let name = &assignment.spec.rollout.name;
        let parameters = DeleteParams::default().preconditions(Preconditions {
            uid: current.metadata.uid,
            resource_version: current.metadata.resource_version,
        });
        match call("delete the assignment", self.assignments.delete(name, &parameters)).await {
            Ok(_) => {}
            Err(error) if error.is_missing() => {}
            Err(error) if error.is_conflict() => return Err(error.into()),
            Err(error) => {
                // It may be gone all the same, and then nobody would say so.
                self.resync.ask();
                return Err(error.into());
            }
        }
        tracing::info!(rollout = name, fence = %assignment.spec.fence, "withdrew the assignment");
        let answer =
            ladder::answer(assignment, None, ReportOutcome::Withdrawn, "the assignment is withdrawn".to_owned());
        if let Some(status) = status::next(assignment, answer, now()) {
            self.outbox.put(Report::new(&assignment.spec, status));
        }
        Ok(Finish::Forget)
    }

    /// Writes the status, if it is new, and then reports it.
    async fn answer(
        &self,
        assignment: &Assignment,
        mut current: RolloutAssignment,
        answer: Assessment,
    ) -> Result<Finish, Error> {
        let gives_up = answer.gives_up;
        let Some(status) = status::next(assignment, answer, now()) else { return self.repeat(assignment) };
        self.check_lease()?;
        let name = assignment.spec.rollout.name.clone();
        // Without an answer from the API server it may be written and never told.
        self.said.forget(&name);
        current.status = Some(status.clone());
        let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
        // With the resourceVersion that was read: a sequence is never given twice.
        call("write the status", self.assignments.replace_status(&name, &parameters, &current)).await?;
        if assignment.answered() != Some(status.outcome) {
            let (outcome, said) = (status.outcome.as_str(), &status.message);
            tracing::info!(rollout = name, fence = %assignment.spec.fence, outcome, said, "answered");
        }
        let end = self.deadlines.end(assignment, &status);
        self.outbox.put(Report::new(&assignment.spec, status));
        self.said.note(&name);
        if gives_up {
            tracing::warn!(rollout = name, fence = %assignment.spec.fence, "not healthy in time: goes back");
            return Ok(Finish::At(Instant::now()));
        }
        Ok(end.map_or(Finish::Fine, Finish::At))
    }

    /// Says once in each term what is there: a holder before may have written it and not lived to tell the hub. Twice
    /// does no harm, as the hub knows the sequence.
    fn repeat(&self, assignment: &Assignment) -> Result<Finish, Error> {
        let name = &assignment.spec.rollout.name;
        if let Some(status) = assignment.status.clone().filter(|_| !self.said.knows(name)) {
            self.check_lease()?;
            self.outbox.put(Report::new(&assignment.spec, status));
            self.said.note(name);
        }
        let end = assignment.status.as_ref().and_then(|status| self.deadlines.end(assignment, status));
        Ok(end.map_or(Finish::Fine, Finish::At))
    }

    /// Checks that no higher fence than the assignment's was seen. Two rollouts may have assignments for one object for
    /// a moment, and a pod that was paused may have written an old one: only the highest acts. Without marks (they were
    /// lost, and the hub is away) the last known state goes on.
    async fn check_mark(&self, assignment: &Assignment) -> Result<(), Error> {
        let marks = self.fences.read().await?.marks.unwrap_or_default();
        let mark = marks.of(&Target::from(&assignment.spec)).filter(|mark| mark.fence > assignment.spec.fence);
        let Some(mark) = mark else { return Ok(()) };
        if mark.rollout == assignment.spec.rollout.name {
            self.resync.ask();
        }
        Err(Error::Superseded(mark.fence))
    }

    fn check_lease(&self) -> Result<(), Error> {
        if self.held.now() { Ok(()) } else { Err(Error::NotHeld) }
    }

    /// Waits for a change as long as the Lease is held. A change may take longer than the time between the end of a Lease
    /// and the next holder's first look.
    fn under_lease<T>(
        &self,
        change: impl Future<Output = Result<T, cluster::Error>>,
    ) -> impl Future<Output = Result<T, Error>> {
        // Boxed, as it holds whole calls, and a look is large enough.
        let change = Box::pin(change);
        async move { self.held.during(change).await.ok_or(Error::NotHeld)?.map_err(Error::from) }
    }
}

/// True if an assignment says something else by now. It may do so under the same fence, too: its objects, or what it
/// was about, may be written anew, and what was read was not read for that.
fn is_outdated(known: &RolloutAssignment, current: &RolloutAssignment) -> bool {
    current.spec != known.spec
}

/// The present time in whole seconds, as API servers keep it.
pub(crate) fn now() -> k8s_openapi::apimachinery::pkg::apis::meta::v1::Time {
    crds::time_from_millis(Timestamp::now().as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assignment::fixtures::assignment;

    #[test]
    fn semantics_15_an_order_that_was_written_anew_is_looked_at_anew_also_under_the_same_fence() {
        let known = assignment(5);
        let mut rewritten = assignment(5);
        rewritten.spec.deadline_seconds += 1;
        let mut answered = known.clone();
        answered.metadata.resource_version = Some("42".to_owned());
        answered.status = Some(crds::RolloutAssignmentStatus::default());
        let all = [assignment(6), rewritten, answered];
        assert_eq!(all.map(|current| is_outdated(&known, &current)), [true, true, false]);
    }
}
