//! The API levels that the controller and agents use to detect version skew.

/// The API level of agents that do not report one. It supports only workload images.
pub const FIRST_API_LEVEL: i32 = 1;

/// The API level that adds individual fields of existing objects.
pub const FIELDS_API_LEVEL: i32 = 3;

/// The API level that adds `workload.location: Hub`, where each member is represented by an object on the hub. Only the
/// agent that runs on the hub needs this level.
pub const HUB_API_LEVEL: i32 = 4;

/// The API level that adds `manifests`, `artifact` and `substitute`.
pub const PACKAGES_API_LEVEL: i32 = 5;

/// The API level that adds `job` and `web` metrics.
pub const CHECKS_API_LEVEL: i32 = 6;

/// The API level that adds the change log to reports.
pub const CHANGE_LOG_API_LEVEL: i32 = 7;

/// The API level that adds `variants`.
pub const VARIANTS_API_LEVEL: i32 = 8;

/// The API level that adds the query for the images of a workload.
pub const IMAGES_API_LEVEL: i32 = 9;

/// The API level of agents in this release. It increases with each feature that a rollout can require of an agent. An
/// agent never receives an assignment above its level.
pub const AGENT_API_LEVEL: i32 = IMAGES_API_LEVEL;
