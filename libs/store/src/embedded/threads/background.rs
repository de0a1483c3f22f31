//! The background thread for slow disk work: writing snapshots, and removing the repair marker once lost log entries
//! are recovered.

use std::sync::Arc;
use std::sync::mpsc::Receiver;

use crate::disk::{repair, snapshot};
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;

/// Maximum queued tasks. More tasks of the same kind would be redundant.
pub(crate) const MAX_QUEUED_TASKS: usize = 4;

/// A background task.
#[derive(Debug)]
pub(crate) enum BackgroundTask {
    /// Write a snapshot of the state.
    Snapshot,
    /// Remove the repair marker.
    FinishRepair,
}

pub(crate) struct BackgroundWorker {
    pub(crate) shared: Arc<ReplicaState>,
    pub(crate) tasks: Receiver<BackgroundTask>,
}

impl BackgroundWorker {
    /// Runs tasks until the channel is closed.
    pub(crate) fn run(self) {
        let _guard = crate::fatal::PanicGuard("background worker");
        while let Ok(task) = self.tasks.recv() {
            match task {
                BackgroundTask::Snapshot => self.write_snapshot(),
                BackgroundTask::FinishRepair => self.finish_repair(),
            }
        }
    }

    fn write_snapshot(&self) {
        // The clone is O(1), so the node does not wait.
        let table = self.shared.table.read().clone();
        let command = match snapshot::save(&self.shared.layout.snapshots_dir(), &table) {
            Ok(file) => {
                tracing::info!(index = file.position.index, keys = table.len(), "snapshot written");
                Command::SnapshotTaken(table.meta())
            }
            Err(error) => {
                tracing::error!(%error, "failed to write a snapshot; the WAL grows until one succeeds");
                Command::SnapshotFailed
            }
        };
        if let Err(error) = snapshot::prune(&self.shared.layout.snapshots_dir()) {
            tracing::warn!(%error, "failed to remove old snapshots");
        }
        let _ = self.shared.inbox.send(command);
    }

    fn finish_repair(&self) {
        match repair::finish(&self.shared.layout) {
            Ok(()) => tracing::info!("repair complete; this replica votes again"),
            Err(error) => {
                tracing::warn!(%error, "failed to remove the repair marker; the repair repeats at the next start");
            }
        }
    }
}
