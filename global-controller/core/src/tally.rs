//! The members of a campaign whose waves have begun: who is where, and what is the matter with them.
//!
//! Decisions, reasons for waiting and the status are all read from the same tally, so they can't disagree. It is kept
//! up member by member.

use crds::{FailureTolerance, Intent, ReportOutcome, RolloutAssignment, RolloutAssignmentStatus};

use crate::returns::return_answer;
use crate::roster::Roster;
use crate::{
    Campaign, FailureRules, Inputs, Map, MemberRecord, MemberStage, MemberTrouble, Millis, Reachability, Run, Silence,
    Stage, WayBack,
};

/// A member that was healthy has failed after being unhealthy for so long without a break.
const UNHEALTHY_MILLIS: Millis = 60_000;

/// The time that a member's report may take after its first sign of life: as long as it takes to be called silent.
const REPORT_MILLIS: Millis = 15_000;

/// The place of a member whose wave has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// The member is healthy and heard: the only evidence on which a step advances.
    Evident,
    /// The member was observed, is heard, and was not told to run the revision yet.
    Ready,
    /// The member was asked nothing yet.
    Unasked,
    /// The member was asked what it runs, and has not said.
    Unobserved,
    /// The member lacks the workload or a container of it.
    Missing,
    /// The member's API server refuses the change.
    Refused,
    /// Argo CD or Flux brings the member's workload back to what Git says: no deadline counts.
    OwnedByGit,
    /// The member is no longer healthy.
    Unhealthy,
    /// The member is past its deadline, by the time here or by its own, or contended. It and the next have failed, if
    /// failures are acted upon.
    Overdue,
    /// The member has been unhealthy for too long.
    Sick,
    /// The member was told to return after it failed, and is on its way within its deadline.
    Returning,
    /// The member was told to return after it failed, and is back, silent, or past its deadline.
    GivenBack,
    /// The member is on its way back from an earlier run, within its deadline: this comes first.
    GoingBack,
    /// The member is becoming healthy, within its deadline.
    Applying,
    /// The member was told to run the revision, and its owner has to delete old pods before it runs: no deadline
    /// counts.
    AwaitingOwner,
    /// The member was told to run the revision and is silent.
    SilentAssigned,
    /// The member was not told to run the revision and is silent.
    SilentUnassigned,
    /// The member was not told to run the revision and is kept out of new waves by a person: in no budget, and waited
    /// for by nobody.
    Cordoned,
    /// The member is heard and was not told to run the revision, which its agent is too old for.
    TooOld,
    /// A new leader has not heard the member yet.
    Unheard,
}

/// The members of a campaign whose waves have begun, each in one place.
#[derive(Clone, Debug)]
pub(crate) struct Tally {
    /// The members by their places, in the plan's order.
    pub roster: Roster<Place>,
    weights: Vec<Weight>,
    basis: Basis,
    /// Members that were told to run the revision.
    pub assigned: usize,
    /// Members told to run the revision that are not silent, and not or no longer healthy; after the end those are left
    /// out whose drift is not repaired, or that wait for their owner again.
    pub in_flux: usize,
    /// Members that are silent, and not or no longer healthy when last heard.
    pub silent_in_flux: usize,
    /// Members that await their owner, and were healthy in a run that is over: nothing is on its way there, and nobody
    /// waits for them.
    awaiting_owner_again: usize,
}

/// The counts that a member adds to, beside that of its place.
#[derive(Clone, Copy, Debug, Default)]
// Each adds to a count of its own.
#[allow(clippy::struct_excessive_bools)]
struct Weight {
    assigned: bool,
    in_flux: bool,
    silent_in_flux: bool,
    awaits_owner_again: bool,
}

/// The part of a run that the places of its members depend on. With another one everybody is looked at anew.
#[derive(Clone, Debug, PartialEq)]
struct Basis {
    number: i64,
    is_over: bool,
    has_succeeded: bool,
    rules: FailureRules,
    judging_since: Millis,
}

