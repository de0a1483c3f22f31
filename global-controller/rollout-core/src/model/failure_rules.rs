//! The failure limits of a rollout or a shared strategy.

use crds::{ClusterRetry, IntOrPercent, RollbackMode};
use serde::{Deserialize, Serialize};

use crate::common::TimeDelta;

/// What counts as a failure, how many failures are tolerated, and how they are handled.
///
/// A run stores the last seen rules, so that a rollback can continue while the object is invalid or being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailureRules {
    /// The seconds that a member's update or rollback may go without progress. From 1 to 86400.
    pub progress_deadline_seconds: i64,
    /// The seconds after which a member that was healthy fails, unless it is only disrupted. From 1 to 86400.
    #[serde(default = "default_grace_period")]
    pub unhealthy_grace_period_seconds: i64,
    /// The seconds for which a member must be continuously healthy to count as healthy. Less than the deadline.
    #[serde(default)]
    pub min_ready_seconds: i64,
    /// The number of members that may be unreachable without putting the run on hold.
    #[serde(default = "zero_members")]
    pub max_unreachable: IntOrPercent,
    /// Whether failed members are rolled back automatically or manually.
    pub mode: RollbackMode,
    /// Whether a member whose success rate has failed is updated again (rule 92).
    #[serde(default)]
    pub retry: ClusterRetry,
    /// The maximum number of members rolling back at once.
    pub rollback_concurrency: IntOrPercent,
}

/// The rules for a spec that sets none of these fields.
impl Default for FailureRules {
    fn default() -> Self {
        Self {
            progress_deadline_seconds: 600,
            unhealthy_grace_period_seconds: default_grace_period(),
            min_ready_seconds: 5,
            max_unreachable: zero_members(),
            mode: RollbackMode::Automatic,
            retry: ClusterRetry::Once,
            rollback_concurrency: IntOrPercent::Percent(100),
        }
    }
}

fn default_grace_period() -> i64 {
    60
}

/// Returns a limit of zero members.
fn zero_members() -> IntOrPercent {
    IntOrPercent::Count(0)
}

impl FailureRules {
    /// Returns these limits of a strategy with the `spec.rollback` of `other`.
    pub(crate) fn with_rollback_of(self, other: Self) -> Self {
        Self { mode: other.mode, retry: other.retry, rollback_concurrency: other.rollback_concurrency, ..self }
    }

    /// Returns the progress deadline.
    pub(crate) fn progress_deadline(&self) -> TimeDelta {
        TimeDelta::from_secs(self.progress_deadline_seconds)
    }

    /// Returns how long a member must be healthy to count as healthy.
    pub(crate) fn min_ready(&self) -> TimeDelta {
        TimeDelta::from_secs(self.min_ready_seconds)
    }
}
