//! What to ask, and when. A request names each of its queries, and its results are read by those names.

pub(crate) mod alerts;
pub(crate) mod assumed;
mod cancel;
pub(crate) mod data_checks;
pub(crate) mod due;
pub(crate) mod images;
pub(crate) mod late_members;
mod missing_answers;
pub(crate) mod names;
pub(crate) mod old_version;
pub(crate) mod preflight;
pub(crate) mod preflight_check;
mod preflight_queries;
mod recheck;
pub(crate) mod request;
mod revision_pods;
pub(crate) mod running_version;
mod schedule;
mod series_queries;
pub(crate) mod trusted_state;
mod unchanged;
