//! The output of a decision: the next state, the commands that produce it, and Events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{Fence, Reason, RolloutAssignmentSpec};
use serde::Serialize;

use crate::common::{MemberName, RunNumber, Timestamp};
use crate::model::{Claim, ClaimTable, Inputs, Rejections, RetainedState, RolloutState, Target};

/// An [`Inputs::batch_size`] whose decisions fit in one transaction of any store backend.
pub const MIN_BATCH_SIZE: usize = 30;

/// The next state and the commands that produce it.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The next state. It must be committed in one transaction with the assignments in `commands`.
    pub state: RolloutState,
    /// The commands, in order.
    pub commands: Vec<Command>,
    /// The members whose records were changed or removed.
    pub changed_members: BTreeSet<MemberName>,
    /// Whether work remains, usually because more changes are needed than fit in one transaction. If so, decide again
    /// as soon as this decision is committed.
    pub has_more: bool,
    /// The time at which to decide again if no input changes before then.
    pub wake_at: Option<Timestamp>,
}

/// A side effect of a decision. All commands are idempotent.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase", tag = "command")]
pub enum Command {
    /// Writes an assignment.
    Assign {
        /// The member.
        member: MemberName,
        /// The assignment. Its assignment fence (`spec.fence`) is zero, and the controller fills it in from the commit.
        spec: Box<RolloutAssignmentSpec>,
    },
    /// Deletes a member's assignment and record from the store, after the member acknowledged the withdrawal or its
    /// `MemberCluster` was deleted.
    Forget {
        /// The member.
        member: MemberName,
    },
    /// Writes a claim on unclaimed objects.
    Claim {
        /// The members.
        members: Vec<MemberName>,
        /// The objects in each of these members.
        targets: Vec<Target>,
        /// The claim to write.
        claim: Claim,
    },
    /// Deletes claims that this rollout holds.
    Release {
        /// The members.
        members: Vec<MemberName>,
        /// The objects in each of these members.
        targets: Vec<Target>,
    },
    /// Writes or deletes the previous state that a deleted rollout left for a member.
    SetRetained {
        /// The UID of the deleted rollout.
        uid: String,
        /// The member.
        member: MemberName,
        /// The state to write, or `None` to delete it.
        state: Option<Box<RetainedState>>,
    },
    /// Writes or deletes the rejections that a deleted rollout left.
    SetRejections {
        /// The UID of the deleted rollout.
        uid: String,
        /// The rejections to write, or `None` to delete them.
        rejections: Option<Arc<Rejections>>,
    },
    /// Deletes the assignment that a member uploaded for this rollout, because it has been adopted.
    DeleteUpload {
        /// The member.
        member: MemberName,
    },
    /// Records that an operator accepted the restored hub.
    AcceptHub,
    /// Emits an Event.
    EmitEvent {
        /// The Event to emit.
        event: Event,
    },
    /// Removes the rollout's finalizer. `header.finalizer_released` records the same fact and survives a crash.
    ReleaseFinalizer,
}

impl Command {
    /// Returns whether the command takes or releases a claim.
    pub fn changes_claim(&self) -> bool {
        matches!(self, Self::Claim { .. } | Self::Release { .. })
    }
}

impl ClaimTable {
    /// Returns the claims after `commands` are committed.
    #[must_use]
    pub fn after(&self, commands: &[Command]) -> Self {
        let mut table = self.clone();
        for command in commands {
            match command {
                Command::Claim { members, targets, claim } => table.claim(members, targets, claim),
                Command::Release { members, targets } => table.release(members, targets),
                _ => {}
            }
        }
        table
    }
}

/// A notable occurrence. It becomes a Kubernetes Event and a line in the decision log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    /// The type of the Event.
    pub kind: EventKind,
    /// The machine-readable reason.
    pub reason: Reason,
    /// The human-readable message, at most 1024 characters.
    pub message: String,
    /// The number of the run that the Event is about. `None` stands for the latest run, or the rollout as a whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<RunNumber>,
    /// The failed pods of the members that roll back, by member. Only the history has them, because they can hold logs.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub evidence: BTreeMap<String, crds::PodEvidence>,
}

/// The type of an Event, which indicates whether it needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum EventKind {
    /// The Event is informational.
    Normal,
    /// The Event needs attention.
    Warning,
}

impl Inputs {
    /// Applies the input changes that result from committing `commands`. New assignments get `fence` as their
    /// assignment fence.
    pub fn apply_commands(&mut self, commands: &[Command], fence: Fence) {
        for command in commands {
            match command {
                Command::Assign { member, spec } => {
                    self.assignments.insert(member.clone(), RolloutAssignmentSpec { fence, ..(**spec).clone() });
                }
                Command::Forget { member } => {
                    self.assignments.remove(member);
                    self.reports.remove(member);
                }
                Command::Claim { members, targets, claim } => self.claims.held.claim(members, targets, claim),
                Command::Release { members, targets } => self.claims.held.release(members, targets),
                Command::SetRetained { uid, member, state } => {
                    self.claims.retained.set(uid, member, state.as_deref().cloned());
                }
                Command::SetRejections { uid, rejections } => self.claims.rejections.set(uid, rejections.clone()),
                Command::DeleteUpload { member } => {
                    if let Some(recovery) = &mut self.recovery {
                        Arc::make_mut(recovery).assignments.remove(member);
                    }
                }
                Command::EmitEvent { .. } | Command::AcceptHub | Command::ReleaseFinalizer => {}
            }
        }
    }
}
