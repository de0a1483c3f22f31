//! Messages between agents, replicas and the leader that are not Kubernetes objects.
//!
//! Messages are batched, so that a follower can forward items from many agents in one request. An agent may only send
//! items for its own member, which the receiver verifies against the client certificate.

use serde::{Deserialize, Serialize};

use crate::{Fence, MemberQuery, OnBehalfOf, RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus};

/// An agent's report on one rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The reporting member.
    pub member: String,
    /// The rollout's metadata.name on the hub.
    pub rollout: String,
    /// The rollout's metadata.uid on the hub.
    pub rollout_uid: String,
    /// The run number of the assignment.
    pub run: i64,
    /// The member that the object represents, if the object is on the hub. Copied from the assignment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_behalf_of: Option<OnBehalfOf>,
    /// The observed status. Its fence identifies the assignment.
    pub status: RolloutAssignmentStatus,
}

impl Report {
    /// Creates a report of `status` for an assignment.
    pub fn new(assignment: &RolloutAssignmentSpec, status: RolloutAssignmentStatus) -> Self {
        let RolloutAssignmentSpec { member, rollout, on_behalf_of, .. } = assignment;
        Self {
            member: member.clone(),
            rollout: rollout.name.clone(),
            rollout_uid: rollout.uid.clone(),
            run: rollout.run,
            on_behalf_of: on_behalf_of.as_deref().cloned(),
            status: RolloutAssignmentStatus { workload_records: None, ..status },
        }
    }
}

/// The body of `POST /v1/reports`. The response is 204 once the reports are committed to the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Reports {
    /// The reports. At most 256.
    pub reports: Vec<Report>,
}

/// The body of `POST /v1/uploads`: a member's existing assignments, used to recover a store that was lost or rewound.
/// The response is 204 once they are committed to the store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Upload {
    /// The uploading member.
    pub member: String,
    /// The highest fence that the member has ever seen, including those of withdrawn assignments.
    pub highest_fence: Fence,
    /// The member's local assignments, each with its status. At most 8 per request.
    pub assignments: Vec<RolloutAssignment>,
    /// Whether this is the last part of the upload, so that all of the member's assignments have been sent.
    pub complete: bool,
}

/// Information about an agent and its member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AgentInfo {
    /// The version of the agent.
    pub agent_version: String,
    /// The version of the member's API server, for example "v1.37.2".
    pub kubernetes_version: String,
    /// The number of nodes in the member.
    pub nodes: i32,
    /// The number of ready nodes.
    pub ready_nodes: i32,
    /// The [`crate::AGENT_API_LEVEL`] of the agent's release.
    pub api_level: i32,
    /// Whether the agent has a local Prometheus to query (`--prometheus-url`).
    pub has_prometheus: bool,
    /// The agent's client certificate. Unset for a remote agent, whose certificate belongs to no member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<crate::CertificateValidity>,
    /// The namespaces of the preset `namespaces` that enforce neither the Pod Security level `baseline` nor `restricted`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub privileged_namespaces: Vec<String>,
}

/// The body of `POST /v1/register`, which an agent sends at startup and whenever its information changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RegisterRequest {
    /// The agent's member.
    pub member: String,
    /// Information about the agent and its member.
    pub info: AgentInfo,
}

/// A member's heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Heartbeat {
    /// The member that sent the heartbeat.
    pub member: String,
    /// The time since the sender received the heartbeat, in milliseconds. It is 0 from the agent itself, and larger
    /// from a forwarding replica.
    #[serde(default)]
    pub age_millis: u64,
}

/// The body of `POST /v1/heartbeats`, sent by followers and by agents without a working stream. The response is 204.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Heartbeats {
    /// The heartbeats. At most 10,000.
    pub heartbeats: Vec<Heartbeat>,
}

/// One line of the response to `POST /v1/assignments`, which is a long-lived stream of JSON lines. The request body stays
/// open too, and carries one newline per heartbeat.
///
/// An agent skips an event that it does not know. It can still answer a query that has an `id`, and reject an assignment
/// that has `member`, `rollout` and `fence`, so every release must keep those fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "type", content = "assignment")]
#[allow(clippy::large_enum_variant)] // Only one event exists at a time.
pub enum AssignmentEvent {
    /// The member's current assignment for one rollout. All current assignments are sent when the stream opens.
    Assign(RolloutAssignment),
    /// All current assignments have been sent, and later events are updates. Repeated after every second heartbeat.
    Synced,
    /// A heartbeat on this stream was recorded.
    Ack,
    /// The hub's records show the agent's cluster ID and no blocking error, so the agent need not repeat `POST /v1/bind`
    /// and `POST /v1/problems`. Sent after every second heartbeat while that is true.
    Confirmed,
    /// The store has no record of this member's earlier assignments, so the agent must upload them (`POST
    /// /v1/uploads`). Repeated until the upload arrives.
    Upload,
    /// The agent must query its local Prometheus and send the results (`POST /v1/samples`).
    Query(MemberQuery),
}

/// The response of `GET /api/v1/leader`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// The configured ID of the leader, for example "controller-1". Null if there is no leader.
    pub id: Option<String>,
    /// The leader's term, or 0 if there is no leader.
    pub term: u64,
}

impl Report {
    /// Converts a report from the hub's own agent to its stored form, which is keyed by the member that the object
    /// represents. Other reports are returned unchanged.
    #[must_use]
    pub fn from_hub(mut self) -> Self {
        if let Some(on_behalf_of) = &self.on_behalf_of {
            self.member = on_behalf_of.member.clone();
            self.rollout = on_behalf_of.rollout.clone();
        }
        self
    }
}
