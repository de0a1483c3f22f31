//! Fixtures and fakes for the tests of this crate.

pub(crate) mod environment;
pub(crate) mod gate;
pub(crate) mod hub;
pub(crate) mod objects;
pub(crate) mod replica;
pub(crate) mod requests;
pub(crate) mod users;
