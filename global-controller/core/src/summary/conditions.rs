//! The conditions, in the meaning of kstatus: `Reconciling`, `Stalled` and `Degraded` are true while something is not
//! as it should be, `Ready` when all is done.

use super::{ConditionFact, View};
use crate::campaign::Which;
use crate::gates::NO_REQUESTS;
use crate::tally::Place;
use crate::{DesiredState, MemberTrouble, Rollout, Run, Stage, WaitingOn, words};

pub(super) fn of(view: &View<'_>) -> Vec<ConditionFact> {
    vec![accepted(view), ready(view), reconciling(view), stalled(view), degraded(view), complete(view)]
}

fn accepted(view: &View<'_>) -> ConditionFact {
    match (&view.inputs().desired, &view.waiting) {
        (DesiredState::Invalid { .. }, Some(waiting)) => {
            fact("Accepted", Some(false), waiting.reason(), &waiting.message(view.name()))
        }
        (DesiredState::Present { .. }, Some(waiting @ WaitingOn::NoPayload)) => {
            fact("Accepted", Some(true), waiting.reason(), &waiting.message(view.name()))
        }
        (DesiredState::Present { rollout }, _) => {
            let unmeasured = (!rollout.can_be_measured()).then(|| NO_REQUESTS.to_owned());
            let parts =
                ["the specification is valid".to_owned()].into_iter().chain(unmeasured).chain(mutable_tag(rollout));
            fact("Accepted", Some(true), "Valid", &parts.collect::<Vec<_>>().join("; "))
        }
        _ => fact("Accepted", Some(true), "Valid", "the specification is valid"),
    }
}

/// The remark about the first image without a digest. Images inside manifests are not checked.
fn mutable_tag(rollout: &Rollout) -> Option<String> {
    let images = &rollout.payload.as_ref()?.content.workload()?.images;
    let image = images.values().find(|image| !image.contains('@'))?;
    Some(format!("{image} has no digest, so its tag may mean another image tomorrow"))
}

fn ready(view: &View<'_>) -> ConditionFact {
    if let Some(waiting) = &view.waiting {
        return fact("Ready", Some(false), waiting.reason(), &waiting.message(view.name()));
    }
    if !view.is_done() {
        return fact("Ready", Some(false), "Deleted", "every member has forgotten its assignment");
    }
    let names = |places: &[Place]| -> Vec<String> {
        let tally = view.picture.tally(Which::Latest).into_iter();
        tally.flat_map(|tally| places.iter().flat_map(|place| tally.roster.names(*place))).collect()
    };
    let failed = view.given_back();
    let healthy = view.state().planned().len() - failed.len();
    let sick = names(&[Place::Sick, Place::Unhealthy, Place::Missing, Place::Refused]);
    if !sick.is_empty() {
        let text = format!("{} no longer healthy at the revision: {}", words::members(sick.len()), words::list(&sick));
        return fact("Ready", Some(false), "MemberUnhealthy", &text);
    }
    let silent = names(&[Place::SilentAssigned, Place::Unheard]);
    if !silent.is_empty() {
        let text = format!("{} not heard, so nothing is known: {}", words::members(silent.len()), words::list(&silent));
        return fact("Ready", None, "MemberUnreachable", &text);
    }
    let awaiting = view.picture.troubles(Which::Latest, Place::AwaitingOwner);
    if !awaiting.is_empty() {
        let waiting = WaitingOn::PodDeletionByOwner { members: awaiting };
        return fact("Ready", Some(false), waiting.reason(), &waiting.message(view.name()));
    }
    let partial = words::partial(&view.partial());
    let text = format!("{} healthy at the revision{partial}{}", words::members(healthy), words::tolerated(&failed));
    fact("Ready", Some(true), "Succeeded", &text)
}

fn reconciling(view: &View<'_>) -> ConditionFact {
    match &view.waiting {
        None => fact("Reconciling", Some(false), "Done", "nothing is left to do"),
        Some(waiting) => {
            let idle = matches!(
                waiting,
                WaitingOn::NoPayload
                    | WaitingOn::EmptyPlan
                    | WaitingOn::Paused { .. }
                    | WaitingOn::Approval { .. }
                    | WaitingOn::Owed { .. }
            );
            fact("Reconciling", Some(!idle && !waiting.holds()), waiting.reason(), &waiting.message(view.name()))
        }
    }
}

fn stalled(view: &View<'_>) -> ConditionFact {
    match view.waiting.as_ref().filter(|waiting| waiting.holds()) {
        Some(waiting) => fact("Stalled", Some(true), waiting.reason(), &waiting.message(view.name())),
        None => fact("Stalled", Some(false), "NotStalled", "nothing needs repair"),
    }
}

