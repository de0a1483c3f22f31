//! Reads the results of a preflight: whether the gate's queries work, and the baselines (rule 26).

use crds::QueryResult;

use super::baseline::{BaselineReading, read_baseline};
use crate::analysis::probe::names::{QueryName, Results, Span};
use crate::analysis::probe::preflight_check::{BaselineProbe, CheckedMetric, DataAge, PreflightCheck, ProbeKind};
use crate::analysis::probe::request::MeasurementRequest;
use crate::analysis::series::timing::TWO_SCRAPES;
use crate::common::Timestamp;
use crate::gate::evidence::data_end::MAX_LAG;
use crate::gate::queries::mismatch::{ExpectedSeries, Mismatch};
use crate::gate::{PreflightOutcome, Query, SeriesName, SourceLabels};

/// What a preflight shows.
pub(crate) struct PreflightReading<'a> {
    pub status: QueryStatus<'a>,
    /// Whether the default gate would lack series for a workload that it needs.
    pub lacks_series: bool,
    pub baselines: Vec<(&'a SeriesName, BaselineReading)>,
}

/// The worst result among the queries of a preflight.
pub(crate) enum QueryStatus<'a> {
    Passed,
    /// These queries have returned no series.
    NoSeries(Vec<EmptyQuery<'a>>),
    /// The source has not answered a query, for this reason.
    Unavailable(CheckedQuery<'a>, &'a str),
    /// Every measurement would be inconclusive, because a query returns this many series instead of one.
    SeveralSeries(CheckedQuery<'a>, usize),
    /// The source has rejected a query, for this reason.
    Rejected(CheckedQuery<'a>, &'a str),
}

/// A query of a preflight, and the name of its metric.
#[derive(Clone, Copy)]
pub(crate) struct CheckedQuery<'a> {
    pub metric: &'a str,
    pub query: &'a Query,
}

/// A query without series.
pub(crate) struct EmptyQuery<'a> {
    pub checked: CheckedQuery<'a>,
    /// Whether it is a ratio whose denominator has data.
    pub lacks_numerator: bool,
}

impl<'a> QueryStatus<'a> {
    pub fn outcome(&self) -> PreflightOutcome {
        match self {
            Self::Passed => PreflightOutcome::Passed,
            Self::NoSeries(_) => PreflightOutcome::NoSeries,
            Self::Unavailable(..) => PreflightOutcome::Unreachable,
            Self::SeveralSeries(..) | Self::Rejected(..) => PreflightOutcome::Rejected,
        }
    }

    /// Returns the first query with this status, unless it is the call of a check.
    pub fn query(&self) -> Option<&'a Query> {
        let checked = match self {
            Self::Passed => return None,
            Self::NoSeries(empty) => empty.first()?.checked,
            Self::Unavailable(checked, _) | Self::SeveralSeries(checked, _) | Self::Rejected(checked, _) => *checked,
        };
        Some(checked.query).filter(|query| query.check.is_none())
    }
}

/// One metric and workload of a preflight, with its results.
type Answered<'a> = (&'a CheckedMetric, Results<'a>);

pub(crate) fn read_preflight<'a>(
    request: &'a MeasurementRequest,
    check: &'a PreflightCheck,
    mut results: &'a [QueryResult],
) -> PreflightReading<'a> {
    let answered: Vec<Answered<'_>> =
        check.series.iter().map(|series| (series, Results::take(&series.names, &mut results))).collect();
    let status = if check.is_awaited { find_status(&answered, &request.queries) } else { QueryStatus::Passed };
    let lacks_series = check.is_awaited && lacks_series(&answered);
    let mut baselines = Vec::new();
    for &(series, results) in &answered {
        let Some(probe) = &series.probe else { continue };
        let mut reading = if status.outcome().is_error() {
            BaselineReading::unread(probe)
        } else {
            read_baseline(probe, &series.metric, results, request.at)
        };
        if lacks_series && !reading.needs_repeat {
            reading.baseline.mismatch = find_mismatch(probe, results, request.at).map(Box::new);
        }
        baselines.push((&probe.series, reading));
    }
    PreflightReading { status, lacks_series, baselines }
}

/// Returns whether the gate cannot measure without a query.
fn is_required(name: QueryName) -> bool {
    use QueryName::{Check, Duration, Good, Total, Value};
    matches!(name, Good(Span::Window) | Total(Span::Window) | Duration(Span::Window) | Value | Check)
}

/// Returns whether an update waits until a query is answered. A source that rejects one of those that are not required leaves
/// the member without a baseline, but can still measure it.
fn is_awaited(name: QueryName) -> bool {
    use QueryName::{BaselineDuration, CurrentRate, Discovery, Successful, Timed};
    is_required(name)
        || matches!(
            name,
            Successful(Span::Window | Span::Recent) | CurrentRate | Timed | BaselineDuration | Discovery(_)
        )
}

