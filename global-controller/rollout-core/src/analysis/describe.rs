//! The sentences for readings and reports. No decision reads them.

pub(crate) mod alerts;
pub(crate) mod delays;
pub(crate) mod facts;
pub(crate) mod gaps;
pub(crate) mod hold;
pub(crate) mod missing_series;
pub(crate) mod numbers;
pub(crate) mod plan;
pub(crate) mod preflight;
pub(crate) mod reading;
pub(crate) mod report;
pub(crate) mod series;
pub(crate) mod warnings;
pub(crate) mod window;
