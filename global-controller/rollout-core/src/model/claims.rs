//! Claims on the objects in members. Only one rollout at a time may change an object (rule 7).
//!
//! A rollout's claims are one record in the store. Only its own decisions write it, and each decision commits only if
//! the holder's header is unchanged, so a decision's view of its own claims is still valid at commit time. A rollout
//! that has not started takes all of its claims or none, which prevents deadlock.

use std::collections::BTreeMap;

use crds::Content;
use serde::{Deserialize, Serialize};

use crate::{Map, Millis, RetainedStates, Rollout, Target};

/// A claim on one object in one member.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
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

/// The claims in one member. Members with the same claims share one value.
pub type MemberClaims = crds::CopyOnWrite<BTreeMap<Target, Claim>>;

/// The claims by member and target.
pub type ClaimTable = Map<MemberClaims>;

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
        if !self.held.contains_key(member) {
            self.held.insert(member.to_owned(), MemberClaims::default());
        }
        self.held.get_mut(member)?.insert(target.clone(), claim)
    }

    /// Removes a claim and returns it.
    pub fn release(&mut self, member: &str, target: &Target) -> Option<Claim> {
        let held = self.held.get_mut(member)?;
        let before = held.remove(target);
        if held.is_empty() {
            self.held.remove(member);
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
