//! Claims on the objects in members. Only one rollout at a time may change an object (rule 7).
//!
//! A rollout's claims are one record in the store. Only its own decisions write it, and each decision commits only if
//! the holder's header is unchanged, so a decision's view of its own claims is still valid at commit time. A rollout
//! that has not started takes all of its claims or none, which prevents deadlock.

use crds::Content;
use serde::Serialize;

use crate::common::MemberName;
use crate::model::{Claim, ClaimTable, Recipient, RetainedRejections, RetainedStates, Rollout, Target};

/// The claims that a decision about one rollout depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Claims {
    /// All claims that the rollout holds, and all claims of other rollouts on its targets. A claim that names the same
    /// object on the hub differently is listed under this rollout's member and target.
    pub held: ClaimTable,
    /// The claims that older, unstarted rollouts are about to take. Set only for a rollout that has not started.
    pub reserved: ClaimTable,
    /// The previous states that deleted rollouts left on the rollout's targets. They pass to the holder of the claim.
    pub retained: RetainedStates,
    /// The other rollouts whose specs have objects that this rollout has dropped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<Recipient>,
    /// What deleted rollouts of those targets have rejected.
    pub rejections: RetainedRejections,
}

impl Claims {
    /// Returns the claims of one rollout as pairs of members and the objects that it holds in each of them.
    pub fn held_by<'a>(&'a self, uid: &'a str) -> impl Iterator<Item = (Vec<&'a MemberName>, Vec<&'a Target>)> {
        self.held.groups().into_iter().filter_map(move |(claims, members)| {
            let own: Vec<_> = claims.iter().filter(|(_, claim)| claim.uid == uid).map(|(target, _)| target).collect();
            (!own.is_empty()).then_some((members, own))
        })
    }

    /// Returns whether the rollout `uid` holds all `targets` in a member.
    pub(crate) fn holds_all(&self, uid: &str, member: &MemberName, targets: &[Target]) -> bool {
        targets.iter().all(|target| self.holder(member, target).is_some_and(|claim| claim.uid == uid))
    }

    /// Returns whether another rollout holds or reserves any object of the rollout `uid`, in any member.
    pub(crate) fn has_rivals(&self, uid: &str) -> bool {
        let has_rival = |table: &ClaimTable| {
            table.groups().into_iter().any(|(claims, _)| claims.values().any(|claim| claim.uid != uid))
        };
        has_rival(&self.held) || has_rival(&self.reserved)
    }

    /// Returns the claim on an object in a member, if any.
    pub fn holder(&self, member: &MemberName, target: &Target) -> Option<&Claim> {
        self.held.get(member)?.get(target)
    }

    /// Returns the claim that an older rollout is about to take on an object in a member, if any.
    pub(crate) fn reservation(&self, member: &MemberName, target: &Target) -> Option<&Claim> {
        self.reserved.get(member)?.get(target)
    }

    /// Returns the claim or reservation of another rollout on one of `targets` in a member.
    pub(crate) fn find_conflict(&self, uid: &str, member: &MemberName, targets: &[Target]) -> Option<&Claim> {
        targets.iter().find_map(|target| {
            let held = self.holder(member, target).filter(|claim| claim.uid != uid);
            held.or_else(|| self.reservation(member, target))
        })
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
