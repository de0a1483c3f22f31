//! The store mirror: a parsed, indexed in-memory copy of the store, updated from a watch.
//!
//! "Revision" here usually means the store's write counter, not a payload revision. After store loss or a rewind,
//! members upload the assignments that they hold, so that the leader can recover their runs.

mod bindings;
mod claims;
mod follow;
pub(crate) mod shared;

use std::collections::{BTreeMap, BTreeSet};

use crds::{AgentInfo, Report, Revision, RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus};
use kube::api::ObjectMeta;
use rollout_core::{Map, ReceivedAlerts, RetainedStates, RolloutState, RunHistoryEntry, Sample, SampleKey, Samples};
use serde::de::DeserializeOwned;
use store::KeyChange;

pub(crate) use bindings::Bindings;
pub(crate) use claims::ClaimIndex;
pub(crate) use follow::{catch_up, follow};
pub(crate) use shared::SharedMirror;

use crate::cache::bus::Notification;
use crate::common::keys::Key;
use crate::common::records::{
    AheadRecord, EnrollmentRecord, HeaderRecord, HubRecord, PlanRecord, ReachabilityRecord, RecoveryRecord,
    RewindEvidence, decode,
};

/// The stored records of a rollout.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredRollout {
    /// The state that decisions are based on.
    pub state: RolloutState,
    /// The store revision of the header record. The next decision is only written if the header is still at this
    /// revision.
    pub header_revision: u64,
}

impl StoredRollout {
    /// Returns the generation at which the accepted revision first ran, or 0 if it is unknown. A return to an earlier
    /// revision therefore does not count as a later one.
    pub fn accepted_generation(&self) -> i64 {
        let accepted = self.state.header.accepted_revision.as_ref();
        self.state.history.runs.iter().find(|run| Some(&run.revision) == accepted).map_or(0, |run| run.generation)
    }

    /// Changes the state, and returns notifications for the rollout and, if they are affected, for its dependents.
    fn update(&mut self, uid: &str, change: impl FnOnce(&mut RolloutState)) -> Vec<Notification> {
        let read_by_dependents = |stored: &Self| {
            let header = &stored.state.header;
            (header.accepted_revision.clone(), header.quarantine.clone(), stored.accepted_generation())
        };
        let before = read_by_dependents(self);
        change(&mut self.state);
        let mut notifications = rollout_changed(uid);
        if read_by_dependents(self) != before {
            notifications.push(Notification::Dependency { name: self.state.header.name.clone() });
        }
        notifications
    }
}

/// A report with the store revision of its key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredReport {
    pub rollout_uid: String,
    pub status: RolloutAssignmentStatus,
    pub revision: u64,
}

/// The reports for one rollout.
#[derive(Clone, Debug, Default, PartialEq)]
struct Reports {
    by_member: Map<RolloutAssignmentStatus>,
    /// An index of (revision, member), for finding the latest reports without a scan.
    by_revision: BTreeSet<(u64, String)>,
    /// The revision at which a report was last removed.
    removed_at: u64,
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
    uploads: BTreeMap<String, Map<RolloutAssignment>>,
    /// Rollouts by UID.
    rollouts: BTreeMap<String, StoredRollout>,
    /// Assignments by member and rollout name.
    assignments: BTreeMap<String, BTreeMap<String, RolloutAssignment>>,
    /// Assignments for objects on the hub, as (member, rollout name).
    hub_assignments: BTreeSet<(String, String)>,
    /// Assignments by rollout UID and member, the form that decisions need.
    assignments_by_rollout: BTreeMap<String, Map<RolloutAssignment>>,
    /// Reports by member and rollout name.
    reports: BTreeMap<String, BTreeMap<String, StoredReport>>,
    /// Reports by rollout UID and member, the form that decisions need.
    reports_by_rollout: BTreeMap<String, Reports>,
    members: BTreeMap<String, StoredMember>,
    /// Members that hold assignments that the store never issued.
    members_ahead: BTreeMap<String, AheadRecord>,
    /// The latest enrollment of each enrolled member.
    enrollments: BTreeMap<String, EnrollmentRecord>,
    claims: ClaimIndex,
    /// The previous states that deleted rollouts left.
    pub retained: RetainedStates,
    /// Samples by rollout UID.
    samples: BTreeMap<String, Samples>,
    /// The alerts received from Alertmanagers.
    alerts: ReceivedAlerts,
}

