//! Values of the store that are no type of another crate.

use std::sync::Arc;

use bytes::Bytes;
use crds::{DecisionRecord, Fence, RecordedEvent};
use federated_store::{Op, When};
use mutual_tls::{Peer, Role};
use rollout_core::replay::RecordedInputs;
use rollout_core::{Campaign, Command, Decision, Event, Header, Millis, RolloutState, Run};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The record that every decision of a rollout writes: what outlives its runs, and the latest run without its members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeaderRecord {
    /// The part of the record that outlives runs.
    #[serde(flatten)]
    pub header: Header,
    /// The latest run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Run>,
}

/// The members of a rollout's campaigns, written when they change or another wave begins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PlanRecord {
    /// Members of the latest run, in their order.
    pub members: Arc<Vec<String>>,
    /// The number of these members that belong to the waves that have begun.
    pub wave_end: usize,
    /// The catch-up beside the latest run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub catch_up: Option<Campaign>,
}

impl HeaderRecord {
    /// The record that is written of this state.
    pub fn of(state: &RolloutState) -> Self {
        Self { header: state.header.clone(), run: state.run().cloned() }
    }

    /// Makes the record part of a state whose plan comes with a record of its own.
    pub fn write_to(self, state: &mut RolloutState) {
        let members = state.latest.take().map(|latest| (latest.members, latest.wave_end)).unwrap_or_default();
        state.latest = self.run.map(|run| Campaign { run, members: members.0, wave_end: members.1 });
        state.header = self.header;
    }
}

impl PlanRecord {
    /// The record that is written of this state.
    pub fn of(state: &RolloutState) -> Self {
        let (members, wave_end) =
            state.latest.as_ref().map(|latest| (Arc::clone(&latest.members), latest.wave_end)).unwrap_or_default();
        Self { members, wave_end, catch_up: state.catch_up.clone() }
    }

    /// Makes the record part of a state whose latest run is known.
    pub fn write_to(self, state: &mut RolloutState) {
        if let Some(latest) = &mut state.latest {
            (latest.members, latest.wave_end) = (self.members, self.wave_end);
        }
        state.catch_up = self.catch_up;
    }
}

/// The record of whether a member's agent is heard, as the leader last saw a change of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ReachRecord {
    /// True if the agent was heard.
    pub reachable: bool,
    /// The time since which the agent is heard, or is not.
    pub since: Millis,
    /// The time at which the agent was last heard before this was written; 0 if never.
    #[serde(default)]
    pub last_heard: Millis,
}

/// The record of a member's latest enrolment. It outlives the member: a token that was used stays used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EnrolmentRecord {
    /// The time of the enrolment in seconds since 1970, as certificates have it: those of an earlier one are not valid
    /// any more.
    pub enrolled_at: i64,
    /// The uid of the account whose token was used.
    pub token: String,
    /// Hash of the public key that was certified.
    pub key: String,
    /// The time of the enrolment.
    pub at: Millis,
}

impl EnrolmentRecord {
    /// The member as its certificate names it.
    pub fn peer(&self, member: &str) -> Peer {
        Peer { enrolled_at: self.enrolled_at, ..Peer::new(Role::Member, member) }
    }
}

/// The record that the store has to learn anew what it lost, and whether that is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RecoveryRecord {
    /// The store's epoch since then. What was told under an earlier one has to be told by the members.
    pub epoch: i64,
    /// The reason why the store has to learn anew.
    pub cause: Cause,
    /// The time since which the store has to learn anew.
    pub at: Millis,
    /// True if members are still waited for and runs adopted, so that nothing else is decided.
    pub open: bool,
}

/// The reason why a store has to learn anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Cause {
    /// The store is empty: it is new, or everything was lost.
    Rebuilt,
    /// The store was restored from a backup.
    Restored,
    /// The store is behind what others know, and nobody had said so.
    WentBack,
}

/// The record of what is known of the hub's own past.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HubRecord {
    /// The number of times that people have accepted the hub as it is.
    pub accepted: u64,
    /// The finding that the hub was restored from an older backup, until a person accepts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewound: Option<Rewind>,
}

/// The finding that the hub was restored from an older backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rewind {
    /// The time since which it is known that the hub was restored.
    pub since: Millis,
    /// The evidence, for people.
    pub told: String,
}

