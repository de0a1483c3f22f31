//! Finds what has failed a gate. What that does to the run is up to `rollback`, `hold` and `window`.

use super::alerts::{FiringAlerts, alert_failure};
use super::assessment::Assessment;
use crate::analysis::series::state::Series;
use crate::gate::QueryEvidence;
use crate::model::run::subject::Subject;

/// What has failed a gate.
#[derive(Clone)]
pub(crate) enum Failure<'a> {
    Alerts(FiringAlerts<'a>),
    /// The series has exceeded its failure limit.
    Series(Box<Series<'a>>),
    /// The series has ended its pause without data, and `onNoData` is `Rollback`.
    NoData(Box<Series<'a>>),
}

impl<'a> Failure<'a> {
    pub(super) fn of(series: &Series<'a>) -> Self {
        Self::Series(Box::new(series.clone()))
    }

    /// Returns the queries that have shown the failure, and their evaluation time.
    pub fn queries(&self) -> QueryEvidence {
        match self {
            Self::Alerts(_) => QueryEvidence::default(),
            Self::Series(series) | Self::NoData(series) => series.query_evidence(),
        }
    }
}

/// Returns the alerts that fail a stage whose index `is_wanted`.
pub(super) fn find_alerts<'a>(
    gate: &Assessment<'a>,
    subject: Subject,
    is_wanted: impl Fn(usize) -> bool,
) -> Option<Failure<'a>> {
    alert_failure(gate.run, subject, is_wanted, gate.state, gate.inputs).map(Failure::Alerts)
}

/// Returns a failed series in a stage that is in no pause, and whose index `is_wanted`.
pub(super) fn find_outside_pause<'a>(
    gate: &Assessment<'a>,
    subject: Subject,
    is_wanted: impl Fn(usize) -> bool,
) -> Option<Failure<'a>> {
    let mut stages =
        gate.stages_at_risk(subject).filter(|one| one.active.is_outside_pause && is_wanted(one.active.stage));
    stages.find_map(|stage| stage.sorted().failed.first()).map(Failure::of)
}

/// Returns a failure of the updating or unreachable members in a stage whose index `is_wanted` (rules 23 and 37).
pub(super) fn find_unjudged<'a>(
    gate: &Assessment<'a>,
    subject: Subject,
    is_wanted: impl Fn(usize) -> bool,
) -> Option<Failure<'a>> {
    let mut stages = gate.stages_at_risk(subject).filter(|stage| is_wanted(stage.active.stage));
    stages.find_map(|stage| stage.unjudged_failures().next()).map(Failure::of)
}
