//! Starting a replica that belongs to a store: recovery from its folder, then its threads and connections.

use std::sync::mpsc::{Receiver, channel, sync_channel};
use std::sync::{Arc, PoisonError};
use std::thread::{Builder, JoinHandle};

use store_node::{AppliedState, Node};

use crate::config::OpenError;
use crate::disk::recover::{self, Start};
use crate::handle::ReplicaState;
use crate::housekeeping::{Housekeeper, WAITING_CHORES};
use crate::inbox::Command;
use crate::journal::Keeper;
use crate::node_thread::{NodeThread, Requests};
use crate::restore;
use crate::roster;
use crate::transport::Links;
use crate::writer::LogWriter;

/// Recovers the replica from its folder and starts its threads and connections.
pub(super) fn start(
    shared: &Arc<ReplicaState>,
    commands: Receiver<Command>,
    runtime: &tokio::runtime::Handle,
) -> Result<(), OpenError> {
    let path = shared.layout.root().to_owned();
    let options = super::recovery(shared, &shared.identity());
    let Start { hard_state, snapshot, entries, table, log, repair } =
        recover::recover(&shared.layout, &options).map_err(|source| OpenError::Recover { path, source })?;
    tracing::info!(snapshot = snapshot.position.index, entries = entries.len(), "replica recovered");
    // It is left behind by a crash right after the store was formed.
    restore::forget(&shared.layout);
    shared.history.restart(table.revision());
    let mut state = shared.table.clone();
    state.install(table);
    if snapshot.position.index > 0 {
        roster::compare(&shared.config, &snapshot.membership);
        shared.learn(shared.applied_roster());
    } else {
        // Nothing says yet who belongs to the store but its members.
        shared.strangers.notify_one();
    }
    let node_config = store_node::Config {
        id: shared.number(),
        boot: crate::unique::number(),
        seed: crc32fast::hash(shared.config.config.cluster.as_bytes()).into(),
        snapshots: shared.tuning.snapshots,
        deviation: store_node::Deviation::None,
    };
    let node = Node::new(node_config, hard_state, snapshot, entries, state, &crate::logging::raft_logger())?;
    let node = match repair {
        Some(repair) => node.repairing(repair),
        None => node,
    };
    let _ = shared.log_space.set(log.space());
    let links = Links::start(shared, runtime);

    let (batches, written) = channel();
    let (chores, waiting) = sync_channel(WAITING_CHORES);
    let housekeeper = Housekeeper { shared: Arc::clone(shared), chores: waiting };
    let writer = LogWriter { shared: Arc::clone(shared), log, batches: written };
    let requests = Requests::default();
    let thread = NodeThread { shared: Arc::clone(shared), node, commands, batches, chores, links, requests };
    let (keeper, runtime) = (Keeper { shared: Arc::clone(shared) }, runtime.clone());
    spawn(shared, "store-chores", || housekeeper.run())?;
    spawn(shared, "store-writer", || writer.run())?;
    spawn(shared, "store-node", || thread.run())?;
    spawn(shared, "store-journal", move || {
        runtime.block_on(keeper.shared.closed.run_until_cancelled(keeper.run()));
    })
}

fn spawn(shared: &ReplicaState, name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), OpenError> {
    let thread: JoinHandle<()> = Builder::new().name(name.to_owned()).spawn(work).map_err(OpenError::Thread)?;
    shared.threads.lock().unwrap_or_else(PoisonError::into_inner).push(thread);
    Ok(())
}
