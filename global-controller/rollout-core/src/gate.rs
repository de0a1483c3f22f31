//! Gate definitions, their queries and statistics, and the evidence that is stored about them.
//!
//! Nothing here depends on a run or on the state of the fleet. The `analysis` module applies gates to runs.

pub(crate) mod address;
pub(crate) mod alerts;
pub(crate) mod baseline;
pub(crate) mod check;
pub(crate) mod condition;
pub(crate) mod effective;
pub(crate) mod evidence;
pub(crate) mod finding;
mod metric;
pub(crate) mod queries;
mod requests;
mod rule;
mod serde_text;
mod settings;
pub(crate) mod shortfall;
mod spec;
pub(crate) mod success_rate;
pub(crate) mod traffic;
pub(crate) mod usual_shares;
pub(crate) mod wilson;

pub use address::{Address, AddressError, Origin};
pub use alerts::{
    AlertQueries, AlertQuery, AlertReading, AlertReadings, AlertRule, AlertmanagerAnswer, AlertmanagerProblem,
    FiringAlert, WatchdogRule,
};
pub use baseline::Baseline;
pub use check::{CheckTemplate, with_example_values};
pub use condition::Condition;
pub use effective::Gate;
pub use evidence::check::CheckProgress;
pub use evidence::data_end::DataEnd;
pub use evidence::keys::{DataEndKey, FactKey, PreflightKey, SeriesKey, SeriesName, View};
pub use evidence::preflight::{PreflightOutcome, PreflightResult};
pub use evidence::sample::{GateId, QueryEvidence, Sample, SeriesHistory};
pub use evidence::{Evidence, Fact, LiveImages};
pub(crate) use metric::CONTAINER_RESTARTS;
pub use metric::{AnalysisSchedule, BuiltIn, MEAN_DURATION, Metric, MetricSource, SUCCESS_RATE};
pub use queries::conventions::{BuiltInQueries, Instrumentation};
pub use queries::discovery::{Search, SearchQuery};
pub use queries::labels::{PodLabels, SourceLabels, quote_label, select_metric};
pub use queries::parts::MEMBER_MARK;
pub use queries::pod_names::{PodOwner, pod_name_pattern};
pub use queries::query::{MemberPattern, Query, QueryTarget, RequestCount};
pub use queries::ranges::QueryRanges;
pub(crate) use queries::template::MAX_WORKLOADS;
pub use queries::template::{Template, TemplateError};
pub use queries::text::QueryText;
pub use requests::Requests;
pub use rule::Rule;
pub use settings::{DefaultRate, GateDefaults, GateSettings};
pub use spec::{Analysis, MAX_METRICS, MaxSlowdown, RateRule};
pub use success_rate::{RateLimits, RateTest};
