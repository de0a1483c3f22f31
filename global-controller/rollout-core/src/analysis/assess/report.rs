//! The one report about a run's gate, which decisions, holds, actions, the status and the dashboard read.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use crds::Verdict;

use super::alert_coverage::next_watchdog_expiry;
use super::assessment::{Assessment, Stage};
use super::catch_up::{CatchUpResult, judge_catch_ups};
use super::delayed::find_passed_members;
use super::failure::Failure;
use super::gaps::{Unmeasured, find_unmeasured};
use super::hold::{Hold, find_hold, find_stopped_member};
use super::outlook::{Trend, find_trend};
use super::pause::{Outcome, PauseReport, find_failure, find_outcome};
use super::rollback::{Rollback, find_rollback, plan_recheck};
use super::step_delay::{StepDelay, find_step_delay};
use super::window::{WindowFailure, WindowResult, find_window_failure, find_window_result};
use crate::analysis::series::list::has_measured;
use crate::analysis::series::recheck::ActiveRecheck;
use crate::common::{MemberName, Timestamp};
use crate::gate::{Metric, Sample};
use crate::model::run::Recheck;
use crate::model::{Inputs, RolloutState, Run};
use crate::progress::view::RunView;

/// What the evidence says about one run at one time. Creating it is cheap, and it does the work for an answer only once.
pub(crate) struct GateReport<'a> {
    gate: Assessment<'a>,
    failure: OnceCell<Option<Failure<'a>>>,
    outcome: OnceCell<Outcome<'a>>,
}

/// How the measurement after the rollback of a pod canary has ended (rule 90).
pub(crate) enum RecheckResult<'a> {
    /// The workload fails on this member without the revision.
    StillFailing(&'a MemberName, &'a Sample),
    /// It has recovered, or has too few requests for a verdict.
    NothingToReport,
}

impl<'a> GateReport<'a> {
    pub fn of(run: &'a Run, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        Self { gate: Assessment::of(run, state, inputs), failure: OnceCell::new(), outcome: OnceCell::new() }
    }

    pub fn of_view(view: RunView<'a>) -> Self {
        Self::of(view.run, view.rollout.state, view.rollout.inputs)
    }

    /// Returns the report of the run whose rollback window is open.
    pub fn of_window(state: &'a RolloutState, inputs: &'a Inputs) -> Option<Self> {
        Some(Self::of(state.run_in_window()?, state, inputs))
    }

