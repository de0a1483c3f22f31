//! The clusters on which a revision has failed without being quarantined. They get it again only after `retry` (rule 33).
//!
//! A member's record knows only its latest failure, and is deleted when the member is released. This outlives both.

use std::collections::BTreeMap;

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::common::MemberName;
use crate::model::JsonSize;

/// The maximum number of clusters per revision. Every decision writes the header, which has these entries.
const MAX_CLUSTERS: usize = 256;
/// The maximum number of revisions. Only the accepted one and those that a user may return to matter.
const MAX_REVISIONS: usize = 8;

/// The failed clusters of each revision, oldest revision first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedClusters(Vec<Entry>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    revision: Revision,
    /// The cluster ID by member name. It is empty for a member that is not bound.
    clusters: BTreeMap<MemberName, String>,
}

/// One failure of a revision.
#[derive(Clone, Copy)]
pub(crate) struct FailedCluster<'a> {
    pub revision: &'a Revision,
    pub name: &'a MemberName,
    /// Empty if it is unknown.
    pub cluster_id: &'a str,
}

impl FailedClusters {
    /// Returns whether no failure is recorded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn find(&self, revision: &Revision) -> Option<&Entry> {
        self.0.iter().find(|entry| entry.revision == *revision)
    }

    /// Returns whether a revision has failed on a member.
    pub(crate) fn contains(&self, revision: &Revision, name: &MemberName) -> bool {
        self.find(revision).is_some_and(|entry| entry.clusters.contains_key(name))
    }

    /// Returns the number of clusters on which a revision has failed.
    pub(crate) fn count(&self, revision: &Revision) -> usize {
        self.find(revision).map_or(0, |entry| entry.clusters.len())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = FailedCluster<'_>> {
        self.0.iter().flat_map(|Entry { revision, clusters }| {
            clusters.iter().map(move |(name, cluster_id)| FailedCluster { revision, name, cluster_id })
        })
    }

    /// Records a failure. Returns whether that has evicted the oldest revision, which is never the `accepted` one.
    pub(crate) fn insert(&mut self, failure: FailedCluster<'_>, accepted: Option<&Revision>) -> bool {
        let index = self.0.iter().position(|entry| entry.revision == *failure.revision).unwrap_or_else(|| {
            self.0.push(Entry { revision: failure.revision.clone(), clusters: BTreeMap::new() });
            self.0.len() - 1
        });
        let clusters = &mut self.0[index].clusters;
        if clusters.len() < MAX_CLUSTERS {
            clusters.entry(failure.name.clone()).or_insert_with(|| failure.cluster_id.to_owned());
        }
        if self.0.len() <= MAX_REVISIONS {
            return false;
        }
        let oldest = usize::from(Some(&self.0[0].revision) == accepted);
        self.0.remove(oldest);
        true
    }

    /// Forgets the failures that match.
    pub(crate) fn forget(&mut self, matches: impl Fn(&Revision, &MemberName) -> bool) {
        for Entry { revision, clusters } in &mut self.0 {
            clusters.retain(|name, _| !matches(revision, name));
        }
        self.0.retain(|entry| !entry.clusters.is_empty());
    }

    /// Makes each failure follow its cluster: to another name if it was renamed, and out if it was rebuilt (rule 53).
    /// `bound` has the cluster ID of each planned member that has one.
    pub(crate) fn follow_clusters(&mut self, bound: &BTreeMap<&MemberName, &str>) {
        let names: BTreeMap<&str, &MemberName> = bound.iter().map(|(name, id)| (*id, *name)).collect();
        for entry in &mut self.0 {
            for (name, id) in std::mem::take(&mut entry.clusters) {
                match (names.get(id.as_str()), bound.get(&name)) {
                    (Some(current), _) => entry.clusters.insert((*current).clone(), id),
                    (None, Some(current)) if id.is_empty() => entry.clusters.insert(name, (*current).to_owned()),
                    (None, Some(_)) => None,
                    (None, None) => entry.clusters.insert(name, id),
                };
            }
        }
        self.0.retain(|entry| !entry.clusters.is_empty());
    }

    /// Returns the failures that fit in about `bytes` of JSON, preferring the newest revisions.
    pub(crate) fn truncated(&self, bytes: usize) -> Self {
        let mut kept = self.clone();
        let mut used = 0;
        for Entry { revision, clusters } in kept.0.iter_mut().rev() {
            used += JsonSize::of_value(revision).bytes;
            clusters.retain(|name, id| {
                used += JsonSize::of_value(&(name, id)).bytes;
                used <= bytes
            });
        }
        kept.0.retain(|entry| !entry.clusters.is_empty());
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(number: usize) -> Revision {
        Revision(number.to_string().into())
    }

    #[test]
    fn rule_33_failures_are_bounded_and_those_of_the_accepted_revision_stay() {
        let mut failed = FailedClusters::default();
        for number in 0..20 {
            for member in 0..300 {
                let name = MemberName::from(format!("m{member}"));
                failed.insert(
                    FailedCluster { revision: &revision(number), name: &name, cluster_id: "" },
                    Some(&revision(0)),
                );
            }
        }
        assert_eq!(failed.iter().count(), MAX_REVISIONS * MAX_CLUSTERS);
        assert_eq!([0, 1, 19].map(|number| failed.count(&revision(number))), [MAX_CLUSTERS, 0, MAX_CLUSTERS]);
        assert!(JsonSize::of_value(&failed.truncated(1_000)).bytes < 1_100);
    }

    #[test]
    fn rule_53_failure_follows_a_renamed_cluster_and_not_a_rebuilt_one() {
        let [old, new, rebuilt, absent] = ["old", "new", "rebuilt", "absent"].map(MemberName::from);
        let mut failed = FailedClusters::default();
        for (name, cluster_id) in [(&old, "a"), (&rebuilt, "b"), (&absent, "c")] {
            failed.insert(FailedCluster { revision: &revision(2), name, cluster_id }, None);
        }
        failed.follow_clusters(&BTreeMap::from([(&new, "a"), (&rebuilt, "d")]));
        assert_eq!(failed.iter().map(|failure| failure.name).collect::<Vec<_>>(), [&absent, &new]);
    }
}
