//! Background analysis (`analysis.background`), which runs from the first healthy updated member until the run ends,
//! including during waves and between pauses. Each stage that has started is measured with its own gate. An expedited
//! run and the rollback window use it regardless of `analysis.background`.
//!
//! It keeps its own counts for the whole run. During a pause, each measurement of the pause's gate also counts here, so
//! that no query runs twice.

use std::borrow::Cow;

use super::ActiveGate;

use crate::{Analysis, Gate, GateId, Metric, Rule, Run};

impl<'a> ActiveGate<'a> {
    /// Returns the background analysis for one of [`Run::background_gates`].
    pub fn in_background(run: &'a Run, (stage, gate): &'a (usize, Cow<'a, Gate>)) -> Self {
        let id = GateId { run: run.number, step: 0, started_at: run.gating.background_since };
        Self { run, gate, stage: *stage, id, ends_at: None, background: true, policy: None }
    }

    /// Returns whether any gate is being measured.
    pub fn is_any_active(run: &Run) -> bool {
        ActiveGate::of(run).is_some() || !run.background_gates().is_empty()
    }

    /// Returns whether this gate measures `metric`.
    ///
    /// With a control group, the success rate is measured only during pauses, because a failure without the comparison
    /// could be a fleet-wide degradation. Without any pauses, it is measured as in the soak.
    pub(super) fn measures(&self, metric: &Metric) -> bool {
        match metric.rule {
            _ if self.policy.is_some() => self.ends_at.is_some() || !metric.rule.runs_once(),
            _ if !self.background => true,
            _ if !metric.schedule.background && !self.run.has_only_background_analysis(self.stage) => false,
            Rule::Values { .. } | Rule::Check { .. } => !metric.rule.runs_once(),
            Rule::SuccessRate { .. } => {
                !self.gate.metrics.iter().any(|other| other.compares(metric))
                    || self.run.has_only_background_analysis(self.stage)
            }
            Rule::Drop { .. } => false,
        }
    }
}

impl Run {
    /// Returns the gates that are measured in the background, each with the index of its stage.
    pub(crate) fn background_gates(&self) -> Vec<(usize, Cow<'_, Gate>)> {
        self.started_gates(|stage, analysis| {
            self.has_only_background_analysis(stage)
                || analysis.is_some_and(|analysis| analysis.parts().any(|part| part.schedule.background))
        })
    }

    /// Returns the gates of the started stages whose analysis `is_wanted`, while the run can still fail.
    pub(super) fn started_gates(
        &self,
        is_wanted: impl Fn(usize, Option<&Analysis>) -> bool,
    ) -> Vec<(usize, Cow<'_, Gate>)> {
        let can_fail = (self.is_progressing() && !self.restoring) || self.gating.window_ends_at.is_some();
        let stages = self.stages.iter().enumerate().filter(|(_, stage)| can_fail && stage.started > 0);
        let wanted = stages.filter(|(index, stage)| is_wanted(*index, self.pipeline.analysis_of(stage.measured_as())));
        wanted.filter_map(|(index, _)| Some((index, self.gate_of(index)?))).collect()
    }

    fn has_only_background_analysis(&self, stage: usize) -> bool {
        self.skips_pauses_in(stage) || self.gating.window_ends_at.is_some()
    }
}
