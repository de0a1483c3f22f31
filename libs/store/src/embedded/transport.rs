//! Peer transport: HTTP/2 over mutual TLS, with routes under `/raft/` on the caller's listener.
//!
//! One long-lived request per peer and direction carries Raft messages. Forwarded transactions and snapshots use
//! separate requests.

pub(crate) mod admission;
pub(crate) mod backups;
pub(crate) mod frames;
pub(crate) mod hello;
pub(crate) mod journal;
pub(crate) mod leader;
pub(crate) mod links;
pub(crate) mod members;
pub(crate) mod snapshots;
pub(crate) mod streams;
pub(crate) mod transactions;

pub(crate) use links::Links;
