//! Stories that are drawn at random. They are one program, since each would compile the world again.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

#[path = "../world/mod.rs"]
mod world;

mod any_order;
mod lost_store;
