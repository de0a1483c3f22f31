//! The data that decisions work on: the validated rollout, its persisted state, and the inputs of a decision.

pub(crate) mod actions;
pub(crate) mod alerts;
pub(crate) mod authors;
pub(crate) mod claim_table;
pub(crate) mod claims;
pub(crate) mod cluster_content;
pub(crate) mod content;
pub(crate) mod content_progress;
pub(crate) mod decision;
pub(crate) mod dependencies;
pub(crate) mod failed_clusters;
pub(crate) mod failure_rules;
pub(crate) mod history;
pub(crate) mod hooks;
pub(crate) mod hub;
pub(crate) mod inputs;
pub mod manifests;
pub(crate) mod member;
pub(crate) mod pipeline;
pub(crate) mod placeholders;
pub(crate) mod pod_canary;
pub(crate) mod policy;
pub(crate) mod problem;
pub(crate) mod rejections;
pub(crate) mod retained;
pub(crate) mod revisions;
pub(crate) mod rolled_back_images;
pub(crate) mod rollout;
pub(crate) mod run;
pub(crate) mod size;
pub(crate) mod stability;
pub(crate) mod stage_progress;
pub(crate) mod state;
pub(crate) mod strategy;
pub(crate) mod target;
pub(crate) mod templates;
pub(crate) mod variables;

pub use actions::{ActionInfo, ActionLog, ActionMismatch, HandledAction, check_action_target};
pub use alerts::{AlertKey, AlertKind, Alerts, RaisedAlert, Severity};
pub use authors::{MAX_AUTHOR_CHARS, Provenance, RevisionOrigin, RunAction, RunAuthors};
pub use claim_table::{Claim, ClaimTable, MemberClaims};
pub use claims::{Claims, claim_of, targets, targets_of};
pub use cluster_content::{ClusterContent, RestorePoint, UpdateStatus};
pub use content_progress::{ContentId, ContentProgress};
pub use decision::{Command, Decision, Event, EventKind, MIN_BATCH_SIZE};
pub use dependencies::{Dependencies, DependencyInfo, Prerequisites};
pub use failed_clusters::FailedClusters;
pub use failure_rules::FailureRules;
pub use history::{History, MAX_PAST_RUNS, RunHistoryEntry};
pub use hub::{HubInfo, HubMember, HubRestore, MemberInfo, Reachability, SeenSpec, SpecHash};
pub use inputs::{DesiredState, Inputs, Recovery};
pub use member::{AssignmentPolicy, Attempt, CatchUp, MemberPhase, MemberRecord, Outage};
pub use pipeline::{Pipeline, Stage, Step, Weight, WeightError};
pub use pod_canary::PodCanary;
pub use policy::{ClosedPeriod, Policies, Policy};
pub use problem::{Problem, ProblemScope};
pub use rejections::{Rejections, RetainedRejections};
pub use retained::{PayloadKind, RetainedState, RetainedStates};
pub use revisions::{Quarantine, RevisionEvent, RevisionPhase, Revisions};
pub use rolled_back_images::{RolledBackImage, RolledBackImages};
pub use rollout::{OnConflict, Payload, Rollout};
pub use run::{
    Acceptance, Cause, Clock, Effect, Failure, GateProgress, NoOpCheck, RollbackCheck, Run, RunPhase, Waivers,
};
pub use size::{FIELDS_LIMIT, FieldLimit, JsonSize, MANIFESTS_LIMIT, OVERRIDES_LIMIT, STAGES_LIMIT};
pub use stability::Stability;
pub use stage_progress::{Gaps, StageProgress};
pub use state::{Header, RolloutState};
pub use strategy::{Coverage, NamedStrategy, strategy_key};
pub use target::{Target, TargetError};
pub use templates::{
    AnalysisTemplate, AnalysisTemplates, Resolution, TemplateProblem, TemplateReferences, TemplateVersion,
};
