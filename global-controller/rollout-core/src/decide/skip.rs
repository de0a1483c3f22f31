//! Skips members that lack the workload when `workload.ifMissing` is `Skip` (rule 21). They are removed from the plan
//! and its percentages before anything is changed on them.
//!
//! The functions here change the [`Draft`], the decision under construction.

use std::collections::BTreeSet;

use crds::{IfMissing, ReportOutcome};

use super::draft::Draft;
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;

use crate::planning::waves::step_size;
use crate::progress::reports::{current_report, member_problem};
use crate::{MemberPhase, MemberProblem, Rollout, Run, RunPhase, UpdateStatus};

/// The selected members, split by whether they are skipped.
pub(super) struct SelectedMembers {
    /// The members that are not skipped, in order.
    pub members: Vec<String>,
    /// The newly skipped members and their latest reports.
    pub skipped: Vec<MemberProblem>,
}

/// Skips members that were observed to lack the workload.
///
/// Also returns the skipped members that `may_join` to the plan: those that now have the workload, or all of
/// them if `ifMissing` is no longer `Skip`.
pub(super) fn apply_skips(
    draft: &mut Draft<'_>,
    rollout: &Rollout,
    desired_members: &[String],
    may_join: impl Fn(&str) -> bool,
) -> SelectedMembers {
    let all_members = || SelectedMembers { members: desired_members.to_vec(), skipped: Vec::new() };
    let skips_missing_workloads =
        rollout.payload.as_ref().is_some_and(|payload| payload.content.if_missing() == IfMissing::Skip);
    let already_skipped = draft.state.skipped_members().into_iter().map(str::to_owned).collect::<BTreeSet<String>>();
    let Some(run) = draft.state.run().filter(|_| skips_missing_workloads || !already_skipped.is_empty()).cloned()
    else {
        return all_members();
    };
    let skipped = if skips_missing_workloads { skip_members_without_workload(draft, &run) } else { Vec::new() };
    for name in desired_members.iter().filter(|name| already_skipped.contains(*name) && may_join(name)) {
        if (!skips_missing_workloads || has_workload(draft, &run, name)) && draft.reserve_member(name) {
            draft.update_record(CampaignKind::Latest, name, |record| record.phase = MemberPhase::Planned);
        }
    }
    let excluded: BTreeSet<&str> = draft.state.skipped_members().into_iter().collect();
    SelectedMembers {
        members: desired_members.iter().filter(|name| !excluded.contains(name.as_str())).cloned().collect(),
        skipped,
    }
}

/// Returns whether any of these members is skipped, but now has the workload and may join its stage.
pub(super) fn can_skipped_member_join(draft: &Draft<'_>, desired_members: &[String]) -> bool {
    let Some(run) = draft.state.run() else { return false };
    let is_skipped = |name: &String| draft.state.phase_of(name) == MemberPhase::Skipped;
    desired_members.iter().any(|name| {
        is_skipped(name)
            && has_workload(draft, run, name)
            && run.accepts_members(draft.inputs.stage_of(run, name, None))
    })
}

/// Refills a wave that lost skipped members before they were updated.
///
/// The wave grows to cover the step's weight of the remaining members, but not beyond its previous size. Members that
/// joined since then belong to the next wave.
pub(super) fn refill_wave(draft: &mut Draft<'_>, previous_size: usize, skipped: &[MemberProblem]) {
    let inputs = draft.inputs;
    let Some((latest, records)) = draft.campaign_mut(CampaignKind::Latest).filter(|_| !skipped.is_empty()) else {
        return;
    };
    if latest.run.phase == RunPhase::Updating && !latest.run.restoring {
        latest.grow_stage(step_size(&latest.run).min(previous_size), records, inputs);
    }
    let (started, remaining) = (latest.wave_end, latest.members.len());
    let reports: Vec<String> = skipped.iter().map(MemberProblem::format_with_report).collect();
    let message = format!(
        "Skipped {} because the workload is missing (ifMissing is Skip): {}. The plan now has {}, {started} in started waves.",
        format::clusters(skipped.len()),
        format::list_bounded(&reports, format::MAX_PROBLEMS),
        format::clusters(remaining)
    );
    draft.emit_event(EventKind::Normal, "MemberSkipped", &message);
}

/// Skips members in started waves that were observed to lack the workload. A member that was already updated may need a
/// rollback, so the run waits for it instead.
fn skip_members_without_workload(draft: &mut Draft<'_>, run: &Run) -> Vec<MemberProblem> {
    let mut skipped = Vec::new();
    if !run.is_progressing() && run.phase != RunPhase::Succeeded {
        return skipped;
    }
    let is_observing = |name: &&String| draft.state.phase_of(name) == MemberPhase::Observing;
    for name in draft.state.started_members().iter().filter(is_observing).cloned().collect::<Vec<_>>() {
        let is_unchanged = draft
            .state
            .members
            .get(&name)
            .is_some_and(|record| record.updated == UpdateStatus::No || record.inherited.is_some());
        let reported = current_report(run, &name, MemberPhase::Observing, draft.inputs).map(|(_, report)| report);
        let lacks_workload = reported.is_some_and(|report| report.outcome == ReportOutcome::WorkloadMissing);
        if lacks_workload && is_unchanged && draft.reserve_member(&name) {
            draft.update_record(CampaignKind::Latest, &name, |record| {
                record.phase = MemberPhase::Skipped;
                record.forget_previous();
            });
            skipped.push(member_problem(&name, reported));
        }
    }
    skipped
}

fn has_workload(draft: &Draft<'_>, run: &Run, name: &str) -> bool {
    let reported = current_report(run, name, MemberPhase::Skipped, draft.inputs);
    reported.is_some_and(|(_, report)| report.outcome == ReportOutcome::Observed)
}
