//! Fifth step: members of the waves begun are told what to do, first to report what they run, then to run the revision,
//! as far as limits and troubles allow.

use std::collections::BTreeSet;

use crds::{Intent, OnDrift};

use super::{advance, assignment, domains::Domains, draft::Draft, gate};
use crate::adoption::is_of;
use crate::campaign::Which;
use crate::decision::MAX_MEMBERS_PER_DECISION;
use crate::run::Trial;
use crate::tally::{Place, current_report, return_comes_first};
use crate::{MemberRecord, MemberStage, Rollout, Run, Stage, Standing, TouchState};

/// Tells members of the waves begun what to do.
///
/// Members in flux of a superseded run don't count against the limit until their wave in the new run: a fix
/// could otherwise never go out while the bad revision hangs in a member of a later wave.
pub(super) fn tell(draft: &mut Draft<'_>, which: Which, rollout: &Rollout) {
    let Some(run) = draft.run(which).filter(|run| is_open(draft, which, rollout, run)).cloned() else { return };
    let Some(tally) = draft.tally(which) else { return };
    let blocked = run.goes_forward() && tally.blocks_forward(&run);
    let (nothing_touched, room) = (run.step == 0 && tally.assigned == 0, tally.room(&run));
    // Domains and the gate's trial choose among all. Else the first are taken, and one more shows that there is more.
    let chooses =
        run.gating.trial != Trial::Done || rollout.order.as_ref().is_some_and(|order| order.max_per_domain.is_some());
    let most = if chooses && room > 0 { usize::MAX } else { room.min(MAX_MEMBERS_PER_DECISION + 1) };
    let ready: Vec<String> = tally.roster.in_place(Place::Ready).take(most).cloned().collect();
    observe(draft, which, rollout, &run, nothing_touched);
    if ready.is_empty() {
        return;
    }
    let failed = run.goes_forward() && gate::has_failed(draft);
    let is_held = rollout.paused || blocked || failed;
    if !is_held && gate::is_tried(draft, rollout, &run, &ready) {
        apply(draft, which, rollout, &run, (ready, room));
    }
}

/// True if anybody may be told anything in the run: it is on its way to what is wanted, or lets members catch up.
fn is_open(draft: &Draft<'_>, which: Which, rollout: &Rollout, run: &Run) -> bool {
    let wanted = rollout.payload.as_ref().is_some_and(|payload| payload.revision == run.revision);
    let active = run.goes_forward() && wanted && draft.inputs.hub_fresh && !draft.more;
    active || advance::may_catch_up(draft, which, rollout)
}

/// Observes the whole wave at once: it touches nothing, and everybody without the workload is named early.
/// While paused only a run that has touched nobody observes, and only members that no run has touched: an
/// `Observe` would end the repair of drift on the others.
fn observe(draft: &mut Draft<'_>, which: Which, rollout: &Rollout, run: &Run, nothing_touched: bool) {
    let mut from = 0;
    while let Some((position, name)) = &draft.tally(which).and_then(|tally| tally.next_to_ask(from)) {
        from = position + 1;
        let record = draft.state.members.get(name);
        let stage = record.map_or(MemberStage::Planned, |record| run.stage_of(record));
        if !matches!(stage, MemberStage::Planned | MemberStage::Withdrawing) {
            continue;
        }
        let untouched = draft.state.members.get(name).is_none_or(|record| record.touched == TouchState::No);
        let allowed = (!rollout.paused || (nothing_touched && untouched)) && !draft.inputs.is_cordoned(name);
        // What an unknown one was told before would be overwritten.
        let known = draft.inputs.is_known(name) && !draft.inputs.is_too_old(run, name);
        if !allowed || !known || returns_first(draft, run, name) {
            continue;
        }
        if !draft.may_change(name) {
            return;
        }
        begin_member(draft, which, run, name);
    }
}

/// True if a return of an earlier run is still under way: what the member would be told now would replace that
/// assignment.
fn returns_first(draft: &Draft<'_>, run: &Run, name: &str) -> bool {
    let record = draft.state.members.get(name);
    let until = record.and_then(|record| return_comes_first(run, name, record, draft.inputs));
    until.is_some_and(|until| until > draft.inputs.now)
}

/// Observes a member. One that has failed in this run, left and came back goes, or stays, where it was before.
fn begin_member(draft: &mut Draft<'_>, which: Which, run: &Run, name: &str) {
    let failed = draft.state.members.get(name).is_some_and(|record| record.failed_in == run.number);
    if failed {
        let stage = if draft.inputs.is_silent(name) {
            MemberStage::Owed
        } else {
            MemberStage::Returning { since: draft.inputs.now }
        };
        assignment::give_back(draft, which, run, name, stage);
    } else if is_asked(draft, run, name) {
        // One that was left out as it lacked the workload, and has it by now: its report is there.
        draft.change_record(which, name, |record| record.stage = MemberStage::Observing);
        draft.more = true;
    } else {
        assignment::observe(draft, which, run, name);
    }
}

