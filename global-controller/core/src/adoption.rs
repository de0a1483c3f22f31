//! A run whose records were lost, or are of an older store, put together again from what is left: the records, the
//! status on the hub, and the assignments that members have (rule 42).
//!
//! The latest of the three tells which run it is. Whatever is in doubt is taken for what asks more of people: a run
//! that is not certainly over holds, a step is taken again from its beginning, a revision that anybody calls rolled
//! back is.

mod member;

use std::collections::BTreeSet;

use crds::{
    AssignedFields, ClusterScopeRolloutStatus, Content, FieldsPayload, Intent, Location, Manifest, Manifests, Phase,
    Revision, RollbackScope, RolloutAssignment, WorkloadPayload, millis_from_time,
};

pub(crate) use member::{TakenUp, taken_up};

use crate::catch_up::after_given_up;
use crate::plan::order;
use crate::waves::{current_weight, raise_limits, wave_end};
use crate::{
    Campaign, Header, Hold, Inputs, MemberRecord, MemberStage, Payload, Recovery, Rollout, RolloutState, Run, Stage,
    Strategy, state,
};

/// True if records are to be adopted before anything else: they are of an earlier epoch, or a member tells of a later
/// run.
pub(crate) fn is_needed(state: &RolloutState, recovery: &Recovery) -> bool {
    let header = &state.header;
    let told = header.runs_started > 0 || recovery.status.run > 0;
    let later = recovery.assignments.values().any(|assignment| assignment.spec.rollout.run > header.runs_started);
    (told && header.epoch != recovery.epoch) || later
}

/// True if anything of a rollout is still to be learnt anew before it is decided on: its decisions do only that until
/// then.
pub fn is_recovering(state: &RolloutState, inputs: &Inputs) -> bool {
    let Some(recovery) = inputs.recovery.as_deref().filter(|_| inputs.hub.rewound.is_none()) else { return false };
    let told = recovery.assignments.keys().any(|name| inputs.is_there(name));
    let outdated = inputs.assignments.values().any(|assignment| is_outdated(assignment, recovery));
    told || outdated || is_needed(state, recovery)
}

/// True if an assignment is one that a backup brought back. Only its member knows whether it ever came, and whether
/// another came after it; it is neither sent nor counted.
pub(crate) fn is_outdated(assignment: &RolloutAssignment, recovery: &Recovery) -> bool {
    assignment.spec.fence.epoch < recovery.epoch
}

/// The state as far as it can be known without the members' records, which are taken up one by one after that.
pub(crate) fn adopt(state: &RolloutState, recovery: &Recovery, inputs: &Inputs) -> RolloutState {
    let sources = Sources { recovery, rollout: inputs.desired.rollout().map(AsRef::as_ref), inputs };
    let mut next = state.clone();
    next.header.epoch = recovery.epoch;
    keep_outcomes(&mut next.header, &recovery.status);
    let stored = next.header.runs_started;
    if let Some((number, run)) = sources.latest(stored, &next) {
        next.header.runs_started = number;
        let known = next.latest.take().filter(|known| number == stored && !known.members.is_empty());
        if number > stored {
            next.catch_up = None;
        }
        next.latest = run.map(|run| match known {
            Some(known) => Campaign { run, ..known },
            None => sources.campaign(run),
        });
        if let Some(latest) = next.latest.as_mut() {
            settle(&mut next.header, &latest.run);
            latest.wave_end = reached(latest);
            resolve_limits(&mut latest.run, latest.wave_end);
        }
    }
    if let Some(accepted) = next.header.accepted_revision.clone()
        && let Some(payload) = sources.exact_payload(&accepted, state.run())
    {
        next.history.learn(&accepted, &payload);
    }
    let told = recovery.status.run == next.header.runs_started && recovery.is_current;
    let over = next.run().is_some_and(|run| run.is_over() && phase_is_terminal(&recovery.status));
    next.header.hold = (!(told && over)).then_some(Hold::StoreRebuilt { since: inputs.now }).or(next.header.hold);
    next
}