    /// Like [`Self::of`], and with the same answers, but examines every stage whatever the samples are.
    pub fn without_shortcut(run: &'a Run, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        Self {
            gate: Assessment::without_shortcut(run, state, inputs),
            failure: OnceCell::new(),
            outcome: OnceCell::new(),
        }
    }

    // A run in progress.

    /// Returns whether the gate has failed, and otherwise the state of its pause or soak. This reads every series of a pause.
    pub fn outcome(&self) -> &Outcome<'a> {
        self.outcome.get_or_init(|| find_outcome(&self.gate, self.failure()))
    }

    pub fn failure(&self) -> Option<&Failure<'a>> {
        self.failure.get_or_init(|| find_failure(&self.gate)).as_ref()
    }

    /// Returns the state of the pause or soak, unless the gate has failed.
    pub fn pause(&self) -> Option<&PauseReport<'a>> {
        if let Outcome::InPause(pause) = self.outcome() { Some(pause) } else { None }
    }

    /// Returns the state of the pause if one of its checks has ended without evidence.
    pub fn inconclusive_check(&self) -> Option<&PauseReport<'a>> {
        self.gate.pause()?.active.gate.metrics.iter().find_map(|metric| metric.rule.check())?;
        self.pause().filter(|pause| pause.needs_retry)
    }

    /// Returns what must roll back, if failures roll back automatically.
    pub fn rollback(&self) -> Option<Rollback<'a>> {
        find_rollback(&self.gate, self.failure())
    }

    /// Returns the evidence that stops all updates without rejecting the run.
    pub fn hold(&self) -> Option<Hold<'a>> {
        find_hold(&self.gate)
    }

    /// Returns the evidence that keeps a wave from ending once all of it is updated. This reads many records.
    pub fn hold_after_wave(&self) -> Option<Hold<'a>> {
        find_stopped_member(&self.gate)
    }

    /// Returns what keeps the current step from ending for a moment, if it otherwise could.
    pub fn step_delay(&self) -> Option<StepDelay<'a>> {
        find_step_delay(&self.gate)
    }

    /// Returns whether the gate has failed, or one of its checks has ended without evidence. A retry then restarts it.
    pub fn can_restart(&self) -> bool {
        self.failure().is_some() || self.inconclusive_check().is_some()
    }

    /// Returns whether the gate has failed or holds the run, unless its pause only waits for more requests (rule 56).
    pub fn may_need_fix(&self) -> bool {
        self.hold().is_some()
            || match self.outcome() {
                Outcome::NoPause => false,
                Outcome::InPause(pause) => pause.may_need_fix(self.gate.inputs.now),
                Outcome::Failed(_) => true,
            }
    }

    /// Returns the members on which a policy keeps a Job of the current pause from starting.
    pub fn blocked_jobs(&self) -> Vec<MemberName> {
        let all_series = self.gate.pause().into_iter().flat_map(Stage::judged);
        let members: BTreeSet<_> = all_series.filter_map(|series| series.find_blocked_job(self.gate.inputs)).collect();
        members.into_iter().cloned().collect()
    }

    /// Returns whether the current pause has a measurement of this member alone, by a metric that `is_wanted`.
    pub fn has_measured(&self, member: &MemberName, is_wanted: impl Fn(&Metric) -> bool) -> bool {
        self.gate.pause().is_some_and(|pause| has_measured(&pause.active, member, is_wanted, self.gate.inputs))
    }

    /// Returns the delayed members that have now passed a pause of their own.
    pub fn passed_members(&self, view: RunView<'_>) -> BTreeSet<MemberName> {
        find_passed_members(&self.gate, view)
    }

    /// Returns what the current pause or soak skips.
    pub fn unmeasured(&self) -> Option<Unmeasured<'a>> {
        find_unmeasured(&self.gate)
    }

    /// Returns the times at which the report of the current pause can change without new evidence.
    pub fn deadlines(&self) -> Vec<Timestamp> {
        let Some(pause) = self.gate.pause().map(|pause| &pause.active) else { return Vec::new() };
        let watchdog = next_watchdog_expiry(pause, self.gate.inputs);
        [pause.grace_ends_at(), pause.yields_at()].into_iter().chain(watchdog).collect()
    }

    /// Returns the success rate to measure again after the rollback that is about to start.
    pub fn plan_recheck(&self) -> Option<Recheck> {
        plan_recheck(&self.gate)
    }

    // A run that has been rolled back.

    /// Returns how the recheck has ended, or `None` if there is none or it is still measuring.
    pub fn recheck_result(&self) -> Option<RecheckResult<'a>> {
        let active = ActiveRecheck::of(self.gate.run, self.gate.state, self.gate.inputs)?;
        Some(match active.final_sample()? {
            sample if sample.verdict == Verdict::Fail => RecheckResult::StillFailing(&active.recheck.member, sample),
            _ => RecheckResult::NothingToReport,
        })
    }

    // A run that has succeeded.

    /// Returns the most serious problem in the rollback window.
    pub fn window_failure(&self) -> Option<WindowFailure<'a>> {
        find_window_failure(&self.gate)
    }

    /// Returns the worst result in the rollback window.
    pub fn window_result(&self) -> WindowResult<'a> {
        find_window_result(&self.gate)
    }

    /// Returns the result of each member that is being measured in its catch-up.
    pub fn catch_ups<'v>(&self, view: RunView<'v>) -> Vec<(&'v MemberName, CatchUpResult<'a>)> {
        judge_catch_ups(&self.gate, view)
    }

    // Any run.

    /// Returns where the measurements are heading. No decision reads this.
    pub fn trend(&self) -> Trend<'a> {
        find_trend(&self.gate)
    }
}
