//! The store's content, in memory and taken apart, kept up to date by [`follow`].

mod claims;
mod follow;

use std::collections::{BTreeMap, BTreeSet};

use crds::{AgentInfo, Report, Revision, RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus};
use federated_store::KeyChange;
use kube::api::ObjectMeta;
use rollout_core::{HeardAlerts, Map, RolloutState, Samples};
use serde::de::DeserializeOwned;

pub(crate) use claims::ClaimIndex;
pub(crate) use follow::{catch_up, follow};

use crate::bus::Notice;
use crate::keys::Key;
use crate::records::{
    Ahead, EnrolmentRecord, HeaderRecord, HubRecord, PlanRecord, Proof, ReachRecord, RecoveryRecord, read,
};

/// A rollout's records.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredRollout {
    /// The state that core decides on.
    pub state: RolloutState,
    /// Revision of the header: the condition under which the next decision may be written.
    pub header_revision: u64,
}

/// A report with the revision of its key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredReport {
    pub uid: String,
    pub status: RolloutAssignmentStatus,
    pub revision: u64,
}

/// The reports about one rollout.
#[derive(Clone, Debug, Default, PartialEq)]
struct Reports {
    by_member: Map<RolloutAssignmentStatus>,
    /// Reports as (revision, member), so that the latest are found without looking at the others.
    by_revision: BTreeSet<(u64, String)>,
    /// Revision at which one was last removed.
    removed_at: u64,
}

/// The store's records about a member.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StoredMember {
    pub info: Option<AgentInfo>,
    pub reach: Option<ReachRecord>,
    /// The epoch under which the member has told all that it has.
    pub uploaded: Option<i64>,
}

/// The store's content.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Mirror {
    /// Everything up to and with this revision is in here.
    pub revision: u64,
    /// Revision from which on all is of one instant: it was read in pages, the later ones at later revisions.
    pub whole_from: u64,
    /// The store's epoch, once a leader has set it.
    pub epoch: Option<i64>,
    /// The record of what the store has to learn anew, or had.
    pub recovery: Option<RecoveryRecord>,
    /// A proof that the store went back, which the leader has not acted upon yet.
    pub proof: Option<Proof>,
    /// The record of what is known of the hub's own past.
    pub hub: HubRecord,
    /// The revision of the hub's record; none when nothing is stored.
    pub hub_revision: Option<u64>,
    /// The assignments that members have uploaded, by the rollout's uid and by member.
    uploads: BTreeMap<String, Map<RolloutAssignment>>,
    /// Rollouts by uid.
    rollouts: BTreeMap<String, StoredRollout>,
    /// Assignments, by member and by the rollout's name.
    assignments: BTreeMap<String, BTreeMap<String, RolloutAssignment>>,
    /// Assignments of objects on the hub, as (member, rollout's name).
    on_hub: BTreeSet<(String, String)>,
    /// Assignments as decisions need them, by the rollout's uid and by member.
    assigned: BTreeMap<String, Map<RolloutAssignment>>,
    /// Reports, by member and by the rollout's name.
    reports: BTreeMap<String, BTreeMap<String, StoredReport>>,
    /// Reports as decisions need them, by the rollout's uid and by member.
    reported: BTreeMap<String, Reports>,
    members: BTreeMap<String, StoredMember>,
    /// Members that know of assignments which the store never gave.
    ahead: BTreeMap<String, Ahead>,
    /// The latest enrolment of each member that was enrolled.
    enrolments: BTreeMap<String, EnrolmentRecord>,
    claims: ClaimIndex,
    /// The measurements of a rollout, by its uid.
    samples: BTreeMap<String, Samples>,
    /// The alerts that Alertmanagers have told of.
    alerts: HeardAlerts,
}

impl Mirror {
    /// True if all of the mirror is of one instant.
    pub fn is_whole(&self) -> bool {
        self.revision >= self.whole_from
    }

    /// A rollout's records.
    pub fn rollout(&self, uid: &str) -> Option<&StoredRollout> {
        self.rollouts.get(uid)
    }

