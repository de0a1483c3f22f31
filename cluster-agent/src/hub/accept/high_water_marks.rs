//! The high-water marks ("marks") of assignment fences, and the check of incoming fences against them. No I/O.
//!
//! A mark is the highest [`Fence`] seen for one [`Target`]. It outlives its assignment as a tombstone, so that a
//! replayed old assignment is rejected.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Fence, Intent, RolloutAssignmentSpec};
use serde::{Deserialize, Serialize};

use crate::cluster::assignment::Target;

/// The maximum number of marks. The largest mark (names of 253 and 63 characters) takes 480 bytes, so all of them fit
/// into a 1 MiB `ConfigMap`. A typical member has a few dozen workloads under rollout.
pub const MAX_MARKS: usize = 2_000;

/// The highest fence seen for one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HighWaterMark {
    /// The fence.
    pub fence: Fence,
    /// The rollout whose assignment carried the fence.
    pub rollout: String,
}

/// All marks of this member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HighWaterMarks {
    /// The binding that the marks belong to. Fences of another binding may come from another hub, and are not comparable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<crds::ClusterOwner>,
    /// Whether the hub's full list has been accepted since the marks were created. Until then they may be incomplete,
    /// so webhook deliveries cannot be checked for staleness.
    #[serde(default)]
    pub synced: bool,
    /// The highest fence among dropped or lost marks. Lower fences are rejected for objects that have no mark.
    #[serde(default)]
    pub floor: Fence,
    /// The marks, keyed by workload ("Deployment shop/checkout") or, for manifests, by rollout ("objects of checkout").
    #[serde(default)]
    pub marks: BTreeMap<String, HighWaterMark>,
}

/// The result of checking an incoming fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceCheck {
    /// A higher fence has already been seen.
    Stale {
        /// The higher fence.
        seen: Fence,
    },
    /// The fence has been seen before. The object is checked, and written if it is not up to date.
    Known,
    /// The fence is new. The mark must be raised before the object is written.
    Newer,
}

/// The error returned when no mark can be dropped because all of them belong to existing assignments.
#[derive(Debug, thiserror::Error)]
#[error("fence limit reached: all {MAX_MARKS} fences belong to existing assignments")]
pub struct MarksFull;

impl HighWaterMarks {
    /// Checks the fence of an incoming assignment. `current` is the fence of the local object for the same rollout.
    pub fn check_fence(&self, spec: &RolloutAssignmentSpec, current: Option<Fence>) -> FenceCheck {
        let fence = spec.fence;
        if let Some(seen) = current.filter(|seen| *seen > fence) {
            return FenceCheck::Stale { seen };
        }
        let is_withdrawal = spec.intent == Intent::Withdraw;
        match self.get(&Target::from(spec)) {
            // Another rollout has since taken over the object. Its mark stays, and the withdrawal is harmless.
            Some(mark) if is_withdrawal && mark.rollout != spec.rollout.name && mark.fence > fence => FenceCheck::Known,
            Some(mark) if mark.fence > fence => FenceCheck::Stale { seen: mark.fence },
            Some(mark) if mark.fence == fence => FenceCheck::Known,
            // The list that set the floor omits an update that a policy withholds (rule 77).
            None if spec.intent == Intent::Apply && current.is_some_and(|current| current < fence) => FenceCheck::Newer,
            None if self.floor > fence && current != Some(fence) && !is_withdrawal => {
                FenceCheck::Stale { seen: self.floor }
            }
            None if self.floor > fence => FenceCheck::Known,
            Some(_) | None => FenceCheck::Newer,
        }
    }

    /// Records that the hub's full list has been accepted, and raises the floor to the list's `highest_fence`.
    ///
    /// Every live assignment now has a mark. An assignment without one was either withdrawn and its tombstone lost, or
    /// it arrives later with a higher fence, because the hub uses one counter for all assignments.
    pub fn sync(&mut self, highest_fence: Fence) {
        self.synced = true;
        self.floor = self.floor.max(highest_fence);
    }

    /// Returns the mark of a target.
    pub fn get(&self, target: &Target) -> Option<&HighWaterMark> {
        self.marks.get(&target.to_string())
    }

