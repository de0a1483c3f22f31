//! The next step of an assignment, be it about images of a workload or about whole objects: from what the hub wants,
//! what was answered before, and what is there. No I/O.

use crds::{Intent, OnDrift, ReportOutcome, WorkloadObservation};

use super::health::Health;
use crate::assignment::Assignment;

/// The message about an assignment that is not as the hub sent it.
pub const PRUNED: &str = "SchemaPruned: the member's API server did not keep the assignment as it was sent, or somebody \
                          edited it; update the RolloutAssignment CRD there";
/// The message about a change of which only a part could be made.
const HALF_DONE: &str = "a part of the change was refused after others were made";
/// The message about a return that knows no way.
pub const NOWHERE: &str = "there is no previous state to return to";

/// The agent's assessment of an assignment, of which its report is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// The outcome in one word.
    pub outcome: ReportOutcome,
    /// The message for people.
    pub message: String,
    /// The reason why the member isn't healthy, in one sentence, as far as that is known; else the message says all.
    pub cause: Option<String>,
    /// Jobs that are complete or were so, as the status keeps them; none: nothing new is known of them.
    pub completed_jobs: Option<Vec<String>>,
    /// The workload in numbers; absent when it does not exist.
    pub workload: Option<WorkloadObservation>,
    /// Hash of what was applied under this rollout uid and revision.
    pub applied_hash: Option<String>,
    /// True if the deadline has passed, and the next step is to go back. This is written down first, so that no restart
    /// applies again what was given up.
    pub gives_up: bool,
}

/// The live state, held against what is wanted.
pub trait Sight {
    /// Hash of what is wanted.
    fn wanted_hash(&self) -> String;
    /// True if what is wanted is there.
    fn is_as_wanted(&self) -> bool;
    /// True if what is there has this hash.
    fn is(&self, hash: &str) -> bool;
    /// True if the agent has begun to set what is wanted, so that what is there may be its own doing.
    fn is_begun(&self) -> bool;
    /// The health of what is there.
    fn health(&self) -> Health;
    /// Jobs that are complete or were so; none where there can't be any.
    fn completed_jobs(&self) -> Option<Vec<String>> {
        None
    }
    /// The message about what is there instead of what was expected.
    fn unexpected(&self) -> String;
    /// The message about what somebody else has changed, where it is left alone, as the assignment wants it so.
    fn reported(&self, assignment: &Assignment) -> String;
    /// The message about what somebody else changes again and again.
    fn contended(&self, assignment: &Assignment) -> String;
}

/// The next step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant)] // One is made and taken apart at a time.
pub enum Next {
    /// Nothing is set; say this.
    Answer(Assessment),
    /// Set what is wanted.
    Set {
        /// True if what is wanted was set before, and somebody has changed it since.
        drifted: bool,
    },
}

/// Decides the next step of an assignment to observe, to apply or to return.
pub fn next(assignment: &Assignment, sight: &impl Sight) -> Next {
    let spec = &assignment.spec;
    let health = sight.health();
    let answer =
        |outcome, message: String| Next::Answer(answer(assignment, Some(health.observation.clone()), outcome, message));
    if spec.intent == Intent::Observe {
        return answer(ReportOutcome::Observed, health.message.clone());
    }
    if stands(assignment) {
        return match &assignment.status {
            Some(said) if said.outcome == ReportOutcome::Contended => {
                answer(ReportOutcome::Contended, said.message.clone())
            }
            _ => answer(ReportOutcome::PreviousChanged, sight.unexpected()),
        };
    }
    let hash = sight.wanted_hash();
    if sight.is_as_wanted() {
        return Next::Answer(Assessment {
            completed_jobs: sight.completed_jobs(),
            ..running(assignment, &health, hash)
        });
    }
    if spec.on_drift == OnDrift::Report {
        return answer(ReportOutcome::Drifted, sight.reported(assignment));
    }
    if assignment.overdue && !assignment.has_given_up() {
        return Next::Answer(gives_up(assignment, health.observation));
    }
    let drifted = assignment.applied_hash() == Some(&hash);
    if drifted && assignment.contested {
        return answer(ReportOutcome::Contended, sight.contended(assignment));
    }
    if drifted || sight.is_begun() || is_expected(assignment, sight) {
        return Next::Set { drifted };
    }
    answer(ReportOutcome::PreviousChanged, sight.unexpected())
}

/// True if the answer that was given under a fence stands, whatever is there. After `PreviousChanged` the hub observes
/// afresh, and what it then finds must not be our doing; after `Contended` nothing is set any more, there or back.
pub fn stands(assignment: &Assignment) -> bool {
    matches!(assignment.answered(), Some(ReportOutcome::PreviousChanged | ReportOutcome::Contended))
}

