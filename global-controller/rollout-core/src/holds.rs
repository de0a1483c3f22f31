//! Decides whether a run may start, update a member or end a step.
//!
//! Each function returns the reason if it may not. Decisions act on the result and the status prints it, so they cannot
//! disagree. No hold delays a rollback, except as [`may_roll_back`] says.
//!
//! Each check of a run in progress includes the one before it: [`may_follow_spec`], [`may_observe`], [`may_advance`],
//! [`may_update`], [`may_end_phase`]. The status shows the first reason, so the order of the conditions matters.

// A hold is returned a few times per decision, not per member, so boxing it would gain nothing.
#![allow(clippy::result_large_err)]

pub(crate) mod cleanup;
pub(crate) mod members;
pub(crate) mod rollback;

use crds::{GateMode, RollbackMode, Verdict};

use crate::analysis::assess::failure::Failure;
use crate::analysis::assess::hold::Hold;
use crate::analysis::assess::report::GateReport;
use crate::analysis::describe::hold::describe_hold;
use crate::analysis::describe::report::{describe_failure, describe_pause, describe_step_delay, find_alert_remedy};
use crate::analysis::sources::{missing_source, missing_source_in_run, mode_without_gate};
use crate::common::{MemberName, RunId, RunNumber, ShortList, TimeDelta, Timestamp};
use crate::model::{DesiredState, Inputs, MemberPhase, Removal, RollbackCheck, Rollout, RolloutState, Run, RunPhase};
use crate::planning::approvals::has_irreplaceable_member;
use crate::planning::claims::ClaimAvailability;
use crate::planning::dependencies::{dependency_wait, stage_dependency_wait};
use crate::planning::image_holds::{find_rolled_back_image, held_images};
use crate::planning::next_run::{NextRun, next_run};
use crate::planning::promotion::find_occupant;
use crate::planning::removal::prune_delay_end;
use crate::planning::selection::select_members;
use crate::progress::category::Category;
use crate::progress::pod_canary::first_pod_canary;
use crate::progress::view::{RolloutView, RunView};
use crate::recovery::hub::{detect_hub_restore, is_missing, missing_hold_end};
use crate::recovery::is_store_behind;
use crate::waiting::{PayloadDescription, WaitingOn};

/// The time without a response after which a watch is stale.
const STALE_AFTER: TimeDelta = TimeDelta::from_secs(30);

/// Returns whether the stored records can be trusted to judge members and to roll them back (rules 42 and 43).
pub(crate) fn may_roll_back(state: &RolloutState, inputs: &Inputs) -> bool {
    let header = &state.header;
    // A restored hub has old specs, but the store still knows what the members run, unless it was lost or restored too.
    if inputs.hub.restored.is_some() {
        return header.rebuilt_at.is_none() && !header.deleting && !is_store_behind(state, inputs);
    }
    // After a store loss, a rollback waits for a user. A deleted rollout accepts no action, so it cannot wait.
    header.rebuilt_at.is_none() || inputs.desired.is_deleted()
}

/// Returns the spec, if decisions may follow it.
pub(crate) fn may_follow_spec<'a>(state: &RolloutState, inputs: &'a Inputs) -> Result<&'a Rollout, WaitingOn> {
    if let Some(restore) = &inputs.hub.restored {
        return Err(WaitingOn::HubRestored { evidence: restore.evidence.clone() });
    }
    // If the hub shows generation 4 after 5, the rollout holds even before the restore is recorded for all rollouts.
    if inputs.hub_fresh
        && let Some(evidence) = detect_hub_restore(&state.header, &inputs.desired, &inputs.hub)
    {
        return Err(WaitingOn::HubRestored { evidence });
    }
    if is_missing(&state.header, &inputs.hub)
        && let Some(until) = missing_hold_end(&state.header)
    {
        return Err(WaitingOn::RolloutMissing { until });
    }
    match &inputs.desired {
        DesiredState::Deleted { .. } => Err(WaitingOn::Withdrawal { members: state.members.keys().cloned().collect() }),
        DesiredState::Invalid { problems, .. } => Err(WaitingOn::Invalid {
            problems: problems.iter().map(|problem| problem.with_member_names(&inputs.members)).collect(),
        }),
        DesiredState::Present { .. } if state.header.rebuilt_at.is_some() => Err(WaitingOn::StoreRebuilt {
            run: state.run().map(|run| (run.number, run.revision.clone())),
            unknown: state.plan.iter().filter(|name| !inputs.has_uploaded(name)).cloned().collect(),
        }),
        DesiredState::Present { rollout } => Ok(rollout),
    }
}

