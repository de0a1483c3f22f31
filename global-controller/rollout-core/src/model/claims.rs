//! Claims on the objects in members. Only one rollout at a time may change an object (rule 7).
//!
//! A claim is a record in the store. Only its holder's decisions write or delete it, and each decision commits only if
//! the holder's header is unchanged, so a decision's view of its own claims is still valid at commit time. A rollout
//! that has not started takes all of its claims or none, which prevents deadlock.

use std::collections::BTreeMap;
use std::fmt;

use crds::{AssignedWorkload, CLUSTER_PLACEHOLDER, Content, ObjectRef, WorkloadPayload};
use serde::{Deserialize, Serialize};

use crate::{Map, Millis, RetainedStates, Rollout};

/// An object that a rollout changes in each of its members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Target {
    /// The kind and API group, without the version, such as `Deployment.apps`. Kinds in the core group have no suffix,
    /// such as `Service`.
    pub kind: String,
    /// The namespace of the object. Empty for cluster-scoped objects.
    pub namespace: String,
    /// The name of the object.
    pub name: String,
}

/// The error returned when a string is not a valid [`Target`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid target '{0}': must be kind/namespace/name")]
pub struct TargetError(String);

/// A claim on one object in one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claim {
    /// The holder's `metadata.uid`.
    pub uid: String,
    /// The holder's `metadata.name`.
    pub rollout: String,
    /// The holder's `metadata.creationTimestamp`. Among rollouts that have not started, the oldest has priority.
    #[serde(default)]
    pub created_at: Millis,
}

/// The claims by member and target.
pub type ClaimTable = Map<BTreeMap<Target, Claim>>;

/// The claims that a decision about one rollout depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claims {
    /// All claims that the rollout holds, and all claims of other rollouts on its targets. A claim that names the same
    /// object on the hub differently is listed under this rollout's member and target.
    pub held: ClaimTable,
    /// The claims that older, unstarted rollouts are about to take. Set only for a rollout that has not started.
    pub reserved: ClaimTable,
    /// The previous states that deleted rollouts left on the rollout's targets. They pass to the holder of the claim.
    #[serde(default, skip_serializing_if = "RetainedStates::is_empty")]
    pub retained: RetainedStates,
}

impl Target {
    /// Returns the target of a single-workload payload.
    pub fn of_payload(workload: &WorkloadPayload) -> Self {
        Self::of(workload.kind, &workload.namespace, &workload.name)
    }

    /// Returns the target of a single-workload assignment.
    pub fn of_assigned(workload: &AssignedWorkload) -> Self {
        Self::of(workload.kind, &workload.namespace, &workload.name)
    }

    /// Returns the target of a manifest.
    pub fn of_object(object: &ObjectRef) -> Self {
        let kind = match object.group() {
            "" => object.kind.clone(),
            group => format!("{}.{group}", object.kind),
        };
        Self { kind, namespace: object.namespace.clone(), name: object.name.clone() }
    }

    /// Returns whether the name contains `{{cluster}}`, so that the target is one object on the hub for each member.
    pub fn is_pattern(&self) -> bool {
        self.name.contains(CLUSTER_PLACEHOLDER)
    }

    /// Returns false if the two targets cannot be the same object, whatever the members are named.
    pub fn may_overlap(&self, other: &Self) -> bool {
        if (&self.kind, &self.namespace) != (&other.kind, &other.namespace) {
            return false;
        }
        let [(prefix, suffix), (other_prefix, other_suffix)] = [self, other].map(Self::prefix_and_suffix);
        (prefix.starts_with(other_prefix) || other_prefix.starts_with(prefix))
            && (suffix.ends_with(other_suffix) || other_suffix.ends_with(suffix))
    }

    /// Returns the name of the object on the hub that this target is in `member`, or `None` if the object is not on the
    /// hub. `hub` is the member that represents the hub.
    pub fn name_on_hub(&self, member: &str, hub: &str) -> Option<String> {
        (self.is_pattern() || member == hub).then(|| self.name.replace(CLUSTER_PLACEHOLDER, member))
    }

