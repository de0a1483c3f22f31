//! Decides which changes of the status `wait` prints. `watch` prints all of them.

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Phase, Revision, WaitKind, WaitingOnStatus};
use kube::ResourceExt as _;
use rollout_client::revision::{format_revision, spec_revision};
use rollout_client::run::format_step;
use rollout_client::spec::is_observed;

use super::arguments::WaitLimits;
use crate::output::sanitize_line;

/// What has been printed about one rollout.
pub(super) struct Progress {
    /// Whether the wait continues during a hold. Otherwise, its error explains the hold.
    explains_holds: bool,
    /// The last line, without its message. A message changes with every count and deadline.
    last_summary: String,
}

impl Progress {
    pub(super) fn new(limits: &WaitLimits) -> Self {
        Self { explains_holds: limits.wait_on_hold, last_summary: String::new() }
    }

    /// Returns a line if the phase, the step or the cause of a delay has changed for the awaited revision.
    pub(super) fn describe_change(
        &mut self,
        rollout: &ClusterScopeRollout,
        awaited: Option<&Revision>,
    ) -> Option<String> {
        // The status of an earlier spec would show the success of the previous release.
        let status = rollout.status.as_ref().filter(|_| is_observed(rollout))?;
        let revision = awaited.cloned().or_else(|| spec_revision(rollout));
        let (position, waiting) = find_position(status, revision.as_ref())?;
        let label = revision.map(|revision| format!(" {}", format_revision(status, &revision))).unwrap_or_default();
        let delay = waiting.filter(|waiting| waiting.reason.kind() != Some(WaitKind::Routine));
        let reason = delay.map(|waiting| format!(" ({})", waiting.reason)).unwrap_or_default();
        let summary = format!("{}{label}: {position}{reason}", rollout.name_any());
        if summary == self.last_summary {
            return None;
        }
        self.last_summary.clone_from(&summary);
        Some(sanitize_line(&match delay {
            Some(waiting) if self.explains_holds || !waiting.reason.needs_user() => {
                format!("{summary}: {}", waiting.message_with_steps())
            }
            _ => summary,
        }))
    }
}

/// Returns where a revision is, such as "Verifying, stage prod, step 1/2", and what it waits for.
fn find_position<'a>(
    status: &'a ClusterScopeRolloutStatus,
    revision: Option<&Revision>,
) -> Option<(String, Option<&'a WaitingOnStatus>)> {
    if let Some(run) = status.runs.iter().find(|run| run.run != status.run && Some(&run.revision) == revision) {
        return Some((format_step(&run.stage, run.step), Some(&run.waiting_on)));
    }
    let position = match status.phase? {
        _ if status.revision.as_ref() != revision => "not started".to_owned(),
        Phase::Succeeded => "accepted, but not yet healthy on all clusters".to_owned(),
        phase @ (Phase::Pending | Phase::RollingBack) => phase.as_str().to_owned(),
        phase => format!("{}, {}", phase.as_str(), format_step(&status.stage, &status.step_summary)),
    };
    Some((position, status.waiting_on.as_ref()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_changes_of_the_phase_the_step_and_the_delay_are_printed() {
        let mut progress = Progress { explains_holds: false, last_summary: String::new() };
        let updates = [
            (1, "Succeeded", "2/2", "Deferred", "the previous release"),
            (2, "Progressing", "1/2", "Observation", "m1"),
            (2, "Progressing", "1/2", "MemberHealth", "It will be rolled back if it makes no progress by 10:00"),
            (2, "Verifying", "1/2", "Pause", "100 requests"),
            (2, "Verifying", "1/2", "Measurement", "200 requests"),
            (2, "Holding", "1/2", "Approval", "needs an approval"),
            (2, "Holding", "2/2", "MemberUnreachable", "m2 for 20s"),
            (2, "Holding", "2/2", "MemberUnreachable", "m2 for 30s"),
        ];
        let lines = updates.into_iter().filter_map(|(observed, phase, step, reason, message)| {
            let status = json!({"observedGeneration": observed, "revision": "b", "phase": phase, "stepSummary": step,
                                "healthySummary": message, "waitingOn": {"reason": reason, "message": message}});
            let object = json!({"metadata": {"name": "web", "generation": 2}, "spec": {}, "status": status});
            progress.describe_change(&serde_json::from_value(object).unwrap(), Some(&Revision("b".into())))
        });
        let expected = [
            "web b: Progressing, step 1/2",
            "web b: Verifying, step 1/2",
            "web b: Holding, step 1/2 (Approval)",
            "web b: Holding, step 2/2 (MemberUnreachable): m2 for 20s",
        ];
        assert_eq!(lines.collect::<Vec<_>>(), expected);
    }
}