/// True if a member is told already to report what it runs.
fn is_asked(draft: &Draft<'_>, run: &Run, name: &str) -> bool {
    let assignment = draft.inputs.assignments.get(name);
    assignment.is_some_and(|assignment| assignment.spec.intent == Intent::Observe && is_of(assignment, run))
}

fn apply(draft: &mut Draft<'_>, which: Which, rollout: &Rollout, run: &Run, (ready, mut room): (Vec<String>, usize)) {
    let mut domains = Domains::of(draft, which, rollout);
    for name in &ready {
        if room == 0 {
            return;
        }
        if domains.as_ref().is_some_and(|domains| !domains.have_room(draft, name)) {
            continue;
        }
        let reported = current_report(run, name, MemberStage::Observing, draft.inputs);
        let Some(observed) = reported.and_then(|(_, report)| report.workload.as_ref()) else { continue };
        if !draft.may_change(name) {
            return;
        }
        assignment::apply(draft, which, run, name, observed);
        room -= 1;
        if let Some(domains) = &mut domains {
            domains.take(draft, name);
        }
        if !draft.inputs.runs_it(run, name, &observed.images)
            && let Some(run) = draft.run_mut(which)
        {
            run.changed_members = true;
        }
    }
}

/// Writes the assignments anew that say something else beside their payload than is wanted by now: it follows the
/// specification, and the end of the run, while the assignment is out.
pub(super) fn follow_standing(draft: &mut Draft<'_>, which: Which) {
    let Some(run) = draft.run(which).cloned() else { return };
    // A decision that looks at a catch-up looks at everybody, so only the latest run hands its list on.
    let mut outdated = if which == Which::Latest { std::mem::take(&mut draft.outdated) } else { BTreeSet::new() };
    let if_outdated =
        |(name, record): (&String, &MemberRecord)| new_standing(draft, &run, name, record).map(|_| name.clone());
    // With another stage of the run it may be another one for everybody.
    if draft.has_turned() {
        outdated.extend(draft.state.members.iter().filter_map(if_outdated));
    } else {
        outdated.extend(draft.concerned().filter_map(if_outdated));
    }
    while !draft.more
        && let Some(name) = outdated.pop_first()
    {
        let record = draft.state.members.get(&name);
        let Some(standing) = record.and_then(|record| new_standing(draft, &run, &name, record)) else { continue };
        if draft.may_settle(&name) {
            assignment::repeat(draft, &name, standing);
        }
    }
    if which == Which::Latest {
        draft.outdated = outdated;
    }
}

/// The standing that a member's assignment is to have, if it has another one.
fn new_standing(draft: &Draft<'_>, run: &Run, name: &str, record: &MemberRecord) -> Option<Standing> {
    let (intent, standing) = wanted_standing(draft, run, name, record)?;
    (standing != record.standing && has_order(draft, name, record, intent)).then_some(standing)
}

/// The assignment in which a member's standing matters, and what that is to be; none where there is no such assignment.
fn wanted_standing(draft: &Draft<'_>, run: &Run, name: &str, record: &MemberRecord) -> Option<(Intent, Standing)> {
    let present = record.run == run.number;
    match record.stage {
        // Of one that is silent nobody knows which assignment it has; it is judged by its own report.
        MemberStage::Applying { .. } if present && run.judges() && draft.inputs.is_heard(name) => {
            Some((Intent::Apply, Standing::on_the_way(run)))
        }
        MemberStage::Observing if present && run.judges() && draft.inputs.is_heard(name) => {
            Some((Intent::Observe, Standing::to_observe(run)))
        }
        MemberStage::Healthy { .. } | MemberStage::Unhealthy { .. } => {
            Some((Intent::Apply, arrived(record, on_drift(run, present)?)))
        }
        MemberStage::Returned { .. } => Some((Intent::Return, arrived(record, on_drift(run, present)?))),
        // While it is on its way, drift is repaired.
        _ => None,
    }
}

/// True if a member has the assignment that its record speaks of.
fn has_order(draft: &Draft<'_>, name: &str, record: &MemberRecord, intent: Intent) -> bool {
    let assignment = draft.inputs.assignments.get(name).map(|assignment| &assignment.spec);
    assignment.is_some_and(|assignment| assignment.intent == intent && assignment.rollout.run == record.run)
}

/// The instruction to agents about drift where members have arrived, there or back (rule 22). Those whose turn has not
/// come in a run keep what their last assignment says, so that it finds what they run by then (13); once it has ended
/// badly nobody's drift is repaired.
fn on_drift(run: &Run, present: bool) -> Option<OnDrift> {
    match run.stage {
        Stage::RolledBack | Stage::Failed | Stage::GivenUp => Some(OnDrift::Report),
        _ if !present => None,
        Stage::Succeeded => Some(run.strategy.on_drift),
        _ => Some(OnDrift::Repair),
    }
}

/// The standing of a member that has arrived: the repeated assignment gives it no deadline, after which it would go
/// back.
fn arrived(record: &MemberRecord, on_drift: OnDrift) -> Standing {
    let Standing { returns_after, on_drift: before, on_conflict } = record.standing;
    Standing { returns_after: returns_after.filter(|_| before == on_drift), on_drift, on_conflict }
}
