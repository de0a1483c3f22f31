//! Requests and responses of the controller's `/api/v1`.

pub(crate) mod changes;
pub(crate) mod charts;
pub(crate) mod diff;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod images;
pub(crate) mod plan;
pub(crate) mod receivers;
pub(crate) mod replay;
pub(crate) mod report;
pub(crate) mod run_facts;
pub(crate) mod runs;
pub(crate) mod strategy;
