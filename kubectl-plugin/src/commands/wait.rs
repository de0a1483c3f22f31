//! `wait`: waits for a revision or one of its stages, and reports the outcome as an exit code.

mod arguments;
mod files;
mod last_apply;
mod progress;
mod report;
mod unblocked;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use crds::{
    ClusterScopeRollout, ClusterScopeRolloutStatus, IMPLICIT_STAGE, OnNewRevision, Phase, Reason, Revision, RunStatus,
    Stage, StagePhase, WaitKind, WaitingOnStatus,
};
use rollout_client::HubClient;
use rollout_client::revision::{format_revision, resolve, spec_revision};
use tokio::time::Instant;

pub(crate) use self::arguments::WaitArguments;
use self::arguments::WaitLimits;
use crate::arguments::Connection;
use crate::commands::watch::{RolloutEvent, RolloutWatcher};
use progress::Progress;
use report::{WaitReport, describe_outcome, print_table};

/// How long a hold must last. The status can lag behind an approval, or behind a strategy that was applied with the rollout.
const HOLD_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Why the wait ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitResult {
    Succeeded,
    /// The waiting reason gives the cause.
    Failed,
    Deleted,
    Quarantined,
    Superseded,
    StageUnknown,
    StageSkipped,
    /// The revision succeeded, but the stage may have been skipped.
    StageUnconfirmed,
    /// The timeout or the grace period of a hold has expired.
    Unfinished,
}

/// What the user is waiting for.
#[derive(Default)]
struct Target<'a> {
    /// The version or hash that the user gave. `None` stands for the first revision that is seen in the spec.
    requested: Option<&'a str>,
    /// The revision, once it is known. It never changes.
    revision: Option<Revision>,
    /// Its version and hash, which the status may forget before the wait ends.
    label: Option<String>,
    /// The accepted revision when the awaited one was last seen in progress.
    predecessor: Option<Revision>,
    stage: Option<&'a str>,
    /// Whether the stage had clusters when the revision's run was last seen. The next run replaces `status.stages`,
    /// possibly before the last stage was ever shown as succeeded.
    stage_had_clusters: Option<bool>,
    /// What the revision waits for, if that needs a user.
    hold: Option<WaitingOnStatus>,
    /// Whether the revision was accepted although no analysis had passed.
    is_unmeasured: bool,
    /// What was not measured before the revision was accepted.
    unmeasured: Vec<String>,
    /// What the rollout was last seen waiting for.
    waiting: Option<WaitingOnStatus>,
}

/// Prints changes until the revision or stage has an outcome, and returns the matching exit code.
pub(crate) async fn run(hub: &HubClient, connection: &Connection, arguments: &WaitArguments) -> Result<ExitCode> {
    let limits = &arguments.limits;
    let Some(name) = &arguments.name else {
        return files::run_for_files(hub, connection, &arguments.files, limits).await;
    };
    let target =
        Target { requested: arguments.revision.as_deref(), stage: limits.stage.as_deref(), ..Target::default() };
    let outcome = wait_for_target(hub, name, target, limits, Instant::now()).await?;
    Ok(print_table(&[outcome]))
}

/// Waits for one rollout, and prints how it has ended. The timeout counts from `started_at`.
async fn wait_for_target(
    hub: &HubClient,
    name: &str,
    mut target: Target<'_>,
    limits: &WaitLimits,
    started_at: Instant,
) -> Result<WaitReport> {
    let timeout = limits.timeout.to_duration().saturating_sub(started_at.elapsed());
    let rollout_watcher = RolloutWatcher::new(hub, name).await?;
    let waiting = wait_for_outcome(rollout_watcher, &mut target, limits);
    let result = tokio::time::timeout(timeout, waiting).await.unwrap_or(Ok(WaitResult::Unfinished))?;
    let outcome = describe_outcome(name, &target, result, limits);
    outcome.print();
    Ok(outcome)
}

