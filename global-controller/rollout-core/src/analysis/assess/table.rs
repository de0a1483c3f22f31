//! The table that turns the findings of a stage into an action (rule 92). It has no state, time or text.
//!
//! `docs/concepts/analysis.md` has the same rows. What keeps a measurement from becoming [`Finding::Failing`] in the first
//! place is in `measure/excuses.rs`.

use crate::gate::finding::Finding;

/// What is known about one stage of a run in progress.
pub(super) struct StageFindings {
    /// The clusters that run the revision and are measured.
    pub updated: Vec<UpdatedCluster>,
    /// The number of clusters that have failed, and wait for their retry. They still count as failing. Otherwise a revision
    /// could fail on each new cluster in turn, beside one healthy canary.
    pub rolled_back: usize,
    /// Whether each workload meets the minimum on all updated clusters together.
    pub meets_pooled_minimum: bool,
    pub unchanged: UnchangedClusters,
    /// Whether a user has said that the revision may be the fix, with `resume` or `expedite`.
    pub may_be_fix: bool,
}

#[derive(Clone, Copy)]
pub(super) struct UpdatedCluster {
    pub finding: Finding,
    pub pause: PauseResult,
    /// Whether the cluster may roll back alone, and get the revision again.
    pub may_retry: bool,
}

/// Whether the end of the current pause must wait for a cluster, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PauseResult {
    Passed,
    /// The cluster is undecided now, but it has passed before or has a pause of its own.
    PassedBefore,
    Open,
}

/// The clusters without the revision.
#[derive(Clone, Default)]
pub(super) struct UnchangedClusters {
    /// The findings of a sample of them. A cluster that was failing before the run's first update counts as passing.
    pub sample: Vec<Finding>,
    /// The number of clusters that the sample stands for.
    pub remaining: usize,
    /// That number plus the clusters that the current step has updated, which count as not failing.
    pub total: usize,
}

impl UnchangedClusters {
    /// Returns whether `count` clusters of the sample stand for more than half of all.
    fn is_majority(&self, count: usize) -> bool {
        2 * count * self.remaining > self.sample.len() * self.total
    }

    /// Returns whether more than half have just fallen silent. Within two minutes, they recover or row 4 holds.
    pub fn is_mostly_silent(&self) -> bool {
        self.is_majority(self.sample.iter().filter(|finding| **finding == Finding::Silent).count())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Roll all clusters back without a quarantine, and wait for `retry`.
    RollBackAndAsk,
    /// Roll back the clusters that fail, and retry each once. `holds::members` stops the run meanwhile.
    RetryClusters,
    /// Roll all clusters back, and quarantine the revision.
    Reject,
    /// Hold and alert, because the revision may have broken the old version.
    HoldForUnchanged,
    /// Hold and alert, because an updated cluster lacks requests or stays slow.
    HoldForUpdated,
    /// End the step when its pause is over.
    Advance,
    KeepMeasuring,
}

/// Returns the action of the first row that matches.
pub(super) fn decide(stage: &StageFindings) -> Action {
    let has_new_failure = stage.has(|finding| finding == Finding::Failing);
    // Clusters are scraped at different times. Once one has failed, there is no time to wait for the verdicts of the others.
    if (has_new_failure || stage.rolled_back > 0) && stage.is_spreading() {
        return Action::RollBackAndAsk;
    }
    if has_new_failure && stage.is_failure_isolated() {
        return Action::RetryClusters;
    }
    if has_new_failure {
        return Action::Reject;
    }
    let has_verdict = stage.unchanged.sample.iter().any(|finding| finding.is_verdict());
    if !stage.may_be_fix && has_verdict && stage.is_spreading() {
        return Action::HoldForUnchanged;
    }
    if stage.has(Finding::holds) {
        return Action::HoldForUpdated;
    }
    if stage.has_passed() {
        return Action::Advance;
    }
    Action::KeepMeasuring
}

impl StageFindings {
    fn has(&self, is_wanted: impl Fn(Finding) -> bool) -> bool {
        self.count(is_wanted) > 0
    }

    pub fn count(&self, is_wanted: impl Fn(Finding) -> bool) -> usize {
        self.updated.iter().filter(|cluster| is_wanted(cluster.finding)).count()
    }

    /// Returns whether more than half of the unchanged clusters fail, or are about to.
    fn is_spreading(&self) -> bool {
        let mut bad = self.unchanged.sample.clone();
        bad.retain(|finding| *finding >= Finding::Suspect);
        // If no cluster has series, the monitoring is the likelier cause.
        if !self.has(|finding| finding != Finding::Pending && !finding.lacks_requests()) {
            bad.retain(|finding| !matches!(finding, Finding::Silent | Finding::NoData));
        }
        self.unchanged.is_majority(bad.len())
    }

