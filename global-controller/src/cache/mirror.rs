//! The store mirror: a parsed, indexed in-memory copy of the store, updated from a watch.
//!
//! "Revision" here usually means the store's write counter, not a payload revision. After store loss or a rewind,
//! members upload the assignments that they hold, so that the leader can recover their runs.

mod bindings;
mod claims;
mod follow;
mod interner;
pub(crate) mod shared;
mod table;
mod unreadable;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use crds::{AgentInfo, Report, Revision, RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus};
use rollout_core::{
    Evidence, Fact, FactKey, Map, MemberMap, RetainedRejections, RetainedStates, RolloutState, RunHistoryEntry,
    RunNumber, Timestamp,
};
use serde::de::DeserializeOwned;
use store::KeyChange;

pub(crate) use bindings::Bindings;
pub(crate) use claims::ClaimIndex;
pub(crate) use follow::{catch_up, follow};
use interner::RecordInterner;
pub(crate) use shared::SharedMirror;
use table::{MemberTable, Row, remove_nested};
use unreadable::{Change, UnreadableRecords};

use crate::cache::bus::Notification;
use crate::common::keys::{self, Key};
use crate::common::records::format::{self, NewerFormat};
use crate::common::records::{
    AheadRecord, EnrollmentRecord, HeaderRecord, HubRecord, HubRestore, OutboxRecord, PlanRecord, ReachabilityRecord,
    RecoveryRecord, RewindEvidence,
};

/// The stored records of a rollout.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredRollout {
    /// The state that decisions are based on.
    pub state: RolloutState,
    /// The store revision of the header record. The next decision is only written if the header is still at this
    /// revision.
    pub header_revision: u64,
    /// The store revision of the plan record, which changes rarely and is deleted with the header.
    pub plan_revision: Option<u64>,
}

impl StoredRollout {
    /// Returns the generation at which the accepted revision first ran, or 0 if it is unknown.
    pub fn accepted_generation(&self) -> i64 {
        self.state.accepted_revision().map_or(0, |revision| self.state.generation_of(revision))
    }

    fn read_by_dependents(&self) -> impl PartialEq + use<> {
        (
            self.state.accepted_revision().cloned(),
            self.state.header.revisions.quarantined().cloned().collect::<Vec<_>>(),
            self.accepted_generation(),
            self.state.passed_stages(),
        )
    }

    /// Changes the state, and returns notifications for the rollout and, if they are affected, for its dependents.
    fn update(&mut self, uid: &str, change: impl FnOnce(&mut RolloutState)) -> Vec<Notification> {
        let before = self.read_by_dependents();
        change(&mut self.state);
        let mut notifications = rollout_changed(uid);
        if self.read_by_dependents() != before {
            notifications.push(Notification::Dependency { name: self.state.header.name.to_string() });
        }
        notifications
    }
}

/// The stored records of a member.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StoredMember {
    pub info: Option<AgentInfo>,
    pub reachability: Option<ReachabilityRecord>,
    /// The epoch in which the member finished uploading its assignments.
    pub uploaded_epoch: Option<i64>,
    /// The error that blocks the member's agent.
    pub problem: Option<crds::AgentProblem>,
}

