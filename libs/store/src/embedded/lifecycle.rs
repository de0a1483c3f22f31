//! The replica lifecycle: bootstrap a new store or join one, and from then on restart from the data directory.
//!
//! The identity file determines the replica's [`Stage`]. Both bootstrap and join write the initial WAL first and the
//! identity last, so an interrupted attempt is repeated and never mistaken for a complete replica.
//!
//! The [`Formation`] is the store's initial membership, which identifies the store. The [`Roster`] is its newest known
//! membership.

mod bootstrap;
mod data_loss;
mod joining;
mod raft_logger;
mod stale_data;
mod start;

use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use parking_lot::Mutex;
use store_node::{SharedTable, Table};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::api::{Leadership, MAX_CONCURRENT_OPERATIONS};
use crate::config::{Config, OpenError, Stage, Tuning, ValidatedConfig};
use crate::disk::identity::{self, Formation, Identity};
use crate::disk::{Layout, recover, swap};
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::history::History;
use crate::embedded::replica::inbox::{Command, INBOX_CAPACITY};
use crate::embedded::replica::received::ReceivedSnapshots;
use crate::embedded::replica::roster::{self, Roster};
use crate::embedded::routes;
use crate::journal::JournalFiles;
use crate::restore;

/// Minimum interval between log messages about what a replica is waiting for.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Opens the replica, and starts it immediately unless it must wait for peers.
pub(crate) async fn open(config: Config, tuning: Tuning) -> Result<(Arc<ReplicaState>, Router), OpenError> {
    let config = ValidatedConfig::new(config)?;
    let (inbox, commands) = sync_channel(INBOX_CAPACITY);
    let shared = run_blocking(move || prepare_replica_state(config, tuning, inbox)).await?;
    let router = routes::router(Arc::clone(&shared));
    let is_alone = shared.config.other_replicas().next().is_none();
    match Stage::of(&shared.config.inner, &shared.identity()) {
        Stage::Bootstrapping if is_alone => {
            let Identity { id, incarnation, restored, .. } = shared.identity();
            let formation = Formation { members: [(id, incarnation)].into(), restored };
            start_now(&shared, commands, move |shared| bootstrap::bootstrap(shared, formation)).await?;
        }
        Stage::Bootstrapping => drop(tokio::spawn(bootstrap::run(Arc::clone(&shared), commands))),
        Stage::Joining => drop(tokio::spawn(joining::run(Arc::clone(&shared), commands))),
        Stage::Established => match stale_data::check_first_replica(&shared).await {
            Some(Err(_)) => drop(tokio::spawn(stale_data::wait_until_current(Arc::clone(&shared), commands))),
            Some(Ok(())) | None => start_now(&shared, commands, |_| Ok(())).await?,
        },
    }
    let discovery = crate::embedded::discovery::refresh_roster_on_unknown_peer(Arc::clone(&shared));
    tokio::spawn(shared.closed.clone().run_until_cancelled_owned(discovery));
    Ok((shared, router))
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(join_error) => Err(OpenError::Thread(std::io::Error::other(join_error))),
    }
}

fn prepare_replica_state(
    config: ValidatedConfig,
    tuning: Tuning,
    inbox: SyncSender<Command>,
) -> Result<Arc<ReplicaState>, OpenError> {
    let path = config.inner.data_dir.clone();
    let layout = swap::activate_staged(&path).and_then(|()| Layout::new(&path));
    let layout = layout.map_err(|source| OpenError::DataDir { path: path.clone(), source })?;
    let identity_error = |source: identity::Error| OpenError::Identity { path: path.clone(), source };
    let id = config.own_replica.id.as_str();
    let raft_id = match Identity::read(&layout) {
        Ok(stored) if config.has_fixed_names() => stored.number,
        _ => config.own_replica.raft_id,
    };
    let identity = Identity::open(&layout, &config.inner.cluster, id, raft_id).map_err(identity_error)?;
    config.check_stage(Stage::of(&config.inner, &identity))?;
    restore::check_pending_backup(&layout, &identity)
        .map_err(|source| OpenError::Restore { path: path.clone(), source })?;
    let journal = JournalFiles::open(&layout).map_err(|source| OpenError::Journal { path, source: source.into() })?;
    Ok(Arc::new(ReplicaState {
        journal,
        config,
        layout,
        tuning,
        identity: Mutex::new(identity),
        inbox,
        table: SharedTable::new(Table::default()),
        history: Arc::new(History::new(tuning.history_revisions, tuning.history_bytes)),
        leadership: watch::Sender::new(Leadership::default()),
        roster: watch::Sender::new(Roster::default()),
        unknown_peer_seen: Notify::new(),
        removed: AtomicBool::new(false),
        wal_space: OnceLock::new(),
        operation_permits: Semaphore::new(MAX_CONCURRENT_OPERATIONS),
        snapshot_reception_permit: Semaphore::new(1),
        backup_permit: Arc::new(Semaphore::new(1)),
        closed: CancellationToken::new(),
        aborted: AtomicBool::new(false),
        received_snapshots: ReceivedSnapshots::default(),
        threads: Mutex::new(Vec::new()),
        startup_lock: tokio::sync::Mutex::new(()),
    }))
}

