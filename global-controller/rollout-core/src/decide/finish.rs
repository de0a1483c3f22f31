//! Turns the [`Draft`] into the [`Decision`]. It updates the history, reports new holds, raises and resolves alerts,
//! and computes when to decide again.

use crds::Reason;

use super::draft::Draft;
use super::{authors, deletion, history, release, rollback, run_facts, start};
use crate::analysis::assess::delayed::find_delay;
use crate::analysis::assess::report::GateReport;
use crate::common::{MemberName, RunId, ShortList, Timestamp};
use crate::model::{Decision, EventKind, RolloutState, Run};
use crate::planning::next_run::current_run;
use crate::planning::removal::prune_delay_end;
use crate::progress::category::Category;
use crate::progress::view::RolloutView;
use crate::recovery::hub::missing_hold_end;
use crate::status::alerts;
use crate::status::reason::{catch_up_hold, earlier_hold, select_reason, select_run_reason};
use crate::status::wait::format_wait;
use crate::waiting::WaitingOn;

/// Completes the draft, and returns the decision. `before` is the state that it started from.
pub(super) fn finish_decision(draft: &mut Draft<'_>, before: &RolloutState) -> Decision {
    let inputs = draft.inputs;
    release::emit_released_events(draft);
    authors::record_authors(&mut draft.state, before, inputs);
    draft.state.header.strategy_has_approvals = draft.state.strategy_has_approvals(inputs);
    let history_limit = inputs.desired.rollout().map(|rollout| rollout.past_runs);
    draft.has_more |= history::update_history(&mut draft.state, before, history_limit, inputs.now);
    run_facts::record_progress(&mut draft.state, inputs.now);
    if draft.is_current() {
        update_holds_and_alerts(draft);
        let has_new_hold = draft.state.header.held_for != before.header.held_for;
        // If v2 has just ended or can no longer finish, the queued v3 may start. No input changes, so ask for another
        // decision.
        draft.needs_replan = (has_new_hold || !draft.is_incremental) && start::is_start_due(&draft.state, inputs);
    } else {
        // Another decision follows immediately. A hold or alert that is derived from incomplete records could be wrong,
        // so raise only the alerts that follow from the runs themselves, and resolve none.
        let firing_alerts = alerts::run_alerts(&draft.state, inputs);
        draft.state.header.alerts.raise(firing_alerts, &inputs.hub.labels, inputs.now);
    }
    let wake_at = next_decision_time(draft);
    let mut state = draft.state.clone();
    let commands = std::mem::take(&mut draft.commands);
    let mut changed_members = std::mem::take(&mut draft.changed_members);
    changed_members.retain(|member| state.members.get(member) != before.members.get(member));
    // A decision that changes nothing is not counted, so that it needs no commit.
    if !commands.is_empty() || !changed_members.is_empty() || !is_same_except_members(&state, before) {
        state.header.decisions += 1;
        state.header.decided_at = inputs.now;
    }
    Decision { state, commands, changed_members, has_more: !draft.is_current(), wake_at }
}

fn is_same_except_members(state: &RolloutState, before: &RolloutState) -> bool {
    let RolloutState { header, runs, plan, members: _, history } = state;
    *header == before.header && *runs == before.runs && *plan == before.plan && *history == before.history
}