impl Basis {
    fn of(run: &Run, inputs: &Inputs) -> Self {
        Self {
            number: run.number,
            is_over: run.is_over(),
            has_succeeded: run.stage == Stage::Succeeded,
            rules: run.strategy.failure_rules,
            judging_since: inputs.judging_since,
        }
    }
}

impl Tally {
    /// Looks at every member whose wave has begun.
    pub fn of(campaign: &Campaign, records: &Map<MemberRecord>, inputs: &Inputs) -> Self {
        let mut tally = Self {
            roster: Roster::new(&campaign.members, campaign.wave_end),
            weights: vec![Weight::default(); campaign.begun().len()],
            basis: Basis::of(&campaign.run, inputs),
            assigned: 0,
            in_flux: 0,
            silent_in_flux: 0,
            awaiting_owner_again: 0,
        };
        for (position, name) in campaign.begun().iter().enumerate() {
            tally.look(position, name, &campaign.run, records, inputs);
        }
        tally
    }

    /// True if the tally is still about the same members, and only those whose record or news changed need another
    /// look.
    pub fn is_of(&self, campaign: &Campaign, inputs: &Inputs) -> bool {
        self.roster.is_of(&campaign.members, campaign.wave_end) && self.basis == Basis::of(&campaign.run, inputs)
    }

    /// Looks at one member again.
    pub fn look_again(&mut self, name: &str, run: &Run, records: &Map<MemberRecord>, inputs: &Inputs) {
        if let Some(position) = self.roster.position(name) {
            self.look(position, name, run, records, inputs);
        }
    }

    fn look(&mut self, position: usize, name: &str, run: &Run, records: &Map<MemberRecord>, inputs: &Inputs) {
        let unknown = MemberRecord::new(run.number);
        let (place, weight, due) = place(run, name, records.get(name).unwrap_or(&unknown), inputs);
        self.roster.set(position, Some(place), due);
        let Some(before) = self.weights.get_mut(position).map(|known| std::mem::replace(known, weight)) else { return };
        let counted = |total: usize, before: bool, now: bool| total + usize::from(now) - usize::from(before);
        self.assigned = counted(self.assigned, before.assigned, weight.assigned);
        self.in_flux = counted(self.in_flux, before.in_flux, weight.in_flux);
        self.silent_in_flux = counted(self.silent_in_flux, before.silent_in_flux, weight.silent_in_flux);
        self.awaiting_owner_again =
            counted(self.awaiting_owner_again, before.awaits_owner_again, weight.awaits_owner_again);
    }

    /// The number of members in a place.
    pub fn count(&self, place: Place) -> usize {
        self.roster.count(place)
    }

    /// The next member that may have to be asked what it runs, from a position in the plan on, with its own position.
    pub fn next_to_ask(&self, from: usize) -> Option<(usize, String)> {
        let places = [
            Place::Unasked,
            Place::Missing,
            Place::Refused,
            Place::OwnedByGit,
            Place::SilentAssigned,
            Place::SilentUnassigned,
            Place::Cordoned,
            Place::TooOld,
            Place::Unheard,
            Place::GoingBack,
        ];
        self.roster.next_in(&places, from)
    }

    /// True if a member is in a state in which no further member is touched.
    pub fn blocks_forward(&self, run: &Run) -> bool {
        let stops = [Place::Missing, Place::Refused, Place::OwnedByGit, Place::Unhealthy, Place::Overdue, Place::Sick];
        matches!(run.way_back, WayBack::Refused { .. })
            || stops.iter().any(|place| self.count(*place) > 0)
            || self.count(Place::SilentAssigned) > run.limits.unreachable
    }

    /// Members that have failed and were told to return, back or not.
    pub fn given_back(&self) -> usize {
        self.count(Place::Returning) + self.count(Place::GivenBack)
    }

