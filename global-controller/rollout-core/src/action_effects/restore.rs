//! Describes what follows if a user writes an earlier revision back to the spec (rule 6).

use std::sync::Arc;

use crds::Revision;

use crate::common::format;
use crate::model::{DesiredState, Inputs, Payload, Rollout, RolloutState, Run};
use crate::planning::image_holds::find_blocking_image;
use crate::planning::next_run::{find_revert, run_ahead_of_queue};
use crate::planning::version::name_revision;

/// Returns what restoring a revision would do, or `None` if its payload is unknown or the spec has it already.
pub fn describe_restore(revision: &Revision, state: &RolloutState, inputs: &Inputs) -> Option<String> {
    let payload = Payload { revision: revision.clone(), content: state.history.payloads.get(revision)?.clone() };
    let name = name_revision(revision, state, inputs);
    let effect = match inputs.desired.rollout() {
        Some(rollout) if rollout.revision() == Some(revision) => return None,
        Some(rollout) => {
            let rollout = Arc::new(Rollout { payload: Some(payload.clone()), ..Rollout::clone(rollout) });
            let inputs = Inputs { desired: DesiredState::Present { rollout }, ..inputs.clone() };
            describe_new_spec(&payload, state, &inputs)
        }
        None => format!("The spec is invalid now. Once it is valid: {}", describe_new_spec(&payload, state, inputs)),
    };
    Some(format!("Writes revision {name} to the spec. {effect}"))
}

/// Follows the order in which a decision starts the next run. `inputs` has the payload in its spec.
fn describe_new_spec(payload: &Payload, state: &RolloutState, inputs: &Inputs) -> String {
    if let Some((target, later)) = find_revert(state, &payload.revision) {
        let rest =
            if target.is_accepted() { "It is accepted, so its steps are not repeated." } else { "Its run continues." };
        if later.is_empty() {
            return rest.to_owned();
        }
        return format!(
            "{rest} The clusters that run {} are rolled back at once, without steps or pauses.",
            list_revisions(&later)
        );
    }
    if state.needs_retry(&payload.revision) {
        return "It was rolled back, so no cluster gets it until someone retries it.".to_owned();
    }
    if let Some(ahead) = run_ahead_of_queue(state, inputs) {
        return format!(
            "It is queued until the run of {} ends, and is then rolled out step by step.",
            ahead.revision_name()
        );
    }
    if let Some(found) = find_blocking_image(state, payload) {
        return format!("Its image {} was rolled back, so no cluster gets it until someone resumes.", found.image);
    }
    let rollout = inputs.desired.rollout();
    let delay = if rollout.is_some_and(|rollout| rollout.paused) { ", once the rollout is resumed" } else { "" };
    let start = format!("A new run rolls it out step by step{delay}.");
    let replaced: Vec<&Run> =
        state.active_runs().filter(|run| !rollout.is_some_and(|one| run.is_pipelined(one))).collect();
    if replaced.is_empty() {
        return start;
    }
    format!(
        "{start} It replaces the run of {}, whose clusters keep that revision until their step.",
        list_revisions(&replaced)
    )
}

fn list_revisions(runs: &[&Run]) -> String {
    format::list(&runs.iter().map(|run| run.revision_name()).collect::<Vec<_>>())
}