/// Returns the worst status. A failure holds the run, so only the first is reported.
fn find_status<'a>(answered: &[Answered<'a>], queries: &'a [Query]) -> QueryStatus<'a> {
    let mut unavailable = None;
    let mut empty = Vec::new();
    let named = answered.iter().flat_map(|&(series, results)| results.iter().map(move |one| (series, results, one)));
    for ((series, results, (name, result)), query) in named.zip(queries) {
        let checked = CheckedQuery { metric: &series.metric.name, query };
        match result {
            QueryResult::Unavailable(reason) if is_awaited(name) => {
                unavailable.get_or_insert(QueryStatus::Unavailable(checked, reason));
            }
            _ if !is_required(name) => {}
            QueryResult::Failed(reason) => return QueryStatus::Rejected(checked, reason),
            QueryResult::Values(values) if values.is_empty() && needs_series(series, answered) => {
                empty.push(EmptyQuery { checked, lacks_numerator: results.number(QueryName::Denominator).is_some() });
            }
            QueryResult::Values(values) => {
                let count = values.iter().filter(|value| !value.is_nan()).count();
                if series.metric.rule.requires_one_series() && count > 1 {
                    return QueryStatus::SeveralSeries(checked, count);
                }
            }
            _ => {}
        }
    }
    unavailable.unwrap_or(if empty.is_empty() { QueryStatus::Passed } else { QueryStatus::NoSeries(empty) })
}

/// Returns whether an empty result is worth a warning. If the web server of a chart has series, its worker needs none.
fn needs_series(series: &CheckedMetric, answered: &[Answered<'_>]) -> bool {
    let siblings = answered.iter().filter(|(other, _)| other.metric.name == series.metric.name);
    let mut required = siblings.flat_map(|(_, results)| results.iter()).filter(|(name, _)| is_required(*name));
    let has_series = |result: &QueryResult| result.values().is_ok_and(|values| !values.is_empty());
    !(series.metric.is_implied || (series.is_optional && required.any(|(_, result)| has_series(result))))
}

/// Returns [`PreflightReading::lacks_series`].
fn lacks_series(answered: &[Answered<'_>]) -> bool {
    let is_default_gate = |CheckedMetric { metric, .. }: &CheckedMetric| {
        metric.built_in.is_some() && metric.rule.is_success_rate() && !metric.is_implied
    };
    let Some((last, _)) = answered.iter().rfind(|(series, _)| is_default_gate(series)) else { return false };
    let own = answered.iter().filter(|(series, _)| series.metric.name == last.metric.name);
    let mut lacking = own.filter_map(|(series, results)| Some(has_no_series(series.probe.as_ref()?, *results)));
    if last.is_optional { lacking.all(|is_lacking| is_lacking) } else { lacking.any(|is_lacking| is_lacking) }
}

/// Returns whether the workload of a success rate has no recent series.
fn has_no_series(probe: &BaselineProbe, results: Results<'_>) -> bool {
    // Just after a change, the period may have fewer than two scrapes. The search has a longer range.
    let is_short = probe.seconds.is_some_and(|seconds| seconds <= TWO_SCRAPES.as_secs());
    let is_found = || probe.stored.discovery.search.read(results.discovery()).is_ok();
    matches!(&probe.kind, ProbeKind::Requests(rate) if lacks_recent_samples(rate.data_age, results))
        || (results.is_empty(QueryName::Total(Span::Window)) && !(is_short && is_found()))
}

/// Returns whether the workload's samples have stopped. A data check without series does not show that, so the workload's own
/// queries over the last minutes decide.
fn lacks_recent_samples(age: DataAge, results: Results<'_>) -> bool {
    match age {
        DataAge::Recent => false,
        DataAge::TooOld { .. } => true,
        DataAge::Unknown => {
            let recent = [QueryName::Total(Span::Current), QueryName::Successful(Span::Recent)];
            recent.into_iter().all(|name| results.number(name).is_none())
        }
    }
}

/// Returns what was found instead of the workload's series, if it has none.
fn find_mismatch(probe: &BaselineProbe, results: Results<'_>, at: Timestamp) -> Option<Mismatch> {
    let ProbeKind::Requests(rate) = &probe.kind else { return None };
    if rate.instrumentation.is_none() || !has_no_series(probe, results) {
        return None;
    }
    if !results.is_empty(QueryName::Total(Span::Window)) {
        let seconds = if let DataAge::TooOld { seconds } = rate.data_age { Some(seconds) } else { None };
        return Some(Mismatch::OldData { seconds });
    }
    let search = rate.mismatch.as_ref()?;
    let labels = search.source.as_ref().unwrap_or(SourceLabels::standard());
    let is_member =
        |value: &str| search.members.iter().any(|(name, info)| labels.cluster_value(name, &info.labels) == Some(value));
    let cluster = labels.cluster_value(&search.member, &search.members.get(&search.member)?.labels)?;
    let expected =
        ExpectedSeries { workload: &search.workload, source: search.source.as_ref(), cluster, is_member: &is_member };
    let others = results.iter().filter_map(|(name, result)| match name {
        QueryName::OtherSeries(labels) => Some((labels, result)),
        _ => None,
    });
    Mismatch::find(&others.collect::<Vec<_>>(), results.get(QueryName::LastScrape)?, &expected, at, MAX_LAG)
}
