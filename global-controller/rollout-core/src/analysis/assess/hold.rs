//! Evidence that stops a run without rejecting it, because the revision may not be the cause (rules 82, 83 and 92).

use crds::{Reason, Verdict};

use super::assessment::{Assessment, Stage};
use super::failure::{Failure, find_alerts, find_outside_pause};
use super::findings::finding_of;
use super::spreading::Spreading;
use super::table::Action;
use crate::analysis::series::baselines::find_preflight;
use crate::analysis::series::state::{PodScope, Series};
use crate::common::MemberName;
use crate::gate::baseline::BaselinePeriod;
use crate::gate::finding::Finding;
use crate::gate::{Requests, SeriesKey, SeriesName};
use crate::model::run::subject::Subject;
use crate::model::{MemberRecord, Waiver};

/// Why a gate holds a run until the evidence changes or a user resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateHold {
    /// Most clusters without the revision have begun to fail since the run's first update.
    UnchangedFailing,
    /// The series of a workload that served requests have been absent for minutes. `resume` does not end this hold.
    NoData,
    /// A workload has lost its successful requests or its pods.
    TrafficDropped,
    /// The canary pods get too few requests for a verdict, or far less than their share (rule 90).
    PodCanaryNoTraffic,
    /// A workload stays slow, but something other than the revision may be the cause.
    SlowerThanBaseline,
    /// The analysis or a member of an earlier stage has failed, although a later stage has passed a pause.
    EarlierStageFailing,
}

impl GateHold {
    /// Returns the waiting reason.
    pub(crate) fn reason(self) -> Reason {
        match self {
            Self::UnchangedFailing => Reason::UnchangedClustersFailing,
            Self::NoData => Reason::GateNoData,
            Self::TrafficDropped => Reason::TrafficDropped,
            Self::PodCanaryNoTraffic => Reason::PodCanaryNoTraffic,
            Self::SlowerThanBaseline => Reason::SlowerThanBaseline,
            Self::EarlierStageFailing => Reason::EarlierStageFailing,
        }
    }

    /// Returns the verdict that the status shows for the gate.
    pub(crate) fn verdict(self) -> Verdict {
        if self == Self::NoData { Verdict::NoData } else { Verdict::Inconclusive }
    }

    /// Returns what `resume` accepts, or `None` if only new evidence ends the hold.
    pub(crate) fn waiver(self) -> Option<Waiver> {
        match self {
            Self::UnchangedFailing => Some(Waiver::FailingBaseline),
            Self::TrafficDropped => Some(Waiver::Traffic),
            Self::PodCanaryNoTraffic => Some(Waiver::CanaryTraffic),
            Self::SlowerThanBaseline => Some(Waiver::Duration),
            Self::EarlierStageFailing => Some(Waiver::EarlierStages),
            // Missing data is no evidence that a user could accept.
            Self::NoData => None,
        }
    }
}

/// A hold of the gate, with its evidence.
pub(crate) struct Hold<'a> {
    pub kind: GateHold,
    pub evidence: HoldEvidence<'a>,
}

/// What shows a hold.
pub(crate) enum HoldEvidence<'a> {
    /// A failure that a later stage outweighs.
    Failure(Failure<'a>),
    Spreading(Spreading<'a>),
    /// The latest measurement of a series, and the requests that fail beyond the error budget on its member.
    Series {
        series: Box<Series<'a>>,
        failures: Option<Requests>,
    },
    /// A member has had no pods since its update, although it served requests in this period before.
    NoPods {
        member: &'a MemberName,
        before: BaselinePeriod,
    },
}

impl Hold<'_> {
    /// Returns the member that shows the evidence, if it is a single one.
    pub fn member(&self) -> Option<&MemberName> {
        match &self.evidence {
            HoldEvidence::Series { series, .. } => series.key.member.as_ref(),
            HoldEvidence::NoPods { member, .. } => Some(member),
            HoldEvidence::Failure(_) | HoldEvidence::Spreading(_) => None,
        }
    }

    /// Returns whether the evidence is that requests are missing, as in a hang or an outage of the monitoring.
    pub fn lacks_requests(&self) -> bool {
        let sample = match &self.evidence {
            HoldEvidence::Series { series, .. } => series.latest,
            HoldEvidence::Spreading(spreading) => spreading.worst.as_ref().map(|(_, sample)| *sample),
            HoldEvidence::NoPods { .. } => return true,
            HoldEvidence::Failure(_) => None,
        };
        sample.is_some_and(|sample| sample.history.finding.lacks_requests())
    }

    /// Returns whether requests fail beyond the error budget where the hold was found, so that `resume` is bad advice.
    pub fn has_failures(&self) -> bool {
        matches!(self.evidence, HoldEvidence::Series { failures: Some(_), .. })
    }
}

