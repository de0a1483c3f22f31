//! Describes what a run waits for. The status, conditions, Events, alerts and notifications all take their text from here.

use crds::{ActionKind, WaitingOnStatus};

use crate::holds::check_gate;
use crate::model::Run;
use crate::planning::next_run::queued_revision;
use crate::progress::view::RolloutView;
use crate::waiting::{CommandTarget, Impact, UserImpact, WaitingOn};

/// Describes a wait of `run`, and suggests only these `actions`. This may read the record of every member, so a decision
/// calls it only for a new hold.
pub(super) fn describe_wait(
    view: RolloutView<'_>,
    waiting: &WaitingOn,
    run: &Run,
    actions: &[ActionKind],
) -> WaitingOnStatus {
    let state = view.state;
    let queued = queued_revision(state, view.inputs);
    let impact = Impact::of(waiting, find_hidden_hold(view, waiting, run), run, state);
    let target = CommandTarget { rollout: &state.header.name, revision: Some(&run.revision), queued, actions };
    waiting.status_for(target, impact.as_ref(), view.inputs)
}

/// Returns a wait with its next steps in one line, for a text that is read later, when other actions may be available.
pub(crate) fn format_wait(view: RolloutView<'_>, waiting: &WaitingOn, run: Option<&Run>) -> String {
    let rollout = &view.state.header.name;
    let Some(run) = run else { return waiting.message_with_steps(rollout, view.inputs) };
    let mut actions = ActionKind::ALL.to_vec();
    actions.retain(|action| *action != ActionKind::Abort || !run.is_finished());
    waiting.join_steps(describe_wait(view, waiting, run, &actions), rollout)
}

/// Returns whether a wait shows that `run` may be hurting users. Unlike the text that says so, this reads no member's record.
pub(super) fn may_hurt_users(waiting: &WaitingOn, run: &Run) -> bool {
    let is_exposed = run.has_assigned() || run.is_accepted();
    is_exposed && waiting.impact_in_run(None, is_exposed).is_some_and(UserImpact::may_be_harmful)
}

/// Returns the hold of the gate, if `waiting` takes precedence over it and does not say that users may be hurt.
fn find_hidden_hold(view: RolloutView<'_>, waiting: &WaitingOn, run: &Run) -> Option<WaitingOn> {
    let may_hide = match waiting.user_impact() {
        Some(impact) => !impact.may_be_harmful(),
        None => matches!(
            waiting,
            WaitingOn::Paused { .. }
                | WaitingOn::Invalid { .. }
                | WaitingOn::MemberUnhealthy { .. }
                | WaitingOn::MemberDisrupted { .. }
                | WaitingOn::MemberUnreachable { .. }
                | WaitingOn::WorkloadMissing { .. }
                | WaitingOn::ManagedByGitOps { .. }
                | WaitingOn::Rejected { .. }
        ),
    };
    if !may_hide || !run.is_progressing() {
        return None;
    }
    check_gate(view.of(run)).err().filter(WaitingOn::is_hold)
}
