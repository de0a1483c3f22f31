//! Checks the five promises against the modeled clusters.
//!
//! The oracle takes only the verdicts from the hub: which revision is accepted, and which are quarantined. Everything else
//! that the hub says is a claim, which `status` verifies. This file records what users have asked for.

mod changes;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_agent::cluster::assignment::Assignment;
use crds::{ActionKind, Intent, Revision, RolloutAssignmentSpec};
use serde_json::Value;

pub use self::status::{check_converged, check_fix_started};
use crate::cluster::pods::Pod;
use crate::cluster::registry::{Build, Registry};
use crate::cluster::{Key, image_of};
use crate::hub::{Hub, MAIN};
use crate::member::Member;
use crate::payload::Payload;

/// The ways to break a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    // 1. What a rollback cannot recreate is not deleted before the verdict.
    DeletedBeforeVerdict,
    DeletedEverywhereAtOnce,
    NeverDeleted,
    HookInterrupted,
    HookNotStopped,
    // 2. No service disappears by accident.
    MovedObjectLost,
    RetiredUnasked,
    EndpointsLost,
    // 3. The status describes what the clusters run.
    RejectedBuildRuns,
    HealthOverstated,
    // 4. A rejected revision never returns unasked, and a deletion leaves the accepted one.
    RejectedRevisionReturned,
    UnacceptedRevisionLeft,
    WorkloadFrozen,
    // 5. A person's fix is neither undone nor kept waiting.
    UndoReverted,
    UndoWithoutAlert,
    FixKeptWaiting,
    FixNotDelivered,
    /// The product or the model has panicked.
    Panic,
}

#[derive(Clone, Debug)]
pub struct Violation {
    pub fault: Fault,
    pub message: String,
}

pub type Verdict<T = ()> = Result<T, Violation>;

fn require(holds: bool, fault: Fault, message: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(Violation { fault, message: message() }) }
}

#[derive(Clone, Copy)]
pub struct World<'a> {
    pub hub: &'a Hub,
    pub members: &'a [Member],
    pub registry: &'a Registry,
}

impl World<'_> {
    fn payload(&self, revision: &Revision) -> &Arc<Payload> {
        &self.hub.revisions[revision].0
    }
}

/// The assignment whose reconcile has made a change.
#[derive(Clone, Copy)]
pub struct Actor<'a> {
    pub rollout: &'static str,
    pub assignment: &'a RolloutAssignmentSpec,
}

#[derive(Clone, Default)]
pub struct Oracle {
    /// By rollout name, so that the record outlives the object.
    rollouts: BTreeMap<&'static str, RolloutRecord>,
    members: [MemberRecord; 2],
    /// When a deferred object was first deleted, for each revision that drops it.
    first_deletions: BTreeMap<(Key, Revision), i64>,
    /// Whether a member has ever been absent or restored, or a rollout deleted. Waves and inventories are then incomplete.
    is_disturbed: bool,
    /// Whether the accepted builds can no longer start.
    has_broken_builds: bool,
}

#[derive(Clone, Default)]
struct RolloutRecord {
    /// The revisions that were accepted and not rolled back, oldest first.
    accepted: Vec<Accepted>,
    /// The revision that the current object has accepted. A recreated rollout starts without one.
    current: Option<Revision>,
    quarantined: BTreeSet<Revision>,
    /// When a run was last stopped, by a user or by a failure.
    stopped_at: Option<i64>,
    /// When a user last aborted a run. Only that must stop a hook.
    aborted_at: Option<i64>,
    /// Whether a user has resumed the rollout since its latest verdict.
    is_confirmed: bool,
    /// Whether a spec has ever lacked the application.
    was_retired: bool,
}

#[derive(Clone)]
struct Accepted {
    revision: Revision,
    payload: Arc<Payload>,
    /// The builds that the verdict was about. A moving tag can stand for several.
    builds: BTreeSet<Build>,
}

