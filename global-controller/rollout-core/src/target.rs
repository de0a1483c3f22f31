//! Computes what a member should run (rule 30).
//!
//! The target depends only on the current state. It does not matter what rejected a revision, or whether the member
//! joined late, was unreachable or is a canary. Whether the member may be changed *now* is up to `holds`.

use crds::Revision;

use crate::{Inputs, MemberPhase, MemberRecord, Millis, RolloutState, Run, RunPhase, targets_of};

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

/// One member, and what its target depends on.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub name: &'a str,
    pub record: Option<&'a MemberRecord>,
    /// The newest live run that has admitted the member.
    pub run: Option<&'a Run>,
    /// A revision that the member may have and must not keep.
    pub rejected: Option<&'a Revision>,
    is_planned: bool,
    pub state: &'a RolloutState,
    pub inputs: &'a Inputs,
}

impl<'a> Member<'a> {
    pub fn new(name: &'a str, is_planned: bool, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        let record = state.members.get(name);
        let rejected = rejected_revision(name, record, state, inputs);
        let mut member = Self { name, record, run: None, rejected, is_planned, state, inputs };
        if is_planned {
            member.run = state.live_runs().rfind(|run| member.is_admitted_by(run));
        }
        member
    }

    /// Returns what the member should run. The first match wins.
    pub fn target(&self) -> MemberTarget<'a> {
        if !self.is_planned && self.record.is_some() && !self.inputs.has_agent(self.name) {
            return MemberTarget::Release;
        }
        if self.must_finish_rollback() {
            return MemberTarget::Restore;
        }
        if let Some(rejected) = self.rejected
            && let Some(replacement) = self.replace(rejected)
        {
            return replacement;
        }
        match self.run {
            Some(run) if self.has_failed_in(run) && self.has_lost_rollback() => MemberTarget::Restore,
            Some(run) if self.can_advance(run) && self.needs(run) => MemberTarget::Advance(run),
            _ if self.has_left() && !self.may_still_roll_back() => MemberTarget::Release,
            _ => MemberTarget::Keep,
        }
    }

    /// Returns what replaces a rejected revision, or `None` if nothing can.
    fn replace(&self, rejected: &Revision) -> Option<MemberTarget<'a>> {
        let update = self.run.filter(|run| self.can_advance(run));
        let previous = self.record.and_then(|record| self.judge_previous(record, rejected));
        match (update, previous) {
            (Some(run), _) if self.is_being_updated_by(run) => Some(MemberTarget::Advance(run)),
            (_, Some(Previous::Good)) | (None, Some(Previous::Poor)) => Some(MemberTarget::Restore),
            (Some(run), _) => Some(MemberTarget::Advance(run)),
            (None, None) => None,
        }
    }

    /// Returns how well the previous state replaces a rejected revision, or `None` if it must not be restored.
    fn judge_previous(&self, record: &MemberRecord, rejected: &Revision) -> Option<Previous> {
        let previous = record.previous.as_ref()?;
        if !record.phase.is_assigned()
            && record.is_at_previous()
            && !self.state.accepted_run().is_some_and(|run| run.can_undo(record))
        {
            return None;
        }
        let is_live = self.state.live_runs().any(|run| previous.revision.as_ref() == Some(&run.revision));
        let is_outdated = record.replaced_previous && self.state.accepted_run().is_some() && !is_live;
        // Restoring manifests deletes objects, and a revision that was accepted may have served for months.
        let may_delete = self.state.run().is_some_and(|run| run.payload.manifests().is_some());
        let is_rejected = previous.revision.as_ref().is_some_and(|revision| self.state.standing(revision).is_rejected())
            || previous.matched_revision.as_ref().is_some_and(|one| self.state.header.revisions.is_quarantined(one));
        let has_served = self.state.standing(rejected).is_untrusted() && self.state.header.revisions.was_accepted(rejected);
        if is_outdated && may_delete && has_served {
            return None;
        }
        let is_poor = is_rejected || (is_outdated && (may_delete || has_served));
        Some(if is_poor { Previous::Poor } else { Previous::Good })
    }

    /// Returns whether a run has updated the member, has reached it in a step, or has passed its stage (rule 55).
    fn is_admitted_by(&self, run: &Run) -> bool {
        if let Some(record) = self.record
            && (run.phase_of(record).is_assigned() || self.has_failed_in(run))
        {
            return !(run.is_rolled_back() && run.can_undo(record));
        }
        if self.state.is_held(run) {
            return false;
        }
        let index = self.inputs.stage_of(run, self.name, self.record);
        if !run.stage_at(index).has_passed() || self.awaits_steps(run, index) {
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
        if run.untested_content(self.name, self.state, self.inputs).is_none() {
            return false;
        }
        let is_fallback = self.rejected.is_some_and(|rejected| *rejected != run.revision)
            && run.pipeline.stage_at(index).approvals().next().is_none();
        // Such a member gets no assignment, and the status lists it as deferred.
        let is_deferred = run.stage_at(index).has_succeeded() && !self.inputs.is_available(self.name);
        !is_fallback && !is_deferred
    }

    /// Returns whether the spec lets the member catch up. It may have gained stages that the accepted run does not know.
    fn is_open_in_spec(&self, accepted: &Run) -> bool {
        let Some(rollout) = self.inputs.desired.rollout() else { return true };
        let stage = rollout.stage_of(self.name, self.inputs);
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
        // The plan has only members on which the newest live run holds its claims.
        let is_newest = self.state.live_runs().next_back().is_some_and(|newest| newest.id == run.id);
        let uid = &self.state.header.uid;
        self.state.has_payload(run)
            && (is_newest || self.inputs.claims.find_conflict(uid, self.name, &targets_of(&run.payload)).is_none())
    }

    /// Returns whether a run is responsible for the member. The latest run confirms its revision on every member, and an earlier one
    /// on those of its current step. Otherwise it serves only those that lack it, and leaves the revision of a superseded run to the run in progress.
    fn needs(&self, run: &Run) -> bool {
        if self.state.is_ahead(run, self.name, self.inputs) {
            return false;
        }
        let Some(record) = self.record else { return true };
        if run.phase_of(record) == MemberPhase::Skipped {
            return false;
        }
        if record.run == run.id || run.number == self.state.header.runs_started || run.admitted.contains(self.name) {
            return true;
        }
        // A run in progress does replace the revision of an even earlier one.
        if run.is_accepted()
            && record.run > run.number
            && record.revisions().any(|revision| self.state.standing(revision).is_untrusted())
        {
            return false;
        }
        // An observation repairs no drift, and a member that was only observed gets no rollback.
        let observed = self.inputs.report(self.name).and_then(|(_, report)| report.workload.as_ref());
        let has_deleted_objects =
            record.phase == MemberPhase::Observing && observed.is_some_and(|observed| observed.has_deleted_objects);
        record.revision.as_ref() != Some(&run.revision)
            || record.converged_at.is_none()
            || record.phase == MemberPhase::Withdrawing
            || (has_deleted_objects && self.state.active_runs().all(|other| other.id <= run.id))
            || self.has_other_variant(run, record)
    }

    /// Returns whether a member has rolled back to the accepted revision, but not to the variant that it has been relabeled for.
    fn has_other_variant(&self, run: &Run, record: &MemberRecord) -> bool {
        !run.payload.variants.is_empty() && run.is_accepted() && !self.inputs.has_run_content(run, self.name, record)
    }

    pub fn has_failed_in(&self, run: &Run) -> bool {
        self.record.is_some_and(|record| record.failed_in == run.id)
    }

    /// Returns whether a member that failed and left has returned, so that it needs its rollback assignment again.
    fn has_lost_rollback(&self) -> bool {
        self.record.is_some_and(|record| record.phase == MemberPhase::Withdrawing && record.previous.is_some())
    }

    /// An observation alone delays no rollback. A rollback that need not finish counts as replaced.
    fn is_being_updated_by(&self, run: &Run) -> bool {
        let phase = self.record.map_or(MemberPhase::Planned, |record| run.phase_of(record));
        phase.is_assigned()
            || (phase == MemberPhase::Observing && self.state.rolling_back_run().is_none())
            || self.record.is_some_and(|record| record.phase.has_pending_rollback())
    }

    /// Returns whether the member is rolling back. Once that is overdue, a later run may replace it, because it may be the fix.
    fn must_finish_rollback(&self) -> bool {
        let Some(record) = self.record.filter(|record| record.phase.has_pending_rollback()) else { return false };
        let has_later_run =
            self.run.is_some_and(|run| run.number > record.run && run.id != record.run && self.can_advance(run));
        !has_later_run || self.rollback_deadline().is_none_or(|deadline| deadline > self.inputs.now)
    }

    /// Returns the time at which the rollback of a reachable member is overdue. It could not report while there was no leader.
    pub fn rollback_deadline(&self) -> Option<Millis> {
        let MemberPhase::RollingBack { since } = self.record?.phase else { return None };
        let deadline = since.max(self.inputs.leading_since) + self.state.run()?.rules.deadline_millis();
        self.inputs.is_reachable(self.name).then_some(deadline)
    }

    /// Returns whether the member is no longer selected. One that is skipped, or that another rollout has claimed, still is.
    pub fn has_left(&self) -> bool {
        !self.is_planned
            && self.record.is_some()
            && !(self.inputs.members.contains_key(self.name) && self.inputs.is_selected(self.name))
    }

    /// Returns whether a member that has left must keep its assignment, because its update can still be rejected (rule 36).
    fn may_still_roll_back(&self) -> bool {
        let Some((record, run)) = self.record.zip(self.state.run()) else { return false };
        if record.is_unverified() && self.rejected.is_none() {
            return true;
        }
        // The record also keeps a member that has failed from being updated again.
        let is_updated =
            self.state.is_updated(record) || self.state.active_runs().chain([run]).any(|run| self.has_failed_in(run));
        // Only the agent knows the previous state of manifests, and only until the withdrawal.
        let needs_assignment = run.payload.workload().is_none() || record.inherited.is_some();
        is_updated
            && !self.state.runs.iter().all(Run::is_finished)
            && (needs_assignment || record.phase == MemberPhase::Withdrawing)
    }
}

