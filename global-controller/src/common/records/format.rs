//! The format number of the store, which covers its records, its journal and its backups.
//!
//! A leader raises the number before it writes anything else. A store without one has format 1 or 2.

use crds::RECORD_FORMAT;

use super::parse;
use crate::common::keys;

/// The reason why this release must leave a store or a backup unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}. Run the release that wrote it, or restore a backup from before the upgrade", self.evidence())]
pub(crate) struct NewerFormat(pub u32);

impl NewerFormat {
    /// Names both formats.
    pub fn evidence(self) -> String {
        format!("the data has format {}, but this release reads only formats up to {RECORD_FORMAT}", self.0)
    }
}

/// Checks that this release can read a format.
pub(crate) fn check(format: u32) -> Result<(), NewerFormat> {
    if format > RECORD_FORMAT { Err(NewerFormat(format)) } else { Ok(()) }
}

/// Returns the format that the value of [`keys::FORMAT`] names.
pub(crate) fn read(stored: Option<&store::VersionedValue>) -> Result<Option<u32>, serde_json::Error> {
    stored.map(|stored| parse(keys::FORMAT, &stored.value)).transpose()
}
