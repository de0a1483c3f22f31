//! Lets a pause end although some of its members are undecided (rule 93).
//!
//! Among a hundred clusters, one always has a few recent errors. A pause that needed all of them to pass at the same moment
//! would never end.

use std::collections::{BTreeMap, BTreeSet};

use crds::Verdict;

use crate::analysis::AnalysisRun;
use crate::analysis::series::{PodScope, Series};
use crate::common::{MemberName, Timestamp};
use crate::gate::{Requests, Rule};

impl AnalysisRun<'_> {
    /// Removes the series that the gate need not wait for, and returns their members.
    pub(super) fn excuse_undecided(&self, all_series: &mut Vec<Series<'_>>, now: Timestamp) -> BTreeSet<MemberName> {
        if !self.has_passing_majority(all_series, now) || !meets_pooled_minimum(all_series) {
            return BTreeSet::new();
        }
        let excused = all_series.extract_if(.., |series| self.may_excuse(series) && !self.is_passing(series, now));
        excused.filter_map(|series| series.key.member).collect()
    }

    fn may_excuse(&self, series: &Series<'_>) -> bool {
        if series.verdict() == Some(Verdict::Fail) || series.metric.rule.runs_once() {
            return false;
        }
        // A lagging member has a pause of its own, which the stage waits for.
        if series.attempt.is_lagging() {
            return true;
        }
        if series.rated_member().is_none() {
            return false;
        }
        // The stage has succeeded, so its members have passed or did not need to.
        if self.is_outside_pause {
            return true;
        }
        let Some(passed) = series.latest.and_then(|latest| latest.history.passed_pause) else { return false };
        // No later pause would catch a fault that began after the member's pass, so the last one waits until it is decided.
        let is_last = self.run.is_last_pause();
        // A pod canary may have passed with a handful of requests.
        passed == self.id.started_at || (!is_last && series.scope == PodScope::Updated)
    }

    /// Returns whether a series would not keep the gate from passing now.
    fn is_passing(&self, series: &Series<'_>, now: Timestamp) -> bool {
        series.verdict() == Some(Verdict::Pass) && (self.is_outside_pause || series.is_complete(self, now))
    }

    fn has_passing_majority(&self, all_series: &[Series<'_>], now: Timestamp) -> bool {
        let mut members = BTreeMap::new();
        for series in all_series {
            if let Some(member) = series.rated_member() {
                *members.entry(member).or_insert(true) &= self.is_passing(series, now);
            }
        }
        2 * members.values().filter(|is_passing| **is_passing).count() > members.len()
    }
}

/// Returns whether each workload meets its minimum on all updated members together.
fn meets_pooled_minimum(all_series: &[Series<'_>]) -> bool {
    let mut pools = BTreeMap::new();
    for series in all_series.iter().filter(|series| series.rated_member().is_some()) {
        let (Rule::SuccessRate { minimum, .. }, Some(latest)) = (&series.metric.rule, series.latest) else { continue };
        let (_, requests) = pools.entry(&series.key.metric).or_insert((minimum, Requests::default()));
        *requests = requests.plus(latest.history.rate.measured());
    }
    pools.values().all(|(minimum, requests)| !requests.exceeds(1.0 - minimum.ratio()))
}
