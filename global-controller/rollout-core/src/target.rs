//! Computes what a member should run (rule 30).
//!
//! The target depends only on the current state, and not on what rejected a revision. Whether the member may be changed *now* is
//! up to `holds`.
//!
//! The comments use v1 for what a cluster ran before the rollout, and v2, v3 and v4 for revisions in the order of their runs.
//!
//! - The *live* runs are the run of the accepted revision and the runs in progress.
//! - A run *admits* a member when a step reaches it, or when its stage has passed and the member can catch up.
//! - A revision is *rejected* if it is quarantined, or if it was never accepted and no run in progress has it or a later one.
//! - The *previous state* is what the member ran before its first update that has not passed. If v3 superseded v2 halfway, a member
//!   that got both still has the previous state v1.
//! - To *release* a member is to withdraw its assignment (`Withdrawing`), and then to forget it.

use crds::Revision;

use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::model::{
    ClusterContent, Inputs, MemberPhase, MemberRecord, RevisionPhase, RolloutState, Run, RunPhase, targets_of,
};
use crate::planning::handover::ceded_objects;
use crate::planning::patience::{DELETION_PATIENCE, FIX_PATIENCE, is_fix_waiting, rollback_deadline};
use crate::planning::untested::untested_content;

/// What a member should run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberTarget<'a> {
    /// The revision of this run. The member may already have it.
    Advance(&'a Run),
    /// Its previous state.
    Restore,
    /// What it runs now.
    Keep,
    /// What it runs now, and the rollout no longer manages it.
    Release,
}

/// Whether the spec wants a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// It is in the plan.
    Planned,
    /// It is selected, but lacks the workload or is claimed by another rollout.
    Excluded,
    /// It is not selected.
    Deselected,
    /// Its `MemberCluster` is being deleted, and waits for its release.
    Leaving,
    /// No agent acts for it, because its `MemberCluster` is gone.
    Deleted,
}

impl Selection {
    /// Returns why a member is not in the plan.
    pub fn of_unplanned(name: &MemberName, inputs: &Inputs) -> Self {
        if !inputs.has_agent(name) {
            Self::Deleted
        } else if inputs.is_selected_member(name) {
            Self::Excluded
        } else {
            Self::Deselected
        }
    }
}

/// One member, and what its target depends on.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub name: &'a MemberName,
    pub record: Option<&'a MemberRecord>,
    /// The newest live run that has admitted the member.
    pub run: Option<&'a Run>,
    /// A rejected revision that the member possibly runs. It stays there only while nothing can replace it.
    pub rejected: Option<&'a Revision>,
    pub selection: Selection,
    pub state: &'a RolloutState,
    pub inputs: &'a Inputs,
}

impl<'a> Member<'a> {
    pub fn new(name: &'a MemberName, selection: Selection, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        let record = state.members.get(name);
        let rejected = rejected_revision(name, state, inputs);
        // The plan does not follow an invalid spec, so it may still have the member.
        let selection = if inputs.is_leaving(name) { Selection::Leaving } else { selection };
        let mut member = Self { name, record, run: None, rejected, selection, state, inputs };
        if selection == Selection::Planned {
            member.run = state.live_runs().rfind(|run| member.is_admitted_by(run));
        }
        member
    }

