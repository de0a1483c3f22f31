//! Ways to take one safeguard away from the product, by changing its inputs.

use crds::{ActionKind, Intent, RolloutAssignmentSpec, RolloutAssignmentStatus};

use crate::hub::{Hub, MAIN};
use crate::member::Member;
use crate::payload::Payload;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sabotage {
    /// Every update may delete Services and data.
    DeleteAtOnce,
    /// Every rollback stops a running hook.
    StopHooks,
    /// A rollout does not learn that another one wants its objects.
    HideRecipients,
    /// Something other than a user confirms every hold.
    ConfirmHolds,
    /// A Service gets its new selector before the pods change.
    SelectEarly,
    /// The kubelet reports no digests.
    HideDigests,
    /// The agent does not say which revision and builds it finds.
    HideRevision,
    /// The hub forgets the members on which a revision has failed.
    ForgetFailures,
    /// The hub forgets the quarantine of a deleted rollout.
    ForgetQuarantine,
    /// Every deletion of a rollout leaves the members as they are.
    Orphan,
    /// The agent treats an undo as drift.
    RepairUndo,
}

impl Sabotage {
    pub fn edit_assignment(self, spec: &mut RolloutAssignmentSpec) {
        let Some(manifests) = &mut spec.manifests else { return };
        manifests.delete_deferred |= self == Self::DeleteAtOnce && spec.intent == Intent::Apply;
        manifests.stop_hooks |= self == Self::StopHooks && spec.intent == Intent::Rollback;
    }

    pub fn edit_report(self, status: &mut RolloutAssignmentStatus) {
        if let Some(observed) = status.workload.as_mut().filter(|_| self == Self::HideRevision) {
            observed.recognized_revision = None;
            observed.builds.clear();
        }
    }

    /// Runs before each round.
    #[allow(clippy::default_trait_access)] // Only the emptiness of these records matters.
    pub fn edit_fleet(self, hub: &mut Hub, members: &mut [Member], file: &Payload) {
        match self {
            Self::HideRecipients => hub.hides_recipients = true,
            Self::ConfirmHolds => _ = hub.submit(MAIN, ActionKind::Resume),
            Self::HideDigests => members.iter_mut().for_each(|member| member.cluster.omits_image_ids = true),
            Self::ForgetFailures => hub.rollouts[0].state.header.failed_clusters = Default::default(),
            Self::ForgetQuarantine => hub.claims.rejections = Default::default(),
            Self::Orphan => hub.rollouts.iter_mut().for_each(|rollout| rollout.is_orphaned = true),
            Self::RepairUndo => members.iter_mut().for_each(|member| member.agent.repairs_undos = true),
            Self::SelectEarly => {
                let service = file.app.as_ref().unwrap().service_manifest();
                members[0].kubectl("/api/v1/namespaces/shop/services/web", service);
            }
            Self::DeleteAtOnce | Self::StopHooks | Self::HideRevision => {}
        }
    }
}
