//! The Events of committed decisions, also of those whose commit nobody saw succeed.
//!
//! A leader may lose its office, or its life, between a commit and the Event, and a commit may succeed although the store
//! could not say so. The store has the Events of each decision, so they are read from there and queued once more. An Event's
//! name follows from its decision, so the hub takes none twice.

use std::collections::BTreeMap;

use crds::DecisionRecord;
use kube::Resource as _;
use rollout_core::Millis;

use crate::records::read;
use crate::world::World;
use crate::{clock, keys};

/// The latest decisions of a rollout whose Events may be missing. While the hub answers, it is one or two.
const LOOK_BACK_DECISIONS: usize = 50;
/// The age up to which a decision's Events may be missing: enough for the only replica to be started on another node.
const LOOK_BACK: Millis = 10 * 60 * 1000;

/// Queues the Events of decisions for the hub, in their order and without a gap.
#[derive(Default)]
pub(super) struct Announcer {
    /// The number of the decision up to which all Events are queued, by the rollout's uid.
    queued: BTreeMap<String, u64>,
}

impl Announcer {
    /// Queues the Events of a decision that this driver has just committed.
    pub fn committed(&mut self, world: &World, uid: &str, record: DecisionRecord) {
        let queued = self.queued.entry(uid.to_owned()).or_default();
        // After a gap that could not be read, the next turn tries again.
        if *queued + 1 == record.number {
            *queued = record.number;
        }
        announce(world, uid, record);
    }

    /// Queues the Events of recent decisions that the store has and this driver has not seen being committed.
    pub async fn catch_up(&mut self, world: &World, uid: &str) {
        let header = world.pictures.mirror().rollout(uid).map(|stored| {
            let header = &stored.state.header;
            (header.decisions, header.decided_at)
        });
        let Some((newest, decided_at)) = header else { return };
        let queued = self.queued.entry(uid.to_owned()).or_default();
        let oldest_at = clock::now_millis() - LOOK_BACK;
        if *queued < newest && decided_at >= oldest_at {
            let after = keys::decision(uid, newest.saturating_sub(LOOK_BACK_DECISIONS as u64).max(*queued));
            let Ok(page) = world.store.range(&keys::decisions_of(uid), Some(&after), LOOK_BACK_DECISIONS).await else {
                return;
            };
            for item in page.items {
                let Some(record) = read::<DecisionRecord>(&item.key, &item.value) else { continue };
                // Most of these Events are on the hub already, so they leave room for new ones. A later turn goes on.
                if !world.events.is_half_empty() {
                    return;
                }
                *queued = record.number;
                if record.at >= oldest_at {
                    announce(world, uid, record);
                }
            }
        }
        *queued = newest.max(*queued);
    }

    /// Forgets a rollout that is gone.
    pub fn forget(&mut self, uid: &str) {
        self.queued.remove(uid);
    }
}

fn announce(world: &World, uid: &str, record: DecisionRecord) {
    // A rollout that is gone from the hub has nobody who would read of it.
    let Some(object) = world.pictures.hub().rollout_by_uid(uid).cloned() else { return };
    let dropped = world.events.announce_decision(&object.object_ref(&()), record);
    world.metrics.events_dropped.inc_by(dropped);
}