/// The in-memory copy of the store.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Mirror {
    /// The mirror contains all changes up to and including this revision.
    pub revision: u64,
    /// The revision from which the mirror is a consistent snapshot. The initial load reads later pages at later
    /// revisions.
    pub consistent_from: u64,
    /// The format of the records, once a leader has set it.
    format: Option<u32>,
    /// The store's epoch, once a leader has set it.
    pub epoch: Option<i64>,
    /// The current or most recent recovery.
    pub recovery: Option<RecoveryRecord>,
    /// Evidence of a store rewind that the leader has not handled yet.
    pub rewind_evidence: Option<RewindEvidence>,
    /// The record that tracks hub restores.
    pub hub_record: HubRecord,
    /// The store revision of the hub record, or `None` if it does not exist.
    pub hub_record_revision: Option<u64>,
    /// The clusters that the members are bound to.
    pub bindings: Bindings,
    /// Assignments uploaded by members, by rollout UID and member.
    uploads: BTreeMap<String, MemberMap<RolloutAssignment>>,
    /// Rollouts by UID.
    rollouts: BTreeMap<String, StoredRollout>,
    /// The plans of the rollouts whose header is unreadable, by UID. A plan applies only to a state with its latest run.
    deferred_plans: BTreeMap<String, PlanRecord>,
    /// The records that cannot be decoded. All other fields lack them.
    pub unreadable: UnreadableRecords,
    assignments: MemberTable<RolloutAssignmentSpec>,
    /// Assignments for objects on the hub, as (member, rollout name).
    hub_assignments: BTreeSet<(String, String)>,
    reports: MemberTable<RolloutAssignmentStatus>,
    interner: RecordInterner,
    members: HashMap<String, StoredMember>,
    /// Members that hold assignments that the store never issued.
    members_ahead: BTreeMap<String, AheadRecord>,
    /// The latest enrollment of each enrolled member.
    enrollments: BTreeMap<String, EnrollmentRecord>,
    claims: ClaimIndex,
    /// The keys of the stored artifacts. Their values are read on demand.
    artifact_keys: BTreeSet<String>,
    /// The previous states that deleted rollouts left.
    pub retained: RetainedStates,
    /// What deleted rollouts have rejected.
    pub rejections: RetainedRejections,
    /// What the gates have measured, by rollout UID.
    evidence: BTreeMap<String, Evidence>,
    /// The undelivered messages for webhooks and Slack, by store key.
    pub outbox: Map<OutboxRecord>,
}

impl Mirror {
    /// Returns true if the mirror is a consistent snapshot of one store revision.
    pub fn is_consistent(&self) -> bool {
        self.revision >= self.consistent_from
    }

    /// Checks that this release can read the records.
    pub fn check_format(&self) -> Result<(), NewerFormat> {
        self.format.map_or(Ok(()), format::check)
    }

    /// Returns the number of unreadable records. Those of a newer format are not damaged, so they are not counted.
    pub fn count_unreadable(&self) -> Result<usize, NewerFormat> {
        self.check_format().map(|()| self.unreadable.count())
    }

    /// Returns whether the store was rewound, or an unreadable record leaves open which assignments are current.
    pub fn needs_new_epoch(&self) -> bool {
        self.rewind_evidence.is_some()
            || [keys::EPOCH, keys::RECOVERY, keys::REWIND].iter().any(|key| self.unreadable.get(key).is_some())
    }

    /// Frees the assignments and reports, so that a reload does not need memory for two copies. The mirror is
    /// inconsistent until it is replaced.
    fn release_for_reload(&mut self) {
        (self.assignments, self.reports) = Default::default();
        self.consistent_from = self.revision + 1;
    }

    /// Returns the records of a rollout, unless its runs are unreadable.
    pub fn rollout(&self, uid: &str) -> Option<&StoredRollout> {
        self.partial_rollout(uid).filter(|_| !self.unreadable.hides_runs(uid))
    }

    /// Returns what could be read of a rollout, which is no basis for a decision.
    pub fn partial_rollout(&self, uid: &str) -> Option<&StoredRollout> {
        self.rollouts.get(uid)
    }

    /// Returns the number of a rollout's latest run, or `None` if it has no records.
    pub fn runs_started(&self, uid: &str) -> Option<RunNumber> {
        self.rollout(uid).map(|stored| stored.state.header.runs_started)
    }

    /// Returns the UIDs of all stored rollouts.
    pub fn rollout_uids(&self) -> impl Iterator<Item = &String> {
        self.rollouts.keys()
    }

    /// Returns the assignments of a rollout, by member.
    pub fn assignments_by_rollout(&self, uid: &str) -> MemberMap<RolloutAssignmentSpec> {
        self.assignments.of_rollout(uid)
    }

    /// Returns the reports for a rollout, by member.
    pub fn reports_by_rollout(&self, uid: &str) -> MemberMap<RolloutAssignmentStatus> {
        self.reports.of_rollout(uid)
    }

    /// Returns the uploaded assignments of a rollout that are not processed yet, by member.
    pub fn uploads(&self, uid: &str) -> MemberMap<RolloutAssignment> {
        self.uploads.get(uid).cloned().unwrap_or_default()
    }