    /// Number of a rollout's latest run; `None` without records.
    pub fn runs_started(&self, uid: &str) -> Option<i64> {
        self.rollout(uid).map(|stored| stored.state.header.runs_started)
    }

    /// Uids of all rollouts that have records.
    pub fn rollouts(&self) -> impl Iterator<Item = &String> {
        self.rollouts.keys()
    }

    /// The assignments of a rollout, by member.
    pub fn assigned(&self, uid: &str) -> Map<RolloutAssignment> {
        self.assigned.get(uid).cloned().unwrap_or_default()
    }

    /// The reports about a rollout, by member.
    pub fn reported(&self, uid: &str) -> Map<RolloutAssignmentStatus> {
        self.reported.get(uid).map(|reports| reports.by_member.clone()).unwrap_or_default()
    }

    /// Members whose report about a rollout is later than a revision; none if that can't be told, and it may be any of
    /// them.
    pub fn reported_since(&self, uid: &str, revision: u64) -> Option<BTreeSet<String>> {
        let reports = self.reported.get(uid)?;
        let later = reports.by_revision.range((revision.saturating_add(1), String::new())..);
        let is_known = reports.removed_at <= revision && self.whole_from <= revision;
        is_known.then(|| later.map(|(_, member)| member.clone()).collect())
    }

    /// The assignments of a rollout that members have uploaded and that are not taken up yet, by member.
    pub fn uploads(&self, uid: &str) -> Map<RolloutAssignment> {
        self.uploads.get(uid).cloned().unwrap_or_default()
    }

    /// True if the store knows what a member was told before: always, but in one that was lost or went back.
    pub fn is_uploaded(&self, member: &str) -> bool {
        let uploaded = self.members.get(member).and_then(|member| member.uploaded);
        self.recovery.is_none_or(|recovery| uploaded == Some(recovery.epoch))
    }

    /// Members that know of assignments which the store never gave, since it has this epoch.
    pub fn ahead(&self, epoch: i64) -> impl Iterator<Item = (&String, &Ahead)> {
        self.ahead.iter().filter(move |(_, ahead)| ahead.under == epoch)
    }

    /// True if a member knows of an assignment that the store never gave, so that nobody knows what it was told.
    pub fn is_ahead(&self, member: &str) -> bool {
        self.ahead.get(member).is_some_and(|ahead| self.epoch == Some(ahead.under))
    }

    /// The latest enrolment of a member; none for one whose certificate is made elsewhere.
    pub fn enrolment(&self, member: &str) -> Option<&EnrolmentRecord> {
        self.enrolments.get(member)
    }

    /// A member's assignments, by rollout.
    pub fn assignments_of(&self, member: &str) -> impl Iterator<Item = (&String, &RolloutAssignment)> {
        self.assignments.get(member).into_iter().flatten()
    }

    /// The assignments of objects on the hub, each with its member.
    pub fn on_hub(&self) -> impl Iterator<Item = &RolloutAssignment> {
        self.on_hub.iter().filter_map(|(member, rollout)| self.assignment(member, rollout))
    }

    /// True if an assignment is about an object on the hub.
    pub fn is_on_hub(&self, member: &str, rollout: &str) -> bool {
        self.assignment(member, rollout).is_some_and(|assignment| assignment.spec.stands_for.is_some())
    }

    /// One assignment.
    pub fn assignment(&self, member: &str, rollout: &str) -> Option<&RolloutAssignment> {
        self.assignments.get(member)?.get(rollout)
    }

    /// Every assignment, as (member, rollout's name).
    pub fn all_assignments(&self) -> impl Iterator<Item = (&String, &String)> {
        self.assignments.iter().flat_map(|(member, all)| all.keys().map(move |rollout| (member, rollout)))
    }

    /// One report.
    pub fn report(&self, member: &str, rollout: &str) -> Option<&StoredReport> {
        self.reports.get(member)?.get(rollout)
    }

