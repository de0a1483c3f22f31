//! An analysis run is one gate that is being measured on some members.
//!
//! A pause, the time between pauses, a catch-up and the rollback window differ only in which members they measure, whether a timer
//! lets them pass, and what a failure rejects. A stage has the same series in and outside of its pauses, so their
//! evidence carries over (rule 23).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::timing::TWO_SCRAPES;
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::baseline::COMPARABLE_FOR;
use crate::gate::{Gate, GateId, Metric};
use crate::model::run::subject::Subject;
use crate::model::{Inputs, MemberPhase, MemberRecord, RolloutState, Run, RunPhase, UpdateStatus};

/// The time after which a pause, or its hold, is likely to contain a blip that the revision did not cause.
const LONG_PAUSE: TimeDelta = TimeDelta::from_hours(1);
/// The time after which a member that no pause has judged counts as having passed.
const SETTLED_AFTER: TimeDelta = TimeDelta::from_mins(15);
/// The highest limit of `{{window}}` in a long wait. A failure counts only once it has outlasted the range.
pub(crate) const MAX_WAITING_WINDOW_SECONDS: u32 = 600;

/// A gate that is being measured.
#[derive(Clone, Debug)]
pub(crate) struct AnalysisRun<'a> {
    pub run: &'a Run,
    pub gate: Cow<'a, Gate>,
    /// The index of the stage whose members are measured.
    pub stage: usize,
    pub subject: Subject,
    pub id: GateId,
    /// The time from which the gate can pass. `None` while the rollout is paused, and outside of pauses.
    pub ends_at: Option<Timestamp>,
    /// Whether the stage is in no pause or soak. The gate can then fail the run, but never advances it.
    pub is_outside_pause: bool,
}

impl<'a> AnalysisRun<'a> {
    /// Returns the analysis of the current pause or soak, or `None` between pauses and for runs without a gate.
    pub fn of_pause(run: &'a Run) -> Option<Self> {
        let ends_at = match run.phase {
            RunPhase::Pausing(_) | RunPhase::Soaking(_) => run.phase.ends_at(),
            // Measuring continues, because an approval applies only while the gate passes. A step without a pause has
            // no gate.
            RunPhase::AwaitingApproval if run.pause_seconds() > 0 => Some(run.gating.ended_at),
            _ => return None,
        };
        let gate = Cow::Borrowed(run.gating.gate.as_ref()?);
        let id = GateId { run: run.number, step: run.step, started_at: run.gating.started_at };
        Some(Self { run, gate, stage: run.stage_index, subject: Subject::Run, id, ends_at, is_outside_pause: false })
    }

    /// Returns the analysis of each stage that is measured. A stored run without any pause or soak checks only health.
    pub fn of_stages(run: &'a Run) -> Vec<Self> {
        let has_pause = run.pipeline.longest_pause() > 0;
        (0..run.stages.len())
            .flat_map(|stage| [Subject::Run, Subject::Window, Subject::CatchUp].map(|subject| (stage, subject)))
            .filter(|(stage, subject)| run.can_reject(*subject, *stage) && (has_pause || *subject != Subject::Run))
            .filter_map(|(stage, subject)| Self::of_stage(run, stage, subject))
            .collect()
    }

    fn of_stage(run: &'a Run, stage: usize, subject: Subject) -> Option<Self> {
        if let Some(pause) = Self::of_pause(run).filter(|pause| pause.stage == stage && pause.subject == subject) {
            return Some(pause);
        }
        let gate = run.gate_of(stage)?;
        Some(Self { run, gate, stage, subject, id: run.analysis_id(), ends_at: None, is_outside_pause: true })
    }

    /// Returns whether a later stage outweighs a failure of this gate (rule 83).
    pub(crate) fn is_outweighed(&self) -> bool {
        match self.subject {
            Subject::Run => self.run.has_later_evidence(self.stage),
            Subject::Window => self.run.has_later_pass(self.stage),
            Subject::CatchUp => false,
        }
    }

    /// Returns whether this gate measures `metric`. A Job needs a pause.
    pub(crate) fn measures(&self, metric: &Metric) -> bool {
        !(self.is_outside_pause && metric.rule.runs_once())
    }

    /// Returns whether `metric` is measured on a member. A successor may have Jobs that no approval has covered yet, so a Job runs
    /// only on the members that the steps have reached (rule 67).
    pub(crate) fn covers(&self, metric: &Metric, member: &MemberName) -> bool {
        !metric.rule.runs_once() || self.run.admitted.contains(member)
    }

    /// Returns whether the run is in a wait that can take days: for something other than this gate, or in a long pause.
    pub fn is_waiting(&self, now: Timestamp) -> bool {
        let is_long = now > self.id.started_at + LONG_PAUSE;
        is_long || self.ends_at.is_none() || self.run.phase == RunPhase::AwaitingApproval
    }

    /// Returns whether a member that has been measurable `since` then has passed, and its stage is neither being updated nor
    /// in a pause or soak (rule 83).
    pub(crate) fn has_passed(&self, since: Timestamp, now: Timestamp) -> bool {
        let is_resting = self.subject == Subject::Window
            || self.run.stage_at(self.stage).has_succeeded()
            || self.run.phase == RunPhase::AwaitingApproval;
        // If prod passed its pause and now awaits an approval, it has passed. A cluster that became healthy only after that pause
        // has not, until `SETTLED_AFTER` is over.
        is_resting
            && self.subject != Subject::CatchUp
            && (since < self.run.gating.passed_at || now > since + SETTLED_AFTER)
    }

