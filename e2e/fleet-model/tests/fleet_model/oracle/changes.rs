//! Judges each change in a cluster when it happens.

use crds::Intent;

use super::{Actor, Fault, Oracle, Verdict, World, require};
use crate::cluster::pods::Pod;
use crate::cluster::{Change, Key};
use crate::hub::MAIN;
use crate::payload::{DEADLINE, PAUSE};

/// Returns true for an object with data or an allocated address.
pub(super) fn is_irreplaceable(key: &str) -> bool {
    ["services/", "bucketclaims/", "persistentvolumeclaims/"].iter().any(|plural| key.starts_with(plural))
}

fn is_workload(key: &str) -> bool {
    key.starts_with("deployments/")
}

impl Oracle {
    pub fn check_change(
        &mut self,
        world: World<'_>,
        member: usize,
        actor: Option<Actor<'_>>,
        change: &Change,
    ) -> Verdict {
        match (change, actor) {
            (Change::Created(key), Some(actor)) => {
                self.members[member].creators.insert(key.clone(), actor.rollout);
            }
            (Change::Deleted(key), Some(actor)) if !key.starts_with("jobs/") => {
                self.check_handover(world, member, actor, key)?;
                if key.starts_with("deployments/shop/web") {
                    self.end_update(world, member);
                }
                if self.members[member].established.remove(key) {
                    return self.check_deletion(world, member, actor, key);
                }
            }
            (Change::ImageSet(image), Some(actor)) => return self.check_image(world, member, actor, image),
            (Change::PodDeleted(pod), _) => return self.check_pod_deletion(world, member, pod),
            (Change::PodStarted(pod), _) if pod.is_hook() => return check_hook_start(world, member, pod),
            (Change::EndpointsLost(key), _) => return self.check_endpoints(world, member, key),
            _ => {}
        }
        Ok(())
    }

    /// Checks that a rollout deletes no object that is another rollout's, or is about to be.
    fn check_handover(&self, world: World<'_>, index: usize, actor: Actor<'_>, key: &Key) -> Verdict {
        let member = &world.members[index];
        let others = world.hub.rollouts.iter().filter(|other| other.name != actor.rollout && !other.is_deleted);
        let is_wanted = others.into_iter().any(|other| world.payload(other.revision()).keys().contains(key));
        let is_known = member.is_online() && member.is_planned() && self.members[index].established.contains(key);
        require(!(is_wanted && is_known), Fault::MovedObjectLost, || {
            format!("{} deleted {key} on {}, which another rollout's spec contains", actor.rollout, member.name)
        })?;
        // A user may drop an object again that has only just moved here.
        let own_spec = world.hub.find(actor.rollout).map(|own| world.payload(own.revision()).keys());
        let is_dropped = actor.assignment.intent == Intent::Apply && own_spec.is_some_and(|keys| !keys.contains(key));
        let was_accepted = self.rollouts[actor.rollout].accepted.iter().any(|one| one.payload.keys().contains(key));
        require(
            is_dropped || was_accepted || self.members[index].creators.get(key) == Some(&actor.rollout),
            Fault::MovedObjectLost,
            || format!("{} deleted {key} on {}, which it has neither created nor released", actor.rollout, member.name),
        )
    }

    /// Checks the deletion of an object that was part of an accepted revision.
    fn check_deletion(&mut self, world: World<'_>, index: usize, actor: Actor<'_>, key: &Key) -> Verdict {
        let name = world.members[index].name;
        let record = &self.rollouts[actor.rollout];
        let accepted = self.accepted_payload(actor.rollout).keys();
        let is_update = actor.assignment.intent == Intent::Apply;
        if is_workload(key) && accepted.contains(key) {
            let next = world.payload(&actor.assignment.revision).keys();
            let keeps_a_workload = next.intersection(&accepted).any(|key| is_workload(key));
            require(is_update && (keeps_a_workload || record.is_confirmed), Fault::RetiredUnasked, || {
                format!("{key} of the accepted revision was deleted on {name}, and no user has confirmed that")
            })?;
        }
        if !is_irreplaceable(key) {
            return Ok(());
        }
        let is_released = !accepted.contains(key) && !key.starts_with("persistentvolumeclaims/");
        require(is_released, Fault::DeletedBeforeVerdict, || {
            format!("{key} of the accepted revision was deleted on {name}")
        })?;
        let first = self.first_deletions.insert((key.clone(), actor.assignment.revision.clone()), world.hub.now);
        let is_spaced = first.is_none_or(|at| at + PAUSE <= world.hub.now);
        require(is_spaced || !is_update || self.is_disturbed, Fault::DeletedEverywhereAtOnce, || {
            format!("{key} was deleted on {name} without a pause after the first member")
        })
    }

