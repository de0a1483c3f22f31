//! The sentences about the gate of a run in progress. Each is a lowercase fragment to embed in a message.

use super::alerts::{NO_ALERT_FIRES, describe_doubt, describe_firing, describe_gap};
use super::series::{describe_failed_series, describe_progress, describe_series, format_workload};
use crate::analysis::assess::alerts::AlertDoubt;
use crate::analysis::assess::failure::Failure;
use crate::analysis::assess::pause::{Basis, Outcome, PauseReport};
use crate::analysis::assess::report::RecheckResult;
use crate::analysis::assess::rollback::{Rejection, Retries};
use crate::analysis::assess::spreading::Spreading;
use crate::analysis::assess::step_delay::StepDelay;
use crate::analysis::assess::summary::{PassSummary, SkippedChecks};
use crate::common::format;

/// Describes the evidence for an outcome, unless nothing has failed and no pause is being measured.
pub(crate) fn describe_outcome(outcome: &Outcome<'_>) -> Option<String> {
    match outcome {
        Outcome::NoPause => None,
        Outcome::InPause(pause) => Some(describe_pause(pause)),
        Outcome::Failed(failure) => Some(describe_failure(failure)),
    }
}

pub(crate) fn describe_failure(failure: &Failure<'_>) -> String {
    match failure {
        Failure::Alerts(alerts) => describe_firing(alerts),
        Failure::Series(series) => describe_failed_series(series),
        Failure::NoData(series) => {
            format!("missing data counts as a failure (onNoData is Rollback): {}", describe_series(series))
        }
    }
}

pub(crate) fn describe_pause(pause: &PauseReport<'_>) -> String {
    match &pause.basis {
        Basis::NoMembers => "no updated cluster is healthy, reachable and scaled above zero".to_owned(),
        Basis::NoRequests => "no requests to measure".to_owned(),
        Basis::Waived => "no updated cluster has requests, which a user has accepted".to_owned(),
        Basis::NoAlertFires => NO_ALERT_FIRES.to_owned(),
        Basis::Alerts(doubt) => describe_doubt(doubt),
        Basis::Series(series) => describe_series(series),
        Basis::Incomplete { series, required } => describe_progress(series, *required),
        Basis::Passed(summary) => describe_pass(summary),
    }
}

/// Returns the next step for a pause that lacks the alerts of Alertmanager.
pub(crate) fn find_alert_remedy(pause: &PauseReport<'_>) -> Option<crds::NextStep> {
    let Basis::Alerts(AlertDoubt::Gap(gap)) = &pause.basis else { return None };
    describe_gap(gap).remedy
}

fn describe_pass(PassSummary { quoted, others, idle, untimed, skipped_checks, undecided }: &PassSummary<'_>) -> String {
    let mut parts: Vec<String> = quoted.iter().map(describe_series).collect();
    if *others > 0 {
        parts.push(format!("{others} more series passed"));
    }
    if !idle.is_empty() {
        let names: Vec<String> = idle.iter().map(format_workload).collect();
        parts.push(format!("too few requests to judge {}", names.join(", ")));
    }
    if !untimed.is_empty() {
        let names = format::named_clusters(&Vec::from_iter(untimed));
        parts.push(format!("duration not checked on {names}: too few successful requests before the update"));
    }
    parts.extend(skipped_checks.map(describe_skipped_checks));
    if !undecided.is_empty() {
        let names = format::named_clusters(&Vec::from_iter(undecided));
        parts.push(format!("undecided on {names}, but most clusters and the pooled rate pass"));
    }
    parts.join("; ")
}

pub(super) fn describe_skipped_checks(skipped: SkippedChecks) -> String {
    let checks = match skipped {
        SkippedChecks::Duration => return "duration not checked: maxSlowdown is Unlimited".to_owned(),
        SkippedChecks::Traffic => "client errors and traffic",
        SkippedChecks::DurationAndTraffic => "duration, client errors and traffic",
    };
    format!("{checks} not checked: good and total replace the built-in queries")
}

pub(crate) fn describe_step_delay(delay: &StepDelay<'_>) -> String {
    match delay {
        StepDelay::Crash(crash) => crash.clone(),
        StepDelay::Series(series) => describe_series(series),
        StepDelay::SilentUnchanged(spreading) => describe_spreading(spreading),
    }
}

/// Says that the unchanged clusters fail, quoting the worst of them.
pub(super) fn describe_spreading(spreading: &Spreading<'_>) -> String {
    let example = spreading.worst.as_ref().map(|(key, sample)| {
        format!(
            ": metric {} on cluster {} ({})",
            key.name.metric,
            key.member.clone().unwrap_or_default(),
            sample.detail
        )
    });
    format!(
        "most clusters without the revision have begun to fail since the first update{}",
        example.unwrap_or_default()
    )
}

pub(crate) fn describe_rejection(rejection: &Rejection<'_>) -> String {
    let (failure, spreading) = match rejection {
        Rejection::Failed(failure) | Rejection::LostTraffic(failure) => return describe_failure(failure),
        Rejection::Spreading(failure, spreading) => (describe_failure(failure), spreading),
        Rejection::SpreadingAfterRollback { member, failed: Some((key, sample)), spreading } => {
            (format!("metric {} failed on cluster {member} ({})", key.name.metric, sample.detail), spreading)
        }
        Rejection::SpreadingAfterRollback { member, failed: None, spreading } => {
            (format!("cluster {member} failed the analysis and was rolled back"), spreading)
        }
    };
    format!("{failure}; {}", describe_spreading(spreading))
}

/// Says why members that fail do not reject the revision.
pub(crate) fn describe_isolation(Retries { passing, updated, .. }: &Retries<'_>) -> String {
    format!("{passing} of {updated} updated clusters pass")
}

/// Describes a recheck, if it has anything to report.
pub(crate) fn describe_recheck(result: &RecheckResult<'_>) -> Option<String> {
    let RecheckResult::StillFailing(member, sample) = result else { return None };
    Some(format!(
        "cluster {member} kept failing after the canary was removed ({}), so the cause is elsewhere, or the damage is lasting",
        sample.detail
    ))
}
