//! Checks referential integrity between store records.
//!
//! Keys are added one at a time, and only the fields that the checks need are retained.
//!
//! "Fence" here means the assignment [`Fence`]: the epoch and store revision that order a member's assignments. A
//! [`Claim`] reserves a target on a member for one rollout.

use std::collections::{BTreeMap, BTreeSet};

use crds::{DecisionRecord, Fence, Intent, Report, Revision, RolloutAssignment, RolloutAssignmentSpec};
use rollout_core::{Claim, ClaimTable, Header, MemberPhase, MemberRecord, RunHistoryEntry, Target};
use store::KeyValue;

use super::Violation;
use crate::common::keys::{self, Key};
use crate::common::records::{
    AheadRecord, ClaimsRecord, EnrollmentRecord, HeaderRecord, HubRecord, OutboxRecord, PlanRecord, ReachabilityRecord,
    RecoveryRecord, RewindEvidence, parse, parse_fact,
};
use crate::reconciler::{ARCHIVE_INTERVAL, RETAINED_DECISIONS};

/// An index of the store, reduced to the fields that the checks need.
#[derive(Debug, Default)]
pub(super) struct StoreIndex {
    /// The number of keys added.
    pub keys: usize,
    /// The number of added keys that belong to a newer release.
    pub unknown_keys: usize,
    /// Store revision at which the last page was read.
    pub revision: u64,
    epoch: Option<i64>,
    headers: BTreeMap<String, HeaderFacts>,
    /// The revisions of the earlier runs in each plan, by UID. After a store loss, the history lacks these runs.
    plans: BTreeMap<String, BTreeSet<Revision>>,
    /// The revisions in each rollout's run history, by UID.
    run_revisions: BTreeMap<String, BTreeSet<Revision>>,
    /// The hash of each payload, by (UID, revision in its key).
    payloads: BTreeMap<(String, Revision), Revision>,
    /// The phase of each member of a rollout, by (UID, member).
    member_phases: BTreeMap<(String, String), MemberPhase>,
    /// Assignments, by (member, rollout name).
    assignments: BTreeMap<(String, String), AssignmentFacts>,
    /// The fence of each report, by (member, rollout name).
    reports: BTreeMap<(String, String), Fence>,
    /// The claims, by the UID in their key.
    claims: BTreeMap<String, (Claim, ClaimTable)>,
    /// UIDs of rollouts that have samples.
    uids_with_samples: BTreeSet<String>,
    /// The decision numbers of each rollout, by UID.
    decisions: BTreeMap<String, BTreeSet<u64>>,
    decode_failures: Vec<Violation>,
}

#[derive(Debug)]
struct HeaderFacts {
    name: String,
    revision: Option<Revision>,
    decisions: u64,
    finalizer_released: bool,
}

#[derive(Debug)]
struct AssignmentFacts {
    uid: String,
    /// The (member, rollout name) stored in the value, which must match the key.
    names: (String, String),
    intent: Intent,
    /// The assigned workload. `None` for a manifest payload, whose objects the assignment does not name.
    target: Option<Target>,
    epoch: i64,
}

impl StoreIndex {
    /// Adds one key to the index.
    pub fn add(&mut self, item: &KeyValue) {
        self.keys += 1;
        let Some(key) = Key::parse(&item.key) else {
            self.unknown_keys += 1;
            return;
        };
        if let Err(error) = self.add_record(&key, item) {
            self.decode_failures.push(Violation::new(&item.key, format!("failed to decode value: {error}")));
        }
    }

