//! An assignment about whole objects: read them, decide, apply them, answer. Does I/O; what to do is decided in
//! [`ladder`](super::ladder) and in the pure modules below.

mod argo;
mod attempt;
mod by_git;
pub mod fields;
#[cfg(test)]
mod fixtures;
mod flux;
mod giving_up;
mod handover;
mod hidden;
mod hitches;
mod jobs;
mod judge;
mod kind_rules;
pub mod kinds;
pub mod objects;
mod parts;
pub mod path;
pub mod phases;
pub mod readiness;
mod refusals;
mod remove;
pub mod rights;
mod rules;
mod scale;
mod set;
pub mod sight;
mod stages;
pub mod state;
pub mod store;
mod suspension;
mod tidy;
mod trial;
mod twice;
mod users;
pub mod wanted;
mod way_back;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crds::{
    AssignedManifests, AssignedWorkload, Intent, ObjectRef, OnDrift, ReportOutcome, RolloutAssignment,
    RolloutAssignmentSpec, WorkloadKind, WorkloadObservation,
};
use futures::{StreamExt as _, stream};

use self::hidden::{HiddenObject, hiding};
use self::sight::{Live, Lives, ObjectsComparison};
use self::store::StoredState;
use self::trial::Trials;
use self::wanted::{WantedObjects, wanted};
use super::ladder::{self, Assessment, Next, PRUNED, Sight as _, going};
use super::{Error, Reconciler, apply};
use crate::assignment::{Assignment, EndedJob};
use crate::cluster;
use crate::logging::with_causes;
use crate::work::interests::Place;
use crate::work::queue::Finish;

/// The number of objects that are read, or tried, at once.
const AT_ONCE: usize = 8;
/// The time until the next look while a kind is being defined: the API server serves it a moment later, and tells
/// nobody.
const SOON: Duration = Duration::from_secs(1);
/// The time until objects that could not be removed are tried again: nobody waits for that.
const LATER: Duration = Duration::from_secs(30);

/// The record and the objects of a rollout, as they were read for one look.
#[derive(Debug, Default)]
pub(super) struct RolloutObjects {
    loaded: StoredState,
    lives: Lives,
    /// The reason why an object could not be read, for people.
    refusal: Option<String>,
    /// Objects that can't be read while their kind is broken.
    hidden: Vec<HiddenObject>,
    /// Objects that only the record speaks of, and that the agent may not read any more.
    barred: Vec<ObjectRef>,
    /// Jobs that have ended and are gone.
    pub(super) ended: Vec<EndedJob>,
}

/// The data that one look works with, once it is known what is wanted.
struct Look<'a> {
    assignment: &'a Assignment,
    manager: String,
    wanted: WantedObjects,
    loaded: StoredState,
    lives: Lives,
    /// Objects that can't be read while their kind is broken, and that wait for it.
    hidden: Vec<HiddenObject>,
    trials: Trials,
    /// The assignment with what came of trying the way back, if that was tried.
    tried_back: Option<Box<Assignment>>,
}

impl Look<'_> {
    /// True if a part of this change was applied, and the rest has waited for it.
    fn is_half_done(&self) -> bool {
        // What was there as a whole, and is only repaired, is no half of anything.
        let is_first = self.assignment.applied_hash() != Some(&self.wanted.hash);
        is_first && !self.wanted.is_return && self.loaded.state.half_done.is_some() && self.seen().is_begun()
    }

    fn seen(&self) -> ObjectsComparison<'_> {
        ObjectsComparison {
            assignment: self.assignment,
            wanted: &self.wanted,
            state: &self.loaded.state,
            lives: &self.lives,
            would: &self.trials.would,
            manager: &self.manager,
        }
    }
}

impl Reconciler {
    /// Reads what was kept of a rollout that is withdrawn.
    pub(super) async fn read_record(&self, spec: &RolloutAssignmentSpec) -> Result<RolloutObjects, Error> {
        Ok(RolloutObjects { loaded: self.records.read(&spec.rollout.name).await?, ..RolloutObjects::default() })
    }

    /// Deletes the record of a rollout whose assignment is withdrawn and gone. An assignment that came since begins one
    /// anew, and keeps what it has written.
    pub(super) async fn forget_objects(&self, rollout: &str, read: &RolloutObjects) {
        if let Err(error) = self.records.delete(rollout, &read.loaded).await {
            let place = self.records.place(rollout);
            tracing::error!(rollout, place, %error, "the record of a withdrawn rollout is left; delete it by hand");
        }
    }

