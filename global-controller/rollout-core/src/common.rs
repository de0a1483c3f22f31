//! Collections and message formatting.

pub(crate) mod format;
pub(crate) mod short_list;
