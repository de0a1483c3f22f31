//! Records that exist once per member and rollout, held once and indexed by both.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crds::{AssignedRollout, CopyOnWrite};
use rollout_core::{MapEntry, MemberMap, MemberName};

/// An assignment or a report.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row<V> {
    pub rollout: CopyOnWrite<AssignedRollout>,
    /// The store revision of the key.
    pub revision: u64,
    entry: MapEntry<V, MemberName>,
}

impl<V> Row<V> {
    pub fn value(&self) -> &V {
        &self.entry.1
    }
}

/// At most one row per member and rollout name.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct MemberTable<V> {
    /// Each member's rows, sorted by rollout name.
    by_member: HashMap<String, Vec<Row<V>>>,
    /// The values by rollout UID and member, the form that decisions need.
    by_rollout: BTreeMap<String, MemberMap<V>>,
}

impl<V> Default for MemberTable<V> {
    fn default() -> Self {
        Self { by_member: HashMap::new(), by_rollout: BTreeMap::new() }
    }
}

impl<V> MemberTable<V> {
    pub fn get(&self, member: &str, name: &str) -> Option<&Row<V>> {
        let rows = self.of_member(member);
        rows.get(position(rows, name).ok()?)
    }

    pub fn of_member(&self, member: &str) -> &[Row<V>] {
        self.by_member.get(member).map_or(&[], Vec::as_slice)
    }

    pub fn of_rollout(&self, uid: &str) -> MemberMap<V> {
        self.by_rollout.get(uid).cloned().unwrap_or_default()
    }

    /// Iterates over all keys, as (member, rollout name), in any order.
    pub fn keys(&self) -> impl Iterator<Item = (&String, &String)> {
        self.by_member.iter().flat_map(|(member, rows)| rows.iter().map(move |row| (member, &row.rollout.name)))
    }

    /// Sets or removes a row. Returns the UIDs of the affected rollouts: two if a recreated rollout takes the row over.
    pub fn set(
        &mut self,
        member: &str,
        name: &str,
        value: Option<(CopyOnWrite<AssignedRollout>, V)>,
        revision: u64,
    ) -> Vec<String> {
        let rows = self.by_member.entry(member.to_owned()).or_default();
        let mut uids = Vec::new();
        let row = value.map(|(mut rollout, value)| {
            if rollout.name != name {
                name.clone_into(&mut rollout.name);
            }
            let entry = Arc::new((member.into(), value));
            self.by_rollout.entry(rollout.uid.clone()).or_default().insert_entry(Arc::clone(&entry));
            uids.push(rollout.uid.clone());
            Row { rollout, revision, entry }
        });
        let range = position(rows, name).map_or_else(|index| index..index, |index| index..index + 1);
        let replaced = rows.splice(range, row).next();
        if let Some(uid) = replaced.as_ref().map(|row| &row.rollout.uid).filter(|uid| !uids.contains(uid)) {
            remove_nested(&mut self.by_rollout, uid, member);
            uids.push(uid.clone());
        }
        if rows.is_empty() {
            self.by_member.remove(member);
        }
        uids
    }
}

fn position<V>(rows: &[Row<V>], name: &str) -> Result<usize, usize> {
    rows.binary_search_by(|row| row.rollout.name.as_str().cmp(name))
}

/// Removes an entry from an inner map, and that map if it is then empty.
pub(super) fn remove_nested<V>(maps: &mut BTreeMap<String, MemberMap<V>>, outer: &str, inner: &str) {
    if maps.get_mut(outer).is_some_and(|map| map.remove(inner) && map.is_empty()) {
        maps.remove(outer);
    }
}
