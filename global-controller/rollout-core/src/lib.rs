//! Validates, plans and decides rollouts, as pure functions of state and inputs.
//!
//! ```text
//! ClusterScopeRollout ──validate──▶ Rollout ─┐
//! RolloutState (last committed) ─────────────┼─▶ decide ─▶ Decision {state, commands, has_more, wake_at}
//! Inputs (hub, store, reports, time) ────────┘             summarize ─▶ status and conditions
//! ```
//!
//! This crate reads no clock, uses no randomness and does no I/O, and all of its maps are ordered. The same inputs
//! therefore produce byte-identical decisions. The driver commits a decision's state and assignments in one transaction
//! before it publishes them.
//!
//! Modules depend only on the rows above them and on earlier entries of their own row:
//!
//! | Modules | Contents |
//! |---|---|
//! | `common`, `gate`, `model` | Helpers, gate definitions and statistics, and the spec, state and inputs |
//! | `validate`, `planning`, `progress`, `analysis` | Spec parsing, member order and waves, member progress, verdicts |
//! | `recovery`, `status` | Adoption after a store loss, and the status, waiting reasons and alerts |
//! | `decide` | The phases of a decision |
//! | `lint`, `preview`, `replay` | Invariant checks, dry runs, and the replay of recorded decisions |
//!
//! "Rule 19" in a comment and `rule_19_…` in a test name refer to the rules in `docs/development/rules.md`.
//!
//! These terms are used throughout the crate:
//!
//! - The driver is the part of the controller that collects the [`Inputs`], calls [`decide()`] and commits the result.
//! - A [`Campaign`] delivers one revision to an ordered list of members, called its plan. A rollout has at most two:
//!   the latest run, and the catch-up to the last accepted revision after a failed run.
//! - A tally groups and counts a campaign's members by progress.
//! - An assignment fence ([`crds::Fence`]) orders a member's assignments, and ties a report to the assignment it
//!   describes.
//! - To adopt a run is to rebuild its records after the store was lost or rewound (see [`Recovery`]).

mod analysis;
mod common;
mod decide;
mod gate;
mod lint;
mod model;
mod planning;
mod preview;
mod progress;
mod recovery;
pub mod replay;
mod status;
mod validate;

pub use analysis::curve::{CompletedMeasurement, build_round};
pub use analysis::preflight::Finding;
pub use analysis::request::{DueMeasurements, MeasurementRequest};
pub use analysis::schedule::measurements_due;
pub use analysis::{MissingSource, SourceKind};
pub use common::short_list::{MAX_CLUSTERS_IN_STATUS, ShortList};
pub use decide::{Decider, decide};
pub use gate::address::{Address, AddressError, Origin};
pub use gate::alerts::{AlertRule, LOST_ALERTS_PREFIX, ReceivedAlert, ReceivedAlerts, WatchdogRule};
pub use gate::check::{CheckTemplate, with_example_values};
pub use gate::comparison::Comparison;
pub use gate::condition::Condition;
pub use gate::conventions::{convention_queries, pod_name_pattern, restart_query};
pub use gate::measure::Measurement;
pub use gate::ranges::QueryRanges;
pub use gate::sample::{CheckProgress, GateId, QueryEvidence, Sample, SampleKey, Samples, SeriesHistory};
pub use gate::sequential::{DropTest, Requests};
pub use gate::success_rate::{RateLimits, RateTest};
pub use gate::template::{MEMBER_MARK, MemberPattern, Query, QueryTarget, Template, TemplateError};
pub use gate::{
    Analysis, AnalysisSchedule, DefaultRate, Gate, GateDefaults, GateSettings, MAX_METRICS, Metric, MetricSource,
    RateRule, Rule, SUCCESS_RATE, SUCCESS_RATE_DROP,
};
pub use lint::{lint, lint_approvals, lint_assignments};
pub use model::actions::{ActionInfo, ActionLog, HandledAction, find_action_mismatch};
pub use model::alerts::{AlertKey, AlertKind, Alerts, RaisedAlert, Severity};
pub use model::authors::{MAX_AUTHOR_CHARS, Provenance, RevisionOrigin, RunAction, RunAuthors};
pub use model::campaign::Campaign;
pub use model::claim_table::{Claim, ClaimTable, MemberClaims};
pub use model::claims::{Claims, claim_of, targets, targets_of};
pub use model::decision::{Command, Decision, Event, EventKind, MIN_BATCH_SIZE};
pub use model::dependencies::{Dependencies, DependencyInfo, Prerequisites};
pub use model::failure_rules::FailureRules;
pub use model::history::{History, MAX_PAST_RUNS, RunHistoryEntry};
pub use model::hub::{HubInfo, HubMember, HubRestore, MemberInfo, Reachability, SeenSpec, SpecHash};
pub use model::inputs::{DesiredState, Inputs, Recovery};
pub use model::manifests;
pub use model::member::{AssignmentPolicy, MemberPhase, MemberRecord, Outage, UpdateStatus};
pub use model::pipeline::{Pipeline, Stage, Step, Weight, WeightError};
pub use model::policy::{ClosedPeriod, Policies, Policy};
pub use model::problem::{Problem, ProblemScope};
pub use model::required_analysis::{RequiredAnalysis, Verification, VerificationPhase};
pub use model::retained::{PayloadKind, RetainedState, RetainedStates};
pub use model::rollout::{OnConflict, Payload, Rollout};
pub use model::run::{Clock, FailureCause, GateProgress, Limits, RollbackCheck, Run, RunFailure, RunPhase, Strategy};
pub use model::size::{FIELDS_LIMIT, FieldLimit, JsonSize, MANIFESTS_LIMIT, OVERRIDES_LIMIT, STAGES_LIMIT};
pub use model::stability::Stability;
pub use model::stage_progress::StageProgress;
pub use model::state::{Header, Hold, LastSuccess, RolloutState};
pub use model::strategy::{Coverage, NamedStrategy, strategy_key};
pub use model::target::{Target, TargetError};
pub use model::templates::{AnalysisTemplate, AnalysisTemplates, Resolution, TemplateProblem, TemplateReferences};
pub use persistent_map::{Map, MapEntry};
pub use planning::claims::{Contender, catch_up_targets, reserved_by_older};
pub use planning::dependencies::DependencyWait;
pub use planning::impact::{Impact, annotations_read, involves_member, member_impact};
pub use planning::policy::{Opening, PolicyBlock};
pub use planning::selection::{MemberSelection, select_members};
pub use planning::withholding::Delivery;
pub use preview::transitions::{ContentVersion, Transition, transitions};
pub use preview::{BacktestOutcome, GateBacktest, PlanPreflight, gate_backtests, preview};
pub use progress::reports::MemberProblem;
pub use recovery::hub::{detect_hub_restore, is_missing};
pub use recovery::is_recovering;
pub use status::alerts::{Alert, alerts};
pub use status::changes::attribute_change;
pub use status::notifications::{NotificationEvent, NotifiedRun, RolloutNotification, notifications};
pub use status::waiting::{PayloadDescription, WaitingOn, waiting_on};
pub use status::{ConditionSummary, Summary, summarize};
pub use validate::strategy::resolve_references;
pub use validate::templates::{resolve_policy_analysis, resolve_templates};
pub use validate::{validate, validate_with_artifact};

/// Milliseconds since the Unix epoch.
pub type Millis = i64;
