//! The policies on the hub.

use std::sync::Arc;

use crds::{ClusterSelector, Intent};
use rollout_core::{ClosedPeriod, Policy, Timestamp};

use super::{START, Simulation, secs};

/// Returns a policy that selects everything and requires nothing.
pub fn policy(name: &str) -> Policy {
    Policy { name: name.to_owned(), ..Policy::default() }
}

/// Returns a policy that is closed in these periods, given in seconds since [`START`].
pub fn closed(name: &str, periods: &[(i64, i64)]) -> Policy {
    let period = |(start, end): &(i64, i64)| ClosedPeriod {
        start: START + secs(*start),
        end: START + secs(*end),
        description: String::new(),
    };
    Policy { closed: periods.iter().map(period).collect(), ..policy(name) }
}

/// Returns a freeze named `freeze` that selects everything and never ends.
pub fn freeze() -> Policy {
    let period = ClosedPeriod { start: Timestamp::EPOCH, end: Timestamp::MAX, description: "incident 42".to_owned() };
    Policy { closed: vec![period], frozen_by: Some("carol".to_owned()), ..policy("freeze") }
}

/// Limits a policy to the members with a label.
pub fn on_label(key: &str, value: &str, policy: Policy) -> Policy {
    let match_labels = [(key.to_owned(), value.to_owned())].into();
    Policy { selector: Some(ClusterSelector { match_labels, match_expressions: Vec::new() }), ..policy }
}

impl Simulation {
    /// Runs until the member's `Apply` is committed, but not delivered.
    pub fn run_until_assigned(&mut self, member: &str) {
        for _ in 0..120 {
            self.decide();
            if self.assignments.get(member).is_some_and(|assignment| assignment.spec.intent == Intent::Apply) {
                return;
            }
            self.reconcile_agents();
            self.run_preflights();
            self.advance(1);
            self.measure();
        }
        panic!("{member} was not assigned: {}", self.message());
    }

    /// Replaces all policies.
    pub fn set_policies(&mut self, policies: impl IntoIterator<Item = Policy>) {
        self.hub.policies = policies.into_iter().map(Arc::new).collect();
    }
}
