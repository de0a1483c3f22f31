//! Measures an updated member outside of its stage's pauses: during waves, waits and later stages, and in the rollback
//! window (rule 23). These are the same series as in a pause, so their evidence carries over.

use std::borrow::Cow;

use super::ActiveGate;
use crate::{Analysis, Gate, GateId, Metric, Run};

impl<'a> ActiveGate<'a> {
    /// Returns one of [`Run::measured_gates`] as it applies now: in its pause, or outside of one.
    pub fn of_stage(run: &'a Run, (stage, gate): &'a (usize, Cow<'a, Gate>)) -> Self {
        let outside = Self {
            run,
            gate,
            stage: *stage,
            id: run.analysis_id(),
            ends_at: None,
            is_outside_pause: true,
            policy: None,
        };
        Self::of(run).filter(|pause| pause.stage == *stage).unwrap_or(outside)
    }

    /// Returns whether any gate is being measured.
    pub fn is_any_active(run: &Run) -> bool {
        !run.measured_gates().is_empty()
    }

    /// Returns whether this gate measures `metric`. A Job needs a pause, and a comparison a control group.
    pub(super) fn measures(&self, metric: &Metric) -> bool {
        if self.policy.is_some() {
            return self.ends_at.is_some() || !metric.rule.runs_once();
        }
        if metric.rule.is_comparison() {
            return self.run.is_progressing() && !self.run.skips_pauses_in(self.stage);
        }
        !(self.is_outside_pause && metric.rule.runs_once())
    }
}

impl Run {
    /// Identifies the run's analysis since it last restarted.
    pub(super) fn analysis_id(&self) -> GateId {
        GateId { run: self.number, step: 0, started_at: self.gating.measured_since }
    }

    /// Returns the gates that are measured, each with the index of its stage. A run without any pause or soak has no
    /// analysis, and checks only health.
    pub(crate) fn measured_gates(&self) -> Vec<(usize, Cow<'_, Gate>)> {
        let has_pause = ActiveGate::of(self).is_some() || self.pipeline.longest_pause() > 0;
        self.started_gates(|_| has_pause || self.gating.window_ends_at.is_some())
    }

    /// Returns the gates of the started stages whose analysis `is_wanted`, while the run can still fail.
    pub(super) fn started_gates(&self, is_wanted: impl Fn(Option<&Analysis>) -> bool) -> Vec<(usize, Cow<'_, Gate>)> {
        let can_fail = (self.is_progressing() && !self.restoring) || self.gating.window_ends_at.is_some();
        let stages = self.stages.iter().enumerate().filter(|(_, stage)| can_fail && stage.started > 0);
        let wanted = stages.filter(|(_, stage)| is_wanted(self.pipeline.analysis_of(stage.measured_as())));
        wanted.filter_map(|(index, _)| Some((index, self.gate_of(index)?))).collect()
    }
}
