//! A three-member canary rollout, for tests of rollbacks and of lost or restored stores and hubs.

use std::path::Path;

use e2e::playground::Options;

use super::{BAD, CANARY, Fleet, MARS, WEST, rollout, start_fleet};

/// Starts a fleet with the three members and three controllers.
pub async fn fleet(dir: &Path) -> Fleet {
    start_fleet(Options::new(dir.join("playground"), 3, 3).named(&[CANARY, WEST, MARS])).await
}

/// Returns a rollout of `image` to all three members that pauses for `pause` seconds after the canary.
pub fn checkout(image: &str, pause: u32) -> String {
    let targets = format!("targetClusters: [{CANARY}, {WEST}, {MARS}]");
    let steps = format!("[{{setWeight: 10, pause: {pause}}}]");
    // The short deadline only serves to fail quickly. On a busy machine, a good image would miss it.
    let deadline = if image == BAD { 10 } else { 600 };
    let strategy =
        format!("{{progressDeadlineSeconds: {deadline}, minReadySeconds: 0, canary: {{steps: {steps}, soak: 1}}}}");
    rollout("checkout", &targets, image, &strategy)
}
