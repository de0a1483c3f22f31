//! Verifies what the status claims, at times when the hub and the agents are up to date.

use crds::{ClusterScopeRolloutStatus, Phase};

use super::changes::is_irreplaceable;
use super::{Fault, Oracle, Verdict, World, app_pods, require};
use crate::cluster::pods::Pod;
use crate::hub::{HubRollout, MAIN};
use crate::member::{Member, Registration};
use crate::payload::{DEADLINE, Payload};

impl Oracle {
    pub fn check_status(&mut self, world: World<'_>) -> Verdict {
        for rollout in world.hub.rollouts.iter().filter(|rollout| !rollout.is_deleted) {
            let status = world.hub.summarize(rollout).status;
            check_counts(world, rollout, &status)?;
            if rollout.name == MAIN && status.phase == Some(Phase::RolledBack) {
                self.check_rolled_back(world)?;
            }
        }
        let is_gone = world.hub.rollouts.iter().all(|rollout| rollout.name != MAIN);
        for (index, member) in world.members.iter().enumerate() {
            let is_deleted = is_gone || member.registration == Registration::Deleted;
            if is_deleted && (!member.is_connected || self.has_broken_builds) {
                // No rollback can reach the member, or finish there.
                self.members[index].abandon(member);
            } else if is_deleted {
                self.check_released(world, index)?;
            }
            let is_assigned = world
                .hub
                .rollouts
                .iter()
                .any(|rollout| rollout.name == MAIN && rollout.assignments.get(member.name).is_some());
            if !is_assigned && (is_gone || !member.is_planned()) {
                // The rejection of a revision no longer reaches this member.
                self.members[index].abandoned.extend(app_pods(member).map(|pod| pod.build));
            }
        }
        Ok(())
    }

    /// Returns a pod of a build that was never accepted, or was rolled back.
    fn find_unaccepted<'a>(&self, world: World<'a>, index: usize) -> Option<&'a Pod> {
        let accepted = &self.rollouts[MAIN].accepted;
        app_pods(&world.members[index]).find(|pod| {
            !accepted.iter().any(|one| one.builds.contains(&pod.build))
                && !self.members[index].abandoned.contains(&pod.build)
        })
    }

    fn check_rolled_back(&self, world: World<'_>) -> Verdict {
        for (index, member) in world.members.iter().enumerate().filter(|(_, one)| one.is_online() && one.is_planned()) {
            let pod = self.find_unaccepted(world, index);
            require(pod.is_none(), Fault::RejectedBuildRuns, || {
                format!("the phase is RolledBack, and {} runs build {}", member.name, pod.unwrap().build)
            })?;
            // A hook that has missed its deadline stays for its logs.
            let was_aborted = |pod: &Pod| {
                self.rollouts[MAIN].aborted_at >= Some(pod.started_at) && world.hub.now < pod.started_at + DEADLINE
            };
            let runs_hook = member.cluster.pods.iter().any(|pod| pod.is_running_hook() && was_aborted(pod));
            require(!runs_hook || self.is_disturbed, Fault::HookNotStopped, || {
                format!("the phase is RolledBack, and an aborted hook still runs on {}", member.name)
            })?;
        }
        Ok(())
    }

    /// Checks what a deleted rollout has left on a member, or a rollout on a deleted member.
    fn check_released(&self, world: World<'_>, index: usize) -> Verdict {
        let member = &world.members[index];
        let pod = self.find_unaccepted(world, index);
        require(pod.is_none(), Fault::UnacceptedRevisionLeft, || {
            format!("{} was released with build {}, which is not accepted", member.name, pod.unwrap().build)
        })?;
        member.cluster.list("deployments").iter().try_for_each(|(key, deployment)| {
            let is_frozen = !deployment["spec"]["minReadySeconds"].is_null() || deployment["spec"]["paused"] == true;
            require(!is_frozen || self.members[index].may_be_frozen, Fault::WorkloadFrozen, || {
                format!("{} was released, and {key} cannot be updated", member.name)
            })
        })
    }

    /// Checks what must be true once nothing happens anymore.
    pub fn check_idle(&mut self, world: World<'_>) -> Verdict {
        let Some(main) = world.hub.find(MAIN) else { return Ok(()) };
        for (member, record) in world.members.iter().zip(&self.members) {
            if record.undone.is_some()
                && member.is_online()
                && self.rollouts[MAIN].accepted.last().unwrap().revision == *main.revision()
            {
                let alerts = rollout_core::alerts(&main.state, &world.hub.inputs(main));
                require(!alerts.is_empty(), Fault::UndoWithoutAlert, || {
                    format!("no alert names the undo on {}", member.name)
                })?;
            }
        }
        if self.is_disturbed || check_converged(world).is_err() {
            return Ok(());
        }
        for (member, record) in world.members.iter().zip(&self.members) {
            let is_desired =
                |key| world.hub.rollouts.iter().any(|rollout| world.payload(rollout.revision()).keys().contains(key));
            let mut dropped = record.established.iter().filter(|key| is_irreplaceable(key) && !is_desired(*key));
            // The agent keeps volumes, and objects that came from another rollout.
            let left = dropped.find(|key| !key.starts_with("persistentvolumeclaims/") && world.hub.rollouts.len() == 1);
            require(left.is_none(), Fault::NeverDeleted, || format!("{} still has {}", member.name, left.unwrap()))?;
        }
        Ok(())
    }
}

