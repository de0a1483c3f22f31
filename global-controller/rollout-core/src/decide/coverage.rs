//! Keeps the [`Coverage`] of the latest run true to its plan (rule 75).
//!
//! A run without coverage updates no protected member, and the next decision starts its revision again.

use std::collections::BTreeSet;

use super::draft::Draft;
use crate::model::campaign::CampaignKind;
use crate::{Campaign, Coverage, MemberPhase, Rollout, RunPhase};

/// Updates the coverage after the plan was synced. `before` is the campaign before that, and `claimed` are those of the
/// `selected` members that no other rollout holds.
pub(super) fn sync_coverage(
    draft: &mut Draft<'_>,
    rollout: &Rollout,
    before: Option<&Campaign>,
    selected: &[String],
    claimed: &[String],
) {
    let inputs = draft.inputs;
    let Some((latest, records)) = draft.campaign_mut(CampaignKind::Latest) else { return };
    // It is too late for an approval before the current stage.
    let has_own_canaries = latest.protect_stages(records, inputs).contains(&latest.run.stage_index);
    let run = &latest.run;
    let Some(coverage) = run.coverage.as_ref().filter(|_| !run.is_failed_or_aborted()) else { return };
    let selection_hash = rollout.selection_hash();
    // Otherwise a new member has joined the hub or was relabeled, which no tenant can cause.
    let may_be_chosen = coverage.is_partial || coverage.selection_hash != selection_hash;
    let has_late_member = before.filter(|_| may_be_chosen).is_some_and(|before| {
        let known: BTreeSet<&String> = before.members.iter().collect();
        // An unreadable policy may turn out to require a strategy.
        let may_be_protected = |name: &str| {
            inputs.is_protected(run, name) || inputs.policies_for(run, name).any(|policy| policy.problem.is_some())
        };
        latest.members.iter().filter(|name| !known.contains(name) && may_be_protected(name)).any(|name| {
            let index = inputs.stage_of(run, name, None);
            let is_past_start = before.run.has_assigned || before.run.stage_index > 0;
            let has_begun = before.run.step > 0 || (is_past_start && before.run.stage().started > 0);
            run.is_finished() || run.stage_at(index).has_succeeded() || (index == before.run.stage_index && has_begun)
        })
    });
    let (planned, claimed): (BTreeSet<_>, BTreeSet<_>) = (latest.members.iter().collect(), claimed.iter().collect());
    let is_withheld = |name: &String| !claimed.contains(name) || latest.phase_of(records, name) == MemberPhase::Skipped;
    let mut omitted = selected.iter().filter(|name| !planned.contains(name) && inputs.is_protected(run, name));
    let is_partial = omitted.any(|name| may_be_chosen || (run.is_progressing() && is_withheld(name)));
    let coverage =
        (!has_late_member && !has_own_canaries).then(|| Coverage { selection_hash, is_partial, ..coverage.clone() });
    if run.phase == RunPhase::Succeeded {
        draft.state.header.accepted_coverage.clone_from(&coverage);
    }
    set_coverage(draft, CampaignKind::Latest, coverage);
}

/// Replaces the coverage of a campaign.
pub(super) fn set_coverage(draft: &mut Draft<'_>, kind: CampaignKind, coverage: Option<Coverage>) {
    if let Some(run) = draft.run_mut(kind).filter(|run| run.coverage != coverage) {
        run.coverage = coverage;
        draft.clear_tallies();
    }
}
