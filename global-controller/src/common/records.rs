//! Store record types that the controller defines, and helpers to encode and decode records.

pub(crate) mod format;
pub(crate) mod migrations;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use crds::{Content, DecisionRecord, EarlierRun, Fence, Reason, RecordedEvent, Revision, RevisionInfo};
use mtls::{Peer, Role};
use rollout_core::{
    Claim, ClaimTable, Command, Decision, Event, Fact, FactKey, Header, History, MemberClaims, MemberName,
    RolloutNotification, RolloutState, Run, RunId, RunNumber, Target, Timestamp,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use store::{Op, Precondition};

/// The `MemberCluster` annotation that holds "NAME/SECONDS": the member's name and [`EnrollmentRecord::enrolled_at`]. The
/// name keeps the annotation from applying to a copy of the object.
pub(crate) const ENROLLMENT_ANNOTATION: &str = "rollout.example.com/enrolled-at";

/// The first byte of a compressed value, followed by the size and an LZ4 block. JSON never starts with it.
const COMPRESSED: u8 = 0;
/// Typical records, which let LZ4 compress the field names of a single one. This is part of the stored format: values refer
/// to it by their distance from its end, so any change but an addition at the start needs another first byte.
const DICTIONARY: &[u8] = include_bytes!("records.dictionary");
/// The maximum number of members, and of objects, that a decision record names for a change to claims.
const MAX_LISTED_NAMES: usize = 5;

/// The header record, which every decision writes: the state that outlives runs, and the latest run without its
/// members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeaderRecord {
    /// The state that outlives runs.
    #[serde(flatten)]
    pub header: Header,
    /// The latest run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Run>,
}

/// The plan and the earlier runs. Written when they change or a step admits members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PlanRecord {
    /// The planned members, in rollout order.
    pub members: Arc<Vec<MemberName>>,
    /// The members that the latest run has admitted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub admitted: Arc<BTreeSet<MemberName>>,
    /// The runs before the latest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Run>,
    /// The earlier runs whose list of objects is left out, because the payload record of their revision has it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub without_objects: BTreeSet<RunId>,
}

impl HeaderRecord {
    /// Extracts the record from a state.
    pub fn of(state: &RolloutState) -> Self {
        let run = state.run().map(|run| Run { admitted: Arc::default(), ..run.clone() });
        Self { header: state.header.clone(), run }
    }

    /// Applies the record to a state, preserving what the plan record holds.
    pub fn write_to(self, state: &mut RolloutState) {
        let admitted = state.runs.pop().map(|run| run.admitted).unwrap_or_default();
        if self.run.is_none() {
            state.runs.clear();
        }
        state.runs.extend(self.run.map(|run| Run { admitted, ..run }));
        state.header = self.header;
    }
}

impl PlanRecord {
    /// Extracts the record from a state.
    pub fn of(state: &RolloutState) -> Self {
        let members = Arc::clone(&state.plan);
        let Some((latest, earlier)) = state.runs.split_last() else { return Self { members, ..Self::default() } };
        Self { members, admitted: Arc::clone(&latest.admitted), earlier: earlier.to_vec(), ..Self::default() }
    }

    /// Leaves out the objects of the payloads that are already `stored`. A list can take 160 KiB, so those of a pipeline's
    /// runs would not fit in one transaction.
    #[must_use]
    pub fn compact(mut self, stored: &History) -> Self {
        for run in &mut self.earlier {
            if stored.payloads.get(&run.revision).is_some_and(|payload| payload.content == run.payload.content)
                && let Content::Manifests(manifests) = &mut run.payload.content
            {
                manifests.objects = Vec::new().into();
                manifests.omitted.clear();
                manifests.images = crds::CopyOnWrite::default();
                self.without_objects.insert(run.id);
            }
        }
        self
    }

    /// Applies the record to a state whose latest run and payloads are already set. Their keys sort before that of the plan.
    pub fn write_to(mut self, state: &mut RolloutState) {
        for run in self.earlier.iter_mut().filter(|run| self.without_objects.contains(&run.id)) {
            if let Some(stored) = state.history.payloads.get(&run.revision) {
                run.payload.content = stored.content.clone();
            }
        }
        let latest = state.runs.pop().map(|run| Run { admitted: self.admitted, ..run });
        state.runs = self.earlier;
        state.runs.extend(latest);
        state.plan = self.members;
    }
}

/// All claims of one rollout. Its size grows with objects plus members, not with their product.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClaimsRecord {
    #[serde(flatten)]
    pub holder: Claim,
    /// Pairs of objects and the members in which exactly these objects are claimed. Usually there is one.
    pub groups: Vec<(BTreeSet<Target>, Vec<MemberName>)>,
}

