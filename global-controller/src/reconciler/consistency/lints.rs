//! Runs the invariant checks of `rollout_core` ([`lint`]) on the stored state and the next decision of every rollout.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rollout_core::{DesiredState, Inputs, MemberInfo, MemberMap, RolloutState, decide, lint, lint_decision};

use super::Violation;
use crate::cache::{Caches, Snapshot};

/// Lints every rollout in the hub cache or the store. Returns the number of rollouts and their violations.
pub(super) fn lint_all(caches: &Caches) -> (usize, BTreeSet<Violation>) {
    let members = caches.member_facts();
    let uids = caches.rollout_uids();
    let readable = uids.iter().filter(|uid| caches.unreadable_hold(uid).is_none());
    let violations = readable.flat_map(|uid| lint_rollout(caches, uid, &members)).collect();
    (uids.len(), violations)
}

fn lint_rollout(caches: &Caches, uid: &str, members: &MemberMap<MemberInfo>) -> Vec<Violation> {
    let result = catch_unwind(AssertUnwindSafe(|| {
        let Snapshot { state, mut inputs, .. } = caches.snapshot(uid, members);
        inputs.desired = with_stored_deletion(&state, inputs.desired);
        let subject = format!("rollout {} ({uid})", state.header.name);
        lint_state_and_decision(&state, &inputs)
            .into_iter()
            .map(|message| Violation::new(subject.clone(), message))
            .collect()
    }));
    result.unwrap_or_else(|_| vec![Violation::new(format!("rollout ({uid})"), "computing the next decision panics")])
}

fn lint_state_and_decision(state: &RolloutState, inputs: &Inputs) -> Vec<String> {
    let mut messages = lint(state, inputs);
    let decision = decide(state, inputs);
    let mut new_messages = lint_decision(state, &decision, inputs);
    // A violation that the stored state already has is not reported again for the next decision.
    new_messages.retain(|message| !messages.contains(message));
    messages.extend(
        new_messages.into_iter().map(|message| format!("the next decision would cause a violation: {message}")),
    );
    messages
}

/// Returns the desired state, corrected for a stale hub cache.
///
/// Deletion is irreversible. If the stored state records a deletion that the hub cache does not show yet, which can
/// happen on a follower, the cache is stale.
fn with_stored_deletion(state: &RolloutState, desired: DesiredState) -> DesiredState {
    if state.header.deleting { DesiredState::Deleted { generation: desired.generation() } } else { desired }
}
