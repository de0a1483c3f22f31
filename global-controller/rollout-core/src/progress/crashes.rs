//! What the container crashes that agents report mean for a step and for the rollback window (rule 28).

use std::collections::BTreeMap;

use super::reports::current_report;
use crate::model::{Inputs, RolloutState, Run};

/// First crashes on no more than one of this many members are routine. In a large fleet, there is always one.
const ROUTINE_MEMBERS_PER_CRASH: usize = 20;

/// Describes a recent crash that is not routine. This reads all records of the run.
pub(crate) fn find_recent_crash(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<String> {
    let updated =
        state.records_in(run).filter(|(name, record)| record.phase.is_assigned() && inputs.is_reachable(name));
    let mut members = 0;
    let mut crashes = Vec::new();
    for (name, record) in updated {
        members += 1;
        let observed = current_report(run, name, record.phase, inputs).and_then(|(_, report)| report.workload.as_ref());
        crashes.extend(observed.and_then(|observed| Some((name, observed.recent_crash.as_ref()?))));
    }
    crashes.retain(|(name, _)| !run.ignores_failures_in(inputs.stage_of(run, name, state.members.get(*name))));
    let (name, crash) = crashes.iter().max_by_key(|(_, crash)| crash.count)?;
    let is_routine = crash.count <= 1 && crashes.len() * ROUTINE_MEMBERS_PER_CRASH <= members;
    match crash.count {
        _ if is_routine => None,
        0 if run.is_finished() => None,
        0 => Some(format!("crashes on cluster {name} could go unnoticed ({})", crash.message)),
        _ => Some(format!("a recent crash on cluster {name} may repeat ({})", crash.message)),
    }
}

/// Returns a description if more members of a successful run keep crashing than `maxFailures` allows, in a stage whose
/// index `is_wanted`.
pub(crate) fn find_crash_loop(
    run: &Run,
    is_wanted: impl Fn(usize) -> bool,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<String> {
    // This runs in every decision, and is much cheaper than looking up each member.
    let mut observed = inputs.reports.values().filter_map(|report| report.workload.as_ref());
    if observed.all(|workload| workload.recent_crash.is_none()) {
        return None;
    }
    let mut by_stage = BTreeMap::new();
    let mut converged =
        state.records_in(run).filter(|(_, record)| record.content.converged_at().is_some() && !run.can_undo(record));
    converged.find_map(|(name, record)| {
        let (_, report) = inputs.report(name)?;
        let looping = report.workload.as_ref().filter(|one| one.pod_state == Some(crds::PodState::CrashLooping))?;
        let crash = &looping.recent_crash.as_ref()?.message;
        let index = inputs.stage_of(run, name, Some(record));
        let failures = by_stage.entry(index).or_insert(run.stage_at(index).failures);
        *failures += 1;
        (is_wanted(index) && *failures > run.stage_at(index).failure_limit())
            .then(|| format!("cluster {name} was crashing repeatedly during the rollback window ({crash})"))
    })
}
