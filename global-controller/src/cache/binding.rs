//! Decides which cluster a member is bound to, and whether its agent may act (rule 53). No I/O.
//!
//! Any replica stores what an agent reaches as an [`ObservedCluster`]. The leader alone turns those into bindings, so the
//! first member to reach a cluster keeps it. The store and [`BINDING_ANNOTATION`] restore each other, and the higher
//! serial wins. That is also how an operator rebinds a member, and why a value restored from Git cannot undo it.

use crds::{BINDING_ANNOTATION, BOUND_CONDITION, BindRequest, Binding, BindingMode, MemberCluster, Reason};
use kube::ResourceExt as _;
use rollout_core::{ConditionSummary, TimeDelta, Timestamp};

use super::mirror::Bindings;
use crate::common::records::{BindingRecord, ObservedCluster};

/// How far an annotation's serial may be ahead of the clock. Later values are ignored, because every rebinding must
/// exceed the serial.
const MAX_AHEAD: TimeDelta = TimeDelta::from_days(1);

/// Why a member is or is not bound to the cluster that its agent reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BindingState<'a> {
    /// No agent has asked for a binding.
    NotReported,
    /// The ID has never been readable. The member works without it.
    Unbound,
    Bound {
        id: &'a str,
    },
    /// The member is bound to `id`, but its agent can no longer read an ID.
    Unverified {
        id: &'a str,
    },
    Changed {
        id: &'a str,
        observed: &'a str,
    },
    Duplicate {
        original: &'a str,
        observed: &'a str,
    },
    Ignored {
        original: &'a str,
    },
}

impl<'a> BindingState<'a> {
    /// Returns the state of a member, given the cluster that its agent last reached.
    pub fn of(bindings: &'a Bindings, member: &str) -> Self {
        let observed = bindings.observed_cluster(member).map(|cluster| cluster.request.cluster_id.as_str());
        Self::for_agent(bindings.record(member), observed)
    }

    /// Returns the state for an agent that reaches the cluster `observed`.
    pub fn for_agent(record: Option<&'a BindingRecord>, observed: Option<&'a str>) -> Self {
        let Some(record) = record else { return Self::NotReported };
        let id = record.binding.cluster_id.as_str();
        match (record.duplicate_of.as_deref(), observed.unwrap_or(id)) {
            (Some(original), _) if record.mode == BindingMode::Ignored => Self::Ignored { original },
            (Some(original), observed) => Self::Duplicate { original, observed },
            _ if id.is_empty() => Self::Unbound,
            (None, "") => Self::Unverified { id },
            (None, observed) if observed != id => Self::Changed { id, observed },
            (None, _) => Self::Bound { id },
        }
    }

    /// Checks that the binding allows the agent to act. The error has the explanation and the next step.
    pub fn check_may_act(self, member: &str) -> Result<(), String> {
        let may_act = matches!(self, Self::NotReported | Self::Unbound | Self::Bound { .. });
        if may_act { Ok(()) } else { Err(self.condition(member).message) }
    }

    /// Returns the `Bound` condition.
    pub fn condition(self, member: &str) -> ConditionSummary {
        const GRANT: &str = "Grant the agent get on the namespace kube-system";
        let rebind = crds::command!("kubectl clusterrollout rebind {member}", member);
        let (status, reason, message) = match self {
            Self::NotReported => (None, "NotReported", "No agent has reported a cluster ID".to_owned()),
            Self::Bound { id } => (Some(true), "Bound", format!("Bound to cluster ID {id}")),
            Self::Unbound => (
                None,
                "ClusterIDUnreadable",
                format!(
                    "The agent cannot read the cluster ID, so the member works unbound: a change of cluster is not detected. {GRANT}."
                ),
            ),
            Self::Unverified { id } => (
                Some(false),
                "ClusterIDUnreadable",
                format!(
                    "Member {member} is bound to cluster ID {id}, but its agent can no longer read the ID. {GRANT}. To work unbound instead, run: {rebind} --unbound"
                ),
            ),
            Self::Changed { id, observed } => (
                Some(false),
                "ClusterChanged",
                format!(
                    "Member {member} is bound to cluster ID {id}, but its agent reaches cluster ID {observed}. If that is a mistake, correct the kubeconfig or remove the copied credentials. If the cluster was rebuilt, run: {rebind} --cluster-id={observed}"
                ),
            ),
            Self::Duplicate { original, observed } => (
                Some(false),
                "DuplicateCluster",
                format!(
                    "Member {member} is the same cluster as member {original} (cluster ID {}). To rename the cluster, delete MemberCluster {original}. If the two are clones, use --distinct in the following command. To leave {member} out of rollouts, run: {rebind} --ignore",
                    if observed.is_empty() { "unreadable" } else { observed }
                ),
            ),
            Self::Ignored { original } => (
                Some(false),
                Reason::DuplicateIgnored.as_str(),
                format!(
                    "Member {member} is the same cluster as member {original} and is left out of rollouts while that member exists. To undo that, run: {rebind}"
                ),
            ),
        };
        ConditionSummary { kind: BOUND_CONDITION, status, reason: reason.to_owned(), message }
    }
}

