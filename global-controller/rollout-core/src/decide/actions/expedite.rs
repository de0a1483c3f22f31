//! The `Expedite` action takes a revision past the queue, pauses and soaks (rule 59).

use std::collections::BTreeSet;

use super::{ActionProgress, ActionResult, check_rollout, format_reason};
use crate::action_checks::{check_expedite, check_not_deleted, report_gate};
use crate::common::{RunNumber, Timestamp, format};
use crate::decide::draft::Draft;
use crate::model::{ActionInfo, EventKind, Run};
use crate::planning::image_holds::find_blocking_image;
use crate::planning::policy::previous_namespaces;
use crate::planning::selection::select_members;

pub(super) fn handle_expedite(draft: &mut Draft<'_>, action: &ActionInfo) -> ActionResult {
    check_not_deleted(draft.inputs)?;
    check_rollout(draft, action)?;
    let revision = &action.spec.revision;
    check_expedite(revision, report_gate(revision, &draft.state, draft.inputs).as_ref(), &draft.state, draft.inputs)?;
    let user = format!("{}{}", action.spec.user, format_reason(action));
    let mut effect = describe_effect(draft);
    if let Some(payload) = draft.inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref())
        && payload.revision == *revision
        && let Some(found) = find_blocking_image(&draft.state, payload)
    {
        effect = format!("It still waits for resume, because image {} was rolled back. {effect}", found.image);
    }
    let message = format!("Revision {} expedited by {user}. {effect}", revision.short());
    draft.emit_event(EventKind::Warning, "Expedited", &message);
    // If v3 is still queued, it has no run. The header keeps the request until that run starts.
    if let Some(run) = draft.state.runs.iter_mut().rfind(|run| run.is_progressing() && run.revision == *revision) {
        run.expedited_by = Some(user);
    } else {
        draft.state.header.expedited = Some((revision.clone(), user));
    }
    Ok(ActionProgress::Applied(format!("Revision {} is expedited. {effect}", revision.short())))
}

/// Describes what the spec's revision skips, and names the policies that do not allow it.
fn describe_effect(draft: &Draft<'_>) -> String {
    let inputs = draft.inputs;
    let mut policies = BTreeSet::new();
    let mut members = Vec::new();
    if let Some(rollout) = inputs.desired.rollout()
        && let Some(payload) = &rollout.payload
    {
        // Policies match a run, and the revision may not have one yet.
        let run = Run {
            previous_namespaces: previous_namespaces(&draft.state, inputs),
            ..Run::new(RunNumber::NONE, payload.clone(), std::sync::Arc::default(), Timestamp::EPOCH)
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
