//! Makes the records of different members share their equal parts, such as images and manifest references.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::Hash;

use crds::{
    AssignedManifests, AssignedRollout, AssignedWorkload, CopyOnWrite, RolloutAssignmentSpec, RolloutAssignmentStatus,
};
use rollout_core::{ClusterContent, MemberRecord, RetainedState, Target};

/// One shared copy of each value that is in use.
#[derive(Clone, Debug)]
struct Interner<T> {
    values: HashSet<CopyOnWrite<T>>,
    /// The size at which unused values are dropped. It is reset to twice the remaining size, so the total cost is linear.
    sweep_at: usize,
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Self { values: HashSet::new(), sweep_at: 0 }
    }
}

/// Sharing is not observable, so it does not distinguish two mirrors.
impl<T> PartialEq for Interner<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T: Clone + Eq + Hash> Interner<T> {
    /// Replaces a value, if there is one, with the shared copy.
    pub fn intern(&mut self, value: Option<&mut CopyOnWrite<T>>) {
        let Some(value) = value else { return };
        if let Some(shared) = self.values.get(value) {
            return value.clone_from(shared);
        }
        if self.values.len() >= self.sweep_at {
            self.values.retain(CopyOnWrite::has_clones);
            self.sweep_at = 2 * self.values.len();
        }
        self.values.insert(value.clone());
    }
}

/// The interners for the records that exist once per member and rollout.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct RecordInterner {
    rollouts: Interner<AssignedRollout>,
    bindings: Interner<crds::Binding>,
    revisions: Interner<String>,
    workloads: Interner<AssignedWorkload>,
    manifests: Interner<AssignedManifests>,
    images: Interner<BTreeMap<String, String>>,
    builds: Interner<Vec<crds::ImageBuild>>,
    containers: Interner<BTreeSet<String>>,
    hashes: Interner<Vec<String>>,
    targets: Interner<BTreeSet<Target>>,
}

impl RecordInterner {
    pub fn intern_assignment(&mut self, spec: &mut RolloutAssignmentSpec) {
        self.rollouts.intern(Some(&mut spec.rollout));
        self.bindings.intern(Some(&mut spec.binding));
        let previous = spec.previous.as_mut().and_then(|previous| previous.revision.as_mut());
        for revision in [Some(&mut spec.revision), spec.running_revision.as_mut(), previous] {
            self.revisions.intern(revision.map(|revision| &mut revision.0));
        }
        self.workloads.intern(spec.workload.as_mut());
        self.manifests.intern(spec.manifests.as_mut());
        self.images.intern(spec.previous.as_mut().map(|previous| &mut previous.images));
        self.builds.intern(spec.previous.as_mut().map(|previous| &mut previous.builds));
        self.builds.intern(Some(&mut spec.rejected_builds));
    }

    pub fn intern_report(&mut self, rollout: &mut CopyOnWrite<AssignedRollout>, status: &mut RolloutAssignmentStatus) {
        self.rollouts.intern(Some(rollout));
        self.images.intern(status.workload.as_mut().map(|workload| &mut workload.images));
        self.builds.intern(status.workload.as_mut().map(|workload| &mut workload.builds));
    }

    pub fn intern_retained(&mut self, mut state: RetainedState) -> RetainedState {
        self.targets.intern(Some(&mut state.targets));
        state
    }

    pub fn intern_record(&mut self, record: &mut MemberRecord) {
        self.hashes.intern(Some(&mut record.accepted_hashes));
        if let Some(point) = &mut record.restore_point {
            self.containers.intern(Some(&mut point.containers));
            self.images.intern(Some(&mut point.state.images));
            self.builds.intern(Some(&mut point.state.builds));
            self.revisions.intern(point.state.revision.as_mut().map(|revision| &mut revision.0));
        }
        match &mut record.content {
            ClusterContent::Changing { from, to } => {
                self.revisions.intern(from.as_mut().map(|revision| &mut revision.0));
                self.revisions.intern(Some(&mut to.0));
            }
            ClusterContent::At { revision, .. } => self.revisions.intern(Some(&mut revision.0)),
            ClusterContent::Untouched | ClusterContent::Restored { .. } => {}
        }
    }
}