    /// Returns true if the store knows the member's earlier assignments. This is only false after store loss or a
    /// rewind, until the member has uploaded them.
    pub fn has_uploaded(&self, member: &str) -> bool {
        let uploaded = self.members.get(member).and_then(|member| member.uploaded_epoch);
        self.recovery.is_none_or(|recovery| uploaded == Some(recovery.epoch))
    }

    /// Returns the members that, during `epoch`, reported assignments that the store never issued.
    pub fn members_ahead(&self, epoch: i64) -> impl Iterator<Item = (&String, &AheadRecord)> {
        self.members_ahead.iter().filter(move |(_, ahead)| ahead.store_epoch == epoch)
    }

    /// Returns true if the member holds an assignment that the store never issued, so its actual assignments are
    /// unknown.
    pub fn is_ahead(&self, member: &str) -> bool {
        self.members_ahead.get(member).is_some_and(|ahead| self.epoch == Some(ahead.store_epoch))
    }

    /// Returns the latest enrollment of a member, or `None` if its certificate is issued externally.
    pub fn enrollment(&self, member: &str) -> Option<&EnrollmentRecord> {
        self.enrollments.get(member)
    }

    /// Returns the names of all members that have an enrollment record, including deleted ones.
    pub fn enrolled_members(&self) -> impl Iterator<Item = &String> {
        self.enrollments.keys()
    }

    /// Returns a member's assignments, by rollout name.
    pub fn assignments_of(&self, member: &str) -> impl Iterator<Item = (&String, &RolloutAssignmentSpec)> {
        self.assignments.of_member(member).iter().map(|row| (&row.rollout.name, row.value()))
    }

    /// Returns a member's assignments whose fence generation is higher than `generation`.
    pub fn assignments_since(&self, member: &str, generation: i64) -> impl Iterator<Item = &RolloutAssignmentSpec> {
        let after = u64::try_from(generation).unwrap_or(0);
        self.assignments.of_member(member).iter().filter(move |row| row.revision > after).map(Row::value)
    }

    /// Returns the assignments for objects on the hub.
    pub fn hub_assignments(&self) -> impl Iterator<Item = &RolloutAssignmentSpec> {
        self.hub_assignments.iter().filter_map(|(member, rollout)| self.assignment(member, rollout))
    }

    /// Returns true if the assignment is for an object on the hub.
    pub fn is_on_hub(&self, member: &str, rollout: &str) -> bool {
        !self.hub_assignments.is_empty()
            && self.assignment(member, rollout).is_some_and(|assignment| assignment.on_behalf_of.is_some())
    }

    /// Returns one assignment.
    pub fn assignment(&self, member: &str, rollout: &str) -> Option<&RolloutAssignmentSpec> {
        self.assignments.get(member, rollout).map(Row::value)
    }

    /// Returns the key of every assignment, as (member, rollout name).
    pub fn all_assignments(&self) -> impl Iterator<Item = (&String, &String)> {
        self.assignments.keys()
    }

    /// Returns one report.
    pub fn report(&self, member: &str, rollout: &str) -> Option<&Row<RolloutAssignmentStatus>> {
        self.reports.get(member, rollout)
    }

    /// Returns the stored records of a member.
    pub fn member(&self, name: &str) -> Option<&StoredMember> {
        self.members.get(name)
    }

    /// Returns the names of all members that have stored records, in any order.
    pub fn member_names(&self) -> impl Iterator<Item = &String> {
        self.members.keys()
    }

    /// Returns the claims, which determine which rollout may change an object.
    pub fn claims(&self) -> &ClaimIndex {
        &self.claims
    }

    /// Returns the keys of a rollout's stored artifacts.
    pub fn artifact_keys(&self, uid: &str) -> Vec<String> {
        let prefix = keys::artifacts_of(uid);
        self.artifact_keys.range(prefix.clone()..).take_while(|key| key.starts_with(&prefix)).cloned().collect()
    }

    /// Returns what the gates of a rollout have measured.
    pub fn evidence(&self, uid: &str) -> Evidence {
        self.evidence.get(uid).cloned().unwrap_or_default()
    }

    /// Returns the UIDs of the rollouts that the alerts in Alertmanager can affect.
    pub fn rollouts_watching_alerts(&self) -> impl Iterator<Item = &String> {
        self.rollouts.iter().filter(|(_, stored)| stored.state.watches_alerts()).map(|(uid, _)| uid)
    }

