//! `spec.analysis`: the metrics that are measured on updated clusters, and their success conditions.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::duration::{Seconds, duration_schema, interval_schema, silence_schema};
use super::metric::Metric;

/// The metrics that are measured on each updated cluster from the time it is healthy. A failure rolls the run back at
/// any time, and each pause and soak ends only when they pass. Metrics, alerts and templates add to the default gate,
/// unless defaultGate is false.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!(has(self.from) && self.from == 'Member' && has(self.prometheus))").message("prometheus must not be set when from is Member; each agent queries its own --prometheus-url").reason(Reason::FieldValueInvalid).field_path(".prometheus"))]
#[x_kube(validation = Rule::new("!(has(self.timerOnly) && self.timerOnly && (has(self.templates) || has(self.successRate) || has(self.metrics) || has(self.alerts)))").message("timerOnly must not be combined with templates, successRate, metrics or alerts").reason(Reason::FieldValueInvalid).field_path(".timerOnly"))]
#[x_kube(validation = Rule::new("!has(self.successRate) || !has(self.metrics) || !self.metrics.exists(metric, metric.name in ['success-rate', 'mean-duration'])").message("the names success-rate and mean-duration are reserved for analysis.successRate").reason(Reason::FieldValueInvalid).field_path(".metrics"))]
pub struct Analysis {
    /// The RolloutAnalysisTemplates that are measured in addition to the metrics here. Their metrics are named
    /// TEMPLATE.METRIC. If set here, interval, initialDelay, failureLimit, minSamples, onNoData and maxPause
    /// override the values in the templates. from, prometheus and queryLanguage apply to the templates that set neither
    /// from nor prometheus. A run pins its templates when it starts, and does not start while one is missing (reason
    /// TemplateMissing). At most 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["templateName"]))]
    pub templates: Vec<TemplateReference>,
    /// The values of `{{args.NAME}}` in the templates and metrics. The args of spec.analysis apply to all stages, and a
    /// stage can override them by name. An analysis that has only args supplies these values and otherwise counts as
    /// unset. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub args: Vec<AnalysisArgument>,
    /// The Prometheus to query. Defaults to the first source in the controller's configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prometheus: Option<PrometheusRef>,
    /// The component that queries Prometheus. Hub: the controller. Member: the agent of each updated cluster queries
    /// its local Prometheus (the agent's --prometheus-url); use this when the hub cannot reach a Prometheus that has
    /// the clusters' metrics. With Member, every query is measured per cluster, prometheus must be unset,
    /// and the default queries of successRate have no cluster label. Defaults to Hub if prometheus is set, and otherwise
    /// to gates.from of the controller's configuration, which is Hub unless overridden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<MeasuredFrom>,
    /// The language of the queries: PromQL, MetricsQL (VictoriaMetrics), or Other for any other dialect, including
    /// PromQL syntax that is newer than the controller. Only PromQL is checked for syntax errors and batched across
    /// clusters; other queries are sent as written. Defaults to the queryLanguage of the source, and to PromQL with
    /// prometheus.address or from: Member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query_language: Option<QueryLanguage>,
    /// Whether the default gate is measured in addition to what this analysis lists: each workload's success rate, client
    /// errors, traffic and request duration. Beside metrics, alerts or templates, it skips a workload without
    /// requests, and status.unmeasured says so. With false, only what is listed here is measured. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_gate: Option<bool>,
    /// The settings of the default gate. Defaults to gates.successRate of the controller, which requires a success rate of
    /// 99.5% unless configured otherwise. Each workload's client errors, traffic and request duration are also compared with
    /// those before the update. If this is set, a workload without request metrics holds the run. good and total replace only
    /// the count of server errors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub success_rate: Option<SuccessRate>,
    /// Additional metrics, each with its own provider. All of them must pass. At most 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub metrics: Vec<Metric>,
    /// Alerts that fail the gate while they are firing. By default, alerts are ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alerts: Option<AlertGate>,
    /// The time between measurements of a metric, as seconds or a string such as 90s or 15m. A final measurement is
    /// always taken at the end of the pause. 5s to 1h. Defaults to 30s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "interval_schema")]
    pub interval: Option<Seconds>,
    /// The warm-up time after a cluster becomes healthy, as seconds or a string such as 90s or 15m. Nothing is measured
    /// during it, and `{{window}}` starts at its end. A Job starts at its end, and the first measurement of any other
    /// metric follows one interval later. A shorter pause waits for that measurement. At most 30d. Defaults to 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "duration_schema")]
    pub initial_delay: Option<Seconds>,
    /// The number of failed measurements that are tolerated per metric, or per metric and cluster for per-cluster
    /// metrics. One more failure fails the gate and starts the rollback. Ten consecutive passes reset the count. A step
    /// never passes on a failed last measurement. 0 to 1000. Defaults to 2 for queries and web checks in metrics, and
    /// to 0 for successRate, which fails only on statistical evidence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1000))]
    pub failure_limit: Option<i64>,
    /// The minimum number of measurements with data for each metric before the run continues. The
    /// effective minimum is never lower than the number of intervals that fit into the pause after initialDelay. 1 to
    /// 1000. Defaults to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub min_samples: Option<i64>,
    /// What to do when a pause ends and the latest measurement has no data, meaning no series or fewer requests than
    /// minRequests. Hold: the run waits and keeps measuring. Rollback: every updated cluster is rolled back. Query
    /// errors and timeouts always put the run on hold. Defaults to Hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_no_data: Option<OnNoData>,
    /// How long the run may keep measuring with insufficient data before it is reported as on hold, from the start of
    /// the pause, as seconds or a string such as 90s, 15m or 7d. At most 30d. Defaults to 0, so the run is on hold as
    /// soon as the pause ends. A longer time also delays the hold for a cluster whose requests have stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "duration_schema")]
    pub max_pause: Option<Seconds>,
    /// Makes pauses and soaks plain timers, during which only health is checked. Use it for a change that no metric
    /// reflects. It cannot be combined with anything to measure.
    /// Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub timer_only: bool,
}

