//! The format number of the store, which covers its records, its journal and its backups.
//!
//! A leader raises the number before it writes anything else. A store without one has format 1 or 2.

use rollout_core::RECORD_FORMAT;

use super::parse;
use crate::common::keys;

/// The reason why this program must leave a store or a backup unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the records have format {0}, but this release reads only formats up to {RECORD_FORMAT}. Run the release that wrote them, or restore a backup from before the upgrade"
)]
pub(crate) struct NewerFormat(pub u32);

/// Checks that this program can read a format.
pub(crate) fn check(format: u32) -> Result<(), NewerFormat> {
    if format > RECORD_FORMAT { Err(NewerFormat(format)) } else { Ok(()) }
}

/// Returns the format that the value of [`keys::FORMAT`] names.
pub(crate) fn read(stored: Option<&store::VersionedValue>) -> Result<Option<u32>, serde_json::Error> {
    stored.map(|stored| parse(keys::FORMAT, &stored.value)).transpose()
}
