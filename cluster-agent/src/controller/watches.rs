//! The watches that enqueue assignments when they or their targets change.

pub mod assignments;
pub mod objects;