/// A reference to a RolloutAnalysisTemplate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TemplateReference {
    /// The name of the RolloutAnalysisTemplate.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub template_name: String,
}

/// An argument of an analysis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AnalysisArgument {
    /// The name in `{{args.NAME}}`. 1 to 63 letters, digits, hyphens and underscores.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[A-Za-z0-9_-]+$"))]
    pub name: String,
    /// The value, which can contain placeholders such as `{{workload}}`. A value that would change the syntax of a
    /// template's query, condition or URL holds the run (reason TemplateInvalid). At most 1024 characters.
    #[schemars(length(max = 1024))]
    pub value: String,
}

/// The component that queries Prometheus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MeasuredFrom {
    /// The controller queries a Prometheus from its configuration.
    #[default]
    Hub,
    /// Each cluster's agent queries its local Prometheus.
    Member,
}

impl MeasuredFrom {
    /// Returns true if the controller runs the queries.
    pub fn is_hub(&self) -> bool {
        *self == Self::Hub
    }
}

/// The language of a gate's queries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum QueryLanguage {
    /// PromQL, as far as the controller's parser knows it.
    #[default]
    #[serde(rename = "PromQL")]
    PromQl,
    /// The dialect of VictoriaMetrics.
    #[serde(rename = "MetricsQL")]
    MetricsQl,
    /// Any other dialect, or newer PromQL syntax.
    Other,
}

