//! Claims by member and object, at a cost of members plus objects instead of their product.
//!
//! Nearly all members of a rollout have the same claims. They share one [`MemberClaims`], and every operation works once
//! for each distinct value.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::common::{MemberMap, MemberName, RolloutName, Timestamp};
use crate::model::Target;

/// A claim on one object in one member.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claim {
    /// The holder's `metadata.uid`.
    pub uid: String,
    /// The holder's `metadata.name`.
    pub rollout: RolloutName,
    /// The holder's `metadata.creationTimestamp`. Among rollouts that have not started, the oldest has priority.
    #[serde(default)]
    pub created_at: Timestamp,
}

/// The claims in one member. Cloning and comparing take constant time. The order is arbitrary but deterministic.
#[derive(Clone, Debug)]
pub struct MemberClaims {
    claims: Arc<BTreeMap<Target, Claim>>,
    hash: Arc<str>,
}

impl FromIterator<(Target, Claim)> for MemberClaims {
    fn from_iter<I: IntoIterator<Item = (Target, Claim)>>(claims: I) -> Self {
        let claims = BTreeMap::from_iter(claims);
        // Serializing plain data cannot fail.
        let hash = crds::short_sha256(&serde_json::to_string(&claims).unwrap_or_default());
        Self { claims: Arc::new(claims), hash: hash.into() }
    }
}

impl Deref for MemberClaims {
    type Target = BTreeMap<Target, Claim>;

    fn deref(&self) -> &Self::Target {
        &self.claims
    }
}

impl PartialEq for MemberClaims {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash
    }
}

impl Eq for MemberClaims {}

impl PartialOrd for MemberClaims {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for MemberClaims {
    fn cmp(&self, other: &Self) -> Ordering {
        self.hash.cmp(&other.hash)
    }
}

/// The claims by member and target. It is serialized as pairs of claims and their members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimTable(MemberMap<MemberClaims>);

impl ClaimTable {
    /// Returns each distinct value with its members.
    pub fn groups(&self) -> BTreeMap<&MemberClaims, Vec<&MemberName>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (member, claims) in self.iter() {
            groups.entry(claims).or_default().push(member);
        }
        groups
    }

    /// Adds a claim on the `targets` in the `members`, except where they are already claimed.
    pub fn claim(&mut self, members: &[impl Borrow<MemberName>], targets: &[Target], claim: &Claim) {
        self.update(members, |claims| {
            for target in targets {
                claims.entry(target.clone()).or_insert_with(|| claim.clone());
            }
        });
    }

    /// Removes the claims on the `targets` in the `members`.
    pub fn release(&mut self, members: &[MemberName], targets: &[Target]) {
        self.update(members, |claims| {
            for target in targets {
                claims.remove(target);
            }
        });
    }

    /// Calls `change` once for each distinct value among the `members`.
    fn update(&mut self, members: &[impl Borrow<MemberName>], change: impl Fn(&mut BTreeMap<Target, Claim>)) {
        let mut results = BTreeMap::<_, MemberClaims>::new();
        for member in members.iter().map(Borrow::borrow) {
            let after = results.entry(self.get(member).cloned()).or_insert_with_key(|before| {
                let mut claims = before.as_deref().cloned().unwrap_or_default();
                change(&mut claims);
                claims.into_iter().collect()
            });
            self.set(member, after);
        }
    }

    fn set(&mut self, member: &MemberName, claims: &MemberClaims) {
        if claims.is_empty() {
            self.0.remove(member);
        } else {
            self.0.insert(member.clone(), claims.clone());
        }
    }
}

impl Deref for ClaimTable {
    type Target = MemberMap<MemberClaims>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl FromIterator<(MemberName, MemberClaims)> for ClaimTable {
    fn from_iter<I: IntoIterator<Item = (MemberName, MemberClaims)>>(entries: I) -> Self {
        Self(entries.into_iter().collect())
    }
}

impl Serialize for ClaimTable {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.groups().into_iter().map(|(claims, members)| (&**claims, members)))
    }
}
