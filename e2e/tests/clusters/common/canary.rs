//! One rollout over three members, the canary first: for tests of rollbacks, and of stores and hubs that are lost or
//! put back.

use std::path::Path;

use e2e::playground::Options;

use super::{CANARY, Fleet, MARS, WEST, rollout, up};

/// The three, and three controllers.
pub async fn fleet(folder: &Path) -> Fleet {
    up(Options::new(folder.join("playground"), 3, 3).named(&[CANARY, WEST, MARS])).await
}

/// The image over all three, with a pause of so many seconds after the canary.
pub fn checkout(image: &str, pause: u32) -> String {
    let targets = format!("targetClusters: [{CANARY}, {WEST}, {MARS}]");
    let steps = format!("[{{setWeight: 10, pause: {pause}}}]");
    let strategy = format!("{{progressDeadlineSeconds: 10, canary: {{steps: {steps}, soakSeconds: 1}}}}");
    rollout("checkout", &targets, image, &strategy)
}
