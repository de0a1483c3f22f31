//! What `plan` says about the gate, from preflights that no update follows.

mod measurements;
mod pauses;

use std::sync::Arc;

use crds::{PlanResponse, Verdict};

use super::delays::describe_baseline_fault;
use super::missing_series::describe_missing_series;
use super::preflight::describe_preflight;
use super::series::format_workload;
use crate::analysis::assess::delayed::BaselineFault;
use crate::analysis::assess::preflight::PreflightFinding;
use crate::analysis::probe::preflight_check::WINDOW_SECONDS;
use crate::analysis::probe::running_version::RunningVersion;
use crate::analysis::probe::trusted_state::is_settled;
use crate::common::{Diagnosis, MemberName, format};
use crate::gate::Metric;
use crate::model::{Inputs, RolloutState, Run};

pub(crate) use measurements::has_unchecked_member;

/// The preflights of one stage.
pub(crate) struct PlannedStage<'a> {
    /// The run at the start of the stage.
    pub run: &'a Run,
    /// The members in update order.
    pub members: &'a [MemberName],
    /// The inputs, with the results for these members.
    pub inputs: &'a Inputs,
}

impl<'a> PlannedStage<'a> {
    /// Describes the members whose preflight has this finding, and returns the first of them.
    pub fn describe_finding(&self, finding: PreflightFinding) -> Option<(&'a MemberName, Diagnosis)> {
        let results = self.members.iter().filter_map(|name| Some((name, self.inputs.evidence.preflight_of(name)?)));
        let (names, results): (Vec<_>, Vec<_>) = results
            .filter(|(_, result)| match finding {
                PreflightFinding::NoRequestMetrics => result.lacks_series,
                _ => PreflightFinding::of(result.outcome) == Some(finding),
            })
            .unzip();
        let diagnosis = match finding {
            PreflightFinding::NoRequestMetrics => {
                describe_missing_series(self.run, &names, results.first()?, self.inputs)
            }
            _ => describe_preflight(&names, results.first()?),
        };
        Some((names.first()?, diagnosis))
    }

    /// Returns a warning about the members that a run would postpone (rule 91).
    pub fn describe_failing_members(&self, state: &RolloutState) -> Option<String> {
        // A plan always reads ten minutes. After a recent rollback, they include errors that a run would not count.
        let settled = self.members.iter().filter(|name| is_settled(name, state, self.inputs.now));
        let faults = settled.filter_map(|name| Some((name, self.inputs.evidence.preflight_of(name)?.find_fault()?)));
        let (names, faults): (Vec<_>, Vec<_>) = faults.unzip();
        let &(series, text) = faults.first()?;
        Some(format!(
            "the update of {} would wait with {} until it recovers ({} on {}); to ship a fix, resume or expedite the run",
            format::named_clusters(&names),
            crds::Reason::BaselineFailing,
            describe_baseline_fault(BaselineFault::Found(series, text)),
            names.first()?
        ))
    }

    /// Adds what was found for each workload, and how long each pause needs.
    pub fn add_measurements(&self, plan: &mut PlanResponse) {
        measurements::add_measurements(self.run, self.members, self.inputs, plan);
        pauses::add_estimate(self.run, self.inputs, plan);
    }
}

/// Returns a warning for each metric that the running version would fail.
pub(crate) fn describe_running_version(running: &RunningVersion<'_>) -> Vec<String> {
    running.metrics().map(Arc::as_ref).filter_map(|metric| describe_first_failure(running, metric)).collect()
}

fn describe_first_failure<'a>(running: &RunningVersion<'a>, metric: &'a Metric) -> Option<String> {
    running.list_series(metric).find_map(|series| {
        let sample = running.inputs.evidence.series.get(&series.key)?;
        // One look rarely proves that a rate is below the minimum, but a whole run would.
        let is_below_minimum = sample.verdict == Verdict::Inconclusive && sample.has_counted();
        let workload = series.workload.map(|one| format!(" for {}", format_workload(&one))).unwrap_or_default();
        (is_below_minimum || sample.verdict == Verdict::Fail).then(|| {
            format!(
                "The running version would fail metric {}{workload} on {} ({}), unless the cause is a revision that was rolled \
                 back or replaced in the last {}, which this measurement includes.",
                metric.name,
                series.member,
                sample.detail,
                format::duration(WINDOW_SECONDS)
            )
        })
    })
}
