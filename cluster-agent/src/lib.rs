//! The agent of a member cluster.
//!
//! The hub's assignments come in through [`accept`], over the stream ([`hub::stream`]) or the webhook
//! ([`accept::webhook`]), and become local objects. From these alone [`work`] and [`reconcile`] set images, watch
//! health and write statuses, so an agent without a hub carries on. Statuses leave through [`hub::outbox`]. Every pod
//! takes assignments in; the holder of the [`lease`] does the rest.
//!
//! "Rule 19" in a comment and `semantics_19_…` in a test's name mean that rule of `docs/rules.md`.

pub mod accept;
pub mod agent;
pub mod assignment;
pub mod caretaker;
pub mod cluster;
pub mod definition;
pub mod host;
pub mod hub;
pub mod identity;
pub mod inventory;
pub mod lease;
mod lock;
pub mod logging;
pub mod metrics;
pub mod operations;
pub mod options;
pub mod prometheus;
pub mod reconcile;
pub mod retry;
pub mod work;