#[derive(Clone, Default)]
struct MemberRecord {
    /// The objects that the member has had as part of an accepted revision.
    established: BTreeSet<Key>,
    /// The rollout that has created each object.
    creators: BTreeMap<Key, &'static str>,
    /// The revision whose build cannot start here, and the time of its update.
    failing: Option<(Revision, i64)>,
    /// The revisions that have failed here.
    failed: BTreeSet<Revision>,
    /// The build that a person has undone, until a user decides something else.
    undone: Option<Build>,
    was_undone: bool,
    /// The builds that were left here on purpose, or while the hub had no say.
    abandoned: BTreeSet<Build>,
    /// When the member was last restored from a backup.
    restored_at: Option<i64>,
    /// Whether the rollout was deleted without the member, so that its quarantine need not cover it.
    missed_deletion: bool,
    /// Whether a pod canary may have been left here in the same way.
    may_be_frozen: bool,
}

impl MemberRecord {
    fn abandon(&mut self, member: &Member) {
        self.abandoned.extend(app_pods(member).map(|pod| pod.build));
        self.may_be_frozen = true;
    }
}

fn app_pods(member: &Member) -> impl Iterator<Item = &Pod> {
    member.cluster.pods.iter().filter(|pod| pod.build != 0)
}

impl Oracle {
    pub fn accepted_payload(&self, rollout: &str) -> &Payload {
        &self.rollouts[rollout].accepted.last().unwrap().payload
    }

    pub fn is_first_revision(&self, world: World<'_>, rollout: &str) -> bool {
        let run = world.hub.find(rollout).and_then(|rollout| rollout.state.run());
        run.is_none_or(|run| run.revision == self.rollouts[rollout].accepted[0].revision)
    }

    pub fn record_verdicts(&mut self, world: World<'_>) {
        for rollout in world.hub.rollouts.iter().filter(|rollout| rollout.exists()) {
            let record = self.rollouts.entry(rollout.name).or_default();
            let revisions = &rollout.state.header.revisions;
            for revision in revisions.quarantined() {
                if record.quarantined.insert(revision.clone()) {
                    record.stopped_at = Some(world.hub.now);
                    if record.current.as_ref() == Some(revision) && record.accepted.len() > 1 {
                        record.accepted.pop();
                    }
                }
            }
            record.current = rollout.state.accepted_revision().cloned();
            let Some(revision) = rollout.state.accepted_revision() else { continue };
            if record.accepted.last().is_some_and(|last| last.revision == *revision) {
                continue;
            }
            let payload = Arc::clone(world.payload(revision));
            let mut builds = BTreeSet::new();
            match &payload.app {
                Some(app) if app.tag == "latest" => {
                    builds.extend(world.members.iter().flat_map(app_pods).map(|pod| pod.build));
                }
                app => builds.extend(app.iter().map(|app| world.registry.pull(&app.image()))),
            }
            for (member, seen) in world.members.iter().zip(&mut self.members) {
                let is_ready = app_pods(member).all(|pod| pod.is_ready);
                let existing = payload.keys().into_iter().filter(|key| member.cluster.get(key).is_some());
                seen.established.extend(existing.filter(|_| member.is_online() && member.is_planned() && is_ready));
            }
            record.accepted.push(Accepted { revision: revision.clone(), payload, builds });
            record.is_confirmed = false;
        }
    }

    pub fn record_edit(&mut self, rollout: &'static str, payload: &Payload) {
        self.rollouts.entry(rollout).or_default().was_retired |= payload.app.is_none();
        if rollout == MAIN {
            self.forget_undos();
        }
    }

    pub fn record_action(&mut self, rollout: &'static str, action: ActionKind, now: i64) {
        let record = self.rollouts.entry(rollout).or_default();
        if action == ActionKind::Abort {
            record.aborted_at = Some(now);
        }
        match action {
            ActionKind::Resume => record.is_confirmed = true,
            ActionKind::Retry => {
                record.quarantined.clear();
                for member in &mut self.members {
                    member.failed.clear();
                    member.failing = None;
                }
            }
            _ => record.stopped_at = Some(now),
        }
        if rollout == MAIN {
            self.forget_undos();
        }
    }

