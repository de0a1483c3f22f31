//! Determines which members a [`crate::Campaign`] (the latest run or the catch-up) covers, in which order, and in which
//! waves.

pub(crate) mod approvals;
pub(crate) mod catch_up;
pub(crate) mod claims;
pub(crate) mod dependencies;
pub(crate) mod impact;
pub(crate) mod policy;
mod queue;
pub(crate) mod required_analysis;
pub(crate) mod selection;
pub(crate) mod stages;
pub(crate) mod strategy;
pub(crate) mod waves;
pub(crate) mod withholding;
