//! How one run of a rollout is going, and what its user should do.

use crds::{GateStatus, NextStep, Phase, Reason, RollbackMode, Verdict, WaitKind, WaitingOnStatus};
use rollout_core::{Outlook, RunNumber};
use serde::Serialize;
use serde_json::{Value, json};

use super::actions::{Button, Offer};
use super::query::DisplayState;
use super::text::{Text, capitalize};
use super::types::{RolloutView, RunView};

const NOTHING_TO_DO: &str = "Nothing to do.";

/// A rollout as one of its runs sees it. In a pipeline, each run has its own state.
#[derive(Clone, Copy)]
pub(super) struct RunFocus<'a> {
    pub rollout: &'a RolloutView,
    pub number: i64,
    pub state: DisplayState,
    pub phase: Option<Phase>,
    /// Why the run was rejected, if it was.
    pub cause: Option<&'a str>,
    waiting: Option<&'a WaitingOnStatus>,
    gate: Option<&'a GateStatus>,
    outlook: Option<&'a Outlook>,
    /// The run, if it is in progress.
    active: Option<&'a RunView>,
}

/// The icon and color of a verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Style {
    Passing,
    Verifying,
    #[serde(untagged)]
    State(DisplayState),
}

#[derive(Debug, Default, Serialize)]
struct Advice {
    /// What the state is about. May be empty.
    subject: String,
    sentence: Text,
    /// In order of preference. The page shows the first one that its user may press.
    buttons: Vec<Button>,
}

impl Advice {
    fn new(sentence: &str, buttons: &[Button]) -> Self {
        Self { subject: String::new(), sentence: sentence.into(), buttons: buttons.to_vec() }
    }

    fn about(self, subject: &str) -> Self {
        Self { subject: capitalize(subject), ..self }
    }
}

impl<'a> RunFocus<'a> {
    /// Returns the latest run with the state of the rollout as a whole.
    pub fn of_rollout(rollout: &'a RolloutView) -> Self {
        let number = rollout.run;
        let rejected = rollout.rejected_runs.iter().find(|rejected| rejected.run.get() == number);
        Self {
            rollout,
            number,
            state: rollout.state,
            phase: rollout.phase,
            cause: rejected.map(|rejected| rejected.cause.as_str()),
            waiting: rollout.waiting_on.as_ref(),
            gate: rollout.gate.as_ref(),
            outlook: rollout.outlooks.get(&RunNumber::new(number)),
            active: rollout.runs.iter().find(|run| run.status.run == number),
        }
    }

    /// Returns one run with its own state.
    pub fn of_run(rollout: &'a RolloutView, number: i64) -> Self {
        let is_latest = number == rollout.run;
        if is_latest && rollout.outlooks.keys().all(|measured| measured.get() == number) {
            return Self::of_rollout(rollout);
        }
        let active = rollout.runs.iter().find(|run| run.status.run == number);
        let rejected = rollout.rejected_runs.iter().find(|rejected| rejected.run.get() == number);
        let outlook = rollout.outlooks.get(&RunNumber::new(number));
        let (state, phase) = match (rejected, active) {
            (Some(rejected), _) if rejected.phase == Phase::Failed => (DisplayState::Attention, rejected.phase),
            (Some(rejected), _) => (DisplayState::RolledBack, rejected.phase),
            (None, Some(active)) => (active.state, active.phase),
            (None, None) if outlook.is_some_and(Outlook::is_at_risk) => (DisplayState::AtRisk, Phase::Succeeded),
            (None, None) if rollout.not_measured => (DisplayState::NotMeasured, Phase::Succeeded),
            (None, None) => (DisplayState::Updated, Phase::Succeeded),
        };
        Self {
            rollout,
            number,
            state,
            phase: Some(phase),
            cause: rejected.map(|rejected| rejected.cause.as_str()),
            waiting: active.map(|run| &run.status.waiting_on).or(rollout.waiting_on.as_ref().filter(|_| is_latest)),
            gate: rollout.gate.as_ref().filter(|_| is_latest),
            outlook,
            active,
        }
    }

