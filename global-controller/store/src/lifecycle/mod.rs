//! The life-cycle of a replica: it forms a new store with others or joins one, and from then on starts from its folder.
//!
//! The identity in the folder says how far a replica has come, and [`Stage`] is what follows from it. Each way into a
//! store writes the beginning of the log first and the identity last, so that a crash in between is repeated and never
//! taken for a whole replica.

pub(crate) mod forming;
pub(crate) mod joining;
pub(crate) mod outdated;
mod start;

use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use axum::Router;
use store_node::{SharedTable, Table};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::config::{Bootstrap, CheckedConfig, Config, OpenError, Tuning};
use crate::disk::Layout;
use crate::disk::identity::{self, Formation, Identity};
use crate::disk::{recover, swap};
use crate::handle::{OPERATIONS, ReplicaState};
use crate::history::History;
use crate::inbox::{Command, INBOX};
use crate::journal::Files;
use crate::leadership::Leadership;
use crate::received::ReceivedSnapshots;
use crate::restore;
use crate::roster::{self, Roster};
use crate::transport;

/// Pause between two lines in the log about what a replica waits for.
const LINE_PAUSE: Duration = Duration::from_secs(5);

/// A replica's way into its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The replica asks the configured ones until all of them can form a new store together.
    Forming,
    /// The replica asks the members of an existing store until one of them knows it.
    Joining,
    /// The replica belongs to a store and needs nobody to start.
    Member,
}

impl Stage {
    /// The stage of a folder. One that was restored from a backup begins a new store, even when configured to join.
    pub(crate) fn of(config: &Config, identity: &Identity) -> Self {
        match (&identity.formation, &identity.restored) {
            (Some(_), _) => Self::Member,
            (None, None) if config.bootstrap == Bootstrap::Join => Self::Joining,
            (None, _) => Self::Forming,
        }
    }
}

/// Opens the replica and, if it needs no one else for it, starts it.
pub(crate) async fn open(config: Config, tuning: Tuning) -> Result<(Arc<ReplicaState>, Router), OpenError> {
    let config = CheckedConfig::new(config)?;
    let (inbox, commands) = sync_channel(INBOX);
    let shared = blocking(move || prepare(config, tuning, inbox)).await?;
    let router = transport::router(Arc::clone(&shared));
    let is_alone = shared.config.others().next().is_none();
    match Stage::of(&shared.config.config, &shared.identity()) {
        Stage::Forming if is_alone => {
            let Identity { id, incarnation, restored, .. } = shared.identity();
            let formation = Formation { members: [(id, incarnation)].into(), restored };
            start_now(&shared, commands, move |shared| forming::form(shared, formation)).await?;
        }
        Stage::Forming => drop(tokio::spawn(forming::run(Arc::clone(&shared), commands))),
        Stage::Joining => drop(tokio::spawn(joining::run(Arc::clone(&shared), commands))),
        Stage::Member => match outdated::ask(&shared).await {
            Some(Err(_)) => drop(tokio::spawn(outdated::wait(Arc::clone(&shared), commands))),
            Some(Ok(())) | None => start_now(&shared, commands, |_| Ok(())).await?,
        },
    }
    let looking = crate::strangers::look_for_newer_membership(Arc::clone(&shared));
    tokio::spawn(shared.closed.clone().run_until_cancelled_owned(looking));
    Ok((shared, router))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(stopped) => Err(OpenError::Thread(std::io::Error::other(stopped))),
    }
}