/// The finding that a member knows of an assignment that this store never gave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Ahead {
    /// Epoch of the store when it was told; a new one answers it.
    pub under: i64,
    /// The assignment's fence, above all that the store had given.
    pub fence: Fence,
    /// The time at which the store was told.
    pub at: Millis,
}

/// The proof that the store is behind what the hub knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Proof {
    /// The store's own fence when the proof was found.
    pub fence: Fence,
    /// The evidence, for people.
    pub told: String,
    /// The time at which the proof was found.
    pub at: Millis,
}

/// A decision with what it takes to take it again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Replayable {
    /// The decision as people read it.
    #[serde(flatten)]
    pub decision: DecisionRecord,
    /// Version of the program that decided.
    #[serde(default)]
    pub version: String,
    /// The digest of the decision: see [`rollout_core::replay::digest`].
    #[serde(default)]
    pub digest: String,
    /// The inputs that the decision was taken on; none of versions that didn't record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<RecordedInputs>,
}

/// The record of a decision that a replica took.
pub(crate) fn record_of(decision: &Decision, at: Millis, (by, term): (&str, u64)) -> DecisionRecord {
    let (header, run) = (&decision.state.header, decision.state.run());
    let paused = run.filter(|run| run.strategy.paused).map(|_| "Paused".to_owned());
    DecisionRecord {
        number: header.decisions,
        at,
        by: by.to_owned(),
        term,
        rollout: header.name.clone(),
        run: header.runs_started,
        step: run.and_then(|run| i64::try_from(run.step + 1).ok()).unwrap_or_default(),
        stage: run.map(|run| run.stage.as_str().to_owned()).unwrap_or_default(),
        held_for: paused.or_else(|| header.held_for.clone()).unwrap_or_default(),
        commands: commands_of(decision),
        events: events_of(decision),
    }
}

/// An event as it is recorded.
pub(crate) fn recorded(event: &Event) -> RecordedEvent {
    let kind = match event.kind {
        rollout_core::EventKind::Normal => "Normal",
        rollout_core::EventKind::Warning => "Warning",
    };
    RecordedEvent { kind: kind.to_owned(), reason: event.reason.to_owned(), message: event.message.clone() }
}

/// The assignments of a decision to members, in order, each as "member-1: Apply", or "member-1: Return, drift
/// reported".
pub(crate) fn commands_of(decision: &Decision) -> Vec<String> {
    let lines = decision.commands.iter().filter_map(|command| match command {
        Command::Assign { member, spec } => {
            let drift = if spec.on_drift.is_repair() { "" } else { ", drift reported" };
            Some(format!("{member}: {}{drift}", spec.intent.as_str()))
        }
        Command::Forget { member } => Some(format!("{member}: forget")),
        Command::TakeUp { member } => Some(format!("{member}: take up")),
        Command::AcceptHub => Some("accept the hub".to_owned()),
        Command::Claim { member, target, .. } => Some(format!("{member}: claim {target}")),
        Command::Release { member, target } => Some(format!("{member}: release {target}")),
        Command::ReleaseFinalizer => Some("release the finalizer".to_owned()),
        Command::Announce { .. } => None,
    });
    lines.collect()
}

/// The events of a decision for people.
pub(crate) fn events_of(decision: &Decision) -> Vec<RecordedEvent> {
    let events = decision.commands.iter().filter_map(|command| match command {
        Command::Announce { event } => Some(recorded(event)),
        _ => None,
    });
    events.collect()
}

/// A put of a value as JSON.
pub(crate) fn put<T: Serialize>(key: String, value: &T) -> Result<Op, serde_json::Error> {
    Ok(Op::Put { key, value: Bytes::from(serde_json::to_vec(value)?) })
}

/// The condition that a key is still as it was seen: at this revision, or absent.
pub(crate) fn unchanged(key: String, revision: Option<u64>) -> When {
    match revision {
        Some(revision) => When::At { key, revision },
        None => When::Absent { key },
    }
}

/// A value from JSON. One that can't be read is reported and left out: the rest of the store still counts.
pub(crate) fn read<T: DeserializeOwned>(key: &str, value: &[u8]) -> Option<T> {
    match serde_json::from_slice(value) {
        Ok(value) => Some(value),
        Err(error) => {
            tracing::error!(key, %error, "a record of the store can't be read; it is left out");
            None
        }
    }
}
