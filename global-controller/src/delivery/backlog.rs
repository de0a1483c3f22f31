//! Tracks which assignments a stream has yet to send, and in which order. No I/O.

use std::collections::VecDeque;

use crds::{Fence, Intent, RolloutAssignment, RolloutAssignmentSpec};

use super::{has_current_binding, is_blocked_by_policy, manifests};
use crate::cache::hub::HubCache;
use crate::cache::mirror::{Mirror, build_assignment};

/// Maximum number of assignments per write. Without manifests they fit in one TLS record.
const MAX_BATCH: usize = 16;

/// A reference to an assignment in the mirror. Copies would double the memory when a whole fleet reconnects.
struct Unsent {
    /// The member that the assignment is stored under, if its object is on the hub.
    on_behalf_of: Option<String>,
    rollout: String,
    fence: Fence,
}

impl Unsent {
    /// Returns the assignment, unless it was replaced. A newer assignment has its own entry.
    fn find<'a>(&self, mirror: &'a Mirror, member: &str) -> Option<&'a RolloutAssignmentSpec> {
        let stored = mirror.assignment(self.on_behalf_of.as_deref().unwrap_or(member), &self.rollout);
        stored.filter(|stored| stored.fence == self.fence)
    }
}

/// The unsent assignments of one stream.
#[derive(Default)]
pub(super) struct Backlog {
    /// The highest fence that has been queued.
    cursor: Fence,
    rollbacks: VecDeque<Unsent>,
    others: VecDeque<Unsent>,
    /// Assignments that the agent cannot take until its binding or version changes.
    withheld: Vec<Unsent>,
    /// Updates that a policy blocks.
    blocked: Vec<Unsent>,
}

impl Backlog {
    /// Queues the assignments that were written since the last call. The mirror must be consistent.
    ///
    /// Assignments before `epoch` predate a store restore or rewind. They may be obsolete and are skipped.
    pub fn refill(&mut self, mirror: &Mirror, member: &str, hub_member: &str, epoch: i64) {
        // Generations can restart in a new epoch.
        let after = self.cursor.max(Fence { epoch, generation: 0 });
        let own = mirror.assignments_since(member, after.generation).filter(|own| own.on_behalf_of.is_none());
        let on_hub = (member == hub_member).then(|| mirror.hub_assignments()).into_iter().flatten();
        for spec in own.chain(on_hub).filter(|spec| spec.fence > after) {
            self.cursor = self.cursor.max(spec.fence);
            let queue = if spec.intent == Intent::Rollback { &mut self.rollbacks } else { &mut self.others };
            let on_behalf_of = spec.on_behalf_of.as_ref().map(|delegation| delegation.member.clone());
            queue.push_back(Unsent { on_behalf_of, rollout: spec.rollout.name.clone(), fence: spec.fence });
        }
    }

    /// Queues the withheld assignments again.
    pub fn retry_withheld(&mut self) {
        self.others.extend(std::mem::take(&mut self.withheld));
        self.retry_blocked();
    }

    /// Queues the blocked updates again, and returns whether there are any.
    pub fn retry_blocked(&mut self) -> bool {
        let has_blocked = !self.blocked.is_empty();
        self.others.extend(std::mem::take(&mut self.blocked));
        has_blocked
    }

    /// Returns the next assignments to send. Rollbacks come first and alone, so they never wait for manifests.
    pub fn take_batch(&mut self, hub: &HubCache, mirror: &Mirror, member: &str) -> Vec<RolloutAssignment> {
        let mut batch = Vec::new();
        for queue in [&mut self.rollbacks, &mut self.others] {
            while batch.len() < MAX_BATCH
                && let Some(unsent) = queue.pop_front()
            {
                let Some(assignment) = unsent.find(mirror, member) else { continue };
                if !has_current_binding(mirror, member, assignment) {
                    self.withheld.push(unsent);
                } else if is_blocked_by_policy(hub, mirror, assignment) {
                    self.blocked.push(unsent);
                } else if manifests::is_supported_by_agent(mirror, member, assignment) {
                    batch.push(build_assignment(assignment).to_hub(member));
                } else {
                    tracing::warn!(
                        rollout = unsent.rollout,
                        member,
                        "assignment not sent: agent version does not support it"
                    );
                    self.withheld.push(unsent);
                }
            }
            if queue.is_empty() {
                queue.shrink_to_fit();
            }
            if !batch.is_empty() {
                break;
            }
        }
        batch
    }
}
