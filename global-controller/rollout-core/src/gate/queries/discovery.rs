//! Finds the names under which a workload reports its requests (rule 26).
//!
//! The first search tries only the common names, so most workloads cost no more. If it finds nothing, later ones add dotted metric
//! names, and move on to each pair of labels under which the workload has a request metric.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use crds::{MeasuredFrom, MetricConvention, QueryResult};
use serde::{Deserialize, Serialize};

use super::conventions::table::{ROWS, Row};
use super::conventions::{DISCOVERY_RANGE, Instrumentation, workload_matchers};
use super::labels::{PodLabels, select_metric};
use crate::gate::Template;

/// All conventions. If several count a workload's requests, the earlier one is preferred, because an application knows
/// its routes better than a proxy does.
const CONVENTIONS: [MetricConvention; 6] = [
    MetricConvention::Prometheus,
    MetricConvention::OpenTelemetry,
    MetricConvention::Micrometer,
    MetricConvention::Grpc,
    MetricConvention::Istio,
    MetricConvention::Linkerd,
];

/// Results have no labels, so a discovery query returns `requests * ROW_FACTOR + row index`.
const ROW_FACTOR: u32 = 64;
const _: () = assert!(ROWS.len() <= ROW_FACTOR as usize);

/// The names that a search tries. Searches follow each other in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Search {
    /// The labels of the source, and no dotted metric name.
    #[default]
    Common,
    /// All metric names under these labels.
    Wide(PodLabels),
}

/// What a query of a [`Search`] looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchQuery {
    /// A native histogram.
    Native,
    /// The request counter of one convention.
    Convention,
    /// A request metric of the workload under other labels.
    Labels(PodLabels),
}

/// The queries of a [`Search`], in the order in which they are sent.
struct SearchQueries {
    native: Template,
    by_convention: Vec<(MetricConvention, Template)>,
    /// Counts the series of the workload's request metrics under each of [`Search::later_labels`].
    by_labels: Vec<(PodLabels, Template)>,
}

impl Search {
    /// Returns the search that would find an instrumentation again.
    pub(crate) fn for_instrumentation(found: Instrumentation) -> Self {
        if found.labels == PodLabels::Configured && !found.row().is_dotted() {
            Self::Common
        } else {
            Self::Wide(found.labels)
        }
    }

    fn labels(self) -> PodLabels {
        if let Self::Wide(labels) = self { labels } else { PodLabels::Configured }
    }

    fn later_labels(self) -> Vec<PodLabels> {
        PodLabels::ALL.into_iter().filter(|labels| self != Self::Common && *labels > self.labels()).collect()
    }

    /// Returns the queries that find a workload's instrumentation, in one convention or in all. [`Self::read`] reads their results.
    pub fn queries(
        self,
        convention: Option<MetricConvention>,
        from: MeasuredFrom,
    ) -> Vec<(SearchQuery, &'static Template)> {
        const COUNT: usize = 2 * (1 + PodLabels::ALL.len());
        static CACHE: [OnceLock<SearchQueries>; COUNT] = [const { OnceLock::new() }; COUNT];
        let position = if let Self::Wide(labels) = self { 1 + labels as usize } else { 0 };
        let cached = CACHE.get(2 * position + usize::from(from.is_hub())).unwrap_or(&CACHE[0]);
        let SearchQueries { native, by_convention, by_labels } = cached.get_or_init(|| self.build_queries(from));
        let wanted = by_convention.iter().filter(|(one, _)| convention.is_none_or(|convention| convention == *one));
        let mut queries = vec![(SearchQuery::Native, native)];
        queries.extend(wanted.map(|(_, query)| (SearchQuery::Convention, query)));
        queries.extend(by_labels.iter().map(|(labels, query)| (SearchQuery::Labels(*labels), query)));
        queries
    }

