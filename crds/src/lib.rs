//! The API and wire types of ClusterRollout: the custom resources, the assignments that the controller sends to agents,
//! and the reports that agents send back.
//!
//! This crate has no client and does no I/O. The controller and agents exchange the same types that the API servers
//! store, so there are no conversions that could drop a field.
//!
//! "Rule 19" in a comment and `rule_19_…` in a test name refer to that rule in `docs/development/rules.md`.

// Doc comments become `kubectl explain` text, where backticks and brackets would be noise.
#![allow(clippy::doc_markdown)]
// `kube` requires one `printcolumn` attribute per column.
#![allow(clippy::duplicated_attributes)]

mod api;
mod common;
pub mod config_changes;
mod crd;
pub mod credentials;
pub mod deletion;
pub mod permissions;
pub mod pod_canary;
mod protocol;
mod v1alpha1;
pub mod yaml;

pub use api::changes::*;
pub use api::charts::judge_rounds;
pub use api::diff::{ObjectChange, ObjectDiff, PlannedDiff};
pub use api::health::{CertificateValidity, ControllerHealth, SourceData, SourceHealth};
pub use api::history::{RolloutHistory, RunOutcome, RunSummary};
pub use api::images::{ClusterNames, ImageMatches, ImageSearch, ImageUsage, WorkloadTotals};
pub use api::plan::{
    PlanRequest, PlanResponse, PlannedContent, PlannedDeletions, PlannedGate, PlannedMeasurement, PlannedMetric,
    PlannedObject, PlannedStep, PlannedVariables, RequestMetrics, RetainedObject,
};
pub use api::receivers::{HoldCoverage, TestDelivery};
pub use api::replay::{ReplayFailure, ReplayOutput, ReplayQuery, ReplayRange, ReplaySource};
pub use api::report::{ReleaseCounts, ReleaseReport, ReportRow};
pub use api::run_facts::{RunFacts, RunKind, RunStop, StopCause};
pub use api::runs::{
    CheckResult, DecisionRecord, EarlierRun, HistoryGaps, MeasurementRound, MetricRound, MetricUnit, RecordedEvent,
    RunDetails, RunList, RunRecord,
};
pub use api::strategy::{StrategyChange, StrategyPreview, StrategyPreviewRequest};
pub use common::api_level::{AGENT_API_LEVEL, FIRST_API_LEVEL, HANDOVER_API_LEVEL, OUTCOMES_API_LEVEL};
pub use common::copy_on_write::CopyOnWrite;
pub use common::hash::{short_sha256, trace_id};
pub use common::names::*;
pub use common::parsed_size::parsed_size;
pub use common::retention::split_off_surplus;
pub use common::shell::ShellWords;
pub use common::text::{LOG_HINT, is_unprintable, one_line, shorten_message, strip_log_hints, truncate_middle};
pub use common::time::{Time, micro_time_from_millis, millis_from_time, time_from_millis};
pub use crd::{all as custom_resource_definitions, for_hub as hub_crds, for_member as member_crd, should_replace_crd};
pub use protocol::binding::*;
pub use protocol::bundle_request::BundleRequest;
pub use protocol::check::*;
pub use protocol::enrollment::*;
pub use protocol::member_query::{
    Diagnosis, MemberQuery, MemberQueryResponse, PayloadFinding, PayloadQuery, ProviderQuery, QueryResult,
};
pub use protocol::member_record::*;
pub use protocol::problem::*;
pub use protocol::report::{
    AgentInfo, AssignmentEvent, Heartbeat, Heartbeats, Leader, RegisterRequest, Report, Reports, Upload,
};
pub use protocol::request_outcome::RequestOutcome;
pub use protocol::web_check::*;
pub use v1alpha1::action::{
    ActionKind, ActionOutcome, ActionRecord, ActionTarget, ManualRejection, RolloutAction, RolloutActionSpec,
    RolloutActionStatus,
};
pub use v1alpha1::analysis::{
    AlertGate, Analysis, AnalysisArgument, MeasuredFrom, MeasuredWorkload, MetricConvention, OnNoData,
    ParsePercentageError, Percentage, PrometheusRef, QueryLanguage, SuccessRate, TemplateReference, Watchdog,
};
pub use v1alpha1::analysis_template::{RolloutAnalysisTemplate, RolloutAnalysisTemplateSpec, TemplateArgument};
pub use v1alpha1::assignment::change_log::{AppliedChange, ChangeKind, ChangeLog, ChangeOutcome};
pub use v1alpha1::assignment::deadline::{Deadline, DeadlineState, OnDeadline};
pub use v1alpha1::assignment::drift::OnDrift;
pub use v1alpha1::assignment::evidence::PodEvidence;
pub use v1alpha1::assignment::image_build::{ImageBuild, ImageBuilds};
pub use v1alpha1::assignment::inherited::{DeletedRollout, PreviousStateOrigin};
pub use v1alpha1::assignment::on_behalf_of::OnBehalfOf;
pub use v1alpha1::assignment::pod_canary::{CanaryPods, PodCanarySupport, PodGroup, PodLimit};
pub use v1alpha1::assignment::pod_state::{PodState, RecentCrash};
pub use v1alpha1::assignment::revision_pods::RevisionPods;
pub use v1alpha1::assignment::workload_records::build::ContainerBuild;
pub use v1alpha1::assignment::workload_records::fingerprint::RevisionFingerprint;
pub use v1alpha1::assignment::workload_records::{
    RestartRate, UnreadyObject, UpdateProgress, WorkloadBaseline, WorkloadRecords,
};
pub use v1alpha1::assignment::workload_summary::WorkloadSummary;
pub use v1alpha1::assignment::{
    AssignedRollout, AssignedWorkload, Cause, Fence, Intent, PreviousState, ReportOutcome, RetainedObjects,
    RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus, WorkloadObservation,
};
pub use v1alpha1::canary::{Approval, Canary, Step};
pub use v1alpha1::duration::{MAX_DURATION_SECONDS, ParseSecondsError, Seconds};
pub use v1alpha1::int_or_percent::{IntOrPercent, ParsePercentError};
pub use v1alpha1::member::*;
pub use v1alpha1::metric::*;
pub use v1alpha1::object_ref::ObjectRef;
pub use v1alpha1::payload::artifact::Artifact;
pub use v1alpha1::payload::bundle::{BundleBuilder, BundleError, ManifestBundle};
pub use v1alpha1::payload::fields::{
    AssignedFields, CLUSTER_PLACEHOLDER, FieldValue, FieldsPayload, Location, PathSegment, Workload,
};
pub use v1alpha1::payload::health_check::HealthCheckExpr;
pub use v1alpha1::payload::hook::{Hook, HookDeletePolicy, HookEvent};
pub use v1alpha1::payload::image_list::is_same_image;
pub use v1alpha1::payload::images::{IfMissing, WorkloadKind, WorkloadPayload, images_hash};
pub use v1alpha1::payload::inline::InlineManifests;
pub use v1alpha1::payload::manifest::{AssignedManifests, Manifest, Manifests};
pub use v1alpha1::payload::overrides::{Override, PatchOp, PatchOperation, PatchTarget};
pub use v1alpha1::payload::secret::SecretError;
pub use v1alpha1::payload::substitution::{
    MAX_VARIABLES, MAX_VARIABLES_BYTES, Substitution, SubstitutionError, has_variable, is_variable_name,
};
pub use v1alpha1::payload::variant::{VARIANTS_ANNOTATION, Variant};
pub use v1alpha1::payload::version::{
    COMMIT_ANNOTATION, RevisionInfo, SOURCE_ANNOTATION, VERSION_ANNOTATION, version_of_images, version_of_workload,
};
pub use v1alpha1::payload::workloads::{TARGET_NAMESPACE_FIELDS, WORKLOADS_ANNOTATION};
pub use v1alpha1::payload::{Content, FullPayload, OnNewRevision, Payload, Revision};
pub use v1alpha1::policy::*;
pub use v1alpha1::reason::{EndedBy, Reason, WaitKind};
pub use v1alpha1::rollout::{
    ClusterRetry, ClusterScopeRollout, ClusterScopeRolloutSpec, Dependency, Rollback, RollbackMode, RolloutStrategy,
    RolloutStrategySpec, StrategyReference, WaveOrder, spec_hash,
};
pub use v1alpha1::scopes::{KINDS_RESOURCE, NAMESPACES_RESOURCE, Scopes};
pub use v1alpha1::selector::parse::parse_selector;
pub use v1alpha1::selector::{ClusterSelector, SelectorOperator, SelectorRequirement};
pub use v1alpha1::stage::{IMPLICIT_STAGE, Stage};
pub use v1alpha1::status::{
    ClusterProgress, ClusterScopeRolloutStatus, ClusterStatus, Counts, GateMode, GateStatus, NextStep, Phase,
    PinnedStrategy, PinnedTemplate, PodCanaryStatus, RevisionStatus, RollbackStatus, RunStatus, RunningRevision,
    StagePhase, StageStatus, Verdict, WaitingOn as WaitingOnStatus,
};
