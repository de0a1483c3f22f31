//! What the preflight of one member asks, in the form in which its results are read.

use std::sync::Arc;

use super::names::QueryName;
use crate::common::{MemberMap, MemberName};
use crate::gate::{Baseline, Condition, Instrumentation, Metric, PreflightKey, RateLimits, SeriesName, SourceLabels};
use crate::model::MemberInfo;

/// The value of `{{window}}`, in seconds. It covers several scrapes of a slow Prometheus.
pub(crate) const WINDOW_SECONDS: i64 = 300;
/// The end of the period whose traffic counts if it is above the average, as that of a workload that is only minutes old.
pub(crate) const RECENT_SECONDS: i64 = 60;

/// What the preflight of one member checks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PreflightCheck {
    pub key: PreflightKey,
    /// Identifies the source and the queries, so that a result for other queries does not count.
    pub hash: String,
    /// Whether a pause or soak follows the update. Otherwise the preflight only takes baselines, and its errors hold no member.
    pub is_awaited: bool,
    /// The queries of the request are those of each series in turn.
    pub series: Vec<CheckedMetric>,
}

/// One metric and workload in a preflight.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CheckedMetric {
    pub metric: Arc<Metric>,
    /// Whether the metric measures several workloads, of which only one has to serve requests.
    pub is_optional: bool,
    /// The name of each of its queries.
    pub names: Vec<QueryName>,
    pub probe: Option<BaselineProbe>,
}

/// What a preflight needs to take the baseline of one series.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct BaselineProbe {
    pub series: SeriesName,
    /// The range of the queries in seconds, unless it includes an untrusted revision.
    pub seconds: Option<i64>,
    pub kind: ProbeKind,
    /// What earlier preflights found, as far as it still applies.
    pub stored: Baseline,
}

/// How the results of a probe are read.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ProbeKind {
    /// As the requests of a success rate.
    Requests(RateProbe),
    /// As the value that this condition checks.
    Value(Condition),
}

/// How old the latest sample of a cluster is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataAge {
    /// Nothing shows that it is too old.
    Recent,
    TooOld {
        seconds: i64,
    },
    /// The check has returned no series. The data may have ended, or the series that it reads may have other labels.
    Unknown,
}

/// What a probe needs to read a success rate, and to tell whether the member is already failing (rule 91).
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::struct_excessive_bools)] // The flags are independent facts.
pub(crate) struct RateProbe {
    pub limits: RateLimits,
    /// The instrumentation of the queries, if they are built in.
    pub instrumentation: Option<Instrumentation>,
    /// The search for what the workload has instead, if an earlier preflight found no series.
    pub mismatch: Option<Box<MismatchSearch>>,
    /// What the check for the end of the cluster's data has shown.
    pub data_age: DataAge,
    /// The range of the queries for the current requests.
    pub current_seconds: i64,
    /// Whether the period of the baseline begins after the earlier pods have drained.
    pub is_drained: bool,
    /// Whether the update would be the member's retry, for which only the current period counts.
    pub is_retry: bool,
    /// Whether the member has failed once. A slowdown that outlasts the rollback would fail the retry too.
    pub has_failed: bool,
    /// Whether the member is measured as an unchanged cluster (rule 92), and not for an update.
    pub is_unchanged: bool,
    /// The limit of the duration, if it is checked.
    pub max_slowdown: Option<f64>,
}

/// What the search for a workload's other series compares them with.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MismatchSearch {
    pub workload: String,
    pub member: MemberName,
    /// The settings of the source, or `None` for the member's own Prometheus.
    pub source: Option<SourceLabels>,
    pub members: MemberMap<MemberInfo>,
}