/// Returns the members that the next run would update, if it may start.
pub(crate) fn may_start(
    next: NextRun<'_>,
    rollout: &Rollout,
    state: &RolloutState,
    inputs: &Inputs,
) -> Result<Vec<MemberName>, WaitingOn> {
    if let NextRun::New(payload) = next
        && state.needs_retry(&payload.revision)
    {
        let run = state.runs.iter().rfind(|run| run.revision == payload.revision);
        return Err(WaitingOn::NeedsRetry {
            is_quarantined: state.header.revisions.is_quarantined(&payload.revision),
            payload: PayloadDescription::of(&payload.revision, &payload.content),
            cause: if state.header.revisions.is_inherited(&payload.revision) {
                "the revision was rejected before this rollout was recreated".to_owned()
            } else {
                run.map(Run::describe_failure).unwrap_or_default()
            },
            member: run.and_then(|run| state.find_failure_site(run)),
        });
    }
    // The next run comes after all existing ones, so the rollback of any of them delays it.
    check_rejections(RunId::MAX, next.revision(), next.payload(), state, inputs)?;
    let mut selection = select_members(rollout, &inputs.members);
    let is_new = matches!(next, NextRun::New(_));
    if is_new && !selection.missing.is_empty() {
        return Err(WaitingOn::TargetMissing { names: selection.missing.into_iter().collect() });
    }
    if selection.members.is_empty() {
        return Err(WaitingOn::NoMembersSelected);
    }
    if let NextRun::New(payload) = next {
        members::check_variants(&payload.content, &selection.members, inputs)?;
        rollback::check_failed_clusters(payload, rollout, &selection.members, state, inputs)?;
    }
    // Only the first run waits for all claims. A later one continues as long as no approval depends on a contested member.
    let availability = ClaimAvailability::of(rollout, &selection.members, &inputs.claims);
    let contested = availability.contested_members();
    let needs_all = state.header.runs_started == RunNumber::NONE || contested.len() == selection.members.len();
    let is_accepted = state.accepted_revision() == Some(next.revision());
    let is_irreplaceable = !is_accepted
        && has_irreplaceable_member(state, rollout, &selection.members, inputs, |name| contested.contains(name));
    if !contested.is_empty() && (needs_all || is_irreplaceable) {
        return Err(WaitingOn::Conflicted { holders: availability.contested });
    }
    if let Some(source) = missing_source(rollout, &inputs.gates) {
        return Err(WaitingOn::SourceMissing { source });
    }
    check_hub(inputs)?;
    if is_new && let Some(wait) = dependency_wait(state, rollout, inputs) {
        return Err(WaitingOn::Dependency(wait));
    }
    selection.members.retain(|name| !contested.contains(name));
    // If `ifMissing: Skip` took a member out of the run of v2, it stays out of the successor too.
    if !is_new {
        selection.members.retain(|name| state.phase_of(name) != MemberPhase::Skipped);
    }
    Ok(selection.members)
}

/// Checks whether a run may admit the first members of its stage.
pub(crate) fn may_enter_stage(run: &Run, state: &RolloutState, inputs: &Inputs) -> Result<(), WaitingOn> {
    // A run that has admitted a member occupies the stage, and nothing at the entry stops it anymore (rule 79).
    if !run.admitted.is_empty() {
        return Ok(());
    }
    if let Some(occupant) = find_occupant(state, run, inputs) {
        return Err(WaitingOn::StageBusy { stage: occupant.stage_name().clone(), occupant: occupant.revision_name() });
    }
    stage_dependency_wait(run, state, inputs).map_or(Ok(()), |wait| Err(WaitingOn::Dependency(wait)))
}

