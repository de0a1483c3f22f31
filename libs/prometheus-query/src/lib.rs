//! Sends a single query to a Prometheus-compatible server and parses the response.
//!
//! Both the controller and the agent use this crate. Choosing the server, retrying and interpreting the result are up
//! to the caller.
//!
//! A result is plain data. Every failure is a typed reason and is never represented as a number.
//!
//! Tests named `rule_NN_…` verify the numbered rules in `docs/development/rules.md`.

mod address;
mod request;
mod response;

pub use address::{Address, AddressError};
pub use request::{QueryRange, QueryRequest, send_query};
pub use response::{
    AttemptResult, Labels, QueryFailure, QueryOutput, RangeSeries, ServerHealth, parse_response, with_causes,
};
