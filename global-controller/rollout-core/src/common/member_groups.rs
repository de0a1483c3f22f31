//! Groups members by category, with incremental updates whose cost does not grow with the fleet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::Millis;

/// Members grouped by a category `P`, such as healthy or applying.
///
/// Members are identified by their position in the plan, the run's ordered member list. A member can have a due time,
/// at which its category changes without new input, for example because a deadline passes.
#[derive(Clone, Debug)]
pub(crate) struct MemberGroups<P> {
    /// The member names, in plan order.
    names: Arc<Vec<String>>,
    /// The positions in `names`, sorted by name.
    by_name: Vec<usize>,
    entries: Vec<Option<Entry<P>>>,
    groups: BTreeMap<P, BTreeSet<usize>>,
    due_times: BTreeSet<(Millis, usize)>,
}

#[derive(Clone, Copy, Debug)]
struct Entry<P> {
    category: P,
    due: Option<Millis>,
}

impl<P: Copy + Ord> MemberGroups<P> {
    /// Creates groups for the first `count` members, none of which has a category yet.
    pub fn new(names: &Arc<Vec<String>>, count: usize) -> Self {
        let count = count.min(names.len());
        let mut by_name: Vec<usize> = (0..count).collect();
        by_name.sort_unstable_by_key(|position| names.get(*position));
        let (groups, due_times) = (BTreeMap::new(), BTreeSet::new());
        Self { names: Arc::clone(names), by_name, entries: vec![None; count], groups, due_times }
    }

    /// Returns whether the groups were built for these members.
    pub fn is_valid_for(&self, names: &Arc<Vec<String>>, count: usize) -> bool {
        Arc::ptr_eq(&self.names, names) && self.entries.len() == count.min(names.len())
    }

    /// Returns the position of a member.
    pub fn position(&self, name: &str) -> Option<usize> {
        let found =
            self.by_name.binary_search_by_key(&Some(name), |position| self.names.get(*position).map(String::as_str));
        found.ok().and_then(|index| self.by_name.get(index).copied())
    }

    /// Sets or clears the category of the member at `position`. `due` is the time at which the category changes without
    /// new input.
    pub fn set(&mut self, position: usize, category: Option<P>, due: Option<Millis>) {
        let Some(entry) = self.entries.get_mut(position) else { return };
        let next = category.map(|category| Entry { category, due });
        if let Some(before) = std::mem::replace(entry, next) {
            if let Some(group) = self.groups.get_mut(&before.category) {
                group.remove(&position);
            }
            before.due.map(|due| self.due_times.remove(&(due, position)));
        }
        if let Some(Entry { category, due }) = next {
            self.groups.entry(category).or_default().insert(position);
            self.due_times.extend(due.map(|due| (due, position)));
        }
    }

    /// Returns the number of members in a category.
    pub fn count(&self, category: P) -> usize {
        self.groups.get(&category).map_or(0, BTreeSet::len)
    }

    /// Iterates over the members in a category, in plan order.
    pub fn in_category(&self, category: P) -> impl Iterator<Item = &String> {
        self.groups.get(&category).into_iter().flatten().filter_map(|position| self.names.get(*position))
    }

    /// Iterates over the members in all other categories, in plan order.
    pub fn not_in(&self, category: P) -> impl Iterator<Item = &String> {
        let others = self.groups.iter().filter(|(other, _)| **other != category);
        let positions: BTreeSet<&usize> = others.flat_map(|(_, positions)| positions).collect();
        positions.into_iter().filter_map(|position| self.names.get(*position))
    }

    /// Returns the names of the members in a category, in plan order.
    pub fn names(&self, category: P) -> Vec<String> {
        self.in_category(category).cloned().collect()
    }

    /// Returns the position and name of the first member, at or after `from`, that is in any of these categories.
    pub fn next_in(&self, categories: &[P], from: usize) -> Option<(usize, String)> {
        let position =
            *categories.iter().filter_map(|category| self.groups.get(category)?.range(from..).next()).min()?;
        Some((position, self.names.get(position)?.clone()))
    }

    /// Returns the earliest time at which a member's category changes without new input.
    pub fn next_due(&self) -> Option<Millis> {
        self.due_times.first().map(|(due, _)| *due)
    }

    /// Iterates over the members whose category has expired by `now`.
    pub fn due_until(&self, now: Millis) -> impl Iterator<Item = &String> {
        self.due_times
            .iter()
            .take_while(move |(due, _)| *due <= now)
            .filter_map(|(_, position)| self.names.get(*position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_found_by_name_and_listed_in_plan_order() {
        let names = Arc::new(["c", "a", "d", "b"].map(str::to_owned).to_vec());
        let mut groups = MemberGroups::new(&names, 3);
        assert_eq!(["a", "b", "c", "d"].map(|name| groups.position(name)), [Some(1), None, Some(0), Some(2)]);
        for position in [2, 0, 1] {
            groups.set(position, Some('x'), Some(10 - i64::try_from(position).unwrap_or(0)));
        }
        assert_eq!(groups.names('x'), ["c", "a", "d"]);
        assert_eq!((groups.next_due(), groups.due_until(9).collect::<Vec<_>>()), (Some(8), vec![&names[2], &names[1]]));
        groups.set(2, Some('y'), None);
        groups.set(1, None, None);
        assert_eq!((groups.next_in(&['x', 'y'], 1), groups.next_in(&['x'], 1)), (Some((2, names[2].clone())), None));
        assert_eq!((groups.count('x'), groups.count('y'), groups.next_due()), (1, 1, Some(10)));
    }
}