    fn build_queries(self, from: MeasuredFrom) -> SearchQueries {
        let workload = workload_matchers(from, self.labels());
        let rows = || ROWS.iter().enumerate().filter(|(_, row)| self != Self::Common || !row.is_dotted());
        let mut by_convention = Vec::new();
        for convention in CONVENTIONS {
            // A server that rejects the dotted names must still answer for the others.
            for is_dotted in [false, true] {
                let own = rows().filter(|(_, row)| row.convention == convention && row.is_dotted() == is_dotted);
                let terms: Vec<String> = own.flat_map(|(index, row)| list_terms(index, row, &workload)).collect();
                if !terms.is_empty() {
                    by_convention.push((convention, Template::builtin(&terms.join(" or "))));
                }
            }
        }
        SearchQueries {
            native: build_native_query(&rows().map(|(_, row)| row.histogram).collect(), &workload),
            by_convention,
            by_labels: self.later_labels().into_iter().flat_map(|labels| build_label_queries(labels, from)).collect(),
        }
    }

    /// Returns the instrumentation that the results of [`Self::queries`] show.
    ///
    /// # Errors
    ///
    /// Returns the next search if they show none. That is not a later one once all names have been tried.
    pub fn read<'r>(
        self,
        results: impl Iterator<Item = (SearchQuery, &'r QueryResult)>,
    ) -> Result<Instrumentation, Self> {
        let mut is_native = false;
        let mut by_convention = Vec::new();
        let mut next_labels = None;
        for (query, value) in results.filter_map(|(query, result)| Some((query, result.first_number()?))) {
            match query {
                SearchQuery::Native => is_native = true,
                SearchQuery::Convention => by_convention.push(value),
                SearchQuery::Labels(labels) => next_labels = next_labels.or(Some(labels)),
            }
        }
        match choose_row(&by_convention) {
            Some(row) => Ok(Instrumentation { row, is_native, labels: self.labels() }),
            None => Err(Self::Wide(next_labels.unwrap_or(PodLabels::Configured))),
        }
    }
}

/// Returns the number of an application's conventions under which a search has counted requests. A proxy counts them regardless.
pub(crate) fn count_busy_conventions<'r>(results: impl Iterator<Item = (SearchQuery, &'r QueryResult)>) -> usize {
    let values =
        results.filter(|(query, _)| *query == SearchQuery::Convention).filter_map(|(_, one)| one.first_number());
    let rows =
        values.filter(|value| *value >= f64::from(ROW_FACTOR)).filter_map(|value| ROWS.get(choose_row(&[value])?));
    rows.filter(|row| !matches!(row.convention, MetricConvention::Istio | MetricConvention::Linkerd)).count()
}

/// Returns the index of the row to use, given the result of each convention.
///
/// A gRPC service may also count the requests to its HTTP admin port, so a convention is used only if it has at
/// least half as many requests as the busiest one.
fn choose_row(values: &[f64]) -> Option<usize> {
    let factor = f64::from(ROW_FACTOR);
    let busiest = values.iter().map(|value| (value / factor).floor()).reduce(f64::max)?;
    let chosen = values.iter().find(|value| (*value / factor).floor() >= busiest / 2.0)?;
    let (row, _) = (0..ROWS.len()).zip(0_u32..).find(|(_, index)| (chosen % factor - f64::from(*index)).abs() < 0.5)?;
    Some(row)
}

/// Returns the expressions that find the series of a row. They count no probes, which may outnumber the calls to a quiet gRPC
/// service.
fn list_terms(index: usize, row: &Row, workload: &str) -> Vec<String> {
    let matchers = format!("{workload},{}", row.status.known());
    let of_users = select_metric(row.counter, &format!("{matchers},{}", row.ignored));
    let mut terms = vec![format!("floor(sum(increase({of_users}{DISCOVERY_RANGE}))) * {ROW_FACTOR} + {index}")];
    if row.counts_with_histogram() {
        terms.push(format!("count({}) * {ROW_FACTOR} + {index}", select_metric(row.histogram, &matchers)));
        // A histogram that has seen only probes is better than a later counter that cannot distinguish them.
        if ROWS.iter().skip(index).any(|later| later.histogram == row.histogram && later.counter != row.counter) {
            terms.push(format!("count({}) * 0 + {index}", select_metric(row.counter, &matchers)));
        }
    }
    terms
}

