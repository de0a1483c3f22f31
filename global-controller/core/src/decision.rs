//! The outcome of deciding: the next state, the commands that bring it about, and events for people.

use std::collections::BTreeSet;

use crds::RolloutAssignmentSpec;
use serde::Serialize;

use crate::{Claim, Millis, RolloutState, Target};

/// Most members that change in one decision. A store transaction bears 100 operations, and a member takes up to three,
/// beside header, plan, record and history. Claims, which take two each, leave less for members.
pub const MAX_MEMBERS_PER_DECISION: usize = 30;

/// The next state, and the commands that bring it about.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The next state, to be committed, with the assignments of `commands`, in one transaction.
    pub state: RolloutState,
    /// The commands, in their order.
    pub commands: Vec<Command>,
    /// Members whose record differs from that of the state handed in, or is no longer there.
    pub changed_members: BTreeSet<String>,
    /// True if there is more to change than one decision may: decide again as soon as this one is committed.
    pub more: bool,
    /// The time at which to decide again if nothing is observed until then.
    pub wake_at: Option<Millis>,
}

/// An effect. Each can be repeated without harm.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase", tag = "command")]
pub enum Command {
    /// Write this assignment.
    Assign {
        /// The member.
        member: String,
        /// The assignment. The fence in it is zero: the driver fills it in from the commit.
        spec: Box<RolloutAssignmentSpec>,
    },
    /// Delete the member's assignment and record from the store: it was withdrawn and that was
    /// acknowledged, or its `MemberCluster` is gone.
    Forget {
        /// The member.
        member: String,
    },
    /// Write this claim; nobody has one there.
    Claim {
        /// The member.
        member: String,
        /// The object.
        target: Target,
        /// The content of the claim.
        claim: Claim,
    },
    /// Delete this claim of ours.
    Release {
        /// The member.
        member: String,
        /// The object.
        target: Target,
    },
    /// Delete what the member has uploaded of this rollout: it is taken up.
    TakeUp {
        /// The member.
        member: String,
    },
    /// Write down that a person accepts the hub as it is.
    AcceptHub,
    /// Tell people.
    Announce {
        /// The event to be announced.
        event: Event,
    },
    /// Let the object go. `header.finalizer_released` says the same and outlives a crash.
    ReleaseFinalizer,
}

/// Something that people want to know; becomes a Kubernetes Event and a line of the decision log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    /// The kind of the event: does it need attention?
    pub kind: EventKind,
    /// A word for programs.
    pub reason: &'static str,
    /// The message for people, at most 1024 characters.
    pub message: String,
}

/// The kind of an event: does it need attention?
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum EventKind {
    /// An event for information.
    Normal,
    /// An event that needs attention.
    Warning,
}
