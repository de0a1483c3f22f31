//! High availability: the leader's tasks, quorum, clock skew and format checks, heartbeat forwarding, and scaling with the
//! `StatefulSet`.

pub(crate) mod clock_skew;
pub(crate) mod format;
pub(crate) mod heartbeats;
pub(crate) mod leader_tasks;
pub(crate) mod partition;
pub(crate) mod stateful_set;