/// Returns the binding in the member's annotation.
pub(crate) fn annotated(object: &MemberCluster, now: Timestamp) -> Option<(Binding, BindingMode)> {
    let parsed = Binding::from_annotation(&object.name_any(), object.annotations().get(BINDING_ANNOTATION)?);
    parsed.filter(|(binding, _)| Timestamp::from_millis(binding.serial) < now + MAX_AHEAD)
}

/// Returns whether the hub shows nothing newer than the stored record, so that the leader has no rebinding, recreation
/// or store loss left to process.
pub(crate) fn is_current(stored: Option<&BindingRecord>, object: &MemberCluster, now: Timestamp) -> bool {
    stored.is_none_or(|stored| Some(stored.member_uid.as_str()) == object.metadata.uid.as_deref().or(Some("")))
        && newer_annotation(stored, object, now).is_none()
}

fn newer_annotation(
    stored: Option<&BindingRecord>,
    object: &MemberCluster,
    now: Timestamp,
) -> Option<(Binding, BindingMode)> {
    annotated(object, now).filter(|(binding, _)| stored.is_none_or(|stored| stored.binding.serial < binding.serial))
}

/// Returns the member's record, updated for its `MemberCluster`. Returns `None` if the member has no binding, or if the
/// object was recreated. On a restored hub, objects may have been applied again without their annotation.
pub(crate) fn record_from_hub(
    bindings: &Bindings,
    object: &MemberCluster,
    is_hub_restored: bool,
    now: Timestamp,
) -> Option<BindingRecord> {
    let name = object.name_any();
    let member_uid = object.uid().unwrap_or_default();
    let stored = bindings.record(&name);
    if let Some((mut binding, mode)) = newer_annotation(stored, object, now) {
        let is_exclusive = |other: &&String| {
            **other != name && bindings.record(other).is_some_and(|record| record.mode == BindingMode::Exclusive)
        };
        if mode != BindingMode::Distinct && bindings.bound_to(&binding.cluster_id).any(|other| is_exclusive(&other)) {
            binding.cluster_id.clear();
        }
        let former_id = stored.map(|stored| stored.binding.cluster_id.clone()).filter(|id| *id != binding.cluster_id);
        return Some(BindingRecord { binding, mode, member_uid, duplicate_of: None, former_id });
    }
    let is_same = |stored: &&BindingRecord| {
        stored.member_uid == member_uid || is_hub_restored || annotated(object, now).is_some()
    };
    stored.filter(is_same).map(|stored| BindingRecord { member_uid: member_uid.clone(), ..stored.clone() })
}

/// Returns the record after an agent has reached a cluster. A binding that has an ID never changes.
pub(crate) fn record_after_observation(
    bindings: &Bindings,
    mut record: BindingRecord,
    ObservedCluster { request, .. }: &ObservedCluster,
) -> BindingRecord {
    // When the cluster is rebuilt, its ignored names reach the new ID before the original is rebound to it.
    let stays_ignored = record.mode == BindingMode::Ignored
        && record.duplicate_of.as_deref().is_some_and(|original| bindings.record(original).is_some());
    if record.binding.cluster_id.is_empty() && !stays_ignored {
        record.duplicate_of =
            if record.mode == BindingMode::Distinct { None } else { find_original(bindings, request) };
        if record.duplicate_of.is_none() {
            record.binding.cluster_id.clone_from(&request.cluster_id);
            record.mode = if record.mode == BindingMode::Ignored { BindingMode::Exclusive } else { record.mode };
        }
    }
    record
}

/// Returns the other member that is bound to the cluster that an agent reaches.
fn find_original(bindings: &Bindings, BindRequest { member, cluster_id, owner }: &BindRequest) -> Option<String> {
    if !cluster_id.is_empty() {
        return bindings.bound_to(cluster_id).find(|other| *other != member).cloned();
    }
    let owner = owner.as_ref().filter(|owner| owner.member != *member)?;
    let record = bindings.record(&owner.member)?;
    (record.binding.serial == owner.serial && record.duplicate_of.is_none()).then(|| owner.member.clone())
}

/// Returns the value to write to [`BINDING_ANNOTATION`], if the annotation is missing or outdated.
pub(crate) fn pending_annotation(stored: &BindingRecord, object: &MemberCluster, now: Timestamp) -> Option<String> {
    let value = stored.binding.to_annotation(&object.name_any(), stored.mode);
    let is_written = object.annotations().get(BINDING_ANNOTATION) == Some(&value);
    (is_current(Some(stored), object, now) && !is_written).then_some(value)
}
