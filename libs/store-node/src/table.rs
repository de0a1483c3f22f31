//! The state machine: an in-memory key-value table that only committed transactions modify.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};
use persistent_map::Map;

use crate::membership::Membership;
use crate::txn::{Changes, KeyChange, KeyValue, Op, Precondition, Txn, TxnOutcome, VersionedValue};

/// A position in the Raft log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Term of the entry.
    pub term: u64,
    /// Index of the entry.
    pub index: u64,
}

/// Snapshot metadata: the last included entry and the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry included in the snapshot.
    pub position: Position,
    /// The membership as of that entry.
    pub membership: Membership,
}

/// A committed entry, ready to apply. `txn` is `None` for the empty entry that starts a term.
#[derive(Clone, Debug)]
pub struct Command {
    /// The entry's log position.
    pub position: Position,
    /// The entry's transaction.
    pub txn: Option<Txn>,
}

/// The result of applying one [`Command`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandOutcome {
    /// The result for the proposer, or `None` for an empty entry.
    pub outcome: Option<TxnOutcome>,
    /// The key changes, or `None` if nothing changed.
    pub changes: Option<Changes>,
}

/// The state machine interface that the node needs.
pub trait StateMachine {
    /// Returns the position of the last applied entry.
    fn applied(&self) -> Position;
    /// Applies committed entries in order and returns the result of each.
    fn apply(&mut self, commands: &[Command]) -> Vec<CommandOutcome>;
    /// Applies the membership change at `position`. `membership` is `None` if the change was rejected.
    fn reconfigure(&mut self, position: Position, membership: Option<Membership>);
    /// Replaces the whole state with the contents of a snapshot.
    fn install(&mut self, table: Table);
}

/// Keys, values and revisions in memory.
#[derive(Clone, Debug, Default)]
pub struct Table {
    keys: Map<VersionedValue, Box<str>>,
    revision: u64,
    epoch: u64,
    applied: Position,
    membership: Membership,
}

impl Table {
    /// Creates the empty table of a new store, starting at `applied`.
    pub fn new(applied: Position, membership: Membership) -> Self {
        Self { applied, membership, epoch: 1, ..Self::default() }
    }

    /// Creates an empty table from a snapshot header, to be filled with [`Table::load`].
    pub fn with_header(meta: SnapshotMeta, revision: u64, epoch: u64) -> Self {
        let SnapshotMeta { position, membership } = meta;
        Self { keys: Map::new(), revision, epoch, applied: position, membership }
    }

    /// Inserts a key from a snapshot.
    pub fn load(&mut self, item: KeyValue) {
        let KeyValue { key, value, revision } = item;
        self.keys.insert(key.into(), VersionedValue { value, revision });
    }

