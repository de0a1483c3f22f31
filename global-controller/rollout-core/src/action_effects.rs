//! Describes what a user's action would do now, before the user confirms it (rule 44).
//!
//! Each description comes from the result of the [check](crate::action_checks) that decides the action.

mod restore;

use std::collections::BTreeSet;

use crds::{ActionKind, Revision};

use crate::action_checks::retry::{RetryEffect, RetrySpec, check_retry, members_to_repair};
use crate::action_checks::{
    AbortEffect, ResumeEffect, RollbackEffect, awaits_full_update_since, check_abort, check_expedite, check_resume,
    check_rollback, report_gate,
};
use crate::common::{RunNumber, Timestamp, format};
use crate::holds::may_end_phase;
use crate::model::{Inputs, RolloutState, Run};
use crate::planning::image_holds::{find_blocking_image, held_images};
use crate::planning::policy::previous_namespaces;
use crate::planning::selection::select_members;
use crate::planning::version::name_revision;
use crate::progress::tally::Tally;
use crate::progress::view::RolloutView;

pub use restore::describe_restore;

/// The effect of ending the hold after a store loss.
pub(crate) const STORE_HOLD_RELEASE: &str =
    "The run continues by restarting its current step or finishing its rollback.";

/// What an action would do now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionEffect {
    /// The value for the action's `spec.effect`. It changes if the user would have to decide again, but not with mere
    /// progress. At most 128 characters.
    pub id: String,
    /// The description for the user, which names the revision.
    pub text: String,
}

impl ActionEffect {
    fn new(id: impl Into<String>, text: String) -> Self {
        Self { id: id.into(), text }
    }
}

/// Returns what an action that names this run and revision would do, or `None` if it does not apply to them.
pub fn describe_action(
    action: ActionKind,
    number: RunNumber,
    revision: &Revision,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<ActionEffect> {
    let inputs = &inputs.not_before(state.header.decided_at);
    let run = state.runs.iter().find(|run| run.number == number && run.revision == *revision);
    match action {
        ActionKind::Approve => run.filter(|run| run.is_progressing()).map(|run| describe_approval(run, state)),
        ActionKind::Abort => describe_abort(run?, state),
        ActionKind::Rollback => describe_rollback(revision, state, inputs),
        ActionKind::Expedite => {
            check_expedite(revision, report_gate(revision, state, inputs).as_ref(), state, inputs).ok()?;
            let name = name_revision(revision, state, inputs);
            let text = format!("Expedites revision {name}. {}", describe_expedite(revision, state, inputs));
            Some(ActionEffect::new(format!("Expedite at run {}", state.header.runs_started), text))
        }
        ActionKind::Retry => describe_retry(revision, RolloutView::new(state, inputs, &Tally::of(state, inputs))),
        ActionKind::Resume => describe_resume(number, RolloutView::new(state, inputs, &Tally::of(state, inputs))),
        ActionKind::AcceptHub => None,
    }
}

fn describe_approval(run: &Run, state: &RolloutState) -> ActionEffect {
    let name = run.revision_name();
    let stage = run.stage_name();
    if awaits_full_update_since(run, state).is_some() {
        let text =
            format!("Updates all pods to revision {name} in the clusters of this step that cannot have a pod canary.");
        return ActionEffect::new("ApproveFullUpdate", text);
    }
    let step = run.step_number();
    if step > 0 {
        let of_stage = if stage.is_empty() { String::new() } else { format!(" of stage {stage}") };
        let text = format!("Approves step {step}{of_stage} for revision {name}, so that its run continues.");
        return ActionEffect::new("Approve", text);
    }
    let mut sentences = vec![format!("Approves revision {name} for stage {stage}, so that its clusters are updated.")];
    for other in state.active_runs() {
        if other.id < run.id && other.stage_name() == stage && other.admitted.is_empty() {
            sentences.push(format!("It replaces {}, which waits there too.", other.revision_name()));
        }
    }
    ActionEffect::new("Approve", sentences.join(" "))
}

/// An abort has one ID, so that nothing but the end of its run keeps a user from stopping that run.
fn describe_abort(run: &Run, state: &RolloutState) -> Option<ActionEffect> {
    let name = run.revision_name();
    let text = match check_abort(run, state).ok()? {
        AbortEffect::ContinueRollback => format!("Continues the rollback of revision {name}."),
        AbortEffect::RejectRun if run.is_accepted() => format!(
            "Aborts the run of revision {name}, which stays accepted. Only the clusters of this stage are rolled back."
        ),
        AbortEffect::RejectRun => {
            format!("Aborts the run of revision {name}, and quarantines it. {}", describe_return(&run.revision, state))
        }
    };
    Some(ActionEffect::new("Abort", text))
}

fn describe_rollback(revision: &Revision, state: &RolloutState, inputs: &Inputs) -> Option<ActionEffect> {
    if matches!(check_rollback(revision, state).ok()?, RollbackEffect::AlreadyRejected) {
        return None;
    }
    let name = name_revision(revision, state, inputs);
    let mut sentences = vec![format!("Rolls back revision {name} without steps or pauses, and quarantines it.")];
    if let Some(latest) = state.run().filter(|latest| latest.revision != *revision) {
        sentences.push(format!("This is not the revision of the latest run, {}.", latest.revision_name()));
    }
    sentences.push(describe_return(revision, state));
    let target = find_fallback(revision, state).map_or("none", |run| run.revision.short());
    Some(ActionEffect::new(format!("Rollback to {target} at run {}", state.header.runs_started), sentences.join(" ")))
}

/// Returns the run that is the accepted one once a revision is rejected.
fn find_fallback<'a>(rejected: &Revision, state: &'a RolloutState) -> Option<&'a Run> {
    state.runs.iter().rfind(|run| run.is_accepted() && run.revision != *rejected)
}

