//! Records the inputs of decisions, so that each can be replayed and checked for an identical result.
//!
//! A decision is a function of the previous state and its [`Inputs`]. The state is the result of the previous decision,
//! so a chain of decisions stores it only once. A record is either a complete [`RecordedInputs::Base`] or an
//! [`InputsDiff`] against the previous decision. The input changes that a decision's own commit causes, such as its
//! assignments and claims, are derived by [`Inputs::apply_commands`] and not recorded. The size of a record is
//! therefore proportional to the changes that triggered the decision.

mod differences;
mod inputs;
mod map_diff;
mod replayer;

use serde::{Deserialize, Serialize};

pub use differences::differences;
pub use inputs::InputsDiff;
pub use map_diff::MapDiff;
pub use replayer::{ReplayOutcome, Replayer};

use crate::{Campaign, Decision, Inputs, MemberRecord, RolloutState};

/// The recorded inputs of a decision.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "kind")]
pub enum RecordedInputs {
    /// A complete record.
    Base {
        /// The state before the decision.
        state: Box<RolloutState>,
        /// The inputs of the decision.
        inputs: Box<Inputs>,
    },
    /// A diff against the previous decision, whose result is the state.
    Difference {
        /// The changes to the inputs.
        inputs: Box<InputsDiff>,
    },
    /// Nothing was recorded. This decision, and those that follow until the next base, cannot be replayed.
    NotReplayable {
        /// The reason nothing was recorded.
        reason: RecordingGap,
    },
}

/// The reason the inputs of a decision were not recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordingGap {
    /// The inputs exceed the maximum record size.
    TooLarge,
}

/// Returns a hash, as 32 hexadecimal digits, of everything that a decision commits: its commands and changed records.
pub fn digest(before: &RolloutState, decision: &Decision) -> String {
    let Decision { state, commands, changed_members, has_more, wake_at } = decision;
    let campaigns = [(&state.latest, &before.latest), (&state.catch_up, &before.catch_up)].map(|(campaign, before)| {
        let Campaign { run, members, wave_end } = campaign.as_ref()?;
        Some((run, wave_end, before.as_ref().is_none_or(|before| before.members != *members).then_some(members)))
    });
    let records: Vec<(&String, Option<&MemberRecord>)> =
        changed_members.iter().map(|name| (name, state.members.get(name))).collect();
    let committed = (&state.header, campaigns, records, commands, has_more, wake_at);
    let history = Some(&state.history).filter(|history| **history != before.history);
    // Structs, lists and maps with string keys always serialize.
    let text = match history {
        Some(history) => serde_json::to_string(&(committed, history)),
        None => serde_json::to_string(&committed),
    };
    crds::short_sha256(&text.unwrap_or_default())
}
