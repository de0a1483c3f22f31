//! Starts a replica that belongs to a store: recovers it from its data directory, then starts its threads and
//! connections.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel, sync_channel};
use std::thread::{Builder, JoinHandle};

use store_node::{Node, StateMachine};

use crate::config::OpenError;
use crate::disk::recover::{self, RecoveredState};
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;
use crate::embedded::replica::roster;
use crate::embedded::threads::background::{BackgroundWorker, MAX_QUEUED_TASKS};
use crate::embedded::threads::journal::JournalMaintainer;
use crate::embedded::threads::node::{NodeThread, Requests};
use crate::embedded::threads::wal_writer::WalWriter;
use crate::embedded::transport::Links;
use crate::restore;

/// Recovers the replica and starts its threads and peer connections.
pub(super) fn start(
    shared: &Arc<ReplicaState>,
    commands: Receiver<Command>,
    runtime: &tokio::runtime::Handle,
) -> Result<(), OpenError> {
    let path = shared.layout.root().to_owned();
    let options = super::recovery_options(shared, &shared.identity());
    let RecoveredState { hard_state, snapshot, entries, table, wal, repair } =
        recover::recover(&shared.layout, &options).map_err(|source| OpenError::Recover { path, source })?;
    tracing::info!(snapshot = snapshot.position.index, entries = entries.len(), "replica loaded its state");
    // A crash right after bootstrap can leave the restored backup behind.
    restore::remove_backup(&shared.layout);
    shared.history.reset(table.revision());
    let mut state = shared.table.clone();
    state.install(table);
    if snapshot.position.index > 0 {
        roster::log_config_mismatch(&shared.config, &snapshot.membership);
        shared.update_roster(shared.applied_roster());
    } else {
        // Without a snapshot, the membership must be learned from peers.
        shared.unknown_peer_seen.notify_one();
    }
    let node_config = store_node::Config {
        raft_id: shared.raft_id(),
        boot_id: crate::random_id::random_id(),
        seed: crc32fast::hash(shared.config.inner.cluster.as_bytes()).into(),
        snapshots: shared.tuning.snapshots,
        injected_bug: store_node::InjectedBug::None,
    };
    let node = Node::new(
        node_config,
        hard_state,
        snapshot,
        entries,
        state,
        &crate::embedded::lifecycle::raft_logger::raft_logger(),
    )?;
    let node = match repair {
        Some(repair) => node.with_repair(repair),
        None => node,
    };
    let _ = shared.wal_space.set(wal.space());
    let links = Links::start(shared, runtime);

    let (batches, batch_receiver) = channel();
    let (tasks, task_receiver) = sync_channel(MAX_QUEUED_TASKS);
    let worker = BackgroundWorker { shared: Arc::clone(shared), tasks: task_receiver };
    let writer = WalWriter { shared: Arc::clone(shared), wal, batches: batch_receiver };
    let requests = Requests::default();
    let thread = NodeThread { shared: Arc::clone(shared), node, commands, batches, tasks, links, requests };
    let maintainer = JournalMaintainer { shared: Arc::clone(shared) };
    let runtime = runtime.clone();
    spawn(shared, "store-worker", || worker.run())?;
    spawn(shared, "store-writer", || writer.run())?;
    spawn(shared, "store-node", || thread.run())?;
    spawn(shared, "store-journal", move || {
        runtime.block_on(maintainer.shared.closed.run_until_cancelled(maintainer.run()));
    })
}

fn spawn(shared: &ReplicaState, name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), OpenError> {
    let thread: JoinHandle<()> = Builder::new().name(name.to_owned()).spawn(work).map_err(OpenError::Thread)?;
    shared.threads.lock().push(thread);
    Ok(())
}
