//! The effective gate of each stage of a run. Decisions, the status and `plan` all read it here (rule 96).

use std::borrow::Cow;
use std::sync::Arc;

use super::Run;
use crate::common::{TimeDelta, Timestamp};
use crate::gate::{Gate, GateDefaults};
use crate::model::{MemberPhase, MemberRecord};

impl Run {
    /// Pins the gate settings of the configuration, and gives a soak to each stage that would end without measuring its members.
    pub(crate) fn pin_gates(&mut self, defaults: GateDefaults) {
        self.gating.defaults = Some(defaults);
        for index in 0..self.stages.len() {
            let is_settled = self.pipeline.stage_at(index).ends_with_pause() || self.stage_at(index).has_passed();
            if !is_settled && self.build_gate(index).is_some() {
                Arc::make_mut(&mut self.pipeline).stages[index].add_default_soak();
            }
        }
    }

    /// Returns the gate for the members of a stage.
    pub(crate) fn gate_of(&self, index: usize) -> Option<Cow<'_, Gate>> {
        if index == self.stage_index {
            return self.gating.gate.as_ref().map(Cow::Borrowed);
        }
        self.build_gate(index).map(Cow::Owned)
    }

    /// Builds the gate of a stage from its analysis, the payload and the run's defaults. `None` if nothing can be measured.
    pub(crate) fn build_gate(&self, index: usize) -> Option<Gate> {
        let has_pause = self.pipeline.stage_at(index).has_own_pause();
        let mut gate = Gate::of_stage(self.pipeline.analysis_of(index), has_pause, self.gating.defaults.as_ref()?)?;
        gate.metrics.retain(|metric| !self.workloads_of(metric, "").is_empty());
        // The hub's agent cannot see the pods, so Prometheus counts their restarts.
        if self.payload.is_on_hub() {
            let restarts: Vec<_> =
                gate.metrics.iter().filter_map(|metric| metric.restart_metric().map(Arc::new)).collect();
            gate.metrics.extend(restarts);
        }
        (!gate.metrics.is_empty() || !gate.alerts.is_empty()).then_some(gate)
    }

    /// Says why a stage has no success rate, although no user has opted out of the default gate.
    pub(crate) fn describe_missing_default_gate(&self, index: usize) -> Option<&'static str> {
        let analysis = self.pipeline.analysis_of(index);
        let has_rate = |gate: &Gate| gate.metrics.iter().any(|metric| metric.rule.is_success_rate());
        if analysis.is_some_and(|analysis| !analysis.adds_default_gate)
            || self.build_gate(index).as_ref().is_some_and(has_rate)
        {
            return None;
        }
        Some(if Gate::of_stage(analysis, false, self.gating.defaults.as_ref()?).as_ref().is_some_and(has_rate) {
            "requests (the payload shows no workload that serves any, and analysis.successRate.workloads lists none)"
        } else {
            "requests (no Prometheus source is configured)"
        })
    }

    /// Returns whether the analysis of the current stage asks for plain timers.
    pub(crate) fn is_timer_only(&self) -> bool {
        self.pipeline.analysis_of(self.stage_index).is_some_and(|analysis| analysis.timer_only)
    }

    /// Returns the time from which a healthy member of the stage with this index can pass its catch-up (rule 35).
    pub(crate) fn catch_up_ends_at(&self, index: usize, record: &MemberRecord) -> Option<Timestamp> {
        let MemberPhase::Healthy { since } = record.phase else { return None };
        let pause = TimeDelta::from_secs(self.pipeline.stage_at(index).catch_up_seconds().into());
        // A restart of the analysis discards the evidence.
        self.measures_catch_up(record).then(|| since.max(self.gating.measured_since) + pause)
    }
}
