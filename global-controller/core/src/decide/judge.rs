//! Third step: members that fail, each on its own; and the budget and the gate, beyond which all go back.

use crds::{ReportOutcome, RollbackMode, RollbackScope};

use super::{assignment, draft::Draft};
use crate::campaign::Which;
use crate::decision::EventKind;
use crate::gates::Judgement;
use crate::tally::{Place, current_report, trouble};
use crate::{MemberStage, MemberTrouble, RefusedBy, Run, Stage, state, words};

/// Characters that are kept of the first member's cause of failure.
const MAX_CAUSE_CHARS: usize = 360;

/// Sends members back that have failed, and all the others after them when there are too many or the gate has failed.
pub(super) fn judge(draft: &mut Draft<'_>, which: Which) {
    judge_members(draft, which);
    if which == Which::Latest {
        judge_gate(draft);
    }
}

fn judge_members(draft: &mut Draft<'_>, which: Which) {
    // A change of the mode does not stop what is under way.
    let automatic =
        |run: &&Run| run.strategy.failure_rules.mode == RollbackMode::Automatic || run.stage == Stage::Finishing;
    let Some(run) = draft.run(which).filter(|run| run.judges()).filter(automatic).cloned() else { return };
    let Some(tally) = draft.tally(which) else { return };
    let (overdue, sick) = (tally.roster.names(Place::Overdue), tally.roster.names(Place::Sick));
    let deadline = words::seconds(run.strategy.failure_rules.progress_deadline_seconds);
    for name in overdue {
        let member = said(draft, &run, &name);
        let late = format!("not healthy within {deadline}");
        let how = match member.outcome {
            Some(ReportOutcome::Contended) => "contended before it was healthy".to_owned(),
            Some(ReportOutcome::Reverted) => format!("{late}, and has returned by itself"),
            _ => late,
        };
        fail(draft, which, &run, &member, &how);
    }
    for name in sick {
        let member = said(draft, &run, &name);
        fail(draft, which, &run, &member, "unhealthy for 60 s without a break");
    }
    if which == Which::Latest
        && let Some(cause) = over_budget(draft)
    {
        refuse(draft, "TooManyFailed", &cause);
    }
}

/// A member with what its agent says to its assignment in the run.
fn said(draft: &Draft<'_>, run: &Run, name: &str) -> MemberTrouble {
    let stage = draft.state.members.get(name).map_or(MemberStage::Planned, |record| run.stage_of(record));
    trouble(name, current_report(run, name, stage, draft.inputs).map(|(_, report)| report))
}

fn fail(draft: &mut Draft<'_>, which: Which, run: &Run, member: &MemberTrouble, how: &str) {
    if !draft.may_change(&member.name) {
        return;
    }
    let message = format!("{} was {how}: it returns to what it ran before", member.worded());
    draft.announce(EventKind::Warning, "FailedMember", &message);
    let since = draft.inputs.now;
    assignment::give_back(draft, which, run, &member.name, MemberStage::Returning { since });
    draft.change_record(which, &member.name, |record| record.failed_in = run.number);
    if let Some(run) = draft.run_mut(which) {
        run.failures += 1;
        if run.first_failure.is_empty() {
            run.first_failure = first_failure(member, how);
        }
    }
}

/// The member, how it failed, and why: "m1: not healthy within 45 s: its pods are refused: exceeded quota".
fn first_failure(member: &MemberTrouble, how: &str) -> String {
    match member.cause() {
        "" => format!("{}: {how}", member.name),
        cause => format!("{}: {how}: {}", member.name, crds::shortened(&without_log(cause), MAX_CAUSE_CHARS)),
    }
}

/// The cause without the command that shows a pod's log: once the member is back the pod is gone. The end of the log, if
/// the agent has told it, stays.
fn without_log(cause: &str) -> String {
    let Some((before, command)) = cause.split_once(crds::LOG_HINT) else { return cause.to_owned() };
    let after = command.split_once("; ").map(|(_, after)| format!("; {after}"));
    format!("{before}{}", after.unwrap_or_default())
}

/// The reason for which all must go back, if they must.
fn over_budget(draft: &mut Draft<'_>) -> Option<String> {
    let given_back = draft.tally(Which::Latest)?.given_back();
    let begun = draft.state.begun().len();
    let run = draft.active_run()?;
    if run.failures > run.limits.failures {
        return Some(run.failures_worded());
    }
    let nobody = begun > 0 && given_back == begun;
    nobody.then(|| format!("{} failed, and no other was updated", words::members(given_back)))
}

/// Ends the run when its gate has failed. With scope `Member` those whose own measurements failed return (rule 29).
fn judge_gate(draft: &mut Draft<'_>) {
    // Those who return would no longer be judged when the run is, in a decision that comes after.
    let judges = |run: &&Run| run.strategy.failure_rules.mode != RollbackMode::Manual;
    let Some(run) = draft.active_run().filter(judges).filter(|_| !draft.more).cloned() else { return };
    let judged = Judgement::of(&draft.state, draft.inputs);
    let Some((judged, cause)) = judged.as_ref().and_then(|judged| Some((judged, judged.failure()?))) else { return };
    if run.strategy.failure_rules.scope == RollbackScope::Member {
        for name in &judged.failed_members {
            let member = trouble(name, draft.inputs.report(name).map(|(_, report)| report));
            fail(draft, Which::Latest, &run, &member, "refused by its metric gate");
        }
    }
    if !draft.more {
        refuse(draft, "GateFailed", cause);
        if let Some(run) = draft.run_mut(Which::Latest) {
            (run.refusal.by, run.refusal.basis) = (RefusedBy::Gate, Some(judged.basis.clone()));
        }
    }
}

/// Ends the way forward: the run goes over to `stage`, and its revision into quarantine.
pub(super) fn give_up(draft: &mut Draft<'_>, stage: Stage) {
    let Some(run) = draft.run_mut(Which::Latest) else { return };
    run.stage = stage;
    run.retry = false;
    let revision = run.revision.clone();
    let quarantine = &mut draft.state.header.quarantine;
    quarantine.retain(|other| *other != revision);
    quarantine.push(revision);
    let surplus = quarantine.len().saturating_sub(state::MAX_QUARANTINED);
    quarantine.drain(..surplus);
}

/// Puts the revision into quarantine; everybody returns, or with scope `Member` those that fail.
fn refuse(draft: &mut Draft<'_>, reason: &'static str, cause: &str) {
    let Some(run) = draft.active_run_mut() else { return };
    run.refusal.because = words::bounded(cause, words::MAX_MESSAGE_CHARS / 2);
    let (number, revision, scope) = (run.number, run.revision.clone(), run.strategy.failure_rules.scope);
    let (stage, reason, what) = match scope {
        RollbackScope::Fleet => {
            (Stage::RollingBack, "RollbackStarted", "every touched member returns to what it ran before")
        }
        RollbackScope::Member => (Stage::Finishing, reason, "members in flux finish, and those that fail return"),
    };
    give_up(draft, stage);
    let message = format!("run {number}: {cause}: {what}, and revision {revision} is not rolled out again");
    draft.announce(EventKind::Warning, reason, &message);
}
