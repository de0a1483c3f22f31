//! Shared names, agent API levels, and helpers for hashing, JSON sizes, suggested commands, text and time.

pub(crate) mod api_level;
pub(crate) mod copy_on_write;
pub(crate) mod hash;
pub(crate) mod names;
pub(crate) mod parsed_size;
pub(crate) mod retention;
pub(crate) mod shell;
pub(crate) mod text;
pub(crate) mod time;