/// Selects the alerts that fail the gate. The controller reads them from the Alertmanagers in its configuration.
/// Silenced and inhibited alerts count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct AlertGate {
    /// The labels that an alert must have, with exact values, for example {severity: critical}. A matching alert
    /// applies if its clusterLabel names an updated cluster and it started firing after that cluster was assigned the
    /// revision, or if its rollout label names this rollout and it started firing after the run started. Such an alert
    /// fails the gate at any point in the run, regardless of failureLimit. An older alert that still fires holds the
    /// gate. An alert whose rollout or namespace label names something else has no effect, unless that label is matched
    /// here. 1 to 16 entries.
    #[serde(rename = "match")]
    #[schemars(schema_with = "match_labels_schema")]
    pub labels: BTreeMap<String, String>,
    /// The namespaces whose alerts apply, in addition to those that the release deploys to. Use `*` for a release that
    /// can break every namespace, such as a network plugin. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 63), regex(pattern = "^([*]|[-a-z0-9]+)$")))]
    pub namespaces: Vec<String>,
    /// The alert label that holds the cluster name. 1 to 128 letters, digits and underscores. Defaults to "cluster".
    #[serde(default = "default_cluster_label")]
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[a-zA-Z_][a-zA-Z0-9_]*$"))]
    pub cluster_label: String,
    /// An always-firing alert that proves that the alerting pipeline works. If unset, the absence of alerts is treated
    /// as healthy, as long as Alertmanager answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<Watchdog>,
}

/// An always-firing alert. If it has not been received for too long, the state of other alerts is unknown and the
/// gate's verdict is NoData.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Watchdog {
    /// The value of the alert's alertname label. 1 to 128 characters. Defaults to "Watchdog".
    #[serde(default = "default_watchdog")]
    #[schemars(length(min = 1, max = 128))]
    pub alertname: String,
    /// The time since Alertmanager last received the alert after which it is considered missing, as seconds or a string such as 5m. Must
    /// be greater than the interval at which Prometheus resends alerts, which is up to 2m by default. 30s to 24h. Defaults to 5m.
    #[serde(default = "default_silent_seconds")]
    #[schemars(schema_with = "silence_schema")]
    pub silent_seconds: Seconds,
}

/// A reference to a Prometheus, either by its name in the controller's configuration or by an allowed address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.source) != has(self.address)").message("exactly one of source or address must be set").reason(Reason::FieldValueInvalid).field_path(".source"))]
pub struct PrometheusRef {
    /// The name of an entry in prometheus.sources of the controller's configuration, which holds the address and
    /// credentials. If there is no such entry, the run does not start (reason SourceMissing).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub source: Option<String>,
    /// The base URL of a Prometheus, for example "https://prometheus.example.com:9090". It consists of an optional scheme
    /// (http unless the port is 443), a lowercase host name or IPv4 address, and an optional port, path and query
    /// parameters. A trailing /api/v1/query is ignored. For credentials or headers, use a source. Its origin (scheme, host and port) must be
    /// listed in gates.allowedPrometheusOrigins of the controller's configuration, which is empty by default; otherwise
    /// the run waits (reason SourceNotAllowed). Queries are sent without credentials, and redirects are not followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 512),
        regex(
            pattern = "^(https?://)?[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?(/[A-Za-z0-9._~:/-]*)?([?][!-\"$-?A-~]*)?$"
        )
    )]
    pub address: Option<String>,
}

