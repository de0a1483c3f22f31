//! Control group comparison: tests whether requests fail more often on updated members than on members that are not
//! updated yet.
//!
//! Both groups are queried for the same instant, so a fleet-wide incident appears in both. Requests are collected in
//! blocks, and a block ends when both groups have enough new requests. The block is added to the test unless both
//! groups are below the minimum. In that case the degradation is global, and the measurements say nothing about the
//! revision.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Percentage, QueryResult, Verdict};
use serde::{Deserialize, Serialize};

use super::measure::{format_rate, parse_request_counts};
use super::{Rule, wilson};
use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::{DropTest, Measurement, Requests};

/// The requirement for a query that is used in a comparison, as stated in messages.
pub(crate) const COMPARISON_REQUIREMENT: &str = "must use {{window}} and either {{cluster}} or {{labels.KEY}}, and must not use {{revision}}, when analysis.compare is set";

/// One of the two compared groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Group {
    Control,
    Updated,
}

/// A member of a group, and the time from which its requests count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupMember {
    pub name: MemberName,
    pub group: Group,
    pub since: Timestamp,
}

/// The request counts of both groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct GroupRequests {
    control: Requests,
    updated: Requests,
}

/// A member's request counts since the gate started or the member became healthy.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RequestCounts {
    group: Group,
    since: Timestamp,
    /// The counts as returned by Prometheus.
    seen: Requests,
    /// The part of `seen` that remains after discounting for Prometheus's extrapolation. Only this part is added to the
    /// test.
    certain: Requests,
}

/// The state of the comparison in one gate. Stored in the sample.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Comparison {
    test: DropTest,
    members: BTreeMap<MemberName, RequestCounts>,
    /// The requests in the current, unfinished block.
    open: GroupRequests,
    /// The part of `open` that remains after discounting for extrapolation. It is added to the test when the block
    /// ends.
    open_certain: GroupRequests,
    /// The last block.
    latest: GroupRequests,
    /// Set once both groups have been below the minimum. Holds the control group's requests since the last block in
    /// which it was still below.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    degradation: Option<Requests>,
}

/// The thresholds of a comparison.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ComparisonLimits {
    pub minimum: Percentage,
    pub min_requests: u32,
    pub max_drop: Percentage,
}

impl ComparisonLimits {
    /// Returns the thresholds of a comparison rule, or `None` for other rules.
    pub fn of(rule: &Rule) -> Option<Self> {
        match rule {
            Rule::Drop { minimum, min_requests, max_drop, .. } => {
                Some(Self { minimum: *minimum, min_requests: *min_requests, max_drop: *max_drop })
            }
            Rule::SuccessRate { .. } | Rule::Duration { .. } | Rule::Values { .. } | Rule::Check { .. } => None,
        }
    }
}

/// The health of the control group, with the degree of certainty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ControlHealth {
    /// The control group is at or above the minimum with the required confidence.
    Healthy,
    /// The control group is below the minimum with the required confidence.
    Degraded,
    /// The measured rate is at or above the minimum, but there are too few requests to be confident.
    ProbablyHealthy,
    /// The measured rate is below the minimum, but there are too few requests to be confident.
    ProbablyDegraded,
    /// There are too few requests.
    Unknown,
}

impl Comparison {
    /// Adds the `good` and `total` results of each member, and returns the resulting measurement.
    ///
    /// `results` has two entries for each of the `compared` members, in the same order. `at` is the evaluation time,
    /// and `interval` is the time between measurements.
    pub(crate) fn add_results(
        &mut self,
        compared: &[GroupMember],
        results: &[QueryResult],
        limits: ComparisonLimits,
        at: Timestamp,
        interval: TimeDelta,
    ) -> Measurement {
        let is_first = self.members.is_empty();
        let mut failed = None;
        let mut groups_with_results = BTreeSet::new();
        let mut members = BTreeMap::new();
        for (member, results) in compared.iter().zip(results.chunks(2)) {
            let before = self.members.get(&member.name).filter(|before| before.since == member.since).copied();
            match parse_request_counts(results) {
                Ok(seen) => {
                    let counts = member.discounted_counts(before.as_ref(), seen, at, interval);
                    // A member that joins late has a different start time, so it counts from its next measurement.
                    if is_first || before.is_some() {
                        self.add(before, counts);
                    }
                    members.insert(member.name.clone(), counts);
                    groups_with_results.insert(member.group);
                }
                Err(measured) => {
                    members.extend(before.map(|before| (member.name.clone(), before)));
                    failed = failed.or(Some(measured).filter(|measured| measured.verdict == Verdict::Inconclusive));
                }
            }
        }
        self.members = members;
        // If only some members lack a result, their requests are picked up by a later measurement.
        if groups_with_results.len() < 2
            && let Some(measured) = failed
        {
            return measured;
        }
        self.end_block(limits);
        self.verdict(limits)
    }