    pub fn record_deletion(&mut self, world: World<'_>, is_orphaned: bool) {
        self.rollouts.entry(MAIN).or_default().stopped_at = Some(world.hub.now);
        self.is_disturbed = true;
        self.forget_undos();
        for (index, member) in world.members.iter().enumerate() {
            self.members[index].missed_deletion |= !member.is_planned();
            self.record_release(world, index);
        }
        for (member, record) in world.members.iter().zip(&mut self.members).filter(|_| is_orphaned) {
            let assigned = member.agent.assignments.get(MAIN).map(|local| world.payload(&local.object.spec.revision));
            record
                .abandoned
                .extend(assigned.and_then(|payload| Some(world.registry.pull(&payload.app.as_ref()?.image()))));
            record.abandon(member);
        }
    }

    /// Records that the rollout lets go of a member. The hub cannot know yet what one runs that was restored just now.
    pub fn record_release(&mut self, world: World<'_>, index: usize) {
        if self.members[index].restored_at == Some(world.hub.now) {
            self.members[index].abandon(&world.members[index]);
        }
    }

    /// Records that a member is gone at once, because it has only accepted builds. No later rollback reaches it.
    pub fn record_removal(&mut self, world: World<'_>, index: usize) {
        let accepted = self.rollouts[MAIN].accepted.iter().flat_map(|one| &one.builds);
        let running = accepted.filter(|build| app_pods(&world.members[index]).any(|pod| pod.build == **build));
        self.members[index].abandoned.extend(running);
    }

    /// Records that a member is unreachable, or no longer the hub's to manage.
    pub fn record_absence(&mut self, member: usize, is_managed: bool) {
        self.is_disturbed = true;
        self.members[member].undone.take_if(|_| !is_managed);
    }

    pub fn record_restore(&mut self, world: World<'_>, index: usize) {
        self.is_disturbed = true;
        let member = &world.members[index];
        let record = &mut self.members[index];
        record.established.clear();
        record.failing = None;
        record.undone = None;
        record.restored_at = Some(world.hub.now);
        let main = world.hub.find(MAIN).filter(|rollout| !rollout.is_deleted);
        let is_assigned = main.is_some_and(|rollout| rollout.assignments.get(member.name).is_some());
        if !is_assigned || !member.is_planned() {
            record.abandon(member);
        }
    }

    /// Returns false unless `template` undoes the member's update. Any other template is drift, which the agent repairs.
    pub fn record_undo(&mut self, world: World<'_>, index: usize, template: &Value) -> bool {
        let member = &world.members[index];
        let Some(local) = member.agent.assignments.get(MAIN) else { return false };
        let spec = &local.object.spec;
        let Some(app) = world.payload(&spec.revision).app.as_ref().filter(|_| spec.intent == Intent::Apply) else {
            return false;
        };
        let current = world.registry.pull(&app.image());
        let previous = world.registry.pull(image_of(template));
        let mut earlier =
            self.rollouts[MAIN].accepted.iter().rev().skip_while(|accepted| accepted.revision == spec.revision);
        let is_undo = previous != current
            && app_pods(member).any(|pod| pod.build == current)
            && earlier.next().is_some_and(|accepted| accepted.builds.contains(&previous));
        if is_undo {
            // A revision that waits for its hook has yet to change the pods, and replaces whatever it finds.
            let is_managed = member.is_planned()
                && Assignment::from_object(&local.object).applied_hash().is_some()
                && world
                    .hub
                    .find(MAIN)
                    .is_some_and(|rollout| !rollout.is_deleted && *rollout.revision() == spec.revision);
            self.members[index].undone = is_managed.then_some(current);
            self.members[index].was_undone = true;
            self.members[index].failing = None;
        }
        is_undo
    }

    pub fn record_broken_builds(&mut self) {
        self.has_broken_builds = true;
    }

    fn forget_undos(&mut self) {
        self.members.iter_mut().for_each(|member| member.undone = None);
    }
}
