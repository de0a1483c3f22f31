//! Derives the progress of runs and rollbacks from member records and agent reports.

pub(crate) mod category;
pub(crate) mod cleanup;
pub(crate) mod crashes;
pub(crate) mod hooks;
pub(crate) mod pod_canary;
pub(crate) mod reports;
pub(crate) mod rollback;
pub(crate) mod tally;
pub(crate) mod upkeep;
pub(crate) mod view;