    /// Returns the revision of the last change, or 0 in a new store.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the epoch. It is 1 in a new store and increases when the store is restored or rebuilt.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns true if the table has no keys.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the metadata that a snapshot taken now would have.
    pub fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { position: self.applied, membership: self.membership.clone() }
    }

    /// Returns the replicas of the store.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &str) -> Option<&VersionedValue> {
        self.keys.get(key)
    }

    /// Iterates over all keys in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &VersionedValue)> {
        self.keys.iter().map(|(key, value)| (key.as_ref(), value))
    }

    /// Returns up to `limit` keys with `prefix` that sort after `after`, and whether more follow.
    pub fn page(&self, prefix: &str, after: Option<&str>, limit: usize) -> (Vec<KeyValue>, bool) {
        let later = self
            .keys
            .iter_from(after.unwrap_or_default().max(prefix))
            .skip_while(|(key, _)| Some(key.as_ref()) == after);
        let mut matching = later.take_while(|(key, _)| key.starts_with(prefix));
        let items = matching.by_ref().take(limit).map(|(key, found)| KeyValue {
            key: key.to_string(),
            value: found.value.clone(),
            revision: found.revision,
        });
        let items = items.collect();
        (items, matching.next().is_some())
    }

    fn apply_one(&mut self, command: &Command) -> CommandOutcome {
        self.applied = command.position;
        let Some(txn) = &command.txn else { return CommandOutcome { outcome: None, changes: None } };
        if txn.fence().is_some_and(|fence| fence.0 != command.position.term) {
            return CommandOutcome { outcome: Some(TxnOutcome::Fenced), changes: None };
        }
        if !txn.when().iter().all(|when| self.is_satisfied(when)) {
            let current = txn.when().iter().map(|when| self.current_revision(when)).collect();
            return CommandOutcome { outcome: Some(TxnOutcome::Conflict { current }), changes: None };
        }
        let changes = self.apply_operations(txn.then());
        CommandOutcome { outcome: Some(TxnOutcome::Committed { revision: self.revision }), changes }
    }

    fn is_satisfied(&self, when: &Precondition) -> bool {
        match when {
            Precondition::Absent { key } => !self.keys.contains_key(key.as_str()),
            Precondition::AtRevision { key, revision } => {
                self.keys.get(key.as_str()).is_some_and(|found| found.revision == *revision)
            }
        }
    }

    fn current_revision(&self, when: &Precondition) -> (String, Option<u64>) {
        let (Precondition::Absent { key } | Precondition::AtRevision { key, .. }) = when;
        (key.clone(), self.keys.get(key.as_str()).map(|found| found.revision))
    }

    fn apply_operations(&mut self, operations: &[Op]) -> Option<Changes> {
        let revision = self.revision + 1;
        let mut changes = Vec::with_capacity(operations.len());
        for operation in operations {
            match operation {
                Op::Put { key, value } => {
                    // Copy the value, because a slice would keep the whole entry (up to 1 MiB) in memory.
                    let value = Bytes::copy_from_slice(value);
                    self.keys.insert(key.as_str().into(), VersionedValue { value: value.clone(), revision });
                    changes.push(KeyChange { key: key.clone(), value: Some(value) });
                }
                Op::Delete { key } => {
                    if self.keys.remove(key.as_str()) {
                        changes.push(KeyChange { key: key.clone(), value: None });
                    }
                }
            }
        }
        if changes.is_empty() {
            return None;
        }
        self.revision = revision;
        Some(Changes { revision, changes })
    }
}

impl StateMachine for Table {
    fn applied(&self) -> Position {
        self.applied
    }

    fn apply(&mut self, commands: &[Command]) -> Vec<CommandOutcome> {
        commands.iter().map(|command| self.apply_one(command)).collect()
    }

    fn reconfigure(&mut self, position: Position, membership: Option<Membership>) {
        self.applied = position;
        if let Some(membership) = membership {
            self.membership = membership;
        }
    }

    fn install(&mut self, table: Table) {
        *self = table;
    }
}

/// A table shared between the node and readers. The lock is held for one batch when writing and one page when reading.
#[derive(Clone, Debug)]
pub struct SharedTable {
    table: Arc<RwLock<Table>>,
}

impl SharedTable {
    /// Wraps `table` for sharing.
    pub fn new(table: Table) -> Self {
        Self { table: Arc::new(RwLock::new(table)) }
    }

    /// Locks the table for reading, between two applied batches.
    pub fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read()
    }
}

impl StateMachine for SharedTable {
    fn applied(&self) -> Position {
        self.read().applied
    }

    fn apply(&mut self, commands: &[Command]) -> Vec<CommandOutcome> {
        self.table.write().apply(commands)
    }

    fn reconfigure(&mut self, position: Position, membership: Option<Membership>) {
        self.table.write().reconfigure(position, membership);
    }

    fn install(&mut self, table: Table) {
        let mut current = self.table.write();
        let old = std::mem::replace(&mut *current, table);
        drop(current);
        drop(old);
    }
}

#[cfg(test)]
#[path = "table_test.rs"]
mod tests;
