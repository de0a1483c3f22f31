//! What the page of a run and the review of an approval show of the run's history.

use crds::{DecisionRecord, Reason, RecordedEvent, RunDetails, RunOutcome, judge_rounds};
use rollout_core::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};

use super::text::Text;

/// The phases that the timeline shows. A run has ended in the others.
const ACTIVE_PHASES: [&str; 5] = ["Updating", "Pausing", "AwaitingApproval", "Soaking", "RollingBack"];
/// The normal Events that are evidence for an approver.
const EVIDENCE_EVENTS: [&str; 5] = ["GatePassed", "StageSucceeded", "StageSkipped", "Approved", "Expedited"];

/// Returns the response of `GET /api/v1/runs/{uid}/{run}`, which is [`RunDetails`] with the fields for the dashboard.
pub(crate) fn build_run_page(details: &RunDetails) -> Value {
    let run = &details.record.run;
    let decisions = &details.decisions;
    let ended_at = run.finished_at.as_ref().map(|time| {
        // The time is rounded down to a second, and a whole rollback can fit into that second.
        let second = Timestamp::from_time(time).as_millis();
        decisions.iter().map(|decision| decision.at).filter(|at| *at < second + 1_000).fold(second, i64::max)
    });
    let is_in_window = run.outcome == Some(RunOutcome::Succeeded) && is_window_open(decisions);
    let mut page = json!(details);
    page["endedAt"] = json!(ended_at);
    page["isFinal"] = json!(ended_at.is_some() && !is_in_window);
    page["isRolledBack"] = json!(matches!(run.outcome, Some(RunOutcome::RolledBack | RunOutcome::Aborted)));
    page["isRollingBack"] =
        json!(run.outcome.is_none() && decisions.last().is_some_and(|last| last.phase == "RollingBack"));
    page["reasonText"] = json!(Text(run.reason.clone()));
    page["timeline"] = build_timeline(decisions, ended_at);
    let has_successor = run.outcome == Some(RunOutcome::Superseded);
    page["review"] = list_review_events(decisions, &run.revision.with_version(&run.info.version), has_successor);
    page["rounds"] = judge_rounds(&details.rounds);
    page["marks"] = json!(list_marks(decisions));
    for (index, decision) in decisions.iter().enumerate() {
        for (position, event) in decision.events.iter().enumerate() {
            let shown = &mut page["decisions"][index]["events"][position];
            let is_requested = event.reason == "RollbackStarted" && run.rolled_back_by.is_some();
            shown["role"] = json!(if is_requested {
                Some(EventRole::UserAction)
            } else {
                classify_event(&event.reason, &run.reason)
            });
            shown["text"] = json!(Text(event.message.clone()));
        }
    }
    page
}

/// Why the page of a run shows an Event differently from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum EventRole {
    UserAction,
    /// The message repeats the cause at the top of the page.
    RepeatedCause,
}

/// `cause` is the reason for the run's outcome. It is empty while the run is in progress.
fn classify_event(reason: &str, cause: &str) -> Option<EventRole> {
    match reason {
        "Approved" | "Aborted" | "Expedited" | "Retried" | "Paused" | "Resumed" | "HubAccepted" => {
            Some(EventRole::UserAction)
        }
        "RollbackStarted" | "Quarantined" if !cause.is_empty() => Some(EventRole::RepeatedCause),
        _ => None,
    }
}

/// Lists the times that a chart marks, at most one per decision.
pub(crate) fn list_marks(decisions: &[DecisionRecord]) -> Vec<Value> {
    decisions.iter().filter_map(to_mark).collect()
}

fn to_mark(decision: &DecisionRecord) -> Option<Value> {
    let reason = decision.events.iter().rev().find_map(|event| match event.reason.as_str() {
        "RollbackStarted" | "Aborted" | "RevertStarted" => Some("RollbackStarted"),
        "MemberRetryPlanned" => Some("MemberRetryPlanned"),
        // Step 0 is the approval before a stage, which updates no cluster.
        "StepStarted" if decision.step > 0 => Some("StepStarted"),
        _ => None,
    })?;
    Some(json!({"at": decision.at, "stage": decision.stage, "step": decision.step, "reason": reason}))
}

fn is_window_open(decisions: &[DecisionRecord]) -> bool {
    let mut reasons = decisions.iter().flat_map(|decision| &decision.events).map(|event| event.reason.as_str());
    let last = reasons.rfind(|reason| matches!(*reason, "RollbackWindowStarted" | "RollbackWindowEnded"));
    last == Some("RollbackWindowStarted")
}

/// Merges consecutive decisions with the same position and hold. `to` is null while a segment lasts. Decisions after
/// the end of the run, such as catch-ups and drift corrections, are left out.
fn build_timeline(decisions: &[DecisionRecord], ended_at: Option<i64>) -> Value {
    let mut starts: Vec<_> = decisions.iter().filter(|one| ended_at.is_none_or(|end| one.at <= end)).collect();
    starts.dedup_by(|next, first| {
        (&next.stage, next.step, &next.phase) == (&first.stage, first.step, &first.phase)
            && hold_of(next) == hold_of(first)
    });
    let ends = starts.iter().skip(1).map(|next| Some(next.at)).chain([ended_at]);
    let segments = starts.iter().zip(ends).filter(|(start, _)| ACTIVE_PHASES.contains(&start.phase.as_str()));
    segments.map(|(start, to)| describe_segment(start, to)).collect()
}

