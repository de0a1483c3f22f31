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
//! | `action_checks`, `action_effects`, `status` | Which user actions apply, what they would do, and the status |
//! | `decide` | The phases of a decision |
//! | `lint`, `release`, `preview` | Invariant checks, the gate without a hub, and dry runs |
//!
//! A file imports from the owning module, never from this root, and a type's methods are in the type's own module. Its imports
//! therefore show all that it depends on, and `make verify` checks that they form no cycle.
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
mod action_effects;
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
mod release;
mod status;
mod target;
mod validate;
mod waiting;

pub use action_effects::{ActionEffect, describe_action, describe_restore};
pub use analysis::assess::alert_coverage::awaits_alert_read;
pub use analysis::assess::hold::GateHold;
pub use analysis::assess::preflight::PreflightFinding;
pub use analysis::describe::delays::Delay;
pub use analysis::describe::facts::describe_fact;
pub use analysis::describe::numbers::format_rate;
pub use analysis::measure::data_end::DataState;
pub use analysis::measure::requests::{has_request_counts, is_failed_rate};
pub use analysis::probe::alerts::alert_queries;
pub use analysis::probe::data_checks::DataCheck;
pub use analysis::probe::due::{is_measured, measurements_due, needs_cleanup};
pub use analysis::probe::images::{ImageLookup, image_lookups, unreached_images};
pub use analysis::probe::old_version::{OldPeriod, OldVersionQuery, list_old_version_queries};
pub use analysis::probe::request::{DueMeasurements, MeasurementRequest};
pub use analysis::record::{check_data, measure_once, record_results};
pub use analysis::rounds::{CompletedMeasurement, HistoryRound, build_rounds};
pub use analysis::sources::{MissingSource, SourceKind};
pub use common::*;
pub use decide::{Decider, decide};
pub use gate::*;
pub use lint::{lint, lint_decision, lint_gates};
pub use model::*;
pub use persistent_map::{Map, MapEntry};
pub use planning::claims::{Contender, live_targets, reserved_by_older};
pub use planning::dependencies::DependencyWait;
pub use planning::handover::dropped_targets;
pub use planning::impact::{Impact, annotations_read, involves_member, member_impact};
pub use planning::policy::{HotfixPath, Opening, PolicyBlock, relevant_policies};
pub use planning::selection::{MemberSelection, select_members};
pub use planning::withholding::Delivery;
pub use preview::strategy::preview_strategy;
pub use preview::transitions::{ContentVersion, Transition, transitions};
pub use preview::{PlanPreflight, preview};
pub use progress::reports::MemberProblem;
pub use recovery::checkpoint::checkpoint_format;
pub use recovery::hub::{detect_hub_restore, is_missing};
pub use recovery::is_recovering;
pub use release::past_gate::{Loosening, PastGate};
pub use release::{Judgment, Obstacle, Release, ReleasedCluster, Update, UsualRequests};
pub use status::alerts::{Alert, alerts};
pub use status::changes::attribute_change;
pub use status::notifications::{NotificationEvent, NotifiedRun, RolloutNotification, notifications};
pub use status::outlook::Outlook;
pub use status::reason::waiting_on;
pub use status::steps::{StepBypass, StepKind, StepPosition, StepSummary, list_remaining_rollbacks, list_steps};
pub use status::{ConditionSummary, Summary, summarize};
pub use validate::strategy::resolve_references;
pub use validate::{validate, validate_with_artifact};
pub use waiting::{PayloadDescription, WaitingOn};
