//! Members without the workload while `workload.ifMissing` is `Skip`: they are left out of the plan, and so of its
//! percentages, before anything was touched there (rule 21).

use std::collections::BTreeSet;

use crds::{IfMissing, ReportOutcome};

use super::draft::Draft;
use crate::campaign::Which;
use crate::decision::EventKind;
use crate::plan::Joiners;
use crate::tally::{current_report, trouble};
use crate::waves::{current_weight, wave_end};
use crate::{MemberStage, MemberTrouble, Rollout, Run, Stage, TouchState, words};

/// The members that the rollout means, and what is new about them.
pub(super) struct MeantMembers {
    /// The members that are not left out, in their order.
    pub members: Vec<String>,
    /// The members that are left out from now on, and what their agents say.
    pub skipped: Vec<MemberTrouble>,
}

/// Leaves out members that were observed to lack the workload, and takes those in again that have it by now, or that
/// the rollout would rather wait for: like all that join, where `joiners` lets them.
pub(super) fn leave_out(draft: &mut Draft<'_>, rollout: &Rollout, wanted: &[String], joiners: Joiners) -> MeantMembers {
    let everybody = || MeantMembers { members: wanted.to_vec(), skipped: Vec::new() };
    let skips = rollout.payload.as_ref().is_some_and(|payload| payload.content.if_missing() == IfMissing::Skip);
    let known = draft.state.skipped().into_iter().map(str::to_owned).collect::<BTreeSet<String>>();
    let Some(run) = draft.state.run().filter(|_| skips || !known.is_empty()).cloned() else { return everybody() };
    let skipped = if skips { skip(draft, &run) } else { Vec::new() };
    for name in wanted.iter().filter(|name| joiners == Joiners::Welcome && known.contains(*name)) {
        if (!skips || has_it(draft, &run, name)) && draft.may_change(name) {
            draft.change_record(Which::Latest, name, |record| record.stage = MemberStage::Planned);
        }
    }
    let left_out: BTreeSet<&str> = draft.state.skipped().into_iter().collect();
    MeantMembers { members: wanted.iter().filter(|name| !left_out.contains(name.as_str())).cloned().collect(), skipped }
}

/// True if anybody of these is left out who has the workload by now.
pub(super) fn has_joiner(draft: &Draft<'_>, wanted: &[String]) -> bool {
    let Some(run) = draft.state.run() else { return false };
    let left_out = |name: &String| draft.state.stage_of(name) == MemberStage::Skipped;
    wanted.iter().any(|name| left_out(name) && has_it(draft, run, name))
}

/// Lets a wave that has lost members, before any of them was touched, reach as far as its step does without them, and
/// no further than it did with them: who joined since is for the next one.
pub(super) fn refill(draft: &mut Draft<'_>, end_before: usize, skipped: &[MemberTrouble]) {
    let Some(latest) = draft.state.latest.as_mut().filter(|_| !skipped.is_empty()) else { return };
    if latest.run.stage == Stage::Updating {
        let end = wave_end(current_weight(&latest.run), latest.members.len(), latest.wave_end);
        latest.wave_end = end.min(end_before).max(latest.wave_end);
    }
    let (begun, left) = (latest.wave_end, latest.members.len());
    let named: Vec<String> = skipped.iter().map(MemberTrouble::worded).collect();
    let message = format!(
        "{} left out, since the workload is missing there and ifMissing is Skip: {}; {} left, {begun} of them in the waves begun",
        words::members(skipped.len()),
        words::list_bounded(&named, words::MAX_TROUBLES),
        words::members(left)
    );
    draft.announce(EventKind::Normal, "MemberSkipped", &message);
}

/// Leaves out members of the waves begun that were observed to lack the workload. One that was touched before belongs
/// to the rollback, and is waited for.
fn skip(draft: &mut Draft<'_>, run: &Run) -> Vec<MemberTrouble> {
    let mut skipped = Vec::new();
    if !run.goes_forward() && run.stage != Stage::Succeeded {
        return skipped;
    }
    let observed = |name: &&String| draft.state.stage_of(name) == MemberStage::Observing;
    for name in draft.state.begun().iter().filter(observed).cloned().collect::<Vec<_>>() {
        let untouched = draft.state.members.get(&name).is_some_and(|record| record.touched == TouchState::No);
        let reported = current_report(run, &name, MemberStage::Observing, draft.inputs).map(|(_, report)| report);
        let missing = reported.is_some_and(|report| report.outcome == ReportOutcome::WorkloadMissing);
        if missing && untouched && draft.may_change(&name) {
            draft.change_record(Which::Latest, &name, |record| record.stage = MemberStage::Skipped);
            skipped.push(trouble(&name, reported));
        }
    }
    skipped
}

fn has_it(draft: &Draft<'_>, run: &Run, name: &str) -> bool {
    let reported = current_report(run, name, MemberStage::Skipped, draft.inputs);
    reported.is_some_and(|(_, report)| report.outcome == ReportOutcome::Observed)
}