    /// The store's records about a member.
    pub fn member(&self, name: &str) -> Option<&StoredMember> {
        self.members.get(name)
    }

    /// Every member that the store says anything of.
    pub fn members(&self) -> impl Iterator<Item = &String> {
        self.members.keys()
    }

    /// The claims: who may touch what.
    pub fn claims(&self) -> &ClaimIndex {
        &self.claims
    }

    /// The measurements of a rollout.
    pub fn samples(&self, uid: &str) -> Samples {
        self.samples.get(uid).cloned().unwrap_or_default()
    }

    /// The alerts that Alertmanagers have told of.
    pub fn alerts(&self) -> &HeardAlerts {
        &self.alerts
    }

    /// Uids of rollouts that alerts which are told can concern.
    pub fn heeding_alerts(&self) -> impl Iterator<Item = &String> {
        self.rollouts.iter().filter(|(_, stored)| stored.state.heeds_alerts()).map(|(uid, _)| uid)
    }

    /// Takes up a change of one key; answers who has to look.
    pub fn apply(&mut self, change: &KeyChange, revision: u64) -> Vec<Notice> {
        let KeyChange { key, value } = change;
        let value = value.as_deref();
        match Key::parse(key) {
            Some(Key::Epoch) => {
                self.epoch = value.and_then(|value| read(key, value));
                vec![Notice::Everything]
            }
            Some(Key::Recovery) => {
                self.recovery = value.and_then(|value| read(key, value));
                vec![Notice::Everything]
            }
            Some(Key::WentBack) => {
                self.proof = value.and_then(|value| read(key, value));
                vec![Notice::Everything]
            }
            Some(Key::Hub) => {
                self.hub_revision = value.map(|_| revision);
                self.hub = value.and_then(|value| read(key, value)).unwrap_or_default();
                vec![Notice::Everything]
            }
            Some(Key::Header { uid }) => self.apply_header(key, uid, value, revision),
            Some(Key::Plan { uid }) => {
                if let Some(stored) = self.rollouts.get_mut(uid) {
                    let plan: PlanRecord = value.and_then(|value| read(key, value)).unwrap_or_default();
                    plan.write_to(&mut stored.state);
                }
                rollout(uid)
            }
            Some(Key::History { uid }) => {
                if let Some(stored) = self.rollouts.get_mut(uid) {
                    stored.state.history.runs = value.and_then(|value| read(key, value)).unwrap_or_default();
                }
                rollout(uid)
            }
            Some(Key::Payload { uid, revision }) => {
                if let Some(stored) = self.rollouts.get_mut(uid) {
                    let (payloads, revision) = (&mut stored.state.history.payloads, Revision(revision.to_owned()));
                    match value.and_then(|value| read(key, value)) {
                        Some(payload) => drop(payloads.insert(revision, payload)),
                        None => drop(payloads.remove(&revision)),
                    }
                }
                rollout(uid)
            }
            Some(Key::Member { uid, member }) => {
                if let Some(stored) = self.rollouts.get_mut(uid) {
                    set_shared(&mut stored.state.members, member, value.and_then(|value| read(key, value)));
                }
                rollout(uid)
            }
            Some(Key::Assignment { member, rollout }) => {
                let spec = value.and_then(|value| read(key, value));
                self.apply_assignment(member, rollout, spec, revision)
            }
            Some(Key::Report { member, rollout }) => {
                let report = value.and_then(|value| read(key, value));
                self.apply_report(member, rollout, report, revision)
            }
            Some(Key::Info { member }) => self.apply_info(member, record(key, value)),
            Some(Key::Reach { member }) => self.apply_member(member, |stored| stored.reach = record(key, value)),
            Some(Key::UploadComplete { member }) => {
                self.apply_member(member, |stored| stored.uploaded = record(key, value))
            }
            Some(Key::Ahead { member }) => {
                set(&mut self.ahead, member, value.and_then(|value| read(key, value)));
                // One more of them may be the one that makes it certain.
                vec![Notice::Everything]
            }
            Some(Key::Enrolment { member }) => {
                set(&mut self.enrolments, member, value.and_then(|value| read(key, value)));
                // Streams under an older certificate end.
                vec![Notice::Member { name: member.to_owned() }]
            }
            Some(Key::UploadedAssignment { member, rollout }) => {
                self.apply_upload(member, rollout, value.and_then(|value| read(key, value)))
            }
            Some(Key::Claim { member, target }) => {
                let claim = value.and_then(|value| read(key, value));
                self.claims.set(member, &target, claim, revision);
                vec![Notice::Claims { target }]
            }
            Some(Key::Sample { uid, key: series }) => {
                let sample = value.and_then(|value| read(key, value));
                let samples = self.samples.entry(uid.to_owned()).or_default();
                match sample {
                    Some(sample) => samples.insert(series, sample),
                    None => drop(samples.remove(&series)),
                }
                if samples.is_empty() {
                    self.samples.remove(uid);
                }
                rollout(uid)
            }
            Some(Key::Alert { fingerprint }) => {
                set_shared(&mut self.alerts, fingerprint, value.and_then(|value| read(key, value)));
                vec![Notice::Alerts]
            }
            // Decisions are read from the store when a person asks; keys of a newer release are not ours.
            Some(Key::Decision { .. } | Key::Journal) | None => Vec::new(),
        }
    }

