//! The background of a run (`analysis.background`) is measured through the whole run: also while a wave goes out and
//! between pauses, from the first healthy updated member until the run ends.
//!
//! Its counts are its own, over the whole run. While a pause runs, each measurement of the pause's gate counts here
//! too, so that nothing is asked twice.

use super::{GateId, Judgement, Metric, OpenGate, Rule};
use crate::{Inputs, Millis, RolloutState, Run};

impl<'a> OpenGate<'a> {
    /// The background of a run on its way; none where none is asked for.
    pub fn in_background(run: &'a Run) -> Option<Self> {
        let gate = run.gating.gate.as_ref().filter(|gate| gate.pace.background && run.goes_forward())?;
        let id = GateId { run: run.number, step: 0, began_at: run.gating.background_since };
        Some(Self { run, gate, id, ends_at: None, background: true })
    }

    /// True if anything is measured at present.
    pub fn is_any(run: &Run) -> bool {
        OpenGate::of(run).is_some() || OpenGate::in_background(run).is_some()
    }

    /// True if a metric is measured in this gate. Beside a control group, which only pauses have, a success rate that
    /// fails may be trouble that is everywhere, and no fault of the revision.
    pub(super) fn measures(&self, metric: &Metric) -> bool {
        match metric.rule {
            _ if !self.background => true,
            Rule::Values { .. } => true,
            Rule::SuccessRate { .. } => !self.compares(),
            Rule::Drop { .. } => false,
        }
    }

    /// The failure of the background, if one of its series has failed too often.
    pub(super) fn background_failure(&self, state: &RolloutState, inputs: &Inputs) -> Option<Judgement> {
        let all = self.series(state, inputs);
        let mut exhausted = all.iter().filter(|one| one.is_exhausted(self)).peekable();
        let first = exhausted.peek()?;
        let (text, basis) = (first.worded_failure(self), first.basis());
        Some(Judgement::failed(text, exhausted.filter_map(|one| one.key.member.clone()).collect(), basis))
    }
}

impl Run {
    /// The background begins, or begins anew: what it has counted so far speaks of something else.
    pub(crate) fn begin_background(&mut self, now: Millis) {
        let background = self.gating.gate.as_ref().is_some_and(|gate| gate.pace.background);
        self.gating.background_since = if background { now } else { 0 };
    }
}