/// Keeps what outlives runs: the status is never behind the store that it was computed from, so it is right about the
/// accepted revision unless the store has started a later run. What anybody calls rolled back is.
fn keep_outcomes(header: &mut Header, status: &ClusterScopeRolloutStatus) {
    if status.run >= header.runs_started {
        header.settled_run = header.settled_run.max(status.settled_run).min(status.run);
        header.accepted_revision = status.accepted_revision.clone().or(header.accepted_revision.take());
    }
    for revision in &status.quarantined_revisions {
        if !header.quarantine.contains(revision) {
            header.quarantine.push(revision.clone());
        }
    }
    let surplus = header.quarantine.len().saturating_sub(state::MAX_QUARANTINED);
    header.quarantine.drain(..surplus);
}

/// A run that was rolled back has its revision in quarantine, and one that succeeded or was rolled back is settled.
fn settle(header: &mut Header, run: &Run) {
    if run.is_refused() && !header.quarantine.contains(&run.revision) {
        header.quarantine.push(run.revision.clone());
    }
    if matches!(run.stage, Stage::Succeeded | Stage::RolledBack) {
        header.settled_run = run.number;
    }
}

fn phase_is_terminal(status: &ClusterScopeRolloutStatus) -> bool {
    matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack | Phase::Failed))
}

/// The number of members whose waves have begun: as far as the step reaches, or as anybody was told.
fn reached(latest: &Campaign) -> usize {
    if latest.run.goes_forward() {
        wave_end(current_weight(&latest.run), latest.members.len(), latest.wave_end)
    } else {
        latest.wave_end
    }
}

/// Resolves the limits of an adopted run. After its end each member may be one that it has left behind, since nobody
/// knows which were.
fn resolve_limits(run: &mut Run, wave_end: usize) {
    raise_limits(run, wave_end);
    if run.is_over() {
        run.caught_up = run.caught_up.max(wave_end);
    }
}

/// The sources that are left beside the records.
struct Sources<'a> {
    recovery: &'a Recovery,
    rollout: Option<&'a Rollout>,
    inputs: &'a Inputs,
}