    /// Takes up the figures that an agent gives of its cluster. The number of nodes concerns no rollout.
    fn apply_info(&mut self, member: &str, info: Option<AgentInfo>) -> Vec<Notice> {
        let without_nodes = |info: &AgentInfo| AgentInfo { nodes: 0, ready_nodes: 0, ..info.clone() };
        let before = self.members.get(member).and_then(|member| member.info.as_ref()).map(without_nodes);
        let is_same = before.is_some() && before == info.as_ref().map(without_nodes);
        let changes = self.apply_member(member, |stored| stored.info = info);
        if is_same { vec![Notice::Workloads { member: member.to_owned() }] } else { changes }
    }

    /// The header comes first, in the store's order and in each transaction: the others have a place to go then.
    fn apply_header(&mut self, key: &str, uid: &str, value: Option<&[u8]>, revision: u64) -> Vec<Notice> {
        let Some(value) = value else {
            self.rollouts.remove(uid);
            return rollout(uid);
        };
        let Some(record) = read::<HeaderRecord>(key, value) else { return Vec::new() };
        let stored = self.rollouts.entry(uid.to_owned()).or_insert_with(|| StoredRollout {
            state: RolloutState::new(&record.header.name, &record.header.uid),
            header_revision: revision,
        });
        record.write_to(&mut stored.state);
        stored.header_revision = revision;
        rollout(uid)
    }

    fn apply_assignment(
        &mut self,
        member: &str,
        name: &str,
        spec: Option<RolloutAssignmentSpec>,
        revision: u64,
    ) -> Vec<Notice> {
        let before = remove(&mut self.assignments, member, name);
        let mut changes = vec![Notice::Assignment { member: member.to_owned(), rollout: name.to_owned() }];
        if let Some(before) = before {
            self.on_hub.remove(&(member.to_owned(), name.to_owned()));
            remove_shared(&mut self.assigned, &before.spec.rollout.uid, member);
            changes.push(Notice::Rollout { uid: before.spec.rollout.uid });
        }
        if let Some(mut spec) = spec {
            spec.fence.generation = i64::try_from(revision).unwrap_or(i64::MAX);
            let assignment = assignment(name, spec);
            let uid = assignment.spec.rollout.uid.clone();
            self.assigned.entry(uid.clone()).or_default().insert(member.to_owned(), assignment.clone());
            if assignment.spec.stands_for.is_some() {
                self.on_hub.insert((member.to_owned(), name.to_owned()));
            }
            insert(&mut self.assignments, member, name, assignment);
            changes.push(Notice::Rollout { uid });
        }
        changes
    }