    /// Returns everything that the page shows about the run, except its ladder. `version` names its revision.
    pub fn to_json(self, version: &str, offers: &[Offer]) -> Value {
        let advice = self.mention_pause(self.advise(version));
        let reason = self.waiting.map(|waiting| &waiting.reason);
        let timer = self.waiting.filter(|waiting| matches!(waiting.reason, Reason::Pause | Reason::Soak));
        let (risk_metric, blind_metric, retried) = match self.outlook {
            Some(Outlook::Metric { metric, .. }) if self.state == DisplayState::AtRisk => (Some(metric), None, None),
            Some(Outlook::NoData { metric, .. }) => (None, Some(metric), None),
            Some(Outlook::Retry { cluster }) => (None, None, Some(cluster)),
            _ => (None, None, None),
        };
        let is_live = self.outlook.is_some();
        let expects_measurements = is_live && self.gate.is_some() && !self.is_unmeasured();
        json!({
            "run": self.number,
            "version": version,
            "phase": self.phase,
            "reason": reason,
            "verdict": self.verdict(),
            "details": self.details(&advice.sentence),
            "advice": advice,
            "actions": offers,
            "hasFailed": self.state == DisplayState::RolledBack || self.phase == Some(Phase::Failed),
            "stepEndsAt": timer.and_then(|waiting| waiting.until.as_ref()),
            // A step that passed is no longer good news after a rollback, and without analysis it never was.
            "arePassesGood": self.cause.is_none() && self.state != DisplayState::NotMeasured && !self.is_unmeasured(),
            "charts": {
                "isLive": is_live,
                "isRolledBack": self.cause.is_some(),
                "riskMetric": risk_metric,
                "blindMetric": blind_metric,
                "retried": retried,
                "emptyNote": if expects_measurements { "No measurements yet" } else { "No metrics were measured" },
            },
        })
    }

    fn is_unmeasured(&self) -> bool {
        self.gate.is_some_and(|gate| gate.mode.is_some())
    }

    fn describe_unmeasured(&self) -> Option<String> {
        let gaps = &self.rollout.unmeasured;
        (self.phase == Some(Phase::Succeeded) && !gaps.is_empty())
            .then(|| format!("Not measured: {}.", gaps.join("; ")))
    }

    /// Returns the style and the words that say how the run is going. Only passing measurements make it green.
    pub fn verdict(&self) -> Value {
        let usual = Style::State(self.state);
        let (style, text) = match (self.state, self.phase) {
            (DisplayState::NotMeasured, _) => (usual, "Succeeded, not measured"),
            (DisplayState::Updating, Some(Phase::Verifying)) => match self.outlook {
                Some(Outlook::Passing) => (Style::Passing, "Going well"),
                _ if self.is_unmeasured() => (Style::Verifying, "Waiting, not measured"),
                _ => (Style::Verifying, "Verifying"),
            },
            (DisplayState::Attention, _) => (usual, "Needs attention"),
            (DisplayState::AtRisk, _) => (usual, "At risk"),
            (DisplayState::Approval, _) => (usual, "Awaiting approval"),
            (DisplayState::Paused, _) => (usual, "Paused"),
            (_, Some(Phase::RollingBack)) => (usual, "Rolling back"),
            (_, Some(Phase::RolledBack)) => (usual, "Rolled back"),
            (_, phase) => (usual, phase.map_or("New", Phase::as_str)),
        };
        let suffix = if self.is_pause_outranked() { ", paused" } else { "" };
        json!({"style": style, "text": text, "badge": format!("{text}{suffix}")})
    }

    /// Returns whether the rollout is paused, although the state of the run is another.
    fn is_pause_outranked(&self) -> bool {
        self.rollout.paused && self.state != DisplayState::Paused
    }

    /// Adds the pause to the advice on another state, because the pause outlasts that state.
    fn mention_pause(&self, mut advice: Advice) -> Advice {
        if !self.is_pause_outranked() {
            return advice;
        }
        let pause =
            "The rollout is paused, so neither this release nor the next one updates a cluster until someone resumes.";
        let sentence = &advice.sentence.0;
        let sentence = if sentence == NOTHING_TO_DO {
            pause.to_owned()
        } else {
            format!("{}. {pause}", sentence.trim_end_matches('.'))
        };
        advice.buttons.push(Button::Continue);
        Advice { sentence: Text(sentence), ..advice }
    }

