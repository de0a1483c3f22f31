//! Tests of the Prometheus client. They use real servers, except in `fakes`, which covers misbehavior that a real
//! server cannot be made to show.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

mod common;
mod conventions;
mod exporter;
mod fakes;
mod native_histograms;
mod outcomes;
mod real;
mod secrets;
mod templates;
mod vectors;