/// Returns the hold that the measurements or alerts of a run in progress cause. It stops updates at once.
pub(super) fn find_hold<'a>(gate: &Assessment<'a>) -> Option<Hold<'a>> {
    // An expedited run is a fix, and waits for no evidence.
    if gate.run.stage().is_expedited {
        return None;
    }
    find_earlier_failure(gate).or_else(|| find_table_hold(gate, Subject::Run))
}

/// Holds for a failure in an earlier stage. That a later one has passed is the evidence for another cause (rule 83).
fn find_earlier_failure<'a>(gate: &Assessment<'a>) -> Option<Hold<'a>> {
    let run = gate.run;
    if run.gating.waivers.earlier_stages || !run.has_later_pass(0) {
        return None;
    }
    let is_outweighed = |stage: usize| run.has_later_evidence(stage);
    let failure = find_alerts(gate, Subject::Run, is_outweighed)
        .or_else(|| find_outside_pause(gate, Subject::Run, is_outweighed))?;
    Some(Hold { kind: GateHold::EarlierStageFailing, evidence: HoldEvidence::Failure(failure) })
}

/// Returns the hold for which the table decides in a stage of `subject` (rule 92).
pub(super) fn find_table_hold<'a>(gate: &Assessment<'a>, subject: Subject) -> Option<Hold<'a>> {
    let stages = gate.stages_at_risk(subject).filter(|stage| !stage.is_ignored());
    stages.rev().find_map(|stage| match gate.ruling(stage).action {
        Action::HoldForUnchanged => {
            let (_, spreading) = gate.unchanged();
            Some(Hold { kind: GateHold::UnchangedFailing, evidence: HoldEvidence::Spreading(spreading.clone()) })
        }
        Action::HoldForUpdated => find_held_series(gate, stage),
        Action::RollBackAndAsk | Action::RetryClusters | Action::Reject | Action::Advance | Action::KeepMeasuring => {
            None
        }
    })
}

fn find_held_series<'a>(gate: &Assessment<'a>, stage: &Stage<'a>) -> Option<Hold<'a>> {
    let findings = stage.judged().iter().map(|series| (series, finding_of(&stage.active, series, gate.inputs.now)));
    let held = findings.filter(|(series, finding)| finding.holds() && series.judged_member().is_some());
    // If all pods have lost their requests, that of the canary is only a symptom.
    let (series, finding) = held.min_by_key(|(series, _)| series.scope == PodScope::Canary)?;
    let kind = match finding {
        // If staging loses its traffic after prod has passed a pause, the hold is that of rule 83.
        _ if gate.run.has_later_evidence(stage.active.stage) => GateHold::EarlierStageFailing,
        Finding::Slow => GateHold::SlowerThanBaseline,
        _ if series.scope == PodScope::Canary => GateHold::PodCanaryNoTraffic,
        Finding::NoData => GateHold::NoData,
        _ => GateHold::TrafficDropped,
    };
    let mut on_member = stage.judged().iter().filter(|other| other.key.member == series.key.member);
    let failures = on_member.find_map(|other| other.latest?.history.rate.find_failures());
    Some(Hold { kind, evidence: HoldEvidence::Series { series: Box::new(series.clone()), failures } })
}

/// Holds for a member that served requests before its update, and has had no pods since. Such a member is not measured.
pub(super) fn find_stopped_member<'a>(gate: &Assessment<'a>) -> Option<Hold<'a>> {
    let Assessment { run, state, inputs, .. } = *gate;
    if run.gating.gate.is_none() || run.stage().is_expedited {
        return None;
    }
    let is_candidate = |(_, record): &(&MemberName, &MemberRecord)| {
        record.idle && run.can_undo(record) && !run.gating.waivers.traffic.covers(record)
    };
    state.records_in(run).filter(is_candidate).find_map(|(member, _)| {
        let baselines = &find_preflight(run, member, inputs)?.baselines;
        // An autoscaler may remove the pods of a revision that has served requests.
        let has_served = |series: &SeriesName| {
            let sample = inputs.evidence.series.get(&SeriesKey::new(series.clone(), Some(member)));
            sample.is_some_and(|sample| {
                sample.gate.run.is_at_or_after(run.id)
                    && (sample.history.passed_at.is_some() || sample.history.traffic.has_served)
            })
        };
        // Only the baseline of a custom query has a value. The others count requests.
        let mut rates = baselines.iter().filter(|(_, one)| one.period.is_some_and(|one| one.value.is_none()));
        if rates.any(|(series, _)| has_served(series)) {
            return None;
        }
        let before = baselines.values().filter_map(|baseline| baseline.period).find(|one| one.requests.total > 0.0)?;
        Some(Hold { kind: GateHold::TrafficDropped, evidence: HoldEvidence::NoPods { member, before } })
    })
}