/// Checks whether a run may write new `Observe` assignments, and returns the spec.
pub(crate) fn may_observe(view: RunView<'_>) -> Result<&Rollout, WaitingOn> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let rollout = may_follow_spec(state, inputs)?;
    // The status can be written between an edit of `rollback.mode` and the decision that follows it.
    if run.evaluates_members() && run.rules.mode != rollout.failures.mode {
        return Err(WaitingOn::Decision);
    }
    if run.is_progressing() {
        // In a pipeline, v2 continues while v3 rolls back. If v2 is accepted and repeats a stage, it waits for that
        // rollback like a new run.
        let id = if run.is_accepted() { RunId::MAX } else { run.id };
        check_rejections(id, &run.revision, &run.payload, state, inputs)?;
        let is_replaced = next_run(state, rollout, inputs).is_some_and(|next| match next {
            // Once the spec has v3, v2 reaches no further member, unless it continues in a pipeline.
            NextRun::New(_) => !run.is_pipelined(rollout) || state.is_lost(run),
            // An edit of the pipeline replaces the run of v2. A revert to v2 also ends that of v3 (rule 52).
            NextRun::Successor(base) => base.id <= run.id,
        });
        if rollout.payload.is_none() || is_replaced {
            return Err(WaitingOn::Decision);
        }
    } else if run.is_catch_up_held() {
        return Err(members::catch_up_held(view));
    }
    check_hub(inputs)?;
    Ok(rollout)
}

/// Checks whether a run in progress may move on in any way, and returns the spec.
pub(crate) fn may_advance(view: RunView<'_>) -> Result<&Rollout, WaitingOn> {
    let RunView { run, rollout: RolloutView { inputs, .. } } = view;
    let rollout = may_observe(view)?;
    if rollout.paused {
        let remaining = run.phase.clock().map(|clock| clock.remaining(inputs.now));
        return Err(WaitingOn::Paused { remaining });
    }
    if view.rollout.state.plan.is_empty() {
        return Err(members::no_members(view, rollout));
    }
    match missing_source_in_run(run, &inputs.gates) {
        Some(source) => Err(WaitingOn::SourceMissing { source }),
        None => Ok(rollout),
    }
}

/// Checks whether a run may write new `Apply` assignments. What holds only one member is part of its [`Category`].
pub(crate) fn may_update(view: RunView<'_>) -> Result<(), WaitingOn> {
    check_update(view, &GateReport::of_view(view))
}

/// Like [`may_update`], given the report of the run's gate.
fn check_update(view: RunView<'_>, gate: &GateReport<'_>) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    // A catch-up has no steps and no gate. Its members wait for `paused` one by one, as `Category::Paused`.
    if !run.is_progressing() {
        return if rollback::may_fall_back_after_deletion(view) { Ok(()) } else { may_observe(view).map(drop) };
    }
    may_advance(view)?;
    if let Some(stage) = run.empty_stage() {
        return Err(WaitingOn::StageEmpty { stage: stage.name.clone(), policy: stage.required_by.clone() });
    }
    members::check_health(view)?;
    check_removal(run, inputs.now)?;
    // If m1 could not roll back from v2, no other member gets v2. Once all have it, a hold protects no member (rule 29).
    if let RollbackCheck::Rejected { member, reason } = &run.rollback_check
        && view.total().assigned < state.plan.len()
    {
        return Err(WaitingOn::RollbackBlocked { member: member.clone(), reason: reason.clone() });
    }
    if let Some(failure) = gate.failure() {
        return Err(failure_reason(run, failure));
    }
    if let Some(moved) = &run.moved_tag {
        return Err(WaitingOn::TagMoved { moved: moved.clone() });
    }
    check_hold(gate.hold())?;
    members::check_rolled_back(view)
}