impl Mirror {
    /// Returns true if the mirror is a consistent snapshot of one store revision.
    pub fn is_consistent(&self) -> bool {
        self.revision >= self.consistent_from
    }

    /// Returns the records of a rollout.
    pub fn rollout(&self, uid: &str) -> Option<&StoredRollout> {
        self.rollouts.get(uid)
    }

    /// Returns the number of a rollout's latest run, or `None` if it has no records.
    pub fn runs_started(&self, uid: &str) -> Option<i64> {
        self.rollout(uid).map(|stored| stored.state.header.runs_started)
    }

    /// Returns the UIDs of all stored rollouts.
    pub fn rollout_uids(&self) -> impl Iterator<Item = &String> {
        self.rollouts.keys()
    }

    /// Returns the assignments of a rollout, by member.
    pub fn assignments_by_rollout(&self, uid: &str) -> Map<RolloutAssignment> {
        self.assignments_by_rollout.get(uid).cloned().unwrap_or_default()
    }

    /// Returns the reports for a rollout, by member.
    pub fn reports_by_rollout(&self, uid: &str) -> Map<RolloutAssignmentStatus> {
        self.reports_by_rollout.get(uid).map(|reports| reports.by_member.clone()).unwrap_or_default()
    }

    /// Returns the members whose report for a rollout changed after `revision`, or `None` if that is unknown and any of
    /// them may have changed.
    pub fn members_reported_since(&self, uid: &str, revision: u64) -> Option<BTreeSet<String>> {
        let reports = self.reports_by_rollout.get(uid)?;
        let later_reports = reports.by_revision.range((revision.saturating_add(1), String::new())..);
        let is_known = reports.removed_at <= revision && self.consistent_from <= revision;
        is_known.then(|| later_reports.map(|(_, member)| member.clone()).collect())
    }