    fn title(&self) -> &'a str {
        self.waiting.map_or("", |waiting| waiting.reason.title())
    }

    fn message(&self) -> &'a str {
        self.waiting.map(|waiting| waiting.message.as_str()).or(self.rollout.degraded.as_deref()).unwrap_or_default()
    }

    fn next_steps(&self) -> &'a [NextStep] {
        self.waiting.map(|waiting| waiting.next_steps.as_slice()).unwrap_or_default()
    }

    fn advise(&self, version: &str) -> Advice {
        match self.state {
            DisplayState::Attention => match &self.rollout.degraded {
                // Some clusters may be degraded while the run itself is in an ordinary wait.
                Some(degraded) if self.next_steps().is_empty() => Advice::new(degraded, &[]),
                _ => self.advise_on_hold().about(self.title()),
            },
            // A pause does not protect the users of the clusters that are already updated.
            DisplayState::Paused | DisplayState::AtRisk if self.first_button() == Some(Button::Abort) => {
                self.advise_on_hold()
            }
            DisplayState::AtRisk => {
                self.advise_on_risk().about(&self.outlook.and_then(describe_risk).unwrap_or_default())
            }
            DisplayState::Approval => {
                let (stage, step) = match self.active {
                    Some(run) => (run.status.stage.as_str(), run.status.step),
                    None => (self.rollout.stage.as_str(), self.rollout.step),
                };
                let next = if step > 0 || stage.is_empty() { "the next step" } else { stage };
                Advice::new(&format!("Review and approve {version} for {next}."), &[Button::Approve, Button::Review])
            }
            DisplayState::Paused => {
                Advice::new("No more clusters are updated until someone resumes.", &[Button::Continue])
            }
            DisplayState::RolledBack => self.advise_on_rollback(),
            DisplayState::NotMeasured => {
                Advice::new("Check the service yourself: only the health of its pods is known.", &[])
                    .about(self.title())
            }
            _ => match self.waiting {
                // The ladder shows a routine wait, but not why a cluster is unhealthy, such as an image pull error.
                Some(waiting) if !is_routine(waiting) || waiting.reason == Reason::MemberHealth => {
                    Advice::new(&waiting.message, &[]).about(self.title())
                }
                _ => Advice::new(self.describe_unmeasured().as_deref().unwrap_or(NOTHING_TO_DO), &[]),
            },
        }
    }

    fn first_button(&self) -> Option<Button> {
        find_button(self.next_steps().first()?.command.as_deref()?)
    }

    /// The first next step is the safe choice, or else the most likely remedy. It becomes the button if it is an action,
    /// and otherwise a sentence.
    fn advise_on_hold(&self) -> Advice {
        let Some(step) = self.next_steps().first() else { return Advice::new(self.message(), &[]) };
        match self.first_button() {
            Some(button) => Advice::new(self.message(), &[button]),
            None => Advice::new(&format!("{} {step}", self.message()), &[]),
        }
    }

    fn advise_on_risk(&self) -> Advice {
        match self.outlook {
            Some(Outlook::NoData { message, .. }) => {
                Advice::new(&format!("Check the traffic and Prometheus for {message}."), &[])
            }
            Some(Outlook::Retry { .. }) => self.advise_on_retry(),
            _ if self.rollout.rollback_mode == RollbackMode::Manual => Advice::new(
                "Rollback is manual: if this lasts, the updated clusters keep this release until a person rolls it back.",
                &[Button::Abort, Button::Rollback],
            ),
            _ => Advice::new(
                "You need not act: if this lasts, the release is stopped automatically.",
                &[Button::Abort, Button::Rollback],
            ),
        }
    }

    fn advise_on_retry(&self) -> Advice {
        let is_retry =
            |waiting: &WaitingOnStatus| matches!(waiting.reason, Reason::MemberRollback | Reason::MemberRetry);
        match self.waiting {
            Some(waiting) if waiting.reason == Reason::BaselineFailing => Advice::new(
                "Look at the cluster: it still fails without this release, and is retried once it recovers.",
                &[],
            ),
            Some(waiting) if !is_routine(waiting) && !is_retry(waiting) => {
                Advice::new(&waiting.message, &[Button::Approve, Button::Continue])
            }
            _ => Advice::new("Nothing to do yet: the cluster gets one more try.", &[]),
        }
    }

    fn advise_on_rollback(&self) -> Advice {
        let has_other_wait = self.waiting.is_some_and(|waiting| waiting.reason != Reason::Quarantined);
        if self.phase == Some(Phase::RollingBack) || has_other_wait {
            return self.advise_on_hold();
        }
        let advice = Advice::new("Fix the cause, then release a new version.", &[]);
        let cause = self.cause.unwrap_or_default();
        if self.gate.is_some_and(|gate| gate.verdict == Some(Verdict::Fail)) {
            // The numbers in parentheses are in the charts.
            return advice.about(&remove_parentheses(cause));
        }
        advice.about(cause)
    }

    /// Returns the collapsed part of the verdict, without the messages that `sentence` already has.
    fn details(&self, sentence: &Text) -> Value {
        let warnings = self.gate.map(|gate| gate.warnings.as_slice()).unwrap_or_default();
        let status = self.waiting.map(|waiting| waiting.message.as_str()).or(self.cause);
        let of_gate = self.gate.filter(|_| self.cause.is_none()).map(|gate| gate.message.as_str());
        let mut lines = Vec::new();
        lines.extend(status.or(self.rollout.degraded.as_deref()).map(Text::from));
        lines.extend(self.outlook.and_then(evidence_of).or(of_gate).map(|evidence| Text(capitalize(evidence))));
        lines.extend(warnings.iter().cloned().map(Text));
        lines.extend(self.describe_unmeasured().map(Text));
        lines.retain(|line| !sentence.0.starts_with(&line.0));

        let gate_queries = self.gate.map(|gate| gate.queries.as_slice()).unwrap_or_default();
        let own_queries = self.waiting.map(|waiting| waiting.queries.as_slice()).unwrap_or_default();
        let queries = if own_queries.is_empty() { gate_queries } else { own_queries };
        // Only the gate knows when its queries were evaluated.
        let source = self.gate.filter(|gate| queries.first().is_some_and(|query| gate.queries.contains(query)));
        let steps = self.next_steps().iter();
        let steps = steps.map(|step| json!({"description": Text(step.description.clone()), "command": step.command}));
        let needs_steps = self.state == DisplayState::Attention && !self.next_steps().is_empty();
        json!({
            "title": if needs_steps { "Next steps" } else { "Details" },
            "warnings": warnings.len(),
            "lines": lines,
            "nextSteps": steps.collect::<Vec<_>>(),
            "reports": self.waiting.map(|waiting| waiting.details.as_slice()).unwrap_or_default(),
            "queries": queries,
            "queriedAt": source.and_then(|gate| gate.measured_at.as_ref()),
        })
    }
}