/// Checks that a run may delete the objects that its revision drops (rule 20).
pub(crate) fn check_removal(run: &Run, now: Timestamp) -> Result<(), WaitingOn> {
    if let Removal::Unconfirmed { objects, total } = &run.removal {
        return Err(WaitingOn::DeletionUnconfirmed { objects: ShortList { first: objects.clone(), total: *total } });
    }
    match prune_delay_end(run) {
        Some(until) if now < until => Err(WaitingOn::PruneDelay { until }),
        _ => Ok(()),
    }
}

/// Checks that the gate of a run in progress has neither failed nor found a reason to hold, whatever else the run waits for.
pub(crate) fn check_gate(view: RunView<'_>) -> Result<(), WaitingOn> {
    let gate = GateReport::of_view(view);
    match gate.failure() {
        Some(failure) => Err(failure_reason(view.run, failure)),
        None => check_hold(gate.hold()),
    }
}

fn check_hold(hold: Option<Hold<'_>>) -> Result<(), WaitingOn> {
    let Some(hold) = hold else { return Ok(()) };
    Err(WaitingOn::GateHold {
        hold: hold.kind,
        text: describe_hold(&hold),
        has_failures: hold.has_failures(),
        lacks_requests: hold.lacks_requests(),
        member: hold.member().cloned(),
    })
}

/// Checks whether a run in progress may end its current phase: the updates of a step, its pause, or the soak. If only an
/// approval is missing, the reason is [`WaitingOn::Approval`].
pub(crate) fn may_end_phase(view: RunView<'_>) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let gate = GateReport::of_view(view);
    check_update(view, &gate)?;
    members::check_preflights(view)?;
    may_enter_stage(run, state, inputs)?;
    // These results precede the timer, so that a failure in the first minute of a long pause is not shown as a pause.
    if let Some(failure) = gate.failure() {
        return Err(failure_reason(run, failure));
    }
    if let Some(pause) = gate.inconclusive_check() {
        return Err(WaitingOn::CheckInconclusive { text: describe_pause(pause) });
    }
    // These read many records, so they wait for the end of the wave.
    if view.count(Category::Applying) + view.count(Category::Ready) == 0 {
        check_hold(gate.hold_after_wave())?;
        members::check_baselines(view)?;
    }
    check_timer(view)?;
    members::check_updates(view)?;
    members::check_canary_removals(view.rollout)?;
    members::check_evidence(view)?;
    // The step's pause can start. The gate and the approval apply to its end.
    if run.phase == RunPhase::Updating && run.pause_seconds() > 0 && run.stage().members > 0 {
        return Ok(());
    }
    if let Some(delay) = gate.step_delay() {
        return Err(WaitingOn::Gate { verdict: None, text: describe_step_delay(&delay), is_hold: false, remedy: None });
    }
    match gate.pause() {
        Some(pause) if !pause.passes() => {
            let blocked = WaitingOn::for_policies(run, &gate.blocked_jobs(), &state.members, inputs);
            let blocked = blocked.map(|waiting| waiting.with_queued_hotfix(run, state, inputs));
            return Err(blocked.unwrap_or_else(|| WaitingOn::Gate {
                verdict: pause.verdict,
                text: describe_pause(pause),
                is_hold: pause.is_hold(inputs.now),
                remedy: find_alert_remedy(pause),
            }));
        }
        None if run.phase.clock().is_some() && mode_without_gate(run, &inputs.gates) == GateMode::Hold => {
            return Err(WaitingOn::GateUnconfigured);
        }
        _ => {}
    }
    members::check_delayed(view)?;
    // An empty stage that does not hold the run is skipped, so there is nothing to approve (rule 54).
    if run.needs_approval() && run.stage().members > 0 {
        return Err(WaitingOn::approval(run, view.total().assigned, view.rollout.state));
    }
    Ok(())
}

