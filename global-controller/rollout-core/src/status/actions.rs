//! Lists the actions that pass their [checks](crate::action_checks), for `availableActions` (rule 44).

use std::collections::{BTreeMap, BTreeSet};

use crds::{ActionKind, Revision, RunStatus};

use crate::action_checks::retry::{RetrySpec, check_retry};
use crate::action_checks::{
    RestoredHub, ResumeEffect, RollbackEffect, check_abort, check_expedite, check_not_deleted, check_resume,
    check_rollback,
};
use crate::analysis::assess::report::GateReport;
use crate::common::RunNumber;
use crate::model::{Run, Waiver};
use crate::planning::next_run::queued_revision;
use crate::progress::view::RolloutView;
use crate::waiting::WaitingOn;

/// The available actions of one rollout. Each revision is checked once, although the status may list it three times.
pub(super) struct AvailableActions<'a> {
    view: RolloutView<'a>,
    restored_hub: Option<RestoredHub>,
    by_revision: BTreeMap<&'a Revision, Vec<ActionKind>>,
}

impl<'a> AvailableActions<'a> {
    /// Checks the revisions of all runs and of the spec. `waiting` is what the rollout waits for, and `gates` has the
    /// reports of the runs in progress.
    pub fn new(
        view: RolloutView<'a>,
        waiting: Option<&WaitingOn>,
        gates: &BTreeMap<&Revision, GateReport<'_>>,
    ) -> Self {
        let RolloutView { state, inputs, .. } = view;
        let mut revisions: BTreeSet<&Revision> = state.runs.iter().map(|run| &run.revision).collect();
        revisions.extend(desired_revision(view));
        let mut by_revision = BTreeMap::new();
        for revision in revisions {
            by_revision.insert(revision, list_revision_actions(revision, gates.get(revision), view));
        }
        let is_restored = matches!(waiting, Some(WaitingOn::HubRestored { .. }));
        Self { view, restored_hub: is_restored.then(|| RestoredHub::of(state, inputs)), by_revision }
    }

    /// Returns the actions that name a revision: `Rollback`, `Expedite` and `Retry`.
    pub fn of_revision(&self, revision: &Revision) -> Vec<ActionKind> {
        self.keep_allowed(self.by_revision.get(revision).cloned().unwrap_or_default())
    }

    /// Returns the actions on a run and its revision. `waiting` is what the run waits for, if it is in progress.
    pub fn of_run(&self, run: &Run, waiting: Option<&WaitingOn>) -> Vec<ActionKind> {
        let mut actions = self.of_revision(&run.revision);
        // An earlier approval is valid, but stays pending until the run has this reason.
        if matches!(waiting, Some(WaitingOn::Approval { .. } | WaitingOn::FullUpdateApproval { .. })) {
            actions.push(ActionKind::Approve);
        }
        if check_abort(run, self.view.state).is_ok() {
            actions.push(ActionKind::Abort);
        }
        let can_resume = match check_resume(run.number, waiting, self.view.state) {
            // The failed check stays on record after it has stopped holding the run, for example after an abort.
            Ok(ResumeEffect::Waive(_, Waiver::RollbackCheck)) => {
                matches!(waiting, Some(WaitingOn::RollbackBlocked { .. }))
            }
            result => result.is_ok(),
        };
        if can_resume {
            actions.push(ActionKind::Resume);
        }
        self.keep_allowed(actions)
    }

    /// Returns the actions on the latest run and on the hub. `in_progress` is `status.runs`.
    pub fn of_rollout(&self, in_progress: &[RunStatus]) -> Vec<ActionKind> {
        let RolloutView { state, inputs, .. } = self.view;
        let mut actions = Vec::new();
        if let Some(latest) = state.run() {
            actions = match in_progress.iter().find(|run| run.run == latest.number.get()) {
                Some(run) => run.available_actions.clone(),
                None => self.of_run(latest, None),
            };
        } else if state.header.revisions.holds().next().is_some() {
            actions = self.keep_allowed(vec![ActionKind::Resume]);
        }
        // If v2 is quarantined, v3 has succeeded and the spec returns to v2, then v2 is what a user retries.
        if queued_revision(state, inputs).is_none()
            && let Some(desired) = desired_revision(self.view)
        {
            actions.retain(|action| *action != ActionKind::Retry);
            if self.of_revision(desired).contains(&ActionKind::Retry) {
                actions.push(ActionKind::Retry);
            }
        }
        if self.restored_hub.is_some() {
            actions.push(ActionKind::AcceptHub);
        }
        actions.sort_unstable();
        actions
    }

    /// Removes the actions that a deletion or a restored hub forbids, and sorts the others.
    fn keep_allowed(&self, mut actions: Vec<ActionKind>) -> Vec<ActionKind> {
        if check_not_deleted(self.view.inputs).is_err() {
            return Vec::new();
        }
        if let Some(hub) = self.restored_hub {
            actions.retain(|action| hub.check(*action).is_ok());
        }
        actions.sort_unstable();
        actions
    }
}

fn desired_revision(view: RolloutView<'_>) -> Option<&Revision> {
    view.inputs.desired.rollout()?.revision()
}

fn list_revision_actions(revision: &Revision, gate: Option<&GateReport<'_>>, view: RolloutView<'_>) -> Vec<ActionKind> {
    let RolloutView { state, inputs, .. } = view;
    let mut actions = Vec::new();
    if let Ok(RollbackEffect::RejectRun(_) | RollbackEffect::RejectRevision) = check_rollback(revision, state) {
        actions.push(ActionKind::Rollback);
    }
    if check_expedite(revision, gate, state, inputs).is_ok() {
        actions.push(ActionKind::Expedite);
    }
    // A retry must name a run, unless none has started.
    if (state.run().is_some() || state.header.runs_started == RunNumber::NONE)
        && let Ok(spec) = RetrySpec::of(inputs)
        && spec.check_wanted(revision, state, inputs).is_ok()
        && check_retry(revision, spec, gate, view).is_ok()
    {
        actions.push(ActionKind::Retry);
    }
    actions
}
