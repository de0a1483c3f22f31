//! Detects data loss in the store by comparing it with rollout statuses on the hub. A status is only computed from
//! committed records, so it is never ahead of an intact store.

use crds::ClusterScopeRolloutStatus;
use rollout_core::Header;

/// The part of a rollout that is missing from the store. Deciding on the remainder would mistake the members' current
/// state for their previous state, and publishing it would overwrite the status on the hub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreLoss {
    /// The whole rollout, although its status shows a run.
    Everything,
    /// The rollout's latest runs.
    LatestRuns,
    /// The end of the rollout's latest run.
    LatestEnd,
}

impl StoreLoss {
    /// Compares the status on the hub with the rollout's header record in the store, which is `None` if nothing is
    /// stored.
    pub fn detect(status: &ClusterScopeRolloutStatus, header: Option<&Header>) -> Option<Self> {
        match header {
            None => (status.run > 0).then_some(Self::Everything),
            Some(header) if status.run > header.runs_started.get() => Some(Self::LatestRuns),
            // `settled_run` is the last run that ended without being superseded. Cap it at the status's own run, because
            // recovery only adopts that run and a higher value would report the same loss forever.
            Some(header) => (status.settled_run.min(status.run) > header.settled_run.get()).then_some(Self::LatestEnd),
        }
    }

    /// Returns a description for users.
    pub fn message(self) -> &'static str {
        match self {
            Self::Everything => "it shows a run that is missing from the store",
            Self::LatestRuns => "it shows a later run than the store",
            Self::LatestEnd => "it shows the end of a run that is still active in the store",
        }
    }
}

#[cfg(test)]
mod tests {
    use rollout_core::{RolloutState, RunNumber};

    use super::*;

    fn status(run: i64, settled_run: i64) -> ClusterScopeRolloutStatus {
        ClusterScopeRolloutStatus { run, settled_run, ..ClusterScopeRolloutStatus::default() }
    }

    fn header(runs_started: i64, settled_run: i64) -> Header {
        Header {
            runs_started: RunNumber::new(runs_started),
            settled_run: RunNumber::new(settled_run),
            ..RolloutState::new(&"r".into(), "u").header
        }
    }

    #[test]
    fn rule_41_status_ahead_of_store_is_a_loss() {
        assert_eq!(StoreLoss::detect(&status(1, 0), None), Some(StoreLoss::Everything));
        assert_eq!(StoreLoss::detect(&status(3, 1), Some(&header(2, 1))), Some(StoreLoss::LatestRuns));
        assert_eq!(StoreLoss::detect(&status(1, 0), Some(&header(0, 0))), Some(StoreLoss::LatestRuns));
        assert_eq!(StoreLoss::detect(&status(2, 2), Some(&header(2, 1))), Some(StoreLoss::LatestEnd));
    }

    #[test]
    fn status_equal_to_or_behind_store_is_not_a_loss() {
        assert_eq!(StoreLoss::detect(&status(0, 0), None), None);
        assert_eq!(StoreLoss::detect(&status(0, 0), Some(&header(0, 0))), None);
        assert_eq!(StoreLoss::detect(&status(3, 3), Some(&header(3, 3))), None);
        assert_eq!(StoreLoss::detect(&status(2, 1), Some(&header(3, 2))), None);
        assert_eq!(StoreLoss::detect(&status(2, 9), Some(&header(2, 2))), None);
    }
}