    /// Applies a change to one key and returns the notifications to send.
    pub fn apply(&mut self, KeyChange { key, value }: &KeyChange, revision: u64) -> Vec<Notification> {
        let mut change = Change { key, value: value.as_deref(), revision, error: None };
        let mut notifications = self.apply_record(&mut change);
        notifications.extend(self.unreadable.update(change));
        notifications
    }

    fn apply_record(&mut self, change: &mut Change<'_>) -> Vec<Notification> {
        let Change { key, value, revision, .. } = *change;
        match Key::parse(key) {
            Some(Key::Format) => set_global(&mut self.format, change),
            Some(Key::Epoch) => set_global(&mut self.epoch, change),
            Some(Key::Recovery) => set_global(&mut self.recovery, change),
            Some(Key::Rewind) => set_global(&mut self.rewind_evidence, change),
            Some(Key::Hub) => self.apply_hub_record(change),
            Some(Key::Header { uid }) => self.apply_header(uid, change),
            Some(Key::Plan { uid }) => self.apply_plan(uid, change),
            Some(Key::History { uid }) => self.apply_history(uid, change.decode().unwrap_or_default()),
            Some(Key::Payload { uid, revision }) => self.apply_payload(uid, revision, change.decode()),
            Some(Key::ArtifactChunk) => self.apply_artifact_chunk(key, value),
            Some(Key::Member { uid, member }) => {
                let mut record = change.decode();
                if let Some(stored) = self.rollouts.get_mut(uid) {
                    if let Some(record) = &mut record {
                        self.interner.intern_record(record);
                    }
                    set_shared(&mut stored.state.members, member, record);
                }
                rollout_changed(uid)
            }
            Some(Key::Assignment { member, rollout }) => {
                self.apply_assignment(member, rollout, change.decode(), revision)
            }
            Some(Key::Report { member, rollout }) => self.apply_report(member, rollout, change.decode(), revision),
            Some(Key::Info { member }) => self.apply_info(member, change.decode()),
            Some(Key::Reachability { member }) => {
                self.apply_member(member, |stored| stored.reachability = change.decode())
            }
            Some(Key::UploadComplete { member }) => {
                self.apply_member(member, |stored| stored.uploaded_epoch = change.decode())
            }
            Some(Key::Problem { member }) => self.apply_member(member, |stored| stored.problem = change.decode()),
            Some(Key::Ahead { member }) => {
                set_or_remove(&mut self.members_ahead, member, change.decode());
                // One more member that is ahead may confirm a store rewind.
                vec![Notification::Everything]
            }
            Some(Key::Binding { member }) => self.bindings.set_record(member, change.decode()),
            Some(Key::ObservedCluster { member }) => self.bindings.set_observed_cluster(member, change.decode()),
            Some(Key::Enrollment { member }) => {
                set_or_remove(&mut self.enrollments, member, change.decode());
                // Closes streams that use an older certificate.
                vec![Notification::Member { name: member.to_owned() }]
            }
            Some(Key::UploadedAssignment { member, rollout }) => self.apply_upload(member, rollout, change.decode()),
            Some(Key::ClaimsVersion) => {
                self.claims.version = value.map(|_| revision);
                Vec::new()
            }
            Some(Key::Claims { uid }) => {
                let targets = self.claims.set(uid, change.decode().as_ref());
                targets.into_iter().map(|target| Notification::Claims { target }).collect()
            }
            Some(Key::Retained { uid, member }) => {
                self.retained.set(
                    uid,
                    &member.into(),
                    change.decode().map(|state| self.interner.intern_retained(state)),
                );
                // The release of the claims follows, and notifies the rollouts that may inherit the state.
                Vec::new()
            }
            Some(Key::Rejections { uid }) => {
                self.rejections.set(uid, change.decode());
                Vec::new()
            }
            Some(Key::Fact { uid, key }) => self.apply_fact(uid, &key, change.decode_fact(&key)),
            Some(Key::Outbox) => {
                set_shared(&mut self.outbox, key, change.decode());
                vec![Notification::Outbox]
            }
            // Decisions are read from the store on demand. Keys from a newer release are ignored.
            Some(Key::Decision { .. } | Key::Journal | Key::ObsoleteAlert) | None => Vec::new(),
        }
    }

