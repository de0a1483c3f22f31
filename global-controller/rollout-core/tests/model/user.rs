//! A model of the users, who request images, relabel a member and create a `RolloutAction`.

use crds::{ActionKind, ActionOutcome, ActionTarget, Revision, RolloutActionSpec, Scopes};
use rollout_core::{ActionInfo, RunNumber};

use super::setup::{Fleet, NOW, Scenario};
use super::state::State;

/// The UID of the only action on a path.
const ACTION_UID: &str = "a1";

/// What users have changed on the hub, other than the rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct UserChanges {
    /// The member that was moved to the other stage.
    pub relabeled: Option<usize>,
    /// The run and the revision that the action names. The [`Scenario`] determines its kind.
    pub action: Option<(RunNumber, Revision)>,
}

/// Returns true if a member is labeled for the stage `prod`. Initially, all members but the first are.
pub fn is_in_prod(member: usize, relabeled: Option<usize>) -> bool {
    (member > 0) != (relabeled == Some(member))
}

/// Returns true if a user may request the next image now.
pub fn may_request_next_image(fleet: &Fleet, state: &State) -> bool {
    // Other scenarios cover superseded runs, which would multiply the states before the rollback.
    let awaits_success = fleet.setup.scenario == Scenario::LateRollback
        && state.user.action.is_none()
        && fleet.accepted_tag(&state.committed.state) != Some(fleet.setup.images[state.requested]);
    state.requested + 1 < fleet.rollouts.len() && !awaits_success
}

/// Returns the run and the revision of the action that a user may create now, if any.
pub fn possible_action(fleet: &Fleet, state: &State) -> Option<(RunNumber, Revision)> {
    let rollout = &state.committed.state;
    let run = rollout.run().filter(|_| state.user.action.is_none())?;
    let revision = match fleet.setup.scenario {
        Scenario::Stages if run.is_progressing() && run.needs_approval() => &run.revision,
        Scenario::LateRollback if fleet.accepted_tag(rollout) == Some(fleet.setup.images[1]) => {
            rollout.accepted_revision()?
        }
        _ => return None,
    };
    Some((run.number, revision.clone()))
}

/// Returns the action on the hub. Its outcome is never published, so every later decision sees the action again.
pub fn action_info(fleet: &Fleet, state: &State) -> Option<ActionInfo> {
    let (run, revision) = state.user.action.clone()?;
    let header = &state.committed.state.header;
    let (action, stage) = if fleet.setup.scenario == Scenario::Stages {
        (ActionKind::Approve, "prod")
    } else {
        (ActionKind::Rollback, "")
    };
    let spec = RolloutActionSpec {
        rollout: ActionTarget { name: header.name.to_string(), uid: header.uid.clone() },
        run: run.get(),
        stage: stage.to_owned(),
        step: 0,
        revision,
        action,
        scopes: Scopes::default(),
        user: "alice".to_owned(),
        reason: "testing".to_owned(),
        effect: String::new(),
    };
    Some(ActionInfo { uid: ACTION_UID.to_owned(), created_at: NOW, spec })
}

/// Returns the committed outcome of the action.
pub fn action_outcome(state: &State) -> Option<ActionOutcome> {
    state.committed.state.header.handled.get(ACTION_UID).map(|handled| handled.outcome)
}