async fn wait_for_outcome(
    mut rollout_watcher: RolloutWatcher,
    target: &mut Target<'_>,
    limits: &WaitLimits,
) -> Result<WaitResult> {
    let mut progress = Progress::new(limits);
    let mut hold_deadline = None;
    loop {
        let event = match hold_deadline {
            Some(deadline) => tokio::time::timeout_at(deadline, rollout_watcher.next()).await,
            None => Ok(rollout_watcher.next().await),
        };
        let Ok(event) = event else { return Ok(WaitResult::Unfinished) };
        let Some(RolloutEvent::Applied(rollout)) = event else { return Ok(WaitResult::Deleted) };
        if let Some(outcome) = target.observe(&rollout)? {
            return Ok(outcome);
        }
        if let Some(line) = progress.describe_change(&rollout, target.revision.as_ref()) {
            println!("{line}");
        }
        if target.hold.is_none() || limits.wait_on_hold {
            hold_deadline = None;
        } else {
            hold_deadline.get_or_insert_with(|| Instant::now() + HOLD_GRACE_PERIOD);
        }
    }
}

impl<'a> Target<'a> {
    /// Returns the target for the result of an apply, or `None` if it has no payload.
    fn of_applied(rollout: &ClusterScopeRollout, stage: Option<&'a str>) -> Option<Self> {
        // A success of the same revision from before the apply must not count.
        let predecessor = rollout.status.as_ref().and_then(|status| status.accepted_revision.clone());
        Some(Self { revision: Some(spec_revision(rollout)?), predecessor, stage, ..Self::default() })
    }

    /// Returns the outcome, or `None` if there is none yet or the status describes an earlier spec.
    fn observe(&mut self, rollout: &ClusterScopeRollout) -> Result<Option<WaitResult>> {
        self.hold = None;
        if self.requested.is_none() && self.revision.is_none() {
            self.revision = spec_revision(rollout);
        }
        let status = rollout.status.as_ref();
        let Some(status) = status.filter(|status| Some(status.observed_generation) == rollout.metadata.generation)
        else {
            return Ok(None);
        };
        if let (Some(text), None) = (self.requested, &self.revision) {
            self.revision = resolve(rollout, text)?;
            if self.revision.is_none() {
                return Ok(Some(WaitResult::Superseded));
            }
        }
        if self.label.is_none() {
            self.label = self.revision.as_ref().map(|revision| format_revision(status, revision));
        }
        let is_accepted = status.accepted_revision == self.revision;
        self.is_unmeasured = status.not_measured && is_accepted;
        self.unmeasured = if is_accepted { status.unmeasured.clone() } else { Vec::new() };
        self.waiting.clone_from(&status.waiting_on);
        self.hold = self.find_hold(rollout, status).cloned();
        Ok(self.find_outcome(rollout, status))
    }

