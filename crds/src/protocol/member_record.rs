//! The format number of the records that agents keep in a member.
//!
//! A record that an agent cannot read never counts as absent. Otherwise, the agent would take the live state of a rejected
//! revision for the previous state.

/// The format of everything that this release stores: the store's records, the checkpoint, and the records of agents. Raise it when
/// an earlier release would misread one of them, or when the same spec gets another hash. A record without a number has format 2 or older.
pub const RECORD_FORMAT: u32 = 3;
/// The key of the format number in the data of an agent's `ConfigMap`.
pub const RECORD_FORMAT_KEY: &str = "format";
/// The annotation with the format number of a `RolloutAssignment`. Agents omit it until that object's format changes,
/// because a member's admission policy may be a release behind its agent, and rejects annotations that it does not list.
pub const RECORD_FORMAT_ANNOTATION: &str = "rollout.example.com/format";

/// The reason why a record in a member cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableRecord {
    /// A newer agent wrote the record, in this format.
    #[error(
        "it has format {0}, but this release supports up to format {RECORD_FORMAT}; use the release that wrote \
         it, or a later one"
    )]
    Newer(u32),
    /// The record cannot be decoded, for this reason.
    #[error("it is damaged ({0}); restore it from a backup, or delete it")]
    Damaged(String),
}

impl UnreadableRecord {
    /// Returns [`Self::Damaged`] with a bounded reason, because decoding errors quote the record.
    pub fn damaged(reason: &dyn std::fmt::Display) -> Self {
        Self::Damaged(crate::truncate_middle(&reason.to_string(), 120))
    }
}

/// Checks the format number of a record, if it has one.
///
/// # Errors
///
/// Fails if the number exceeds [`RECORD_FORMAT`], or is not a number.
pub fn check_record_format(format: Option<&str>) -> Result<(), UnreadableRecord> {
    match format.map(str::parse) {
        Some(Ok(found)) if found > RECORD_FORMAT => Err(UnreadableRecord::Newer(found)),
        Some(Err(_)) => Err(UnreadableRecord::damaged(&"its format is not a number")),
        Some(Ok(_)) | None => Ok(()),
    }
}