    fn add(&mut self, before: Option<RequestCounts>, counts: RequestCounts) {
        let zero = RequestCounts { seen: Requests::default(), certain: Requests::default(), ..counts };
        let before = before.unwrap_or(zero);
        self.open.group_mut(counts.group).add(counts.seen, before.seen);
        self.open_certain.group_mut(counts.group).add(counts.certain, before.certain);
    }

    /// Ends the block once both groups have enough requests in it.
    fn end_block(&mut self, limits: ComparisonLimits) {
        let min_total = f64::from(limits.min_requests);
        if self.open.control.total < min_total || self.open.updated.total < min_total {
            return;
        }
        let block = std::mem::take(&mut self.open);
        let certain = std::mem::take(&mut self.open_certain);
        self.latest = block;
        let sums = self.total_requests();
        let is_below_minimum = |requests: Requests| requests.is_confidently_below(limits.minimum);
        let both_below_minimum = |pair: GroupRequests| is_below_minimum(pair.control) && is_below_minimum(pair.updated);
        let control_is_below = block.control.success_rate() < limits.minimum.ratio();
        if both_below_minimum(block) || both_below_minimum(sums) && control_is_below {
            self.degradation = Some(Requests::default());
        } else if let Some(since) = &mut self.degradation {
            if control_is_below {
                *since = Requests::default();
            } else {
                since.add(block.control, Requests::default());
            }
        } else {
            self.test.observe(limits.max_drop.ratio(), certain.control, certain.updated);
        }
    }

    fn verdict(&self, limits: ComparisonLimits) -> Measurement {
        let sums = self.total_requests();
        let min_total = f64::from(limits.min_requests);
        for (group, location) in [(sums.updated, "on the updated clusters"), (sums.control, "in the control group")] {
            if group.total < min_total {
                let total = group.total.round();
                let min_total = limits.min_requests;
                let detail = format!("{total} requests {location}, minRequests is {min_total}");
                return Measurement::new(Verdict::NoData, &detail);
            }
        }
        let rates = format!(
            "updated clusters {} of {} requests, control group {} of {} requests",
            format_rate(sums.updated.success_rate()),
            sums.updated.total.round(),
            format_rate(sums.control.success_rate()),
            sums.control.total.round()
        );
        let (verdict, conclusion) = if self.is_degraded() {
            (Verdict::Inconclusive, format!("both are or were below the minimum of {}", limits.minimum))
        } else if self.test.shows_drop() {
            (Verdict::Fail, format!("drop exceeds {}", limits.max_drop))
        } else {
            (Verdict::Pass, format!("drop not shown to exceed {}", limits.max_drop))
        };
        let value = format!("{:.3}", self.test.value().min(1e6));
        Measurement::new(
            verdict,
            &format!("{rates}; {conclusion}, e-value {value}, fails at {}", DropTest::REJECTION_THRESHOLD),
        )
    }

    /// Returns the total requests of the currently compared members in this gate.
    fn total_requests(&self) -> GroupRequests {
        let mut sums = GroupRequests::default();
        for counts in self.members.values() {
            sums.group_mut(counts.group).add(counts.seen, Requests::default());
        }
        sums
    }