    /// Returns the uploaded assignments of a rollout that are not processed yet, by member.
    pub fn uploads(&self, uid: &str) -> Map<RolloutAssignment> {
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
    pub fn assignments_of(&self, member: &str) -> impl Iterator<Item = (&String, &RolloutAssignment)> {
        self.assignments.get(member).into_iter().flatten()
    }

    /// Returns a member's assignments with a higher fence generation.
    pub fn assignments_since(&self, member: &str, generation: i64) -> impl Iterator<Item = &RolloutAssignment> {
        let all = self.assignments_of(member).map(|(_, assignment)| assignment);
        all.filter(move |assignment| assignment.spec.fence.generation > generation)
    }

    /// Returns the assignments for objects on the hub.
    pub fn hub_assignments(&self) -> impl Iterator<Item = &RolloutAssignment> {
        self.hub_assignments.iter().filter_map(|(member, rollout)| self.assignment(member, rollout))
    }

    /// Returns true if the assignment is for an object on the hub.
    pub fn is_on_hub(&self, member: &str, rollout: &str) -> bool {
        self.assignment(member, rollout).is_some_and(|assignment| assignment.spec.on_behalf_of.is_some())
    }

    /// Returns one assignment.
    pub fn assignment(&self, member: &str, rollout: &str) -> Option<&RolloutAssignment> {
        self.assignments.get(member)?.get(rollout)
    }

    /// Returns the key of every assignment, as (member, rollout name).
    pub fn all_assignments(&self) -> impl Iterator<Item = (&String, &String)> {
        self.assignments.iter().flat_map(|(member, all)| all.keys().map(move |rollout| (member, rollout)))
    }

    /// Returns one report.
    pub fn report(&self, member: &str, rollout: &str) -> Option<&StoredReport> {
        self.reports.get(member)?.get(rollout)
    }

    /// Returns the stored records of a member.
    pub fn member(&self, name: &str) -> Option<&StoredMember> {
        self.members.get(name)
    }

    /// Returns the names of all members that have stored records.
    pub fn member_names(&self) -> impl Iterator<Item = &String> {
        self.members.keys()
    }

    /// Returns the claims, which determine which rollout may change an object.
    pub fn claims(&self) -> &ClaimIndex {
        &self.claims
    }

    /// Returns the samples of a rollout.
    pub fn samples(&self, uid: &str) -> Samples {
        self.samples.get(uid).cloned().unwrap_or_default()
    }

    /// Returns the alerts received from Alertmanagers.
    pub fn alerts(&self) -> &ReceivedAlerts {
        &self.alerts
    }

    /// Returns the UIDs of the rollouts that received alerts can affect.
    pub fn rollouts_watching_alerts(&self) -> impl Iterator<Item = &String> {
        self.rollouts.iter().filter(|(_, stored)| stored.state.watches_alerts()).map(|(uid, _)| uid)
    }

    /// Applies a change to one key and returns the notifications to send.
    pub fn apply(&mut self, change: &KeyChange, revision: u64) -> Vec<Notification> {
        let KeyChange { key, value } = change;
        let value = value.as_deref();
        match Key::parse(key) {
            Some(Key::Epoch) => {
                self.epoch = value.and_then(|value| decode(key, value));
                vec![Notification::Everything]
            }
            Some(Key::Recovery) => {
                self.recovery = value.and_then(|value| decode(key, value));
                vec![Notification::Everything]
            }
            Some(Key::Rewind) => {
                self.rewind_evidence = value.and_then(|value| decode(key, value));
                vec![Notification::Everything]
            }
            Some(Key::Hub) => {
                self.hub_record_revision = value.map(|_| revision);
                self.hub_record = value.and_then(|value| decode(key, value)).unwrap_or_default();
                vec![Notification::Everything]
            }
            Some(Key::Header { uid }) => self.apply_header(key, uid, value, revision),
            Some(Key::Plan { uid }) => {
                if let Some(stored) = self.rollouts.get_mut(uid) {
                    let plan: PlanRecord = value.and_then(|value| decode(key, value)).unwrap_or_default();
                    plan.write_to(&mut stored.state);
                }
                rollout_changed(uid)
            }
            Some(Key::History { uid }) => self.apply_history(uid, decode_value(key, value).unwrap_or_default()),
            Some(Key::Payload { uid, revision }) => {
                if let Some(stored) = self.rollouts.get_mut(uid) {
                    let (payloads, revision) = (&mut stored.state.history.payloads, Revision(revision.to_owned()));
                    match value.and_then(|value| decode(key, value)) {
                        Some(payload) => drop(payloads.insert(revision, payload)),
                        None => drop(payloads.remove(&revision)),
                    }
                }
                rollout_changed(uid)
            }
            Some(Key::Member { uid, member }) => {
                if let Some(stored) = self.rollouts.get_mut(uid) {
                    set_shared(&mut stored.state.members, member, value.and_then(|value| decode(key, value)));
                }
                rollout_changed(uid)
            }
            Some(Key::Assignment { member, rollout }) => {
                let spec = value.and_then(|value| decode(key, value));
                self.apply_assignment(member, rollout, spec, revision)
            }
            Some(Key::Report { member, rollout }) => {
                let report = value.and_then(|value| decode(key, value));
                self.apply_report(member, rollout, report, revision)
            }
            Some(Key::Info { member }) => self.apply_info(member, decode_value(key, value)),
            Some(Key::Reachability { member }) => {
                self.apply_member(member, |stored| stored.reachability = decode_value(key, value))
            }
            Some(Key::UploadComplete { member }) => {
                self.apply_member(member, |stored| stored.uploaded_epoch = decode_value(key, value))
            }
            Some(Key::Problem { member }) => {
                self.apply_member(member, |stored| stored.problem = decode_value(key, value))
            }
            Some(Key::Ahead { member }) => {
                set_or_remove(&mut self.members_ahead, member, value.and_then(|value| decode(key, value)));
                // One more member that is ahead may confirm a store rewind.
                vec![Notification::Everything]
            }
            Some(Key::Binding { member }) => self.bindings.set_record(member, decode_value(key, value)),
            Some(Key::Sighting { member }) => self.bindings.set_sighting(member, decode_value(key, value)),
            Some(Key::Enrollment { member }) => {
                set_or_remove(&mut self.enrollments, member, value.and_then(|value| decode(key, value)));
                // Closes streams that use an older certificate.
                vec![Notification::Member { name: member.to_owned() }]
            }
            Some(Key::UploadedAssignment { member, rollout }) => {
                self.apply_upload(member, rollout, value.and_then(|value| decode(key, value)))
            }
            Some(Key::Claim { member, target }) => {
                let claim = value.and_then(|value| decode(key, value));
                self.claims.set(member, &target, claim, revision);
                vec![Notification::Claims { target }]
            }
            Some(Key::Retained { uid, member }) => {
                self.retained.set(uid, member, decode_value(key, value));
                // The release of the claims follows, and notifies the rollouts that may inherit the state.
                Vec::new()
            }
            Some(Key::Sample { uid, key: series }) => self.apply_sample(uid, series, decode_value(key, value)),
            Some(Key::Alert { fingerprint }) => {
                set_shared(&mut self.alerts, fingerprint, value.and_then(|value| decode(key, value)));
                vec![Notification::Alerts]
            }
            // Decisions are read from the store on demand. Keys from a newer release are ignored.
            Some(Key::Decision { .. } | Key::Journal) | None => Vec::new(),
        }
    }

    fn apply_sample(&mut self, uid: &str, series: SampleKey, sample: Option<Sample>) -> Vec<Notification> {
        let samples = self.samples.entry(uid.to_owned()).or_default();
        match sample {
            Some(sample) => samples.insert(series, sample),
            None => drop(samples.remove(&series)),
        }
        if samples.is_empty() {
            self.samples.remove(uid);
        }
        rollout_changed(uid)
    }

    /// Applies an agent's cluster info. A change in node counts alone does not affect any rollout.
    fn apply_info(&mut self, member: &str, info: Option<AgentInfo>) -> Vec<Notification> {
        let without_nodes = |info: &AgentInfo| AgentInfo { nodes: 0, ready_nodes: 0, ..info.clone() };
        let before = self.members.get(member).and_then(|member| member.info.as_ref()).map(without_nodes);
        let is_same = before.is_some() && before == info.as_ref().map(without_nodes);
        let notifications = self.apply_member(member, |stored| stored.info = info);
        if is_same { vec![Notification::Workloads { member: member.to_owned() }] } else { notifications }
    }

    /// Applies a header. It comes first in key order and in every transaction, so the rollout exists when its other
    /// records arrive.
    fn apply_header(&mut self, key: &str, uid: &str, value: Option<&[u8]>, revision: u64) -> Vec<Notification> {
        let Some(value) = value else {
            self.rollouts.remove(uid);
            return rollout_changed(uid);
        };
        let Some(record) = decode::<HeaderRecord>(key, value) else { return Vec::new() };
        let stored = self.rollouts.entry(uid.to_owned()).or_insert_with(|| StoredRollout {
            state: RolloutState::new(&record.header.name, &record.header.uid),
            header_revision: revision,
        });
        stored.header_revision = revision;
        stored.update(uid, |state| record.write_to(state))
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
        let before = remove_nested(&mut self.assignments, member, name);
        let mut notifications = vec![Notification::Assignment { member: member.to_owned(), rollout: name.to_owned() }];
        if let Some(before) = before {
            self.hub_assignments.remove(&(member.to_owned(), name.to_owned()));
            remove_shared(&mut self.assignments_by_rollout, &before.spec.rollout.uid, member);
            notifications.push(Notification::Rollout { uid: before.spec.rollout.uid });
        }
        if let Some(mut spec) = spec {
            spec.fence.generation = i64::try_from(revision).unwrap_or(i64::MAX);
            let assignment = build_assignment(name, spec);
            let uid = assignment.spec.rollout.uid.clone();
            self.assignments_by_rollout.entry(uid.clone()).or_default().insert(member.to_owned(), assignment.clone());
            if assignment.spec.on_behalf_of.is_some() {
                self.hub_assignments.insert((member.to_owned(), name.to_owned()));
            }
            insert_nested(&mut self.assignments, member, name, assignment);
            notifications.push(Notification::Rollout { uid });
        }
        notifications
    }

    fn apply_report(&mut self, member: &str, name: &str, report: Option<Report>, revision: u64) -> Vec<Notification> {
        let before = remove_nested(&mut self.reports, member, name);
        let mut notifications = Vec::new();
        if let Some(before) = before {
            if let Some(reports) = self.reports_by_rollout.get_mut(&before.rollout_uid) {
                reports.by_member.remove(member);
                reports.by_revision.remove(&(before.revision, member.to_owned()));
                if report.as_ref().is_none_or(|report| report.rollout_uid != before.rollout_uid) {
                    reports.removed_at = revision;
                }
                if reports.by_member.is_empty() {
                    self.reports_by_rollout.remove(&before.rollout_uid);
                }
            }
            notifications.push(Notification::Rollout { uid: before.rollout_uid });
        }
        if let Some(Report { rollout_uid: uid, status, .. }) = report {
            // The index is dropped when it becomes empty, so removals before this first report are no longer known.
            let empty = || Reports { removed_at: revision, ..Reports::default() };
            let reports = self.reports_by_rollout.entry(uid.clone()).or_insert_with(empty);
            reports.by_member.insert(member.to_owned(), status.clone());
            reports.by_revision.insert((revision, member.to_owned()));
            insert_nested(&mut self.reports, member, name, StoredReport { rollout_uid: uid.clone(), status, revision });
            notifications.push(Notification::Rollout { uid });
        }
        notifications.push(Notification::Workloads { member: member.to_owned() });
        notifications
    }

    fn apply_upload(&mut self, member: &str, name: &str, assignment: Option<RolloutAssignment>) -> Vec<Notification> {
        let has_name = |assignments: &Map<RolloutAssignment>| {
            assignments.get(member).is_some_and(|assignment| assignment.spec.rollout.name == name)
        };
        let before: Vec<String> =
            self.uploads.iter().filter(|(_, assignments)| has_name(assignments)).map(|(uid, _)| uid.clone()).collect();
        let mut notifications = Vec::new();
        for uid in before {
            remove_shared(&mut self.uploads, &uid, member);
            notifications.push(Notification::Rollout { uid });
        }
        if let Some(assignment) = assignment {
            let uid = assignment.spec.rollout.uid.clone();
            self.uploads.entry(uid.clone()).or_default().insert(member.to_owned(), assignment);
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

/// Decodes the value of a key. Returns `None` if it was deleted or is unreadable.
fn decode_value<T: DeserializeOwned>(key: &str, value: Option<&[u8]>) -> Option<T> {
    value.and_then(|value| decode(key, value))
}

/// Wraps a spec in the `RolloutAssignment` object that members store.
pub(crate) fn build_assignment(name: &str, spec: RolloutAssignmentSpec) -> RolloutAssignment {
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    RolloutAssignment { metadata, spec, status: None }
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

fn set_shared<V: Clone>(map: &mut Map<V>, key: &str, value: Option<V>) {
    match value {
        Some(value) => map.insert(key.to_owned(), value),
        None => drop(map.remove(key)),
    }
}

fn remove_shared<V: Clone>(maps: &mut BTreeMap<String, Map<V>>, outer: &str, inner: &str) {
    let Some(inner_map) = maps.get_mut(outer) else { return };
    inner_map.remove(inner);
    if inner_map.is_empty() {
        maps.remove(outer);
    }
}

fn insert_nested<V>(map: &mut BTreeMap<String, BTreeMap<String, V>>, outer: &str, inner: &str, value: V) {
    map.entry(outer.to_owned()).or_default().insert(inner.to_owned(), value);
}

fn remove_nested<V>(map: &mut BTreeMap<String, BTreeMap<String, V>>, outer: &str, inner: &str) -> Option<V> {
    let inner_map = map.get_mut(outer)?;
    let removed = inner_map.remove(inner);
    if inner_map.is_empty() {
        map.remove(outer);
    }
    removed
}

#[cfg(test)]
#[path = "mirror/mirror_test.rs"]
mod tests;