/// Checks that every rollout has succeeded, and that every member runs its spec.
pub fn check_converged(world: World<'_>) -> Verdict {
    require(world.hub.find(MAIN).is_some(), Fault::FixNotDelivered, || "the rollout is gone".to_owned())?;
    for rollout in world.hub.rollouts.iter().filter(|rollout| rollout.exists()) {
        let status = world.hub.summarize(rollout).status;
        let is_done = status.phase == Some(Phase::Succeeded) && status.waiting_on.is_none();
        let is_running = world.members.iter().all(|member| runs(world, member, world.payload(rollout.revision())));
        require(is_done && is_running, Fault::FixNotDelivered, || {
            let waiting = status.waiting_on.map(|waiting| format!("{}: {}", waiting.reason, waiting.message));
            format!("{} is {:?} and has not reached all members; waiting on {waiting:?}", rollout.name, status.phase)
        })?;
    }
    Ok(())
}

/// Checks that the newest build has reached a member, or waits for something other than a rollback.
pub fn check_fix_started(world: World<'_>) -> Verdict {
    let Some(main) = world.hub.find(MAIN).filter(|main| !main.is_deleted) else { return Ok(()) };
    let mut pods = world.members.iter().flat_map(|member| &member.cluster.pods);
    let is_busy = pods.any(|pod| pod.build == world.registry.newest() || pod.is_running_hook());
    require(
        is_busy || world.hub.summarize(main).status.phase != Some(Phase::RollingBack),
        Fault::FixKeptWaiting,
        || "the fix waits for a rollback that makes no progress".to_owned(),
    )
}

fn check_counts(world: World<'_>, rollout: &HubRollout, status: &ClusterScopeRolloutStatus) -> Verdict {
    let Some(revision) = &status.revision else { return Ok(()) };
    let mut payload = (**world.payload(revision)).clone();
    // An object that has moved on is no longer this rollout's to run.
    payload.extras.retain(|extra| world.payload(rollout.revision()).extras.contains(extra));
    let may_be_healthy = |member: &&Member| !member.is_online() || runs(world, member, &payload);
    let healthy = world.members.iter().filter(may_be_healthy).count();
    require(usize::try_from(status.counts.healthy).unwrap() <= healthy, Fault::HealthOverstated, || {
        format!("{} counts {} healthy members, and {healthy} run its revision", rollout.name, status.counts.healthy)
    })
}

/// Returns true if a member has all objects of a payload, and serves its build.
fn runs(world: World<'_>, member: &Member, payload: &Payload) -> bool {
    let serves = payload.app.as_ref().is_none_or(|app| {
        let is_current = |pod: &Pod| app.tag == "latest" || pod.build == world.registry.pull(&app.image());
        app_pods(member).any(|pod| pod.is_ready && is_current(pod))
            && (payload.is_image || member.cluster.has_endpoints(&crate::cluster::key("services", &app.service)))
    });
    serves && payload.keys().iter().all(|key| member.cluster.get(key).is_some())
}
