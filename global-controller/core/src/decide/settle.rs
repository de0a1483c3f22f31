//! Second step: each member's record is settled by what its agent says, and by its silence.

use crds::{Intent, Previous, ReportOutcome, Revision, RolloutAssignment, RolloutAssignmentStatus};

use super::draft::Draft;
use crate::campaign::Which;
use crate::decision::{EventKind, MAX_MEMBERS_PER_DECISION};
use crate::returns::{proves_return, return_answer};
use crate::tally::{current_report, proves_health};
use crate::{MemberRecord, MemberStage, Millis, Reachability, Run, Silence, Stage, TouchState, WayBack, words};

/// Takes up the reports of the members of a campaign whose waves have begun, and of all that are on their way back,
/// then notes who is silent.
pub(super) fn settle(draft: &mut Draft<'_>, which: Which) {
    if draft.run(which).is_none() {
        return if which == Which::Latest {
            settle_silence(draft, which);
        };
    }
    settle_returns(draft);
    settle_answers(draft, which);
    if which == Which::Latest {
        settle_way_back(draft);
    }
    settle_drift(draft);
    settle_silence(draft, which);
}

fn settle_answers(draft: &mut Draft<'_>, which: Which) {
    let mut unsettled = std::mem::take(&mut draft.unsettled);
    let Some(campaign) = draft.state.campaign(which) else { return };
    let everybody = 0..if draft.news.is_none() { campaign.begun().len() } else { 0 };
    let mut settled = Vec::new();
    for place in everybody.chain(unsettled.iter().copied()) {
        let Some(name) = campaign.begun().get(place) else { continue };
        if let Some((next, report)) = settled_record(draft, &campaign.run, name) {
            settled.push((place, name.clone(), next, report));
        }
        if settled.len() > MAX_MEMBERS_PER_DECISION {
            // There is more than one decision may change.
            break;
        }
    }
    let looked_at = settled.last().filter(|_| settled.len() > MAX_MEMBERS_PER_DECISION).map(|(place, ..)| *place);
    let mut left = looked_at.map(|place| unsettled.split_off(&place)).unwrap_or_default();
    for (place, name, next, report) in settled {
        if draft.may_change(&name) {
            let before = draft.state.members.get(&name).map_or(MemberStage::Planned, |record| record.stage);
            announce(draft, &name, (before, next.stage), report);
            draft.set_record(&name, next);
        } else {
            left.insert(place);
        }
    }
    draft.unsettled = left;
}

/// The record of a member after the report of its agent about its assignment in the run; none when that changes
/// nothing.
fn settled_record<'a>(draft: &Draft<'a>, run: &Run, name: &str) -> Option<(MemberRecord, &'a RolloutAssignmentStatus)> {
    // One that catches up with what was accepted before has another assignment by now, or gets one with this decision.
    let record = draft.state.members.get(name).filter(|record| record.run == run.number)?;
    let (assignment, report) = current_report(run, name, record.stage, draft.inputs)?;
    let min_ready_millis = run.strategy.failure_rules.min_ready_millis();
    // In a rollback nothing comes of it any more, so nobody is woken for it either.
    let counts = (draft.inputs.is_heard(name) && run.judges()) || min_ready_millis == 0;
    let next = next_record(record, (assignment, report), counts.then_some(min_ready_millis), draft.inputs.now);
    (next != *record).then_some((next, report))
}

/// Notes whether members that have the change could take it back.
fn settle_way_back(draft: &mut Draft<'_>) {
    let Some(run) = draft.state.run().filter(|run| run.goes_forward()) else { return };
    if matches!(run.way_back, WayBack::Refused { .. } | WayBack::Waived) {
        return;
    }
    let mut found = run.way_back.clone();
    for (name, record) in draft.concerned().filter(|(_, record)| record.run == run.number) {
        let Some((assignment, report)) = current_report(run, name, record.stage, draft.inputs) else { continue };
        if assignment.spec.intent != Intent::Apply || report.applied_hash.is_none() {
            continue;
        }
        if let Some(reason) = &report.return_refusal {
            found = WayBack::Refused { member: name.clone(), reason: reason.clone() };
            break;
        }
        found = WayBack::Open;
    }
    if let Some(run) = draft.run_mut(Which::Latest).filter(|run| run.way_back != found) {
        run.way_back = found;
    }
}

