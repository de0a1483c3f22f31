//! Moves members through their [`Attempt`]s: it postpones those that are already failing, rolls back those that fail alone, and
//! lets both catch up with their wave (rules 91 to 93).

use std::collections::BTreeMap;

use super::draft::Draft;
use super::failures::remember_failure;
use crate::analysis::assess::delayed::{find_baseline_fault, find_failing_members, find_recovered_members};
use crate::analysis::assess::report::GateReport;
use crate::analysis::describe::delays::describe_baseline_fault;
use crate::analysis::series::timing::HEALTHY_SECONDS;
use crate::common::{MemberName, RunId, format};
use crate::holds::may_need_fix;
use crate::model::{Attempt, EventKind, MemberRecord};

/// Makes members whose success rate or duration has failed roll back, and counts no failure. `doubt` says why the revision is not rejected.
pub(super) fn roll_back_for_retry(
    draft: &mut Draft<'_>,
    id: RunId,
    failures: &BTreeMap<MemberName, String>,
    doubt: &str,
) {
    let since = draft.inputs.now;
    let members = change_attempts(draft, failures.keys().cloned(), |record| Attempt::RolledBack {
        since,
        failed_after: (since - record.canary_since.or(record.assigned_at).unwrap_or(since)).as_secs(),
    });
    for name in &members {
        remember_failure(draft, id, name);
    }
    let Some(evidence) = members.first().and_then(|name| failures.get(name)) else { return };
    let message = format!(
        "Rolling back {}: {evidence}. The revision is not rejected, because {doubt}. A cluster is updated again after {} of meeting the minimum.",
        format::named_clusters(&members),
        format::duration(HEALTHY_SECONDS)
    );
    draft.emit_run_event(id, EventKind::Warning, "MemberRetryPlanned", &message);
}

/// Records which delayed members have passed their pause, and which may be updated now.
pub(super) fn track_delayed_members(draft: &mut Draft<'_>) {
    for id in draft.active_run_ids() {
        if !draft.has_more {
            record_passes(draft, id);
            release_recovered(draft, id);
        }
    }
}

fn record_passes(draft: &mut Draft<'_>, id: RunId) {
    let passed = draft.run_view(id).map(|view| GateReport::of_view(view).passed_members(view)).unwrap_or_default();
    let members = change_attempts(draft, passed, |record| record.attempt.passed());
    if let Some(passed) = draft.state.find_run(id).map(|run| run.revision.clone()) {
        draft.state.header.failed_clusters.forget(|revision, name| *revision == passed && members.contains(name));
    }
    report_retries(draft, id, members, "MemberRetryPassed", "Second update passed the analysis on");
}

fn release_recovered(draft: &mut Draft<'_>, id: RunId) {
    let recovered = draft.run_view(id).map(find_recovered_members).unwrap_or_default();
    let members = change_attempts(draft, recovered, |record| record.attempt.released());
    report_retries(draft, id, members, "MemberRetryStarted", "Retrying the update of");
}

/// Makes the members wait that would be updated next, but are failing without the revision.
pub(super) fn postpone_failing_members(draft: &mut Draft<'_>, id: RunId) {
    let since = draft.inputs.now;
    let mut members = Vec::new();
    // Each postponed member makes room for another one, which may be failing too.
    while !draft.has_more
        && let Some(failing) = draft.run_view(id).map(find_failing_members).filter(|failing| !failing.is_empty())
    {
        members.extend(change_attempts(draft, failing, |record| record.attempt.postponed(since)));
    }
    let Some(first) = members.first() else { return };
    let fault = draft
        .run_view(id)
        .and_then(|view| find_baseline_fault(view, first))
        .map(describe_baseline_fault)
        .unwrap_or_default();
    let names = format::named_clusters(&members);
    let location = if members.len() > 1 { format!(" on {first}") } else { String::new() };
    let message = format!("Update postponed on {names}: failing without the revision ({fault}{location})");
    draft.emit_run_event(id, EventKind::Warning, "MemberPostponed", &message);
}

/// Records which runs cannot go on until a later revision has ended an incident, so that it does not wait for them (rule 56).
pub(super) fn record_waits_for_fix(draft: &mut Draft<'_>) {
    let Some(rollout) = draft.inputs.desired.rollout() else { return };
    for id in draft.active_run_ids() {
        if !draft.is_current() {
            return;
        }
        let Some(view) = draft.run_view(id) else { return };
        let awaits_fix = rollout.revision() != Some(&view.run.revision) && may_need_fix(view);
        if let Some(run) = draft.state.find_run_mut(id)
            && run.gating.awaits_fix != awaits_fix
        {
            run.gating.awaits_fix = awaits_fix;
            draft.needs_replan = true;
        }
    }
}

/// Changes the attempt of as many members as fit in the transaction, and returns those.
fn change_attempts(
    draft: &mut Draft<'_>,
    members: impl IntoIterator<Item = MemberName>,
    change: impl Fn(&MemberRecord) -> Attempt,
) -> Vec<MemberName> {
    let mut changed = Vec::new();
    for name in members {
        if !draft.reserve_member(&name) {
            break;
        }
        if let Some(record) = draft.record_mut(&name) {
            record.attempt = change(record);
        }
        changed.push(name);
    }
    changed
}

/// Emits an Event about those of the `members` that have failed once. Their names follow `text`.
fn report_retries(draft: &mut Draft<'_>, id: RunId, mut members: Vec<MemberName>, reason: &'static str, text: &str) {
    members.retain(|name| draft.state.members.get(name).is_some_and(|record| record.attempt.has_failed_once()));
    if !members.is_empty() {
        draft.emit_run_event(id, EventKind::Normal, reason, &format!("{text} {}", format::named_clusters(&members)));
    }
}