impl Sources<'_> {
    /// The latest run with its number, when it is not the stored one; no run when nobody knows its object.
    fn latest(&self, stored: i64, state: &RolloutState) -> Option<(i64, Option<Run>)> {
        let told = self
            .recovery
            .assignments
            .values()
            .max_by_key(|assignment| (assignment.spec.rollout.run, assignment.spec.fence));
        let told = told.map(|assignment| (assignment.spec.rollout.run, assignment.spec.revision.clone()));
        let status = &self.recovery.status;
        match (told, &status.revision) {
            (Some((number, revision)), known) if number > stored && (number > status.run || known.is_none()) => {
                let stage = self.stage(&revision, &state.header, None);
                Some((number, self.run((number, &revision), stage, 0, state.run())))
            }
            (_, Some(revision)) if status.run > 0 && status.run >= stored => {
                let stage = self.stage(revision, &state.header, status.phase);
                let step = usize::try_from(status.step - 1).unwrap_or(0);
                Some((status.run, self.run((status.run, revision), stage, step, state.run())))
            }
            // Only its number is known, and the store must not stay behind that.
            (_, None) if status.run > stored => Some((status.run, None)),
            _ => None,
        }
    }

    fn stage(&self, revision: &Revision, header: &Header, phase: Option<Phase>) -> Stage {
        let refused = header.quarantine.contains(revision);
        let member_scope = self.rollout.is_some_and(|rollout| rollout.failures.scope == RollbackScope::Member);
        let kept = self.recovery.status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason == "TooManyFailed");
        match phase {
            Some(Phase::Succeeded) if !refused && header.accepted_revision.as_ref() == Some(revision) => {
                Stage::Succeeded
            }
            Some(Phase::RolledBack) => Stage::RolledBack,
            Some(Phase::Failed) if kept => Stage::GivenUp,
            Some(Phase::Failed) => Stage::Failed,
            Some(Phase::RollingBack) => Stage::RollingBack,
            _ if refused && member_scope => Stage::Finishing,
            _ if refused => Stage::RollingBack,
            _ => Stage::Updating,
        }
    }

    fn run(
        &self,
        (number, revision): (i64, &Revision),
        stage: Stage,
        step: usize,
        stored: Option<&Run>,
    ) -> Option<Run> {
        let content = self.payload(revision, stored)?;
        let (rollout, status) = (self.rollout, &self.recovery.status);
        let told = status.run == number;
        let strategy = rollout.map(Strategy::of).unwrap_or_default();
        let step = if stage == Stage::Succeeded { strategy.steps.len() } else { step.min(strategy.steps.len()) };
        let time = |time: &Option<_>| time.as_ref().filter(|_| told).map_or(self.inputs.now, millis_from_time);
        let new = Run::new(number, Payload { revision: revision.clone(), content }, time(&status.started_at));
        let mut run = Run {
            step,
            stage,
            strategy,
            failures: if told { usize::try_from(status.counts.failed).unwrap_or(0) } else { 0 },
            changed_members: true,
            ..new
        };
        run.finished_at = run.is_over().then(|| time(&status.finished_at));
        Some(run)
    }

    /// The payload of a revision, from whoever has it. Where nobody does, its images are not needed either: a run to
    /// another revision than the wanted one tells nobody to apply, nor does one whose payload is not known.
    fn payload(&self, revision: &Revision, stored: Option<&Run>) -> Option<crds::Payload> {
        let others = self.recovery.assignments.values().map(payload_of);
        let nameless = || self.payloads(stored).into_iter().map(|(_, payload)| payload).chain(others).next();
        let exact = self.exact_payload(revision, stored);
        exact.or_else(|| {
            let mut payload = nameless()?;
            match &mut payload.content {
                Content::Images(workload) => workload.images.clear(),
                Content::Manifests(manifests) => manifests.hash.clear(),
                Content::Fields(fields) => fields.set.clear(),
            }
            payload.overrides.clear();
            Some(payload)
        })
    }

    fn exact_payload(&self, revision: &Revision, stored: Option<&Run>) -> Option<crds::Payload> {
        self.payloads(stored).into_iter().find(|(known, _)| *known == revision).map(|(_, payload)| payload)
    }

    /// All payloads that anybody tells of, with their hashes.
    fn payloads<'a>(&'a self, stored: Option<&'a Run>) -> Vec<(&'a Revision, crds::Payload)> {
        let wanted = self.rollout.and_then(|rollout| rollout.payload.as_ref());
        let wanted = wanted.map(|payload| (&payload.revision, payload.content.clone()));
        let stored = stored.map(|run| (&run.revision, run.payload.clone()));
        let forward =
            |assignment: &&RolloutAssignment| matches!(assignment.spec.intent, Intent::Apply | Intent::Observe);
        let ordered = self
            .recovery
            .assignments
            .values()
            .filter(forward)
            .map(|assignment| (&assignment.spec.revision, payload_of(assignment)));
        wanted.into_iter().chain(stored).chain(ordered).collect()
    }

    /// The run with its members: those who have an assignment of it first, then the others, each in their order. After
    /// a success also those who have not told what they have: it was theirs, or is owed to them.
    fn campaign(&self, run: Run) -> Campaign {
        let members = match self.rollout {
            Some(rollout) => order(rollout, &self.inputs.members).members,
            None => self.recovery.assignments.keys().cloned().collect(),
        };
        let assignments = self.recovery.assignments.iter();
        let told: BTreeSet<&String> =
            assignments.filter(|(_, assignment)| is_of(assignment, &run)).map(|(name, _)| name).collect();
        let succeeded = run.stage == Stage::Succeeded;
        let begun = |name: &String| told.contains(name) || (succeeded && !self.inputs.is_known(name));
        let (mut members, rest): (Vec<String>, Vec<String>) = members.into_iter().partition(begun);
        let wave_end = members.len();
        members.extend(rest);
        Campaign { wave_end, ..Campaign::new(run, members) }
    }
}

