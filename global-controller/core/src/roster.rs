//! Members in groups, kept up one by one: what a member's news costs doesn't depend on how many others there are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::Millis;

/// Members by the place that each of them has, and the times at which places change by time alone.
#[derive(Clone, Debug)]
pub(crate) struct Roster<P> {
    /// The names of the members, in their order.
    names: Arc<Vec<String>>,
    /// Positions in `names`, in the order of the alphabet.
    by_name: Vec<usize>,
    entries: Vec<Option<Entry<P>>>,
    groups: BTreeMap<P, BTreeSet<usize>>,
    due: BTreeSet<(Millis, usize)>,
}

#[derive(Clone, Copy, Debug)]
struct Entry<P> {
    place: P,
    due: Option<Millis>,
}

impl<P: Copy + Ord> Roster<P> {
    /// The first `count` of these members, none of whom has a place yet.
    pub fn new(names: &Arc<Vec<String>>, count: usize) -> Self {
        let count = count.min(names.len());
        let mut by_name: Vec<usize> = (0..count).collect();
        by_name.sort_unstable_by_key(|position| names.get(*position));
        let (groups, due) = (BTreeMap::new(), BTreeSet::new());
        Self { names: Arc::clone(names), by_name, entries: vec![None; count], groups, due }
    }

    /// True if the roster is that of these members.
    pub fn is_of(&self, names: &Arc<Vec<String>>, count: usize) -> bool {
        Arc::ptr_eq(&self.names, names) && self.entries.len() == count.min(names.len())
    }

    /// The position of a member among the others.
    pub fn position(&self, name: &str) -> Option<usize> {
        let found =
            self.by_name.binary_search_by_key(&Some(name), |position| self.names.get(*position).map(String::as_str));
        found.ok().and_then(|place| self.by_name.get(place).copied())
    }

    /// Gives the member at a position a place, or takes it away, and notes when it will have another one if nothing is
    /// heard.
    pub fn set(&mut self, position: usize, place: Option<P>, due: Option<Millis>) {
        let Some(entry) = self.entries.get_mut(position) else { return };
        let next = place.map(|place| Entry { place, due });
        if let Some(before) = std::mem::replace(entry, next) {
            if let Some(group) = self.groups.get_mut(&before.place) {
                group.remove(&position);
            }
            before.due.map(|due| self.due.remove(&(due, position)));
        }
        if let Some(Entry { place, due }) = next {
            self.groups.entry(place).or_default().insert(position);
            self.due.extend(due.map(|due| (due, position)));
        }
    }

    /// The number of members in a place.
    pub fn count(&self, place: P) -> usize {
        self.groups.get(&place).map_or(0, BTreeSet::len)
    }

    /// The members in a place, in their order.
    pub fn in_place(&self, place: P) -> impl Iterator<Item = &String> {
        self.groups.get(&place).into_iter().flatten().filter_map(|position| self.names.get(*position))
    }

    /// Copies of the names of the members in a place, in their order.
    pub fn names(&self, place: P) -> Vec<String> {
        self.in_place(place).cloned().collect()
    }

    /// The first member in any of these places, from a position on, with its own position.
    pub fn next_in(&self, places: &[P], from: usize) -> Option<(usize, String)> {
        let position = *places.iter().filter_map(|place| self.groups.get(place)?.range(from..).next()).min()?;
        Some((position, self.names.get(position)?.clone()))
    }

    /// The time at which the next member will have another place if nothing is heard.
    pub fn next_due(&self) -> Option<Millis> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Members whose place has changed by time alone until now.
    pub fn due_until(&self, now: Millis) -> impl Iterator<Item = &String> {
        self.due.iter().take_while(move |(due, _)| *due <= now).filter_map(|(_, position)| self.names.get(*position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_found_by_name_and_listed_in_their_order() {
        let names = Arc::new(["c", "a", "d", "b"].map(str::to_owned).to_vec());
        let mut roster = Roster::new(&names, 3);
        assert_eq!(["a", "b", "c", "d"].map(|name| roster.position(name)), [Some(1), None, Some(0), Some(2)]);
        for position in [2, 0, 1] {
            roster.set(position, Some('x'), Some(10 - i64::try_from(position).unwrap_or(0)));
        }
        assert_eq!(roster.names('x'), ["c", "a", "d"]);
        assert_eq!((roster.next_due(), roster.due_until(9).collect::<Vec<_>>()), (Some(8), vec![&names[2], &names[1]]));
        roster.set(2, Some('y'), None);
        roster.set(1, None, None);
        assert_eq!((roster.next_in(&['x', 'y'], 1), roster.next_in(&['x'], 1)), (Some((2, names[2].clone())), None));
        assert_eq!((roster.count('x'), roster.count('y'), roster.next_due()), (1, 1, Some(10)));
    }
}
