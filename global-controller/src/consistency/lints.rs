//! The linter of core over every rollout: over what is stored, and over what would be decided next.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rollout_core::{DesiredState, Inputs, Map, MemberFacts, RolloutState, decide, lint, lint_assignments};

use super::Fault;
use crate::pictures::Look;
use crate::pictures::Pictures;

/// The number of rollouts, of hub and store, and the faults in them.
pub(super) fn all(pictures: &Pictures) -> (usize, BTreeSet<Fault>) {
    let members = pictures.member_facts();
    let uids = pictures.rollouts();
    let faults = uids.iter().flat_map(|uid| of_rollout(pictures, uid, &members)).collect();
    (uids.len(), faults)
}

fn of_rollout(pictures: &Pictures, uid: &str, members: &Map<MemberFacts>) -> Vec<Fault> {
    let linted = catch_unwind(AssertUnwindSafe(|| {
        let Look { state, mut inputs, .. } = pictures.look(uid, members);
        inputs.desired = as_new_as_the_state(&state, inputs.desired);
        let subject = format!("rollout {} ({uid})", state.header.name);
        broken(&state, &inputs).into_iter().map(|broken| Fault::new(subject.clone(), broken)).collect()
    }));
    linted.unwrap_or_else(|_| vec![Fault::new(format!("rollout ({uid})"), "deciding about it panics")])
}

fn broken(state: &RolloutState, inputs: &Inputs) -> Vec<String> {
    let mut broken = lint(state, inputs);
    let decision = decide(state, inputs);
    let mut next = lint(&decision.state, inputs);
    next.extend(lint_assignments(&decision, inputs));
    // What is broken already is said once.
    next.retain(|sentence| !broken.contains(sentence));
    broken.extend(next.into_iter().map(|sentence| format!("the next decision would break this: {sentence}")));
    broken
}

/// The hub's request for the rollout, as new as the state. A deletion can't be taken back: where the state knows of one
/// that the hub's picture doesn't show yet, the picture, of a replica that doesn't lead, is the older of the two.
fn as_new_as_the_state(state: &RolloutState, desired: DesiredState) -> DesiredState {
    if state.header.deleting { DesiredState::Deleted { generation: desired.generation() } } else { desired }
}