/// The required request success rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.good) == has(self.total)").message("good and total must be set together; omit both to use the controller's default queries").reason(Reason::FieldValueInvalid).field_path(".good"))]
#[x_kube(validation = Rule::new("!has(self.duration) || has(self.good)").message("duration needs good and total; without them, the duration of the convention is checked").reason(Reason::FieldValueInvalid).field_path(".duration"))]
#[x_kube(validation = Rule::new("!(has(self.convention) && has(self.good))").message("set either convention, or good and total").reason(Reason::FieldValueInvalid).field_path(".convention"))]
#[x_kube(validation = Rule::new("!has(self.minimum) || !self.minimum.matches('^0[.]0*[1-9]')").message("a minimum below 1% would pass almost any release; for a ratio of 0.99, write 99%").reason(Reason::FieldValueInvalid).field_path(".minimum"))]
pub struct SuccessRate {
    /// The minimum success rate: "0%", or "1%" to "100%" with up to four decimal places. Defaults to the controller's
    /// configured value, which is "99.5%" unless overridden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub minimum: Option<Percentage>,
    /// A PromQL query that counts the successful requests in the window and returns one series. These placeholders are
    /// substituted: `{{cluster}}`, `{{namespace}}`, `{{workload}}`, `{{pods}}` (a regular expression for the workload's
    /// pod names), `{{revision}}`, `{{labels.KEY}}` (a label of the MemberCluster) and `{{window}}` (the last two minutes
    /// or intervals, but nothing from before the cluster became healthy). An empty result counts as zero. Defaults to
    /// the query of the convention, or to gates.successRate.good of the controller's configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub good: Option<String>,
    /// A PromQL query that counts all requests in the same window and returns one series. Defaults to
    /// gates.successRate.total of the controller's configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub total: Option<String>,
    /// A PromQL query that returns the mean request duration in the same window, in seconds, as one series. It is compared with
    /// its value before each cluster's update (see maxSlowdown), so it must select the cluster and the workload as good does.
    /// Defaults to the query of the convention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub duration: Option<String>,
    /// The minimum number of requests for a pass of a workload in a cluster. Five errors can fail it with fewer. 1 to
    /// 1000000000. Defaults to the controller's configured value, which is 100 unless overridden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub min_requests: Option<i64>,
    /// The factor by which a workload's mean request duration may exceed its baseline, which is measured in each cluster
    /// before the update. From "1.1x" to "999x" with up to one decimal place, or Unlimited to turn the check off. A
    /// cluster that stays above this factor fails if at least half of the updated clusters are slow and the clusters without
    /// the revision are not. Otherwise, it puts the run on hold. A cluster that also stays above 3x fails regardless of the
    /// other clusters. A rise of up to 5ms always passes. Defaults to "1.5x".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 9), regex(pattern = "^(Unlimited|(1[.][1-9]|([2-9]|[1-9][0-9]{1,2})([.][0-9])?)x)$"))]
    pub max_slowdown: Option<String>,
    /// Restricts the search for each workload's request metrics to one convention: Prometheus, OpenTelemetry, Micrometer,
    /// Grpc, Istio or Linkerd. Defaults to the controller's configured value. If that is unset too, each workload is
    /// measured with the convention that has its requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub convention: Option<MetricConvention>,
    /// The workloads whose requests are measured, each separately. All of them must serve requests. Defaults to those
    /// workloads of the payload that serve requests. Required if the payload has no workload, or deploys through
    /// Argo CD or Flux. At most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub workloads: Vec<MeasuredWorkload>,
}

/// A workload whose requests are measured.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct MeasuredWorkload {
    /// The kind, which determines the names of the pods: Deployment, StatefulSet, DaemonSet, Rollout (Argo), CloneSet
    /// (OpenKruise) or KnativeService.
    #[schemars(extend("enum" = ["Deployment", "StatefulSet", "DaemonSet", "Rollout", "CloneSet", "KnativeService"]))]
    pub kind: String,
    /// The namespace of the workload in each cluster.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[-a-z0-9]+$"))]
    pub namespace: String,
    /// The name of the workload.
    #[schemars(length(min = 1, max = 253), regex(pattern = "^[-.a-z0-9]+$"))]
    pub name: String,
}

/// The metric and label names with which a workload's requests are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MetricConvention {
    /// `http_requests_total`, `http_request_duration_seconds`, and the names that web frameworks give them.
    Prometheus,
    /// The histogram `http_server_request_duration_seconds`.
    OpenTelemetry,
    /// The timer `http_server_requests_seconds` of Spring Boot and Quarkus.
    Micrometer,
    /// `grpc_server_handled_total`, and the gRPC histograms of OpenTelemetry and Micrometer.
    Grpc,
    /// The counter `istio_requests_total` of the sidecar.
    Istio,
    /// The counter `response_total` of the proxy.
    Linkerd,
}

