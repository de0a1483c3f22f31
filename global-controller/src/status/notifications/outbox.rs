//! The undelivered notifications in the store: how they are added, bounded and removed.

use std::collections::{BTreeMap, BTreeSet};

use crds::RevisionInfo;
use kube::ResourceExt as _;
use rollout_core::{Decision, Map, RolloutNotification, RolloutState, TimeDelta, Timestamp};
use store::Op;

use crate::cache::SharedHub;
use crate::common::metrics::notifications::DropReason;
use crate::common::records::{OutboxEntry, OutboxRecord, put_compressed};
use crate::config::NotificationReceiver;

/// Maximum number of pending deliveries for all receivers. A typical one takes 1 KB, in the store and in the mirror.
pub(super) const MAX_PENDING: usize = 5_000;
/// The age at which a notification is dropped. A receiver can be down overnight.
pub(super) const MAX_AGE: TimeDelta = TimeDelta::from_days(1);
/// The age at which a notification is dropped if its receiver no longer wants it. Until then, this leader may merely have
/// an older configuration than the previous one, because kubelets update a `ConfigMap` at different times.
const UNWANTED_AGE: TimeDelta = TimeDelta::from_mins(5);
/// Maximum number of namespaces in a notification. Only an invalid spec has more.
const MAX_NAMESPACES: usize = 100;
/// Records changed per transaction. With 100 namespaces and receivers each, they take half of its size limit.
const RECORDS_PER_TXN: usize = 25;

/// One notification for one receiver.
#[derive(Clone, Copy)]
pub(super) struct Delivery<'a> {
    pub key: &'a str,
    pub record: &'a OutboxRecord,
    pub index: usize,
    pub notification: &'a RolloutNotification,
    pub receiver: &'a str,
}

/// The position of a [`Delivery`] in the outbox.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeliveryId {
    pub key: String,
    index: usize,
    pub receiver: String,
}

impl Delivery<'_> {
    pub fn id(&self) -> DeliveryId {
        DeliveryId { key: self.key.to_owned(), index: self.index, receiver: self.receiver.to_owned() }
    }
}

/// Returns the record to commit with a decision, or `None` if no receiver accepts any of its notifications.
pub(crate) fn build_record(
    before: &RolloutState,
    decision: &Decision,
    receivers: &[NotificationReceiver],
    hub: &SharedHub,
) -> Option<OutboxRecord> {
    let notifications = if receivers.is_empty() { Vec::new() } else { rollout_core::notifications(before, decision) };
    if notifications.is_empty() {
        return None;
    }
    let header = &decision.state.header;
    let object = hub.read().rollout_by_uid(&header.uid).cloned();
    let address = |mut notification: RolloutNotification| {
        // A hold can be about a spec that has no run, or that differs from the run.
        if let Some(object) = object.as_ref().filter(|_| notification.event.is_about_hold()) {
            notification.namespaces.extend(object.scopes().namespaces);
            notification.origin.get_or_insert_with(|| RevisionInfo::from_annotations(object.annotations()));
        }
        let accepting = receivers.iter().filter(|receiver| receiver.accepts(&notification));
        let receivers: BTreeSet<String> = accepting.map(|receiver| receiver.name.clone()).collect();
        notification.namespaces = notification.namespaces.into_iter().take(MAX_NAMESPACES).collect();
        (!receivers.is_empty()).then_some(OutboxEntry { notification, receivers })
    };
    let entries: Vec<OutboxEntry> = notifications.into_iter().filter_map(address).collect();
    (!entries.is_empty()).then(|| OutboxRecord {
        rollout: header.name.to_string(),
        uid: header.uid.clone(),
        labels: object.as_ref().map(|object| object.owner_labels()).unwrap_or_default(),
        tenant: object.map(|object| object.tenant()).unwrap_or_default(),
        at: header.decided_at,
        entries,
    })
}

/// Returns the deliveries that are not `finished`, in order and grouped by rollout. Forgets the finished deliveries that
/// have left the outbox.
pub(super) fn list_pending<'a>(
    records: &'a Map<OutboxRecord>,
    finished: &mut BTreeSet<DeliveryId>,
) -> Vec<Delivery<'a>> {
    finished.retain(|id| {
        let entry = records.get(&id.key).and_then(|record| record.entries.get(id.index));
        entry.is_some_and(|entry| entry.receivers.contains(&id.receiver))
    });
    let mut pending = Vec::new();
    for (key, record) in records.iter() {
        for (index, OutboxEntry { notification, receivers }) in record.entries.iter().enumerate() {
            pending.extend(receivers.iter().map(|receiver| Delivery { key, record, index, notification, receiver }));
        }
    }
    pending.retain(|delivery| finished.is_empty() || !finished.contains(&delivery.id()));
    pending
}

/// Leaves in `pending` what may be sent. Returns the deliveries to delete, each with a reason if its receiver wanted it.
pub(super) fn prune(
    pending: &mut Vec<Delivery<'_>>,
    is_wanted: impl Fn(&Delivery<'_>) -> bool,
    now: Timestamp,
) -> Vec<(DeliveryId, Option<DropReason>)> {
    let mut dropped = Vec::new();
    pending.retain(|delivery| {
        let is_wanted = is_wanted(delivery);
        let is_expired = now - delivery.record.at > if is_wanted { MAX_AGE } else { UNWANTED_AGE };
        dropped.extend(is_expired.then(|| (delivery.id(), is_wanted.then_some(DropReason::Expired))));
        is_wanted && !is_expired
    });
    while pending.len() > MAX_PENDING {
        // Evict from the longest queue, so that a dead receiver or a noisy tenant displaces only its own notifications.
        let of_receiver = largest_group(pending.iter().enumerate(), |delivery| delivery.receiver);
        let of_tenant = largest_group(of_receiver, |delivery| &delivery.record.tenant);
        let Some(&(oldest, _)) = largest_group(of_tenant, |delivery| &delivery.record.uid).first() else { break };
        dropped.push((pending.remove(oldest).id(), Some(DropReason::Overflow)));
        // Each eviction scans the outbox, so the rest waits for the next transaction.
        if dropped.len() >= RECORDS_PER_TXN {
            break;
        }
    }
    dropped
}

fn largest_group<'a>(
    deliveries: impl IntoIterator<Item = (usize, &'a Delivery<'a>)>,
    group_of: impl Fn(&'a Delivery<'a>) -> &'a str,
) -> Vec<(usize, &'a Delivery<'a>)> {
    let mut groups: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (position, delivery) in deliveries {
        groups.entry(group_of(delivery)).or_default().push((position, delivery));
    }
    groups.into_values().max_by_key(Vec::len).unwrap_or_default()
}

/// Returns the operations that remove as many `finished` deliveries as fit in one transaction.
pub(super) fn removal_ops(records: &Map<OutboxRecord>, finished: &BTreeSet<DeliveryId>) -> Vec<Op> {
    let keys: BTreeSet<&String> = finished.iter().map(|id| &id.key).collect();
    let rewrite = |key: &String| {
        let mut record = records.get(key)?.clone();
        for id in finished.iter().filter(|id| id.key == *key) {
            record.entries.get_mut(id.index)?.receivers.remove(&id.receiver);
        }
        if record.entries.iter().all(|entry| entry.receivers.is_empty()) {
            return Some(Op::Delete { key: key.clone() });
        }
        // Strings and numbers always serialize.
        put_compressed(key.clone(), &record).ok()
    };
    keys.into_iter().take(RECORDS_PER_TXN).filter_map(rewrite).collect()
}