/// How well a previous state replaces a rejected revision.
#[derive(Clone, Copy)]
enum Previous {
    Good,
    /// It is rejected too, or is older than the accepted revision.
    Poor,
}

/// Returns a revision that a member may have and must not keep.
pub(crate) fn rejected_revision<'a>(
    name: &str,
    record: Option<&'a MemberRecord>,
    state: &'a RolloutState,
    inputs: &Inputs,
) -> Option<&'a Revision> {
    let Some(record) = record else { return rejected_revision_without_record(name, state, inputs) };
    let mut revisions = record.revision.iter().chain(state.least_trusted_revision(record));
    if let Some(revision) = revisions.find(|revision| state.standing(revision).is_rejected()) {
        return Some(revision);
    }
    // A rejected run also undoes what it inherited, and its updates in a further stage of the accepted revision.
    let is_inherited = record.inherited.is_some();
    let mut rejected = state.runs.iter().filter(|run| run.is_rolled_back());
    let run = rejected.rfind(|run| run.can_undo(record) || (is_inherited && run.phase == RunPhase::RollingBack))?;
    Some(&run.revision)
}

/// A cluster can have a revision without a record if it has left and returned, or has not uploaded since a store loss.
fn rejected_revision_without_record<'a>(name: &str, state: &'a RolloutState, inputs: &Inputs) -> Option<&'a Revision> {
    let header = &state.header;
    // A deselected cluster that left with an accepted revision concerns only the rollback of that revision.
    let departed = header.departed.iter().filter(|cluster| {
        cluster.is_member(name, inputs)
            && (inputs.is_selected(name)
                || state.standing(&cluster.revision).is_unaccepted()
                || state.runs.iter().any(|run| run.revision == cluster.revision))
    });
    let is_unknown =
        !inputs.has_uploaded(name) && (inputs.is_selected(name) || header.unlocated_leavers.contains(name));
    let unlocated = if is_unknown { &header.unlocated[..] } else { &[] };
    departed.map(|cluster| &cluster.revision).chain(unlocated).find(|revision| state.standing(revision).is_rejected())
}
