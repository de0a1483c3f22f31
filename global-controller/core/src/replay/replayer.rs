//! Takes recorded decisions again, one after the other.

use super::{RecordedInputs, RecordingGap, differences, digest};
use crate::{Command, Decision, Inputs, RolloutState, decide};

/// Takes the recorded decisions of one rollout again, in their order.
#[derive(Clone, Debug, Default)]
pub struct Replayer {
    /// The decision before, as it left things; none: there is nothing to build on.
    before: Option<Before>,
}

#[derive(Clone, Debug)]
struct Before {
    state: RolloutState,
    inputs: Inputs,
    commands: Vec<Command>,
}

/// The outcome of taking a recorded decision again.
#[derive(Debug)]
pub enum ReplayOutcome {
    /// The decision was taken again.
    Decided {
        /// The decision.
        decision: Box<Decision>,
        /// The hash of the decision, see [`digest`].
        digest: String,
        /// The differences between the state that was recorded with the decision and the outcome of the decision
        /// before, in words; only a base has any.
        drift: Vec<String>,
    },
    /// The inputs of the decision were not recorded.
    Unrecorded(RecordingGap),
    /// The inputs were recorded as differences from a decision that is not there.
    Baseless,
}

impl Replayer {
    /// Takes the next decision again. After a gap in the records call [`Self::forget`] first.
    pub fn next(&mut self, recorded: &RecordedInputs) -> ReplayOutcome {
        let before = self.before.take();
        let (state, inputs, drift) = match (recorded, before) {
            (RecordedInputs::NotReplayable { why }, _) => return ReplayOutcome::Unrecorded(*why),
            (RecordedInputs::Base { state, inputs }, before) => {
                let drift = before.map(|before| drift(state, &before.state)).unwrap_or_default();
                ((**state).clone(), (**inputs).clone(), drift)
            }
            (RecordedInputs::Difference { .. }, None) => return ReplayOutcome::Baseless,
            (RecordedInputs::Difference { inputs: diff }, Some(Before { state, mut inputs, commands })) => {
                inputs.follow(&state.header.name, &commands, diff.fence);
                inputs.apply(diff);
                (state, inputs, Vec::new())
            }
        };
        let decision = decide(&state, &inputs);
        let digest = digest(&state, &decision);
        self.before = Some(Before { state: decision.state.clone(), inputs, commands: decision.commands.clone() });
        ReplayOutcome::Decided { decision: Box::new(decision), digest, drift }
    }

    /// Forgets the decision before: what follows builds on something else.
    pub fn forget(&mut self) {
        self.before = None;
    }
}

fn drift(recorded: &RolloutState, carried: &RolloutState) -> Vec<String> {
    if recorded == carried {
        return Vec::new();
    }
    differences(&json(recorded), &json(carried))
}

fn json(state: &RolloutState) -> serde_json::Value {
    // Structs, lists and maps with string keys always encode.
    serde_json::to_value(state).unwrap_or_default()
}
