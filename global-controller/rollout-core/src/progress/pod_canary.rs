//! Decides how many pods of a member a step updates (rule 89).

use crds::{IntOrPercent, PodCanaryStatus, PodCanarySupport, PodLimit};

use crate::progress::reports::current_report;
use crate::target::rejected_revision;
use crate::{Inputs, MemberName, MemberPhase, MemberRecord, RolloutState, Run, UpdateStatus};

impl Run {
    /// Returns the limit for the update of an observed member, or `None` if all its pods are updated.
    pub(crate) fn pod_limit(&self, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> Option<PodLimit> {
        let (pods, support) = self.plan_pod_canary(name, state, inputs)?;
        support.obstacle.is_none().then(|| PodLimit { pods, shared_objects: support.shared_objects.clone() })
    }

    /// Returns why an observed member cannot have the pod canary of its step, unless a user has accepted that.
    pub(crate) fn find_canary_obstacle<'a>(
        &self,
        name: &MemberName,
        state: &RolloutState,
        inputs: &'a Inputs,
    ) -> Option<&'a str> {
        if self.gating.waivers.pod_canary || self.stage().is_expedited {
            return None;
        }
        let (_, support) = self.plan_pod_canary(name, state, inputs)?;
        support.obstacle.as_deref()
    }

    fn plan_pod_canary<'a>(
        &self,
        name: &MemberName,
        state: &RolloutState,
        inputs: &'a Inputs,
    ) -> Option<(IntOrPercent, &'a PodCanarySupport)> {
        let pods = self.step_pods()?;
        // If v3 replaces a rejected v2, a canary would leave v2 on most pods.
        if !self.admitted.contains(name) || rejected_revision(name, state, inputs).is_some() {
            return None;
        }
        // If v2 supersedes the installation of v1, a rollback that only removes an abandoned canary would uninstall both.
        let record = state.members.get(name)?;
        let may_uninstall = record.previous().is_some_and(|one| one.snapshot.is_some() && one.revision.is_none());
        let has_other_revision = record.content.revisions().any(|revision| *revision != self.revision);
        if may_uninstall && record.updated() != UpdateStatus::No && (has_other_revision || record.inherited().is_some())
        {
            return None;
        }
        let (_, report) = current_report(self, name, MemberPhase::Observing, inputs)?;
        let observed = report.workload.as_ref()?;
        // A cluster that was registered again during a canary has no record of its old pods, so nothing could remove another one.
        if !observed.canaries.is_empty() && record.updated() == UpdateStatus::No {
            return None;
        }
        Some((pods, observed.pod_canary_support.as_deref()?))
    }

    /// Returns whether the current step updates more pods of a member than its canary has.
    pub(crate) fn promotes(&self, name: &MemberName, record: &MemberRecord) -> bool {
        let Some(canary) = &record.pod_canary else { return false };
        self.is_progressing() && self.admitted.contains(name) && self.step_pods() != Some(canary.limit.pods)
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
    pub(crate) fn step_pods(&self) -> Option<IntOrPercent> {
        if self.is_progressing() { self.current_step()?.pods } else { None }
    }
}