/// Notes who is back in its previous state, whoever it is, in the plan or not, and whichever run sent it back.
pub(super) fn settle_returns(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let owing = draft.concerned().filter(|(_, record)| record.stage.owes_return());
    let back = owing.filter_map(|(name, record)| {
        let (assignment, report) = return_answer(name, inputs)?;
        proves_return(record, assignment, report).then(|| (name.clone(), &assignment.spec.revision))
    });
    for (name, left) in back.collect::<Vec<_>>() {
        if draft.may_settle(&name)
            && let Some(record) = draft.known_record(&name)
        {
            record.stage = MemberStage::Returned { since: inputs.now };
            if record.arrived_at.as_ref() == Some(left) {
                record.arrived_at = record.arrived_before.take();
            }
        }
    }
}

/// The record of a member after its agent's report. `ready_millis` is how long it must be healthy before that counts;
/// none when it can't come to count: it is not heard, so that nobody knows how long it was, or the run goes back.
fn next_record(
    record: &MemberRecord,
    (assignment, report): (&RolloutAssignment, &RolloutAssignmentStatus),
    ready_millis: Option<Millis>,
    now: Millis,
) -> MemberRecord {
    let mut next = record.clone();
    let healthy = proves_health(assignment, report);
    // What says nothing of the workload is no news about its pods.
    if let Some(workload) = report.workload.as_ref().filter(|_| record.stage.is_assigned()) {
        next.idle = healthy && workload.desired == 0;
        next.partial = healthy && workload.partial;
    }
    let awaits_owner = matches!(report.outcome, ReportOutcome::PodDeletionByOwner | ReportOutcome::OwnedByGit);
    next.awaits_owner = awaits_owner && record.stage.is_assigned();
    if record.awaits_owner && !next.awaits_owner {
        next.stage = record.stage.counted_from(now);
    }
    // `Accepted` says only that an agent has started; it is no news about health.
    if record.ready_since.is_some() && !healthy && report.outcome != ReportOutcome::Accepted {
        next.ready_since = None;
        if let MemberStage::Unhealthy { since } = &mut next.stage {
            *since = now;
        }
    }
    match (record.stage, report.outcome) {
        (MemberStage::Observing, ReportOutcome::Observed) if record.touched == TouchState::No => {
            next.previous = report.workload.as_ref().map(Previous::of);
        }
        (MemberStage::Applying { .. }, ReportOutcome::PreviousChanged) => {
            // Nothing was applied: what is there now is observed afresh.
            next.stage = MemberStage::Planned;
            if record.touched == TouchState::Perhaps && report.applied_hash.is_none() {
                next.touched = TouchState::No;
                next.previous = None;
                next.containers.clear();
            }
        }
        (MemberStage::Applying { .. } | MemberStage::Unhealthy { .. }, _) if healthy => {
            next.touched = TouchState::Yes;
            count_as_healthy(&mut next, &assignment.spec.revision, ready_millis, now);
        }
        (
            MemberStage::Applying { .. },
            ReportOutcome::Progressing
            | ReportOutcome::PodDeletionByOwner
            | ReportOutcome::Healthy
            | ReportOutcome::Reverted,
        ) => next.touched = TouchState::Yes,
        (MemberStage::Applying { .. }, _) if report.is_drift() => next.touched = TouchState::Yes,
        (MemberStage::Healthy { .. }, outcome) if !healthy && outcome != ReportOutcome::Accepted => {
            next.stage = MemberStage::Unhealthy { since: now };
            next.silence = Silence::None;
        }
        _ => {}
    }
    next
}

/// Makes a member count as healthy when it has been for long enough.
fn count_as_healthy(next: &mut MemberRecord, revision: &Revision, ready_millis: Option<Millis>, now: Millis) {
    let Some(ready_millis) = ready_millis else { return };
    let since = *next.ready_since.get_or_insert(now);
    if since + ready_millis <= now {
        next.ready_since = None;
        next.stage = MemberStage::Healthy { since: now };
        if next.arrived_at.as_ref() != Some(revision) {
            next.arrived_before = next.arrived_at.replace(revision.clone());
        }
    }
}

fn announce(draft: &mut Draft<'_>, name: &str, stages: (MemberStage, MemberStage), report: &RolloutAssignmentStatus) {
    let said = words::bounded(&report.message, words::MAX_TROUBLE_CHARS);
    match stages {
        // Of drift people are told wherever the member stands.
        (MemberStage::Healthy { .. }, MemberStage::Unhealthy { .. }) if !report.is_drift() => {
            let message = format!("{name} is no longer healthy: {}: {said}", report.outcome.as_str());
            draft.announce(EventKind::Warning, "MemberUnhealthy", &message);
        }
        (MemberStage::Applying { .. }, MemberStage::Planned) => {
            let message = format!("{name} no longer runs what was observed, nothing was applied: observing it again");
            draft.announce(EventKind::Warning, "PreviousChanged", &message);
        }
        _ => {}
    }
}