impl ClaimsRecord {
    /// Returns the record of one rollout's claims, or `None` if it has none.
    pub fn of(held: &ClaimTable) -> Option<Self> {
        let holder = held.values().next()?.values().next()?.clone();
        let groups = held
            .groups()
            .into_iter()
            .map(|(claims, members)| (claims.keys().cloned().collect(), members.into_iter().cloned().collect()));
        Some(Self { holder, groups: groups.collect() })
    }

    /// Returns the claims by member.
    pub fn to_table(&self) -> ClaimTable {
        let entries = self.groups.iter().flat_map(|(targets, members)| {
            let claims: MemberClaims = targets.iter().map(|target| (target.clone(), self.holder.clone())).collect();
            members.iter().map(move |member| (member.clone(), claims.clone()))
        });
        entries.collect()
    }
}

/// A member's reachability, as of the last change that the leader observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ReachabilityRecord {
    /// True if the agent is reachable.
    pub reachable: bool,
    /// The time of the last change.
    pub since: Timestamp,
    /// The time of the last heartbeat before this record was written, if there was one.
    #[serde(default)]
    pub last_seen: Option<Timestamp>,
}

/// The cluster that a member is bound to (rule 53). Only the leader writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BindingRecord {
    pub binding: crds::Binding,
    pub mode: crds::BindingMode,
    /// `metadata.uid` of the `MemberCluster` that the binding belongs to.
    pub member_uid: String,
    /// The member that was bound first to the cluster that this member's agent reaches. The binding then has no ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicate_of: Option<String>,
    /// The cluster ID that the member had before an operator rebound it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_id: Option<String>,
}

/// The cluster that an agent of a member last reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ObservedCluster {
    #[serde(flatten)]
    pub request: crds::BindRequest,
    /// The time at which the record was written.
    pub at: Timestamp,
}

/// A member's latest enrollment. It outlives the member, so that a used token stays used and a revoked certificate stays
/// revoked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EnrollmentRecord {
    /// The enrollment time in Unix seconds, as stored in certificates. Certificates of earlier enrollments are invalid.
    /// A revocation raises this value above that of every issued certificate.
    pub enrolled_at: i64,
    /// The UID of the service account whose token was used.
    pub token: String,
    /// The hash of the certified public key.
    pub key: String,
    /// The time of the enrollment.
    pub at: Timestamp,
    /// `metadata.uid` of the `MemberCluster` that the enrollment belongs to.
    #[serde(default)]
    pub member_uid: String,
    /// `metadata.generation` of that `MemberCluster`. Only later changes revoke the enrollment.
    #[serde(default)]
    pub member_generation: i64,
    /// The hub marker that the leader wrote after the enrollment, or `None` until then. A hub with a lower marker was
    /// restored to a time before the enrollment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hub_marker: Option<HubMarker>,
    /// Why the enrollment was revoked, if it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked: Option<RevocationCause>,
}

/// The change to a `MemberCluster` that revoked its certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RevocationCause {
    /// The `MemberCluster` was deleted.
    Deleted,
    /// The connection type changed to `Kubeconfig`.
    Agentless,
}

impl RevocationCause {
    /// Returns the explanation and the next step, for the agent's log and the member's condition.
    pub fn message(self, member: &str) -> String {
        let cause = match self {
            Self::Deleted => "its MemberCluster was deleted",
            Self::Agentless => "its connection type changed to Kubeconfig",
        };
        format!(
            "The certificate of cluster '{member}' was revoked because {cause}. To enroll the cluster again, run: {}",
            crds::command!("kubectl clusterrollout enroll {member}", member)
        )
    }
}

impl EnrollmentRecord {
    /// Returns the member's certificate identity.
    pub fn peer(&self, member: &str) -> Peer {
        Peer { enrolled_at: self.enrolled_at, ..Peer::new(Role::Member, member) }
    }
}

/// Tracks the recovery of lost store state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RecoveryRecord {
    /// The epoch that started the recovery. Members must upload their assignments from earlier epochs.
    pub epoch: i64,
    /// The cause of the recovery.
    pub cause: RecoveryCause,
    /// The time at which the recovery started.
    pub at: Timestamp,
    /// True while the leader waits for members and adopts runs. No other decisions are made meanwhile.
    pub open: bool,
}

/// The cause of a store recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum RecoveryCause {
    /// The store is empty, because it is new or all data was lost.
    Rebuilt,
    /// The store was restored from a backup.
    Restored,
    /// The store was found to be behind the hub or the members, without an explicit restore.
    Rewound,
}

/// Tracks restores of the hub from a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HubRecord {
    /// The number of times that users have accepted a restored hub.
    pub accepted: u64,
    /// A detected hub restore, until a user accepts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<HubRestore>,
    /// The marker that the controller last wrote to the hub, or `None` if it wrote none since the last acceptance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub marker: Option<HubMarker>,
}