    /// Reads what was kept of a rollout, and all objects that it is, was or will be about: each in the version of its
    /// kind in which it is to be set.
    pub(super) async fn read_objects(&self, assignment: &Assignment) -> Result<RolloutObjects, Error> {
        let rollout = &assignment.spec.rollout.name;
        let mut read = RolloutObjects { loaded: self.records.read(rollout).await?, ..RolloutObjects::default() };
        let objects = asked(assignment, &read.loaded.state);
        let mut places = BTreeSet::new();
        let reads: Vec<_> = objects.iter().map(|object| self.read_object(object)).collect();
        let mut reads = stream::iter(reads).buffered(AT_ONCE);
        for object in &objects {
            match reads.next().await.unwrap_or(Ok((None, None))) {
                Ok((place, live)) => {
                    places.extend(place);
                    read.lives.put(object, live);
                }
                Err(Halt::Refused(message)) if is_assigned(assignment, object) => {
                    return Ok(RolloutObjects { refusal: Some(message), ..read });
                }
                // A right may go with the namespace that it was for. That keeps nothing else from being set or going back.
                Err(Halt::Refused(message)) => {
                    if going(assignment) == Intent::Return && read.loaded.state.has_kept(object) {
                        let error =
                            cluster::Error::Answer { what: "read an object", code: 403, message, causes: vec![] };
                        read.hidden.push((object.clone(), error));
                    }
                    read.barred.push(object.clone());
                }
                Err(Halt::Failed(error)) => read.hidden.push((object.clone(), hiding(object, error)?)),
            }
        }
        let is_known = |one: &&ObjectRef| objects.iter().any(|known| known.is_same(one));
        for object in read.loaded.state.left_behind.iter().filter(|one| !is_known(one)) {
            // They are only named. Whether they are there nobody needs to know who may not read them any more.
            match self.read_object(object).await {
                Ok((place, live)) => {
                    places.extend(place);
                    read.lives.put(object, live);
                }
                Err(Halt::Refused(_)) => {}
                Err(Halt::Failed(error)) => drop(hiding(object, error)?),
            }
        }
        self.interests.set(rollout, &places);
        read.ended = self.ended_jobs(&read.loaded.state, &read.lives).await?;
        Ok(read)
    }

    async fn read_object(&self, object: &ObjectRef) -> Result<(Option<Place>, Option<Live>), Halt> {
        if let Some(message) = objects::malformed(object) {
            return Err(Halt::Refused(message));
        }
        let Some(kind) = self.kinds.find(&self.client, object).await.map_err(Error::from)? else {
            return Ok((None, None));
        };
        if let Some(message) = kind.misplaced(object) {
            return Err(Halt::Refused(message));
        }
        let place = Place::of(&kind.resource, &object.namespace);
        match objects::read(&self.client, object, &kind).await {
            Ok(None) => Ok((Some(place), None)),
            Ok(Some(value)) => Ok((Some(place), Some(self.judge(value).await?))),
            Err(error) => Err(Halt::of(object, error.into())),
        }
    }

    /// Takes the next step of an assignment about objects, which were read before the assignment was.
    pub(super) async fn step_objects(
        &self,
        assignment: &Assignment,
        current: RolloutAssignment,
        read: RolloutObjects,
    ) -> Result<Finish, Error> {
        let rollout = &assignment.spec.rollout.name;
        if assignment.spec.intent == Intent::Withdraw {
            self.check_mark(assignment).await?;
            let finish = self.withdraw(assignment, current).await?;
            self.forget_objects(rollout, &read).await;
            return Ok(finish);
        }
        let mut look = match self.look_at(assignment, read) {
            Ok(look) => look,
            Err(message) => return self.refuse(assignment, current, (None, message)).await,
        };
        if let Some(error) = look.blocked() {
            return Err(error);
        }
        let next = match self.tried(&look).await {
            Ok(trials) => {
                look.trials = trials;
                self.next_answer(&mut look).await
            }
            Err(error) => Err(Halt::Failed(error)),
        };
        match next {
            Ok((answer, again)) => {
                // No label leads from such an object to its rollout.
                let is_watched =
                    answer.outcome != ReportOutcome::Progressing || look.wanted.objects.iter().all(|one| !one.is_part);
                let again = again.or_else(|| (!is_watched).then(|| Instant::now() + SOON));
                let assignment = look.tried_back.as_deref().unwrap_or(assignment);
                let finish = self.answer(assignment, current, answer).await?;
                Ok(again.map_or(finish, Finish::At))
            }
            // One part of the change is there, and another one won't come: all of it goes back.
            Err(Halt::Refused(message)) if look.is_half_done() && assignment.returns_by_itself() => {
                let workload = look.seen().health().observation;
                self.answer(assignment, current, ladder::retreats(assignment, workload, &message)).await
            }
            Err(Halt::Refused(message)) => {
                let workload = Some(look.seen().health().observation);
                self.refuse(assignment, current, (workload, message)).await
            }
            Err(Halt::Failed(error)) if hitches::is_told(assignment, &error) => {
                let workload = WorkloadObservation { snapshot: None, ..look.seen().health().observation };
                let answer = ladder::stumbles(assignment, workload, with_causes(&error));
                let gives_up = answer.gives_up;
                let finish = self.answer(assignment, current, answer).await?;
                if gives_up { Ok(finish) } else { Err(error) }
            }
            Err(Halt::Failed(error)) => Err(error),
        }
    }

