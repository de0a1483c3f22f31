//! Notices a rollback on a cluster that is older than its previous state, as after a restore from a backup (rule 30). No I/O.
//!
//! A rollback without its snapshot usually means that the update never began. It can also mean that the cluster has
//! forgotten the update, together with everything since its backup.

use crds::{Intent, ReportOutcome, Revision};

use crate::apply::SyncContext;
use crate::apply::state_machine::{Assessment, LiveState as _, build_assessment};

impl SyncContext<'_> {
    /// Returns the report for a rollback that has nothing to restore, although the cluster has another revision than
    /// the previous one.
    pub(super) fn find_rewind(&self) -> Option<Assessment> {
        let assignment = self.assignment;
        let snapshot = self.stored.state.snapshot.as_ref().filter(|_| assignment.spec.intent == Intent::Rollback)?;
        let previous = assignment.snapshot_id()?;
        let observed = assignment.status.as_ref()?.workload.as_ref().and_then(|observed| observed.snapshot.as_deref());
        let live = assignment.workload_records()?.live_revision.as_ref()?;
        if snapshot.id == previous || observed == Some(previous) || Some(live) == self.desired_revision() {
            return None;
        }
        let message = format!(
            "nothing was restored: the cluster has revision {} and no snapshot of the previous state, for example after a restore from a backup",
            live.short()
        );
        Some(build_assessment(assignment, None, ReportOutcome::PreviousChanged, message))
    }

    /// Records the revision of the desired state once the objects have it.
    pub(super) fn record_live_revision(&self, assessment: &mut Assessment) {
        if self.assignment.spec.intent != Intent::Observe && self.diff().is_in_sync() {
            assessment.records_mut(self.assignment).live_revision = self.desired_revision().cloned();
        }
    }

    fn desired_revision(&self) -> Option<&Revision> {
        let spec = &self.assignment.spec;
        if self.desired.is_rollback { spec.previous.as_ref()?.revision.as_ref() } else { Some(&spec.revision) }
    }
}