fn is_routine(waiting: &WaitingOnStatus) -> bool {
    waiting.reason.kind() == Some(WaitKind::Routine)
}

/// Returns the button that does what a suggested command does. `retry --catch-up` has none.
fn find_button(command: &str) -> Option<Button> {
    let words: Vec<&str> = command.split(' ').collect();
    match words.as_slice() {
        ["kubectl", "clusterrollout", "abort", ..] => Some(Button::Abort),
        ["kubectl", "clusterrollout", "approve", ..] => Some(Button::Approve),
        ["kubectl", "clusterrollout", "resume", ..] => Some(Button::Resume),
        ["kubectl", "clusterrollout", "retry", flags @ ..] if !flags.contains(&"--catch-up") => Some(Button::Retry),
        ["kubectl", "clusterrollout", "rollback", ..] => Some(Button::Rollback),
        _ => None,
    }
}

/// Says in a few words what puts a run at risk, if anything does.
pub(super) fn describe_risk(outlook: &Outlook) -> Option<String> {
    let title = |metric: &str| capitalize(&metric.replace('-', " "));
    match outlook {
        Outlook::Unknown | Outlook::Passing => None,
        Outlook::Metric { metric, .. } => Some(title(metric)),
        Outlook::NoData { metric, .. } => Some(format!("{} has no data", title(metric))),
        Outlook::Crash { .. } => Some("Containers crashed".to_owned()),
        Outlook::Retry { cluster } => Some(format!("Cluster {cluster} failed once")),
    }
}

/// Returns the cluster and the measurement behind a risk.
pub(super) fn evidence_of(outlook: &Outlook) -> Option<&str> {
    match outlook {
        Outlook::Metric { message, .. } | Outlook::NoData { message, .. } | Outlook::Crash { message } => Some(message),
        Outlook::Unknown | Outlook::Passing | Outlook::Retry { .. } => None,
    }
}

fn remove_parentheses(text: &str) -> String {
    let mut parts = text.split(" (");
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some((_, after)) = part.split_once(')').filter(|(inside, _)| !inside.contains('(')) {
            result.push_str(after);
        } else {
            result.push_str(" (");
            result.push_str(part);
        }
    }
    result
}
