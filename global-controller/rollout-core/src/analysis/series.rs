//! What a gate measures: its stages, their members, and a series for each metric, member and workload.

pub(crate) mod baselines;
pub(crate) mod list;
pub(crate) mod quiet;
pub(crate) mod rates;
pub(crate) mod recheck;
pub(crate) mod run;
pub(crate) mod state;
pub(crate) mod timing;
pub(crate) mod unchanged;