    fn apply_report(&mut self, member: &str, name: &str, report: Option<Report>, revision: u64) -> Vec<Notice> {
        let before = remove(&mut self.reports, member, name);
        let mut changes = Vec::new();
        if let Some(before) = before {
            if let Some(reports) = self.reported.get_mut(&before.uid) {
                reports.by_member.remove(member);
                reports.by_revision.remove(&(before.revision, member.to_owned()));
                if report.as_ref().is_none_or(|report| report.rollout_uid != before.uid) {
                    reports.removed_at = revision;
                }
                if reports.by_member.is_empty() {
                    self.reported.remove(&before.uid);
                }
            }
            changes.push(Notice::Rollout { uid: before.uid });
        }
        if let Some(Report { rollout_uid: uid, status, .. }) = report {
            // What was removed before the first one is not known any more.
            let none = || Reports { removed_at: revision, ..Reports::default() };
            let reports = self.reported.entry(uid.clone()).or_insert_with(none);
            reports.by_member.insert(member.to_owned(), status.clone());
            reports.by_revision.insert((revision, member.to_owned()));
            insert(&mut self.reports, member, name, StoredReport { uid: uid.clone(), status, revision });
            changes.push(Notice::Rollout { uid });
        }
        changes.push(Notice::Workloads { member: member.to_owned() });
        changes
    }

    fn apply_upload(&mut self, member: &str, name: &str, assignment: Option<RolloutAssignment>) -> Vec<Notice> {
        let of_name = |assignments: &Map<RolloutAssignment>| {
            assignments.get(member).is_some_and(|assignment| assignment.spec.rollout.name == name)
        };
        let before: Vec<String> =
            self.uploads.iter().filter(|(_, assignments)| of_name(assignments)).map(|(uid, _)| uid.clone()).collect();
        let mut changes = Vec::new();
        for uid in before {
            remove_shared(&mut self.uploads, &uid, member);
            changes.push(Notice::Rollout { uid });
        }
        if let Some(assignment) = assignment {
            let uid = assignment.spec.rollout.uid.clone();
            self.uploads.entry(uid.clone()).or_default().insert(member.to_owned(), assignment);
            changes.push(Notice::Rollout { uid });
        }
        changes
    }

    fn apply_member(&mut self, name: &str, set: impl FnOnce(&mut StoredMember)) -> Vec<Notice> {
        let stored = self.members.entry(name.to_owned()).or_default();
        set(stored);
        if *stored == StoredMember::default() {
            self.members.remove(name);
        }
        vec![Notice::Member { name: name.to_owned() }]
    }
}

/// The value of a key; none where it was deleted or can't be read.
fn record<T: DeserializeOwned>(key: &str, value: Option<&[u8]>) -> Option<T> {
    value.and_then(|value| read(key, value))
}

/// An assignment as the object that members keep.
pub(crate) fn assignment(name: &str, spec: RolloutAssignmentSpec) -> RolloutAssignment {
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    RolloutAssignment { metadata, spec, status: None }
}

fn rollout(uid: &str) -> Vec<Notice> {
    vec![Notice::Rollout { uid: uid.to_owned() }]
}

fn set<V>(map: &mut BTreeMap<String, V>, key: &str, value: Option<V>) {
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
    let Some(within) = maps.get_mut(outer) else { return };
    within.remove(inner);
    if within.is_empty() {
        maps.remove(outer);
    }
}

fn insert<V>(map: &mut BTreeMap<String, BTreeMap<String, V>>, outer: &str, inner: &str, value: V) {
    map.entry(outer.to_owned()).or_default().insert(inner.to_owned(), value);
}

fn remove<V>(map: &mut BTreeMap<String, BTreeMap<String, V>>, outer: &str, inner: &str) -> Option<V> {
    let within = map.get_mut(outer)?;
    let removed = within.remove(inner);
    if within.is_empty() {
        map.remove(outer);
    }
    removed
}

#[cfg(test)]
#[path = "mirror/mirror_test.rs"]
mod tests;
