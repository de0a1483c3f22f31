//! Errors that block a member's agent, as reported to the hub.

use serde::{Deserialize, Serialize};

/// The `MemberCluster` condition that exists while an error keeps the member from taking part in rollouts.
pub const BLOCKED_CONDITION: &str = "Blocked";
/// The maximum length of a problem's message, in characters. An RBAC error has about 250.
pub const MAX_PROBLEM_MESSAGE_CHARS: usize = 600;

/// The body of `POST /v1/problems`, and of `POST /v1/enroll-problem` for an agent without a valid certificate. Neither
/// request counts as a heartbeat.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProblemReport {
    /// The name of the member.
    pub member: String,
    /// The most fundamental of the current problems, or `None` if the agent has none.
    pub problem: Option<AgentProblem>,
    /// Whether the sender lacks the member's Lease. Such a report is ignored while the member is reachable.
    #[serde(default)]
    pub standby: bool,
    /// The enrollment token, which takes the place of a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// An error that blocks all rollouts on a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentProblem {
    /// The step that fails.
    pub reason: ProblemReason,
    /// The error, in at most [`MAX_PROBLEM_MESSAGE_CHARS`] characters.
    pub message: String,
}

impl AgentProblem {
    /// Returns a problem whose message is one line of bounded length.
    pub fn new(reason: ProblemReason, message: &str) -> Self {
        let message = crate::truncate_middle(message, MAX_PROBLEM_MESSAGE_CHARS).replace(char::is_control, " ");
        Self { reason, message }
    }
}

/// The step of an agent that fails. An earlier variant is more fundamental, and often the cause of later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ProblemReason {
    /// Reading or writing the Lease, which also shows that the API server is unavailable.
    LeaseFailed,
    /// Obtaining a certificate that the hub accepts.
    EnrollmentFailed,
    /// Asking the controller whether the agent may act. Only a remote agent can report this, through the hub's API
    /// server.
    ControllerUnreachable,
    /// Reading the cluster ID, or deleting the assignments of an earlier binding.
    BindingFailed,
    /// Acquiring a Lease that another agent holds.
    LeaseHeld,
    /// Listing or watching the `RolloutAssignment`s.
    AssignmentWatchFailed,
    /// Storing an assignment or its fence.
    AssignmentNotStored,
    /// Reading an assignment before acting on it.
    AssignmentReadFailed,
    /// Writing the status of an assignment, or deleting it.
    AssignmentUpdateFailed,
    /// Decoding a record in the member, which is damaged or has a newer format.
    RecordUnreadable,
    /// Uploading the assignments after a store loss.
    UploadFailed,
    /// Reading the version and the nodes for the first registration.
    RegistrationFailed,
    /// A step that only a newer release knows.
    #[serde(other)]
    AgentError,
}
