//! Judges the members and the gate of each live run. A failed member rolls back, and too many of them or a failed gate
//! reject the run (rules 28 and 29).

use crds::{ReportOutcome, RollbackMode};

use super::draft::Draft;
use super::{build_assignment, delayed, failures, reject};
use crate::analysis::assess::report::GateReport;
use crate::analysis::assess::rollback::Rollback;
use crate::analysis::describe::report::{describe_failure, describe_isolation, describe_recheck, describe_rejection};
use crate::common::{MemberName, RunId, format};
use crate::model::{CatchUp, Cause, EventKind, Run};
use crate::progress::category::{Category, describe_unhealthy};
use crate::progress::reports::MemberProblem;
use crate::progress::view::RunView;

/// The maximum length of the stored cause of the first member failure.
const MAX_CAUSE_CHARS: usize = 360;

/// Rolls back the members that have failed, and rejects the runs that have.
pub(super) fn judge_runs(draft: &mut Draft<'_>) {
    for id in draft.live_run_ids() {
        for (problem, failure_text) in draft.run_view(id).map(failed_members).unwrap_or_default() {
            let report = problem.format_report();
            let event = format!("Cluster {} {failure_text} ({})", problem.name, crds::strip_log_hints(&report));
            fail_member(draft, id, &problem.name, &event, format_failure(&problem, &failure_text));
        }
        let failure = draft.run_view(id).and_then(find_member_failure).map(|message| (Cause::Members, message));
        let Some((cause, message)) = failure.or_else(|| judge_gate(draft, id)) else { continue };
        let Some(view) = draft.run_view(id) else { continue };
        // A workload that failed its gate beside a pod canary is measured again after the rollback (rule 90).
        let recheck = if cause == Cause::Members { None } else { GateReport::of_view(view).plan_recheck() };
        let headline = format!("Run {} failed{}: {message}", view.run.number, format::in_stage(view.run.stage_name()));
        let effect = reject::reject(draft, id, cause, &message);
        if let Some(failure) = draft.state.find_run_mut(id).and_then(|run| run.failure.as_mut()) {
            failure.recheck = recheck.map(Box::new);
        }
        draft.emit_run_event(id, EventKind::Warning, "RollbackStarted", &format!("{headline}. {effect}"));
    }
    finish_recheck(draft);
}

/// Reports errors that have outlasted a pod canary, once the workload has been measured without it (rule 90).
fn finish_recheck(draft: &mut Draft<'_>) {
    let Some(run) = draft.state.run() else { return };
    let id = run.id;
    let Some(result) = GateReport::of(run, &draft.state, draft.inputs).recheck_result() else { return };
    let damage = describe_recheck(&result);
    let Some(failure) = draft.state.find_run_mut(id).and_then(|run| run.failure.as_mut()) else { return };
    failure.recheck = None;
    if let Some(text) = damage {
        failure.message = format!("{}; {text}", failure.message);
        draft.emit_run_event(id, EventKind::Warning, "ErrorsAfterRollback", &format::capitalize(&text));
    }
}

/// Returns the members that roll back now, each with the text that follows its name.
fn failed_members(view: RunView<'_>) -> Vec<(MemberProblem, String)> {
    let RunView { run, rollout } = view;
    let mut failed = Vec::new();
    for category in [Category::Overdue, Category::UnhealthyTooLong] {
        // Once prod has passed a pause, a member of staging that turns unhealthy only holds the run (rule 83).
        let names = view.members(category).filter(|name| category == Category::Overdue || !view.is_outweighed(name));
        let records = names.filter_map(|name| rollout.state.members.get_key_value(name));
        for (name, record) in records.filter(|(_, record)| run.rolls_back(record)).take(rollout.inputs.batch_size + 1) {
            let problem = view.problem_of(name);
            let timed_out = format!("made no progress for {}", format::duration(run.rules.progress_deadline_seconds));
            let text = match problem.outcome {
                _ if record.stability.is_down => "had an outage".to_owned(),
                _ if category == Category::UnhealthyTooLong => {
                    format!("was {}", describe_unhealthy(Some(record), &run.rules))
                }
                Some(ReportOutcome::Contended) => {
                    "did not become healthy because another field manager keeps changing the workload".to_owned()
                }
                Some(ReportOutcome::Reverted) => format!("{timed_out} and was reverted by its agent"),
                Some(ReportOutcome::HookFailed) => "has a failed hook".to_owned(),
                _ if record.stability.is_crash_looping => "was crashing repeatedly".to_owned(),
                _ => timed_out,
            };
            failed.push((problem, text));
        }
    }
    failed
}