/// A counter on the hub that only the controller writes. It never decreases unless the hub is restored or replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HubMarker {
    /// The UID of the `ConfigMap` that contains the counter, or an empty string if it does not exist.
    pub uid: String,
    /// The value of the counter, or 0 if it is not set.
    pub count: u64,
}

/// A detected restore of the hub from an older backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HubRestore {
    /// The time at which the restore was detected.
    pub since: Timestamp,
    /// A description of the evidence, for users.
    pub evidence: String,
}

/// Records that a member holds an assignment that this store never issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AheadRecord {
    /// The store's epoch at the time of the report. A new epoch resolves the record.
    pub store_epoch: i64,
    /// The assignment's fence, which exceeds every assignment fence that the store had issued.
    pub fence: Fence,
    /// The time of the report.
    pub at: Timestamp,
}

/// Evidence that the store is behind the hub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RewindEvidence {
    /// The store's epoch and revision at the time of detection, in the form of an assignment fence.
    pub fence: Fence,
    /// A description of the evidence, for users.
    pub message: String,
    /// The time of detection.
    pub at: Timestamp,
}

/// Builds the record of a decision that started from `before`. `term` is the leader term of the deciding replica.
pub(crate) fn decision_record(
    before: &RolloutState,
    decision: &Decision,
    at: Timestamp,
    replica_id: &str,
    term: u64,
) -> DecisionRecord {
    let state = &decision.state;
    let header = &state.header;
    let events = recorded_events(decision);
    let moved = state.runs.iter().map(|run| run.number).filter(|run| position(state, *run) != position(before, *run));
    let mut earlier: BTreeSet<RunNumber> =
        moved.chain(events.iter().filter_map(|event| event.run.map(RunNumber::new))).collect();
    earlier.remove(&header.runs_started);
    let EarlierRun { stage, step, pods, phase, .. } =
        position(state, state.run().map_or(RunNumber::NONE, |run| run.number));
    DecisionRecord {
        number: header.decisions,
        at: at.as_millis(),
        by: replica_id.to_owned(),
        term,
        rollout: header.name.to_string(),
        run: header.runs_started.get(),
        stage,
        step,
        pods,
        phase,
        hold_reason: if header.paused {
            Reason::Paused.to_string()
        } else {
            header.held_for.as_ref().map(Reason::to_string).unwrap_or_default()
        },
        earlier_runs: earlier.into_iter().map(|run| position(state, run)).collect(),
        commands: format_commands(decision),
        events,
    }
}

fn position(state: &RolloutState, number: RunNumber) -> EarlierRun {
    let Some(run) = state.runs.iter().find(|run| run.number == number) else {
        return EarlierRun { run: number.get(), ..EarlierRun::default() };
    };
    EarlierRun {
        run: number.get(),
        stage: run.stage_name().to_string(),
        step: i64::try_from(run.step_number()).unwrap_or_default(),
        pods: run.step_pods(),
        phase: run.phase.as_str().to_owned(),
        hold_reason: if state.header.paused && run.is_progressing() {
            Reason::Paused.to_string()
        } else {
            String::new()
        },
    }
}

/// Returns the version, commit and source of a revision, if a run or the history has its payload.
pub(crate) fn revision_info<'a>(state: &'a RolloutState, revision: &Revision) -> Option<&'a RevisionInfo> {
    let of_run = state.runs.iter().rfind(|run| run.revision == *revision).map(|run| &run.payload);
    Some(&of_run.or_else(|| state.history.payloads.get(revision))?.info)
}

/// Converts an Event to its stored form.
pub(crate) fn recorded_event(event: &Event) -> RecordedEvent {
    let kind = match event.kind {
        rollout_core::EventKind::Normal => "Normal",
        rollout_core::EventKind::Warning => "Warning",
    };
    RecordedEvent {
        kind: kind.to_owned(),
        reason: event.reason.to_string(),
        message: event.message.clone(),
        run: event.run.map(RunNumber::get),
        evidence: event.evidence.clone(),
    }
}

/// Formats the commands of a decision in order, such as "member-1: Apply" or "member-1: Rollback, drift reported".
fn format_commands(decision: &Decision) -> Vec<String> {
    let lines = decision.commands.iter().filter_map(|command| match command {
        Command::Assign { member, spec } => {
            let drift = if spec.on_drift.is_repair() { "" } else { ", drift reported" };
            Some(format!("{member}: {}{drift}", spec.intent.as_str()))
        }
        Command::Forget { member } => Some(format!("{member}: remove")),
        Command::DeleteUpload { member } => Some(format!("{member}: adopt")),
        Command::SetRetained { member, state: Some(_), .. } => Some(format!("{member}: retain the previous state")),
        Command::SetRetained { member, .. } => Some(format!("{member}: take over the retained previous state")),
        Command::SetRejections { rejections: Some(_), .. } => Some("retain the rejections".to_owned()),
        Command::SetRejections { .. } => Some("take over the retained rejections".to_owned()),
        Command::AcceptHub => Some("accept the restored hub".to_owned()),
        Command::Claim { members, targets, .. } => {
            Some(format!("{}: claim {}", format_names(members), format_names(targets)))
        }
        Command::Release { members, targets } => {
            Some(format!("{}: release {}", format_names(members), format_names(targets)))
        }
        Command::ReleaseFinalizer => Some("release the finalizer".to_owned()),
        Command::EmitEvent { .. } => None,
    });
    lines.collect()
}