/// The payload that a member was told, which is the whole one where there are no overrides. Of whole objects it only
/// says which they are: a payload whose hash nobody knows.
fn payload_of(assignment: &RolloutAssignment) -> crds::Payload {
    let spec = &assignment.spec;
    if let Some(AssignedFields { object, set }) = spec.manifests.as_ref().and_then(|all| all.fields.clone()) {
        let location = if spec.stands_for.is_some() { Location::Hub } else { Location::Member };
        return Content::Fields(FieldsPayload { object, location, set, if_missing: crds::IfMissing::Hold }).into();
    }
    let Some(workload) = &spec.workload else {
        let objects = spec.manifests.iter().flat_map(|manifests| &manifests.objects);
        let objects = objects.map(Manifest::object).collect();
        let content = Content::Manifests(Manifests { objects, hash: String::new() });
        return content.into();
    };
    let workload = WorkloadPayload {
        kind: workload.kind,
        namespace: workload.namespace.clone(),
        name: workload.name.clone(),
        images: workload.images.clone(),
        if_missing: crds::IfMissing::Hold,
    };
    workload.into()
}

/// True if the assignment is one of this run.
pub(crate) fn is_of(assignment: &RolloutAssignment, run: &Run) -> bool {
    let spec = &assignment.spec;
    spec.rollout.run == run.number && spec.revision == run.revision && spec.intent != Intent::Withdraw
}

/// Makes a member that has an assignment of the latest run one of the waves begun.
pub(crate) fn begin_member(state: &mut RolloutState, name: &str) {
    let Some(latest) = state.latest.as_mut() else { return };
    let place = latest.members.iter().position(|member| member == name);
    let Some(place) = place.filter(|place| *place >= latest.wave_end) else { return };
    let members = std::sync::Arc::make_mut(&mut latest.members);
    let member = members.remove(place);
    members.insert(latest.wave_end, member);
    latest.wave_end += 1;
    resolve_limits(&mut latest.run, latest.wave_end);
}

/// Makes a member that has an assignment of the run that was accepted before the latest one, which was given up, one of
/// those whose turn to catch up with it has come: it is on its way, has failed, or is known to belong to them. One that
/// had failed by its record of `before` has done so in the run itself, or is known.
pub(crate) fn begin_catch_up(
    state: &mut RolloutState,
    name: &str,
    assignment: &RolloutAssignment,
    before: Option<&MemberRecord>,
) {
    let Some(mut catch_up) = after_given_up(state).filter(|catch_up| is_of(assignment, &catch_up.run)) else { return };
    let Some(record) = state.members.get(name) else { return };
    let number = catch_up.run.number;
    let known = catch_up.members.iter().any(|member| member == name);
    let begun = match record.stage {
        MemberStage::Applying { .. } => true,
        stage if stage.is_given_back() => known || before.is_none_or(|before| before.failed_in != number),
        _ => known,
    };
    if !begun {
        return;
    }
    catch_up.begin(name);
    let has_failed = |name: &&String| state.members.get(*name).is_some_and(|record| record.failed_in == number);
    catch_up.run.failures = catch_up.run.failures.max(catch_up.members.iter().filter(has_failed).count());
    state.catch_up = Some(catch_up);
}

/// Counts the failures that the records tell of, which may be more than the status told.
pub(crate) fn count_failures(state: &mut RolloutState) {
    if let Some(latest) = state.latest.as_mut() {
        let number = latest.run.number;
        let failed = state.members.values().filter(|record| record.failed_in == number).count();
        latest.run.failures = latest.run.failures.max(failed);
    }
}
