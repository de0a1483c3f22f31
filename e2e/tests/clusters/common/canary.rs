//! A three-member canary rollout, for tests of rollbacks and of lost or restored stores and hubs.

use std::path::Path;

use e2e::playground::Options;

use super::{CANARY, Fleet, MARS, WEST, rollout, start_fleet};

/// Starts a fleet with the three members and three controllers.
pub async fn fleet(dir: &Path) -> Fleet {
    start_fleet(Options::new(dir.join("playground"), 3, 3).named(&[CANARY, WEST, MARS])).await
}

/// Returns a rollout of `image` to all three members that pauses for `pause` seconds after the canary.
pub fn checkout(image: &str, pause: u32) -> String {
    let targets = format!("targetClusters: [{CANARY}, {WEST}, {MARS}]");
    let steps = format!("[{{setWeight: 10, pause: {pause}}}]");
    let strategy = format!("{{progressDeadlineSeconds: 10, minReadySeconds: 0, canary: {{steps: {steps}, soak: 1}}}}");
    rollout("checkout", &targets, image, &strategy)
}
