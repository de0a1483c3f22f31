//! `analysis.metrics`: one metric and the settings of its provider.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::duration::{Seconds, duration_schema, interval_schema};

/// A metric, which sets exactly one provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("[has(self.query), has(self.job)].exists_one(isSet, isSet)").message("exactly one of query and job must be set").reason(Reason::FieldValueInvalid).field_path(".query"))]
#[x_kube(validation = Rule::new("has(self.query) == has(self.condition)").message("query and condition must be set together").reason(Reason::FieldValueInvalid).field_path(".condition"))]
#[x_kube(validation = Rule::new("!has(self.job) || !(has(self.interval) || has(self.failureLimit))").message("a Job runs once per pause, so interval and failureLimit must not be set; use job.spec.backoffLimit for retries").reason(Reason::FieldValueInvalid).field_path(".job"))]
pub struct Metric {
    /// The name of the metric, used in messages. Must be a DNS label. "success-rate" and "success-rate-drop" are
    /// reserved.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("!(self in ['success-rate', 'success-rate-drop'])").message("the names success-rate and success-rate-drop are reserved for analysis.successRate and analysis.compare").reason(Reason::FieldValueInvalid))]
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

    /// The warm-up time for this metric. At most 720h. Defaults to the initialDelay of the analysis.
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

    /// A batch/v1 JobSpec of at most 8 KiB as JSON. backoffLimit defaults to 0, activeDeadlineSeconds to 600, and the
    /// pod's restartPolicy to Never.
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

fn object_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
}

fn string_map_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "maxProperties": 16, "additionalProperties": {"type": "string", "maxLength": 512}})
}
