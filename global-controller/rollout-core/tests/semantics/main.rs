//! Tests the rules in docs/development/rules.md that this crate implements, through its public API. Each rule has at
//! least one test, named `rule_NN_…` after its number.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

#[path = "../simulation/mod.rs"]
mod simulation;

mod actions;
mod adoption;
mod agent_deadline;
mod alert_gates;
mod alerts;
mod approval;
mod background;
mod binding;
mod budgets;
mod catch_up;
mod catch_up_after_failure;
mod change_authors;
mod checks;
mod claims;
mod compare;
mod concurrency;
mod cordoned;
mod deletion;
mod dependencies;
mod disruption;
mod domains;
mod drift;
mod drift_properties;
mod failure;
mod fields;
mod freeze;
mod from_member;
mod gates;
mod history;
mod hub;
mod late_rollback;
mod limits;
mod linting;
mod manifests;
mod member_rollback;
mod membership;
mod messages;
mod metrics;
mod missing;
mod no_pods;
mod notifications;
mod on_delete;
mod outage;
mod overrides;
mod partial;
mod pausing;
mod payload;
mod plan;
mod preflight;
mod preview;
mod previous;
mod queue;
mod reachability;
mod recreation;
mod replay;
mod reports;
mod required_strategy;
mod restored_hub;
mod revert;
mod rollback;
mod rollback_completion;
mod stages;
mod status;
mod steps;
mod strategies;
mod templates;
mod time;
mod validation;
mod variables;
mod web_checks;