    /// Members of the waves begun that are silent: those that a step leaves behind if the budget bears them.
    pub fn silent(&self) -> usize {
        self.count(Place::SilentAssigned) + self.count(Place::SilentUnassigned)
    }

    /// The number of further members that may be told to apply. The first one that gets whole objects tries the way
    /// back for the others. With `Strict` no more are in flux than may still fail, and the one that ends the run; a
    /// silent one keeps its place among these, because its report may say that it has failed.
    pub fn room(&self, run: &Run) -> usize {
        let is_first = run.way_back == WayBack::Untried && run.payload.workload().is_none() && run.goes_forward();
        let limit = if is_first { 1 } else { run.limits.flux };
        let room = limit.saturating_sub(self.in_flux);
        match run.strategy.failure_rules.tolerance {
            FailureTolerance::Soft => room,
            FailureTolerance::Strict => {
                let perhaps_failed = run.failures + self.in_flux + self.silent_in_flux;
                room.min((run.limits.failures + 1).saturating_sub(perhaps_failed))
            }
        }
    }

    /// True if nobody of the waves begun is on the way any more, there or back, as far as they are heard.
    pub fn is_settled(&self) -> bool {
        let under_way = [Place::Applying, Place::Overdue, Place::Refused, Place::Returning, Place::GoingBack];
        let untold = [Place::Ready, Place::Unasked, Place::Unobserved, Place::Unheard];
        let settled = self.count(Place::AwaitingOwner) == self.awaiting_owner_again;
        settled && under_way.iter().chain(&untold).all(|place| self.count(*place) == 0)
    }
}

/// The place of a member whose wave has begun, what it counts for, and the time at which that changes by itself.
fn place(run: &Run, name: &str, record: &MemberRecord, inputs: &Inputs) -> (Place, Weight, Option<Millis>) {
    let (now, stage) = (inputs.now, run.stage_of(record));
    if stage.is_given_back() {
        let (place, due) = place_of_given_back(run, name, stage, inputs);
        return (place, Weight::default(), due);
    }
    if let Some(deadline) = return_comes_first(run, name, record, inputs).filter(|deadline| *deadline > now) {
        return match inputs.reachability(name) {
            Reachability::Unreachable => (Place::SilentUnassigned, Weight::default(), None),
            Reachability::Unknown => (Place::Unheard, Weight::default(), None),
            Reachability::Reachable => (Place::GoingBack, Weight::default(), Some(deadline)),
        };
    }
    if inputs.keeps_out(name, stage) {
        return (Place::Cordoned, Weight::default(), None);
    }
    let (silent, again) = (inputs.is_silent(name), is_left_alone(run, stage, record));
    let weight = Weight {
        assigned: stage.is_assigned(),
        in_flux: stage.is_in_flux() && !silent && !again,
        silent_in_flux: stage.is_in_flux() && silent,
        awaits_owner_again: false,
    };
    match inputs.reachability(name) {
        // One that has not told what it was told may have been assigned, too.
        Reachability::Unreachable if stage.is_assigned() || !inputs.is_known(name) => {
            return (Place::SilentAssigned, weight, None);
        }
        Reachability::Unreachable => return (Place::SilentUnassigned, weight, None),
        Reachability::Unknown => return (Place::Unheard, weight, None),
        Reachability::Reachable if !stage.is_assigned() && inputs.is_too_old(run, name) => {
            return (Place::TooOld, weight, None);
        }
        Reachability::Reachable => {}
    }
    let outcome = current_report(run, name, stage, inputs).map(|(_, report)| report.outcome);
    // Without its workload a member has nothing that could fail or return.
    let fails_at = fails_at(run, stage, record, (outcome, inputs.judging_since));
    let fails_at = fails_at.filter(|_| outcome != Some(ReportOutcome::WorkloadMissing));
    let failed = fails_at.is_some_and(|at| at <= now);
    let ready_at = record.ready_since.filter(|_| stage.is_in_flux());
    let ready_at = ready_at.map(|since| since + run.strategy.failure_rules.min_ready_millis()).filter(|at| *at > now);
    let due = fails_at.filter(|_| !failed).into_iter().chain(ready_at).min();
    let place = match (stage, outcome) {
        (MemberStage::Healthy { .. }, _) => Place::Evident,
        (_, Some(ReportOutcome::WorkloadMissing)) => Place::Missing,
        (MemberStage::Applying { .. }, _) if failed => Place::Overdue,
        (MemberStage::Unhealthy { .. }, _) if failed => Place::Sick,
        (_, Some(ReportOutcome::Refused)) => Place::Refused,
        (_, Some(ReportOutcome::OwnedByGit)) => Place::OwnedByGit,
        (MemberStage::Applying { .. } | MemberStage::Unhealthy { .. }, Some(ReportOutcome::PodDeletionByOwner)) => {
            return (Place::AwaitingOwner, Weight { awaits_owner_again: again, ..weight }, due);
        }
        (MemberStage::Unhealthy { .. }, _) if record.ready_since.is_none() => Place::Unhealthy,
        (MemberStage::Applying { .. } | MemberStage::Unhealthy { .. }, _) => Place::Applying,
        (MemberStage::Observing, Some(ReportOutcome::Observed)) => Place::Ready,
        (MemberStage::Observing, _) => Place::Unobserved,
        _ => Place::Unasked,
    };
    (place, weight, due)
}

