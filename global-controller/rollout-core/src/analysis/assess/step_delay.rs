//! Finds what keeps a step from ending for a moment, although it neither fails nor holds the run.

use crds::Verdict;

use super::assessment::{Assessment, Concern};
use super::findings::finding_of;
use super::spreading::Spreading;
use crate::analysis::series::state::Series;
use crate::model::{Clock, RunPhase};
use crate::progress::crashes::find_recent_crash;

/// Why a step does not end yet.
pub(crate) enum StepDelay<'a> {
    /// A container has crashed lately, as its agent has described.
    Crash(String),
    /// In a stage that is in no pause, the last measurement has failed or requests are missing.
    Series(Box<Series<'a>>),
    /// Most unchanged clusters have just fallen silent. The release may have hung the old version, and the next step would widen
    /// it before row 4 holds (rule 92).
    SilentUnchanged(Spreading<'a>),
}

/// Returns what keeps the current step from ending, if it otherwise could.
pub(super) fn find_step_delay<'a>(gate: &Assessment<'a>) -> Option<StepDelay<'a>> {
    let Assessment { run, state, inputs, .. } = *gate;
    let can_end = match run.phase {
        _ if run.stage().is_expedited => false,
        RunPhase::Pausing(Clock::Running { ends_at }) | RunPhase::Soaking(Clock::Running { ends_at }) => {
            ends_at <= inputs.now
        }
        RunPhase::Updating => run.pause_seconds() == 0,
        RunPhase::AwaitingApproval => true,
        _ => false,
    };
    if !can_end {
        return None;
    }
    if let Some(crash) = find_recent_crash(run, state, inputs) {
        return Some(StepDelay::Crash(crash));
    }
    if gate.concern() == Concern::None {
        return None;
    }
    if let Some(series) = find_bad_measurement(gate) {
        return Some(StepDelay::Series(Box::new(series.clone())));
    }
    let (unchanged, spreading) = gate.unchanged();
    (!run.may_be_fix() && unchanged.is_mostly_silent()).then(|| StepDelay::SilentUnchanged(spreading.clone()))
}

fn find_bad_measurement<'s, 'a>(gate: &'s Assessment<'a>) -> Option<&'s Series<'a>> {
    // The report of a pause itself waits for a failed measurement in another stage, and turns a long wait into a hold.
    let has_failed = |series: &Series<'_>| gate.pause().is_none() && series.verdict() == Some(Verdict::Fail);
    gate.stages().filter(|stage| stage.active.is_outside_pause && !stage.is_ignored()).find_map(|stage| {
        let mut tolerated = stage.judged().iter().filter(|series| !series.exceeds_failure_limit());
        tolerated
            .find(|series| has_failed(series) || finding_of(&stage.active, series, gate.inputs.now).lacks_requests())
    })
}