fn describe_segment(start: &DecisionRecord, to: Option<i64>) -> Value {
    let (style, hold) = match hold_of(start) {
        None => (start.phase.as_str(), None),
        Some(Reason::Paused) => ("Paused", None),
        Some(Reason::Approval) => ("AwaitingApproval", None),
        Some(reason) => ("Held", Some(reason.title().to_owned())),
    };
    json!({
        "from": start.at, "to": to, "stage": start.stage, "step": start.step, "pods": start.pods, "phase": start.phase,
        "style": style, "hold": hold,
    })
}

/// Returns what holds the run after a decision. Nothing holds a rollback.
fn hold_of(decision: &DecisionRecord) -> Option<Reason> {
    if decision.hold_reason.is_empty() || decision.phase == "RollingBack" {
        return None;
    }
    Some(Reason::from(decision.hold_reason.as_str()))
}

/// Lists the passes, the approvals and the warnings, except those of a gate that passed in the end or that a successor repeats.
fn list_review_events(decisions: &[DecisionRecord], revision_name: &str, has_successor: bool) -> Value {
    let events: Vec<_> = decisions.iter().flat_map(|one| one.events.iter().map(move |event| (one.at, event))).collect();
    let last_pass = events.iter().rposition(|(_, event)| event.reason == "GatePassed");
    // An Event starts with its revision while other runs are in progress.
    let prefix = format!("{revision_name}: ");
    let mut listed = Vec::new();
    for (index, (at, event)) in events.into_iter().enumerate() {
        let is_warning = event.kind == "Warning";
        let is_resolved = is_gate_wait(event) && (has_successor || last_pass.is_some_and(|pass| index < pass));
        if (is_warning && !is_resolved) || EVIDENCE_EVENTS.contains(&event.reason.as_str()) {
            let message = event.message.strip_prefix(&prefix).unwrap_or(&event.message);
            listed.push(json!({"at": at, "isWarning": is_warning, "message": message, "text": Text::from(message)}));
        }
    }
    Value::Array(listed)
}

fn is_gate_wait(event: &RecordedEvent) -> bool {
    let reason = Reason::from(event.reason.as_str());
    matches!(reason, Reason::GateNoData | Reason::GateInconclusive | Reason::SourceUnreachable)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decision(at: i64, phase: &str, hold_reason: &str) -> DecisionRecord {
        DecisionRecord { at, step: 1, phase: phase.into(), hold_reason: hold_reason.into(), ..Default::default() }
    }

    fn with_events(events: &[(&str, &str)]) -> [DecisionRecord; 1] {
        let events = events.iter().map(|&(kind, reason)| RecordedEvent {
            kind: kind.into(),
            reason: reason.into(),
            message: format!("v2 (ccaf0e5): {reason}"),
            ..Default::default()
        });
        [DecisionRecord { events: events.collect(), ..Default::default() }]
    }

    #[test]
    fn timeline_merges_equal_positions_and_ends_with_the_run() {
        let decisions = [
            decision(1, "Pausing", ""),
            decision(2, "Pausing", ""),
            decision(3, "Pausing", "GateNoData"),
            decision(4, "RollingBack", "Paused"),
            decision(5, "RollingBack", ""),
            decision(6, "RolledBack", ""),
            decision(9, "Updating", ""),
        ];
        let timeline = build_timeline(&decisions, Some(6));
        let segments = timeline.as_array().unwrap().iter();
        let segments: Value = segments.map(|one| json!([one["from"], one["to"], one["style"], one["hold"]])).collect();
        let expected =
            json!([[1, 3, "Pausing", null], [3, 4, "Held", "Gate has no data"], [4, 6, "RollingBack", null]]);
        assert_eq!(segments, expected);
        assert_eq!(build_timeline(&decisions[..2], None)[0]["to"], Value::Null);
    }

    #[test]
    fn review_leaves_out_the_warnings_of_a_gate_that_passed_later() {
        let decisions = with_events(&[
            ("Normal", "StepStarted"),
            ("Warning", "GateNoData"),
            ("Warning", "MemberUnhealthy"),
            ("Normal", "GatePassed"),
            ("Warning", "GateInconclusive"),
        ]);
        let list_messages = |has_successor| -> Value {
            let events = list_review_events(&decisions, "v2 (ccaf0e5)", has_successor);
            events.as_array().unwrap().iter().map(|event| event["message"].clone()).collect()
        };
        assert_eq!(list_messages(false), json!(["MemberUnhealthy", "GatePassed", "GateInconclusive"]));
        assert_eq!(list_messages(true), json!(["MemberUnhealthy", "GatePassed"]));
    }

    #[test]
    fn event_repeats_the_cause_only_if_the_run_has_one() {
        assert_eq!(classify_event("Quarantined", "1 cluster failed"), Some(EventRole::RepeatedCause));
        assert_eq!(classify_event("Quarantined", ""), None);
        assert_eq!(classify_event("Aborted", "aborted by alice"), Some(EventRole::UserAction));
    }

    #[test]
    fn chart_marks_no_step_before_a_stage() {
        let mut decisions = with_events(&[("Normal", "StepStarted"), ("Normal", "GatePassed")]);
        assert!(list_marks(&decisions).is_empty());
        decisions[0].step = 1;
        assert_eq!(list_marks(&decisions), [json!({"at": 0, "stage": "", "step": 1, "reason": "StepStarted"})]);
    }

    #[test]
    fn chart_marks_an_abort_as_a_rollback() {
        assert_eq!(list_marks(&with_events(&[("Warning", "Aborted")]))[0]["reason"], "RollbackStarted");
    }

    #[test]
    fn rollback_window_is_open_until_its_last_event() {
        let events = [("Normal", "RollbackWindowStarted"), ("Normal", "RollbackWindowEnded")];
        assert_eq!([0, 1, 2].map(|count| is_window_open(&with_events(&events[..count]))), [false, true, false]);
    }
}
