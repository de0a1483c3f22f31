//! The built-in queries of the default gate (rule 26).
//!
//! Scrapers and OpenTelemetry put the namespace and the pod on every series of a pod. No other label identifies
//! a workload without extra relabeling ([ADR 20](../../../../docs/adr/0020-baseline.md)).

pub(super) mod table;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::OnceLock;

use crds::{MeasuredFrom, MetricConvention, RequestOutcome};

use super::labels::{PodLabels, quote_label, select_metric};
use crate::gate::serde_text::as_text;
use crate::gate::{RequestCount, Template};
use table::{ROWS, Row};

/// The range of the discovery queries. It covers several scrapes of a slow Prometheus.
pub(super) const DISCOVERY_RANGE: &str = "[300s]";
/// The range of each mean in [`quantile_of_means`], in seconds. It covers two scrapes of a slow Prometheus.
pub(crate) const MEAN_SECONDS: i64 = 120;
/// The metrics that have a series for each scrape target, and for each OpenTelemetry resource.
const CLUSTER_SERIES: [&str; 2] = ["up", "target_info"];
/// The time by which the latest sample of a few pods usually trails that of a whole cluster. So much lag still leaves a third of
/// the requests in a window.
const NEIGHBOR_GAP_SECONDS: u32 = 20;
const WINDOW: &str = "[{{window}}]";

/// The metric and label names with which one workload reports its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Instrumentation {
    /// The index in `ROWS`.
    pub(super) row: usize,
    /// Whether the workload has native histograms. Other servers may reject the functions that read them.
    pub(super) is_native: bool,
    pub(super) labels: PodLabels,
}

/// The queries of one [`Instrumentation`]. Each returns at most one series. The counts of requests are sent as one
/// ([`RequestCount`]).
#[derive(Debug)]
pub struct BuiltInQueries {
    /// Counts the requests without a server error.
    pub good: Template,
    /// Counts all requests.
    pub total: Template,
    /// Counts the requests without a server or client error.
    pub successful: Template,
    /// Counts the `good` requests that got an answer.
    pub answered: Template,
    /// Counts the `successful` requests that were not redirected.
    pub direct: Template,
    /// The most requests per second that one pod has not answered successfully, between its last two scrapes.
    pub worst_pod: Template,
    /// The factor to which the requests fall within minutes, in the worst tenth of the window.
    pub usual_fall: Template,
    /// The successful requests per second between the last two scrapes.
    pub current_rate: Template,
    /// The mean duration in seconds. It is exact, however coarse a histogram's buckets are.
    pub duration: Template,
    /// The median of the two-minute means of the duration that ended within the window.
    pub median_duration: Template,
    /// The lower quartile of those means.
    pub usual_duration: Template,
    /// Counts the requests behind `duration`.
    pub timed: Template,
    /// Counts the restarts of the containers. The worst twentieth of the pods is ignored (rule 28).
    pub restarts: Template,
    /// The time of the cluster's latest sample, in Unix seconds.
    pub data_end: Template,
}

impl Instrumentation {
    /// Returns every known instrumentation under the labels of the source, with classic and with native histograms.
    pub fn all() -> impl Iterator<Item = Self> {
        let labels = PodLabels::Configured;
        (0..ROWS.len()).flat_map(move |row| [false, true].map(|is_native| Self { row, is_native, labels }))
    }

    /// Returns the instrumentation under other labels for the namespace and the pod.
    #[must_use]
    pub fn with_labels(self, labels: PodLabels) -> Self {
        Self { labels, ..self }
    }

    /// Returns the most common instrumentation of a convention, or of all conventions.
    pub fn most_common(convention: Option<MetricConvention>) -> Self {
        let convention = convention.unwrap_or(MetricConvention::Prometheus);
        let row = ROWS.iter().position(|row| row.convention == convention && row.is_most_common).unwrap_or(0);
        Self { row, is_native: false, labels: PodLabels::Configured }
    }