    fn add_record(&mut self, key: &Key<'_>, item: &KeyValue) -> Result<(), serde_json::Error> {
        let KeyValue { key: name, value, .. } = item;
        match *key {
            Key::Format => drop(parse::<u32>(name, value)?),
            Key::Epoch => self.epoch = Some(parse(name, value)?),
            Key::Recovery => drop(parse::<RecoveryRecord>(name, value)?),
            Key::Rewind => drop(parse::<RewindEvidence>(name, value)?),
            Key::Hub => drop(parse::<HubRecord>(name, value)?),
            Key::UploadComplete { .. } => drop(parse::<i64>(name, value)?),
            Key::Enrollment { .. } => drop(parse::<EnrollmentRecord>(name, value)?),
            Key::Binding { .. } => drop(parse::<crate::common::records::BindingRecord>(name, value)?),
            Key::ObservedCluster { .. } => drop(parse::<crate::common::records::ObservedCluster>(name, value)?),
            Key::Ahead { .. } => drop(parse::<AheadRecord>(name, value)?),
            Key::UploadedAssignment { .. } => drop(parse::<RolloutAssignment>(name, value)?),
            Key::Header { uid } => {
                let HeaderRecord { header: Header { name, decisions, finalizer_released, .. }, run } =
                    parse(name, value)?;
                let revision = run.map(|run| run.revision);
                self.headers.insert(
                    uid.to_owned(),
                    HeaderFacts { name: name.to_string(), revision, decisions, finalizer_released },
                );
            }
            Key::Plan { uid } => {
                let PlanRecord { earlier, .. } = parse(name, value)?;
                self.plans.insert(uid.to_owned(), earlier.into_iter().map(|run| run.revision).collect());
            }
            Key::History { uid } => {
                let runs: Vec<RunHistoryEntry> = parse(name, value)?;
                self.run_revisions.insert(uid.to_owned(), runs.into_iter().map(|run| run.revision).collect());
            }
            Key::Payload { uid, revision } => {
                let hash = Revision::of(&parse(name, value)?);
                self.payloads.insert((uid.to_owned(), Revision(revision.into())), hash);
            }
            Key::Member { uid, member } => {
                let MemberRecord { phase, .. } = parse(name, value)?;
                self.member_phases.insert((uid.to_owned(), member.to_owned()), phase);
            }
            Key::Assignment { member, rollout } => {
                self.assignments
                    .insert((member.to_owned(), rollout.to_owned()), AssignmentFacts::of(parse(name, value)?));
            }
            Key::Report { member, rollout } => {
                let Report { status, .. } = parse(name, value)?;
                self.reports.insert((member.to_owned(), rollout.to_owned()), status.fence);
            }
            Key::Info { .. } => {
                parse::<crds::AgentInfo>(name, value)?;
            }
            Key::Problem { .. } => drop(parse::<crds::AgentProblem>(name, value)?),
            Key::Reachability { .. } => {
                parse::<ReachabilityRecord>(name, value)?;
            }
            Key::Claims { uid } => {
                let record: ClaimsRecord = parse(name, value)?;
                self.claims.insert(uid.to_owned(), (record.holder.clone(), record.to_table()));
            }
            Key::Fact { uid, ref key } => {
                parse_fact(name, key, value)?;
                self.uids_with_samples.insert(uid.to_owned());
            }
            Key::Rejections { .. } => drop(parse::<rollout_core::Rejections>(name, value)?),
            Key::Retained { .. } => drop(parse::<rollout_core::RetainedState>(name, value)?),
            Key::Outbox => drop(parse::<OutboxRecord>(name, value)?),
            Key::Decision { uid, number } => {
                parse::<DecisionRecord>(name, value)?;
                self.decisions.entry(uid.to_owned()).or_default().insert(number);
            }
            // No record refers to these.
            Key::ArtifactChunk | Key::ClaimsVersion | Key::Journal | Key::ObsoleteAlert => {}
        }
        Ok(())
    }

    /// Returns all violations.
    pub fn violations(&self) -> Vec<Violation> {
        let mut violations = self.decode_failures.clone();
        self.check_rollouts(&mut violations);
        self.check_history(&mut violations);
        self.check_member_records(&mut violations);
        self.check_assignments(&mut violations);
        self.check_reports(&mut violations);
        self.check_claims(&mut violations);
        self.check_decisions(&mut violations);
        violations
    }

    /// Checks that every header has a plan, and that no plan or sample exists without a header. Every decision is
    /// committed on condition that the header is unchanged.
    fn check_rollouts(&self, violations: &mut Vec<Violation>) {
        for uid in self.headers.keys().filter(|uid| !self.plans.contains_key(*uid)) {
            violations.push(Violation::new(keys::header(uid), "the rollout has no plan"));
        }
        for uid in self.plans.keys().filter(|uid| !self.headers.contains_key(*uid)) {
            violations.push(Violation::new(keys::plan(uid), "orphaned: the rollout has no header"));
        }
        for uid in self.uids_with_samples.iter().filter(|uid| !self.headers.contains_key(*uid)) {
            violations.push(Violation::new(keys::samples_of(uid), "orphaned: the rollout has no header"));
        }
    }