    fn apply_payload(&mut self, uid: &str, revision: &str, payload: Option<crds::Payload>) -> Vec<Notification> {
        if let Some(stored) = self.rollouts.get_mut(uid) {
            let payloads = &mut stored.state.history.payloads;
            let revision = Revision(revision.into());
            match payload {
                Some(payload) => drop(payloads.insert(revision, payload)),
                None => drop(payloads.remove(&revision)),
            }
        }
        rollout_changed(uid)
    }

    fn apply_artifact_chunk(&mut self, key: &str, value: Option<&[u8]>) -> Vec<Notification> {
        self.artifact_keys.remove(key);
        self.artifact_keys.extend(value.map(|_| key.to_owned()));
        Vec::new()
    }

    fn apply_hub_record(&mut self, change: &mut Change<'_>) -> Vec<Notification> {
        self.hub_record_revision = change.value.map(|_| change.revision);
        let mut record: HubRecord = change.decode().unwrap_or_default();
        // The record may have held all rollouts. Accepting the hub replaces it.
        if change.error.is_some() {
            let evidence = format!("record {} is unreadable, so a restore cannot be ruled out", change.key);
            record.restored = Some(HubRestore { since: Timestamp::EPOCH, evidence });
        }
        let old = std::mem::replace(&mut self.hub_record, record);
        // The marker advances with every new rollout, and is no input of a decision.
        let is_same = (old.accepted, &old.restored) == (self.hub_record.accepted, &self.hub_record.restored);
        if is_same { Vec::new() } else { vec![Notification::Everything] }
    }

    fn apply_fact(&mut self, uid: &str, key: &FactKey, fact: Option<Fact>) -> Vec<Notification> {
        let evidence = self.evidence.entry(uid.to_owned()).or_default();
        match fact {
            Some(fact) => evidence.insert(fact),
            None => drop(evidence.remove(key)),
        }
        if evidence.is_empty() {
            self.evidence.remove(uid);
        }
        rollout_changed(uid)
    }

    /// Applies an agent's cluster info. A change in node counts or the certificate does not affect any rollout.
    fn apply_info(&mut self, member: &str, info: Option<AgentInfo>) -> Vec<Notification> {
        let without_nodes =
            |info: &AgentInfo| AgentInfo { nodes: 0, ready_nodes: 0, certificate: None, ..info.clone() };
        let before = self.members.get(member).and_then(|member| member.info.as_ref()).map(without_nodes);
        let is_same = before.is_some() && before == info.as_ref().map(without_nodes);
        let notifications = self.apply_member(member, |stored| stored.info = info);
        if is_same { vec![Notification::Workloads { member: member.to_owned() }] } else { notifications }
    }

    /// Applies a header. It comes first in key order and in every transaction, so the rollout exists when its other
    /// records arrive.
    fn apply_header(&mut self, uid: &str, change: &mut Change<'_>) -> Vec<Notification> {
        if change.value.is_none() {
            self.rollouts.remove(uid);
            self.deferred_plans.remove(uid);
            return rollout_changed(uid);
        }
        let stored = self.rollouts.entry(uid.to_owned()).or_insert_with(|| StoredRollout {
            state: RolloutState::new(&"".into(), uid),
            header_revision: change.revision,
            plan_revision: None,
        });
        stored.header_revision = change.revision;
        let Some(record) = change.decode::<HeaderRecord>() else { return Vec::new() };
        let plan = self.deferred_plans.remove(uid);
        stored.update(uid, |state| {
            record.write_to(state);
            if let Some(plan) = plan {
                plan.write_to(state);
            }
        })
    }

    fn apply_plan(&mut self, uid: &str, change: &mut Change<'_>) -> Vec<Notification> {
        let plan: PlanRecord = change.decode().unwrap_or_default();
        let Some(stored) = self.rollouts.get_mut(uid) else { return rollout_changed(uid) };
        stored.plan_revision = change.value.map(|_| change.revision);
        if self.unreadable.get(&keys::header(uid)).is_some() {
            self.deferred_plans.insert(uid.to_owned(), plan);
            return Vec::new();
        }
        stored.update(uid, |state| plan.write_to(state))
    }

