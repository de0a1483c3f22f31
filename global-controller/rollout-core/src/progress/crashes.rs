//! Decides whether the container crashes that agents report delay a step or fail the rollback window (rules 28 and 58).

use std::collections::BTreeMap;

use super::reports::current_report;
use crate::common::MemberName;
use crate::model::{Inputs, RolloutState, Run};

/// First crashes on no more than one of this many members are routine. In a large fleet, there is always one.
const ROUTINE_MEMBERS_PER_CRASH: usize = 20;

/// The crash count that an agent reports if it cannot list the pods. The message is then its error.
const PODS_UNREADABLE: i32 = 0;

/// Describes the worst recent crash, unless it is routine. This reads all records of the run.
///
/// The result delays the end of a step, and sets `Degraded` after a success.
pub(crate) fn find_recent_crash(run: &Run, state: &RolloutState, inputs: &Inputs) -> Option<String> {
    // The last report of an unreachable member would show its crash as recent for as long as it is away.
    let updated =
        state.records_in(run).filter(|(name, record)| record.phase.is_assigned() && inputs.is_reachable(name));
    let mut updated_count = 0;
    let mut crashes = Vec::new();
    for (name, record) in updated {
        updated_count += 1;
        let workload = current_report(run, name, record.phase, inputs).and_then(|(_, report)| report.workload.as_ref());
        let Some(crash) = workload.and_then(|workload| workload.recent_crash.as_ref()) else { continue };
        // If a user has resumed the run despite failures in staging, a crash there no longer delays prod (rule 83).
        if !run.ignores_failures_in(inputs.stage_of(run, name, Some(record))) {
            crashes.push((name, crash));
        }
    }
    let (name, worst) = crashes.iter().max_by_key(|(_, crash)| crash.count)?;
    // Of 40 updated members, two may have a first crash or unreadable pods. A second crash is never routine.
    if worst.count <= 1 && crashes.len() * ROUTINE_MEMBERS_PER_CRASH <= updated_count {
        return None;
    }
    match worst.count {
        // Unreadable pods delay a step like a first crash, but are no reason to call a finished rollout degraded.
        PODS_UNREADABLE if run.is_finished() => None,
        PODS_UNREADABLE => Some(format!("crashes on cluster {name} could go unnoticed ({})", worst.message)),
        _ => Some(format!("a recent crash on cluster {name} may repeat ({})", worst.message)),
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
    let mut failures_by_stage = BTreeMap::new();
    // If v2 repeats a stage for a new variant, the steps judge that variant, and the window the other members.
    let converged =
        state.records_in(run).filter(|(_, record)| record.content.converged_at().is_some() && !run.can_undo(record));
    for (name, record) in converged {
        let Some(crash) = reported_crash_loop(name, inputs) else { continue };
        let index = inputs.stage_of(run, name, Some(record));
        let stage = run.stage_at(index);
        // With `maxFailures: 1`, one crash loop is too many if another member of the stage failed during the run.
        let failures = failures_by_stage.entry(index).or_insert(stage.failures);
        *failures += 1;
        if is_wanted(index) && *failures > stage.failure_limit() {
            return Some(format!("cluster {name} was crashing repeatedly during the rollback window ({crash})"));
        }
    }
    None
}

/// Returns the agent's description of the crash, if it reports a crash loop.
fn reported_crash_loop<'a>(name: &MemberName, inputs: &'a Inputs) -> Option<&'a str> {
    let (_, report) = inputs.report(name)?;
    let workload = report.workload.as_ref()?;
    let crash = workload.recent_crash.as_ref()?;
    (workload.pod_state == Some(crds::PodState::CrashLooping)).then_some(&crash.message)
}
