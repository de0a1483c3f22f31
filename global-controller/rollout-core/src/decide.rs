//! Computes one decision: a pure function from a rollout's state and inputs to the next state and the commands that
//! produce it.
//!
//! Every decision takes the one path of [`run_phases`]. Each phase modifies a [`Draft`], the decision under
//! construction, and asks [`crate::holds`] whether it may act. A phase that cannot finish within the size limit of one
//! transaction leaves the rest to the next decision, and sets [`Decision::has_more`].

mod actions;
mod advance;
mod assign;
mod authors;
mod build_assignment;
pub(crate) mod build_run;
mod catch_up;
mod claims;
mod cleanup;
mod delayed;
mod deletion;
mod domains;
mod draft;
mod failures;
mod finish;
mod gate;
mod handover;
mod history;
mod inherit;
mod judge;
mod no_op;
mod observe;
mod plan;
mod recover;
mod reject;
mod rejections;
mod release;
mod rollback;
mod run_facts;
mod start;
mod window;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::common::MemberName;
use crate::holds::may_roll_back;
use crate::model::{Command, Decision, Inputs, MemberPhase, RolloutState};
use crate::planning::impact::{Impact, member_impact};
use crate::planning::untested::untested_content;
use crate::progress::tally::Tally;
use crate::recovery::restore_payload;
use draft::Draft;

/// Decides what to do next.
///
/// Deciding is idempotent: with unchanged inputs, deciding on the resulting state returns an equal state, no commands,
/// and `has_more` set to false. If `has_more` is true, this holds for the last decision of the sequence.
pub fn decide(state: &RolloutState, inputs: &Inputs) -> Decision {
    Decider::default().decide(state, inputs)
}

/// Runs the phases of a decision. Returns whether the next decision can be incremental.
fn run_phases(draft: &mut Draft<'_>) -> bool {
    let inputs = draft.inputs;
    if !draft.is_incremental && recover::recover_records(draft).is_break() {
        return false;
    }
    actions::process_actions(draft);

    // Follow the spec. On a restored hub, it may be outdated.
    let rollout = inputs.desired.rollout().filter(|_| inputs.hub.restored.is_none());
    let mut is_plan_stable = draft.is_incremental;
    if !draft.is_incremental
        && let Some(rollout) = rollout
    {
        let plan_before = Arc::clone(&draft.state.plan);
        // Once a new run has added the payload to the history, an earlier run that lost it would count as complete.
        if let Some(payload) = &rollout.payload {
            restore_payload(&mut draft.state, payload);
        }
        rejections::inherit_rejections(draft, rollout);
        start::start_next_run(draft);
        rejections::take_over_clusters(draft, rollout);
        is_plan_stable = plan::sync_plan(draft, rollout, &plan_before);
        window::sync_window(draft);
    }
    gate::sync_gate(draft, rollout.map(Arc::as_ref));

    observe::record_reports(draft);
    if !may_roll_back(&draft.state, inputs) {
        return false;
    }

    // Judge. A deleted rollout only rolls back.
    let is_deleted = inputs.desired.is_deleted() && inputs.hub.restored.is_none();
    actions::apply_retries(draft);
    if !is_deleted {
        judge::judge_runs(draft);
        catch_up::record_results(draft);
        delayed::track_delayed_members(draft);
        window::check_window(draft);
    }

    no_op::advance_checks(draft);
    advance::advance_runs(draft);
    if rollout.is_some() {
        plan::sync_removals(draft);
    }

    // Bring each member to its target.
    if !is_deleted || draft.state.rolling_back_run().is_some() {
        rollback::assign_rollbacks(draft);
        assign::maintain_assignments(draft);
        assign::assign_updates(draft);
        rollback::end_rollbacks(draft);
        cleanup::assign_deletions(draft);
    }
    delayed::record_waits_for_fix(draft);
    no_op::replan_if_settled(draft);
    deletion::advance_deletion(draft);

    is_plan_stable &= !handover::advance_handovers(draft);
    claims::release_unneeded_claims(draft);
    reject::release_replaced_revisions(draft);
    actions::reject_stale_approvals(draft);
    catch_up::record_activity(draft);
    is_plan_stable
}

/// Makes repeated decisions for one rollout incrementally, with the same results as [`decide`].
///
/// Member categories are cached between decisions, so the cost of a report or a change in reachability does not grow
/// with the fleet. The changes are found by comparing the inputs, which is fast if their maps share structure.
#[derive(Clone, Debug, Default)]
pub struct Decider(Option<DecisionCache>);

/// The results of a decision that remain valid while the plan does.
#[derive(Clone, Debug)]
struct DecisionCache {
    /// `header.decisions` after the decision.
    number: u64,
    /// The inputs of the decision.
    inputs: Inputs,
    tally: Tally,
    /// The members whose reports did not fit in the decision.
    unobserved: BTreeSet<MemberName>,
    /// The members whose records or assignments the decision changed.
    changed: BTreeSet<MemberName>,
}

impl Decider {
    /// Returns whether the next decision can be incremental, provided that only reports change.
    pub fn is_incremental(&self) -> bool {
        self.0.is_some()
    }

