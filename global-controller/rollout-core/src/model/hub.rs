//! Hub state other than the rollout object: its members, and what is needed to detect a restore (rule 43).

use std::collections::{BTreeMap, BTreeSet};

use crds::Scopes;
use serde::{Deserialize, Serialize};

use crate::common::{MemberMap, MemberName, Timestamp, format};
use crate::model::{Dependencies, OwnerLabels, Policies, Problem, ProblemScope, Provenance};

/// The state of the hub, other than the rollout object.
#[allow(clippy::struct_excessive_bools)] // The flags are independent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HubInfo {
    /// The hash of the rollout's spec, or `None` if the object no longer exists.
    pub spec: Option<SpecHash>,
    /// What the rollout's metadata says about the origin of its payload, or `None` if the object no longer exists.
    pub provenance: Option<Provenance>,
    /// Whether the removal of the object's finalizer was observed, regardless of who removed it.
    pub finalizer_removed: bool,
    /// Whether a deletion leaves the members as they are: it has `--cascade=orphan`, or has bypassed the finalizer.
    pub is_orphaned: bool,
    /// Whether the object no longer exists, and another rollout has its name or changes one of its objects.
    pub replaced: bool,
    /// The number of times that an operator has accepted a restored hub. Each acceptance invalidates earlier
    /// observations.
    pub accepted: u64,
    /// The detected hub restore, until an operator accepts it.
    pub restored: Option<HubRestore>,
    /// The scopes that the rollout changes, according to its spec and its published `deployedScopes`.
    pub scopes: Scopes,
    /// The labels of the rollout that its alerts carry.
    pub labels: OwnerLabels,
    /// The member that represents the hub, if the rollout's objects are on the hub. Its agent acts for all members.
    pub member: Option<HubMember>,
    /// The state of the rollouts in `dependsOn`.
    pub dependencies: Dependencies,
    /// The policies that can apply to the rollout.
    pub policies: Policies,
}

/// The member that represents the hub itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HubMember {
    /// The name of its `MemberCluster`.
    pub name: MemberName,
    /// The state of the member.
    pub info: MemberInfo,
}

/// A detected restore of the hub from an older backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HubRestore {
    /// The time at which the restore was detected.
    pub since: Timestamp,
    /// A description of the evidence.
    pub evidence: String,
}

/// Identifies a spec by its hash and the controller release that computed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SpecHash {
    /// The controller release that parsed the spec. Other releases may have different fields and defaults.
    pub release: String,
    /// The hash of the parsed spec.
    pub hash: String,
}

/// The spec that the last decision was based on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SeenSpec {
    /// The rollout's `metadata.generation`.
    pub generation: i64,
    /// The hash of the spec, independent of the generation.
    pub spec: SpecHash,
    /// The number of times that a restored hub had been accepted at that point.
    pub accepted: u64,
}

/// The state of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// The labels of the `MemberCluster`.
    pub labels: BTreeMap<String, String>,
    /// The annotations of the `MemberCluster` that `spec.substitute` can refer to.
    pub annotations: BTreeMap<String, String>,
    /// The state of the connection to the member's agent.
    pub reachable: Reachability,
    /// Whether the member is cordoned, which excludes it from new waves.
    pub cordoned: bool,
    /// Whether the `MemberCluster` is being deleted, and waits for the rollouts to release it (rule 36).
    pub is_leaving: bool,
    /// Whether the store knows the member's assignments. False only after a store loss or rewind, until the member
    /// uploads them.
    pub uploaded: bool,
    /// The API level that the member's agent supports (see [`crds::AGENT_API_LEVEL`]). 1 if the agent has not reported
    /// one.
    pub api_level: i32,
    /// The error that blocks the member's agent. It appears in messages and affects no decision.
    pub problem: Option<String>,
    /// The cluster that the member is bound to.
    pub binding: crds::Binding,
    /// The explanation and the next step, if the member's agent reaches another cluster or the cluster of another member
    /// (rule 53). The member is then unreachable.
    pub mismatch: Option<String>,
}

/// The state of the connection to a member's agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reachability {
    /// The agent sent a heartbeat recently.
    Reachable,
    /// The agent has not sent a heartbeat for too long.
    Unreachable,
    /// A new leader has not received a heartbeat from the agent yet.
    Unknown,
}

impl MemberInfo {
    /// Returns a copy that has only the annotations with these keys.
    #[must_use]
    pub fn with_annotations(&self, keys: &BTreeSet<String>) -> Self {
        let mut info = self.clone();
        info.annotations.retain(|key, _| keys.contains(key));
        info
    }

    /// Returns the value of a label, or an empty string if the member does not have it.
    pub(crate) fn label(&self, key: &str) -> &str {
        self.labels.get(key).map_or("", String::as_str)
    }
}

impl Problem {
    /// Returns a copy whose message names the affected `members`.
    #[must_use]
    pub fn with_member_names(&self, members: &MemberMap<MemberInfo>) -> Self {
        if !matches!(self.scope, ProblemScope::Members(_)) {
            return self.clone();
        }
        let affected = members.iter().filter(|(name, info)| self.affects(name, info));
        let names: Vec<&MemberName> = affected.map(|(name, _)| name).collect();
        let message = match names.as_slice() {
            [] => format!("{}; currently affects no clusters", self.message),
            names => format!("{}; affects {}", self.message, format::list(names)),
        };
        Self { message, ..self.clone() }
    }

    /// Returns whether the problem affects this member.
    pub(crate) fn affects(&self, member: &MemberName, info: &MemberInfo) -> bool {
        matches!(&self.scope, ProblemScope::Members(selector) if selector.selects(member, &info.labels))
    }
}