/// The answer when an error keeps from going on: the deadline runs meanwhile, and passes.
pub fn stumbles(assignment: &Assignment, workload: WorkloadObservation, error: String) -> Assessment {
    if assignment.overdue && !assignment.has_given_up() {
        return Assessment { cause: Some(error), ..gives_up(assignment, workload) };
    }
    Assessment { cause: Some(error.clone()), ..answer(assignment, Some(workload), ReportOutcome::Progressing, error) }
}

/// The answer when a look fails before it is known how the member is: what was seen last still counts. Where nothing is
/// to be set, the API server's no is all that there is to say.
pub fn stumbles_at(assignment: &Assignment, error: String) -> Assessment {
    let seen = assignment.status.as_ref().and_then(|status| status.workload.clone());
    if assignment.spec.intent == Intent::Observe {
        return Assessment { cause: Some(error.clone()), ..answer(assignment, seen, ReportOutcome::Refused, error) };
    }
    stumbles(assignment, seen.unwrap_or_default(), error)
}

/// The answer when one part of a change is there and another one is refused: all of it goes back.
pub fn retreats(assignment: &Assignment, workload: WorkloadObservation, refusal: &str) -> Assessment {
    let message = format!("{HALF_DONE}: {}", refusal.trim_start_matches("nothing was applied: "));
    let cause = Some(message.clone());
    Assessment { gives_up: true, cause, ..answer(assignment, Some(workload), ReportOutcome::Progressing, message) }
}

/// An answer that is not about health.
pub fn answer(
    assignment: &Assignment,
    workload: Option<WorkloadObservation>,
    outcome: ReportOutcome,
    message: String,
) -> Assessment {
    let applied_hash = assignment.applied_hash().map(ToOwned::to_owned);
    Assessment { outcome, message, cause: None, completed_jobs: None, workload, applied_hash, gives_up: false }
}

/// The answer while what is wanted is there.
fn running(assignment: &Assignment, health: &Health, hash: String) -> Assessment {
    let outcome = match health.is_healthy() {
        _ if assignment.has_given_up() => ReportOutcome::Reverted,
        true => ReportOutcome::Healthy,
        false if health.awaits_owner => ReportOutcome::PodDeletionByOwner,
        false => ReportOutcome::Progressing,
    };
    let message =
        if outcome == ReportOutcome::Reverted { returned(assignment, health) } else { health.message.clone() };
    Assessment {
        cause: health.cause.clone(),
        applied_hash: Some(hash),
        gives_up: assignment.overdue && outcome == ReportOutcome::Progressing,
        ..answer(assignment, Some(health.observation.clone()), outcome, message)
    }
}

/// The answer when the deadline has passed before it could even be set, or while something of somebody else's was
/// there.
fn gives_up(assignment: &Assignment, workload: WorkloadObservation) -> Assessment {
    let message = format!("not healthy within {} s: goes back by itself", assignment.spec.deadline_seconds);
    let cause = Some(message.clone());
    Assessment { gives_up: true, cause, ..answer(assignment, Some(workload), ReportOutcome::Progressing, message) }
}

fn returned(assignment: &Assignment, health: &Health) -> String {
    let cause = assignment.status.as_ref().and_then(|status| status.cause.as_ref()).map(|cause| &cause.message);
    let why = match cause {
        Some(refusal) if refusal.starts_with(HALF_DONE) => refusal.clone(),
        Some(cause) => format!("not healthy within {} s ({cause})", assignment.spec.deadline_seconds),
        None => format!("not healthy within {} s", assignment.spec.deadline_seconds),
    };
    format!("{why}: went back by itself; {}", health.message)
}

/// The word for what was done when something was set, for the metrics.
pub fn deed(assignment: &Assignment, drifted: bool) -> &'static str {
    match drifted {
        true => "repaired",
        false if assignment.has_given_up() => "reverted",
        false => "applied",
    }
}

/// The direction in which an assignment goes: what was not healthy in time goes back.
pub fn going(assignment: &Assignment) -> Intent {
    if assignment.has_given_up() { Intent::Return } else { assignment.spec.intent }
}

/// True if what is there is what the hub saw. A return goes back to the recorded state from wherever it is, unless the
/// hub says from where.
fn is_expected(assignment: &Assignment, sight: &impl Sight) -> bool {
    match &assignment.spec.expected_hash {
        _ if assignment.has_given_up() => true,
        Some(expected) => sight.is(expected),
        None => assignment.spec.intent == Intent::Return,
    }
}
