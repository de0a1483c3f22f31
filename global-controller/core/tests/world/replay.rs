//! Every decision that is committed is recorded as the driver records it, read back from JSON, and taken again: from
//! these records, and by one who remembers what the decision before has found out.

use crds::Fence;
use rollout_core::replay::{RecordedInputs, ReplayOutcome, Replayer, differences, digest};
use rollout_core::{Decider, Decision, Inputs, News, RolloutState, decide};

use super::World;

/// Decisions between two bases: few, so that stories have several bases.
const BASE_EVERY: u32 = 7;

/// The memory of `check_replay` from one decision to the next.
#[derive(Clone, Debug, Default)]
pub struct Replays {
    /// The state that the latest decision has left: a test that changes the state itself begins anew.
    left: Option<RolloutState>,
    before: Option<Remembered>,
    replayer: Replayer,
    /// The decider, with the inputs that it has seen last and the state that it has left.
    decider: Option<(Decider, Inputs, RolloutState)>,
}

#[derive(Clone, Debug)]
struct Remembered {
    inputs: Inputs,
    fence: Fence,
    since_base: u32,
}

impl World {
    /// Checks that a decider which remembers comes to the same decision, also to one that changes nothing.
    pub fn check_decider(&mut self, decision: &Decision) {
        let inputs = self.inputs();
        let (mut decider, news) = match self.replays.decider.take() {
            Some((decider, before, left)) if left == self.state => (decider, news(&before, &inputs)),
            _ => (Decider::default(), News::Everything),
        };
        let again = decider.decide(&self.state, &inputs, news.clone());
        if again != *decision {
            // A test may commit what was decided on an earlier look.
            let anew = decide(&self.state, &inputs);
            assert!(
                again == anew,
                "decided on {news:?} alone, it differs: {:#?}",
                differences(&json(&anew), &json(&again))
            );
        }
        self.replays.decider = Some((decider, inputs, again.state));
    }

    /// True if the decider would look only at those who report next.
    pub fn decider_remembers(&self) -> bool {
        self.replays.decider.as_ref().is_some_and(|(decider, ..)| decider.remembers())
    }

    /// Checks that the decision can be replayed from its record. To be called before the decision is committed, under
    /// `fence`.
    pub fn check_replay(&mut self, decision: &Decision, fence: Fence) {
        if decision.state.header.decisions == self.state.header.decisions {
            return;
        }
        if self.replays.left.as_ref().is_some_and(|left| *left != self.state) {
            self.replays = Replays::default();
        }
        // A test may commit what was decided on an earlier look.
        if decide(&self.state, &self.inputs()) != *decision {
            self.replays = Replays::default();
            return;
        }
        let recorded = self.record();
        let text = serde_json::to_string(&recorded).expect("a record is JSON");
        let recorded = serde_json::from_str(&text).expect("a record can be read");
        match self.replays.replayer.next(&recorded) {
            ReplayOutcome::Decided { decision: again, digest: found, drift } => {
                assert_eq!(drift, [""; 0], "the state is not what the decision before has left");
                assert_eq!(*again, *decision, "decided again, it came out different");
                assert_eq!(found, digest(&self.state, decision));
            }
            other => panic!("{other:?}"),
        }
        self.remember(recorded, decision, fence);
    }

    fn record(&self) -> RecordedInputs {
        let inputs = self.inputs().relevant_to(&self.state);
        match self.replays.before.as_ref().filter(|before| before.since_base < BASE_EVERY) {
            Some(before) => RecordedInputs::Difference { inputs: Box::new(before.inputs.until(&inputs, before.fence)) },
            None => RecordedInputs::Base { state: Box::new(self.state.clone()), inputs: Box::new(inputs) },
        }
    }

    fn remember(&mut self, recorded: RecordedInputs, decision: &Decision, fence: Fence) {
        let before = self.replays.before.take();
        let (mut inputs, since_base) = match recorded {
            RecordedInputs::Base { inputs, .. } => (*inputs, 0),
            RecordedInputs::Difference { inputs: diff } => {
                let mut before = before.expect("a difference is from something");
                before.inputs.apply(&diff);
                (before.inputs, before.since_base + 1)
            }
            RecordedInputs::NotReplayable { why } => panic!("{why:?}"),
        };
        self.replays.left = Some(decision.state.clone());
        inputs.follow(&decision.state.header.name, &decision.commands, fence);
        self.replays.before = Some(Remembered { inputs, fence, since_base });
    }
}

fn json(decision: &Decision) -> serde_json::Value {
    let Decision { state, commands, changed_members, more, wake_at } = decision;
    serde_json::json!({"state": state, "commands": commands, "changed": changed_members, "more": more, "wake": wake_at})
}

/// The news as the driver finds it: `before` are the inputs of the decision before, without what it has committed.
fn news(before: &Inputs, now: &Inputs) -> News {
    if !now.brings_only_reports(before) || before.reports.keys().any(|name| !now.reports.contains_key(name)) {
        return News::Everything;
    }
    let new = now.reports.iter().filter(|(name, report)| before.reports.get(*name) != Some(report));
    News::Reports(new.map(|(name, _)| name.clone()).collect())
}