    /// Raises the mark of the assignment's target and returns the number of marks dropped.
    ///
    /// If there are too many marks, the oldest tombstones (marks whose target is not `in_use`) are dropped and the
    /// floor rises to their fence.
    pub fn raise(&mut self, spec: &RolloutAssignmentSpec, in_use: &BTreeSet<Target>) -> Result<usize, MarksFull> {
        let key = Target::from(spec).to_string();
        let replaced =
            self.marks.insert(key.clone(), HighWaterMark { fence: spec.fence, rollout: spec.rollout.name.clone() });
        let excess = self.marks.len().saturating_sub(MAX_MARKS);
        if excess == 0 {
            return Ok(0);
        }
        let in_use: BTreeSet<String> = in_use.iter().map(Target::to_string).chain([key.clone()]).collect();
        let tombstones = self.marks.iter().filter(|(key, _)| !in_use.contains(*key));
        let mut tombstones: Vec<(Fence, String)> = tombstones.map(|(key, mark)| (mark.fence, key.clone())).collect();
        tombstones.sort();
        if tombstones.len() < excess {
            // The rest of a batch still stores these marks.
            self.marks.remove(&key);
            self.marks.extend(replaced.map(|mark| (key, mark)));
            return Err(MarksFull);
        }
        for (fence, key) in tombstones.into_iter().take(excess) {
            self.marks.remove(&key);
            self.floor = self.floor.max(fence);
        }
        Ok(excess)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::assignment::fixtures::assignment;

    fn fence(generation: i64) -> Fence {
        Fence { epoch: 1, generation }
    }

    fn spec(generation: i64) -> RolloutAssignmentSpec {
        assignment(generation).spec
    }

    fn spec_for_workload(name: &str, generation: i64) -> RolloutAssignmentSpec {
        let mut spec = spec(generation);
        name.clone_into(&mut spec.workload.as_mut().unwrap().name);
        spec
    }

    fn withdraw(generation: i64) -> RolloutAssignmentSpec {
        RolloutAssignmentSpec { intent: Intent::Withdraw, ..spec(generation) }
    }

    fn marks(generation: i64) -> HighWaterMarks {
        let mut marks = HighWaterMarks::default();
        marks.raise(&spec(generation), &BTreeSet::new()).unwrap();
        marks
    }

    #[test]
    fn guarantee_02_fence_below_mark_or_object_is_stale() {
        assert_eq!(marks(7).check_fence(&spec(6), None), FenceCheck::Stale { seen: fence(7) });
        assert_eq!(
            HighWaterMarks::default().check_fence(&spec(6), Some(fence(7))),
            FenceCheck::Stale { seen: fence(7) }
        );
        let mut older_epoch = spec(99);
        older_epoch.fence.epoch = 0;
        assert_eq!(marks(7).check_fence(&older_epoch, None), FenceCheck::Stale { seen: fence(7) });
    }

    #[test]
    fn only_a_new_fence_raises_the_mark() {
        assert_eq!(HighWaterMarks::default().check_fence(&spec(1), None), FenceCheck::Newer);
        assert_eq!(marks(7).check_fence(&spec(8), Some(fence(7))), FenceCheck::Newer);
        assert_eq!(marks(7).check_fence(&spec(7), Some(fence(7))), FenceCheck::Known);
    }

    #[test]
    fn same_fence_recovers_from_crash_between_mark_and_object() {
        assert_eq!(marks(7).check_fence(&spec(7), None), FenceCheck::Known);
        assert_eq!(marks(7).check_fence(&spec(7), Some(fence(5))), FenceCheck::Known);
    }

    #[test]
    fn rule_16_withdrawn_assignment_cannot_be_replayed() {
        let mut marks = marks(7);
        assert_eq!(marks.check_fence(&withdraw(8), Some(fence(7))), FenceCheck::Newer);
        marks.raise(&withdraw(8), &BTreeSet::new()).unwrap();
        assert_eq!(marks.check_fence(&spec(7), None), FenceCheck::Stale { seen: fence(8) });
        assert_eq!(marks.check_fence(&withdraw(8), None), FenceCheck::Known);
    }

    #[test]
    fn rollout_can_withdraw_after_another_took_over() {
        let mut marks = marks(7);
        let mut other = spec(9);
        other.rollout.name = "other".to_owned();
        marks.raise(&other, &BTreeSet::new()).unwrap();
        assert_eq!(marks.check_fence(&withdraw(8), Some(fence(7))), FenceCheck::Known);
        assert_eq!(marks.check_fence(&spec(8), Some(fence(7))), FenceCheck::Stale { seen: fence(9) });
    }

    #[test]
    fn dropped_tombstones_raise_the_floor() {
        let named = |generation: i64| spec_for_workload(&format!("workload-{generation}"), generation);
        let mut marks = HighWaterMarks::default();
        let last = i64::try_from(MAX_MARKS).unwrap();
        let in_use = BTreeSet::from([Target::from(&named(1))]);
        for generation in 1..=last {
            assert_eq!(marks.raise(&named(generation), &in_use).unwrap(), 0);
        }
        assert_eq!(marks.raise(&named(last + 1), &in_use).unwrap(), 1);
        assert_eq!((marks.marks.len(), marks.floor), (MAX_MARKS, fence(2)));
        assert!(marks.get(&Target::from(&named(1))).is_some());
        assert_eq!(marks.check_fence(&named(2), None), FenceCheck::Newer);
        let mut replayed = named(2);
        replayed.fence.generation = 1;
        assert_eq!(marks.check_fence(&replayed, None), FenceCheck::Stale { seen: fence(2) });
    }

    #[test]
    fn rule_16_rebuilt_marks_have_a_floor() {
        let mut marks = HighWaterMarks::default();
        marks.raise(&spec_for_workload("old", 3), &BTreeSet::new()).unwrap();
        marks.raise(&spec_for_workload("new", 9), &BTreeSet::new()).unwrap();
        marks.sync(fence(9));
        assert_eq!((marks.synced, marks.floor), (true, fence(9)));
        assert_eq!(marks.check_fence(&spec_for_workload("withdrawn", 7), None), FenceCheck::Stale { seen: fence(9) });
        assert_eq!(marks.check_fence(&spec_for_workload("old", 3), Some(fence(3))), FenceCheck::Known);
        assert_eq!(marks.check_fence(&spec_for_workload("old", 3), None), FenceCheck::Known);
        assert_eq!(marks.check_fence(&spec_for_workload("later", 10), None), FenceCheck::Newer);
        assert_eq!(marks.check_fence(&spec_for_workload("withheld", 7), Some(fence(6))), FenceCheck::Newer);
        marks.sync(Fence::default());
        assert_eq!(marks.floor, fence(9));
    }

    #[test]
    fn marks_in_use_are_never_dropped() {
        let mut marks = HighWaterMarks::default();
        let mut in_use = BTreeSet::new();
        for generation in 1..=i64::try_from(MAX_MARKS).unwrap() {
            let spec = spec_for_workload(&format!("workload-{generation}"), generation);
            in_use.insert(Target::from(&spec));
            marks.raise(&spec, &in_use).unwrap();
        }
        assert!(marks.raise(&spec(9_999), &in_use).is_err());
    }
}
