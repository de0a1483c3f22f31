//! A list that keeps its first items and counts the rest.

use crate::common::{MemberName, format};

/// The first items of a list, and its total length. Messages name only a few of a fleet's thousands of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShortList<T> {
    /// The first items, at most 50.
    pub first: Vec<T>,
    /// The total number of items.
    pub total: usize,
}

impl<T> ShortList<T> {
    /// The maximum number of items stored, which is the number that a status lists.
    pub(crate) const MAX_ITEMS: usize = MAX_CLUSTERS_IN_STATUS;

    /// Returns the total number of items.
    pub fn len(&self) -> usize {
        self.total
    }

    /// Returns whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.total == 0
    }

    /// Appends `others` to this list.
    pub(crate) fn concat(mut self, others: Self) -> Self {
        let capacity = Self::MAX_ITEMS.saturating_sub(self.first.len());
        self.first.extend(others.first.into_iter().take(capacity));
        self.total += others.total;
        self
    }
}

impl<T> FromIterator<T> for ShortList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(all: I) -> Self {
        let mut all = all.into_iter();
        let first: Vec<T> = all.by_ref().take(Self::MAX_ITEMS).collect();
        let total = first.len() + all.count();
        Self { first, total }
    }
}

impl<T> Default for ShortList<T> {
    fn default() -> Self {
        Self { first: Vec::new(), total: 0 }
    }
}

/// The maximum number of members listed in a status, regardless of fleet size.
pub const MAX_CLUSTERS_IN_STATUS: usize = 50;

impl ShortList<MemberName> {
    /// Formats the members as "cluster m1" or "14 clusters (a, b and 12 more)".
    pub(crate) fn format_clusters(&self) -> String {
        format::named_clusters_of(format::fit_list(&self.first), self.total)
    }
}