/// Runs `initialize` to write the initial WAL, then records the formation and Raft ID in the identity file. Does
/// nothing if the replica already belongs to a store.
fn enter_store(
    shared: &ReplicaState,
    formation: Formation,
    raft_id: u64,
    initialize: impl FnOnce(&Identity) -> Result<(), OpenError>,
) -> Result<(), OpenError> {
    let mut identity = shared.identity.lock();
    if identity.formation.is_some() {
        return Ok(());
    }
    let mut updated_identity = identity.clone();
    updated_identity.formation = Some(formation);
    updated_identity.number = raft_id;
    updated_identity.restored = None;
    initialize(&updated_identity)?;
    let path = shared.layout.root().to_owned();
    updated_identity.save(&shared.layout).map_err(|source| OpenError::Identity { path, source })?;
    restore::remove_backup(&shared.layout);
    *identity = updated_identity;
    Ok(())
}

/// Returns the recovery options for this replica.
fn recovery_options(shared: &ReplicaState, identity: &Identity) -> recover::Options {
    recover::Options {
        wal_segment_bytes: shared.tuning.wal_segment_bytes,
        closed: shared.closed.clone(),
        membership: roster::initial_membership(&shared.config, identity),
        own_raft_id: Some(identity.number),
    }
}

/// Paces the polling of peers and rate-limits its log messages.
struct Poller {
    interval: Duration,
    last_logged: Option<Instant>,
}

impl Poller {
    fn every(interval: Duration) -> Self {
        Self { interval, last_logged: None }
    }

    /// Returns true if a log message is due.
    fn should_log(&mut self) -> bool {
        let due = self.last_logged.is_none_or(|last| last.elapsed() >= LOG_INTERVAL);
        if due {
            self.last_logged = Some(Instant::now());
        }
        due
    }

    /// Waits until the next poll. Returns false if the store is closed first.
    async fn wait(&self, shared: &ReplicaState) -> bool {
        tokio::select! {
            () = shared.closed.cancelled() => false,
            () = sleep(self.interval) => true,
        }
    }
}

/// Runs `initialize` on the data directory, then starts the replica.
async fn start_now(
    shared: &Arc<ReplicaState>,
    commands: Receiver<Command>,
    initialize: impl FnOnce(&ReplicaState) -> Result<(), OpenError> + Send + 'static,
) -> Result<(), OpenError> {
    let starting = Arc::clone(shared);
    let runtime = tokio::runtime::Handle::current();
    run_blocking(move || {
        initialize(&starting)?;
        start::start(&starting, commands, &runtime)
    })
    .await
}

/// Starts a replica that had to wait for peers. There is no caller to return an error to, so a failure aborts the
/// process.
async fn start_deferred(
    shared: Arc<ReplicaState>,
    commands: Receiver<Command>,
    initialize: impl FnOnce(&ReplicaState) -> Result<(), OpenError> + Send + 'static,
) {
    // Closing the store waits for this lock, so that nothing touches the data directory afterwards.
    let _starting = shared.startup_lock.lock().await;
    if shared.closed.is_cancelled() {
        return;
    }
    match start_now(&shared, commands, initialize).await {
        Ok(()) => {}
        Err(error) if shared.closed.is_cancelled() => tracing::info!(%error, "store closed during startup"),
        Err(error) => crate::fatal::abort("failed to start the replica", &error),
    }
}