fn place_of_given_back(run: &Run, name: &str, stage: MemberStage, inputs: &Inputs) -> (Place, Option<Millis>) {
    let MemberStage::Returning { since } = stage else { return (Place::GivenBack, None) };
    let deadline = since.max(inputs.judging_since) + run.strategy.failure_rules.deadline_millis();
    if deadline > inputs.now && !inputs.is_silent(name) {
        (Place::Returning, Some(deadline))
    } else {
        (Place::GivenBack, None)
    }
}

/// True if a member was healthy in a run that is over, and has drifted since and stays so, or its owner has to delete
/// pods again: nothing is on its way there.
fn is_left_alone(run: &Run, stage: MemberStage, record: &MemberRecord) -> bool {
    run.is_over() && (record.drifted || record.awaits_owner) && matches!(stage, MemberStage::Unhealthy { .. })
}

/// The time until which the return of an earlier run keeps a member from being told anything new; without end while it
/// is not heard. What comes after would else replace the assignment, and the member stay on what it was to leave.
pub(crate) fn return_comes_first(run: &Run, name: &str, record: &MemberRecord, inputs: &Inputs) -> Option<Millis> {
    match record.stage {
        _ if record.run == run.number || !record.stage.owes_return() => None,
        MemberStage::Returning { since } if inputs.is_heard(name) => {
            Some(since.max(inputs.judging_since) + run.strategy.failure_rules.deadline_millis())
        }
        _ => Some(Millis::MAX),
    }
}