    /// Decides what to do next. The previous decision must have been committed, unless it changed nothing.
    pub fn decide(&mut self, state: &RolloutState, inputs: &Inputs) -> Decision {
        let inputs = inputs.not_before(state.header.decided_at);
        let mut draft = Draft::new(state, &inputs);
        if let Some(mut cache) = self.0.take().filter(|cache| cache.number == state.header.decisions)
            && let Some(changed) = changed_members(state, &cache.inputs, &inputs)
        {
            cache.changed.extend(changed);
            draft.resume(cache.tally, cache.unobserved, cache.changed);
        }
        let is_plan_stable = run_phases(&mut draft);
        let decision = finish::finish_decision(&mut draft, state);
        // If v2 waits 5s for its dependencies (rule 60), no input changes when that time is over. An incremental
        // decision would not start its run.
        let prerequisites = decision.state.header.prerequisites.as_ref();
        let has_delayed_start = prerequisites.is_some_and(|recorded| recorded.not_before > inputs.now);
        if is_plan_stable
            && !draft.needs_replan
            && !has_delayed_start
            && !has_new_action(state, &inputs)
            && let Some(tally) = draft.take_tally()
        {
            let changed = decision
                .commands
                .iter()
                .filter_map(affected_member)
                .chain(&decision.changed_members)
                .cloned()
                .collect();
            let unobserved = std::mem::take(&mut draft.unobserved);
            self.0 =
                Some(DecisionCache { number: decision.state.header.decisions, inputs, tally, unobserved, changed });
        }
        decision
    }

    /// Returns a description of every invariant that the latest decision violates. `before` and `inputs` are its
    /// arguments.
    ///
    /// If the run's position and membership are unchanged, the cost does not grow with the fleet.
    pub fn lint(&self, before: &RolloutState, decision: &Decision, inputs: &Inputs) -> Vec<String> {
        let tally = self.0.as_ref().map(|cache| &cache.tally);
        crate::lint::lint_with_tally(before, decision, inputs, tally)
    }
}

/// Returns the members whose progress may differ from `before`, or `None` if the plan may differ too.
fn changed_members(state: &RolloutState, before: &Inputs, inputs: &Inputs) -> Option<BTreeSet<MemberName>> {
    // Nothing is cached about the evidence and the alerts.
    let Inputs {
        now,
        desired,
        members,
        assignments,
        reports,
        claims,
        actions: _,
        evidence: _,
        alerts: _,
        gates,
        batch_size,
        hub_fresh,
        leading_since,
        hub,
        recovery: _,
    } = inputs;
    // The status in `recovery` changes constantly, and is read only when the epoch or the uploads trigger an adoption.
    let uploads =
        |inputs: &Inputs| inputs.recovery.as_ref().map(|recovery| (recovery.epoch, recovery.assignments.clone()));
    let is_same = (desired, claims, gates, hub) == (&before.desired, &before.claims, &before.gates, &before.hub)
        && (*batch_size, *hub_fresh, *leading_since) == (before.batch_size, before.hub_fresh, before.leading_since)
        && uploads(inputs) == uploads(before);
    if !is_same || *now < before.now || has_new_action(state, inputs) {
        return None;
    }
    let mut changed = BTreeSet::new();
    for (name, old, new) in members.changes_since(&before.members) {
        // A label that this rollout does not read may decide whether another rollout wants its objects there.
        if !claims.recipients.is_empty() && old.map(|info| &info.labels) != new.map(|info| &info.labels) {
            return None;
        }
        match member_impact(state, desired, &hub.policies, name, old, new) {
            Impact::None => {}
            Impact::Progress if can_repeat_stage(name, state, inputs) => return None,
            Impact::Progress => {
                changed.insert(name.clone());
            }
            Impact::Plan => return None,
        }
    }
    changed.extend(reports.changes_since(&before.reports).map(|(name, ..)| name.clone()));
    changed.extend(assignments.changes_since(&before.assignments).map(|(name, ..)| name.clone()));
    // After a no-op, a member's observation decides whether its stage must run for it (rule 94).
    if let Some(run) = state.accepted_run().filter(|run| run.was_no_op())
        && changed.iter().any(|name| state.phase_in(run, name) == MemberPhase::Observing)
    {
        return None;
    }
    Some(changed)
}

/// Returns whether a stage may run again once the member is reachable (rule 80).
fn can_repeat_stage(name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    state.active_runs().chain(state.run()).any(|run| {
        let Some(content) = untested_content(run, name, state, inputs) else { return false };
        let index = inputs.stage_of(run, name, state.members.get(name));
        // If the steps under way already cover the member's content, its return changes nothing.
        let can_restart = run.is_retesting() || !run.contents.planned.contains(&content);
        run.stage_at(index).has_succeeded() || (index == run.stage_index && can_restart)
    })
}

/// Returns whether an action has no outcome yet. That includes an approval that waits for the end of its step.
fn has_new_action(state: &RolloutState, inputs: &Inputs) -> bool {
    inputs.actions.iter().any(|action| state.header.handled.get(&action.uid).is_none())
}

/// Returns the member whose assignment or upload a command changes.
fn affected_member(command: &Command) -> Option<&MemberName> {
    match command {
        Command::Assign { member, .. } | Command::Forget { member } | Command::DeleteUpload { member } => Some(member),
        Command::Claim { .. }
        | Command::Release { .. }
        | Command::SetRetained { .. }
        | Command::SetRejections { .. }
        | Command::AcceptHub
        | Command::EmitEvent { .. }
        | Command::ReleaseFinalizer => None,
    }
}
