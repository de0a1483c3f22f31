//! The readiness rule for Argo Rollouts, which has its own status conventions. No I/O.

use serde_json::Value;

use super::check_phase;
use crate::health::readiness::{Readiness, string_at};

/// Assesses an Argo Rollout. A pause is intentional and lasts until a user promotes the update or the pause duration
/// ends.
pub(super) fn rollout_readiness(object: &Value) -> Readiness {
    match check_phase(object, "/status/phase", "Healthy", "Degraded") {
        Readiness::InProgress(message) if string_at(object, "/status/phase") == "Paused" => Readiness::Held(message),
        readiness => readiness,
    }
}
