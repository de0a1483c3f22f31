//! A store that is lost or goes back, and what hub and members still know.

use crds::ActionKind;
use rollout_core::{Map, Recovery, RolloutState};

use super::World;

/// A store as a backup has it.
#[derive(Clone)]
pub struct Backup {
    state: RolloutState,
    assignments: Map<crds::RolloutAssignment>,
    reports: Map<crds::RolloutAssignmentStatus>,
    claims: rollout_core::Claims,
}

impl World {
    /// The sources of a recovery. Every store has them from its first epoch on, since it can't know that it is the first.
    pub fn recovery(&self) -> Recovery {
        Recovery {
            epoch: self.epoch,
            status: self.status.clone(),
            is_current: self.status.observed_generation == self.spec.generation,
            assignments: self.uploads.clone().into_iter().collect(),
        }
    }

    pub fn backup(&self) -> Backup {
        Backup {
            state: self.state.clone(),
            assignments: self.assignments.clone(),
            reports: self.reports.clone(),
            claims: self.claims.clone(),
        }
    }

    /// All replicas' folders are gone.
    pub fn lose_store(&mut self) {
        let uid = self.state.header.uid.clone();
        let mut claims = self.claims.clone();
        super::claims::retain(&mut claims.held, |claim| claim.uid != uid);
        let state = RolloutState::new(&self.state.header.name, &uid);
        self.restore(Backup { state, assignments: Map::new(), reports: Map::new(), claims });
    }

    /// Loses the store, has the members that are heard tell what they have, and comes to rest.
    pub fn lose_and_adopt(&mut self) -> Vec<String> {
        self.lose_store();
        self.upload_all();
        self.rest()
    }

    /// The store is as it was, and the members are asked what they have.
    pub fn restore(&mut self, backup: Backup) {
        let Backup { state, assignments, reports, claims } = backup;
        (self.state, self.assignments, self.reports, self.claims) = (state, assignments, reports, claims);
        self.epoch += 1;
        self.replays = super::replay::Replays::default();
        self.uploads.clear();
        for name in self.members.clone().keys() {
            let facts = self.members.get_mut(name).unwrap();
            facts.uploaded = false;
        }
        self.begin_term();
    }

    /// The member is heard, and tells what it was told.
    pub fn upload(&mut self, member: &str) {
        let assignment = self.agents.get(member).and_then(|agent| agent.assignment.clone());
        let Some(facts) = self.members.get_mut(member).filter(|facts| !facts.uploaded) else { return };
        facts.uploaded = true;
        if let Some(assignment) = assignment {
            self.uploads.insert(member.to_owned(), assignment);
        }
    }

    /// All members that are heard tell what they were told.
    pub fn upload_all(&mut self) {
        for member in self.member_names() {
            if self.members[&member].reachable == rollout_core::Reachability::Reachable {
                self.upload(&member);
            }
        }
    }

    /// A person decides about a run that holds.
    pub fn release(&mut self, action: ActionKind) -> Vec<String> {
        self.publish_outcomes();
        self.act(action);
        self.decide()
    }
}
