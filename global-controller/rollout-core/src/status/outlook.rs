//! Where the measurements of a run are heading, before the gate has a verdict. No decision depends on it.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::analysis::assess::outlook::Trend;
use crate::analysis::assess::report::GateReport;
use crate::analysis::describe::series::describe_latest;
use crate::common::{MemberName, RunNumber};
use crate::model::{Inputs, RolloutState, Run};
use crate::progress::crashes::find_recent_crash;

/// How a run that is being measured is doing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum Outlook {
    /// Nothing looks bad, but the evidence is missing, old or undecided.
    Unknown,
    /// Nothing looks bad, and most series of every metric have passed their latest measurement.
    Passing,
    /// A series has failed, or is beyond its limit without a verdict yet.
    Metric {
        /// The name of the metric.
        metric: String,
        /// The cluster and the evidence of one such series.
        message: String,
    },
    /// A series cannot be measured.
    NoData {
        /// The name of the metric.
        metric: String,
        /// The cluster and the cause for one such series.
        message: String,
    },
    /// A container has crashed lately.
    Crash {
        /// The cluster and the evidence.
        message: String,
    },
    /// A member has failed once, and has not passed its retry yet.
    Retry {
        /// The first such member.
        cluster: MemberName,
    },
}

impl Outlook {
    /// Returns the outlook of each run that is in progress or in its rollback window.
    pub fn of_runs(state: &RolloutState, inputs: &Inputs) -> BTreeMap<RunNumber, Self> {
        state.measured_runs().map(|run| (run.number, Self::of(run, state, inputs))).collect()
    }

    /// Returns whether the run is heading for a failure or a hold.
    pub fn is_at_risk(&self) -> bool {
        !matches!(self, Self::Unknown | Self::Passing)
    }

    fn of(run: &Run, state: &RolloutState, inputs: &Inputs) -> Self {
        let trend = GateReport::of(run, state, inputs).trend();
        if let Trend::AtRisk(series) = &trend {
            return Self::Metric { metric: series.metric.name.clone(), message: describe_latest(series) };
        }
        if run.is_progressing()
            && let Some(message) = find_recent_crash(run, state, inputs)
        {
            return Self::Crash { message };
        }
        if let Trend::Blind(series) = &trend {
            return Self::NoData { metric: series.metric.name.clone(), message: describe_latest(series) };
        }
        if run.is_progressing()
            && let Some((name, _)) = state.members.iter().find(|(_, record)| run.attempt_of(record).is_being_retried())
        {
            return Self::Retry { cluster: name.clone() };
        }
        if matches!(trend, Trend::Passing) { Self::Passing } else { Self::Unknown }
    }
}
