//! Simulates the loss or rewind of the store, and recovery from the hub and the members.

use crds::ActionKind;
use rollout_core::{Map, MemberMap, Recovery, RolloutState};

use super::Simulation;

/// The contents of a store backup.
#[derive(Clone)]
pub struct Backup {
    state: RolloutState,
    assignments: MemberMap<crds::RolloutAssignment>,
    reports: MemberMap<crds::RolloutAssignmentStatus>,
    claims: rollout_core::Claims,
}

impl Simulation {
    /// Returns the recovery inputs. They are present from the first epoch on, because a store cannot know that it is
    /// the first.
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

    /// Simulates the loss of all replicas' data directories.
    pub fn lose_store(&mut self) {
        let uid = self.state.header.uid.clone();
        let mut claims = self.claims.clone();
        super::claims::retain(&mut claims.held, |claim| claim.uid != uid);
        let state = RolloutState::new(&self.state.header.name, &uid);
        self.restore(Backup { state, assignments: MemberMap::new(), reports: Map::new(), claims });
    }

    /// Loses the store, uploads the assignments of all reachable members and settles.
    pub fn lose_and_adopt(&mut self) -> Vec<String> {
        self.lose_store();
        self.upload_all();
        self.settle()
    }

    /// Restores the store from a backup. The members must then upload their assignments.
    pub fn restore(&mut self, backup: Backup) {
        let Backup { state, assignments, reports, claims } = backup;
        (self.state, self.assignments, self.reports, self.claims) = (state, assignments, reports, claims);
        self.epoch += 1;
        self.last_decision = None;
        self.uploads.clear();
        for name in self.members.clone().keys() {
            let facts = self.members.get_mut(name).unwrap();
            facts.uploaded = false;
        }
        self.start_term();
    }

    /// Uploads the member's current assignment.
    pub fn upload(&mut self, member: &str) {
        let assignment = self.agents.get(member).and_then(|agent| agent.assignment.clone());
        let Some(facts) = self.members.get_mut(member).filter(|facts| !facts.uploaded) else { return };
        facts.uploaded = true;
        if let Some(assignment) = assignment {
            self.uploads.insert(member.into(), assignment);
        }
    }

    /// Uploads the assignments of all reachable members.
    pub fn upload_all(&mut self) {
        for member in self.member_names() {
            if self.members[member.as_str()].reachable == rollout_core::Reachability::Reachable {
                self.upload(&member);
            }
        }
    }

    /// Submits a user action for a run that is on hold, and decides.
    pub fn resolve_hold(&mut self, action: ActionKind) -> Vec<String> {
        self.publish_outcomes();
        self.submit_action(action);
        self.decide()
    }
}
