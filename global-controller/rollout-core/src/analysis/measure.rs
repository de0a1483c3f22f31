//! Turns the results of a request, and the state of its series, into a [`Reading`](reading::Reading) and the next state.
//!
//! Nothing here knows about runs or other series, except through the context of the request.

pub(crate) mod baseline;
pub(crate) mod check;
pub(crate) mod data_end;
mod duration;
mod errors;
pub(crate) mod excuses;
mod hang;
pub(crate) mod measurement;
mod pod_canary;
pub(crate) mod preflight;
pub(crate) mod reading;
pub(crate) mod requests;
pub(crate) mod series;
mod traffic;
pub(crate) mod values;