/// The time at which a member fails, unless it becomes healthy before. One that was silent, or that an earlier leader
/// may not have been able to hear, gets the time for its report to arrive; one that has not answered at all its whole
/// deadline. One that has returned by itself, or is contended, has failed, whatever the time is here; one whose owner
/// has to delete pods doesn't fail by time.
fn fails_at(
    run: &Run,
    stage: MemberStage,
    record: &MemberRecord,
    (outcome, judging_since): (Option<ReportOutcome>, Millis),
) -> Option<Millis> {
    let at = match stage {
        // After the end only those fail who were not healthy in it yet.
        MemberStage::Unhealthy { .. } if run.is_over() || record.ready_since.is_some() => return None,
        MemberStage::Applying { .. } if run.is_over() && run.stage != Stage::Succeeded => return None,
        MemberStage::Applying { since } if outcome.is_some_and(fails_at_once) => return Some(since),
        _ if matches!(outcome, Some(ReportOutcome::PodDeletionByOwner | ReportOutcome::OwnedByGit)) => return None,
        // The report that ends the owner's turn is not noted yet.
        _ if record.awaits_owner && outcome.is_some() => return None,
        MemberStage::Applying { since } => {
            let began = if outcome.is_some() { since } else { since.max(judging_since) };
            began + run.strategy.failure_rules.deadline_millis()
        }
        MemberStage::Unhealthy { since } => since + UNHEALTHY_MILLIS,
        _ => return None,
    };
    match record.silence {
        Silence::None => Some(at.max(judging_since + REPORT_MILLIS)),
        Silence::Lasting => None,
        Silence::Ended { at: heard_at } => Some(at.max(heard_at.max(judging_since) + REPORT_MILLIS)),
    }
}

/// The time at which a member fails that is not healthy by then, by what is known now.
pub(crate) fn fails_unless_healthy(run: &Run, name: &str, record: &MemberRecord, inputs: &Inputs) -> Option<Millis> {
    let stage = run.stage_of(record);
    let outcome = current_report(run, name, stage, inputs).map(|(_, report)| report.outcome);
    fails_at(run, stage, record, (outcome, inputs.judging_since))
}

/// True if the agent does nothing any more that could make a member healthy which never was.
fn fails_at_once(outcome: ReportOutcome) -> bool {
    matches!(outcome, ReportOutcome::Reverted | ReportOutcome::Contended)
}

/// The member's report about the assignment that its stage speaks of. One about an assignment of another run,
/// revision or intent doesn't count.
pub(crate) fn current_report<'a>(
    run: &Run,
    name: &str,
    stage: MemberStage,
    inputs: &'a Inputs,
) -> Option<(&'a RolloutAssignment, &'a RolloutAssignmentStatus)> {
    let (assignment, report) = inputs.report(name)?;
    let spec = &assignment.spec;
    let intent = if stage.is_assigned() { Intent::Apply } else { Intent::Observe };
    let meant = spec.intent == intent && spec.rollout.run == run.number && spec.revision == run.revision;
    let complete = report.outcome != ReportOutcome::Observed || report.workload.is_some();
    (meant && complete).then_some((assignment, report))
}

/// True if a report proves health at the revision: the agent says so, having seen the workload's own status of the
/// present generation, with the images assigned.
pub(crate) fn proves_health(assignment: &RolloutAssignment, report: &RolloutAssignmentStatus) -> bool {
    report.outcome == ReportOutcome::Healthy && says_applied(assignment, report)
}

/// True if a report says that what is assigned is there: by its hash, and by what was seen.
pub(crate) fn says_applied(assignment: &RolloutAssignment, report: &RolloutAssignmentStatus) -> bool {
    let spec = &assignment.spec;
    let applied = report.applied_hash.as_ref().is_none_or(|hash| Some(hash) == spec.content_hash().as_ref());
    applied && report.workload.as_ref().is_some_and(|workload| spec.may_be(workload))
}

/// Members on their way back, with the reports of their agents.
pub(crate) fn troubles_of_return<'n>(
    names: impl IntoIterator<Item = &'n String>,
    inputs: &Inputs,
) -> Vec<MemberTrouble> {
    let said = |name: &String| trouble(name, return_answer(name, inputs).map(|(_, report)| report));
    names.into_iter().map(said).collect()
}

pub(crate) fn trouble(name: &str, report: Option<&RolloutAssignmentStatus>) -> MemberTrouble {
    MemberTrouble {
        name: name.to_owned(),
        outcome: report.map(|report| report.outcome),
        message: report.map(|report| report.message.clone()).unwrap_or_default(),
        cause: report.and_then(|report| report.cause.as_ref()).map(|cause| cause.message.clone()).unwrap_or_default(),
    }
}
