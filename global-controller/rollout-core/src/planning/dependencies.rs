//! Decides whether the dependencies of a rollout let its next run start (rule 60).

use std::collections::BTreeMap;

use crds::{Reason, Revision};

use crate::common::{RolloutName, StageName, TimeDelta, Timestamp};
use crate::model::{DependencyInfo, Inputs, Prerequisites, Rollout, RolloutState, Run};

/// How long after a payload a change to a dependency counts as part of the same release. `kubectl apply`, Helm and
/// `GitOps` tools write the objects of one commit within seconds, in an order that users rarely control.
const SETTLE_DELAY: TimeDelta = TimeDelta::from_secs(5);

/// The reason that dependencies keep a run from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DependencyWait {
    /// The dependencies form this cycle of names.
    Cycle(Vec<RolloutName>),
    /// No rollout has this name.
    Missing(RolloutName),
    /// The named dependency has not succeeded with this revision. `None` if it has no valid payload.
    NotReady(RolloutName, Option<Revision>),
    /// The named dependency will not succeed with this revision unless a user acts.
    Failed(RolloutName, Revision),
    /// The payload was set just now, so a dependency may still be created or changed.
    Settling,
}

/// Returns what the spec's revision requires of its dependencies, starting from the record in the header.
pub(crate) fn prerequisites(state: &RolloutState, rollout: &Rollout, inputs: &Inputs) -> Option<Prerequisites> {
    if rollout.depends_on.is_empty() {
        return None;
    }
    let revision = rollout.revision()?;
    let recorded = state.header.prerequisites.as_ref().filter(|recorded| recorded.revision == *revision);
    Some(update_prerequisites(revision, recorded, inputs.now + SETTLE_DELAY, inputs))
}

/// Returns what a run in a pipeline requires of the dependencies. If that was lost with the store, it requires their current revisions.
pub(crate) fn run_prerequisites(
    run: &Run,
    state: &RolloutState,
    rollout: &Rollout,
    inputs: &Inputs,
) -> Option<Prerequisites> {
    if rollout.depends_on.is_empty() || !run.is_pipelined(rollout) {
        return None;
    }
    let recorded = run.prerequisites.iter().chain(&state.header.prerequisites).find(|one| one.revision == run.revision);
    Some(update_prerequisites(&run.revision, recorded, Timestamp::EPOCH, inputs))
}

/// Keeps the `recorded` requirements that still apply, and requires the current revision of any other dependency.
/// `not_before` is used only if nothing is recorded.
fn update_prerequisites(
    revision: &Revision,
    recorded: Option<&Prerequisites>,
    not_before: Timestamp,
    inputs: &Inputs,
) -> Prerequisites {
    let not_before = recorded.map_or(not_before, |recorded| recorded.not_before);
    let mut rollouts = BTreeMap::new();
    for (name, current) in &inputs.hub.dependencies.rollouts {
        // If one commit sets app to v2 and a second later database from the accepted v1 to v2, app needs database v2.
        // A database that was still rolling out v1 stays required at v1.
        let still_applies = |required: &&DependencyInfo| {
            let may_still_change = inputs.now < not_before && required.satisfies(required);
            required.uid == current.uid && !may_still_change
        };
        let required =
            recorded.and_then(|recorded| recorded.rollouts.get(name)).filter(still_applies).unwrap_or(current);
        if required.revision.is_some() {
            rollouts.insert(name.clone(), DependencyInfo { passed: BTreeMap::new(), ..required.clone() });
        }
    }
    Prerequisites { revision: revision.clone(), not_before, rollouts }
}

/// Returns why the dependencies keep a run of the spec's revision from starting, if they do.
pub(crate) fn dependency_wait(state: &RolloutState, rollout: &Rollout, inputs: &Inputs) -> Option<DependencyWait> {
    let prerequisites = prerequisites(state, rollout, inputs)?;
    // Dependencies never delay a return to the accepted revision.
    if state.accepted_revision() == Some(&prerequisites.revision) {
        return None;
    }
    // In a pipeline, the stages wait instead.
    if rollout.on_new_revision == crds::OnNewRevision::Pipeline {
        return (inputs.now < prerequisites.not_before).then_some(DependencyWait::Settling);
    }
    find_wait(&prerequisites, None, rollout, inputs)
}

/// Returns why the dependencies keep a run in a pipeline from entering its stage, if they do.
pub(crate) fn stage_dependency_wait(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<DependencyWait> {
    let rollout = inputs.desired.rollout()?;
    // `SETTLE_DELAY` applies to the start of a run, and not again to its stages.
    let prerequisites =
        Prerequisites { not_before: Timestamp::EPOCH, ..run_prerequisites(run, state, rollout, inputs)? };
    find_wait(&prerequisites, Some(run.stage_name()), rollout, inputs)
}

/// Returns the wait for the first dependency that needs a user, or else for the first that is not ready. With a
/// `stage`, it is enough that a dependency has passed its own stage of that name.
fn find_wait(
    prerequisites: &Prerequisites,
    stage: Option<&StageName>,
    rollout: &Rollout,
    inputs: &Inputs,
) -> Option<DependencyWait> {
    let Prerequisites { not_before, rollouts: required, .. } = prerequisites;
    let dependencies = &inputs.hub.dependencies;
    if !dependencies.cycle.is_empty() {
        return Some(DependencyWait::Cycle(dependencies.cycle.clone()));
    }
    let is_settling = inputs.now < *not_before;
    let wait_for = |name: &RolloutName| {
        let Some(current) = dependencies.rollouts.get(name) else {
            // A hold would make Helm and Flux give up on a release whose objects are still being applied.
            return Some(if is_settling { DependencyWait::Settling } else { DependencyWait::Missing(name.clone()) });
        };
        let required = required.get(name);
        let in_stage = stage.and_then(|stage| current.in_stage(stage));
        // If app needs database v2, and v2 was quarantined or reverted to v1, waiting does not help.
        let has_stopped = (current.is_quarantined && current.passed.is_empty())
            || (current.revision.is_some() && current.revision == current.accepted_revision);
        match required.and_then(|required| required.revision.clone()) {
            _ if required.is_some_and(|required| current.satisfies(required)) => None,
            _ if required.zip(in_stage).is_some_and(|(required, current)| current.satisfies(required)) => None,
            Some(revision) if has_stopped && !is_settling => Some(DependencyWait::Failed(name.clone(), revision)),
            revision => Some(DependencyWait::NotReady(name.clone(), revision)),
        }
    };
    let waits = rollout.depends_on.iter().filter_map(wait_for);
    waits.min_by_key(|wait| !wait.reason().is_hold()).or(is_settling.then_some(DependencyWait::Settling))
}

impl DependencyWait {
    /// Returns the waiting reason.
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Cycle(_) => Reason::DependencyCycle,
            Self::Missing(_) => Reason::DependencyMissing,
            Self::Failed(..) => Reason::DependencyFailed,
            Self::NotReady(..) | Self::Settling => Reason::DependencyNotReady,
        }
    }
}
