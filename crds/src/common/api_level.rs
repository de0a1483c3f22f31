//! The API levels that the controller and agents use to detect version skew.

/// The API level of the first release. An agent that has not registered yet is assumed to have this one.
pub const FIRST_API_LEVEL: i32 = 1;

/// The API level that added handovers between rollouts, and empty payloads.
pub const HANDOVER_API_LEVEL: i32 = 2;

/// The API level that added redirects and unanswered requests to [`crate::RequestOutcome`].
pub const OUTCOMES_API_LEVEL: i32 = 2;

/// The API level of agents in this release. An agent never receives an assignment above its level.
///
/// Raise it once per release that adds something that published agents cannot read. Return the new level from
/// [`crate::Payload::api_level`] and [`crate::RolloutAssignmentSpec::api_level`] where that feature is used.
pub const AGENT_API_LEVEL: i32 = HANDOVER_API_LEVEL;
