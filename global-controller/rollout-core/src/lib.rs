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
//! | `validate`, `planning` | Spec parsing, the next run, member order, admission by steps, and policies |
//! | `target`, `progress`, `analysis` | What each member should run, how far it is from that, and verdicts |
//! | `recovery`, `waiting`, `holds` | Adoption after a store loss, and what keeps a run from acting |
//! | `action_checks`, `status` | Which user actions apply, and the status |
//! | `decide` | The phases of a decision |
//! | `lint`, `preview` | Invariant checks and dry runs |
//!
//! "Rule 19" in a comment and `rule_19_…` in a test name refer to the rules in `docs/development/rules.md`.
//!
//! These terms are used throughout the crate:
//!
//! - The driver is the part of the controller that collects the [`Inputs`], calls [`decide()`] and commits the result.
//! - The plan is the ordered list of members that the rollout's runs update.
//! - A run admits a member when a step reaches it or its stage has succeeded.
//! - The tally groups and counts the members by how far they are from their target.
//! - An assignment fence ([`crds::Fence`]) orders a member's assignments, and ties a report to the assignment it
//!   describes.
//! - To adopt a run is to rebuild its records after the store was lost or rewound (see [`Recovery`]).

mod action_checks;
mod analysis;
mod common;
mod decide;
mod gate;
mod holds;
mod lint;
mod model;
mod planning;
mod preview;
mod progress;
mod recovery;
mod status;
mod target;
mod validate;
mod waiting;

pub use analysis::curve::{CompletedMeasurement, build_round};
pub use analysis::holds::GateHold;
pub use analysis::live_images::{ImageLookup, image_lookups};
pub use analysis::preflight::Finding;
pub use analysis::request::{DueMeasurements, MeasurementRequest};
pub use analysis::schedule::measurements_due;
pub use analysis::{MissingSource, SourceKind};
pub use common::diagnosis::Diagnosis;
pub use common::format::named_clusters;
pub use common::names::{MemberMap, MemberName, RolloutName, StageName};
pub use common::run_id::{RunId, RunNumber};
pub use common::short_list::{MAX_CLUSTERS_IN_STATUS, ShortList};
pub use common::time::{TimeDelta, Timestamp};
pub use decide::{Decider, decide};
pub use gate::address::{Address, AddressError, Origin};
pub use gate::alerts::{AlertRule, LOST_ALERTS_PREFIX, ReceivedAlert, ReceivedAlerts, WatchdogRule};
pub use gate::baseline::Baseline;
pub use gate::check::{CheckTemplate, with_example_values};
pub use gate::comparison::Comparison;
pub use gate::condition::Condition;
pub use gate::conventions::{BuiltInQueries, Instrumentation, pod_name_pattern};
pub use gate::measure::Measurement;
pub use gate::ranges::QueryRanges;
pub use gate::sample::{CheckProgress, GateId, QueryEvidence, Sample, SampleKey, Samples, SeriesHistory};
pub use gate::sequential::{DropTest, Requests};
pub use gate::success_rate::{RateLimits, RateTest};
pub use gate::template::{MEMBER_MARK, MemberPattern, Query, QueryTarget, Template, TemplateError};
pub use gate::{
    Analysis, AnalysisSchedule, BuiltIn, DefaultRate, Gate, GateDefaults, GateSettings, MAX_METRICS, MEAN_DURATION,
    MaxSlowdown, Metric, MetricSource, RateRule, Rule, SUCCESS_RATE, SUCCESS_RATE_DROP,
};
pub use lint::{lint, lint_decision};
pub use model::actions::{ActionInfo, ActionLog, ActionMismatch, HandledAction, check_action_target};
pub use model::alerts::{AlertKey, AlertKind, Alerts, RaisedAlert, Severity};
pub use model::authors::{MAX_AUTHOR_CHARS, Provenance, RevisionOrigin, RunAction, RunAuthors};
pub use model::claim_table::{Claim, ClaimTable, MemberClaims};
pub use model::claims::{Claims, claim_of, targets, targets_of};
pub use model::cluster_content::{ClusterContent, RestorePoint, UpdateStatus};
pub use model::content_progress::{ContentId, ContentProgress};
pub use model::decision::{Command, Decision, Event, EventKind, MIN_BATCH_SIZE};
pub use model::dependencies::{Dependencies, DependencyInfo, Prerequisites};
pub use model::failure_rules::FailureRules;
pub use model::history::{History, MAX_PAST_RUNS, RunHistoryEntry};
pub use model::hub::{HubInfo, HubMember, HubRestore, MemberInfo, Reachability, SeenSpec, SpecHash};
pub use model::inputs::{DesiredState, Inputs, Recovery};
pub use model::manifests;
pub use model::member::{AssignmentPolicy, MemberPhase, MemberRecord, Outage};
pub use model::pipeline::{Pipeline, Stage, Step, Weight, WeightError};
pub use model::pod_canary::PodCanary;
pub use model::policy::{ClosedPeriod, Policies, Policy};
pub use model::problem::{Problem, ProblemScope};
pub use model::retained::{PayloadKind, RetainedState, RetainedStates};
pub use model::revisions::{Quarantine, RevisionEvent, Revisions, Standing};
pub use model::rolled_back_images::{RolledBackImage, RolledBackImages};
pub use model::rollout::{OnConflict, Payload, Rollout};
pub use model::run::{Acceptance, Cause, Clock, Effect, Failure, GateProgress, RollbackCheck, Run, RunPhase, Waivers};
pub use model::size::{FIELDS_LIMIT, FieldLimit, JsonSize, MANIFESTS_LIMIT, OVERRIDES_LIMIT, STAGES_LIMIT};
pub use model::stability::Stability;
pub use model::stage_progress::StageProgress;
pub use model::state::{Header, RolloutState};
pub use model::strategy::{Coverage, NamedStrategy, strategy_key};
pub use model::target::{Target, TargetError};
pub use model::templates::{
    AnalysisTemplate, AnalysisTemplates, Resolution, TemplateProblem, TemplateReferences, TemplateVersion,
};
pub use persistent_map::{Map, MapEntry};
pub use planning::claims::{Contender, live_targets, reserved_by_older};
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
pub use status::reason::waiting_on;
pub use status::{ConditionSummary, Summary, summarize};
pub use validate::strategy::resolve_references;
pub use validate::{validate, validate_with_artifact};
pub use waiting::{PayloadDescription, WaitingOn};