    /// Says what somebody has to change; until then it is tried again and again.
    async fn refuse(
        &self,
        assignment: &Assignment,
        current: RolloutAssignment,
        (workload, message): (Option<WorkloadObservation>, String),
    ) -> Result<Finish, Error> {
        self.metrics.applied("refused");
        // What it is called is known only when all of it could be tried.
        let workload = workload.map(|seen| WorkloadObservation { snapshot: None, ..seen });
        let answer = ladder::answer(assignment, workload, ReportOutcome::Refused, message.clone());
        self.answer(assignment, current, answer).await?;
        Err(Error::Refused(message))
    }

    /// Finds out what is wanted; else, for people, why nobody can say.
    fn look_at<'a>(&self, assignment: &'a Assignment, read: RolloutObjects) -> Result<Look<'a>, String> {
        if !assignment.intact {
            return Err(PRUNED.to_owned());
        }
        let rollout = &assignment.spec.rollout.name;
        let RolloutObjects { mut loaded, lives, refusal, hidden, barred, ended: _ } = read;
        if let Some(message) = refusal {
            return Err(message);
        }
        loaded.state.disown(&assignment.spec.rollout, assignment.snapshot());
        let mut wanted = wanted(assignment, &loaded.state, &self.records.place(rollout))?;
        for target in &mut wanted.objects {
            target.replicas = self.kinds.replicas(&target.object);
        }
        if let Some(message) = wanted::unfit(&wanted, rollout, &self.grounds) {
            return Err(message);
        }
        hidden::leave_out(&mut wanted, hidden.iter().map(|(object, _)| object).chain(&barred));
        let manager = apply::manager(rollout);
        loaded.state.catch_up(&manager, |object| lives.value(object));
        Ok(Look { assignment, manager, wanted, loaded, lives, hidden, trials: Trials::default(), tried_back: None })
    }

    /// Takes the next step; returns what to say, and when to look again if that is soon.
    async fn next_answer(&self, look: &mut Look<'_>) -> Result<(Assessment, Option<Instant>), Halt> {
        let assignment = look.assignment;
        let checks = assignment.spec.manifests.as_ref().map_or(&[][..], |manifests| &manifests.health_check_exprs);
        if let Some(message) = parts::missing(&look.wanted.objects, &look.lives) {
            return Ok((ladder::answer(assignment, None, ReportOutcome::WorkloadMissing, message), None));
        }
        if let Some(message) = self.objects_kept_by_git(look).await {
            let workload = Some(look.seen().health().observation);
            return Ok((ladder::answer(assignment, workload, ReportOutcome::OwnedByGit, message), None));
        }
        judge::by_rollout(checks, &look.wanted.objects, &mut look.lives);
        // Nothing was changed yet, so this has no deadline.
        if let Some(message) = look.trials.contested_or_refused().filter(|_| assignment.spec.intent == Intent::Observe)
        {
            return Err(Halt::Refused(message));
        }
        let mut next = ladder::next(assignment, &look.seen());
        if let Next::Set { drifted } = next {
            if let Some(waiting) = self.set(look, drifted).await? {
                let workload = Some(look.seen().health().observation);
                let answer = ladder::answer(assignment, workload, ReportOutcome::Progressing, waiting);
                return Ok((answer, Some(Instant::now() + SOON)));
            }
            judge::by_rollout(checks, &look.wanted.objects, &mut look.lives);
            next = ladder::next(assignment, &look.seen());
        }
        match (next, look.blocked()) {
            (_, Some(error)) => Err(error.into()),
            (Next::Answer(answer), None) => self.settle(look, answer).await,
            // Somebody was faster; the next look tells who.
            (Next::Set { .. }, None) => Err(Halt::Failed(Error::Unsettled)),
        }
    }

    /// Tries the way back, once after each change.
    async fn look_back(&self, look: &mut Look<'_>) -> Result<(), Halt> {
        let is_set = look.loaded.state.has_begun(&look.wanted.hash, &look.assignment.spec.rollout);
        if !is_set || look.loaded.state.tried_back.as_ref() == Some(&look.wanted.hash) {
            return Ok(());
        }
        let refusal = self.try_back(look).await?;
        look.tried_back = Some(Box::new(look.assignment.with_return(refusal)));
        look.loaded.state.tried_back = Some(look.wanted.hash.clone());
        self.check_mark(look.assignment).await?;
        self.check_lease()?;
        self.write(look).await
    }

    /// Does what is left when all is as it is to be: objects of earlier revisions go once those of this one are ready,
    /// and pods that a `StatefulSet` would leave behind go after a return. Returns what to say, and when to look again
    /// if that is soon.
    async fn settle(&self, look: &mut Look<'_>, answer: Assessment) -> Result<(Assessment, Option<Instant>), Halt> {
        let assignment = look.assignment;
        if assignment.spec.intent == Intent::Apply && !look.wanted.is_return && look.seen().is_as_wanted() {
            self.look_back(look).await?;
        }
        let is_surplus = !look.wanted.is_return && !look.wanted.gone.is_empty();
        if answer.outcome == ReportOutcome::Healthy && is_surplus && assignment.spec.on_drift == OnDrift::Repair {
            let hitch = match self.remove_all(look).await {
                Err(halt) if halt.is_for_all() => return Err(halt),
                removed => removed.err().map(|halt| halt.message()),
            };
            let answer = match ladder::next(assignment, &look.seen()) {
                Next::Answer(answer) => answer,
                Next::Set { .. } => answer,
            };
            let again = hitch.as_ref().map(|_| Instant::now() + LATER);
            return Ok((hitches::unremoved(answer, hitch), again));
        }
        if look.wanted.is_return && look.seen().is_as_wanted() && look.loaded.state.end_other(&look.wanted.hash) {
            self.check_mark(assignment).await?;
            self.check_lease()?;
            self.write(look).await?;
        }
        let mut answer = answer;
        for target in look.wanted.objects.iter().filter(|_| look.wanted.is_return) {
            let waiting = look.lives.get(&target.object).filter(|live| !live.readiness.is_fine());
            let live = waiting.and_then(|live| readiness::workload(&live.value));
            let Some(live) = live.filter(|live| live.kind == WorkloadKind::StatefulSet) else { continue };
            let named = AssignedWorkload {
                kind: live.kind,
                namespace: target.object.namespace.clone(),
                name: target.object.name.clone(),
                images: live.images(),
            };
            answer = self.unstick(assignment, (&named, Some(&live)), Some(BTreeMap::new()), answer).await?;
        }
        Ok((answer, None))
    }
}

