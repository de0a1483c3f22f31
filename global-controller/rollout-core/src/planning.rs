//! Determines which run is next, which members it covers, in which order, and what the policies allow.

pub(crate) mod approvals;
pub(crate) mod canaries;
pub(crate) mod claims;
pub(crate) mod dependencies;
pub(crate) mod handover;
pub(crate) mod image_holds;
pub(crate) mod impact;
pub(crate) mod next_run;
pub(crate) mod patience;
pub(crate) mod policy;
pub(crate) mod promotion;
pub(crate) mod rejected_builds;
pub(crate) mod removal;
pub(crate) mod selection;
pub(crate) mod stages;
pub(crate) mod strategy;
pub(crate) mod untested;
pub(crate) mod version;
pub(crate) mod withholding;