/// What to do when a pause ends without data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OnNoData {
    /// The run waits and keeps measuring.
    #[default]
    Hold,
    /// Every updated cluster is rolled back.
    Rollback,
}

fn match_labels_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "minProperties": 1,
        "maxProperties": 16,
        "additionalProperties": {"type": "string", "minLength": 1, "maxLength": 256},
    })
}

fn default_cluster_label() -> String {
    "cluster".to_owned()
}

fn default_watchdog() -> String {
    "Watchdog".to_owned()
}

fn default_silent_seconds() -> Seconds {
    Seconds(300)
}

/// A ratio that is stored in millionths and serialized as a percentage, such as "99.5%".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Percentage(u32);

impl Percentage {
    const ONE_HUNDRED_PERCENT: u32 = 1_000_000;
    /// 0%.
    pub const ZERO: Self = Self(0);
    /// The default minimum success rate: 99.5%.
    pub const DEFAULT_MINIMUM: Self = Self(995_000);

    /// Returns the percentage as a ratio from 0 to 1.
    pub fn ratio(self) -> f64 {
        f64::from(self.0) / f64::from(Self::ONE_HUNDRED_PERCENT)
    }
}

/// The error returned for a string that is not a valid percentage.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{0}\" is not a percentage from \"0%\" to \"100%\" with at most four decimal places")]
pub struct ParsePercentageError(String);

impl std::str::FromStr for Percentage {
    type Err = ParsePercentageError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let millionths = parse_millionths(text).filter(|millionths| *millionths <= Self::ONE_HUNDRED_PERCENT);
        millionths.map(Self).ok_or_else(|| ParsePercentageError(text.to_owned()))
    }
}

/// Parses a percentage with up to four decimal places into millionths. The caller rejects values above 100%.
fn parse_millionths(text: &str) -> Option<u32> {
    let number = text.strip_suffix('%')?;
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    let digits = |part: &str, max_len: usize| {
        (1..=max_len).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit())
    };
    if !digits(whole, 3) || !digits(decimals, 4) {
        return None;
    }
    let scale = 10u32.pow(4 - u32::try_from(decimals.len()).ok()?);
    Some(whole.parse::<u32>().ok()? * 10_000 + decimals.parse::<u32>().ok()? * scale)
}

impl fmt::Display for Percentage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = self.0 / 10_000;
        let rest = self.0 % 10_000;
        let decimals = format!("{rest:04}");
        match decimals.trim_end_matches('0') {
            "" => write!(f, "{whole}%"),
            decimals => write!(f, "{whole}.{decimals}%"),
        }
    }
}

impl Serialize for Percentage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Percentage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Cow::<'de, str>::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}

impl JsonSchema for Percentage {
    fn schema_name() -> Cow<'static, str> {
        "Percentage".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            "maxLength": 9,
            "pattern": "^(100(\\.0{1,4})?|[0-9]{1,2}(\\.[0-9]{1,4})?)%$",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentage_is_exact_to_one_millionth() {
        for (text, millionths) in [
            ("99.5%", 995_000),
            ("0%", 0),
            ("100%", 1_000_000),
            ("0.0001%", 1),
            ("7.25%", 72_500),
            ("99.9999%", 999_999),
        ] {
            let ratio: Percentage = text.parse().unwrap();
            assert_eq!(ratio.0, millionths, "{text}");
            assert_eq!(ratio.to_string(), text);
        }
        assert_eq!("100.0%".parse::<Percentage>().unwrap().to_string(), "100%");
    }

    #[test]
    fn invalid_percentage_is_rejected() {
        for text in ["", "%", "99.5", "100.0001%", "101%", "-1%", "1e2%", "99.12345%", ".5%", "5.%", " 5%", "٥%"] {
            assert!(text.parse::<Percentage>().is_err(), "{text} was accepted");
        }
    }
}
