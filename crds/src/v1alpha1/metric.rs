//! `analysis.metrics`: one metric and the settings of its provider.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::duration::{Seconds, duration_schema, interval_schema, timeout_schema};

/// A metric, which sets exactly one provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("[has(self.query), has(self.job), has(self.web)].exists_one(isSet, isSet)").message("exactly one of query, job and web must be set").reason(Reason::FieldValueInvalid).field_path(".query"))]
#[x_kube(validation = Rule::new("has(self.query) == has(self.condition)").message("query and condition must be set together").reason(Reason::FieldValueInvalid).field_path(".condition"))]
#[x_kube(validation = Rule::new("!has(self.job) || !(has(self.interval) || has(self.failureLimit))").message("a Job runs once per pause, so interval and failureLimit must not be set; use job.spec.backoffLimit for retries").reason(Reason::FieldValueInvalid).field_path(".job"))]
#[x_kube(validation = Rule::new("has(self.web) == has(self.successCondition)").message("web and successCondition must be set together; a query uses condition").reason(Reason::FieldValueInvalid).field_path(".successCondition"))]
pub struct Metric {
    /// The name of the metric, used in messages. Must be a DNS label. "success-rate" is
    /// reserved if the analysis sets successRate.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// A PromQL query, with the same placeholders as in successRate. A query that contains `{{cluster}}` or
    /// `{{labels.KEY}}` is measured for each updated cluster; any other query is measured once for all clusters. A
    /// cluster without a value for the label holds the run before it is updated. A selector with an offset, such as
    /// `offset 1d`, is a baseline and must end before the update. 1 to 2048 characters.
    #[schemars(length(min = 1, max = 2048))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    /// The condition that the query result must meet, for example "value < 0.25" or "max <= 3 && count >= 2". `value`
    /// is the value of the only series; if there are several series, the measurement is inconclusive. `min`, `max`,
    /// `sum`, `avg` and `count` aggregate over all series. Compare them with a number using <, <=, >, >=, == or !=, and
    /// combine comparisons with &&. A series that is NaN is ignored, unless all are. 1 to 256 characters.
    #[schemars(length(min = 1, max = 256))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,

    /// A Job that the agent runs in each updated cluster, once per pause and soak. The pause waits for the Job. A Job
    /// that completes passes, and a container that exits with an error fails the gate. A Job that cannot start, is
    /// evicted or exceeds its deadline puts the run on hold. The member chart must enable Jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobMetric>,

    /// An HTTP request that is sent at every interval, either by the hub to a configured source or by the agent of each
    /// updated cluster to a Service. successCondition evaluates the response. A timeout, a connection error, a redirect
    /// or an unusable response is inconclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub web: Option<WebMetric>,
    /// The CEL expression that the response to web must meet, for example `result.status == "ok"`. `result` is the JSON
    /// body and `statusCode` the HTTP status. A 4xx or 5xx status is inconclusive unless the expression uses
    /// `statusCode`. A missing field is inconclusive, and iterating over an empty list counts as no data. Can contain
    /// placeholders. 1 to 1024 characters.
    #[schemars(length(min = 1, max = 1024))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub success_condition: Option<String>,

    /// The warm-up time for this metric. At most 30d. Defaults to the initialDelay of the analysis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "duration_schema")]
    pub initial_delay: Option<Seconds>,

    /// The time between measurements of this metric. 5s to 1h. Defaults to the interval of the analysis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "interval_schema")]
    pub interval: Option<Seconds>,

    /// The number of failed measurements that this metric tolerates. 0 to 1000. Defaults to the failureLimit of the
    /// analysis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1000))]
    pub failure_limit: Option<i64>,
}

/// The template of an analysis Job. Its strings can contain the same placeholders as a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobMetric {
    /// The namespace, labels and annotations of the Job. The agent chooses its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<JobMetadata>,

    /// A batch/v1 JobSpec of at most 8 KiB as JSON. backoffLimit defaults to 0, and activeDeadlineSeconds to 600. The
    /// pod's restartPolicy is always Never. activeDeadlineSeconds is at most 86400, parallelism 20 and completions 100.
    /// suspend, managedBy and selectors are not supported. The member chart restricts the pod's ServiceAccount,
    /// Secrets and privileges.
    #[schemars(schema_with = "object_schema")]
    pub spec: serde_json::Value,
}

/// The metadata of an analysis Job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobMetadata {
    /// The namespace of the Job, which must be a namespace of the payload. Defaults to `{{namespace}}`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 128))]
    pub namespace: String,

    /// The labels of the Job. At most 16.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "string_map_schema")]
    pub labels: BTreeMap<String, String>,

    /// The annotations of the Job. At most 16.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "string_map_schema")]
    pub annotations: BTreeMap<String, String>,
}

/// The request of a web check, at most 8 KiB as JSON. The URL, the header values and the body can contain the same
/// placeholders as a query, and `{{windowStart}}` and `{{windowEnd}}` in Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!(has(self.body) && has(self.jsonBody))").message("at most one of body and jsonBody may be set").reason(Reason::FieldValueInvalid).field_path(".body"))]
#[x_kube(validation = Rule::new("!(has(self.body) || has(self.jsonBody)) || (has(self.method) && self.method == 'POST')").message("a body requires method: POST").reason(Reason::FieldValueInvalid).field_path(".method"))]
pub struct WebMetric {
    /// With source, the path and query that are appended to the source's address, such as `/status?app=checkout`.
    /// Otherwise `http(s)://SERVICE[.NAMESPACE][:PORT]/PATH`, which requires analysis.web.enabled in the member chart.
    /// The Service must have a selector and be in a namespace of the payload, by default `{{namespace}}`. PORT is a
    /// number or a name. 1 to 2048 characters.
    #[schemars(length(min = 1, max = 2048))]
    pub url: String,

    /// The name of an entry in web.sources of the controller's configuration, which holds the address and the
    /// credentials. If there is no such entry, the run does not start (reason SourceMissing). The hub sends one request
    /// per updated cluster if the check contains `{{cluster}}` or `{{labels.KEY}}`, and otherwise one for all clusters.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,

    /// GET or POST. Defaults to GET. A source must allow POST in its methods.
    #[serde(default)]
    pub method: WebMethod,

    /// At most 16 request headers. Accept, and Content-Type for a body, default to application/json. Authorization,
    /// Cookie, Host, the source's headers and headers that control proxies cannot be set.
    #[schemars(length(max = 16))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<WebHeader>,

    /// The body of a POST request, as text. At most 4096 characters.
    #[schemars(length(max = 4096))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,

    /// The body of a POST request, as an object that is sent as JSON.
    #[schemars(schema_with = "object_schema")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub json_body: Option<serde_json::Value>,

    /// The time to wait for the whole response. 1s to 10s, or up to 30s with source. Defaults to 10s.
    #[schemars(schema_with = "timeout_schema")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Seconds>,
}

/// The HTTP method of a web check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum WebMethod {
    /// A request without a body.
    #[default]
    Get,
    /// A request that can have a body. It must be safe to repeat.
    Post,
}

impl WebMethod {
    /// Returns the name of the method in HTTP.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
        }
    }
}

/// A request header of a web check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebHeader {
    /// The name of the header. 1 to 128 letters, digits, hyphens and underscores.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[-_A-Za-z0-9]+$"))]
    pub key: String,
    /// The value of the header, which anyone who can read this object can see. At most 1024 characters.
    #[schemars(length(max = 1024))]
    pub value: String,
}

fn object_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
}

fn string_map_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "maxProperties": 16, "additionalProperties": {"type": "string", "maxLength": 512}})
}