/// True if an object is one of those that the assignment brings, and not one of before.
fn is_assigned(assignment: &Assignment, object: &ObjectRef) -> bool {
    let mut references = assignment.spec.manifests.iter().flat_map(AssignedManifests::references);
    going(assignment) != Intent::Return && references.any(|one| one.is_same(object))
}

/// All objects that an assignment is, was or will be about, each once.
fn asked(assignment: &Assignment, state: &state::ManifestState) -> Vec<ObjectRef> {
    let kept = state.snapshot.iter().filter(|_| going(assignment) == Intent::Return);
    let kept = kept.flat_map(|snapshot| &snapshot.objects).map(|kept| kept.object.clone());
    let manifests = assignment.spec.manifests.iter().flat_map(AssignedManifests::references);
    let mut objects: Vec<ObjectRef> = Vec::new();
    for object in kept.chain(manifests).chain(state.objects()) {
        // One that is written twice is found out later.
        if !objects.iter().any(|known| known.is_same(&object)) {
            objects.push(object);
        }
    }
    objects
}

/// The reason why a look ends early.
#[derive(Debug)]
enum Halt {
    /// A refusal: it is of no use to try the same again until somebody changes something; for people, what.
    Refused(String),
    /// A failure: the same is tried again.
    Failed(Error),
}

impl Halt {
    /// Tells whether an error about an object is a refusal or a failure.
    fn of(object: &ObjectRef, error: Error) -> Self {
        match error {
            Error::Cluster(source) => match refusals::refused(object, &source) {
                Some(message) => Self::Refused(message),
                None => Self::Failed(Error::Object { object: object.to_string(), source }),
            },
            error => Self::Failed(error),
        }
    }
}

impl From<Error> for Halt {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<cluster::Error> for Halt {
    fn from(error: cluster::Error) -> Self {
        Self::Failed(error.into())
    }
}
