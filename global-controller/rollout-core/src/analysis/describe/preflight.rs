//! The sentences about preflights (rule 26).

use super::alerts::describe_gap;
use super::missing_series::describe_missing_series;
use super::numbers::{format_rate, format_rate_near_minimum, format_seconds};
use super::reading::{EMPTY_NUMERATOR, describe_bad_value};
use crate::analysis::assess::alert_coverage::AlertGap;
use crate::analysis::assess::preflight::{PreflightBlock, PreflightFinding};
use crate::analysis::measure::baseline::Fault;
use crate::analysis::measure::check::MAX_CHECK_DETAIL_CHARS;
use crate::analysis::measure::preflight::{EmptyQuery, QueryStatus};
use crate::analysis::measure::reading::BadValue;
use crate::common::{Diagnosis, MemberName, format};
use crate::gate::PreflightResult;
use crate::model::{Inputs, Run};

pub(crate) fn describe_status(status: &QueryStatus<'_>) -> String {
    let text = match status {
        QueryStatus::Passed => "all queries returned series".to_owned(),
        QueryStatus::Unavailable(checked, reason) | QueryStatus::Rejected(checked, reason) => {
            format!("metric {}: {reason}", checked.metric)
        }
        QueryStatus::SeveralSeries(checked, count) => {
            format!("metric {}: {}", checked.metric, describe_bad_value(&BadValue::SeveralSeries(*count)))
        }
        QueryStatus::NoSeries(empty) => {
            let mut metrics: Vec<String> = empty.iter().map(describe_empty_query).collect();
            metrics.dedup();
            metrics.join(", ")
        }
    };
    crds::shorten_message(&text, MAX_CHECK_DETAIL_CHARS)
}

fn describe_empty_query(EmptyQuery { checked, lacks_numerator }: &EmptyQuery<'_>) -> String {
    let hint = if *lacks_numerator { format!("; {EMPTY_NUMERATOR}") } else { String::new() };
    format!("metric {}{hint}", checked.metric)
}

/// Describes a fault as a phrase that follows its metric: "at 97%, minimum 99.5%, 3000 requests in the last 10m".
pub(crate) fn describe_fault(fault: Fault) -> String {
    match fault {
        Fault::Errors { requests, minimum, seconds } => format!(
            "at {}, minimum {minimum}, {} requests in the last {}",
            format_rate_near_minimum(requests.success_rate(), minimum.ratio()),
            requests.total.round(),
            format::duration(seconds)
        ),
        Fault::NoRequests { seconds } => format!("without requests in the last {}", format::duration(seconds)),
        Fault::ClientErrors { refused, total } => {
            format!("with client errors for {} of {} requests", format_rate(refused / total), total.round())
        }
        Fault::Slow { duration, usual } => {
            format!("with a mean duration of {}, usually {}", format_seconds(duration), format_seconds(usual))
        }
    }
}

/// Describes the result of a preflight on these members, with the queries of the first.
pub(crate) fn describe_preflight(members: &[&MemberName], result: &PreflightResult) -> Diagnosis {
    let text = format!("on {}: {}", format::named_clusters(members), result.detail);
    Diagnosis { text, queries: result.queries.clone(), remedy: None }
}

/// Describes a gap in the alerts as a phrase that follows "in the preflight".
pub(crate) fn describe_alert_block(gap: &AlertGap<'_>) -> Diagnosis {
    let found = describe_gap(gap);
    Diagnosis { text: format!("for the alert gate: {}", found.text), ..found }
}

/// Describes what keeps the next members of a run from being updated.
pub(crate) fn describe_block(block: &PreflightBlock<'_>, run: &Run, inputs: &Inputs) -> Diagnosis {
    let member = block.member;
    if let Some(gap) = &block.alert_gap {
        return describe_alert_block(gap);
    }
    match (block.result, block.finding) {
        (None, _) | (_, PreflightFinding::Pending) => Diagnosis::new(format!("on cluster {member}")),
        (Some(result), PreflightFinding::NoRequestMetrics) => describe_missing_series(run, &[member], result, inputs),
        (Some(result), _) => describe_preflight(&[member], result),
    }
}
