//! The hub controller. It decides how each rollout progresses and delivers the resulting assignments to agents.
//!
//! ```text
//! hub ──list+watch──▶ hub cache ─┐                                            ┌─▶ delivery: streams, webhooks
//!                                ├─▶ reconciler ─txn─▶ store ─watch─▶ mirror ─┼─▶ status: hub, Alertmanager
//! agents ──reports, heartbeats───┘    (leader)                                └─▶ dashboard
//! ```
//!
//! Every replica keeps two in-memory caches, one of the hub and one of the store. Only the leader makes decisions, and
//! only committed state is acted on or published. A new leader therefore starts with warm caches, and a partitioned
//! leader can at most repeat what was already committed.
//!
//! Each module only imports modules below it:
//!
//! | Module | Responsibility |
//! |---|---|
//! | `cli` | Subcommands. `serve` starts a replica. |
//! | `server` | The agent API, the dashboard and its API, probes and metrics. |
//! | `ha` | Leader election, quorum and clock skew checks, heartbeat forwarding, scaling. |
//! | `reconciler` | The decision loop, commits and recovery. |
//! | `context` | The shared state from which tasks and routes are wired up. |
//! | `delivery` | Assignment streams and webhooks. |
//! | `analysis` | Prometheus queries for gates and preflights. |
//! | `status` | Statuses, Events, alerts, notifications and run history. |
//! | `cache` | The hub cache, the store mirror, member liveness and snapshots. |
//! | `pki` | Certificates and CA rotation. |
//! | `config` | The configuration file. |
//! | `common` | Clock, backoff, logging, metrics, and the store's keys and records. |
//!
//! "Rule 19" in a comment and `rule_19_…` in a test name refer to that rule in `docs/development/rules.md`.

pub mod analysis;
mod cache;
pub mod cli;
mod common;
pub mod config;
mod context;
mod delivery;
mod ha;
mod pki;
mod reconciler;
mod server;
pub mod status;
#[cfg(test)]
mod testing;

pub use cli::open_store::Error as StoreError;
pub use cli::serve::{Error as ServeError, serve};
pub use common::logging::LogFormat;
pub use config::{
    AlertsConfig, Certificates, Config, ConfigProblem, Credentials, Error as ConfigError, Headers, IssuerConfig,
    Lifetimes, LoginMode, ReceiverConfig, Server, ServerTls, SourceConfig, Username,
};
pub use pki::Error as CertificateError;
pub use server::fuzz;