    /// Returns what the member should run. Rule 30 has the same rows as a table.
    pub fn target(&self) -> MemberTarget<'a> {
        use MemberTarget::{Advance, Keep, Release, Restore};
        let update = self.run.filter(|run| self.can_advance(run));
        let Some(record) = self.record else {
            // The member is new, or was released and has returned. Whatever it runs, there is nothing to restore.
            return update.filter(|_| !self.state.header.deleting).map_or(Keep, Advance);
        };
        match self.selection {
            Selection::Leaving if self.rolls_back_before_leaving(record) => return Restore,
            Selection::Leaving | Selection::Deleted => return Release,
            Selection::Planned | Selection::Excluded | Selection::Deselected => {}
        }
        if self.continues_rollback(record, update) || self.has_abandoned_canary(record) {
            return Restore;
        }
        if let Some(rejected) = self.rejected
            && let Some(target) = self.replace(rejected, record, update)
        {
            return target;
        }
        match (update, self.selection) {
            // A deleted rollout updates a member only to replace a rejected revision.
            (Some(run), _) if self.state.header.deleting && !run.phase_of(record).is_assigned() => Keep,
            (Some(run), _) => self.follow(run, record),
            (None, Selection::Deselected) => self.leave(record),
            (None, _) => Keep,
        }
    }

    /// Returns whether a member whose `MemberCluster` is being deleted must return to its previous state first (rule 36).
    fn rolls_back_before_leaving(&self, record: &MemberRecord) -> bool {
        if record.phase.has_pending_rollback() {
            return self.rollback_deadline().is_none_or(|deadline| deadline > self.inputs.now);
        }
        let is_unusable = |rejected| matches!(self.rate_previous(record, rejected), Previous::Unusable);
        let can_restore = !self.state.may_uninstall_unasked(record) && !self.rejected.is_some_and(is_unusable);
        let needs_rollback = record.pod_canary.is_some() || (self.state.has_unaccepted_update(record) && can_restore);
        needs_rollback && record.phase != MemberPhase::Withdrawing
    }

    /// Returns whether the member must finish a rollback before any update. That includes the rollback before its retry.
    fn continues_rollback(&self, record: &MemberRecord, update: Option<&Run>) -> bool {
        // If the rollback of v3 is stuck on prod, the run of v4 takes over there, because it may be the fix.
        let is_overdue = self.rollback_deadline().is_some_and(|deadline| deadline <= self.inputs.now);
        let has_later_run = update.is_some_and(|run| run.started_after(record.run) && run.id != record.run);
        (record.phase.has_pending_rollback() || record.is_rolling_back_for_retry()) && !(is_overdue && has_later_run)
    }

    /// Returns whether the member has a pod canary that no step will promote, and that would stall its workloads (rule 89).
    fn has_abandoned_canary(&self, record: &MemberRecord) -> bool {
        if record.pod_canary.is_none() {
            return false;
        }
        if self.rejected.is_some() || self.selection != Selection::Planned {
            return true;
        }
        let Some(run) = self.state.live_runs().find(|run| record.content.revision() == Some(&run.revision)) else {
            // Suppose v3 is a canary beside the pods of a superseded v2, and v4 arrives. A rollback would take all pods
            // to v1, so v4 replaces the canary instead.
            let keeps_old_pods =
                record.previous().is_some_and(|one| one.revision.as_ref() == record.content.outgoing());
            return keeps_old_pods || !self.state.active_runs().any(Run::is_candidate);
        };
        let stage = run.stage_at(self.inputs.stage_of(run, self.name, self.record));
        // If prod is cordoned when its canary of v3 is due for promotion, the run continues without it.
        let is_passed_over = self.inputs.is_cordoned(self.name) && run.promotes(self.name, record);
        run.id != record.run || !run.is_progressing() || stage.has_succeeded() || is_passed_over
    }

    /// Returns what replaces a rejected revision, or `None` if nothing can.
    fn replace(&self, rejected: &Revision, record: &MemberRecord, update: Option<&'a Run>) -> Option<MemberTarget<'a>> {
        match (update, self.rate_previous(record, rejected)) {
            // If v4 is already replacing the rejected v3, a return to v2 would only undo that.
            (Some(run), _) if self.is_being_updated_by(run, record) => Some(MemberTarget::Advance(run)),
            (_, Previous::Good) | (None, Previous::Poor) => Some(MemberTarget::Restore),
            // A fallback: prod joined at v3 and has never run v2, so it is updated to v2 when v3 is rolled back.
            (Some(run), Previous::Poor | Previous::Unusable) => Some(MemberTarget::Advance(run)),
            (None, Previous::Unusable) => None,
        }
    }

    /// Returns how well the previous state replaces a rejected revision.
    fn rate_previous(&self, record: &MemberRecord, rejected: &Revision) -> Previous {
        let state = self.state;
        let Some(point) = &record.restore_point else { return Previous::Unusable };
        if state.header.deleting && state.may_uninstall_unasked(record) {
            return Previous::Unusable;
        }
        let accepted = state.accepted_run();
        // If prod has rolled back from v4 to v3 and v3 is then rejected, it is already in its previous state. A member that went
        // from one variant of v3 to another is not, although the revision is the same.
        let has_update = record.phase.is_assigned() || accepted.is_some_and(|run| run.can_undo(record));
        if !has_update && record.restored_state().is_some() {
            return Previous::Unusable;
        }

        // Suppose v2 is accepted, and prod joined later and went straight to v3. Its previous state is v1, which is outdated. With
        // manifests, that state may be "no objects". An update to v2 is better, unless v3 is an image that was never accepted.
        let is_live = state.live_runs().any(|run| point.state.revision.as_ref() == Some(&run.revision));
        if point.pods_replaced && accepted.is_some() && !is_live {
            let may_delete = state.run().is_some_and(|run| run.payload.manifests().is_some());
            // A revision that is still accepted has only failed in a further stage, where it has never served.
            let has_served =
                state.revision_phase(rejected).is_untrusted() && state.header.revisions.was_accepted(rejected);
            if may_delete && has_served {
                return Previous::Unusable;
            }
            if may_delete || has_served {
                return Previous::Poor;
            }
        }
        // Someone may have applied v3 by hand before its run. That state counts against v3 only if v3 has failed. If v3 was merely
        // superseded, it is still what the cluster was serving with.
        let assigned = point.state.revision.as_ref().map(|revision| state.revision_phase(revision));
        let matched = point.state.matched_revision.as_ref().map(|revision| state.revision_phase(revision));
        match (assigned, matched) {
            (Some(RevisionPhase::Rejected | RevisionPhase::Quarantined(_)), _)
            | (_, Some(RevisionPhase::Quarantined(_))) => Previous::Poor,
            _ => Previous::Good,
        }
    }

    /// Returns the target of a member that has no rejected revision, and that `run` can update.
    fn follow(&self, run: &'a Run, record: &MemberRecord) -> MemberTarget<'a> {
        use MemberTarget::{Advance, Keep};
        let Self { name, state, .. } = *self;
        // In a pipeline, v3 does not take dev back from v4.
        if state.is_ahead(run, name) || run.phase_of(record) == MemberPhase::Skipped {
            return Keep;
        }
        // The latest run confirms its revision on every member, and an earlier one on those of its current step.
        if record.run == run.id || run.number == state.header.runs_started || run.admitted.contains(name) {
            return Advance(run);
        }
        // If v4 has superseded v3, a member at v3 waits for v4. The accepted v2 does not take it back.
        if run.is_accepted()
            && record.run.started_after(run.number)
            && record.content.revisions().any(|revision| state.revision_phase(revision).is_untrusted())
        {
            return Keep;
        }
        // While v4 is on its canary, prod stays at the accepted v3, and a member that missed v3 catches up with it.
        match &record.content {
            ClusterContent::At { revision, .. } if *revision == run.revision && !self.needs_repair(run, record) => Keep,
            _ => Advance(run),
        }
    }

    /// Returns whether a member that has the revision of `run` must be assigned it again.
    fn needs_repair(&self, run: &Run, record: &MemberRecord) -> bool {
        let Self { name, state, inputs, .. } = *self;
        let observed = inputs.report(name).and_then(|(_, report)| report.workload.as_ref());
        let has_deleted_objects = observed.is_some_and(|observed| observed.has_deleted_objects);
        match record.phase {
            // It was deselected and is selected again. Without an assignment, nothing would repair drift.
            MemberPhase::Withdrawing => true,
            // v3 observed the member, which stopped drift repair, and was aborted. No rollback restores the objects.
            MemberPhase::Observing if has_deleted_objects && state.active_runs().all(|other| other.id <= run.id) => {
                true
            }
            // The member has rolled back to the accepted revision, but has been relabeled for another variant.
            _ => !run.payload.variants.is_empty() && run.is_accepted() && !inputs.has_run_content(run, name, record),
        }
    }

    /// Returns the target of a deselected member that need not roll back now (rule 36).
    fn leave(&self, record: &MemberRecord) -> MemberTarget<'a> {
        let state = self.state;
        if record.phase == MemberPhase::Withdrawing || state.runs.iter().all(Run::is_finished) {
            return MemberTarget::Release;
        }
        // If dev is deselected as the canary of v3, it must still roll back when v3 fails. If it has failed with v3 already, its
        // record keeps it from getting v3 again, or a fresh first attempt, when it is selected again.
        let has_failed = state.active_runs().chain(state.run()).any(|run| self.has_failed_in(run))
            || record.attempt.has_failed_once();
        if state.is_updated(record) || has_failed { MemberTarget::Keep } else { MemberTarget::Release }
    }

    /// Returns whether a run has updated the member, has reached it in a step, or has passed its stage (rule 55).
    fn is_admitted_by(&self, run: &Run) -> bool {
        if let Some(record) = self.record
            && (run.phase_of(record).is_assigned() || run.has_given_up_on(record))
        {
            // If the accepted v2 fails in a stage that was added later, its run stays live for all but that stage's members.
            let is_undone = run.is_rolled_back() && run.can_undo(record);
            return !is_undone;
        }
        // If v3 was rolled back after it passed a stage, v4 admits no further member until a user resumes it.
        if self.state.is_held(run) {
            return false;
        }
        if run.checks_for_no_op(self.name, &self.state.plan) {
            return true;
        }
        let index = self.inputs.stage_of(run, self.name, self.record);
        // No step is repeated for the untested content of a member that has failed with it. It counts as failed (rule 33).
        let has_failed = run.is_accepted() && self.state.has_failed_before(run, self.name);
        if !run.stage_at(index).has_passed() || (self.awaits_steps(run, index) && !has_failed) {
            return run.is_progressing() && index == run.stage_index && run.admitted.contains(self.name);
        }
        if run.is_accepted() {
            return self.is_open_in_spec(run);
        }
        // An unreachable member that joins a finished stage must not hold the later ones.
        self.inputs.is_reachable(self.name) || self.record.is_some_and(|record| record.run == run.id)
    }

    /// Returns whether untested content keeps the member from catching up in its stage, which has this index (rule 80).
    fn awaits_steps(&self, run: &Run, index: usize) -> bool {
        // An unavailable member gets no assignment anyway. It is admitted so that the status lists it as deferred.
        let is_deferred = run.stage_at(index).has_succeeded() && !self.inputs.is_available(self.name);
        !is_deferred && untested_content(run, self.name, self.state, self.inputs).is_some()
    }

    /// Returns whether the spec lets the member catch up. It may have gained stages that the accepted run does not know.
    ///
    /// If v3 added the stage edge, its members do not get v2, which never passed it. They do if they ran v2 before, or if v3 is
    /// rejected and the stage has no approval.
    fn is_open_in_spec(&self, accepted: &Run) -> bool {
        let Some(rollout) = self.inputs.desired.rollout() else { return true };
        let stage = self.inputs.stage_in_spec(rollout, self.name);
        accepted.is_open(stage)
            || (self.rejected.is_some() && stage.approvals().next().is_none())
            || self.record.is_some_and(|record| self.inputs.has_run_content(accepted, self.name, record))
    }

    /// Returns whether a run has what it needs to update the member.
    fn can_advance(&self, run: &Run) -> bool {
        if self.has_failed_in(run) {
            return false;
        }
        if self.record.is_some_and(|record| run.phase_of(record).is_assigned()) {
            return true;
        }
        // The plan has only members on which the newest live run holds its claims. If v3 dropped a ConfigMap that another rollout
        // now manages, v2 can no longer be applied. Nor can a payload that was lost with the store.
        let is_newest = self.state.live_runs().next_back().is_some_and(|newest| newest.id == run.id);
        self.state.has_payload(run) && (is_newest || !self.has_conflict(run))
    }

    /// Returns whether another rollout has claimed an object of a run that was not handed over to it.
    fn has_conflict(&self, run: &Run) -> bool {
        let ceded = ceded_objects(self.name, self.state, self.inputs);
        let mut targets = targets_of(&run.payload);
        targets.retain(|target| !ceded.contains(target));
        self.inputs.claims.find_conflict(&self.state.header.uid, self.name, &targets).is_some()
    }

    /// Returns whether the member has failed with the revision of a run, which then never updates it without a retry.
    pub fn has_failed_in(&self, run: &Run) -> bool {
        self.state.has_failed_with(run, self.name)
    }

    /// Returns whether `run` has begun to replace what the member runs.
    fn is_being_updated_by(&self, run: &Run, record: &MemberRecord) -> bool {
        match run.phase_of(record) {
            MemberPhase::Applying { .. } | MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. } => true,
            // The run applies nothing during a rollback, so waiting for it would keep the rejected revision.
            MemberPhase::Observing => self.state.rolling_back_run().is_none(),
            // The member has changed since its observation, and the run observes it again.
            MemberPhase::Planned if record.run == run.id && run.is_candidate() => {
                self.state.rolling_back_run().is_none()
            }
            // The run takes over from an overdue rollback.
            _ => record.phase.has_pending_rollback(),
        }
    }

    /// Returns the time at which the rollback of a reachable member is overdue.
    pub fn rollback_deadline(&self) -> Option<Timestamp> {
        rollback_deadline(self.name, self.record?, self.patience(), self.state, self.inputs)
    }

    /// Returns how long the member's rollback may make no progress, if something waits for it (rule 31).
    fn patience(&self) -> Option<TimeDelta> {
        let Self { state, inputs, .. } = *self;
        let record = self.record?;
        let has_later_run = self.run.is_some_and(|run| run.is_candidate() && run.id > record.run);
        let is_awaited = self.rejected.is_some() && is_fix_waiting(state, inputs);
        if has_later_run || is_awaited || (state.header.deleting && inputs.hub.replaced) {
            return Some(FIX_PATIENCE);
        }
        let delays_deletion = state.header.deleting && !state.header.finalizer_released;
        (delays_deletion || self.selection == Selection::Leaving).then_some(DELETION_PATIENCE)
    }
}

