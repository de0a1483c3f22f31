//! Simulates a hub that is restored from an older backup.

use crds::Scopes;
use rollout_core::{Dependencies, HubInfo, HubMember, HubRestore, Policies, SpecHash, Timestamp, detect_hub_restore};

use super::{Simulation, Spec};

/// The hub's state, as far as it is needed to detect a restore.
#[derive(Clone, Default)]
#[allow(clippy::struct_excessive_bools)] // The flags are independent of each other.
pub struct Hub {
    pub spec: SpecHash,
    pub gone: bool,
    pub finalizer_released: bool,
    /// Whether a deletion has `--cascade=orphan`.
    pub is_orphaned: bool,
    /// Whether another rollout has the name or the workload of the absent one.
    pub replaced: bool,
    pub accepted: u64,
    /// The time at which the restore was detected, and the evidence.
    pub restored: Option<(Timestamp, String)>,
    /// The hub as a member that contains the rollout's objects.
    pub member: Option<HubMember>,
    /// The state of the rollouts in `dependsOn`.
    pub dependencies: Dependencies,
    pub policies: Policies,
    pub provenance: Option<rollout_core::Provenance>,
    pub labels: rollout_core::OwnerLabels,
}

impl Hub {
    pub fn facts(&self) -> HubInfo {
        let Self {
            spec,
            gone,
            finalizer_released,
            is_orphaned,
            replaced,
            accepted,
            restored,
            member,
            dependencies,
            policies,
            provenance,
            labels,
        } = self;
        HubInfo {
            policies: policies.clone(),
            provenance: provenance.clone(),
            dependencies: dependencies.clone(),
            spec: (!gone).then(|| spec.clone()),
            finalizer_removed: *finalizer_released,
            is_orphaned: *is_orphaned || *gone,
            replaced: *replaced,
            accepted: *accepted,
            restored: restored
                .as_ref()
                .map(|(since, evidence)| HubRestore { since: *since, evidence: evidence.clone() }),
            scopes: Scopes::default(),
            labels: labels.clone(),
            member: member.clone(),
        }
    }

    /// Accepts the hub's current state, as committing the action does.
    pub fn accept(&mut self) {
        (self.accepted, self.restored) = (self.accepted + 1, None);
    }
}

impl Simulation {
    /// Restores the object to an earlier spec and detects the restore.
    pub fn restore_hub(&mut self, spec: Spec) {
        self.spec = spec;
        self.edit(|spec| spec.generation -= 1);
        self.detect_restore();
    }

    /// Removes the object without the controller observing a deletion.
    pub fn lose_object(&mut self) {
        (self.deleted, self.hub.gone, self.spec.generation) = (true, true, 0);
    }

    /// Restores the hub to a backup that has neither the object nor the controller's marker.
    pub fn restore_hub_without_object(&mut self) {
        self.lose_object();
        self.hub.restored = Some((self.now, "rollout checkout disappeared".to_owned()));
    }

    fn detect_restore(&mut self) {
        let evidence = detect_hub_restore(&self.state.header, &self.desired(), &self.hub.facts());
        self.hub.restored = Some((self.now, evidence.expect("the restore is detected")));
    }
}