/// Says what the clusters of a rejected revision return to.
fn describe_return(rejected: &Revision, state: &RolloutState) -> String {
    let run = state.runs.iter().rfind(|run| run.revision == *rejected);
    if state.active_runs().any(|earlier| run.is_some_and(|run| earlier.id < run.id)) {
        return "Its clusters return to the previous revision of their stage.".to_owned();
    }
    if let Some(fallback) = find_fallback(rejected, state) {
        return format!("Its clusters return to revision {}.", fallback.revision_name());
    }
    let has_manifests = run.is_some_and(|run| run.payload.manifests().is_some());
    let deletion =
        if has_manifests { " This is the first installation, so the objects that it created are deleted." } else { "" };
    format!("Its clusters return to their state before this rollout.{deletion}")
}

fn describe_retry(revision: &Revision, view: RolloutView<'_>) -> Option<ActionEffect> {
    let RolloutView { state, inputs, .. } = view;
    let spec = RetrySpec::of(inputs).ok()?;
    spec.check_wanted(revision, state, inputs).ok()?;
    let name = name_revision(revision, state, inputs);
    let (id, text) = match check_retry(revision, spec, report_gate(revision, state, inputs).as_ref(), view).ok()? {
        RetryEffect::LiftQuarantine if state.header.revisions.is_quarantined(revision) => (
            "LiftQuarantine",
            format!("Releases revision {name} from its quarantine, and rolls it out again from the first step."),
        ),
        RetryEffect::LiftQuarantine => ("RunAgain", format!("Rolls out revision {name} again from the first step.")),
        RetryEffect::RestartStage(_) => {
            ("RestartStage", format!("Restarts the run of revision {name} from the first step of its stage."))
        }
        RetryEffect::RestartAnalysis(_) => {
            ("RestartAnalysis", format!("Restarts the measurements of the accepted revision {name}."))
        }
        RetryEffect::RetryRun { id, description } => {
            let run = state.find_run(id)?;
            let drifted = members_to_repair(view.of(run));
            if !drifted.is_empty() {
                // A cluster that drifts while the dialog is open may have a hotfix that the user has not seen.
                let id = format!("RepairDrift {}", crds::short_sha256(&drifted.join(",")));
                let text =
                    format!("Restores revision {name}, which overwrites the changes on its clusters. {description}");
                return Some(ActionEffect::new(id, text));
            }
            (
                if run.is_progressing() { "RetryInRun" } else { "RetryAfterRun" },
                format!("Retries revision {name}. {description}"),
            )
        }
    };
    Some(ActionEffect::new(id, text))
}

fn describe_resume(number: RunNumber, view: RolloutView<'_>) -> Option<ActionEffect> {
    let RolloutView { state, inputs, .. } = view;
    let run = state.active_runs().find(|run| run.number == number);
    let waiting = run.and_then(|run| may_end_phase(view.of(run)).err());
    // The end of a hold of the whole rollout also starts the revision of the spec, which may have no run yet.
    let desired = inputs.desired.rollout().and_then(|rollout| rollout.revision());
    let with_spec = |id: &str, effect: &str| match desired {
        Some(revision) => {
            let name = name_revision(revision, state, inputs);
            ActionEffect::new(format!("{id} for {revision}"), format!("{effect} The spec has revision {name}."))
        }
        None => ActionEffect::new(id, effect.to_owned()),
    };
    Some(match check_resume(number, waiting.as_ref(), state).ok()? {
        ResumeEffect::ReleaseStoreHold => with_spec("ReleaseStoreHold", STORE_HOLD_RELEASE),
        ResumeEffect::ReleaseRevisions { rejected } => {
            let effect = describe_release(&rejected, state, inputs);
            with_spec(&format!("ReleaseRevisions {}", crds::short_sha256(&effect)), &effect)
        }
        ResumeEffect::Reapply(id) => {
            let name = state.find_run(id)?.revision_name();
            ActionEffect::new(
                "Reapply",
                format!("Applies revision {name} again to the clusters on which it was undone."),
            )
        }
        ResumeEffect::Waive(id, waiver) => {
            let name = state.find_run(id)?.revision_name();
            ActionEffect::new(format!("Waive{waiver:?}"), format!("Resumes revision {name}. {}", waiver.describe()))
        }
    })
}

/// Describes the end of the holds that the rejection of a revision has caused.
pub(crate) fn describe_release(rejected: &Revision, state: &RolloutState, inputs: &Inputs) -> String {
    match held_images(state, inputs).as_slice() {
        [] => format!("The revisions that were submitted after {} continue.", rejected.short()),
        [image] => format!("Rolled-back image {image} is allowed again, and the held revisions continue."),
        images => {
            format!("Rolled-back images {} are allowed again, and the held revisions continue.", format::list(images))
        }
    }
}

/// Describes what an expedited revision skips, and what it still waits for.
pub(crate) fn describe_expedite(revision: &Revision, state: &RolloutState, inputs: &Inputs) -> String {
    let effect = describe_skipped_waits(state, inputs);
    if let Some(payload) = inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref())
        && payload.revision == *revision
        && let Some(found) = find_blocking_image(state, payload)
    {
        return format!("It still waits for resume, because image {} was rolled back. {effect}", found.image);
    }
    effect
}

/// Describes what the spec's revision skips, and names the policies that do not allow it.
fn describe_skipped_waits(state: &RolloutState, inputs: &Inputs) -> String {
    let mut policies = BTreeSet::new();
    let mut members = Vec::new();
    if let Some(rollout) = inputs.desired.rollout()
        && let Some(payload) = &rollout.payload
    {
        // Policies match a run, and the revision may not have one yet.
        let run = Run {
            previous_namespaces: previous_namespaces(state, inputs),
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