/// The condition `Degraded`: the trouble of the run, and also that of the catch-up while the catch-up is on hold.
fn degraded(view: &View<'_>) -> ConditionFact {
    let fact = degraded_run(view);
    match &view.catch_up_hold {
        Some(hold) => self::fact(
            fact.kind,
            fact.status,
            &fact.reason,
            &format!("{}; {}", fact.message, hold.message(view.name())),
        ),
        None => fact,
    }
}

fn degraded_run(view: &View<'_>) -> ConditionFact {
    let Some(run) = view.state().run() else {
        return fact("Degraded", Some(false), "NotDegraded", "no run has started");
    };
    let (failed, drifted) = (view.given_back(), &view.drifted);
    let (number, revision) = (run.number, &run.revision);
    match run.stage {
        Stage::RollingBack => {
            let text = format!("run {number} to revision {revision} is rolling back: {}", run.refusal_worded());
            fact("Degraded", Some(true), "RollingBack", &text)
        }
        Stage::RolledBack => {
            let text = format!("run {number} to revision {revision} was rolled back: {}", run.refusal_worded());
            fact("Degraded", Some(true), rolled_back(run), &text)
        }
        Stage::Failed => {
            let text = format!(
                "run {number} to revision {revision} was rolled back, and not every member is back: {}",
                run.refusal_worded()
            );
            fact("Degraded", Some(true), "RollbackIncomplete", &text)
        }
        Stage::Finishing | Stage::GivenUp => {
            let text = format!("run {number} to revision {revision}: {}", run.refusal_worded());
            fact("Degraded", Some(true), "TooManyFailed", &text)
        }
        _ if run.failures > 0 => {
            let text =
                format!("{} of {} allowed failures: {}", run.failures, run.limits.failures, words::list(&failed));
            fact("Degraded", Some(true), "MembersFailed", &text)
        }
        _ if !drifted.is_empty() => {
            let worded: Vec<String> = drifted.iter().map(MemberTrouble::worded).collect();
            let text = format!(
                "{} changed by somebody else: {}",
                words::members(drifted.len()),
                words::list_bounded(&worded, words::MAX_TROUBLES)
            );
            fact("Degraded", Some(true), "MembersDrifted", &text)
        }
        _ => fact("Degraded", Some(false), "NotDegraded", &format!("no member has failed in run {number}")),
    }
}

fn complete(view: &View<'_>) -> ConditionFact {
    let Some(run) = view.current_run() else {
        return fact("Complete", Some(false), "NotStarted", "no run to the wanted revision has started");
    };
    if !run.is_over() {
        return fact("Complete", Some(false), "Running", &format!("run {} is not over", run.number));
    }
    if run.stage == Stage::GivenUp {
        return fact(
            "Complete",
            Some(false),
            "TooManyFailed",
            &format!("run {} ended with too many failures", run.number),
        );
    }
    if run.is_rolled_back() {
        let reason = if run.stage == Stage::Failed { "RollbackIncomplete" } else { rolled_back(run) };
        return fact("Complete", Some(false), reason, &format!("run {} was rolled back{}", run.number, aborted(run)));
    }
    let failed = view.given_back();
    let pending = view.planned(|latest| latest.pending(&view.state().members));
    let partial = words::partial(&view.partial());
    let total = words::members(view.state().planned().len() - failed.len() - pending.len());
    if !pending.is_empty() {
        let text = format!(
            "run {} brought {total} to revision {}{partial}; {} to get it yet: {}{}",
            run.number,
            run.revision,
            words::members(pending.len()),
            words::list(&pending),
            words::tolerated(&failed)
        );
        return fact("Complete", Some(false), "MembersOwed", &text);
    }
    if !failed.is_empty() {
        let tolerated = words::tolerated(&failed);
        let text = format!("run {} brought {total} to revision {}{partial}{tolerated}", run.number, run.revision);
        return fact("Complete", Some(false), "MembersFailed", &text);
    }
    let skipped = words::skipped(&view.state().skipped());
    if run.changed_members {
        let text = format!("run {} brought {total} to revision {}{partial}{skipped}", run.number, run.revision);
        return fact("Complete", Some(true), "Succeeded", &text);
    }
    let text = format!(
        "run {} changed nothing: {total} ran the images of revision {} already{partial}{skipped}",
        run.number, run.revision
    );
    fact("Complete", Some(true), "NothingToDo", &text)
}

/// The end of the run, as a word for programs.
fn rolled_back(run: &Run) -> &'static str {
    if run.refusal.aborted_by.is_some() { "Aborted" } else { "RolledBack" }
}

/// The person who aborted the run, in words: ", aborted by alice", or nothing.
fn aborted(run: &Run) -> String {
    run.refusal.aborted_by.as_ref().map(|who| format!(", aborted by {who}")).unwrap_or_default()
}

fn fact(kind: &'static str, status: Option<bool>, reason: &str, message: &str) -> ConditionFact {
    ConditionFact {
        kind,
        status,
        reason: reason.to_owned(),
        message: words::bounded(message, words::MAX_MESSAGE_CHARS),
    }
}
