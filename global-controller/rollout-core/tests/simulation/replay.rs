//! Verifies that every committed decision is reproducible.
//!
//! Each decision is recorded as the driver records it, round-tripped through JSON and replayed. It is also repeated by
//! an incremental decider that carries state over from the previous decision.

use crds::Fence;
use rollout_core::replay::{RecordedInputs, ReplayOutcome, Replayer, differences, digest};
use rollout_core::{Decider, Decision, Impact, Inputs, RolloutState, decide, is_recovering, member_impact, summarize};

use super::Simulation;

/// Number of decisions between base records. Small, so that a scenario has several.
const BASE_INTERVAL: u32 = 7;

/// State that the replay checks carry from one decision to the next.
#[derive(Clone, Debug, Default)]
pub struct ReplayChecker {
    /// The state after the latest decision. Recording restarts if a test modifies the state directly.
    last_state: Option<RolloutState>,
    before: Option<PreviousRecord>,
    replayer: Replayer,
    /// The incremental decider, with its last inputs and resulting state.
    decider: Option<(Decider, Inputs, RolloutState)>,
}

#[derive(Clone, Debug)]
struct PreviousRecord {
    inputs: Inputs,
    fence: Fence,
    since_base: u32,
}

impl Simulation {
    /// Checks that the incremental decider reaches the same decision, even one that changes nothing.
    pub fn check_decider(&mut self, decision: &Decision) {
        let inputs = self.inputs();
        let mut decider = match self.replays.decider.take() {
            Some((decider, before, last_state)) if last_state == self.state => {
                self.check_impact(&before, &inputs);
                decider
            }
            _ => Decider::default(),
        };
        let incremental = decider.decide(&self.state, &inputs);
        if incremental != *decision {
            // A test may commit a decision that was made on an earlier snapshot.
            let full = decide(&self.state, &inputs);
            assert!(
                incremental == full,
                "the incremental decision differs: {:#?}",
                differences(&json(&full), &json(&incremental))
            );
        }
        self.replays.decider = Some((decider, inputs, incremental.state));
    }

    /// Checks that undoing the member changes that have no impact changes neither the decision nor the status.
    fn check_impact(&self, before: &Inputs, inputs: &Inputs) {
        let mut undone = inputs.clone();
        for (name, old, new) in inputs.members.changes_since(&before.members) {
            if member_impact(&self.state, &inputs.desired, &inputs.hub.policies, name, old, new) == Impact::None {
                undone.members.remove(name);
                undone.members.extend(old.map(|old| (name.clone(), old.clone())));
            }
        }
        if undone.members != inputs.members && !is_recovering(&self.state, inputs) {
            assert_eq!(decide(&self.state, &undone), decide(&self.state, inputs), "an ignored change has an impact");
            assert_eq!(
                summarize(&self.state, &undone),
                summarize(&self.state, inputs),
                "an ignored change has an impact"
            );
        }
    }

    /// Returns true if the next decision on new reports would be incremental.
    pub fn decider_is_incremental(&self) -> bool {
        self.replays.decider.as_ref().is_some_and(|(decider, ..)| decider.is_incremental())
    }

    /// Checks that the decision can be replayed from its record. Call this before committing the decision under
    /// `fence`.
    pub fn check_replay(&mut self, decision: &Decision, fence: Fence) {
        if decision.state.header.decisions == self.state.header.decisions {
            return;
        }
        if self.replays.last_state.as_ref().is_some_and(|last_state| *last_state != self.state) {
            self.replays = ReplayChecker::default();
        }
        // A test may commit a decision that was made on an earlier snapshot.
        if decide(&self.state, &self.inputs()) != *decision {
            self.replays = ReplayChecker::default();
            return;
        }
        let recorded = self.record();
        let text = serde_json::to_string(&recorded).expect("the record serializes");
        let recorded = serde_json::from_str(&text).expect("the record deserializes");
        match self.replays.replayer.next(&recorded) {
            ReplayOutcome::Decided { decision: replayed, digest: found, drift } => {
                assert_eq!(drift, [""; 0], "the state differs from the result of the previous decision");
                assert_eq!(*replayed, *decision, "the replayed decision differs");
                assert_eq!(found, digest(&self.state, decision));
            }
            other => panic!("{other:?}"),
        }
        self.save_record(recorded, decision, fence);
    }

    fn record(&self) -> RecordedInputs {
        let inputs = self.inputs().relevant_to(&self.state);
        match self.replays.before.as_ref().filter(|before| before.since_base < BASE_INTERVAL) {
            Some(before) => {
                RecordedInputs::Difference { inputs: Box::new(before.inputs.diff_to(&inputs, before.fence)) }
            }
            None => RecordedInputs::Base { state: Box::new(self.state.clone()), inputs: Box::new(inputs) },
        }
    }

    fn save_record(&mut self, recorded: RecordedInputs, decision: &Decision, fence: Fence) {
        let before = self.replays.before.take();
        let (mut inputs, since_base) = match recorded {
            RecordedInputs::Base { inputs, .. } => (*inputs, 0),
            RecordedInputs::Difference { inputs: diff } => {
                let mut before = before.expect("a difference follows an earlier record");
                before.inputs.apply_diff(&diff);
                (before.inputs, before.since_base + 1)
            }
            RecordedInputs::NotReplayable { reason } => panic!("{reason:?}"),
        };
        self.replays.last_state = Some(decision.state.clone());
        inputs.apply_commands(&decision.commands, fence);
        self.replays.before = Some(PreviousRecord { inputs, fence, since_base });
    }
}

fn json(decision: &Decision) -> serde_json::Value {
    let Decision { state, commands, changed_members, has_more: more, wake_at } = decision;
    serde_json::json!({"state": state, "commands": commands, "changed": changed_members, "more": more, "wake": wake_at})
}