    /// Returns the success rates of the updated members and the control group, or `None` if either has no requests.
    pub(crate) fn success_rates(&self) -> Option<(f64, f64)> {
        let GroupRequests { control, updated } = self.total_requests();
        (control.total > 0.0 && updated.total > 0.0).then(|| (updated.success_rate(), control.success_rate()))
    }

    /// Returns whether both groups are or were below the minimum, in which case this gate says nothing about the
    /// revision.
    pub(crate) fn is_degraded(&self) -> bool {
        self.degradation.is_some()
    }

    /// Returns whether both groups were below the minimum and the control group has since recovered with the required
    /// confidence.
    pub(crate) fn has_recovered(&self, limits: ComparisonLimits) -> bool {
        self.degradation.is_some_and(|since| since.is_confidently_at_least(limits.minimum))
    }

    /// Returns the health of the control group, based on the last block and on the whole gate.
    pub(crate) fn control_health(&self, limits: ComparisonLimits) -> ControlHealth {
        let ComparisonLimits { minimum, min_requests, .. } = limits;
        let all = self.total_requests().control;
        let latest = self.latest.control;
        if all.total < f64::from(min_requests) {
            return ControlHealth::Unknown;
        }
        let latest = if latest.total > 0.0 { latest } else { all };
        let is_below = |requests: Requests| requests.success_rate() < minimum.ratio();
        match (is_below(latest), is_below(all)) {
            _ if latest.is_confidently_below(minimum) || all.is_confidently_below(minimum) => ControlHealth::Degraded,
            _ if latest.is_confidently_at_least(minimum) => ControlHealth::Healthy,
            (false, _) if all.is_confidently_at_least(minimum) => ControlHealth::Healthy,
            (_, true) => ControlHealth::ProbablyDegraded,
            (_, false) => ControlHealth::ProbablyHealthy,
        }
    }
}

impl GroupMember {
    /// Returns the member's counts, discounted for extrapolation.
    ///
    /// Prometheus extrapolates counts to the whole window by up to one scrape interval, which overstates the evidence.
    /// Assuming that scrapes are at least as frequent as measurements, one measurement interval of the window is
    /// excluded. The first measurement therefore counts for nothing.
    fn discounted_counts(
        &self,
        before: Option<&RequestCounts>,
        seen: Requests,
        at: Timestamp,
        interval: TimeDelta,
    ) -> RequestCounts {
        let window = at - self.since;
        let counted_fraction = if window > interval { (window - interval).fraction_of(window) } else { 0.0 };
        let certain = Requests { total: seen.total * counted_fraction, failed: seen.failed * counted_fraction };
        // Extrapolation can make a count decrease slightly between measurements.
        let at_least = |now: Requests, before: Requests| Requests {
            total: now.total.max(before.total),
            failed: now.failed.max(before.failed),
        };
        let Some(before) = before else { return RequestCounts { group: self.group, since: self.since, seen, certain } };
        let seen = at_least(seen, before.seen);
        let certain = at_least(certain, before.certain);
        RequestCounts { group: self.group, since: self.since, seen, certain }
    }
}

impl GroupRequests {
    fn group_mut(&mut self, group: Group) -> &mut Requests {
        match group {
            Group::Control => &mut self.control,
            Group::Updated => &mut self.updated,
        }
    }
}

impl Requests {
    /// Adds the requests between two cumulative counts.
    fn add(&mut self, now: Self, before: Self) {
        let total = (now.total - before.total).max(0.0);
        self.total += total;
        self.failed += (now.failed - before.failed).clamp(0.0, total);
    }

    /// Returns the fraction of requests that succeeded, or 1 if there were none.
    pub(crate) fn success_rate(self) -> f64 {
        if self.total > 0.0 { 1.0 - self.failed / self.total } else { 1.0 }
    }

    fn confidence_interval(self) -> (f64, f64) {
        if self.total > 0.0 { wilson::interval(self.total - self.failed, self.total) } else { (0.0, 1.0) }
    }

    fn is_confidently_below(self, minimum: Percentage) -> bool {
        self.confidence_interval().1 < minimum.ratio()
    }

    fn is_confidently_at_least(self, minimum: Percentage) -> bool {
        self.confidence_interval().0 >= minimum.ratio()
    }
}
