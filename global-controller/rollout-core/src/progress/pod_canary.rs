//! Decides how many pods of a member a step updates (rule 89).

use crds::{IntOrPercent, PodCanaryStatus, PodLimit};

use crate::progress::reports::current_report;
use crate::target::rejected_revision;
use crate::{Inputs, MemberName, MemberPhase, MemberRecord, RolloutState, Run, UpdateStatus};

/// Why a step with `pods` replaces all pods of a member.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum NoPodCanary<'a> {
    #[error("a canary would leave a rejected revision on the other pods")]
    RejectedRevision,
    /// If v2 supersedes the installation of v1, a rollback that only removes an abandoned canary would uninstall both.
    #[error("its first revision never succeeded, so a canary would have nothing to return to")]
    UnfinishedInstallation,
    /// There is no record of its old pods, so nothing could remove another canary.
    #[error("it was registered again during an earlier canary")]
    OrphanedCanary,
    #[error("{0}")]
    Obstacle(&'a str),
}

impl Run {
    /// Returns the limit for the update of an observed member, or `None` if its step has none or no pod is replaced.
    pub(crate) fn plan_pod_canary<'a>(
        &self,
        name: &MemberName,
        state: &RolloutState,
        inputs: &'a Inputs,
    ) -> Option<Result<PodLimit, NoPodCanary<'a>>> {
        let pods = self.step_pods()?;
        if !self.admitted.contains(name) {
            return None;
        }
        let record = state.members.get(name)?;
        let (_, report) = current_report(self, name, MemberPhase::Observing, inputs)?;
        let observed = report.workload.as_ref()?;
        let support = observed.pod_canary_support.as_deref()?;
        Some(if rejected_revision(name, state, inputs).is_some() {
            Err(NoPodCanary::RejectedRevision)
        } else if self.supersedes_installation(record) {
            Err(NoPodCanary::UnfinishedInstallation)
        } else if !observed.canaries.is_empty() && record.updated() == UpdateStatus::No {
            Err(NoPodCanary::OrphanedCanary)
        } else if let Some(obstacle) = &support.obstacle {
            Err(NoPodCanary::Obstacle(obstacle))
        } else {
            Ok(PodLimit { pods, shared_objects: support.shared_objects.clone() })
        })
    }

    fn supersedes_installation(&self, record: &MemberRecord) -> bool {
        let may_uninstall = record.previous().is_some_and(|one| one.snapshot.is_some() && one.revision.is_none());
        let has_other_revision = record.content.revisions().any(|revision| *revision != self.revision);
        may_uninstall && record.updated() != UpdateStatus::No && (has_other_revision || record.inherited().is_some())
    }

    /// Returns why an observed member cannot have the pod canary of its step, unless a user has accepted that.
    pub(crate) fn find_canary_obstacle<'a>(
        &self,
        name: &MemberName,
        state: &RolloutState,
        inputs: &'a Inputs,
    ) -> Option<NoPodCanary<'a>> {
        let cause = self.plan_pod_canary(name, state, inputs)?.err()?;
        let is_accepted = match cause {
            _ if self.guards_pods() => self.gating.is_full_update_approved,
            NoPodCanary::Obstacle(_) => self.gating.waivers.pod_canary || self.stage().is_expedited,
            _ => true,
        };
        (!is_accepted).then_some(cause)
    }

    /// Returns whether an approval comes before any step that updates all pods of the current step's members (rule 9).
    pub(crate) fn guards_pods(&self) -> bool {
        let steps = self.unapproved_steps(self.stage_index);
        !steps.is_empty() && steps.iter().all(|step| step.pods.is_some())
    }

    /// Returns whether the current step may update more pods of a member than its canary has.
    pub(crate) fn promotes(&self, name: &MemberName, record: &MemberRecord) -> bool {
        let Some(canary) = &record.pod_canary else { return false };
        let has_enough = self.step_pods().is_some_and(|pods| pods <= canary.limit.pods);
        self.is_progressing() && self.admitted.contains(name) && !has_enough
    }

    /// Returns the first pod canary of the current step, which stands for all in a message.
    pub(crate) fn first_pod_canary(&self, state: &RolloutState) -> Option<Box<PodCanaryStatus>> {
        self.step_pods()?;
        let first = self
            .admitted
            .iter()
            .find_map(|name| state.members.get(name)?.pod_canary.as_ref()?.to_status(name.as_str()).next());
        first.map(Box::new)
    }

    /// Returns `pods` of the current step.
    pub fn step_pods(&self) -> Option<IntOrPercent> {
        if self.is_progressing() { self.current_step()?.pods } else { None }
    }
}
