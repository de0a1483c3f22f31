//! Decides what must roll back in a run in progress, and finds the measurement that has caused that (rule 92).

use std::collections::BTreeMap;

use super::assessment::{Assessment, Stage};
use super::failure::Failure;
use super::findings::rolled_back_members;
use super::spreading::Spreading;
use super::table::Action;
use crate::analysis::series::state::{PodScope, Series};
use crate::common::MemberName;
use crate::gate::finding::Finding;
use crate::gate::{QueryEvidence, Sample, SeriesKey};
use crate::model::Cause;
use crate::model::run::Recheck;
use crate::model::run::subject::Subject;

/// What must roll back.
pub(crate) enum Rollback<'a> {
    /// All members.
    Run(Rejection<'a>),
    /// Only those that fail. Each gets the revision again.
    Members(Retries<'a>),
}

/// Why all members roll back.
pub(crate) enum Rejection<'a> {
    /// The revision is the cause.
    Failed(Failure<'a>),
    /// The only evidence is that answers are missing. The users may have been moved away (rule 82).
    LostTraffic(Failure<'a>),
    /// The clusters without the revision fail too.
    Spreading(Failure<'a>, Spreading<'a>),
    /// The same, after the only failed member has rolled back for its retry. It may still have its failed sample.
    SpreadingAfterRollback { member: MemberName, failed: Option<(&'a SeriesKey, &'a Sample)>, spreading: Spreading<'a> },
}

/// The members that fail alone.
pub(crate) struct Retries<'a> {
    pub failures: BTreeMap<MemberName, Failure<'a>>,
    /// The number of updated clusters that pass.
    pub passing: usize,
    /// The number of updated clusters, with those that already wait for a retry.
    pub updated: usize,
}

impl Rejection<'_> {
    /// Returns the cause to record. Only [`Cause::Analysis`] quarantines the revision.
    pub fn cause(&self) -> Cause {
        match self {
            Self::Failed(failure) => Cause::Analysis(failure.queries()),
            Self::LostTraffic(failure) | Self::Spreading(failure, _) => Cause::Unattributed(failure.queries()),
            Self::SpreadingAfterRollback { member, failed, .. } => {
                let queries = failed.map(|(_, sample)| sample.query_evidence()).unwrap_or_default();
                Cause::Unattributed(QueryEvidence { member: Some(member.clone()), ..queries })
            }
        }
    }
}

/// Returns what must roll back, given the `failure` of the gate if it has one.
pub(super) fn find_rollback<'a>(gate: &Assessment<'a>, failure: Option<&Failure<'a>>) -> Option<Rollback<'a>> {
    let reject = || failure.cloned().map(|failure| Rollback::Run(Rejection::Failed(failure)));
    if matches!(failure, Some(Failure::Alerts(_))) {
        return reject();
    }
    let mut stages = gate.stages_at_risk(Subject::Run).filter(|stage| !stage.active.is_outweighed());
    // With `onNoData: Rollback`, a gate can fail although no series has.
    stages.find_map(|stage| find_in_stage(gate, stage)).or_else(reject)
}

fn find_in_stage<'a>(gate: &Assessment<'a>, stage: &Stage<'a>) -> Option<Rollback<'a>> {
    let mut failed = gate.ruled_series(stage);
    failed.retain(|series| series.exceeds_failure_limit());
    // The table judges only the success rates and durations of single clusters. Any other failure rejects the revision.
    if let Some(other) = failed.iter().find(|series| series.judged_member().is_none()) {
        return Some(Rollback::Run(Rejection::Failed(Failure::of(other))));
    }
    let ruling = gate.ruling(stage);
    let rejection = match (ruling.action, select_evidence(&failed)) {
        (Action::RollBackAndAsk, quoted) => {
            let (_, spreading) = gate.unchanged();
            match quoted {
                Some(series) => Rejection::Spreading(Failure::of(series), spreading.clone()),
                None => reject_after_rollback(gate, stage, spreading.clone())?,
            }
        }
        (Action::RetryClusters, _) => {
            let findings = &ruling.findings;
            let failures =
                failed.iter().rev().filter_map(|series| Some((series.key.member.clone()?, Failure::of(series))));
            return Some(Rollback::Members(Retries {
                failures: failures.collect(),
                passing: findings.count(|finding| finding == Finding::Passing),
                updated: findings.updated.len() + findings.rolled_back,
            }));
        }
        (Action::Reject, Some(series)) if series.has_failed_by_silence() => Rejection::LostTraffic(Failure::of(series)),
        (Action::Reject, quoted) => Rejection::Failed(Failure::of(quoted?)),
        (Action::HoldForUnchanged | Action::HoldForUpdated | Action::Advance | Action::KeepMeasuring, _) => {
            return None;
        }
    };
    Some(Rollback::Run(rejection))
}

fn reject_after_rollback<'a>(
    gate: &Assessment<'a>,
    stage: &Stage<'a>,
    spreading: Spreading<'a>,
) -> Option<Rejection<'a>> {
    let member = rolled_back_members(&stage.active, gate.state, gate.inputs).next()?.clone();
    let mut own = gate.inputs.evidence.samples_of(&member);
    let failed = own.find(|(_, sample)| sample.history.has_failed && sample.history.analysis == gate.run.analysis_id());
    Some(Rejection::SpreadingAfterRollback { member, failed, spreading })
}

/// Returns the failed series that best explains a rollback. The evidence of a pod canary is not diluted by the old pods.
fn select_evidence<'a, 'b>(failed: &[&'a Series<'b>]) -> Option<&'a Series<'b>> {
    failed.iter().copied().min_by_key(|series| {
        let is_beside_canary = series.scope == PodScope::Mixed;
        // If all pods have lost their requests, what the canary shows is only a symptom. Other silence is the weakest evidence.
        let rank = if series.has_failed_by_silence() { 2 * u8::from(!is_beside_canary) } else { 1 };
        (!series.attempt.has_failed_once(), rank, series.scope != PodScope::Canary)
    })
}

/// Returns the success rate to measure after the rollback of a run in progress, if that of a whole workload has failed (rule 90).
pub(super) fn plan_recheck(gate: &Assessment<'_>) -> Option<Recheck> {
    let current = gate.stages_at_risk(Subject::Run).find(|stage| stage.active.stage == gate.run.stage_index)?;
    let mut failed = current.sorted().failed.iter();
    let series = failed.find(|series| series.scope == PodScope::Mixed && series.metric.rule.is_success_rate())?;
    Some(Recheck {
        member: series.key.member.clone()?,
        metric: series.metric.name.clone(),
        series: series.rate_series(),
        workload: series.workload.clone(),
        discovery: series.latest?.history.discovery,
    })
}