    /// Checks that each payload is keyed by its hash and is still referenced.
    fn check_history(&self, violations: &mut Vec<Violation>) {
        for uid in self.run_revisions.keys().filter(|uid| !self.headers.contains_key(*uid)) {
            violations.push(Violation::new(keys::history(uid), "orphaned: the rollout has no header"));
        }
        for ((uid, revision), hash) in &self.payloads {
            let subject = || keys::payload(uid, revision);
            let latest = self.headers.get(uid).and_then(|header| header.revision.as_ref());
            let is_referenced =
                self.run_revisions.get(uid).is_some_and(|run_revisions| run_revisions.contains(revision))
                    || self.plans.get(uid).is_some_and(|earlier| earlier.contains(revision))
                    || latest == Some(revision);
            if hash != revision {
                violations.push(Violation::new(subject(), format!("key does not match the payload hash {hash}")));
            }
            if !is_referenced {
                violations.push(Violation::new(subject(), "orphaned: not referenced by the run history or the header"));
            }
        }
    }

    fn check_member_records(&self, violations: &mut Vec<Violation>) {
        for ((uid, member), phase) in &self.member_phases {
            let subject = || keys::member(uid, member);
            let Some(header) = self.headers.get(uid) else {
                violations.push(Violation::new(subject(), "orphaned: the rollout has no header"));
                continue;
            };
            // A withdrawing member may have no assignment: a recreated rollout with the same name may have taken over
            // the assignment and then removed it.
            let needs_assignment = !matches!(phase, MemberPhase::Planned | MemberPhase::Withdrawing);
            if needs_assignment && !self.assignments.contains_key(&(member.clone(), header.name.clone())) {
                violations.push(Violation::new(
                    subject(),
                    format!("the cluster is in phase {phase:?} but has no assignment"),
                ));
            }
        }
    }

    fn check_assignments(&self, violations: &mut Vec<Violation>) {
        for ((member, rollout), assignment) in &self.assignments {
            let AssignmentFacts { uid, names, intent, target, epoch } = assignment;
            let mut check = |holds: bool, message: &dyn Fn() -> String| {
                if !holds {
                    violations.push(Violation::new(keys::assignment(member, rollout), message()));
                }
            };
            check((&names.0, &names.1) == (member, rollout), &|| {
                format!("the value names cluster '{}' and rollout '{}'", names.0, names.1)
            });
            let header = self.headers.get(uid);
            check(header.is_some_and(|header| header.name == *rollout), &|| {
                format!("rollout '{rollout}' with UID {uid} not found")
            });
            check(self.member_phases.contains_key(&(uid.clone(), member.clone())), &|| {
                format!("rollout {uid} has no record for this cluster")
            });
            let needs_claim = matches!(intent, Intent::Observe | Intent::Apply);
            if needs_claim && let Some(target) = target.as_ref() {
                let claim = self
                    .claims
                    .get(uid)
                    .into_iter()
                    .chain(self.claims.values())
                    .find_map(|(_, held)| held.get(member.as_str())?.get(target));
                check(claim.is_some_and(|claim| claim.uid == *uid), &|| {
                    let holder = claim.map_or("no rollout", |claim| claim.rollout.as_str());
                    format!("intent is {} but the claim on {target} is held by {holder}", intent.as_str())
                });
            }
            check(self.epoch.is_some_and(|store_epoch| *epoch <= store_epoch), &|| {
                format!("epoch {epoch} is greater than the store epoch {:?}", self.epoch)
            });
        }
    }

    /// Checks reports. A fence higher than any that the store has issued proves that the store was rewound.
    fn check_reports(&self, violations: &mut Vec<Violation>) {
        for ((member, rollout), fence) in &self.reports {
            let subject = || keys::report(member, rollout);
            if !self.assignments.contains_key(&(member.clone(), rollout.clone())) {
                violations.push(Violation::new(subject(), "orphaned: no matching assignment"));
            }
            let highest_fence =
                self.epoch.map(|epoch| Fence { epoch, generation: revision_to_generation(self.revision) });
            if highest_fence.is_none_or(|highest_fence| *fence > highest_fence) {
                let highest_fence =
                    highest_fence.map_or_else(|| "none".to_owned(), |highest_fence| highest_fence.to_string());
                violations.push(Violation::new(
                    subject(),
                    format!("fence {fence} is greater than the highest issued fence {highest_fence}"),
                ));
            }
        }
    }

