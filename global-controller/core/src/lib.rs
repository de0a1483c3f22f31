//! Validate, plan and decide a rollout: pure functions of (state, inputs).
//!
//! ```text
//! ClusterScopeRollout ──validate──▶ Rollout ─┐
//! RolloutState (what was committed) ─────────┼─▶ decide ─▶ Decision {state, commands, more, wake_at}
//! Inputs (hub, store, reports, time) ────────┘             summarize ─▶ status and conditions
//! ```
//!
//! Nothing here reads a clock, draws a random number or does I/O, and all maps are ordered: the same inputs
//! give the same decisions, byte for byte. The driver commits a decision's state and its assignments in one
//! transaction and only then lets anybody hear of them.
//!
//! "Rule 19" in a comment and `semantics_19_…` in a test's name mean that rule of `docs/rules.md`.

mod actions;
mod adoption;
mod alerts;
mod campaign;
mod catch_up;
mod claims;
mod decide;
mod decision;
mod gates;
mod history;
mod hub;
mod inputs;
mod lint;
pub mod manifests;
mod map;
mod member;
mod picture;
mod plan;
mod preview;
pub mod replay;
mod returns;
mod rollout;
mod roster;
mod run;
mod state;
mod summary;
mod tally;
mod validate;
mod waiting;
mod waves;
mod words;

pub use actions::{ActionFacts, ActionLog, HandledAction};
pub use adoption::is_recovering;
pub use alerts::{Alert, AlertKind, Alerts, Fact, RaisedAlert, Severity, alerts};
pub use campaign::Campaign;
pub use claims::{
    Claim, ClaimTable, Claims, Contender, Target, TargetError, catch_up_targets, claim_of, targets, wanted_by_older,
};
pub use decide::{Decider, News, decide};
pub use decision::{Command, Decision, Event, EventKind, MAX_MEMBERS_PER_DECISION};
pub use gates::{
    About, Address, AddressError, AlertRule, Analysis, AnsweredAsk, Ask, Basis, Comparison, Condition, DefaultRate,
    DropTest, DueMeasurements, Gate, GateDefaults, GateId, GateSettings, HeardAlert, HeardAlerts, MAX_METRICS,
    MEMBER_MARK, Measurement, Metric, MissingSource, Origin, Pace, Query, QueryAnswer, RateRule, Requests, Rule,
    SUCCESS_RATE, SUCCESS_RATE_DROP, Sample, SampleKey, Samples, Template, TemplateError, WatchdogRule, Whom,
    measurements_due, round_of,
};
pub use history::{History, MAX_PAST_RUNS, PastRun};
pub use hub::{HubFacts, HubMember, Rewind, SeenSpec, SpecHash, went_back};
pub use inputs::{DesiredState, Inputs, MemberFacts, Reachability, Recovery};
pub use lint::{lint, lint_assignments, lint_decision};
pub use map::Map;
pub use member::{MemberRecord, MemberStage, Silence, Standing, TouchState};
pub use plan::{Order, order};
pub use preview::{Rehearsal, RehearsalOutcome, preview, rehearsals};
pub use rollout::{FailureRules, OnConflict, Payload, Rollout, Step, Weight, WeightError};
pub use run::{Clock, Gating, Limits, RefusedBy, Run, RunRefusal, Stage, Strategy, WayBack};
pub use state::{Header, Hold, RolloutState};
pub use summary::{ConditionFact, MAX_CLUSTERS_IN_STATUS, Summary, summarize};
pub use validate::{Concern, Problem, validate};
pub use waiting::{MemberTrouble, PayloadWords, ShortList, WaitingOn, waiting_on};

/// Milliseconds since the Unix epoch.
pub type Millis = i64;
