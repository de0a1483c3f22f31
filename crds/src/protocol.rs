//! Messages between the hub and its agents.

pub(crate) mod binding;
pub(crate) mod bundle_request;
pub(crate) mod check;
pub(crate) mod enrollment;
pub(crate) mod member_query;
pub(crate) mod member_record;
pub(crate) mod problem;
pub(crate) mod report;
pub(crate) mod request_outcome;
pub(crate) mod web_check;
