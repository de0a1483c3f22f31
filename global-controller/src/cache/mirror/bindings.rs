//! The members' bindings, indexed by cluster ID so that finding a duplicate does not scan the fleet.

use std::collections::{BTreeSet, HashMap};

use crate::cache::bus::Notification;
use crate::common::records::{BindingRecord, ObservedCluster};

/// The bindings and observed clusters of all members.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Bindings {
    records: HashMap<String, BindingRecord>,
    observed_clusters: HashMap<String, ObservedCluster>,
    /// (cluster ID, member) of every binding.
    by_cluster_id: BTreeSet<(String, String)>,
    /// (original, duplicate) of every duplicate.
    duplicates: BTreeSet<(String, String)>,
}

impl Bindings {
    pub fn record(&self, member: &str) -> Option<&BindingRecord> {
        self.records.get(member)
    }

    pub fn observed_cluster(&self, member: &str) -> Option<&ObservedCluster> {
        self.observed_clusters.get(member)
    }

    /// Returns the names of all members with a binding or an observed cluster, in any order. A name can occur twice.
    pub fn members(&self) -> impl Iterator<Item = &String> {
        self.records.keys().chain(self.observed_clusters.keys())
    }

    /// Returns the members that are bound to a cluster ID. There are several only if they are clones.
    pub fn bound_to<'a>(&'a self, cluster_id: &'a str) -> impl Iterator<Item = &'a String> {
        values_of(&self.by_cluster_id, cluster_id)
    }

    /// Applies a binding. Its duplicates are notified too, because one of them may now get the cluster.
    pub fn set_record(&mut self, member: &str, record: Option<BindingRecord>) -> Vec<Notification> {
        if let Some(old) = self.records.remove(member) {
            self.by_cluster_id.remove(&(old.binding.cluster_id, member.to_owned()));
            self.duplicates.remove(&(old.duplicate_of.unwrap_or_default(), member.to_owned()));
        }
        if let Some(record) = record {
            self.by_cluster_id.insert((record.binding.cluster_id.clone(), member.to_owned()));
            self.duplicates.extend(record.duplicate_of.clone().map(|original| (original, member.to_owned())));
            self.records.insert(member.to_owned(), record);
        }
        let names = values_of(&self.duplicates, member).cloned().chain([member.to_owned()]);
        names.map(|name| Notification::Member { name }).collect()
    }

    /// Applies an observed cluster. A repeated one affects nothing.
    pub fn set_observed_cluster(&mut self, member: &str, observed: Option<ObservedCluster>) -> Vec<Notification> {
        let old = self.observed_clusters.remove(member).map(|old| old.request);
        let is_repeated = old.as_ref() == observed.as_ref().map(|observed| &observed.request);
        self.observed_clusters.extend(observed.map(|observed| (member.to_owned(), observed)));
        if is_repeated { Vec::new() } else { vec![Notification::Member { name: member.to_owned() }] }
    }
}

fn values_of<'a>(pairs: &'a BTreeSet<(String, String)>, key: &'a str) -> impl Iterator<Item = &'a String> {
    let from_key = pairs.range((key.to_owned(), String::new())..);
    from_key.take_while(move |(found, _)| found == key).map(|(_, value)| value)
}
