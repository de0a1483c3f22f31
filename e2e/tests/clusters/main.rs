//! Tests on real control planes, run concurrently up to the machine's capacity. They form one binary, because each
//! separate test binary would add a minute of build time.
//!
//! `make test` runs the tests in `journeys.txt`, `make test-long` those with `#[ignore]`, and `make test-e2e` all others.
//! See `CONTRIBUTING.md`.
//!
//! Tests named `rule_NN_…` verify the numbered rules in `docs/development/rules.md`.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

mod common;

mod actions;
mod adopt;
mod agent_permissions;
mod agent_policies;
mod agentless_scale;
mod alert_gates;
mod alert_routes;
mod alerts;
mod api_validation;
mod artifacts;
mod bad_image;
mod bursts;
mod certificates;
mod changing_fleet;
mod check;
mod ci;
mod cleanup;
mod clock;
mod config_changes;
mod conflicts;
mod connection_types;
mod control_planes;
mod crashes;
mod credentials;
mod dashboard;
mod data_safety;
mod default_gate;
mod deploy_charts;
mod disconnected;
mod disruptions;
mod drift;
mod effective_gate;
mod examples;
mod external_etcd;
mod fakes;
mod fault_points;
mod fields;
mod freeze;
mod full_disk;
mod gates;
mod gitops_workflow;
mod handover;
mod harmful_releases;
mod health;
mod history;
mod hooks;
mod hub_restore;
mod installation;
mod inventories;
mod job_analysis;
mod large_payloads;
mod malicious_input;
mod manifest_edge_cases;
mod manifests;
mod metrics;
mod monitoring;
mod moved_objects;
mod newer_hub;
mod notifications;
mod old_faults;
mod on_call;
mod on_delete;
mod on_hub;
mod operations;
mod ordinary_workloads;
mod overload;
mod overrides;
mod own_monitoring;
mod permissions;
mod pipeline;
mod plan_diff;
mod playground;
mod pod_canary;
mod preflight;
mod presets;
mod prometheus_faults;
mod queries;
mod recovery;
mod recreation;
mod released;
mod releases;
mod render;
mod required_analysis;
mod rings;
mod rollback;
mod running_hooks;
mod secrets;
mod service_endpoints;
mod set_image;
mod stages;
mod stored_formats;
mod strategies;
mod teams;
mod templates;
mod ten_members;
mod tutorials;
mod two_members;
mod unreachable;
mod unreadable_member_records;
mod unreadable_records;
mod untrusted_clients;
mod upgrade;
mod variables;
mod watches;
mod web_analysis;
mod windows;
