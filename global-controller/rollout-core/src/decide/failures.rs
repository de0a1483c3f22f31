//! Handles failures. Rolls back individual failed members, and fails the run if the failure budget is exceeded or the
//! gate fails.
//!
//! The functions here change the [`Draft`], the decision under construction. Member failures are handled for each
//! [`crate::Campaign`] (the latest run or the catch-up), but only the latest run can fail as a whole.

use crds::{ReportOutcome, RollbackMode, RollbackScope};

use super::build_assignment;
use super::draft::Draft;
use crate::analysis::GateEvaluation;
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::model::state;
use crate::progress::reports::{current_report, member_problem};
use crate::progress::tally::{MemberCategory, describe_unhealthy};
use crate::{FailureCause, MemberPhase, MemberProblem, Run, RunPhase};

/// The maximum length of the stored cause of the first member failure.
const MAX_CAUSE_CHARS: usize = 360;

/// Rolls back failed members, and fails the run if too many have failed or the gate has failed.
pub(super) fn handle_failures(draft: &mut Draft<'_>, kind: CampaignKind) {
    handle_member_failures(draft, kind);
    if kind == CampaignKind::Latest {
        handle_gate_failure(draft);
    }
}

fn handle_member_failures(draft: &mut Draft<'_>, kind: CampaignKind) {
    // Failed members roll back only in automatic mode. The exception is a run that has already failed and is finishing,
    // which continues even if the mode was changed to manual.
    let rolls_back_automatically =
        |run: &&Run| run.strategy.failure_rules.mode == RollbackMode::Automatic || run.phase == RunPhase::Finishing;
    let Some(run) = draft.run(kind).filter(|run| run.evaluates_members()).filter(rolls_back_automatically).cloned()
    else {
        return;
    };
    let Some(tally) = draft.tally(kind) else { return };
    let (overdue, unhealthy) =
        (tally.groups.names(MemberCategory::Overdue), tally.groups.names(MemberCategory::UnhealthyTooLong));
    let deadline = format::duration(run.strategy.failure_rules.progress_deadline_seconds);
    for name in overdue {
        let problem = reported_problem(draft, &run, &name);
        let timed_out = format!("did not become healthy within {deadline}");
        let failure_text = match problem.outcome {
            Some(ReportOutcome::Contended) => {
                "did not become healthy because another field manager keeps changing the workload".to_owned()
            }
            Some(ReportOutcome::Reverted) => format!("{timed_out} and was reverted by its agent"),
            Some(ReportOutcome::HookFailed) => "has a failed hook".to_owned(),
            _ if draft.state.members.get(&name).is_some_and(|record| record.stability.is_crash_looping) => {
                "was crashing repeatedly".to_owned()
            }
            _ => timed_out,
        };
        fail_member(draft, kind, &run, &problem, &failure_text);
    }
    for name in unhealthy {
        let problem = reported_problem(draft, &run, &name);
        let reason = describe_unhealthy(draft.state.members.get(&name), &run.strategy.failure_rules);
        fail_member(draft, kind, &run, &problem, &format!("was {reason}"));
    }
    if kind == CampaignKind::Latest
        && let Some(cause) = failure_budget_violation(draft)
    {
        fail_run(draft, "MaxFailuresExceeded", &cause);
    }
}

/// Returns a member with its agent's report on its assignment in the run.
fn reported_problem(draft: &Draft<'_>, run: &Run, name: &str) -> MemberProblem {
    let phase = draft.state.members.get(name).map_or(MemberPhase::Planned, |record| run.phase_of(record));
    member_problem(name, current_report(run, name, phase, draft.inputs).map(|(_, report)| report))
}

/// Rolls back one member and counts its failure. `failure_text` follows the name of the member.
pub(super) fn fail_member(
    draft: &mut Draft<'_>,
    kind: CampaignKind,
    run: &Run,
    problem: &MemberProblem,
    failure_text: &str,
) {
    if !draft.reserve_member(&problem.name) {
        return;
    }
    let message = format!(
        "Cluster {} {failure_text} ({}). Rolling it back to its previous state.",
        problem.name,
        problem.format_report()
    );
    draft.emit_event(EventKind::Warning, "FailedMember", &message);
    let since = draft.inputs.now;
    build_assignment::roll_back(draft, kind, run, &problem.name, MemberPhase::RollingBack { since });
    draft.update_record(kind, &problem.name, |record| record.failed_in = run.number);
    let index = draft.inputs.stage_of(run, &problem.name, draft.state.members.get(&problem.name));
    let Some(run) = draft.run_mut(kind) else { return };
    let worst_before = run.worst_stage().name.clone();
    if let Some(stage) = run.stages.get_mut(index) {
        stage.failures += 1;
    }
    if run.first_failure.is_empty() || run.worst_stage().name != worst_before {
        run.first_failure = format_failure(problem, failure_text);
    }
}

