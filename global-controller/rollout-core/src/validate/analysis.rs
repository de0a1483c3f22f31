//! Validates an analysis: query templates, conditions and the measurement schedule.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;

use super::Problems;
use super::checks::check_provider;
use crate::common::format;
use crate::gate::queries::template::find_variable;
use crate::gate::{
    Address, AlertRule, Analysis, AnalysisSchedule, CONTAINER_RESTARTS, Condition, MAX_METRICS, MAX_WORKLOADS,
    MEAN_DURATION, Metric, MetricSource, QueryRanges, RateRule, Rule, SUCCESS_RATE, Template, WatchdogRule,
};
use crate::model::{FieldLimit, JsonSize, Stage, Step};

/// The maximum number of labels in an alert matcher.
const MAX_MATCH_LABELS: usize = 16;
/// The maximum length of a query, in bytes.
const MAX_QUERY_BYTES: usize = 2048;
/// The maximum size of the metrics of an analysis, which holds 16 queries of the maximum length. Every decision writes them.
const MAX_METRICS_SIZE: JsonSize = JsonSize::kibibytes(48, 2048);

/// Parses the analysis at `path` and adds errors to `problems`. The result must not be used if there are errors.
pub(super) fn check_analysis(path: &str, analysis: &crds::Analysis, problems: &mut Problems) -> Analysis {
    let crds::Analysis { prometheus, success_rate, metrics, alerts, .. } = analysis;
    let (source, address) =
        prometheus.as_ref().map_or((None, None), |prometheus| check_prometheus(path, prometheus, problems));
    problems.check_count(&format!("{path}.metrics"), metrics.len(), 0..=MAX_METRICS, "must have at most 16 metrics");
    let mut names = BTreeSet::from([SUCCESS_RATE, MEAN_DURATION, CONTAINER_RESTARTS]);
    names.retain(|_| success_rate.is_some());
    let mut parsed = Vec::new();
    let schedule = check_schedule(path, analysis, problems);
    let limit =
        FieldLimit { field: &format!("{path}.metrics"), size: MAX_METRICS_SIZE, fix: "move scripts into images" };
    problems.check_size(limit, JsonSize::of_value(metrics));
    for (index, metric) in metrics.iter().enumerate() {
        let field = format!("{path}.metrics[{index}]");
        let is_unique = names.insert(&metric.name);
        problems.require(is_unique, &format!("{field}.name"), &metric.name, "is reserved or already in use");
        parsed.extend(check_metric(&field, metric, schedule, problems));
    }
    let success_rate = success_rate.as_ref().map(|rate| check_rate(path, rate, problems));
    check_measured_from(path, analysis, problems);
    let is_empty = success_rate.is_none() && metrics.is_empty() && alerts.is_none() && analysis.templates.is_empty();
    let message = "must not be combined with templates, successRate, metrics or alerts";
    problems.require(!analysis.timer_only || is_empty, &format!("{path}.timerOnly"), "true", message);
    let is_contradictory = analysis.timer_only && analysis.default_gate == Some(true);
    problems.require(!is_contradictory, &format!("{path}.defaultGate"), "true", "must not be combined with timerOnly");
    let adds_default_gate = analysis.default_gate.unwrap_or(!analysis.timer_only);
    if let Some(crds::SuccessRate { max_slowdown: Some(factor), good: Some(_), duration: None, .. }) =
        &analysis.success_rate
    {
        let message = "needs a query in duration if good and total are set and defaultGate is false";
        problems.require(adds_default_gate, &format!("{path}.successRate.maxSlowdown"), factor, message);
    }
    let mut alerts = alerts.as_ref().map(|alerts| check_alerts(path, alerts, problems));
    if let Some((alerts, rate)) = alerts.as_mut().zip(success_rate.as_ref()) {
        alerts.namespaces.extend(rate.workloads.iter().map(|workload| workload.namespace.clone()));
    }
    Analysis {
        source,
        address,
        from: analysis.from,
        query_language: analysis.query_language,
        success_rate,
        metrics: parsed,
        alerts,
        timer_only: is_empty && !adds_default_gate,
        adds_default_gate,
        schedule,
        templates: (!analysis.templates.is_empty()).then(BTreeMap::new),
    }
}

/// Rejects queries whose ranges cannot produce evidence in time (rule 25).
pub(super) fn check_ranges(path: &str, analysis: &Analysis, stage: &Stage, problems: &mut Problems) {
    let Some((pause, total)) = Step::pause_bounds(&stage.steps, stage.soak_seconds) else { return };
    for (field, query) in analysis.queries(path) {
        let metric = analysis.metrics.iter().find(|metric| metric.rule.templates() == [query]);
        let longest = metric.map_or(analysis.schedule, |metric| metric.schedule).longest_range(pause);
        if let Some(message) = QueryRanges::of(query).problem(longest, total) {
            problems.add(&format!("{field}{}", format::in_stage(&stage.name)), query.as_str(), &message);
        }
    }
}

