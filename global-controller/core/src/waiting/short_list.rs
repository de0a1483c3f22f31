//! A list that keeps its first items and counts the rest.

use crate::MAX_CLUSTERS_IN_STATUS;

/// The first of many, and how many there are: messages name a few, and a fleet has thousands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShortList<T> {
    /// The first items, at most 50.
    pub first: Vec<T>,
    /// The number of all items.
    pub total: usize,
}

impl<T> ShortList<T> {
    /// Most items that are kept: as many as a status lists.
    pub(crate) const MOST: usize = MAX_CLUSTERS_IN_STATUS;

    /// The number of all items.
    pub fn len(&self) -> usize {
        self.total
    }

    /// True if there is no item.
    pub fn is_empty(&self) -> bool {
        self.total == 0
    }

    /// The items of both, those of `others` last.
    pub(crate) fn and(mut self, others: Self) -> Self {
        let room = Self::MOST.saturating_sub(self.first.len());
        self.first.extend(others.first.into_iter().take(room));
        self.total += others.total;
        self
    }
}

impl<T> FromIterator<T> for ShortList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(all: I) -> Self {
        let mut all = all.into_iter();
        let first: Vec<T> = all.by_ref().take(Self::MOST).collect();
        let total = first.len() + all.count();
        Self { first, total }
    }
}

impl<T> Default for ShortList<T> {
    fn default() -> Self {
        Self { first: Vec::new(), total: 0 }
    }
}
