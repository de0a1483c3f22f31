//! The touched members of a rollout: who has gone back to its previous state, and who not yet.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{
    AssignedManifests, Intent, Previous, ReportOutcome, RolloutAssignment, RolloutAssignmentSpec,
    RolloutAssignmentStatus,
};

use crate::roster::Roster;
use crate::tally::says_applied;
use crate::{Inputs, MemberRecord, MemberStage, Millis, Reachability, RolloutState};

/// The place of a touched member on its way back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    /// The member was not told to return.
    Untold,
    /// The member was not told to return, and is silent: it takes no room on the way.
    UntoldSilent,
    /// The member is going back, within its deadline.
    Returning,
    /// The member is not back within its deadline.
    Overdue,
    /// The member is silent, and therefore owed its return.
    Owed,
    /// The member was told to return, and a new leader has not heard it yet.
    Unheard,
    /// The member is back.
    Returned,
}

impl Way {
    const ALL: [Self; 7] =
        [Self::Untold, Self::UntoldSilent, Self::Returning, Self::Overdue, Self::Owed, Self::Unheard, Self::Returned];
}

/// Touched members, each in one place: in the plan's order, those outside of the plan after it. Those whose
/// `MemberCluster` is gone are left out: there is nobody to tell.
#[derive(Clone, Debug)]
pub(crate) struct Returns {
    /// The members by their places.
    pub roster: Roster<Way>,
    planned: Arc<Vec<String>>,
    deadline_millis: Millis,
    settled_run: i64,
}

impl Returns {
    /// Looks at every touched member.
    pub fn of(state: &RolloutState, inputs: &Inputs) -> Self {
        let planned = state.latest.as_ref().map(|latest| Arc::clone(&latest.members)).unwrap_or_default();
        let known: BTreeSet<&String> = planned.iter().collect();
        let others = state.members.keys().filter(|name| !known.contains(name));
        let names: Arc<Vec<String>> = Arc::new(planned.iter().chain(others).cloned().collect());
        let (roster, settled_run) = (Roster::new(&names, names.len()), state.header.settled_run);
        let mut returns = Self { roster, planned, deadline_millis: deadline_millis(state), settled_run };
        for (position, name) in names.iter().enumerate() {
            returns.look(position, name, state, inputs);
        }
        returns
    }

    /// True if this is still about the same members, and only those whose record or news changed need another look.
    pub fn is_of(&self, state: &RolloutState) -> bool {
        let latest = state.latest.as_ref();
        latest.is_some_and(|latest| Arc::ptr_eq(&latest.members, &self.planned))
            && (self.deadline_millis, self.settled_run) == (deadline_millis(state), state.header.settled_run)
    }

    /// Looks at one member again; false where it is not among them, and all have to be looked at anew.
    pub fn look_again(&mut self, name: &str, state: &RolloutState, inputs: &Inputs) -> bool {
        let position = self.roster.position(name);
        if let Some(position) = position {
            self.look(position, name, state, inputs);
        }
        position.is_some() || !state.members.contains_key(name)
    }

    fn look(&mut self, position: usize, name: &str, state: &RolloutState, inputs: &Inputs) {
        let record = state.members.get(name).filter(|record| state.is_touched(record));
        let found = record.filter(|_| inputs.is_there(name));
        let (way, due) = found.map_or((None, None), |record| {
            let (way, due) = way(name, record.stage, self.deadline_millis, inputs);
            (Some(way), due)
        });
        self.roster.set(position, way, due);
    }

    /// The number of members in a place.
    pub fn count(&self, way: Way) -> usize {
        self.roster.count(way)
    }

    /// The number of all members that are touched.
    pub fn total(&self) -> usize {
        Way::ALL.iter().map(|way| self.count(*way)).sum()
    }
}

fn deadline_millis(state: &RolloutState) -> Millis {
    state.run().map_or(0, |run| run.strategy.failure_rules.deadline_millis())
}

fn way(name: &str, stage: MemberStage, deadline_millis: Millis, inputs: &Inputs) -> (Way, Option<Millis>) {
    let since = match stage {
        MemberStage::Returned { .. } => return (Way::Returned, None),
        MemberStage::Owed => return (Way::Owed, None),
        // A leader that was not there could not hear of it.
        MemberStage::Returning { since } => since.max(inputs.judging_since),
        _ if inputs.is_silent(name) => return (Way::UntoldSilent, None),
        _ => return (Way::Untold, None),
    };
    let deadline = since + deadline_millis;
    match inputs.reachability(name) {
        Reachability::Unreachable => (Way::Owed, None),
        Reachability::Unknown => (Way::Unheard, None),
        Reachability::Reachable if deadline <= inputs.now => (Way::Overdue, None),
        Reachability::Reachable => (Way::Returning, Some(deadline)),
    }
}

/// The member's report about its return, of whichever run that is.
pub(crate) fn return_answer<'a>(
    name: &str,
    inputs: &'a Inputs,
) -> Option<(&'a RolloutAssignment, &'a RolloutAssignmentStatus)> {
    inputs.report(name).filter(|(assignment, _)| assignment.spec.intent == Intent::Return)
}

/// Makes an assignment one that goes back: to the images before, of the containers that this rollout has set, or to
/// what the objects were before, which the agent keeps.
pub(crate) fn turn_back(spec: &mut RolloutAssignmentSpec, record: &MemberRecord, previous: &Previous) {
    if let Some(workload) = &mut spec.workload {
        workload.images.clone_from(&previous.images);
        workload.images.retain(|container, _| record.containers.contains(container));
    }
    if let Some(manifests) = &mut spec.manifests {
        let hash = previous.snapshot.clone().unwrap_or_default();
        let health_check_exprs = std::mem::take(&mut manifests.health_check_exprs);
        let fields = manifests.fields.take();
        *manifests = AssignedManifests { hash, health_check_exprs, fields, ..AssignedManifests::default() };
    }
}

/// True if a report proves that the member runs what it ran before and is at least as healthy: the agent says so,
/// having seen the workload's own status of the present generation.
pub(crate) fn proves_return(
    record: &MemberRecord,
    assignment: &RolloutAssignment,
    report: &RolloutAssignmentStatus,
) -> bool {
    let Some(previous) = &record.previous else { return false };
    let as_healthy = match report.outcome {
        ReportOutcome::Healthy => true,
        ReportOutcome::Progressing | ReportOutcome::PodDeletionByOwner => !previous.healthy,
        _ => false,
    };
    as_healthy && says_applied(assignment, report)
}