    /// Returns the limit of `{{window}}`. Hours of good data would hide a new failure, so a query reads no more than the
    /// stage's longest pause (rule 25).
    pub(crate) fn max_window_seconds(&self, metric: &Metric, now: Timestamp) -> i64 {
        if metric.rule.counts_requests() {
            return metric.schedule.rate_window_seconds();
        }
        let pause = self.run.pipeline.stage_at(self.stage).longest_pause().max(metric.schedule.max_pause_seconds);
        let limit = if self.is_waiting(now) { pause.min(MAX_WAITING_WINDOW_SECONDS) } else { pause };
        i64::from(limit.max(metric.schedule.interval_seconds)).max(TWO_SCRAPES.as_secs())
    }

    /// Returns the stage's updated members that are healthy or only disrupted, reachable and scaled above zero (rule 19).
    /// The rollback window also measures members that are no longer healthy.
    ///
    /// Each is paired with the start of its measurement window, which is when it became healthy.
    pub fn measurable_members<'s>(
        &self,
        state: &'s RolloutState,
        inputs: &Inputs,
    ) -> BTreeMap<&'s MemberName, Timestamp> {
        self.updated_members(|name| inputs.is_reachable(name), state, inputs)
    }

    /// Like [`Self::measurable_members`], for the members that are `is_wanted` instead of reachable.
    pub(super) fn updated_members<'s>(
        &self,
        is_wanted: impl Fn(&MemberName) -> bool,
        state: &'s RolloutState,
        inputs: &Inputs,
    ) -> BTreeMap<&'s MemberName, Timestamp> {
        let healthy_since = |(name, record): (&'s MemberName, &MemberRecord)| {
            // A member that passed with the accepted revision is measured even while it is unhealthy (rule 58).
            let acceptance =
                self.run.acceptance.filter(|_| !self.run.can_undo(record) && self.subject != Subject::CatchUp);
            let since = match (record.phase, acceptance.map(|acceptance| acceptance.at)) {
                // In a pipeline, v3 may have admitted a member that still runs v2. Its phase is then that in v3.
                _ if record.run != self.run.id => record.content.converged_at()?,
                // Otherwise the window of a member that keeps crashing would restart before it has enough data.
                (MemberPhase::Healthy { since } | MemberPhase::Unhealthy { since }, Some(accepted_at))
                    if record.assigned_at <= Some(accepted_at) =>
                {
                    since.min(accepted_at)
                }
                (MemberPhase::Healthy { since }, _) | (MemberPhase::Unhealthy { since }, Some(_)) => since,
                // A disruption, such as a node drain, does not restart `{{window}}` (rule 28).
                (MemberPhase::Unhealthy { .. }, None) => record.stability.healthy_since?,
                _ => return None,
            };
            let is_measurable = inputs.stage_of(self.run, name, Some(record)) == self.stage
                && !record.idle
                && !record.is_rolling_back_for_retry()
                && self.run.counts_for(self.subject, self.stage, record);
            is_measurable.then_some((name, since))
        };
        state.records_in(self.run).filter(|(name, _)| is_wanted(name)).filter_map(healthy_since).collect()
    }

    /// Returns the stage's reachable members whose agents have begun the update, each with the time of its assignment.
    ///
    /// An update that takes over an hour, as with `OnDelete`, is likely to meet an incident that it did not cause.
    pub(super) fn updating_members<'s>(
        &self,
        state: &'s RolloutState,
        inputs: &Inputs,
    ) -> BTreeMap<&'s MemberName, Timestamp> {
        if self.subject != Subject::Run {
            return BTreeMap::new();
        }
        let assigned_at = |(name, record): (&'s MemberName, &MemberRecord)| {
            let is_updating = matches!(record.phase, MemberPhase::Applying { .. })
                && record.run == self.run.id
                && record.updated() == UpdateStatus::Yes
                && !record.is_rolling_back_for_retry()
                && inputs.is_reachable(name)
                && inputs.stage_of(self.run, name, Some(record)) == self.stage
                && self.run.counts_for(self.subject, self.stage, record);
            let assigned_at = record.assigned_at.filter(|at| is_updating && inputs.now < *at + COMPARABLE_FOR)?;
            Some((name, assigned_at))
        };
        state.records_in(self.run).filter_map(assigned_at).collect()
    }

    /// Returns whether the gate's timer has expired.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.ends_at.is_some_and(|ends_at| ends_at <= now)
    }

    /// Returns the end of the gate's grace period (`maxPause`). Until then, insufficient evidence is not reported as a
    /// hold.
    pub fn grace_ends_at(&self) -> Timestamp {
        self.id.started_at + TimeDelta::from_secs(self.gate.max_pause_seconds.into())
    }

    /// Returns the time from which a later revision does not wait for an inconclusive gate (rule 56). That is the end of the
    /// grace period, but at least two scrapes into the pause.
    pub(crate) fn yields_at(&self) -> Timestamp {
        self.grace_ends_at().max(self.id.started_at + TWO_SCRAPES)
    }
}

/// Limits a window, or rounds it down by at most one sixteenth, so that members that became healthy at about the same time can share
/// one query.
pub(crate) fn round_window(window_seconds: i64, limit: i64) -> i64 {
    if window_seconds >= limit {
        return limit;
    }
    let magnitude = window_seconds.checked_ilog2().unwrap_or(0);
    let step = 1_i64 << magnitude.saturating_sub(4);
    window_seconds / step * step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_is_rounded_down_by_at_most_a_sixteenth() {
        for seconds in 0..100_000 {
            let rounded = round_window(seconds, i64::MAX);
            assert!(rounded <= seconds && seconds - rounded <= seconds / 16, "{seconds} became {rounded}");
        }
        assert_eq!([10, 31, 300, 3600].map(|seconds| round_window(seconds, i64::MAX)), [10, 31, 288, 3584]);
    }
}