fn format_names(names: &[impl ToString]) -> String {
    let listed = names.iter().take(MAX_LISTED_NAMES).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_LISTED_NAMES) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

/// Returns the Events of a decision.
fn recorded_events(decision: &Decision) -> Vec<RecordedEvent> {
    let events = decision.commands.iter().filter_map(|command| match command {
        Command::EmitEvent { event } => Some(recorded_event(event)),
        _ => None,
    });
    events.collect()
}

/// Returns an operation that writes a value as JSON.
pub(crate) fn put<T: Serialize>(key: String, value: &T) -> Result<Op, serde_json::Error> {
    Ok(Op::Put { key, value: Bytes::from(serde_json::to_vec(value)?) })
}

/// Like [`put`], for records whose size or number grows with the fleet. [`decode`] reads both forms.
pub(crate) fn put_compressed<T: Serialize>(key: String, value: &T) -> Result<Op, serde_json::Error> {
    Ok(Op::Put { key, value: compress(value)? })
}

/// Returns the compressed JSON of a value.
pub(crate) fn compress<T: Serialize>(value: &T) -> Result<Bytes, serde_json::Error> {
    let block = lz4_flex::block::compress_prepend_size_with_dict(&serde_json::to_vec(value)?, DICTIONARY);
    Ok([&[COMPRESSED], block.as_slice()].concat().into())
}

/// Returns the JSON of a stored value. A damaged value is returned unchanged, so that parsing it fails.
pub(crate) fn to_json(value: &[u8]) -> Cow<'_, [u8]> {
    let block = value.strip_prefix(&[COMPRESSED]);
    block
        .and_then(|block| lz4_flex::block::decompress_size_prepended_with_dict(block, DICTIONARY).ok())
        .map_or(Cow::Borrowed(value), Cow::Owned)
}

/// Returns the bytes that an operation adds to a transaction.
pub(crate) fn op_size(op: &Op) -> usize {
    match op {
        Op::Put { key, value } => key.len() + value.len(),
        Op::Delete { key } => key.len(),
    }
}

/// Returns the transaction precondition that a key is still at `revision`, or still absent.
pub(crate) fn unchanged(key: String, revision: Option<u64>) -> Precondition {
    match revision {
        Some(revision) => Precondition::AtRevision { key, revision },
        None => Precondition::Absent { key },
    }
}

/// Parses a record of the current or an earlier format.
pub(crate) fn parse<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T, serde_json::Error> {
    parse_with(key, value, |json| serde_json::from_str(json))
}

/// Like [`parse`], for the fact of a gate. Its key determines its type.
pub(crate) fn parse_fact(key: &str, fact: &FactKey, value: &[u8]) -> Result<Fact, serde_json::Error> {
    parse_with(key, value, |json| Fact::from_json(fact.clone(), json))
}

fn parse_with<T>(key: &str, value: &[u8], read: impl FnOnce(&str) -> serde_json::Result<T>) -> serde_json::Result<T> {
    let json = to_json(value);
    let json = std::str::from_utf8(&json).map_err(serde::de::Error::custom)?;
    read(&migrations::migrate(key, json))
}

/// Like [`parse`], but logs the error. `None` means that the record is unreadable, and never that it is absent.
pub(crate) fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> Option<T> {
    parse(key, value).inspect_err(|error| tracing::error!(key, %error, "unreadable store record")).ok()
}

/// The notifications of one decision, until all receivers have them. The record can outlive its rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutboxRecord {
    pub rollout: String,
    pub uid: String,
    /// The name under which the rollout shares rate limits and the capacity of the outbox.
    pub tenant: String,
    /// The time of the decision.
    pub at: Timestamp,
    /// The labels of the rollout at that time.
    #[serde(default, skip_serializing_if = "rollout_core::OwnerLabels::is_empty")]
    pub labels: rollout_core::OwnerLabels,
    /// Delivered entries stay, because an entry's position is part of its ID.
    pub entries: Vec<OutboxEntry>,
}

/// A notification, and the names of the receivers that have yet to get it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutboxEntry {
    pub notification: RolloutNotification,
    pub receivers: BTreeSet<String>,
}
