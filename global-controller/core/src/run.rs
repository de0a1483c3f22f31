//! A run: one attempt to bring the fleet to a revision. Its record in the store is flat, as 0.1.0 wrote it.

use crds::{IntOrPercent, OnDrift, Revision};
use serde::{Deserialize, Serialize};

use crate::{
    Basis, FailureRules, Gate, GateDefaults, MemberRecord, MemberStage, Millis, OnConflict, Payload, Rollout, Step,
    words,
};

/// One attempt to bring the fleet to a revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    /// The number of the run, from 1, rising.
    pub number: i64,
    /// Hash of the payload.
    pub revision: Revision,
    /// The payload.
    pub payload: crds::Payload,
    /// The time at which the run started.
    pub started_at: Millis,
    /// The time at which the run ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Millis>,
    /// Current step, from 0; `steps.len()` is the implicit last one.
    pub step: usize,
    /// The stage of the run within its step.
    pub stage: Stage,
    /// The specification as last seen.
    #[serde(flatten)]
    pub strategy: Strategy,
    /// The limits as numbers of members.
    #[serde(flatten)]
    pub limits: Limits,
    /// Failures so far, those of members that have left since included, and those of a catch-up.
    pub failures: usize,
    /// The member that failed first, and why, in the words of its agent; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub first_failure: String,
    /// Members that were taken into the plan after the run had succeeded, and whose turn to catch up has come.
    pub caught_up: usize,
    /// True if any member ran something else before this run; if none did, it ends with `NothingToDo`.
    pub changed_members: bool,
    /// The way back: whether members can take back what the run delivers.
    #[serde(default, skip_serializing_if = "WayBack::is_untried")]
    pub way_back: WayBack,
    /// The cause for which the run was refused.
    #[serde(flatten)]
    pub refusal: RunRefusal,
    /// True if a person has asked to try again what failed, and that is not done yet. If the run is over and was
    /// refused, the next one may have the same revision.
    pub retry: bool,
    /// The time at which that was asked: members that were tried since then are not tried again.
    #[serde(default)]
    pub retry_since: Millis,
    /// The gate and its times.
    #[serde(flatten)]
    pub gating: Gating,
    /// Most members that were cordoned when a step passed them over.
    pub passed_over: usize,
}

/// The part of the specification that a run follows, as last seen, so that a change is noticed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Strategy {
    /// Explicit steps.
    pub steps: Vec<Step>,
    /// Seconds of soak.
    pub soak_seconds: u32,
    /// The members that may be in flux at once.
    pub max_concurrency: IntOrPercent,
    /// The rules about what counts as failure and what is done about it.
    pub failure_rules: FailureRules,
    /// True if a person has paused the run.
    pub paused: bool,
    /// The agents' policy about drift after the run's success.
    #[serde(default, skip_serializing_if = "OnDrift::is_repair")]
    pub on_drift: OnDrift,
    /// The agents' policy about fields of whole objects that belong to somebody else.
    #[serde(default, skip_serializing_if = "OnConflict::is_refuse")]
    pub on_conflict: OnConflict,
}

impl Strategy {
    /// The strategy of a rollout.
    pub(crate) fn of(rollout: &Rollout) -> Self {
        let Rollout { soak_seconds, max_concurrency, failures: failure_rules, paused, on_drift, on_conflict, .. } =
            *rollout;
        Self {
            steps: rollout.steps.clone(),
            soak_seconds,
            max_concurrency,
            failure_rules,
            paused,
            on_drift,
            on_conflict,
        }
    }
}

impl Default for Strategy {
    /// The strategy of a specification that says nothing.
    fn default() -> Self {
        Self {
            steps: Vec::new(),
            soak_seconds: 0,
            max_concurrency: IntOrPercent::Count(1),
            failure_rules: FailureRules::default(),
            paused: false,
            on_drift: OnDrift::Repair,
            on_conflict: OnConflict::Refuse,
        }
    }
}

/// The limits of a run as numbers of members. They rise with the waves, and never fall unless their field changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Limits {
    /// The limit that `maxConcurrency` gives.
    #[serde(rename = "fluxLimit")]
    pub flux: usize,
    /// The limit that `maxFailures` gives.
    #[serde(rename = "failureLimit")]
    pub failures: usize,
    /// The limit that `maxUnreachable` gives.
    #[serde(rename = "unreachableLimit")]
    pub unreachable: usize,
    /// The highest that `unreachable` has been: so many members a step may have left behind.
    pub unreachable_most: usize,
}

/// The gate of a run, and the times from which its measurements count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Gating {
    /// The defaults for its gates that the run has taken from the configuration, and keeps; none while no metric source
    /// is configured.
    #[serde(rename = "gateDefaults", default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<GateDefaults>,
    /// The gate that measures during pauses and soak, as last seen; none while no metric source is configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<Gate>,
    /// The trial of the gate before the first member is changed.
    #[serde(default, skip_serializing_if = "Trial::is_done")]
    pub trial: Trial,
    /// The evidence on which the last pause or soak has passed, for people; empty before the first.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub passed_on: String,
    /// The time at which the present pause or soak began, or began anew because the gate changed.
    #[serde(rename = "gateBeganAt")]
    pub began_at: Millis,
    /// The time at which the clock of the pause ended, in a step that waits for approval.
    #[serde(rename = "gateEndedAt")]
    pub ended_at: Millis,
    /// The time at which trouble ended that updated members and the control group had at the same time: nothing from
    /// before it is measured.
    pub troubled_until: Millis,
    /// The time since which measurements in the background count; 0: nothing is measured there.
    pub background_since: Millis,
}