    pub(super) fn row(self) -> &'static Row {
        ROWS.get(self.row).unwrap_or(&ROWS[0])
    }

    /// Returns the convention that the names belong to.
    pub fn convention(self) -> MetricConvention {
        self.row().convention
    }

    /// Returns the name of the request counter.
    pub fn counter(self) -> &'static str {
        self.row().counter
    }

    /// Returns the name of the series that count requests. Those of a native histogram have no `_count`.
    pub fn series_name(self) -> &'static str {
        let row = self.row();
        if self.is_native && row.counts_with_histogram() { row.histogram } else { row.counter }
    }

    /// Returns the labels under which the series have their namespace and their pod.
    pub fn labels(self) -> PodLabels {
        self.labels
    }

    /// Returns the queries for the hub's sources, or for a member's own Prometheus.
    pub fn queries(self, from: MeasuredFrom) -> &'static BuiltInQueries {
        // Every measurement needs these, so each set is parsed only once.
        const COUNT: usize = ROWS.len() * PodLabels::ALL.len() * 4;
        static CACHE: [OnceLock<Box<BuiltInQueries>>; COUNT] = [const { OnceLock::new() }; COUNT];
        let names = self.row * PodLabels::ALL.len() + self.labels as usize;
        let index = names * 4 + usize::from(self.is_native) * 2 + usize::from(from.is_hub());
        CACHE.get(index).unwrap_or(&CACHE[0]).get_or_init(|| Box::new(self.build_queries(from)))
    }

    fn build_queries(self, from: MeasuredFrom) -> BuiltInQueries {
        let row = self.row();
        let workload = workload_matchers(from, self.labels);
        let [_, pod] = self.labels.in_template();
        let all = format!("{},{}", row.status.any(), row.ignored);
        let successful = format!("{all}{}", row.status.up_to(RequestOutcome::Redirect));
        let series = select_metric(row.counter, &format!("{workload},{successful}"));
        // The range also has the pods that have been deleted since.
        let mut current_rate = format!("sum(irate({series}{DISCOVERY_RANGE}) and {series})");
        if self.is_native && row.counts_with_histogram() {
            // In older versions of Prometheus, `irate` ignores native histograms.
            let series = select_metric(row.histogram, &format!("{workload},{successful}"));
            current_rate = format!("{current_rate} or sum(histogram_count(rate({series}[2m]) and {series}))");
        }
        // kube-state-metrics has its own names for these labels.
        let pods = [cluster_matcher(from), r#"namespace="{{namespace}}",pod=~"{{pods}}""#].concat();
        let restarts = format!("max by (pod) (changes(kube_pod_container_status_restarts_total{{{pods}}}{WINDOW}))");
        // Without kube-state-metrics, a restart still resets the request counter.
        let resets = format!("max by ({pod}) (resets({}{WINDOW}))", select_metric(row.counter, &workload));
        let count = self.count_requests(&workload, |name, series| {
            // `increase` misses the first value of a series, and clients create one at the first error of each pod and route.
            // It counts only if the pod was already scraped, or it could include errors from before the pod was ready.
            let offset = "offset {{window}}";
            let scraped = select_metric(name, &workload);
            let new = format!("({series} unless {series} {offset}) and on ({pod}) {scraped} {offset}");
            format!("({new}) or increase({series}{WINDOW})")
        });
        BuiltInQueries {
            data_end: self.build_data_end(from),
            good: count(RequestOutcome::Unanswered),
            total: count(RequestOutcome::ServerError),
            successful: count(RequestOutcome::Redirect),
            answered: count(RequestOutcome::ClientError),
            direct: count(RequestOutcome::Success),
            worst_pod: self.build_worst_pod(&format!("{workload},{all}")),
            usual_fall: self.build_usual_fall(&workload),
            current_rate: Template::builtin(&current_rate),
            duration: Template::builtin(&self.mean_duration(from, WINDOW)),
            median_duration: self.quantile_query(from, Quantile::Median),
            usual_duration: self.quantile_query(from, Quantile::LowerQuartile),
            timed: Template::builtin(&self.sum_histogram("count", from, WINDOW)),
            restarts: Template::builtin(&format!("quantile(0.95, {restarts} or {resets})")),
        }
    }

    /// Returns the query for the time of the cluster's latest sample.
    ///
    /// Hung pods may stop exporting, so the workload's own series can only show that the data is newer. Scrapes can be on time while
    /// a Collector is late, so the result is at most [`NEIGHBOR_GAP_SECONDS`] ahead of other workloads that report like this one.
    fn build_data_end(self, from: MeasuredFrom) -> Template {
        let row = self.row();
        let [namespace, pod] = self.labels.in_template();
        let cluster = cluster_matcher(from);
        let in_namespace = [cluster, namespace, r#"="{{namespace}}","#].concat();
        let mut alike = vec![(row.counter, in_namespace.as_str())];
        if self.is_native {
            alike.push((row.histogram, &in_namespace));
        }
        let mut all = alike.clone();
        if row.is_dotted() {
            // VictoriaMetrics has no `target_info`, and a new SDK may rename the only counter.
            let renamed = ROWS.iter().filter(|other| other.is_dotted() && other.counter != row.counter);
            all.extend(renamed.map(|other| (other.counter, in_namespace.as_str())));
        }
        all.extend(CLUSTER_SERIES.map(|name| (name, cluster)));
        if row.convention == MetricConvention::OpenTelemetry {
            alike.push(("target_info", cluster));
        }
        let of_others =
            |(name, matchers): &(&str, &str)| select_metric(name, &[matchers, pod, r#"!~"{{pods}}""#].concat());
        let others: Vec<String> = alike.iter().map(of_others).collect();
        let neighbors = format!("({} and count({}))", latest_sample(&alike), others.join(" or "));
        let latest = latest_sample(&all);
        Template::builtin(&format!("({neighbors} + {NEIGHBOR_GAP_SECONDS} < {latest}) or {latest}"))
    }

    /// Returns [`BuiltInQueries::worst_pod`], given the matchers of all requests.
    fn build_worst_pod(self, matchers: &str) -> Template {
        let row = self.row();
        let [_, pod] = self.labels.in_template();
        let successful = format!("{matchers}{}", row.status.up_to(RequestOutcome::Redirect));
        let failures = |function: &str, name| {
            let [all, successful] = [matchers, &successful].map(|matchers| select_metric(name, matchers));
            format!("{function}({all}{WINDOW}) unless {function}({successful}{WINDOW})")
        };
        let classic = format!("max(sum by ({pod}) ({}))", failures("irate", row.counter));
        if !(self.is_native && row.counts_with_histogram()) {
            return Template::builtin(&classic);
        }
        Template::builtin(&format!(
            "{classic} or max(sum by ({pod}) (histogram_count({})))",
            failures("rate", row.histogram)
        ))
    }

    /// Returns [`BuiltInQueries::usual_fall`]. A rise, as at the start of a workload, does not count, and a daily cycle is too slow to.
    fn build_usual_fall(self, workload: &str) -> Template {
        let [now, before] = [0, 2 * MEAN_SECONDS].map(|offset| {
            let offset = if offset > 0 { format!(" offset {offset}s") } else { String::new() };
            let increase = |_: &str, series: &str| format!("increase({series}[{MEAN_SECONDS}s]{offset})");
            self.sum_requests(workload, "", &increase, &|requests, _| format!("sum({requests})"))
        });
        Template::builtin(&format!("quantile_over_time(0.1, (({now}) / (({before}) > 0))[{{{{window}}}}:60s])"))
    }

    /// Returns a function that counts the requests with an outcome or a better one. `increase` returns the requests of each
    /// series, given the name of a metric and a selector for it.
    fn count_requests(
        self,
        workload: &str,
        increase: impl Fn(&str, &str) -> String,
    ) -> impl Fn(RequestOutcome) -> Template {
        let by_outcome =
            self.sum_requests(workload, "", &increase, &|requests, label| self.sum_by_outcome(requests, label));
        let by_outcome = Template::builtin(&by_outcome);
        move |worst| {
            let matchers = self.row().status.up_to(worst);
            let shown = self.sum_requests(workload, &matchers, &increase, &|requests, _| format!("sum({requests})"));
            Template::builtin(&shown).with_count(RequestCount { by_outcome: by_outcome.clone(), worst })
        }
    }

    /// Returns the `sum` of the requests that also have these `matchers`, from classic series or else from native histograms.
    fn sum_requests(
        self,
        workload: &str,
        matchers: &str,
        increase: &dyn Fn(&str, &str) -> String,
        sum: &dyn Fn(&str, &str) -> String,
    ) -> String {
        let row = self.row();
        let matchers = format!("{workload},{},{}{matchers}", row.status.any(), row.ignored);
        let requests = |name: &str| increase(name, &select_metric(name, &matchers));
        let classic = sum(&requests(row.counter), RequestOutcome::LABEL);
        if !(self.is_native && row.counts_with_histogram()) {
            return classic;
        }
        let native = sum(&format!("histogram_count({})", requests(row.histogram)), RequestOutcome::NATIVE_LABEL);
        format!("{classic} or {native}")
    }

    /// Returns the sums of `requests` with their outcome in `label`. They are at most five series, however many status
    /// codes a workload reports.
    fn sum_by_outcome(self, requests: &str, label: &str) -> String {
        let outcomes = self.row().status.outcomes();
        let status_labels: BTreeSet<_> =
            outcomes.iter().map(|(_, status_label, _)| quote_label(status_label)).collect();
        let mut query = format!("sum by ({}) ({requests})", Vec::from_iter(status_labels).join(", "));
        for (outcome, status_label, regex) in outcomes {
            query =
                format!(r#"label_replace({query}, "{label}", "{}", "{status_label}", "{regex}")"#, outcome.as_str());
        }
        format!("sum by ({label}) ({query})")
    }

    /// Returns the increase of the histogram's `sum` or `count`, without requests that are known to have failed. Errors
    /// are often much faster than other requests.
    fn sum_histogram(self, part: &str, from: MeasuredFrom, range: &str) -> String {
        let Row { histogram, ignored, status, .. } = self.row();
        let matchers = format!("{},{ignored}{}", workload_matchers(from, self.labels), status.timed());
        let classic = format!("sum(increase({}{range}))", select_metric(&format!("{histogram}_{part}"), &matchers));
        if self.is_native {
            let series = select_metric(histogram, &matchers);
            return format!("({classic} or sum(histogram_{part}(increase({series}{range}))))");
        }
        classic
    }

    fn mean_duration(self, from: MeasuredFrom, range: &str) -> String {
        let scale = if self.row().is_in_milliseconds() { " / 1000" } else { "" };
        format!("{} / {}{scale}", self.sum_histogram("sum", from, range), self.sum_histogram("count", from, range))
    }

    fn quantile_query(self, from: MeasuredFrom, quantile: Quantile) -> Template {
        quantile_of_means(&self.mean_duration(from, &format!("[{MEAN_SECONDS}s]")), quantile)
    }

    /// Returns the query for the factor by which the mean duration has risen since the `seconds` that ended
    /// `offset_seconds` ago.
    pub fn slowdown_query(self, from: MeasuredFrom, seconds: i64, offset_seconds: i64) -> Template {
        let before = self.mean_duration(from, &format!("[{seconds}s] offset {offset_seconds}s"));
        Template::builtin(&format!("({}) / ({before})", self.mean_duration(from, WINDOW)))
    }

    /// Returns `good`, `total`, `successful` and `duration` for the `seconds` that ended `offset_seconds` ago.
    pub fn earlier_queries(self, from: MeasuredFrom, seconds: i64, offset_seconds: i64) -> [Template; 4] {
        let range = format!("[{seconds}s] offset {offset_seconds}s");
        let workload = workload_matchers(from, self.labels);
        let count = self.count_requests(&workload, |_, series| format!("increase({series}{range})"));
        let [good, total, successful] =
            [RequestOutcome::Unanswered, RequestOutcome::ServerError, RequestOutcome::Redirect].map(count);
        [good, total, successful, Template::builtin(&self.mean_duration(from, &range))]
    }
}

/// Like [`Instrumentation::slowdown_query`], for a user's query. Only a subquery can move all of its selectors back.
pub(crate) fn slowdown_of(mean: &Template, seconds: i64, offset_seconds: i64) -> Template {
    let before = format!("last_over_time({}[60s:60s] offset {offset_seconds}s)", mean.over_seconds(seconds));
    Template::builtin(&format!("({mean}\n) / {before}"))
}

/// The quantiles of a duration that a baseline has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quantile {
    LowerQuartile,
    Median,
}

/// Returns the query for a quantile of the values that `mean` has had within the window.
pub(crate) fn quantile_of_means(mean: &str, quantile: Quantile) -> Template {
    let share = if quantile == Quantile::Median { 0.5 } else { 0.25 };
    // Without requests, a mean is NaN, which would count as the lowest value.
    Template::builtin(&format!("quantile_over_time({share}, ({mean} > 0)[{{{{window}}}}:60s])"))
}

/// Returns the query for the time of the latest sample of these metrics. Each has its matchers, which end with a comma.
fn latest_sample(metrics: &[(&str, &str)]) -> String {
    let time_of =
        |(name, matchers): &(&str, &str)| format!("timestamp({})", select_metric(name, matchers.trim_end_matches(',')));
    format!("max({})", metrics.iter().map(time_of).collect::<Vec<_>>().join(" or "))
}

/// Returns [`BuiltInQueries::data_end`] for a user's queries, whose metric names are unknown.
pub(crate) fn cluster_data_end(from: MeasuredFrom) -> &'static Template {
    static CACHE: [OnceLock<Template>; 2] = [const { OnceLock::new() }; 2];
    let build = || Template::builtin(&latest_sample(&CLUSTER_SERIES.map(|name| (name, cluster_matcher(from)))));
    let [for_hub, for_member] = &CACHE;
    if from.is_hub() { for_hub } else { for_member }.get_or_init(build)
}

/// Returns the matcher of the cluster with a comma. A member's own Prometheus has no cluster label.
pub(super) fn cluster_matcher(from: MeasuredFrom) -> &'static str {
    if from.is_hub() { r#"{{source.cluster}}="{{source.clusterValue}}","# } else { "" }
}

/// Returns the matchers that select a workload's pods.
pub(super) fn workload_matchers(from: MeasuredFrom, labels: PodLabels) -> String {
    let [namespace, pod] = labels.in_template();
    [cluster_matcher(from), namespace, r#"="{{namespace}}","#, pod, r#"=~"{{pods}}""#].concat()
}

/// Formats the instrumentation as it is stored: `http_requests_total by code`. Unlike an index, that stays valid when the
/// table gains a row.
impl fmt::Display for Instrumentation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let native = if self.is_native { " (native)" } else { "" };
        write!(f, "{} by {}{native}", self.counter(), self.row().status.label())?;
        self.labels.pod_label().map_or(Ok(()), |pod| write!(f, " with {pod}"))
    }
}

impl std::str::FromStr for Instrumentation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (names, pod) = text.split_once(" with ").map_or((text, None), |(names, pod)| (names, Some(pod)));
        let labels = PodLabels::ALL.into_iter().find(|labels| labels.pod_label() == pod);
        let (names, is_native) = names.strip_suffix(" (native)").map_or((names, false), |names| (names, true));
        let row = ROWS.iter().position(|row| names.split_once(" by ") == Some((row.counter, row.status.label())));
        row.zip(labels)
            .map(|(row, labels)| Self { row, is_native, labels })
            .ok_or_else(|| format!("unknown instrumentation \"{text}\""))
    }
}

as_text!(Instrumentation);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_instrumentation_has_its_own_text() {
        for instrumentation in
            Instrumentation::all().flat_map(|one| PodLabels::ALL.map(|labels| one.with_labels(labels)))
        {
            assert_eq!(instrumentation.to_string().parse(), Ok(instrumentation));
        }
    }
}