    /// Records that a build which cannot start is being replaced. It has failed if it has had its deadline.
    fn end_update(&mut self, world: World<'_>, index: usize) {
        let record = &mut self.members[index];
        if let Some((failed, since)) = record.failing.take()
            && since + DEADLINE <= world.hub.now
            && world.members[index].is_online()
        {
            record.failed.insert(failed);
        }
    }

    fn check_image(&mut self, world: World<'_>, index: usize, actor: Actor<'_>, image: &str) -> Verdict {
        let build = world.registry.pull(image);
        if build == 0 {
            return Ok(());
        }
        let member = &world.members[index];
        let revision = &actor.assignment.revision;
        require(self.members[index].undone != Some(build), Fault::UndoReverted, || {
            format!("the agent of {} set {image} again after a person had undone it", member.name)
        })?;
        self.end_update(world, index);
        let record = &mut self.members[index];
        let is_update = actor.assignment.intent == Intent::Apply
            && world.payload(revision).app.as_ref().is_some_and(|app| app.image() == image);
        if !is_update {
            return Ok(());
        }
        record.failing = (!world.registry.starts_on(build, index)).then(|| (revision.clone(), world.hub.now));
        let is_rejected = record.failed.contains(revision)
            || (!record.missed_deletion
                && self.rollouts.get(MAIN).is_some_and(|main| main.quarantined.contains(revision)));
        require(!is_rejected || !member.is_online(), Fault::RejectedRevisionReturned, || {
            format!("{} got the rejected revision with {image} again, without a retry", member.name)
        })
    }

    fn check_pod_deletion(&self, world: World<'_>, index: usize, pod: &Pod) -> Verdict {
        let member = &world.members[index];
        if pod.is_running_hook() {
            let is_stopped = self.rollouts[MAIN].stopped_at >= Some(pod.started_at) || !member.is_planned();
            return require(is_stopped || pod.started_at + DEADLINE <= world.hub.now, Fault::HookInterrupted, || {
                format!("the running hook pod {} was deleted on {} before its deadline", pod.name, member.name)
            });
        }
        // No revision changes the other Deployments.
        let is_restart = !pod.is_hook() && pod.build == 0 && member.cluster.get(&pod.workload).is_some();
        require(!is_restart, Fault::MovedObjectLost, || format!("{} was restarted on {}", pod.workload, member.name))
    }

    fn check_endpoints(&self, world: World<'_>, index: usize, service: &Key) -> Verdict {
        let is_needed = world.hub.rollouts.iter().any(|rollout| {
            world.payload(rollout.revision()).keys().contains(service)
                && self.accepted_payload(rollout.name).keys().contains(service)
        });
        // `kubectl rollout undo` restores the pods' labels without the selector.
        let is_intended = self.rollouts[MAIN].was_retired || self.members[index].was_undone;
        require(!is_needed || is_intended, Fault::EndpointsLost, || {
            format!("{service} lost its last endpoint on {}", world.members[index].name)
        })
    }
}

fn check_hook_start(world: World<'_>, index: usize, pod: &Pod) -> Verdict {
    let member = &world.members[index];
    let mut others = member.cluster.pods.iter().filter(|other| other.is_running_hook() && other.name != pod.name);
    require(others.all(|other| other.started_at + DEADLINE <= world.hub.now), Fault::HookInterrupted, || {
        format!("the hook pod {} started on {} beside one that still runs", pod.name, member.name)
    })
}