/// The cause for which a run was refused; empty while it is not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunRefusal {
    /// The person who has aborted the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aborted_by: Option<String>,
    /// The person's reason, and the trouble that the run was in: " (no time), while m1 refused the change: no quota".
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub aborted_amid: String,
    /// The reason for which the run was refused, for people; empty while it is not.
    #[serde(rename = "refusedBecause", default, skip_serializing_if = "String::is_empty")]
    pub because: String,
    /// The cause of the run's refusal, if it was refused.
    #[serde(rename = "refusedBy")]
    pub by: RefusedBy,
    /// The questions to the gate that refused the run, if a gate did.
    #[serde(rename = "refusedOn", default, skip_serializing_if = "Option::is_none")]
    pub basis: Option<Basis>,
}

/// The way back from a run: whether members can take back what it delivers. Agents try that by a dry run, as soon as
/// whole objects are applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "is")]
pub enum WayBack {
    /// Nobody has tried it.
    #[default]
    Untried,
    /// Members that have tried it can take it back.
    Open,
    /// A member can't: no further one is touched until a person accepts that.
    Refused {
        /// The member.
        member: String,
        /// Object, field and reason, in the words of its API server.
        reason: String,
    },
    /// A person has accepted that some can't.
    Waived,
}

impl WayBack {
    fn is_untried(&self) -> bool {
        *self == Self::Untried
    }
}

/// The trial of the default gate: a member where the workload is well must have requests that its query finds.
/// Otherwise no pause could ever pass, and the change would be out before anybody knew.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "is")]
pub enum Trial {
    /// Nobody was asked yet.
    Due,
    /// The requests of this member are asked for.
    UnderWay {
        /// The member.
        member: String,
        /// The time at which the trial began.
        since: Millis,
    },
    /// The query has found requests, or there was no reason to try it.
    #[default]
    Done,
}

impl Trial {
    fn is_done(&self) -> bool {
        *self == Self::Done
    }
}

/// The cause of a run's refusal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefusedBy {
    /// Members that failed, or a person.
    #[default]
    Members,
    /// A gate that failed.
    Gate,
}

/// The stage of a run within its step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "name", content = "clock")]
pub enum Stage {
    /// Members of the step are being updated.
    Updating,
    /// All members updated so far were healthy when the pause of the step began.
    Pausing(Clock),
    /// The pause of the step is over, and a person has to approve that it goes on.
    AwaitingApproval,
    /// All members of the plan were healthy when the soak began.
    Soaking(Clock),
    /// The run is over: every planned member was healthy at the revision after the soak, had failed within budget, or
    /// was silent within budget and is owed it. Those, and members that join later, catch up.
    Succeeded,
    /// Too many have failed, and only those that fail return: the members in flux are waited for.
    Finishing,
    /// The run is over: too many have failed. Those that were healthy keep the revision.
    GivenUp,
    /// Too many have failed: every touched member returns.
    RollingBack,
    /// The run is over: every touched member that is heard has returned.
    RolledBack,
    /// The run is over: it was rolled back, and a member that is heard has not returned within its deadline.
    Failed,
}

impl Stage {
    /// The stage in a word, for programs that show the past.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Updating => "Updating",
            Self::Pausing(_) => "Pausing",
            Self::AwaitingApproval => "AwaitingApproval",
            Self::Soaking(_) => "Soaking",
            Self::Succeeded => "Succeeded",
            Self::Finishing => "Finishing",
            Self::GivenUp => "GivenUp",
            Self::RollingBack => "RollingBack",
            Self::RolledBack => "RolledBack",
            Self::Failed => "Failed",
        }
    }
}

/// A durable timer: a crash keeps its end, a person's pause its remaining time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", tag = "state")]
pub enum Clock {
    /// The clock runs.
    Running {
        /// The time at which the clock ends.
        ends_at: Millis,
    },
    /// A person has paused the rollout.
    Stopped {
        /// The time that is left, in milliseconds, at least 0.
        remaining_millis: i64,
    },
}

impl Run {
    /// A run at its very beginning, of a specification that says nothing.
    pub(crate) fn new(number: i64, payload: Payload, started_at: Millis) -> Self {
        let Payload { revision, content } = payload;
        Self {
            number,
            revision,
            payload: content,
            started_at,
            finished_at: None,
            step: 0,
            stage: Stage::Updating,
            strategy: Strategy::default(),
            limits: Limits::default(),
            failures: 0,
            first_failure: String::new(),
            caught_up: 0,
            changed_members: false,
            refusal: RunRefusal::default(),
            retry: false,
            retry_since: 0,
            gating: Gating::default(),
            passed_over: 0,
            way_back: WayBack::Untried,
        }
    }

