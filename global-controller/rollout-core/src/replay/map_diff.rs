//! The diff between two maps.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Map;

/// The diff between two maps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[serde(bound(deserialize = "K: Ord + Deserialize<'de>, V: Deserialize<'de>"))]
pub struct MapDiff<V, K: Ord = String> {
    /// The entries that were added or changed.
    #[serde(default = "BTreeMap::new", skip_serializing_if = "BTreeMap::is_empty")]
    pub set: BTreeMap<K, V>,
    /// The keys that were removed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub removed: BTreeSet<K>,
}

impl<V, K: Ord> Default for MapDiff<V, K> {
    fn default() -> Self {
        Self { set: BTreeMap::new(), removed: BTreeSet::new() }
    }
}

impl<V: Clone + PartialEq, K: Clone + Ord> MapDiff<V, K> {
    /// Returns the diff that turns `before` into `after`.
    pub fn between(before: &Map<V, K>, after: &Map<V, K>) -> Self {
        let mut diff = Self::default();
        for (key, _, value) in after.changes_since(before) {
            match value {
                Some(value) => drop(diff.set.insert(key.clone(), value.clone())),
                None => drop(diff.removed.insert(key.clone())),
            }
        }
        diff
    }

    /// Applies the diff to a map.
    pub fn apply(&self, map: &mut Map<V, K>) {
        for name in &self.removed {
            map.remove(name);
        }
        map.extend(self.set.iter().map(|(name, value)| (name.clone(), value.clone())));
    }

    /// Returns whether the two maps are equal.
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.removed.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(text: &str) -> Map<char> {
        text.split_whitespace().map(|pair| (pair[..1].to_owned(), char::from(pair.as_bytes()[1]))).collect()
    }

    #[test]
    fn applying_diff_produces_target_map() {
        let maps = ["", "a1", "a2", "b1", "a1 b1", "a1 c1", "a2 b1 c3", "b1 c1 d1"].map(map);
        for before in &maps {
            for after in &maps {
                let diff = MapDiff::between(before, after);
                let mut patched = before.clone();
                diff.apply(&mut patched);
                assert_eq!(patched, *after, "{diff:?}");
                assert_eq!(diff.is_empty(), before == after);
            }
        }
    }

    #[test]
    fn diff_contains_only_changes() {
        let diff = MapDiff::between(&map("a1 b1 c1"), &map("a1 b2 d1"));
        assert_eq!(diff.set.into_iter().collect::<Map<char>>(), map("b2 d1"));
        assert_eq!(diff.removed, ["c".to_owned()].into());
    }
}
