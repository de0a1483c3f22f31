//! The thread for slow work: snapshots of the state, and the end of a repair.

use std::sync::Arc;
use std::sync::mpsc::Receiver;

use crate::disk::{repair, snapshot};
use crate::handle::ReplicaState;
use crate::inbox::Command;

/// Chores that may wait; more of the same kind would do nothing new.
pub(crate) const WAITING_CHORES: usize = 4;

/// A piece of slow work.
#[derive(Debug)]
pub(crate) enum Chore {
    /// Write a snapshot of the state.
    Snapshot,
    /// A repair ended: forget it.
    EndRepair,
}

pub(crate) struct Housekeeper {
    pub(crate) shared: Arc<ReplicaState>,
    pub(crate) chores: Receiver<Chore>,
}

impl Housekeeper {
    /// Works until the node and the writer are gone.
    pub(crate) fn run(self) {
        let _guard = crate::fatal::PanicGuard("housekeeper");
        while let Ok(chore) = self.chores.recv() {
            match chore {
                Chore::Snapshot => self.snapshot(),
                Chore::EndRepair => self.end_repair(),
            }
        }
    }

    fn snapshot(&self) {
        // Keys and values are shared, so the copy is of pointers, and the node waits only for it and not for the disk.
        let table = self.shared.table.read().clone();
        let answer = match snapshot::save(&self.shared.layout.snapshots(), &table) {
            Ok(file) => {
                tracing::info!(index = file.position.index, keys = table.len(), "snapshot written");
                Command::SnapshotTaken(table.meta())
            }
            Err(error) => {
                tracing::error!(%error, "failed to write a snapshot; the log grows until one succeeds");
                Command::SnapshotFailed
            }
        };
        if let Err(error) = snapshot::prune(&self.shared.layout.snapshots()) {
            tracing::warn!(%error, "failed to remove old snapshots");
        }
        let _ = self.shared.inbox.send(answer);
    }

    fn end_repair(&self) {
        match repair::finish(&self.shared.layout) {
            Ok(()) => tracing::info!("this replica is repaired and votes again"),
            Err(error) => tracing::warn!(%error, "failed to forget a repair; it is done again at the next start"),
        }
    }
}
