//! The responses of `/api/v1/receivers`, which `check` reads.

use serde::{Deserialize, Serialize};

/// Who is notified when a rollout goes on hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HoldCoverage {
    /// The number of Alertmanagers. Each gets every alert.
    pub alertmanagers: usize,
    /// The number of notification receivers that subscribe to holds.
    pub receivers: usize,
    /// The rollouts whose holds neither an Alertmanager nor a receiver gets.
    pub uncovered: Vec<String>,
}

/// The result of sending a test to one receiver or Alertmanager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestDelivery {
    /// A description such as "receiver shop-chat".
    pub receiver: String,
    /// Why the test was not accepted. Unset if it was.
    pub error: Option<String>,
}
