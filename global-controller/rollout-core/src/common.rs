//! Collections, names, times, run IDs and message formatting.

pub(crate) mod diagnosis;
pub(crate) mod format;
pub(crate) mod names;
pub(crate) mod run_id;
pub(crate) mod short_list;
pub(crate) mod time;
