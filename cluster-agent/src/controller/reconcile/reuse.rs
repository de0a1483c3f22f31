//! Decides what a pass takes from the previous one (ADR 25). No I/O.

use crds::{Intent, RolloutAssignment};
use serde::{Deserialize, Serialize};

use crate::cluster::assignment::Assignment;
use crate::cluster::response_cache::Reuse;

/// The version of an assignment that a pass has read with a quorum read, or has written.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AssignmentVersion {
    uid: Option<String>,
    generation: Option<i64>,
    sequence: Option<i64>,
}

impl AssignmentVersion {
    pub fn of(assignment: &RolloutAssignment) -> Self {
        Self {
            uid: assignment.metadata.uid.clone(),
            generation: assignment.metadata.generation,
            sequence: assignment.status.as_ref().map(|status| status.sequence),
        }
    }

    /// Returns true if this version has the status of `other`, and the same spec or a later one.
    fn includes(&self, other: &Self) -> bool {
        self.uid == other.uid && self.sequence == other.sequence && self.generation >= other.generation
    }
}

/// Chooses by the assignment in the watch cache, and by the version that a recent pass has `confirmed`.
pub(super) fn choose_reuse(cached: &RolloutAssignment, confirmed: Option<&AssignmentVersion>) -> Reuse {
    // A watch that lags can show a status from before the agent's own last write.
    if !confirmed.is_some_and(|confirmed| AssignmentVersion::of(cached).includes(confirmed)) {
        return Reuse::Nothing;
    }
    let assignment = Assignment::from_object(cached);
    match cached.spec.intent {
        Intent::Withdraw => Reuse::Nothing,
        _ if assignment.reported_outcome().is_some() => Reuse::Reads,
        // The hub assigns an update again once its revision is accepted.
        Intent::Apply if assignment.applied_hash().is_some() => Reuse::Reads,
        Intent::Apply => Reuse::Observation,
        Intent::Observe | Intent::Rollback => Reuse::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use crds::RolloutAssignmentStatus;

    use super::*;
    use crate::cluster::assignment::fixtures::assignment;

    fn with_status(sequence: i64) -> RolloutAssignment {
        let mut object = assignment(5);
        object.status = Some(RolloutAssignmentStatus { fence: object.spec.fence, sequence, ..Default::default() });
        object
    }

    #[test]
    fn rule_15_watch_must_have_shown_the_last_status() {
        let confirmed = AssignmentVersion::of(&with_status(2));
        assert_eq!(choose_reuse(&with_status(2), Some(&confirmed)), Reuse::Reads);
        assert_eq!(choose_reuse(&with_status(1), Some(&confirmed)), Reuse::Nothing);
        assert_eq!(choose_reuse(&with_status(2), None), Reuse::Nothing);
    }

    #[test]
    fn rule_13_new_observation_or_rollback_reads_everything() {
        let confirmed = AssignmentVersion::of(&with_status(2));
        for (intent, expected) in [
            (Intent::Observe, Reuse::Nothing),
            (Intent::Rollback, Reuse::Nothing),
            (Intent::Withdraw, Reuse::Nothing),
            (Intent::Apply, Reuse::Observation),
        ] {
            let mut next = RolloutAssignment { spec: assignment(6).spec, ..with_status(2) };
            next.spec.intent = intent;
            assert_eq!(choose_reuse(&next, Some(&confirmed)), expected, "{intent:?}");
        }
    }
}