/// Formats a member failure: "cluster m1 did not become healthy within 45s (exceeded quota)".
fn format_failure(problem: &MemberProblem, failure_text: &str) -> String {
    match problem.cause() {
        "" => format!("cluster {} {failure_text}", problem.name),
        cause => format!(
            "cluster {} {failure_text} ({})",
            problem.name,
            crds::shorten_message(&crds::strip_log_hints(cause), MAX_CAUSE_CHARS)
        ),
    }
}

/// Returns the cause if the run must fail because of member failures.
fn failure_budget_violation(draft: &mut Draft<'_>) -> Option<String> {
    let index = draft.active_run()?.stage_index;
    let failed = draft.tally(CampaignKind::Latest)?.stage(index).failed;
    let run = draft.active_run()?;
    if run.exceeds_budget() {
        return Some(run.describe_member_failures());
    }
    let all_failed = failed > 0 && failed == run.stage().started;
    all_failed.then(|| {
        format!(
            "{} failed and no other cluster{} was updated",
            format::clusters(failed),
            format::in_stage(run.stage_name())
        )
    })
}

/// Fails the run if its gate has failed. With scope `Member`, the members whose own measurements failed roll back (rule
/// 29).
fn handle_gate_failure(draft: &mut Draft<'_>) {
    // Skip this while the decision has work left over. Members rolled back now would no longer be measured, so a later
    // decision might not see that the gate failed.
    let is_automatic = |run: &&Run| run.strategy.failure_rules.mode != RollbackMode::Manual;
    let Some(run) = draft.active_run().filter(is_automatic).filter(|_| !draft.has_more).cloned() else { return };
    let evaluation = GateEvaluation::of(&draft.state, draft.inputs);
    let Some((evaluation, cause)) =
        evaluation.as_ref().and_then(|evaluation| Some((evaluation, evaluation.failure()?)))
    else {
        return;
    };
    if run.strategy.failure_rules.scope == RollbackScope::Member {
        for name in &evaluation.failed_members {
            let problem = member_problem(name, draft.inputs.report(name).map(|(_, report)| report));
            fail_member(draft, CampaignKind::Latest, &run, &problem, "failed its gate");
        }
    }
    if !draft.has_more {
        fail_run(draft, "GateFailed", cause);
        if let Some(run) = draft.run_mut(CampaignKind::Latest) {
            (run.failure.cause, run.failure.evidence) = (FailureCause::Gate, Some(evaluation.evidence.clone()));
        }
    }
}

/// Stops the run's progress by moving it to `phase` and quarantining its revision.
pub(super) fn stop_and_quarantine(draft: &mut Draft<'_>, phase: RunPhase) {
    let Some(run) = draft.run_mut(CampaignKind::Latest) else { return };
    run.phase = phase;
    run.retry = false;
    let revision = run.revision.clone();
    quarantine(draft, revision);
}

pub(super) fn quarantine(draft: &mut Draft<'_>, revision: crds::Revision) {
    let quarantine = &mut draft.state.header.quarantine;
    quarantine.retain(|other| *other != revision);
    quarantine.push(revision);
    let surplus = quarantine.len().saturating_sub(state::MAX_QUARANTINED);
    quarantine.drain(..surplus);
}

/// Fails the run and quarantines its revision. All updated members roll back or, with scope `Member`, only those that
/// fail.
fn fail_run(draft: &mut Draft<'_>, reason: &'static str, cause: &str) {
    let Some(run) = draft.active_run_mut() else { return };
    run.failure.message = format::truncate_middle(cause, format::MAX_MESSAGE_CHARS / 2);
    let (number, revision, scope) = (run.number, run.revision.clone(), run.strategy.failure_rules.scope);
    let stage = format::in_stage(run.stage_name());
    let (phase, reason, effect) = match scope {
        RollbackScope::Fleet => {
            (RunPhase::RollingBack, "RollbackStarted", "All updated clusters are being rolled back")
        }
        RollbackScope::Member => {
            (RunPhase::Finishing, reason, "Updates in progress finish, and failed clusters roll back")
        }
    };
    stop_and_quarantine(draft, phase);
    let short_revision = revision.short();
    let message = format!("Run {number} failed{stage}: {cause}. {effect}. Revision {short_revision} is quarantined.");
    draft.emit_event(EventKind::Warning, reason, &message);
}
