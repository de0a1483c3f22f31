//! Holds an update that would otherwise fail without evidence against its revision (rules 85 and 86). No I/O.

use std::time::{Duration, Instant};

use crds::{PodState, ReportOutcome};

use crate::apply::state_machine::Assessment;
use crate::cluster::assignment::Assignment;
use crate::common::clock;
use crate::health::crashes::Crashes;
use crate::health::footprint::Footprint;
use crate::health::gitops::{PendingSync, SyncState, Visibility};

/// How long a state of Argo CD, Flux or an operator must last to count. They need time to begin, and pass through other
/// states when they retry.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// What one list of an assignment's pods has shown.
#[derive(Clone, Debug, Default)]
pub(super) struct PodFindings {
    /// The old fault of a workload whose health the agent does not judge.
    pub(super) old_fault: Option<String>,
    /// Whether a pod has a fault that its workload did not have before. A starting pod has one.
    pub(super) is_worse: bool,
    /// Whether pods remain to be replaced.
    pub(super) is_updating: bool,
}

/// The observations of one run that can justify a hold.
#[derive(Clone, Debug)]
pub(super) struct Holds {
    /// The length of the progress deadline.
    deadline: Duration,
    progressed_at: Instant,
    is_worse: bool,
    /// What keeps Argo CD, Flux or an operator from reporting health, and since when no pod has had a new fault.
    block: Option<(String, Instant)>,
    /// Whether an old fault was the only one until Helm timed out. Afterward, that fault can end.
    was_blocked_at_timeout: bool,
    /// The time since which only workloads that the agent cannot see have been unready.
    hidden_since: Option<Instant>,
    /// The last time at which the member held because of such workloads.
    hidden_hold_at: Option<Instant>,
}

impl Holds {
    pub(super) fn new(assignment: &Assignment, now: Instant) -> Self {
        let deadline = Duration::from_secs(assignment.spec.deadline_seconds.unsigned_abs());
        // The deadline keeps running while the agent restarts.
        let until = assignment.deadline().and_then(|deadline| deadline.until.as_ref());
        let remaining =
            until.map_or(deadline, |until| until.0.duration_since(clock::now().0).try_into().unwrap_or_default());
        Self {
            deadline,
            progressed_at: now.checked_sub(deadline.saturating_sub(remaining)).unwrap_or(now),
            is_worse: false,
            block: None,
            // A restart of the agent must not end a hold.
            was_blocked_at_timeout: is_holding(assignment),
            hidden_since: None,
            hidden_hold_at: None,
        }
    }

    /// Records a list of the pods.
    pub(super) fn record(&mut self, findings: PodFindings, footprint: &Footprint, now: Instant) {
        let PodFindings { old_fault, is_worse, is_updating } = findings;
        let mut block = old_fault;
        if let Some(command) = footprint.pending_syncs.iter().find_map(|sync| sync.retry_command.as_ref()) {
            // If Helm has rolled back itself, healthy pods say nothing about the revision.
            let shows_pods = |sync: &PendingSync| {
                !sync.is_behind && (sync.visibility == Visibility::Pods || footprint.has_managed_workloads())
            };
            let mut failed = footprint.pending_syncs.iter().filter(|sync| sync.retry_command.is_some());
            if !self.was_blocked_at_timeout && !failed.all(shows_pods) {
                block = None;
            } else if block.is_none() && !is_updating {
                block = Some(format!("Helm timed out before the pods were ready; run in that cluster: {command}"));
            }
        } else {
            self.was_blocked_at_timeout = block.is_some() && !is_worse;
        }
        let since = self.block.take().map_or(now, |(_, since)| since);
        if !is_worse && !footprint.has_unready_object {
            self.block = block.map(|text| (text, since));
        }
        self.is_worse = is_worse;
    }

    /// Returns the fault that alone explains the unready objects, whose controllers excuse nothing.
    pub(super) fn find_block(&self, footprint: &Footprint, assessment: &Assessment, now: Instant) -> Option<String> {
        let (text, since) = self.block.as_ref()?;
        let is_settled = self.has_settled(*since, now) || assessment.starts_rollback;
        (is_settled && awaits_controllers(footprint, assessment)).then(|| text.clone())
    }

