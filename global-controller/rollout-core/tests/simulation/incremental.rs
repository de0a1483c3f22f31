//! Verifies that the incremental decider and the impact of member changes agree with a full decision.

use rollout_core::{Decider, Decision, Impact, Inputs, RolloutState, decide, is_recovering, member_impact, summarize};

use super::Simulation;

/// The incremental decider, with its last inputs and the resulting state.
#[derive(Clone, Debug)]
pub struct LastDecision {
    decider: Decider,
    inputs: Inputs,
    state: RolloutState,
}

impl Simulation {
    /// Checks that the incremental decider reaches the same decision, even one that changes nothing.
    pub fn check_decider(&mut self, decision: &Decision) {
        let inputs = self.inputs();
        let mut decider = match self.last_decision.take() {
            Some(last) if last.state == self.state => {
                self.check_impact(&last.inputs, &inputs);
                last.decider
            }
            _ => Decider::default(),
        };
        let incremental = decider.decide(&self.state, &inputs);
        if incremental != *decision {
            // A test may commit a decision that was made on an earlier snapshot.
            let full = decide(&self.state, &inputs);
            assert!(
                incremental == full,
                "the incremental decision differs: {}; {:?} <> {:?}",
                super::check::first_difference(&full, &incremental),
                self.render(&full.commands),
                self.render(&incremental.commands),
            );
        }
        self.last_decision = Some(LastDecision { decider, inputs, state: incremental.state });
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
        self.last_decision.as_ref().is_some_and(|last| last.decider.is_incremental())
    }
}