/// Parses the Prometheus reference, which is either a source name or an address.
fn check_prometheus(
    path: &str,
    crds::PrometheusRef { source, address }: &crds::PrometheusRef,
    problems: &mut Problems,
) -> (Option<String>, Option<Address>) {
    let field = |name: &str| format!("{path}.prometheus.{name}");
    let source_name = source.as_deref().unwrap_or_default();
    problems.require(
        source.is_some() != address.is_some(),
        &field("source"),
        source_name,
        "exactly one of source and address must be set",
    );
    if let Some(source) = source {
        problems.check_dns_label(&field("source"), source);
    }
    if address.as_deref().is_some_and(crds::credentials::is_in_address) {
        let message = "must not contain credentials; add the server to prometheus.sources in the controller configuration, and set source";
        problems.add(&field("address"), "", message);
        return (source.clone(), None);
    }
    (source.clone(), address.as_ref().and_then(|address| parse(&field("address"), address, problems)))
}

/// Rejects settings that are not supported when each member queries its own Prometheus.
fn check_measured_from(path: &str, analysis: &crds::Analysis, problems: &mut Problems) {
    if analysis.from.unwrap_or_default().is_hub() {
        return;
    }
    let source = analysis.prometheus.as_ref().map_or("", |prometheus| source_or_address(prometheus));
    let message = "must not be set with from: Member, which queries the agent's --prometheus-url";
    problems.require(analysis.prometheus.is_none(), &format!("{path}.prometheus"), source, message);
}

fn source_or_address(prometheus: &crds::PrometheusRef) -> &str {
    prometheus.source.as_deref().or(prometheus.address.as_deref()).unwrap_or_default()
}

fn check_metric(
    path: &str,
    metric: &crds::Metric,
    defaults: AnalysisSchedule,
    problems: &mut Problems,
) -> Option<Metric> {
    problems.check_dns_label(&format!("{path}.name"), &metric.name);
    let rule = match (&metric.query, check_provider(path, metric, problems)) {
        (Some(query), None) => {
            check_values_rule(path, query, metric.condition.as_deref().unwrap_or_default(), problems)
        }
        (None, Some(spec)) => {
            let check = spec.try_into().map_err(|error| {
                problems.add(path, &metric.name, &format!("{error}; write a literal {{{{ as {{{{\"{{{{\"}}}}"));
            });
            check.ok().map(|check| Rule::Check { check })
        }
        _ => {
            problems.add(path, &metric.name, "must set exactly one provider");
            None
        }
    }?;
    let mut check = |name: &str, value: Option<i64>, (min, max), default: u32| {
        value.map_or(default, |value| problems.check_number(&format!("{path}.{name}"), value, min, max))
    };
    let [interval, delay] = [metric.interval, metric.initial_delay].map(|duration| duration.map(|seconds| seconds.0));
    let failure_limit = metric.failure_limit.map(|limit| check("failureLimit", Some(limit), (0, 1000), 0));
    let schedule = AnalysisSchedule {
        interval_seconds: check("interval", interval, (5, 3600), defaults.interval_seconds),
        initial_delay_seconds: check(
            "initialDelay",
            delay,
            (0, crds::MAX_DURATION_SECONDS),
            defaults.initial_delay_seconds,
        ),
        failure_limit: failure_limit.or(defaults.failure_limit),
        ..defaults
    };
    Some(Metric {
        name: metric.name.clone(),
        rule,
        built_in: None,
        is_implied: false,
        workloads: Vec::new(),
        source: MetricSource::default(),
        schedule,
    })
}

fn check_values_rule(field: &str, query: &str, text: &str, problems: &mut Problems) -> Option<Rule> {
    let query = check_query(&format!("{field}.query"), query, problems);
    let condition: Option<Condition> = parse(&format!("{field}.condition"), text, problems);
    let requires_empty_result = condition.as_ref().is_some_and(Condition::requires_empty_result);
    let message = "can never be met because an empty result counts as no data; count the series with a bool comparison, as in sum(up == bool 0), and compare value instead";
    problems.require(!requires_empty_result, &format!("{field}.condition"), text, message);
    Some(Rule::Values { query: query?.requiring_series(), condition: condition? })
}

fn check_alerts(path: &str, alerts: &crds::AlertGate, problems: &mut Problems) -> AlertRule {
    let crds::AlertGate { labels, namespaces, cluster_label, watchdog } = alerts;
    let field = |name: &str| format!("{path}.alerts.{name}");
    problems.check_count(&field("match"), labels.len(), 1..=MAX_MATCH_LABELS, "must have 1 to 16 labels");
    for (name, value) in labels {
        let length = value.len();
        problems.require((1..=256).contains(&length), &field("match"), name, "must have a value of 1 to 256 bytes");
    }
    for (name, text) in
        [("clusterLabel", Some(cluster_label)), ("watchdog.alertname", watchdog.as_ref().map(|rule| &rule.alertname))]
    {
        let Some(text) = text else { continue };
        problems.require((1..=128).contains(&text.len()), &field(name), text, "must be 1 to 128 characters");
    }
    let matchers = labels.iter().flat_map(|(key, value)| [("match", key), ("match", value)]);
    for (name, text) in matchers.chain([("clusterLabel", cluster_label)]) {
        let is_literal = !text.contains("{{") && find_variable(text).is_none();
        let message = "must not contain a placeholder: alerts are compared literally, and clusterLabel names the label that identifies the cluster";
        problems.require(is_literal, &field(name), text, message);
    }
    let watchdog = watchdog.as_ref().map(|crds::Watchdog { alertname, silent_seconds }| {
        problems.check_range(&field("watchdog.silentSeconds"), silent_seconds.0, 30, 86_400);
        // An out-of-range value was reported above, so the result is never used.
        let silent_seconds = u32::try_from(silent_seconds.0).unwrap_or_default();
        WatchdogRule { alertname: alertname.clone(), timeout_seconds: silent_seconds }
    });
    AlertRule { labels: labels.clone(), namespaces: namespaces.clone(), cluster_label: cluster_label.clone(), watchdog }
}

