//! The `Expedite` action takes a revision past the queue, pauses and soaks (rule 59).

use std::collections::BTreeSet;

use super::{ActionProgress, ActionResult, Rejection, check_not_deleted, check_revision, check_rollout, format_reason};
use crate::analysis::GateEvaluation;
use crate::common::format;
use crate::decide::draft::Draft;
use crate::model::decision::EventKind;
use crate::{ActionInfo, RunPhase, select_members};

pub(super) fn handle_expedite(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft)?;
    check_rollout(draft, action)?;
    check_can_expedite(draft, action)?;
    let (revision, user) = (&action.spec.revision, format!("{}{}", action.spec.user, format_reason(action)));
    let effect = describe_effect(draft);
    draft.emit_event(
        EventKind::Warning,
        "Expedited",
        &format!("Revision {} expedited by {user}. {effect}", revision.short()),
    );
    if let Some(run) = draft.state.runs.iter_mut().rfind(|run| run.is_progressing() && run.revision == *revision) {
        run.expedited_by = Some(user);
    } else {
        draft.state.header.expedited = Some((revision.clone(), user));
    }
    Ok(ActionProgress::Applied(format!("Revision {} is expedited. {effect}", revision.short())))
}

fn describe_effect(draft: &Draft<'_>) -> String {
    let (inputs, mut policies, mut members) = (draft.inputs, BTreeSet::new(), Vec::new());
    if let Some(rollout) = inputs.desired.rollout()
        && let Some(payload) = &rollout.payload
    {
        let run = crate::Run {
            previous_namespaces: draft.state.previous_namespaces(inputs),
            ..crate::Run::new(0, payload.clone(), std::sync::Arc::default(), 0)
        };
        for name in select_members(rollout, &inputs.members).members {
            for policy in inputs.policies_for(&run, &name).filter(|policy| !policy.allow_expedite) {
                policies.insert(policy.name.clone());
                members.push(name.clone());
            }
        }
    }
    members.dedup();
    if members.is_empty() {
        return "It skips the queue, pauses, soaks and analysis Jobs. Health checks, failure budgets, approvals and dependencies still apply.".to_owned();
    }
    format!(
        "It skips nothing in the stages of {}, and not the queue, because allowExpedite is not set in policy {}. Any other stages skip their pauses, soaks and analysis Jobs.",
        format::named_clusters(&members),
        format::list(&Vec::from_iter(policies))
    )
}

fn check_can_expedite(draft: &Draft<'_>, action: &ActionInfo) -> Result<(), Rejection> {
    let (state, revision) = (&draft.state, &action.spec.revision);
    let Some(desired) = draft.inputs.desired.rollout().and_then(|rollout| rollout.revision()) else {
        return Err(Rejection("The spec is invalid or has no payload. Fix it before expediting.".to_owned()));
    };
    let mut pipelined =
        state.active_runs().filter(|run| draft.inputs.desired.rollout().is_some_and(|one| one.is_pipelined(run)));
    let earlier = pipelined.find(|run| run.revision == *revision);
    if earlier.or(state.run_ahead_of_queue(draft.inputs)).is_none_or(|run| run.revision != *revision) {
        check_revision(action, desired, "the spec")?;
    }
    let run = earlier.or(state.run()).filter(|run| run.revision == *revision);
    let problem = if state.header.rebuilt_at.is_some() {
        "the rollout is on hold after a store loss. Resume it first."
    } else if state.header.revisions.is_quarantined(revision) {
        "it is quarantined. Retry it first."
    } else if run.is_some_and(|run| run.phase == RunPhase::Succeeded) {
        "it has already succeeded."
    } else if run
        .is_some_and(|run| run.is_progressing() && GateEvaluation::find_failure(run, state, draft.inputs).is_some())
    {
        "its gate has failed. Abort or retry the run."
    } else {
        return Ok(());
    };
    Err(Rejection(format!("Revision {} cannot be expedited: {problem}", revision.short())))
}