fn prepare(config: CheckedConfig, tuning: Tuning, inbox: SyncSender<Command>) -> Result<Arc<ReplicaState>, OpenError> {
    let path = config.config.data_dir.clone();
    let layout = swap::take_next(&path).and_then(|()| Layout::new(&path));
    let layout = layout.map_err(|source| OpenError::Folder { path: path.clone(), source })?;
    let unfit = |source: identity::Error| OpenError::Identity { path: path.clone(), source };
    let given = Identity::peek(&layout).ok().filter(|_| config.has_fixed_names()).map(|known| known.number);
    let (id, number) = (config.own.id.as_str(), given.unwrap_or(config.own.number));
    let identity = Identity::open(&layout, &config.config.cluster, id, number).map_err(unfit)?;
    config.check_stage(Stage::of(&config.config, &identity))?;
    restore::check(&layout, &identity).map_err(|source| OpenError::Restore { path: path.clone(), source })?;
    let journal = Files::open(&layout).map_err(|source| OpenError::Journal { path, source: source.into() })?;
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
        strangers: Notify::new(),
        removed: AtomicBool::new(false),
        log_space: OnceLock::new(),
        operations: Semaphore::new(OPERATIONS),
        snapshot_reception: Semaphore::new(1),
        backups: Arc::new(Semaphore::new(1)),
        closed: CancellationToken::new(),
        abandoned: AtomicBool::new(false),
        received: ReceivedSnapshots::default(),
        threads: Mutex::new(Vec::new()),
        starting: tokio::sync::Mutex::new(()),
    }))
}

/// Writes formation and number into the identity, after `begin` has written the beginning of the log. Without effect on a
/// replica that belongs to a store already.
fn enter_store(
    shared: &ReplicaState,
    formation: Formation,
    number: u64,
    begin: impl FnOnce(&Identity) -> Result<(), OpenError>,
) -> Result<(), OpenError> {
    let mut identity = shared.identity.lock().unwrap_or_else(PoisonError::into_inner);
    if identity.formation.is_some() {
        return Ok(());
    }
    let mut entered = identity.clone();
    entered.formation = Some(formation);
    entered.number = number;
    entered.restored = None;
    begin(&entered)?;
    let path = shared.layout.root().to_owned();
    entered.save(&shared.layout).map_err(|source| OpenError::Identity { path, source })?;
    restore::forget(&shared.layout);
    *identity = entered;
    Ok(())
}

/// The options with which this replica is recovered from its folder.
fn recovery(shared: &ReplicaState, identity: &Identity) -> recover::Options {
    recover::Options {
        log_file_bytes: shared.tuning.log_file_bytes,
        closed: shared.closed.clone(),
        membership: roster::formed_membership(&shared.config, identity),
        own: Some(identity.number),
    }
}

/// Rounds of questions to other replicas, with a line in the log now and then about what is still missing.
struct Rounds {
    pause: Duration,
    last_line: Option<Instant>,
}

impl Rounds {
    fn every(pause: Duration) -> Self {
        Self { pause, last_line: None }
    }

    /// True when a line in the log is due.
    fn explains(&mut self) -> bool {
        let due = self.last_line.is_none_or(|last| last.elapsed() >= LINE_PAUSE);
        if due {
            self.last_line = Some(Instant::now());
        }
        due
    }

    /// Waits until the next round; false when the store is closed before.
    async fn next(&self, shared: &ReplicaState) -> bool {
        tokio::select! {
            () = shared.closed.cancelled() => false,
            () = sleep(self.pause) => true,
        }
    }
}

/// Starts the replica once `begin` has written the beginning of its folder.
async fn start_now(
    shared: &Arc<ReplicaState>,
    commands: Receiver<Command>,
    begin: impl FnOnce(&ReplicaState) -> Result<(), OpenError> + Send + 'static,
) -> Result<(), OpenError> {
    let (starting, runtime) = (Arc::clone(shared), tokio::runtime::Handle::current());
    blocking(move || {
        begin(&starting)?;
        start::start(&starting, commands, &runtime)
    })
    .await
}

/// Starts a replica that had to wait for others. Nobody waits for this start any more, so a failure ends the process.
async fn start_later(
    shared: Arc<ReplicaState>,
    commands: Receiver<Command>,
    begin: impl FnOnce(&ReplicaState) -> Result<(), OpenError> + Send + 'static,
) {
    // Who closes the store waits for this: afterwards nothing touches the folder any more.
    let _starting = shared.starting.lock().await;
    if shared.closed.is_cancelled() {
        return;
    }
    match start_now(&shared, commands, begin).await {
        Ok(()) => {}
        Err(error) if shared.closed.is_cancelled() => tracing::info!(%error, "closed while it was starting"),
        Err(error) => crate::fatal::end("the replica can't start", &error),
    }
}