fn check_rate(path: &str, rate: &crds::SuccessRate, problems: &mut Problems) -> RateRule {
    let field = |name: &str| format!("{path}.successRate.{name}");
    let crds::SuccessRate { minimum, good, total, duration, min_requests, max_slowdown, convention, workloads } = rate;
    let max_slowdown = max_slowdown.as_ref().and_then(|text| parse(&field("maxSlowdown"), text, problems));
    problems.require(
        convention.is_none() || good.is_none(),
        &field("convention"),
        "",
        "must not be set with good and total",
    );
    problems.check_count(&field("workloads"), workloads.len(), 0..=MAX_WORKLOADS, "must have at most 32 workloads");
    for workload in workloads {
        problems.check_dns_label(&field("workloads.namespace"), &workload.namespace);
        let is_name = workload.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
        problems.require(is_name, &field("workloads.name"), &workload.name, "must be the name of an object");
    }
    let message = "good and total must be set together; omit both to use the controller's default queries";
    problems.require(good.is_some() == total.is_some(), &field("good"), good.as_deref().unwrap_or(""), message);
    let mut query =
        |name: &str, text: &Option<String>| text.as_ref().and_then(|text| check_query(&field(name), text, problems));
    let queries = query("good", good).zip(query("total", total));
    let duration = query("duration", duration);
    if let Some(duration) = &duration {
        let selects = |query: &Template| (query.selects_member(), query.selects_workload());
        let message = match &queries {
            None => "needs good and total",
            Some(_) => "must select the cluster and the workload as total does",
        };
        let is_alike = queries.as_ref().is_some_and(|(_, total)| selects(total) == selects(duration));
        problems.require(is_alike, &field("duration"), duration.as_str(), message);
    }
    let is_used = workloads.is_empty() || queries.as_ref().is_none_or(|(_, total)| total.selects_workload());
    problems.require(is_used, &field("workloads"), "", "has no effect unless the queries use {{workload}} or {{pods}}");
    if let Some(requests) = *min_requests {
        problems.check_range(&field("minRequests"), requests, 1, 1_000_000_000);
    }
    let min_requests = min_requests.and_then(|requests| u32::try_from(requests).ok());
    RateRule {
        minimum: *minimum,
        queries,
        duration,
        min_requests,
        max_slowdown,
        convention: *convention,
        workloads: workloads.clone(),
    }
}

fn check_schedule(path: &str, analysis: &crds::Analysis, problems: &mut Problems) -> AnalysisSchedule {
    let defaults = AnalysisSchedule::default();
    let interval = analysis.interval.map_or(defaults.interval_seconds.into(), |seconds| seconds.0);
    let mut check_number =
        |name: &str, value, min, max| problems.check_number(&format!("{path}.{name}"), value, min, max);
    AnalysisSchedule {
        interval_seconds: check_number("interval", interval, 5, 3600),
        initial_delay_seconds: check_number(
            "initialDelay",
            analysis.initial_delay.unwrap_or_default().0,
            0,
            crds::MAX_DURATION_SECONDS,
        ),
        failure_limit: analysis.failure_limit.map(|limit| check_number("failureLimit", limit, 0, 1000)),
        min_samples: check_number("minSamples", analysis.min_samples.unwrap_or(defaults.min_samples.into()), 1, 1000),
        on_no_data: analysis.on_no_data.unwrap_or_default(),
        max_pause_seconds: check_number(
            "maxPause",
            analysis.max_pause.unwrap_or_default().0,
            0,
            crds::MAX_DURATION_SECONDS,
        ),
    }
}

fn check_query(field: &str, text: &str, problems: &mut Problems) -> Option<Template> {
    let length = text.len();
    problems.require((1..=MAX_QUERY_BYTES).contains(&length), field, text, "must be a query of 1 to 2048 bytes");
    parse(field, text, problems)
}

fn parse<T: FromStr<Err: Display>>(field: &str, text: &str, problems: &mut Problems) -> Option<T> {
    match text.parse() {
        Ok(parsed) => Some(parsed),
        Err(error) => {
            problems.add(field, text, &error.to_string());
            None
        }
    }
}
