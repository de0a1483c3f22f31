//! The two ways to refer to a run.
//!
//! If the steps are edited during run 3, its successor has number 4 and keeps ID 3. The run of the next revision
//! then has number 5 and ID 5.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of a run that users see, starting at 1. A successor has a number of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RunNumber(i64);

impl RunNumber {
    /// The number before the first run, which the API shows as 0. This is the default.
    pub const NONE: Self = Self(0);

    /// Converts a run number in an API object.
    pub const fn new(number: i64) -> Self {
        Self(number)
    }

    /// Returns the number for an API object.
    pub const fn get(self) -> i64 {
        self.0
    }

    /// Returns the number of the following run.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns whether this is the number of a run with the ID `id`, or of a later run.
    pub(crate) fn is_at_or_after(self, id: RunId) -> bool {
        self >= id.first_number()
    }
}

impl fmt::Display for RunNumber {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// Identifies a run together with its successors. IDs are ordered by the start of their first run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RunId(RunNumber);

impl RunId {
    /// An ID before that of every run. This is the default.
    pub(crate) const NONE: Self = Self(RunNumber::NONE);
    /// An ID after that of every run.
    pub(crate) const MAX: Self = Self(RunNumber(i64::MAX));

    /// Returns the ID whose first run has this number.
    pub const fn starting_with(number: RunNumber) -> Self {
        Self(number)
    }

    /// Returns the number of the first run with this ID.
    pub const fn first_number(self) -> RunNumber {
        self.0
    }

    /// Returns whether the first run with this ID started after the run `number`.
    pub(crate) fn started_after(self, number: RunNumber) -> bool {
        self.0 > number
    }
}

/// Stands for the `metadata.generation` of a run whose start is not in the history. Real generations start at 1.
pub(crate) const UNKNOWN_GENERATION: i64 = 0;