    /// The stage in the run of a member with this record.
    pub(crate) fn stage_of(&self, record: &MemberRecord) -> MemberStage {
        let speaks_of_it = record.run == self.number || record.stage == MemberStage::Withdrawing;
        if speaks_of_it { record.stage } else { MemberStage::Planned }
    }

    /// Seconds of the current step's pause; in the last step those of the soak.
    pub(crate) fn pause_seconds(&self) -> u32 {
        self.strategy.steps.get(self.step).map_or(self.strategy.soak_seconds, |step| step.pause_seconds)
    }

    /// True if the current step is the implicit last one.
    pub fn in_last_step(&self) -> bool {
        self.step >= self.strategy.steps.len()
    }

    /// True if the run is over.
    pub fn is_over(&self) -> bool {
        matches!(self.stage, Stage::Succeeded | Stage::GivenUp | Stage::RolledBack | Stage::Failed)
    }

    /// True if the run is on its way through the steps.
    pub fn goes_forward(&self) -> bool {
        matches!(self.stage, Stage::Updating | Stage::Pausing(_) | Stage::AwaitingApproval | Stage::Soaking(_))
    }

    /// True if the current step waits for a person's approval in the end.
    pub fn needs_approval(&self) -> bool {
        self.strategy.steps.get(self.step).is_some_and(|step| step.approval.is_some())
    }

    /// Number of the current step for people, from 1; the implicit last one is counted.
    pub fn step_number(&self) -> usize {
        self.step + 1
    }

    /// True if the run is over and gave the revision up, and a person has asked for another run to it.
    pub(crate) fn gives_way(&self) -> bool {
        self.retry && self.is_over() && self.is_refused()
    }

    /// True if too many have failed in the run or a person aborted it, so that its revision is in quarantine.
    pub fn is_refused(&self) -> bool {
        self.is_rolled_back() || matches!(self.stage, Stage::Finishing | Stage::GivenUp)
    }

    /// The failures in words: "2 members failed, 1 allowed; first m1: no image shop:v3".
    pub(crate) fn failures_worded(&self) -> String {
        let count = format!("{} failed, {} allowed", words::members(self.failures), self.limits.failures);
        match (self.first_failure.as_str(), self.failures) {
            ("", _) => count,
            (first, 1) if self.limits.failures == 0 => first.to_owned(),
            (first, 1) => format!("{count}: {first}"),
            (first, _) => format!("{count}; first {first}"),
        }
    }

    /// The reason for which the run was refused, for people; empty while it is not.
    pub(crate) fn refusal_worded(&self) -> String {
        if let Some(who) = &self.refusal.aborted_by {
            return format!("aborted by {who}{}", self.refusal.aborted_amid);
        }
        if self.is_refused() && self.failures > self.limits.failures {
            return self.failures_worded();
        }
        match self.refusal.because.as_str() {
            // Of one that was adopted nobody knows more.
            "" if self.is_refused() => "too many members failed".to_owned(),
            because => because.to_owned(),
        }
    }

    /// True if members that were told to apply, or are told yet, can still fail.
    pub(crate) fn judges(&self) -> bool {
        self.goes_forward() || matches!(self.stage, Stage::Finishing | Stage::Succeeded)
    }

    /// True if the run has succeeded and takes those along who came later or were silent.
    pub(crate) fn catches_up(&self) -> bool {
        self.stage == Stage::Succeeded && self.failures <= self.limits.failures && self.knows_payload()
    }

    /// True if the run's payload is the whole of it. Of a run that was adopted perhaps nobody knows the images, or only
    /// what one member got of them.
    pub(crate) fn knows_payload(&self) -> bool {
        Revision::of(&self.payload) == self.revision
    }

    /// True if the run was rolled back, completely or not, or is being rolled back.
    pub fn is_rolled_back(&self) -> bool {
        matches!(self.stage, Stage::RollingBack | Stage::RolledBack | Stage::Failed)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_record_of_the_first_release_is_read_and_written_as_it_was() {
        let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}});
        let record = json!({
            "number": 2, "revision": "r", "payload": workload, "startedAt": 1, "step": 0,
            "stage": {"name": "rollingBack"}, "steps": [], "soakSeconds": 3, "maxConcurrency": "25%", "fluxLimit": 4,
            "failureRules": FailureRules::default(), "failureLimit": 5, "failures": 6, "unreachableLimit": 7,
            "unreachableMost": 8, "caughtUp": 0, "changedMembers": true, "paused": true, "onDrift": "Report",
            "abortedBy": "ann", "retry": false, "retrySince": 0, "trial": {"is": "due"}, "gateBeganAt": 9, "gateEndedAt": 10,
            "passedOver": 0, "troubledUntil": 11, "backgroundSince": 12, "refusedBecause": "errors", "refusedBy": "Gate",
        });
        let run: Run = serde_json::from_str(&record.to_string()).unwrap();
        assert_eq!((run.limits.failures, run.failures, run.gating.began_at), (5, 6, 9));
        assert_eq!(json!(run), record);
    }
}
