//! Requests that are a fault only if there are more than usual: those without an answer, and redirects (rule 82).
//!
//! Users close pages, and some services do nothing but redirect, so no fixed limit fits.

use serde::{Deserialize, Serialize};

/// How many times its usual share an outcome may have.
const TOLERATED_FACTOR: f64 = 1.5;
/// The standard deviations by which chance may raise its count.
const TOLERATED_DEVIATIONS: f64 = 2.0;

/// The highest shares of all requests, from 0 to 1, that are consistent with a baseline.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UsualShares {
    pub unanswered: f64,
    pub redirects: f64,
}

impl UsualShares {
    /// What is assumed without a baseline.
    pub const UNKNOWN: Self = Self { unanswered: 0.02, redirects: 1.0 };
}

/// Returns how many of `count` requests with an outcome are beyond its `usual` share of the `total`.
pub(crate) fn count_unusual(count: f64, total: f64, usual: f64) -> f64 {
    // If 80% are usual, all of them must still be too many.
    let share = (TOLERATED_FACTOR * usual).min(usual.midpoint(1.0));
    (count - share * total - TOLERATED_DEVIATIONS * (usual * (1.0 - usual) * total).max(0.0).sqrt()).max(0.0)
}
