//! Replays recorded decisions in sequence.

use super::{RecordedInputs, RecordingGap, differences, digest};
use crate::{Command, Decision, Inputs, RolloutState, decide};

/// Replays the recorded decisions of one rollout in order.
#[derive(Clone, Debug, Default)]
pub struct Replayer {
    /// The result of the previous decision, or `None` if there is no base to build on.
    before: Option<PreviousDecision>,
}

#[derive(Clone, Debug)]
struct PreviousDecision {
    state: RolloutState,
    inputs: Inputs,
    commands: Vec<Command>,
}

/// The outcome of replaying a recorded decision.
#[derive(Debug)]
pub enum ReplayOutcome {
    /// The decision was replayed.
    Decided {
        /// The decision.
        decision: Box<Decision>,
        /// The hash of the decision. See [`digest`].
        digest: String,
        /// The differences between the recorded state and the result of the previous decision. Only a base record can
        /// have any.
        drift: Vec<String>,
    },
    /// The inputs of the decision were not recorded.
    Unrecorded(RecordingGap),
    /// The inputs were recorded as a diff against a decision that is not available.
    MissingBase,
}

impl Replayer {
    /// Replays the next decision. After a gap in the records, call [`Self::reset`] first.
    pub fn next(&mut self, recorded: &RecordedInputs) -> ReplayOutcome {
        let before = self.before.take();
        let (state, inputs, drift) = match (recorded, before) {
            (RecordedInputs::NotReplayable { reason }, _) => return ReplayOutcome::Unrecorded(*reason),
            (RecordedInputs::Base { state, inputs }, before) => {
                let drift = before.map(|before| state_differences(state, &before.state)).unwrap_or_default();
                ((**state).clone(), (**inputs).clone(), drift)
            }
            (RecordedInputs::Difference { .. }, None) => return ReplayOutcome::MissingBase,
            (RecordedInputs::Difference { inputs: diff }, Some(PreviousDecision { state, mut inputs, commands })) => {
                inputs.apply_commands(&commands, diff.fence);
                inputs.apply_diff(diff);
                (state, inputs, Vec::new())
            }
        };
        let decision = decide(&state, &inputs);
        let digest = digest(&state, &decision);
        self.before =
            Some(PreviousDecision { state: decision.state.clone(), inputs, commands: decision.commands.clone() });
        ReplayOutcome::Decided { decision: Box::new(decision), digest, drift }
    }

    /// Discards the previous decision, because the following records do not build on it.
    pub fn reset(&mut self) {
        self.before = None;
    }
}

fn state_differences(recorded: &RolloutState, replayed: &RolloutState) -> Vec<String> {
    if recorded == replayed {
        return Vec::new();
    }
    differences(&to_json(recorded), &to_json(replayed))
}

fn to_json(state: &RolloutState) -> serde_json::Value {
    // Structs, lists and maps with string keys always serialize.
    serde_json::to_value(state).unwrap_or_default()
}