/// Returns the query for native histograms. Their series have the bare name, like the quantiles of a summary.
fn build_native_query(names: &BTreeSet<&str>, workload: &str) -> Template {
    count_series(names, &format!(r#"{workload},quantile="""#))
}

/// Returns the queries for any request metric under `labels`. One query for all names would be too long to batch.
fn build_label_queries(labels: PodLabels, from: MeasuredFrom) -> [(PodLabels, Template); 3] {
    let [mut counters, mut histograms, mut dotted] = [const { BTreeSet::new() }; 3];
    for row in &ROWS {
        let native = row.counts_with_histogram().then_some(row.histogram);
        if row.is_dotted() {
            dotted.insert(row.counter);
            dotted.extend(native);
        } else {
            counters.insert(row.counter);
            histograms.extend(native);
        }
    }
    let workload = workload_matchers(from, labels);
    [counters, histograms, dotted].map(|names| (labels, count_series(&names, &workload)))
}

/// Returns the query that counts the series of the first metric that has any.
///
/// The managed services of Azure and Google reject a selector that does not name exactly one metric.
fn count_series(names: &BTreeSet<&str>, matchers: &str) -> Template {
    let terms: Vec<String> = names.iter().map(|name| format!("count({})", select_metric(name, matchers))).collect();
    Template::builtin(&terms.join(" or "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_26_earlier_convention_is_preferred_unless_it_misses_most_requests() {
        let discover = |http_requests: u32, grpc_requests: u32| {
            let result = |convention, requests: u32| {
                let row = u32::try_from(Instrumentation::most_common(Some(convention)).row).unwrap();
                QueryResult::Values(vec![f64::from(requests * ROW_FACTOR + row)])
            };
            let results =
                [result(MetricConvention::Prometheus, http_requests), result(MetricConvention::Grpc, grpc_requests)];
            Search::Common
                .read(results.iter().map(|result| (SearchQuery::Convention, result)))
                .map(Instrumentation::convention)
        };
        assert_eq!(discover(600, 1000), Ok(MetricConvention::Prometheus));
        assert_eq!(discover(30, 1000), Ok(MetricConvention::Grpc));
    }

    #[test]
    fn rule_26_every_selector_of_a_search_names_one_metric() {
        for search in PodLabels::ALL.map(Search::Wide).into_iter().chain([Search::Common]) {
            for (_, query) in search.queries(None, MeasuredFrom::Member) {
                let text = query.render_example();
                for (at, _) in text.match_indices('{') {
                    let (before, selector) = text.split_at(at);
                    let has_name = before.ends_with(char::is_alphanumeric) || selector.starts_with(r#"{__name__=""#);
                    assert!(has_name, "{selector}");
                }
            }
        }
    }

    #[test]
    fn rule_23_proxy_is_no_second_name_of_the_requests() {
        let count = |other| {
            let results = [MetricConvention::Prometheus, other].map(|convention| {
                let row = u32::try_from(Instrumentation::most_common(Some(convention)).row).unwrap();
                QueryResult::Values(vec![f64::from(500 * ROW_FACTOR + row)])
            });
            count_busy_conventions(results.iter().map(|result| (SearchQuery::Convention, result)))
        };
        assert_eq!([MetricConvention::Istio, MetricConvention::OpenTelemetry].map(count), [1, 2]);
    }

    #[test]
    fn rule_26_search_tries_only_the_labels_that_have_series_and_then_starts_over() {
        // The series with the translated labels count only probes.
        let answer = |query: &Template| {
            let has_series =
                query.as_str().contains("k8s_pod_name") && query.as_str().contains("count(echo_requests_total{");
            QueryResult::Values(if has_series { vec![9.0] } else { Vec::new() })
        };
        let next = |search: Search| {
            let results: Vec<_> = search
                .queries(None, MeasuredFrom::Hub)
                .into_iter()
                .map(|(name, query)| (name, answer(query)))
                .collect();
            search.read(results.iter().map(|(name, result)| (*name, result))).unwrap_err()
        };
        let searches: Vec<_> = std::iter::successors(Some(Search::Common), |one| Some(next(*one))).take(4).collect();
        let [first, second] = [PodLabels::Configured, PodLabels::Translated].map(Search::Wide);
        assert_eq!(searches, [Search::Common, first, second, first]);
    }
}