/// Notes members whose agents say that somebody else has changed what they had set, and leave that as it is (rule 22).
/// Wherever they stand, of the latest run or of an earlier one: it is told to people, and changes no stage by itself.
fn settle_drift(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let news = draft.concerned().filter_map(|(name, record)| {
        let (_, report) = inputs.report(name)?;
        // `Accepted` says only that an agent has started.
        let is_news = report.outcome != ReportOutcome::Accepted && report.is_drift() != record.drifted;
        is_news.then(|| (name.clone(), report))
    });
    for (name, report) in news.collect::<Vec<_>>() {
        if !draft.may_settle(&name) {
            continue;
        }
        if let Some(record) = draft.known_record(&name) {
            record.drifted = report.is_drift();
        }
        announce_drift(draft, &name, report);
    }
}

fn announce_drift(draft: &mut Draft<'_>, name: &str, report: &RolloutAssignmentStatus) {
    let said = words::bounded(&report.message, words::MAX_MESSAGE_CHARS / 2);
    match report.outcome {
        ReportOutcome::Drifted => {
            let message = format!("{name} no longer runs what it was told to, which is not repaired: {said}");
            draft.announce(EventKind::Warning, "MemberDrifted", &message);
        }
        ReportOutcome::Contended => {
            let message = format!("{name} is contended, and not repaired any more: {said}");
            draft.announce(EventKind::Warning, "MemberContended", &message);
        }
        ReportOutcome::OwnedByGit => {
            let message = format!("{name} was set back, and not repaired: {said}");
            draft.announce(EventKind::Warning, "MemberOwnedByGit", &message);
        }
        _ => {}
    }
}

/// Notes who is silent: a member in flux is judged by its own report, which comes a little after its first sign of
/// life; one on its way back is owed its return, and has its whole deadline when it is heard again.
pub(super) fn settle_silence(draft: &mut Draft<'_>, which: Which) {
    let judged = draft.run(which).filter(|run| run.judges());
    let judged = judged.map(|run| (run.number, run.stage == Stage::Succeeded));
    let inputs = draft.inputs;
    let heard = draft.concerned().filter_map(|(name, record)| {
        // After a success only those are judged who were not healthy in it yet.
        let in_flux = judged.is_some_and(|(number, over)| {
            let unproven = matches!(record.stage, MemberStage::Applying { .. });
            record.run == number && record.stage.is_in_flux() && (unproven || !over)
        });
        if !in_flux && !record.stage.owes_return() {
            return None;
        }
        let answered = inputs.report(name).is_some();
        let next = heard_record(record, (in_flux, answered), inputs.reachability(name), inputs.now);
        (next != *record).then(|| (name.clone(), next))
    });
    for (name, next) in heard.collect::<Vec<_>>() {
        if draft.may_settle(&name) {
            draft.set_record(&name, next);
        }
    }
}

/// The record of a member after it was heard or not.
fn heard_record(
    record: &MemberRecord,
    (in_flux, answered): (bool, bool),
    reachability: Reachability,
    now: Millis,
) -> MemberRecord {
    let mut next = record.clone();
    if in_flux && reachability == Reachability::Unreachable {
        // Nobody knows whether it has been healthy without a break.
        next.ready_since = None;
    }
    match (record.stage, reachability) {
        (MemberStage::Returning { .. }, Reachability::Unreachable) => next.stage = MemberStage::Owed,
        (MemberStage::Owed, Reachability::Reachable) => {
            next.stage = MemberStage::Returning { since: now };
            next.silence = Silence::None;
        }
        (MemberStage::Returning { .. }, Reachability::Unknown) => next.silence = Silence::Lasting,
        (MemberStage::Returning { .. }, Reachability::Reachable) if record.silence == Silence::Lasting => {
            next.stage = MemberStage::Returning { since: now };
            next.silence = Silence::None;
        }
        // Perhaps it never got its assignment: the deadline counts from now on.
        (MemberStage::Applying { .. }, Reachability::Reachable)
            if in_flux && record.silence == Silence::Lasting && !answered =>
        {
            next.stage = MemberStage::Applying { since: now };
            next.silence = Silence::None;
        }
        (_, Reachability::Reachable) if in_flux && record.silence == Silence::Lasting => {
            next.silence = Silence::Ended { at: now };
        }
        (_, Reachability::Unreachable | Reachability::Unknown) if in_flux => next.silence = Silence::Lasting,
        _ => {}
    }
    next
}