    /// Returns whether at most half of the clusters fail, each of those may be retried, and another cluster passes.
    fn is_failure_isolated(&self) -> bool {
        let failing = self.count(|finding| finding >= Finding::Suspect) + self.rolled_back;
        2 * failing <= self.updated.len() + self.rolled_back
            && self.updated.iter().all(|cluster| cluster.may_retry || cluster.finding != Finding::Failing)
            && self.has(|finding| finding == Finding::Passing)
    }

    /// Returns whether the stage need not wait for any cluster. Among a hundred, one always has a few recent errors, so a pause
    /// that needed all of them to pass at the same moment would never end.
    fn has_passed(&self) -> bool {
        let count = |result| self.updated.iter().filter(|cluster| cluster.pause == result).count();
        count(PauseResult::Open) == 0
            && 2 * count(PauseResult::Passed) > self.updated.len()
            && self.meets_pooled_minimum
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Finding::{Failing, LostTraffic, NoData, Passing, Pending, Silent, Slow, Suspect, Undecided};

    /// Returns a stage in which all clusters have passed an earlier pause.
    fn stage(updated: &[Finding], unchanged: &[Finding]) -> StageFindings {
        let cluster = |finding: &Finding| {
            let pause = match finding {
                Passing => PauseResult::Passed,
                Undecided => PauseResult::PassedBefore,
                _ => PauseResult::Open,
            };
            UpdatedCluster { finding: *finding, pause, may_retry: true }
        };
        let count = unchanged.len();
        StageFindings {
            updated: updated.iter().map(cluster).collect(),
            rolled_back: 0,
            meets_pooled_minimum: true,
            unchanged: UnchangedClusters { sample: unchanged.to_vec(), remaining: count, total: count },
            may_be_fix: false,
        }
    }

    #[test]
    fn rule_92_first_matching_row_decides() {
        let cases: [(&[Finding], &[Finding], Action); 15] = [
            (&[Failing, Passing, Passing], &[Suspect, Failing, Passing], Action::RollBackAndAsk),
            (&[Failing, Passing], &[Failing, Passing], Action::RetryClusters),
            (&[Failing, Suspect, Passing], &[], Action::Reject),
            (&[Failing, Undecided], &[Passing], Action::Reject),
            (&[Failing], &[], Action::Reject),
            (&[Passing], &[Failing], Action::HoldForUnchanged),
            (&[Passing], &[NoData, LostTraffic, Passing], Action::HoldForUnchanged),
            (&[Passing], &[Suspect], Action::Advance),
            (&[NoData], &[NoData], Action::HoldForUpdated),
            (&[Pending], &[NoData], Action::KeepMeasuring),
            (&[LostTraffic, Passing, Passing], &[], Action::HoldForUpdated),
            (&[Slow, Passing, Passing], &[], Action::HoldForUpdated),
            (&[Silent, Passing, Passing], &[], Action::KeepMeasuring),
            (&[Undecided, Passing, Passing], &[], Action::Advance),
            (&[Undecided, Passing], &[], Action::KeepMeasuring),
        ];
        for (updated, unchanged, action) in cases {
            assert_eq!(decide(&stage(updated, unchanged)), action, "{updated:?} beside {unchanged:?}");
        }
    }

    #[test]
    fn rule_92_cluster_that_waits_for_its_retry_counts_as_failing() {
        let decide_after_rollback = |stage| decide(&StageFindings { rolled_back: 1, ..stage });
        assert_eq!(decide_after_rollback(stage(&[Passing], &[Failing])), Action::RollBackAndAsk);
        assert_eq!(decide_after_rollback(stage(&[Failing, Passing], &[])), Action::Reject);
    }

    #[test]
    fn rule_92_cluster_that_its_wave_has_updated_counts_as_not_failing() {
        let mut stage = stage(&[Passing], &[Failing, Failing]);
        stage.unchanged.total = 4;
        assert_eq!(decide(&stage), Action::Advance);
    }

    #[test]
    fn rule_92_possible_fix_skips_only_the_hold() {
        let decide_for_fix = |stage| decide(&StageFindings { may_be_fix: true, ..stage });
        assert_eq!(decide_for_fix(stage(&[Passing], &[Failing])), Action::Advance);
        assert_eq!(decide_for_fix(stage(&[Failing], &[Failing])), Action::RollBackAndAsk);
    }
}