/// Rolls back one member and counts its failure. `event` starts the message of the Event, and the run may quote `cause`.
pub(super) fn fail_member(draft: &mut Draft<'_>, id: RunId, name: &MemberName, event: &str, cause: String) {
    if !draft.reserve_member(name) {
        return;
    }
    let message = format!("{event}. Rolling it back to its previous state.");
    draft.emit_run_event(id, EventKind::Warning, "FailedMember", &message);
    draft.update_record(id, name, |record| {
        record.failed_in = Some(id);
        record.catch_up = record.catch_up.and(Some(CatchUp::Failed));
    });
    failures::remember_failure(draft, id, name);
    build_assignment::roll_back(draft, id, name);
    let Some(run) = draft.state.find_run(id) else { return };
    let index = draft.inputs.stage_of(run, name, draft.state.members.get(name));
    let Some(run) = draft.state.find_run_mut(id) else { return };
    // If the member was the only one to test a variant, the steps restart with the next member that has it (rule 80).
    draft.needs_replan |= run.stage_at(index).untested > 0;
    let worst_before = run.worst_stage().name.clone();
    if let Some(stage) = run.stages.get_mut(index) {
        stage.failures += 1;
    }
    // The run's failure message is about its worst stage, so the member that it quotes must be from that stage.
    if run.first_failure.is_empty() || run.worst_stage().name != worst_before {
        run.first_failure = cause;
    }
}

/// Formats a member failure: "cluster m1 made no progress for 45s (exceeded quota)".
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

/// Returns whether a failure rejects a run without a user.
fn is_judged(run: &Run) -> bool {
    // A retry first resets the failures.
    let awaits_retry = run.is_accepted() && run.retry_requested_at.is_some();
    run.is_progressing() && run.rules.mode == RollbackMode::Automatic && !awaits_retry
}

/// Returns why the failed members of a run reject it, if they do.
fn find_member_failure(view: RunView<'_>) -> Option<String> {
    let run = view.run;
    if !is_judged(run) {
        return None;
    }
    // Failures in the catch-up of an accepted revision only hold that catch-up.
    if run.stages.iter().any(|stage| stage.exceeds_budget() && !(run.is_accepted() && stage.has_succeeded())) {
        return Some(run.describe_member_failures());
    }
    let failed = view.stage(run.stage_index).failed;
    // Step 0 is the `approvalBefore`, which updates no member.
    (failed > 0 && run.step_number() > 0 && have_all_failed(view)).then(|| {
        format!(
            "{} failed and no other cluster{} was updated",
            format::clusters(failed),
            format::in_stage(run.stage_name())
        )
    })
}

/// Rolls back the members that fail the gate alone, and returns why the gate rejects the run, if it does (rule 92).
fn judge_gate(draft: &mut Draft<'_>, id: RunId) -> Option<(Cause, String)> {
    // The gate is evaluated only on complete records. Each iteration takes members out of it, which bounds the loop.
    while !draft.has_more {
        let Draft { state, inputs, .. } = &*draft;
        let run = state.find_run(id).filter(|run| is_judged(run))?;
        let (failures, doubt) = match GateReport::of(run, state, inputs).rollback()? {
            Rollback::Run(rejection) => return Some((rejection.cause(), describe_rejection(&rejection))),
            Rollback::Members(retries) => {
                let failures = retries.failures.iter().map(|(name, failure)| (name.clone(), describe_failure(failure)));
                (failures.collect(), describe_isolation(&retries))
            }
        };
        delayed::roll_back_for_retry(draft, id, &failures, &doubt);
    }
    None
}

/// Returns whether the current stage has no member left that could provide evidence (rule 24).
fn have_all_failed(view: RunView<'_>) -> bool {
    let run = view.run;
    // If prod is repeated for a new variant of the accepted v2, its healthy members with other variants do not count
    // (rule 80).
    if run.is_accepted() && run.stage().is_repeated && !run.admitted.is_empty() {
        let mut evidence = view.admitted_evidence();
        return evidence.all(|(_, category)| matches!(category, Category::RollingBack | Category::RollbackEnded));
    }
    let counts = view.stage(run.stage_index);
    counts.failed == counts.total
}
