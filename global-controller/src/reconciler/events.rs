//! Emits the Events of committed decisions, including those whose commit was never confirmed.
//!
//! A leader may lose leadership or crash between a commit and its Event, and a commit may succeed although the store
//! returned an error. The store holds the Events of each decision, so they are read back and queued again. An Event's
//! name is derived from its decision, so the hub rejects duplicates.

use std::collections::BTreeMap;

use crds::{ClusterScopeRollout, DecisionRecord};
use kube::Resource as _;
use kube::core::{ObjectMeta, PartialObjectMetaExt as _};
use prometheus_client::metrics::counter::Counter;
use rollout_core::TimeDelta;
use store::Store;

use crate::cache::SharedMirror;
use crate::common::event_queue::EventQueue;
use crate::common::records::decode;
use crate::common::{clock, keys};

/// How many recent decisions of a rollout are checked for missing Events. With a reachable hub, only one or two are
/// missing.
const LOOK_BACK_DECISIONS: usize = 50;
/// Maximum age of a decision whose Events are re-emitted. Long enough to reschedule a single replica on another node.
const LOOK_BACK: TimeDelta = TimeDelta::from_mins(10);

/// Queues the Events of decisions for the hub, in order and without gaps.
pub(super) struct EventEmitter<'a> {
    queue: &'a EventQueue,
    /// Counts the Events that did not fit into the queue.
    dropped: &'a Counter,
    /// The last decision number up to which all Events are queued, by rollout UID.
    last_queued: BTreeMap<String, u64>,
}

impl<'a> EventEmitter<'a> {
    pub fn new(queue: &'a EventQueue, dropped: &'a Counter) -> Self {
        Self { queue, dropped, last_queued: BTreeMap::new() }
    }

    /// Queues the Events of a decision that this driver has just committed.
    pub fn emit_committed(&mut self, uid: &str, record: DecisionRecord) {
        let queued = self.last_queued.entry(uid.to_owned()).or_default();
        // If there is a gap that could not be read, the next reconcile retries it.
        if *queued + 1 == record.number {
            *queued = record.number;
        }
        self.queue_events(uid, record);
    }

    /// Queues the Events of recent stored decisions whose commit this driver did not observe.
    pub async fn catch_up(&mut self, mirror: &SharedMirror, store: &Store, uid: &str) {
        let header = mirror.read().rollout(uid).map(|stored| {
            let header = &stored.state.header;
            (header.decisions, header.decided_at)
        });
        let Some((newest, decided_at)) = header else { return };
        let queued = self.last_queued.get(uid).copied().unwrap_or(0);
        let oldest_at = clock::now() - LOOK_BACK;
        if queued < newest && decided_at >= oldest_at {
            if !self.queue.is_half_empty() {
                return;
            }
            let after = keys::decision(uid, newest.saturating_sub(LOOK_BACK_DECISIONS as u64).max(queued));
            let Ok(page) = store.range(&keys::decisions_of(uid), Some(&after), LOOK_BACK_DECISIONS).await else {
                return;
            };
            for item in page.items {
                let Some(record) = decode::<DecisionRecord>(&item.key, &item.value) else { continue };
                // Most of these Events are already on the hub, so leave queue capacity for new ones. A later reconcile
                // continues.
                if !self.queue.is_half_empty() {
                    return;
                }
                self.last_queued.insert(uid.to_owned(), record.number);
                if record.at >= oldest_at.as_millis() {
                    self.queue_events(uid, record);
                }
            }
        }
        let queued = self.last_queued.entry(uid.to_owned()).or_default();
        *queued = newest.max(*queued);
    }

    /// Drops the state of a deleted rollout.
    pub fn forget(&mut self, uid: &str) {
        self.last_queued.remove(uid);
    }

    fn queue_events(&self, uid: &str, record: DecisionRecord) {
        // The rollout may be gone from the hub while its members still roll back or hand over their objects.
        let metadata =
            ObjectMeta { name: Some(record.rollout.clone()), uid: Some(uid.to_owned()), ..ObjectMeta::default() };
        let rollout = metadata.into_request_partial::<ClusterScopeRollout>();
        let dropped = self.queue.push_decision_events(&rollout.object_ref(&()), record);
        self.dropped.inc_by(dropped);
    }
}