    fn check_claims(&self, violations: &mut Vec<Violation>) {
        let mut holders: BTreeMap<&Target, Vec<&String>> = BTreeMap::new();
        for (key_uid, (claim, held)) in &self.claims {
            let mut others = BTreeSet::new();
            for target in held.groups().into_keys().flat_map(|claims| claims.keys()).collect::<BTreeSet<_>>() {
                let uids = holders.entry(target).or_default();
                others.extend(uids.iter().copied());
                uids.push(key_uid);
            }
            for (other, table) in others.into_iter().filter_map(|uid| self.claims.get(uid)) {
                let mut compared = BTreeSet::new();
                violations.extend(held.iter().find_map(|(member, ours)| {
                    let theirs = table.get(member).filter(|theirs| compared.insert((ours, *theirs)))?;
                    let target = ours.keys().find(|target| theirs.contains_key(target))?;
                    let message = format!("rollout '{}' also holds {target} on cluster '{member}'", other.rollout);
                    Some(Violation::new(keys::claims(key_uid), message))
                }));
            }

            let holder = self.headers.get(&claim.uid);
            if holder.is_none_or(|header| claim.rollout != header.name) {
                let name = &claim.rollout;
                let uid = &claim.uid;
                let message = format!("orphaned: rollout '{name}' with UID {uid} not found");
                violations.push(Violation::new(keys::claims(key_uid), message));
            }
        }
    }

    fn check_decisions(&self, violations: &mut Vec<Violation>) {
        for (uid, numbers) in &self.decisions {
            let subject = |number: u64| keys::decision(uid, number);
            let Some(header) = self.headers.get(uid) else {
                let orphans =
                    numbers.first().map(|first| Violation::new(subject(*first), "orphaned: the rollout has no header"));
                violations.extend(orphans);
                continue;
            };
            for number in numbers.range(header.decisions + 1..) {
                let message = format!("the header counts only {} decisions", header.decisions);
                violations.push(Violation::new(subject(*number), message));
            }
            // A crash after a decision is committed but before old records are trimmed leaves a few extra records.
            // Later commits remove them.
            let oldest_allowed = header.decisions.saturating_sub(RETAINED_DECISIONS + 3 * ARCHIVE_INTERVAL);
            for number in numbers.range(..oldest_allowed) {
                let message = format!("older than the last {RETAINED_DECISIONS} decisions and will never be removed");
                violations.push(Violation::new(subject(*number), message));
            }
        }
        // The decisions of a finalized rollout move to the journal in separate transactions, before its header is
        // removed.
        for (uid, HeaderFacts { decisions, .. }) in self.headers.iter().filter(|(uid, _)| !self.is_finalized(uid)) {
            let newest_number = self.decisions.get(uid).and_then(|numbers| numbers.last().copied()).unwrap_or(0);
            if newest_number < *decisions {
                let message = format!("the header counts {decisions} decisions but the last record is missing");
                violations.push(Violation::new(keys::header(uid), message));
            }
        }
    }

    /// Returns true if the rollout's finalizer has been released and it has no member records left. Matches
    /// [`rollout_core::RolloutState::is_fully_deleted`].
    fn is_finalized(&self, uid: &str) -> bool {
        let is_released = self.headers.get(uid).is_some_and(|header| header.finalizer_released);
        is_released && !self.member_phases.keys().any(|(record_uid, _)| record_uid == uid)
    }
}

impl AssignmentFacts {
    fn of(spec: RolloutAssignmentSpec) -> Self {
        let target = spec.workload.as_deref().map(Target::of_assigned);
        let RolloutAssignmentSpec { member, rollout, intent, fence, .. } = spec;
        Self { uid: rollout.uid.clone(), names: (member, rollout.name.clone()), intent, target, epoch: fence.epoch }
    }
}

fn revision_to_generation(revision: u64) -> i64 {
    i64::try_from(revision).unwrap_or(i64::MAX)
}

#[cfg(test)]
#[path = "references_test.rs"]
mod tests;