/// Emits an Event for each new hold, and raises and resolves the alerts.
fn update_holds_and_alerts(draft: &mut Draft<'_>) {
    let view = draft.view();
    let waiting = select_reason(view);
    let catch_up = catch_up_hold(view, waiting.as_ref());
    let firing_alerts = alerts::firing_alerts(view, waiting.as_ref(), catch_up.as_ref());
    let header = &view.state.header;
    let new_alerts = firing_alerts.iter().filter(|(key, _)| !header.alerts.is_firing(key));
    let new_alerts = new_alerts.map(|(key, cause)| (key.clone(), cause.describe(view))).collect();
    let firing_keys = firing_alerts.into_keys().collect();

    let current = current_run(view.state, view.inputs);
    let run = current.or(view.state.run());
    let is_held = |run: &&Run| select_run_reason(view.of(run), waiting.as_ref()).is_hold();
    let held_runs: Vec<RunId> = view.state.active_runs().filter(is_held).map(|run| run.id).collect();
    let hold = waiting.filter(WaitingOn::is_hold);
    let hold = hold.map(|hold| HoldReport::of(view, &hold, run, header.held_for.as_ref()));
    // One field serves the catch-up and the earlier runs of a pipeline. If both hold, only the catch-up is reported.
    let last_reason = header.catch_up_held_for.as_ref();
    let (earlier_run, other_hold) = match catch_up {
        Some(hold) => (None, Some(HoldReport::of(view, &hold, view.state.accepted_run(), last_reason))),
        None => {
            earlier_hold(view).map(|(run, hold)| (run.id, HoldReport::of(view, &hold, Some(run), last_reason))).unzip()
        }
    };
    draft.state.header.held_for = hold.map(|hold| hold.emit(draft, None));
    draft.state.header.catch_up_held_for = other_hold.map(|hold| hold.emit(draft, earlier_run));
    run_facts::record_holds(&mut draft.state, &held_runs, draft.inputs.now);
    let header = &mut draft.state.header;
    header.alerts.raise(new_alerts, &draft.inputs.hub.labels, draft.inputs.now);
    header.alerts.resolve_others(&firing_keys, draft.inputs.now);
}

/// The reason of a hold, with the message of its Event unless the last decision had the same reason.
struct HoldReport {
    reason: Reason,
    message: Option<String>,
}

impl HoldReport {
    fn of(view: RolloutView<'_>, hold: &WaitingOn, run: Option<&Run>, last_reason: Option<&Reason>) -> Self {
        let reason = hold.reason();
        let message = (last_reason != Some(&reason)).then(|| format_wait(view, hold, run));
        Self { reason, message }
    }

    /// Emits a warning Event if the hold is new. Returns its reason.
    fn emit(self, draft: &mut Draft<'_>, run: Option<RunId>) -> Reason {
        match (self.message, run) {
            (Some(message), Some(id)) => draft.emit_run_event(id, EventKind::Warning, self.reason.clone(), &message),
            (Some(message), None) => draft.emit_event(EventKind::Warning, self.reason.clone(), &message),
            (None, _) => {}
        }
        self.reason
    }
}

/// Returns the time at which to decide again if no input changes before then.
fn next_decision_time(draft: &mut Draft<'_>) -> Option<Timestamp> {
    let view = draft.view();
    let state = view.state;
    let inputs = view.inputs;
    let mut times = vec![
        view.tally.next_due(),
        missing_hold_end(&state.header),
        deletion::next_deadline(state, inputs),
        state.header.prerequisites.as_ref().map(|recorded| recorded.not_before),
    ];
    times.extend(state.header.alerts.settle_times());
    for run in &state.runs {
        times.extend([
            run.phase.ends_at(),
            run.window_ends_at(),
            rollback::fallback_deadline(run),
            prune_delay_end(run),
        ]);
        times.push(rollback::yields_to_fix_at(view, run));
        times.extend(GateReport::of(run, state, inputs).deadlines().into_iter().map(Some));
    }
    for run in state.active_runs().map(|run| view.of(run)) {
        // These are the members that a waiting reason can quote.
        let waiting = run.members(Category::AwaitingBaseline).take(ShortList::<MemberName>::MAX_ITEMS);
        let quoted = waiting.chain(run.delayed().take(ShortList::<MemberName>::MAX_ITEMS));
        times.extend(quoted.filter_map(|name| find_delay(run, name)).flat_map(|delay| [delay.until, delay.hold_at]));
    }
    times.into_iter().flatten().filter(|at| *at > inputs.now).min()
}
