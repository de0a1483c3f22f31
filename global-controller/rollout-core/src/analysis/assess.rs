//! Judges a run by its evidence. [`GateReport`](report::GateReport) is the result, and has no sentences.
//!
//! `assessment` sorts each stage's series and asks the `table` once. The other modules derive one answer each from that.

pub(crate) mod alert_coverage;
pub(crate) mod alerts;
mod assessment;
pub(crate) mod catch_up;
pub(crate) mod delayed;
pub(crate) mod failure;
mod findings;
pub(crate) mod gaps;
pub(crate) mod hold;
pub(crate) mod outlook;
pub(crate) mod pause;
pub(crate) mod preflight;
pub(crate) mod report;
pub(crate) mod rollback;
mod sort;
pub(crate) mod spreading;
pub(crate) mod step_delay;
pub(crate) mod summary;
mod table;
mod unreachable;
pub(crate) mod window;
