//! What a deleted rollout had rejected, kept for the next rollout of the same objects and clusters (rule 51).

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{Revision, split_off_surplus};
use persistent_map::Map;
use serde::{Deserialize, Serialize};

use crate::common::{MemberName, Timestamp};
use crate::model::retained::owner_of;
use crate::model::{FailedClusters, RolledBackImages, Target};

/// The rejections of one deleted rollout. They do not expire, because a revision does not get better with time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rejections {
    /// The time of the deletion.
    pub since: Timestamp,
    /// The objects that identify the rollout. Only those who may deploy one of them can inherit from it.
    pub targets: BTreeSet<Target>,
    /// The rollout's members that no other rollout has taken over yet.
    pub members: BTreeSet<MemberName>,
    /// The revisions that run again only after `retry`, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quarantined: Vec<Revision>,
    /// The clusters on which other revisions have failed.
    #[serde(default, skip_serializing_if = "FailedClusters::is_empty")]
    pub failed_clusters: FailedClusters,
    /// The images that users have rolled back.
    #[serde(default, skip_serializing_if = "crate::common::is_default")]
    pub rolled_back_images: RolledBackImages,
}

/// The retained rejections, by the UID of the deleted rollout. Cloning is O(1).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RetainedRejections(pub(crate) Map<Arc<Rejections>>);

impl RetainedRejections {
    /// Returns whether nothing is retained.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Stores the rejections of a deleted rollout, or removes them if `rejections` is `None`.
    pub fn set(&mut self, uid: &str, rejections: Option<Arc<Rejections>>) {
        match rejections {
            Some(rejections) => self.0.insert(uid.to_owned(), rejections),
            None => drop(self.0.remove(uid)),
        }
    }

    /// Returns the rejections of the deleted rollouts that changed one of `targets`.
    #[must_use]
    pub fn for_targets(&self, targets: &[Target]) -> Self {
        let found = self.0.iter().filter(|(_, one)| targets.iter().any(|target| one.targets.contains(target)));
        Self(found.map(|(uid, one)| (uid.clone(), Arc::clone(one))).collect())
    }

    /// Returns the UIDs beyond the limit on rollouts.
    pub fn surplus(&self) -> Vec<&String> {
        let mut newest_first: Vec<_> = self.0.iter().collect();
        newest_first.sort_by_key(|(_, one)| std::cmp::Reverse(one.since));
        let surplus = split_off_surplus(&mut newest_first, |(_, one)| owner_of(&one.targets));
        surplus.into_iter().map(|(uid, _)| uid).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejections(namespace: &str, seconds: i64) -> Arc<Rejections> {
        let target = Target { kind: "Service".to_owned(), namespace: namespace.to_owned(), name: "web".to_owned() };
        Arc::new(Rejections {
            since: Timestamp::from_secs(seconds),
            targets: [target].into(),
            members: BTreeSet::new(),
            quarantined: Vec::new(),
            failed_clusters: FailedClusters::default(),
            rolled_back_images: RolledBackImages::default(),
        })
    }

    #[test]
    fn rule_51_many_deletions_in_one_namespace_evict_only_its_own_rejections() {
        let mut retained = RetainedRejections::default();
        retained.set("oldest", Some(rejections("pay", 0)));
        for number in 1..=257 {
            retained.set(&format!("shop-{number}"), Some(rejections("shop", number)));
        }
        assert_eq!(retained.surplus(), ["shop-2", "shop-1"]);
    }
}
