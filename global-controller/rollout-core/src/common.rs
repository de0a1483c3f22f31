//! Collections and message formatting.

pub(crate) mod format;
pub(crate) mod member_groups;
pub(crate) mod short_list;