/// Returns whether a run in progress waits for clusters whose users are hurt, so that a later revision may be the only way
/// forward (rule 56). Unlike the checks above, this does not depend on whether that revision is about to start.
pub(crate) fn may_need_fix(view: RunView<'_>) -> bool {
    let RunView { run, rollout: RolloutView { inputs, .. } } = view;
    let gate = GateReport::of_view(view);
    let is_baseline_failing =
        |result| matches!(result, Err(WaitingOn::Delayed { delay, .. }) if delay.is_baseline_failing);
    let is_wave_done = view.count(Category::Applying) + view.count(Category::Ready) == 0;
    let is_pause_over = match run.phase.clock() {
        Some(clock) => clock.remaining(inputs.now) == TimeDelta::ZERO,
        None => run.phase == RunPhase::AwaitingApproval || run.pause_seconds() == 0,
    };
    // If one postponed member waits while the pause of v2 still runs, v2 is making progress, and a queued v3 stays queued.
    // Once only that member keeps the step from ending, v3 may be its fix.
    is_baseline_failing(members::check_rolled_back(view))
        || (is_wave_done && is_baseline_failing(members::check_baselines(view)))
        || (is_wave_done && is_pause_over && is_baseline_failing(members::check_delayed(view)))
        || (is_wave_done && gate.hold_after_wave().is_some())
        || gate.may_need_fix()
}

/// Holds the revision of the run `id` during the rollback of an earlier one, and afterward if it was submitted before that
/// rejection or has a rolled-back image (rules 31 and 57).
fn check_rejections(
    id: RunId,
    revision: &crds::Revision,
    payload: &crds::Payload,
    state: &RolloutState,
    inputs: &Inputs,
) -> Result<(), WaitingOn> {
    if let Some(run) = state.rollback_before(id) {
        return Err(WaitingOn::Rollback {
            members: ShortList::default(),
            cause: run.describe_failure(),
            rolled_back: 0,
            updated: 0,
            has_next_revision: true,
            held_images: held_images(state, inputs),
        });
    }
    match state.header.revisions.held_by(revision) {
        Some(rejected) => Err(WaitingOn::EarlierRevisionRejected {
            revision: revision.clone(),
            rejected: rejected.clone(),
            image: find_rolled_back_image(state, payload),
            held_images: held_images(state, inputs),
        }),
        None => Ok(()),
    }
}

/// Checks that the hub watch is current. A stale one could hide a pause or a freeze (rule 40).
fn check_hub(inputs: &Inputs) -> Result<(), WaitingOn> {
    if inputs.hub_fresh {
        return Ok(());
    }
    Err(WaitingOn::HubUnreachable { is_new_leader: inputs.now < inputs.leading_since + STALE_AFTER })
}

/// Checks that the pause or soak has expired, if the run is in one.
fn check_timer(view: RunView<'_>) -> Result<(), WaitingOn> {
    let run = view.run;
    let Some(clock) = run.phase.clock() else { return Ok(()) };
    // The clock is stopped although nothing stops the run anymore. The next decision starts it.
    let Some(until) = run.phase.ends_at() else { return Err(WaitingOn::Decision) };
    if clock.remaining(view.rollout.inputs.now) == TimeDelta::ZERO {
        return Ok(());
    }
    // A user who must delete pods should learn that now, and not at the end of the pause.
    if view.count(Category::AwaitingPodDeletion) > 0 {
        members::check_updates(view)?;
    }
    let members = view.total().assigned;
    if run.is_past_steps() {
        return Err(WaitingOn::Soak { until, members });
    }
    Err(WaitingOn::Pause { until, members, canary: first_pod_canary(run, view.rollout.state) })
}

/// Returns the waiting reason for a gate that has failed.
fn failure_reason(run: &Run, failure: &Failure<'_>) -> WaitingOn {
    // The status sees a measurement as soon as it arrives, which is before the decision that starts the rollback is committed.
    if run.rules.mode == RollbackMode::Automatic {
        return WaitingOn::Decision;
    }
    WaitingOn::Gate { verdict: Some(Verdict::Fail), text: describe_failure(failure), is_hold: true, remedy: None }
}