    /// Returns the reason that the revision, or a run that it waits behind, needs a user.
    fn find_hold<'s>(
        &self,
        rollout: &ClusterScopeRollout,
        status: &'s ClusterScopeRolloutStatus,
    ) -> Option<&'s WaitingOnStatus> {
        let waiting = match status.runs.iter().find(|run| Some(&run.revision) == self.revision.as_ref()) {
            Some(run) if run.waiting_on.reason == Reason::StageBusy => {
                &status.runs.iter().find(|ahead| ahead.stage == run.stage)?.waiting_on
            }
            Some(run) => &run.waiting_on,
            // This is why the revision cannot start, or what the run ahead of it in the queue waits for.
            None if self.revision == spec_revision(rollout) => status.waiting_on.as_ref()?,
            None => return None,
        };
        waiting.reason.needs_user().then_some(waiting)
    }

    fn find_outcome(
        &mut self,
        rollout: &ClusterScopeRollout,
        status: &ClusterScopeRolloutStatus,
    ) -> Option<WaitResult> {
        let phase = status.phase?;
        let reason = status.waiting_on.as_ref().map(|waiting| &waiting.reason);
        let is_target = |revision: &Revision| self.revision.as_ref() == Some(revision);
        let is_desired = self.revision == spec_revision(rollout);
        let is_accepted = status.accepted_revision.as_ref().is_some_and(is_target);
        let previous = status.rollback.as_ref().and_then(|rollback| rollback.previous_revision.as_ref());
        // The phase and the stages describe the latest run, which may have another revision or be about to be repeated.
        let owns_run = status.revision.as_ref().is_some_and(is_target) && !(is_desired && phase == Phase::Pending);
        let is_replaced = phase == Phase::Pending && rollout.on_new_revision() == OnNewRevision::Supersede;
        let earlier_run = status.runs.iter().find(|run| run.run != status.run && is_target(&run.revision));
        let is_running = (earlier_run.is_some() || (owns_run && status.finished_at.is_none())) && !is_replaced;
        // A revision that runs again may be listed as previously accepted because of its first run.
        let was_accepted = !owns_run && previous.is_some_and(is_target) && status.accepted_revision != self.predecessor;

        let outcome = match (phase, reason) {
            _ if is_desired && reason.and_then(Reason::kind) == Some(WaitKind::InvalidSpec) => {
                return Some(WaitResult::Failed);
            }
            (_, Some(Reason::DegradedAfterSuccess)) if is_accepted => return Some(WaitResult::Failed),
            // Drift is a hold even for a stage that has passed, whose clusters may no longer run the revision.
            _ if owns_run && (phase == Phase::RollingBack || status.is_drifted()) => return None,
            (Phase::RolledBack | Phase::Failed, _) | (_, Some(Reason::CatchUpHeld)) if owns_run => {
                return Some(WaitResult::Failed);
            }
            _ if status.quarantined_revisions.iter().any(is_target) => {
                return (!is_running).then_some(WaitResult::Quarantined);
            }
            // The phase stays `Succeeded` while newly selected members catch up. The spec tolerates deferred members.
            (Phase::Succeeded, None | Some(Reason::Deferred)) if owns_run => Some(WaitResult::Succeeded),
            _ if is_desired || is_running => None,
            // The next run can start without the phase ever being `Succeeded`.
            _ if is_accepted || was_accepted => Some(WaitResult::Succeeded),
            _ => Some(WaitResult::Superseded),
        };
        if is_running {
            self.predecessor.clone_from(&status.accepted_revision);
        }
        if let (Some(run), None) = (earlier_run, outcome) {
            return self.observe_earlier_run(status, run);
        }
        if let Some(inline) = &rollout.spec.rollout_strategy {
            return self.observe_stage(&inline.stages, status, owns_run, outcome);
        }
        // The stages of a referenced strategy are known once a run has pinned them.
        let to_stage =
            |stage: &crds::StageStatus| Stage { name: stage.name.clone(), optional: true, ..Stage::default() };
        let stages: Vec<Stage> = status.stages.iter().map(to_stage).collect();
        if !owns_run && outcome.is_none() {
            return None;
        }
        self.observe_stage(&stages, status, owns_run, outcome)
    }

    /// Checks whether an earlier run has passed the awaited stage.
    fn observe_earlier_run(&mut self, status: &ClusterScopeRolloutStatus, run: &RunStatus) -> Option<WaitResult> {
        let name = self.stage?;
        if run.passed_stages.iter().any(|passed| passed == name) {
            return Some(WaitResult::Succeeded);
        }
        let Some((index, stage)) = status.stages.iter().enumerate().find(|(_, stage)| stage.name == name) else {
            // The stage may have been removed from the spec while the run is in it.
            let is_known = run.stage == name || name == IMPLICIT_STAGE || self.stage_had_clusters == Some(true);
            return (!is_known).then_some(WaitResult::StageUnknown);
        };
        self.stage_had_clusters = Some(stage.total > 0);
        let current = status.stages.iter().position(|stage| stage.name == run.stage)?;
        (index < current).then_some(WaitResult::StageSkipped)
    }

    /// Narrows the `outcome` of a revision that has not failed to the awaited stage, if there is one.
    fn observe_stage(
        &mut self,
        stages: &[Stage],
        status: &ClusterScopeRolloutStatus,
        owns_run: bool,
        outcome: Option<WaitResult>,
    ) -> Option<WaitResult> {
        let Some(name) = self.stage else { return outcome };
        let in_spec = stages.iter().find(|stage| stage.name == name);
        let in_status = status.stages.iter().find(|stage| stage.name == name);
        let in_run = in_status.filter(|_| owns_run);
        let is_implicit = name == IMPLICIT_STAGE && !stages.is_empty();
        if in_spec.is_none() && in_run.is_none() && !is_implicit && self.stage_had_clusters != Some(true) {
            return Some(WaitResult::StageUnknown);
        }
        if owns_run && !status.stages.is_empty() {
            self.stage_had_clusters = Some(in_run.is_some_and(|stage| stage.total > 0));
        }
        // A run that ends in a stage also rolls back the stages that had succeeded.
        let is_rolled_back = status.stages.iter().any(|stage| stage.phase == StagePhase::Failed);
        match (in_run.map(|stage| stage.phase), outcome) {
            (Some(StagePhase::Succeeded), _) if !is_rolled_back => Some(WaitResult::Succeeded),
            (Some(StagePhase::Skipped), _) => Some(WaitResult::StageSkipped),
            (_, Some(WaitResult::Succeeded)) => {
                // A run does not start while a required stage is empty (rule 54).
                let is_required = in_spec.is_some_and(|stage| !stage.optional);
                let has_clusters = in_status.is_none_or(|stage| stage.total > 0);
                let has_run = self.stage_had_clusters.unwrap_or(is_required && has_clusters);
                Some(if has_run { WaitResult::Succeeded } else { WaitResult::StageUnconfirmed })
            }
            _ => outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn workload(version: u8) -> Value {
        json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": format!("v{version}")}})
    }

    fn revision(version: u8) -> Revision {
        Revision::of(&serde_json::from_value(workload(version)).unwrap())
    }

    /// Returns a rollout with version `desired` in its spec and version `running` in its latest run.
    fn rollout(desired: u8, running: u8, phase: &str, mut status: Value) -> ClusterScopeRollout {
        status["observedGeneration"] = json!(3);
        status["revision"] = json!(revision(running));
        status["phase"] = json!(phase);
        let stages = json!([{"name": "qa"}, {"name": "edge", "optional": true}]);
        let spec =
            json!({"workload": workload(desired), "rolloutStrategy": {"onNewRevision": "Queue", "stages": stages}});
        serde_json::from_value(json!({"metadata": {"generation": 3}, "spec": spec, "status": status})).unwrap()
    }

    fn waiting(reason: &str) -> Value {
        json!({"waitingOn": {"reason": reason, "message": ""}, "acceptedRevision": revision(1)})
    }

    fn stage(name: &str, phase: &str) -> Value {
        json!({"stages": [{"name": name, "phase": phase, "total": 1}]})
    }

    /// Waits for version 2.
    fn wait(stage: Option<&str>, updates: &[ClusterScopeRollout]) -> Option<WaitResult> {
        let awaited = revision(2);
        let mut target = Target { requested: Some(awaited.short()), stage, ..Target::default() };
        updates.iter().find_map(|rollout| target.observe(rollout).unwrap())
    }

    #[test]
    fn wait_ends_only_for_the_observed_generation() {
        for (phase, reason, expected) in [
            ("Succeeded", "Deferred", Some(WaitResult::Succeeded)),
            ("Succeeded", "MemberHealth", None),
            ("Succeeded", "Invalid", Some(WaitResult::Failed)),
            ("Succeeded", "CatchUpHeld", Some(WaitResult::Failed)),
            ("Succeeded", "DegradedAfterSuccess", Some(WaitResult::Failed)),
            ("Pending", "StrategyInvalid", Some(WaitResult::Failed)),
            ("RolledBack", "Quarantined", Some(WaitResult::Failed)),
            ("Failed", "StageFailed", Some(WaitResult::Failed)),
            ("Holding", "Approval", None),
            ("Holding", "EarlierRevisionRejected", None),
        ] {
            let mut target = Target::default();
            let mut rollout = rollout(1, 1, phase, waiting(reason));
            assert_eq!(target.observe(&rollout).unwrap(), expected, "{phase} {reason}");
            rollout.metadata.generation = Some(4);
            assert_eq!(target.observe(&rollout).unwrap(), None, "{phase} {reason}");
        }
    }

    #[test]
    fn only_a_hold_that_delays_the_awaited_revision_and_needs_a_user_counts() {
        let is_held = |rollout: &ClusterScopeRollout| {
            let mut target = Target { revision: Some(revision(2)), ..Target::default() };
            assert_eq!(target.observe(rollout).unwrap(), None);
            target.hold.is_some()
        };
        for (reason, expected) in [
            ("Approval", true),
            ("UpdateBlocked", false),
            ("EarlierRevisionRejected", true),
            ("MemberUnreachable", false),
            ("Newer", false),
        ] {
            let mut queued = rollout(2, 1, "Holding", waiting(reason));
            assert_eq!(is_held(&queued), expected, "{reason}");
            queued.metadata.generation = Some(4);
            assert!(!is_held(&queued), "{reason}");
        }
        for (runs, expected) in [
            ([(2, "Approval"), (3, "StageBusy")], true),
            ([(2, "Soak"), (3, "Approval")], false),
            ([(1, "Approval"), (2, "StageBusy")], true),
            ([(1, "Soak"), (2, "StageBusy")], false),
        ] {
            let (latest, reason) = runs[1];
            let mut status = waiting(reason);
            status["run"] = json!(latest);
            status["runs"] = json!(runs.map(|(version, reason)| {
                json!({"run": version, "revision": revision(version), "stage": "qa", "waitingOn": waiting(reason)["waitingOn"]})
            }));
            assert_eq!(is_held(&rollout(latest, latest, "Holding", status)), expected, "{runs:?}");
        }
    }

    #[test]
    fn rule_56_wait_ignores_the_status_of_other_revisions() {
        let updates = [
            rollout(2, 1, "Succeeded", stage("qa", "Succeeded")),
            rollout(2, 1, "Succeeded", waiting("DegradedAfterSuccess")),
            rollout(2, 1, "RolledBack", waiting("CatchUpHeld")),
            rollout(2, 1, "Pending", waiting("DependencyNotReady")),
            rollout(3, 2, "Holding", waiting("Invalid")),
        ];
        assert_eq!((wait(None, &updates), wait(Some("qa"), &updates)), (None, None));
    }

    #[test]
    fn rule_56_wait_finds_the_outcome_after_the_next_run_has_started() {
        for (status, expected) in [
            (json!({"acceptedRevision": revision(2)}), WaitResult::Succeeded),
            (
                json!({"acceptedRevision": revision(3), "rollback": {"revision": revision(3), "previousRevision": revision(2)}}),
                WaitResult::Succeeded,
            ),
            (json!({"quarantinedRevisions": [revision(2)]}), WaitResult::Quarantined),
            (json!({}), WaitResult::Superseded),
        ] {
            assert_eq!(wait(None, &[rollout(4, 4, "Progressing", status)]), Some(expected));
        }
        let dropped_from_queue = rollout(3, 1, "Progressing", json!({}));
        assert_eq!(wait(None, &[dropped_from_queue]), Some(WaitResult::Superseded));
    }

    #[test]
    fn rule_52_wait_for_a_revert_outlasts_the_rollback() {
        let status = json!({"acceptedRevision": revision(2)});
        let updates = [rollout(2, 3, "RollingBack", status.clone()), rollout(2, 2, "Progressing", status)];
        assert_eq!(wait(None, &updates), None);
    }

    #[test]
    fn rule_54_wait_succeeds_only_for_a_stage_that_ran() {
        for (name, phase, stage_phase, expected) in [
            ("qa", "Holding", "Progressing", None),
            ("qa", "Holding", "Succeeded", Some(WaitResult::Succeeded)),
            ("qa", "RollingBack", "Succeeded", None),
            ("qa", "RolledBack", "Succeeded", Some(WaitResult::Failed)),
            ("qa", "Succeeded", "Skipped", Some(WaitResult::StageSkipped)),
            ("typo", "Succeeded", "Succeeded", Some(WaitResult::StageUnknown)),
            (IMPLICIT_STAGE, "Succeeded", "Succeeded", Some(WaitResult::StageUnconfirmed)),
        ] {
            let update = rollout(2, 2, phase, stage("qa", stage_phase));
            assert_eq!(wait(Some(name), &[update]), expected, "{name} {phase} {stage_phase}");
        }
        let updates = [
            rollout(3, 2, "Verifying", stage("edge", "Progressing")),
            rollout(3, 3, "Progressing", json!({"acceptedRevision": revision(2)})),
        ];
        assert_eq!(wait(Some("edge"), &updates), Some(WaitResult::Succeeded));
        assert_eq!(wait(Some("edge"), &updates[1..]), Some(WaitResult::StageUnconfirmed));
        assert_eq!(wait(Some("qa"), &updates[1..]), Some(WaitResult::Succeeded));
    }

    /// Returns a pipeline whose latest run has version 3, and in which version 2 is in this stage.
    fn pipeline(phase: &str, stage: &str) -> ClusterScopeRollout {
        let waiting = json!({"reason": "Soak", "message": ""});
        let status = json!({
            "run": 3, "acceptedRevision": revision(1), "revisions": [{"revision": revision(2), "version": "v2"}],
            "runs": [{"run": 2, "revision": revision(2), "stage": stage, "passedStages": if stage == "qa" { vec![] } else { vec!["qa"] }, "waitingOn": waiting}],
            "stages": [{"name": "qa", "phase": "Failed", "total": 1, "running": {"revision": revision(2)}},
                       {"name": "edge", "phase": "Pending", "total": 1}],
        });
        rollout(3, 3, phase, status)
    }

    #[test]
    fn rule_79_wait_follows_an_earlier_run() {
        for phase in ["Pending", "Progressing", "RollingBack", "RolledBack", "Failed"] {
            let updates = [pipeline(phase, "edge")];
            assert_eq!((wait(None, &updates), wait(Some("edge"), &updates)), (None, None), "{phase}");
            assert_eq!(wait(Some("qa"), &updates), Some(WaitResult::Succeeded), "{phase}");
            assert_eq!(wait(Some("qa"), &[pipeline(phase, "qa")]), None, "{phase}");
            assert_eq!(wait(Some("typo"), &updates), Some(WaitResult::StageUnknown), "{phase}");
        }
        let accepted = rollout(3, 3, "RolledBack", json!({"acceptedRevision": revision(2)}));
        assert_eq!(wait(Some("edge"), &[pipeline("Holding", "edge"), accepted]), Some(WaitResult::Succeeded));
    }

    #[test]
    fn rule_79_wait_keeps_its_revision_when_the_spec_changes() {
        let mut unobserved = rollout(2, 1, "Succeeded", json!({}));
        unobserved.metadata.generation = Some(4);
        let rejected = rollout(3, 3, "Succeeded", json!({"quarantinedRevisions": [revision(2)]}));
        let updates = [unobserved, pipeline("Progressing", "edge"), rejected];
        for requested in [None, Some("v2")] {
            let mut target = Target { requested, ..Target::default() };
            let outcomes = updates.each_ref().map(|update| target.observe(update).unwrap());
            assert_eq!(outcomes, [None, None, Some(WaitResult::Quarantined)]);
        }
    }

    #[test]
    fn rule_22_drifted_success_needs_a_user_even_if_the_stage_has_passed() {
        let waiting = json!({"reason": "Drifted", "message": ""});
        let stages = json!([{"name": "prod", "phase": "Succeeded", "total": 1}]);
        let drifted = rollout(2, 2, "Succeeded", json!({"waitingOn": waiting, "stages": stages}));
        for stage in [None, Some("prod")] {
            let mut target = Target { stage, ..Target::default() };
            assert_eq!(target.observe(&drifted).unwrap(), None);
            assert_eq!(target.hold.map(|hold| hold.reason), Some(Reason::Drifted));
        }
    }

    #[test]
    fn rule_22_refused_repair_or_deleted_workload_holds_a_passed_stage_only_after_a_success() {
        let stages = json!([{"name": "prod", "phase": "Succeeded", "total": 1}]);
        for reason in ["Rejected", "WorkloadMissing"] {
            let status = json!({"waitingOn": {"reason": reason, "message": ""}, "stages": stages});
            for (phase, expected) in [("Succeeded", None), ("Holding", Some(WaitResult::Succeeded))] {
                let mut target = Target { stage: Some("prod"), ..Target::default() };
                assert_eq!(target.observe(&rollout(2, 2, phase, status.clone())).unwrap(), expected, "{reason}");
            }
        }
    }

    #[test]
    fn applied_revision_that_is_replaced_before_the_wait_does_not_succeed() {
        let status = json!({"acceptedRevision": revision(1), "rollback": {"revision": revision(1), "previousRevision": revision(2)}});
        let mut target = Target::of_applied(&rollout(2, 1, "Succeeded", status.clone()), None).unwrap();
        assert_eq!(target.observe(&rollout(3, 3, "Progressing", status)).unwrap(), Some(WaitResult::Superseded));
    }

    #[test]
    fn rule_79_earlier_acceptance_of_the_revision_does_not_count() {
        let status = json!({"acceptedRevision": revision(1), "rollback": {"revision": revision(1), "previousRevision": revision(2)}});
        let updates = [rollout(2, 2, "Progressing", status.clone()), rollout(3, 3, "Progressing", status)];
        assert_eq!(wait(None, &updates), Some(WaitResult::Superseded));
    }
}
