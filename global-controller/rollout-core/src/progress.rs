//! Derives the progress of a [`crate::Campaign`] (the latest run or the catch-up), or of a rollback, from member
//! records and agent reports.

pub(crate) mod crashes;
pub(crate) mod reports;
pub(crate) mod rollback;
pub(crate) mod tally;
