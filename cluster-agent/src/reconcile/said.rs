//! The rollouts whose present status this term of the Lease has told the hub.

use std::collections::BTreeSet;
use std::sync::Mutex;

use crate::lock::lock;

/// Names of rollouts; at most as many as there are assignments.
#[derive(Debug, Default)]
pub struct ReportedRollouts(Mutex<BTreeSet<String>>);

impl ReportedRollouts {
    /// Forgets all, as a term begins: whatever terms before have said may not have arrived.
    pub fn restart(&self) {
        lock(&self.0).clear();
    }

    /// Notes that the present status is on its way.
    pub fn note(&self, rollout: &str) {
        lock(&self.0).insert(rollout.to_owned());
    }

    /// Notes that the status may be another one now.
    pub fn forget(&self, rollout: &str) {
        lock(&self.0).remove(rollout);
    }

    /// True if the present status was said.
    pub fn knows(&self, rollout: &str) -> bool {
        lock(&self.0).contains(rollout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_term_says_everything_once() {
        let said = ReportedRollouts::default();
        assert!(!said.knows("a"));
        said.note("a");
        said.note("b");
        assert!(said.knows("a"));
        said.forget("a");
        assert!(!said.knows("a") && said.knows("b"));
        said.restart();
        assert!(!said.knows("b"));
    }
}