/// How well a previous state replaces a rejected revision.
#[derive(Clone, Copy)]
enum Previous {
    Good,
    /// It is rejected too, or is older than the accepted revision.
    Poor,
    /// There is none, the member is already in it, or it would uninstall a revision that has served.
    Unusable,
}

/// Returns a rejected revision that a member possibly runs. Without a record, that only keeps the rollback from completing.
pub(crate) fn rejected_revision<'a>(
    name: &MemberName,
    state: &'a RolloutState,
    inputs: &Inputs,
) -> Option<&'a Revision> {
    if let Some(record) = state.members.get(name) {
        return rejected_on_member(record, state);
    }
    if !state.is_unreported(name, inputs) {
        return None;
    }
    // The store was lost while prod was offline. Until prod reports, it may run any rejected revision that was in the fleet.
    state.header.revisions.unaccepted().filter(|revision| state.revision_phase(revision).is_rejected()).last()
}

/// Returns the rejected revision that a member's record shows, the newest first.
fn rejected_on_member<'a>(record: &'a MemberRecord, state: &'a RolloutState) -> Option<&'a Revision> {
    let mut revisions = record.content.revision().into_iter().chain(state.least_trusted_revision(record));
    if let Some(revision) = revisions.find(|revision| state.revision_phase(revision).is_rejected()) {
        return Some(revision);
    }
    // A run can be rejected although the member's revision is not: the accepted v2 has failed in a stage that was added later, or
    // the member has an update from a deleted rollout that this one inherited (rule 51).
    let is_inherited = record.inherited().is_some();
    let mut rejected = state.runs.iter().filter(|run| run.is_rolled_back());
    let run = rejected.rfind(|run| run.can_undo(record) || (is_inherited && run.phase == RunPhase::RollingBack))?;
    Some(&run.revision)
}