    /// Turns the assessment of an update into a hold, if there is a reason for one.
    pub(super) fn assess_update(
        &mut self,
        assignment: &Assignment,
        footprint: &Footprint,
        crashes: &Crashes,
        assessment: &mut Assessment,
        now: Instant,
    ) {
        if assessment.has_progressed || assessment.outcome == ReportOutcome::Healthy {
            self.progressed_at = now;
            self.hidden_hold_at = None;
        }
        let Some(observed) = &assessment.workload else { return };
        let is_broken = self.is_worse && assessment.outcome != ReportOutcome::Healthy;
        if observed.pod_state == Some(PodState::CrashLooping) || assessment.failure.is_some() || is_broken {
            self.hidden_since = None;
            return;
        }
        // The hub has the same deadline, and must learn of the hold before it expires.
        let is_late = now >= self.progressed_at + self.deadline / 2 || assignment.is_overdue || is_holding(assignment);
        let is_stalled = is_late && assessment.outcome == ReportOutcome::Progressing;
        let mut cause = self.find_block(footprint, assessment, now);
        if let Some(hidden) = describe_hidden(assignment, footprint, assessment) {
            let since = *self.hidden_since.get_or_insert(now);
            if is_stalled && (self.has_settled(since, now) || assignment.is_overdue || is_holding(assignment)) {
                self.hidden_hold_at = Some(now);
                cause = cause.or(Some(hidden));
            }
        } else {
            self.hidden_since = None;
        }
        if is_stalled {
            let old_fault = assessment.old_fault.take().filter(|_| !assignment.is_confirmed());
            cause = old_fault.or(cause).or_else(|| describe_stuck_sync(assignment, footprint, assessment));
        }
        if assessment.outcome == ReportOutcome::Healthy || !footprint.has_unready_non_workload {
            cause = cause.or_else(|| crashes.describe_inconclusive(is_stalled, clock::now().0.as_second()));
        }
        if let Some(cause) = cause {
            hold(assessment, cause);
        } else if self.hidden_hold_at.is_some_and(|at| self.has_settled(at, now)) {
            // The end of the hold has restarted the deadline. A Deployment that has failed after its own ten minutes must not
            // get another ten.
            let has_failed = footprint.pending_syncs.iter().any(|sync| sync.state == SyncState::Degraded);
            let is_overdue = now >= self.progressed_at + self.deadline;
            assessment.starts_rollback |= has_failed && is_overdue && assignment.rolls_back_on_deadline();
        }
    }

    fn has_settled(&self, since: Instant, now: Instant) -> bool {
        now >= since + SETTLE_TIME.min(self.deadline / 2)
    }
}

fn is_holding(assignment: &Assignment) -> bool {
    assignment.reported_outcome() == Some(ReportOutcome::UpdateBlocked)
}

fn hold(assessment: &mut Assessment, cause: String) {
    assessment.outcome = ReportOutcome::UpdateBlocked;
    assessment.starts_rollback = false;
    assessment.message = format!("{}; {cause}", assessment.message);
    assessment.cause = Some(cause);
    if let Some(observed) = &mut assessment.workload {
        observed.healthy = false;
    }
}

/// Returns true if everything is applied, and the only unready objects have controllers that wait for workloads.
fn awaits_controllers(footprint: &Footprint, assessment: &Assessment) -> bool {
    let Some(observed) = &assessment.workload else { return false };
    assessment.outcome == ReportOutcome::Progressing
        && observed.updated == observed.desired
        && observed.ready + observed.unchecked < observed.desired
        && !footprint.has_unready_object
}

/// Describes an update that waits only for Flux objects that were failing before it, such as another consumer of its source.
fn describe_stuck_sync(assignment: &Assignment, footprint: &Footprint, assessment: &Assessment) -> Option<String> {
    let observed = assessment.workload.as_ref()?;
    let is_only_object =
        observed.updated == observed.desired && observed.ready + observed.unchecked + 1 == observed.desired;
    let object = &footprint.pending_syncs.first()?.object;
    let are_stuck =
        footprint.pending_syncs.iter().all(|sync| sync.find_stuck_record(assignment.workload_records()).is_some());
    let fault = assessment.cause.as_ref().unwrap_or(&assessment.message);
    (is_only_object && are_stuck)
        .then(|| format!("{object} was already failing before the release; repair or suspend it ({fault})"))
}

/// Describes an update that waits for workloads about which the agent has no evidence.
fn describe_hidden(assignment: &Assignment, footprint: &Footprint, assessment: &Assessment) -> Option<String> {
    if assignment.healthy_at().is_some() || !awaits_controllers(footprint, assessment) {
        return None;
    }
    let syncs = &footprint.pending_syncs;
    let sync = syncs.iter().filter(|sync| sync.state != SyncState::Other).max_by_key(|sync| sync.visibility)?;
    let had_fault = assignment.workload_records().is_some_and(|records| records.had_hidden_fault);
    let finding = match sync.visibility {
        Visibility::Counts | Visibility::Nothing if had_fault => "was already unhealthy before the release",
        Visibility::Nothing if syncs.iter().all(|sync| sync.state != SyncState::Degraded) => "may be slow or stuck",
        _ => return None,
    };
    Some(format!("{} {finding}, and the agent cannot see its pods; check them, then wait or abort", sync.object))
}

#[cfg(test)]
#[path = "holds_test.rs"]
mod tests;