    /// Returns the member in which this target is the hub's object `name`. The inverse of [`Self::name_on_hub`].
    pub fn member_for<'a>(&self, name: &'a str, hub: &'a str) -> Option<&'a str> {
        let count = self.name.matches(CLUSTER_PLACEHOLDER).count();
        let member_bytes = name.len().checked_sub(self.name.len() - count * CLUSTER_PLACEHOLDER.len())?;
        let member = match member_bytes.checked_div(count) {
            Some(length) => name.strip_prefix(self.prefix_and_suffix().0)?.get(..length)?,
            None => hub,
        };
        (self.name_on_hub(member, hub)? == name).then_some(member)
    }

    /// Returns the text before the first placeholder and after the last one. Without one, both are the whole name.
    fn prefix_and_suffix(&self) -> (&str, &str) {
        let (mut forward, mut backward) = (self.name.split(CLUSTER_PLACEHOLDER), self.name.rsplit(CLUSTER_PLACEHOLDER));
        (forward.next().unwrap_or_default(), backward.next().unwrap_or_default())
    }

    fn of(kind: crds::WorkloadKind, namespace: &str, name: &str) -> Self {
        Self { kind: format!("{kind}.apps"), namespace: namespace.to_owned(), name: name.to_owned() }
    }
}

/// Formats a target as "Deployment.apps/shop/checkout". No part can contain a slash.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, namespace, name } = self;
        write!(f, "{kind}/{namespace}/{name}")
    }
}

impl From<Target> for String {
    fn from(target: Target) -> Self {
        target.to_string()
    }
}

impl TryFrom<String> for Target {
    type Error = TargetError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.split('/').collect::<Vec<_>>().as_slice() {
            [kind, namespace, name] => {
                Ok(Self { kind: (*kind).to_owned(), namespace: (*namespace).to_owned(), name: (*name).to_owned() })
            }
            _ => Err(TargetError(text)),
        }
    }
}

impl Claims {
    /// Returns the claims of one rollout as `(member, target)` pairs.
    pub fn held_by<'a>(&'a self, uid: &'a str) -> impl Iterator<Item = (&'a String, &'a Target)> {
        self.held.iter().flat_map(move |(member, claims)| {
            claims.iter().filter(move |(_, claim)| claim.uid == uid).map(move |(target, _)| (member, target))
        })
    }

    /// Returns the claim on an object in a member, if any.
    pub fn holder(&self, member: &str, target: &Target) -> Option<&Claim> {
        self.held.get(member)?.get(target)
    }

    /// Records a claim and returns the claim that it replaced.
    pub fn insert(&mut self, member: &str, target: &Target, claim: Claim) -> Option<Claim> {
        let mut held = self.held.get(member).cloned().unwrap_or_default();
        let before = held.insert(target.clone(), claim);
        self.held.insert(member.to_owned(), held);
        before
    }

    /// Removes a claim and returns it.
    pub fn release(&mut self, member: &str, target: &Target) -> Option<Claim> {
        let mut held = self.held.get(member).cloned()?;
        let before = held.remove(target);
        self.held.remove(member);
        if !held.is_empty() {
            self.held.insert(member.to_owned(), held);
        }
        before
    }

    pub(crate) fn reservation(&self, member: &str, target: &Target) -> Option<&Claim> {
        self.reserved.get(member)?.get(target)
    }
}

/// Returns the objects that a rollout changes in each member.
pub fn targets(rollout: &Rollout) -> Vec<Target> {
    rollout.payload.as_ref().map_or_else(Vec::new, |payload| targets_of(&payload.content))
}

/// Returns the objects that a payload changes in each member.
pub fn targets_of(payload: &crds::Payload) -> Vec<Target> {
    match &payload.content {
        Content::Images(workload) => vec![Target::of_payload(workload)],
        Content::Manifests(manifests) => manifests.objects.iter().map(Target::of_object).collect(),
        Content::Fields(fields) => vec![Target::of_object(&fields.object)],
    }
}

/// Returns the claim that a rollout writes.
pub fn claim_of(rollout: &Rollout) -> Claim {
    Claim { uid: rollout.uid.clone(), rollout: rollout.name.clone(), created_at: rollout.created_at }
}
