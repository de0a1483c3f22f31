//! A revision as a user names it.

use std::fmt;

use anyhow::{Result, ensure};
use crds::Revision;

/// The length of [`Revision::short`]. A shorter prefix, such as an unset shell variable, could match another revision.
const MIN_LENGTH: usize = 7;
/// The number of hexadecimal digits of a revision.
const FULL_LENGTH: usize = 32;

/// A full or abbreviated revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionPrefix<'a>(&'a str);

impl<'a> RevisionPrefix<'a> {
    /// Parses at least seven lowercase hexadecimal digits.
    pub fn parse(text: &'a str) -> Result<Self> {
        ensure!(
            text.len() >= MIN_LENGTH && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')),
            "invalid revision \"{text}\": use at least {MIN_LENGTH} hexadecimal digits, such as ccaf0e5"
        );
        Ok(Self(text))
    }

    /// Returns whether `revision` starts with this prefix.
    pub fn matches(self, revision: &Revision) -> bool {
        revision.as_str().starts_with(self.0)
    }

    /// Returns the revision if this is its full hash.
    pub(crate) fn to_revision(self) -> Option<Revision> {
        (self.0.len() == FULL_LENGTH).then(|| Revision(self.0.into()))
    }
}

impl fmt::Display for RevisionPrefix<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}