    fn apply_history(&mut self, uid: &str, runs: Vec<RunHistoryEntry>) -> Vec<Notification> {
        let Some(stored) = self.rollouts.get_mut(uid) else { return rollout_changed(uid) };
        stored.update(uid, |state| state.history.runs = runs)
    }

    fn apply_assignment(
        &mut self,
        member: &str,
        name: &str,
        spec: Option<RolloutAssignmentSpec>,
        revision: u64,
    ) -> Vec<Notification> {
        let key = (member.to_owned(), name.to_owned());
        self.hub_assignments.remove(&key);
        let row = spec.map(|mut spec| {
            spec.fence.generation = i64::try_from(revision).unwrap_or(i64::MAX);
            self.interner.intern_assignment(&mut spec);
            self.hub_assignments.extend(spec.on_behalf_of.is_some().then(|| key.clone()));
            (spec.rollout.clone(), spec)
        });
        let rollouts =
            self.assignments.set(member, name, row, revision).into_iter().map(|uid| Notification::Rollout { uid });
        rollouts.chain([Notification::Assignment { member: key.0, rollout: key.1 }]).collect()
    }

    fn apply_report(&mut self, member: &str, name: &str, report: Option<Report>, revision: u64) -> Vec<Notification> {
        let row = report.map(|Report { rollout: name, rollout_uid: uid, run, mut status, .. }| {
            let mut rollout = crds::AssignedRollout { name, uid, run }.into();
            self.interner.intern_report(&mut rollout, &mut status);
            (rollout, status)
        });
        let rollouts =
            self.reports.set(member, name, row, revision).into_iter().map(|uid| Notification::Rollout { uid });
        rollouts.chain([Notification::Workloads { member: member.to_owned() }]).collect()
    }

    fn apply_upload(&mut self, member: &str, name: &str, assignment: Option<RolloutAssignment>) -> Vec<Notification> {
        let has_name = |assignments: &MemberMap<RolloutAssignment>| {
            assignments.get(member).is_some_and(|assignment| assignment.spec.rollout.name == name)
        };
        let before: Vec<String> =
            self.uploads.iter().filter(|(_, assignments)| has_name(assignments)).map(|(uid, _)| uid.clone()).collect();
        let mut notifications = Vec::new();
        for uid in before {
            remove_nested(&mut self.uploads, &uid, member);
            notifications.push(Notification::Rollout { uid });
        }
        if let Some(assignment) = assignment {
            let uid = assignment.spec.rollout.uid.clone();
            self.uploads.entry(uid.clone()).or_default().insert(member.into(), assignment);
            notifications.push(Notification::Rollout { uid });
        }
        notifications
    }

    fn apply_member(&mut self, name: &str, update: impl FnOnce(&mut StoredMember)) -> Vec<Notification> {
        let stored = self.members.entry(name.to_owned()).or_default();
        update(stored);
        if *stored == StoredMember::default() {
            self.members.remove(name);
        }
        vec![Notification::Member { name: name.to_owned() }]
    }
}

/// Sets a record that can affect every rollout.
fn set_global<T: DeserializeOwned>(record: &mut Option<T>, change: &mut Change<'_>) -> Vec<Notification> {
    *record = change.decode();
    vec![Notification::Everything]
}

/// Wraps a spec in the `RolloutAssignment` object that members store.
pub(crate) fn build_assignment(spec: &RolloutAssignmentSpec) -> RolloutAssignment {
    RolloutAssignment::new(&spec.rollout.name, spec.clone())
}

fn rollout_changed(uid: &str) -> Vec<Notification> {
    vec![Notification::Rollout { uid: uid.to_owned() }]
}

fn set_or_remove<V>(map: &mut BTreeMap<String, V>, key: &str, value: Option<V>) {
    match value {
        Some(value) => drop(map.insert(key.to_owned(), value)),
        None => drop(map.remove(key)),
    }
}

fn set_shared<'k, V: Clone, K: Clone + Ord + Borrow<str> + From<&'k str>>(
    map: &mut Map<V, K>,
    key: &'k str,
    value: Option<V>,
) {
    match value {
        Some(value) => map.insert(key.into(), value),
        None => drop(map.remove(key)),
    }
}

#[cfg(test)]
#[path = "mirror/mirror_test.rs"]
mod tests;
