//! The queue of what people are to be told: filled by whoever commits a decision, emptied by who writes Events.

use crds::{DecisionRecord, RecordedEvent};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::jiff::Timestamp;
use tokio::sync::mpsc;

/// Events that may wait for the hub; beyond it they are dropped, and the record in the store remains.
const QUEUE: usize = 1_000;

/// An event about one rollout.
pub(crate) struct QueuedEvent {
    /// The rollout.
    pub reference: ObjectReference,
    pub event: RecordedEvent,
    /// The time at which the event was committed.
    pub at: Timestamp,
    /// The number of the decision, and the event's place among the events of that; zeros without a decision.
    pub place: (u64, usize),
}

/// The sending side of the queue.
#[derive(Clone)]
pub(crate) struct Queue(mpsc::Sender<QueuedEvent>);

/// Makes a queue; answers both of its sides.
pub(crate) fn queue() -> (Queue, mpsc::Receiver<QueuedEvent>) {
    let (sender, receiver) = mpsc::channel(QUEUE);
    (Queue(sender), receiver)
}

impl Queue {
    /// Queues an event that is part of no decision.
    pub fn announce(&self, reference: ObjectReference, event: RecordedEvent) {
        self.send(QueuedEvent { reference, event, at: Timestamp::now(), place: (0, 0) });
    }

    /// Queues the events of one decision about a rollout; answers how many found no room.
    pub fn announce_decision(&self, reference: &ObjectReference, decision: DecisionRecord) -> u64 {
        let at = Timestamp::from_millisecond(decision.at).unwrap_or_default();
        let mut dropped = 0;
        for (index, event) in decision.events.into_iter().enumerate() {
            let queued = QueuedEvent { reference: reference.clone(), event, at, place: (decision.number, index) };
            dropped += u64::from(!self.send(queued));
        }
        dropped
    }

    /// True if at least half of the queue is free.
    pub fn is_half_empty(&self) -> bool {
        self.0.capacity() >= QUEUE / 2
    }

    /// Answers whether the event found room.
    fn send(&self, queued: QueuedEvent) -> bool {
        let Err(error) = self.0.try_send(queued) else { return true };
        let rollout = error.into_inner().reference.name;
        tracing::warn!(rollout, "too many events wait for the hub; one is dropped");
        false
    }
}
