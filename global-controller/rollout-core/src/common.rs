//! Collections, names, times, run IDs and message formatting.

pub(crate) mod diagnosis;
pub(crate) mod format;
pub(crate) mod names;
pub(crate) mod run_id;
pub(crate) mod short_list;
pub(crate) mod time;

pub use diagnosis::Diagnosis;
pub use format::{list as format_list, named_clusters};
pub use names::{MemberMap, MemberName, RolloutName, StageName};
pub use run_id::{RunId, RunNumber};
pub use short_list::{MAX_CLUSTERS_IN_STATUS, ShortList};
pub use time::{TimeDelta, Timestamp};

/// Returns whether a value is the default, so that serde can omit it.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
