//! The content of a test for Alertmanagers and notification receivers.

use std::collections::BTreeSet;

use rollout_core::{OwnerLabels, Timestamp};

/// A test that takes the route of one rollout's holds, or one that is about no rollout.
#[derive(Debug, Default)]
pub(crate) struct TestMessage {
    /// The name of the rollout. Like the next three fields, it is empty if there is none.
    pub rollout: String,
    pub uid: String,
    pub namespaces: BTreeSet<String>,
    pub labels: OwnerLabels,
    /// Says who asked for the test.
    pub text: String,
    pub at: Timestamp,
}

impl TestMessage {
    pub fn summary(&self) -> String {
        match self.rollout.as_str() {
            "" => "Test from ClusterRollout".to_owned(),
            name => format!("Test for rollout {name}"),
        }
    }
}
